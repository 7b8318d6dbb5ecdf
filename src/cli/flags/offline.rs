//! The flags of a pipeline for `jetsink explain`, where `--subject` and `--header` describe a message.

use std::process::ExitCode;

use clap::Args;
use jetsink_base::secret::Secret;
use jetsink_base::value::Url;
use jetsink_config::Loaded;
use jetsink_operations::arguments::ColumnFlag;

use super::{DocumentChecks as _, PipelineFlags, secret};
use crate::{ConfigFile, heading};

#[derive(Debug, Args)]
pub(crate) struct OfflineFlags {
    /// The stream of the pipeline
    #[arg(long, value_name = "NAME", conflicts_with = "config", help_heading = heading::PIPELINE)]
    stream: Option<String>,
    /// The destination, as for jetsink run; by default standard output
    #[arg(long, value_name = "DESTINATION", requires = "stream", help_heading = heading::PIPELINE)]
    to: Option<Url>,
    /// The table in a database; by default the stream's name in lower case
    #[arg(long, value_name = "NAME", requires = "to", help_heading = heading::PIPELINE)]
    table: Option<String>,
    /// A condition, as for jetsink run; also works with -c
    #[arg(long = "where", value_name = "EXPRESSION")]
    condition: Option<String>,
    /// A column of the table, as for jetsink run
    #[arg(long, value_name = "COLUMN", requires = "to", value_parser = ColumnFlag::parse)]
    #[arg(help_heading = heading::PIPELINE)]
    column: Vec<ColumnFlag>,
    /// The key of the table, as for jetsink run
    #[arg(long, value_name = "COLUMNS", requires = "to", value_delimiter = ',')]
    #[arg(help_heading = heading::PIPELINE)]
    key: Vec<String>,
    /// Any setting, such as size_policy.max_payload_bytes=1KiB; can be repeated, and also works with -c
    #[arg(long, value_name = "KEY=VALUE", value_parser = secret)]
    set: Vec<Secret>,
}

impl OfflineFlags {
    /// Loads the pipeline of the flags, or else the file with their settings. Reports all problems.
    pub(crate) fn load(&self, file: &ConfigFile) -> Result<Loaded, ExitCode> {
        let flags = PipelineFlags {
            stream: self.stream.clone(),
            to: self.to.clone(),
            table: self.table.clone(),
            condition: self.condition.clone(),
            column: self.column.clone(),
            key: self.key.clone(),
            set: self.set.clone(),
            ..PipelineFlags::default()
        };
        let flags = flags.with_placeholder_destination().unwrap_or(flags);
        match flags.draft()? {
            Some(draft) => draft.for_run().load(),
            None => file.load_with(flags.assignments_without_consuming()?),
        }
    }
}

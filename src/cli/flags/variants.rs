//! Pipelines that differ from what the flags say literally.

use std::process::ExitCode;

use jetsink_operations::arguments::WrittenTime;
use jetsink_operations::setup::flags::Draft;
use jetsink_sinks::shorthand;
use jetsink_sinks_contract::Address;

use super::{EXIT_USAGE, PipelineFlags};
use crate::fail;

impl PipelineFlags {
    /// If the flags name a stream and no destination: the same flags with standard output, which
    /// needs no settings.
    pub(crate) fn with_placeholder_destination(&self) -> Option<Self> {
        (self.stream.is_some() && self.to.is_none()).then(|| Self {
            to: Some("-".to_owned().into()),
            table: None,
            column: Vec::new(),
            key: Vec::new(),
            ..self.clone()
        })
    }

    pub(crate) fn table(&self) -> Option<&str> {
        self.table.as_deref()
    }

    pub(crate) fn with_since(&self, since: WrittenTime) -> Self {
        Self {
            since: Some(since),
            ..self.clone()
        }
    }

    pub(crate) fn with_format(&self, format: &str) -> Self {
        Self {
            format: Some(format.to_owned()),
            ..self.clone()
        }
    }

    /// The same flags with `--format parquet`, if the directory of `--to` was written with it. A
    /// command needs this if its own `--format` is that of its report.
    pub(crate) fn with_stored_format(&self) -> Self {
        let is_parquet = self
            .to
            .as_ref()
            .is_some_and(|to| shorthand::holds_objects(&Address::new(to.expose(), "")));
        Self {
            format: is_parquet.then(|| "parquet".to_owned()),
            ..self.clone()
        }
    }

    /// The pipeline of the flags with another stream.
    pub(crate) fn with_stream(&self, stream: &str) -> Result<Draft, ExitCode> {
        let flags = Self {
            stream: self.stream.as_ref().map(|_| stream.to_owned()),
            ..self.clone()
        };
        let mut draft = flags.draft()?.ok_or_else(needs_destination)?;
        draft.may_lack_columns = true;
        Ok(draft)
    }

    /// The pipeline of one of several streams. `name` is that of its own directory, table or index.
    pub(crate) fn for_stream(&self, stream: &str, name: &str) -> Result<Draft, ExitCode> {
        let mut to = self.to.clone().ok_or_else(needs_destination)?;
        let resolved = shorthand::resolve(&Address::new(to.expose(), name));
        if resolved.is_ok_and(|(sink, _)| shorthand::forms_of(sink).has_directories) {
            to = format!("{}/{name}", to.expose().trim_end_matches('/')).into();
        }
        self.storing(stream, &to, name)
    }

    /// The pipeline of one subject of the stream.
    pub(crate) fn for_subject(&self, subject: &str, table: &str) -> Result<Draft, ExitCode> {
        let flags = Self {
            subject: vec![subject.to_owned()],
            table: Some(table.to_owned()),
            ..self.clone()
        };
        flags.with_stream(self.stream().unwrap_or_default())
    }
}

fn needs_destination() -> ExitCode {
    fail(
        EXIT_USAGE,
        "name a stream and a destination with --stream and --to",
    )
}

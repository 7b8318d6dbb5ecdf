//! Pipelines that differ from what the flags say literally.

use std::process::ExitCode;

use super::{EXIT_USAGE, PipelineFlags};
use crate::cli::fail;
use crate::operations::arguments::WrittenTime;
use crate::operations::setup::flags::Draft;
use crate::sinks::{Address, Forms};

impl PipelineFlags {
    /// If the flags name a stream and no destination: the same flags with standard output, which
    /// needs no settings.
    pub(in crate::cli) fn with_placeholder_destination(&self) -> Option<Self> {
        (self.stream.is_some() && self.to.is_none()).then(|| Self {
            to: Some("-".to_owned().into()),
            table: None,
            column: Vec::new(),
            key: Vec::new(),
            ..self.clone()
        })
    }

    pub(in crate::cli) fn table(&self) -> Option<&str> {
        self.table.as_deref()
    }

    pub(in crate::cli) fn with_since(&self, since: WrittenTime) -> Self {
        Self {
            since: Some(since),
            ..self.clone()
        }
    }

    pub(in crate::cli) fn with_format(&self, format: &str) -> Self {
        Self {
            format: Some(format.to_owned()),
            ..self.clone()
        }
    }

    /// The same flags with `--format parquet`, if the directory of `--to` was written with it. A
    /// command needs this if its own `--format` is that of its report.
    pub(in crate::cli) fn with_stored_format(&self) -> Self {
        let is_parquet = self
            .to
            .as_ref()
            .is_some_and(|to| Address::new(to.expose(), "").holds_objects());
        Self {
            format: is_parquet.then(|| "parquet".to_owned()),
            ..self.clone()
        }
    }

    /// The pipeline of the flags with another stream.
    pub(in crate::cli) fn with_stream(&self, stream: &str) -> Result<Draft, ExitCode> {
        let flags = Self {
            stream: self.stream.as_ref().map(|_| stream.to_owned()),
            ..self.clone()
        };
        let mut draft = flags.draft()?.ok_or_else(needs_destination)?;
        draft.may_lack_columns = true;
        Ok(draft)
    }

    /// The pipeline of one of several streams. `name` is that of its own directory, table or index.
    pub(in crate::cli) fn for_stream(&self, stream: &str, name: &str) -> Result<Draft, ExitCode> {
        let mut to = self.to.clone().ok_or_else(needs_destination)?;
        let resolved = Address::new(to.expose(), name).resolve();
        if resolved.is_ok_and(|(sink, _)| Forms::of(sink).has_directories) {
            to = format!("{}/{name}", to.expose().trim_end_matches('/')).into();
        }
        self.storing(stream, &to, name)
    }

    /// The pipeline of one subject of the stream.
    pub(in crate::cli) fn for_subject(
        &self,
        subject: &str,
        table: &str,
    ) -> Result<Draft, ExitCode> {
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

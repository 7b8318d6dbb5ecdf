//! Settings of the files sink.

use std::path::PathBuf;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::FilesSink;
use super::read_back::FilesReader;
use crate::base::value::{Checks, is_not_set};
use crate::delivery::{BoxFuture, Sink};
use crate::disposition::{PartialOutages, Refusal};
use crate::message::envelope::SourceNames;
use crate::message::record::{PayloadMode, Record, RecordContent};
use crate::sinks::kit::disk::{self, Layout, OutputDirectory, Partition};
use crate::sinks::{
    DestinationCheck, ExclusiveUse, OpenError, ReadBack, ReadBackError, SinkSettings,
};

/// Writes one file for each message. See docs/guides/file-sink.md.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FilesSettings {
    /// The directory for the files. `{instance}` is replaced by `JETSINK_INSTANCE` or the host
    /// name. With `consumer.partitions`, `{partition}` is replaced by the partition number.
    /// Required. Example: `"/var/lib/jetsink/orders"`.
    #[serde(skip_serializing_if = "is_not_set")]
    pub directory: PathBuf,
    /// What is written for a message: the `full` record with subject, headers and payload, only the
    /// `payload`, or its `raw` bytes, as for lines of text. See docs/reference/formats.md#records.
    pub record: RecordContent,
    /// How a full record holds the payload. See docs/reference/formats.md#payloads.
    pub payload_mode: PayloadMode,
    /// The partitioning into directories: `none`, `subject`, `day`, or a template such as
    /// `{tokens[1]}/{timestamp:%Y-%m-%d}`.
    pub partition: Partition,
}

impl FilesSettings {
    pub(in crate::sinks) fn as_directory(&self) -> OutputDirectory {
        OutputDirectory {
            path: self.directory.clone(),
            layout: Layout::OneFilePerMessage,
            record: self.record,
            payload_mode: self.payload_mode,
            partition: self.partition.clone(),
        }
    }
}

impl SinkSettings for FilesSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        checks.path(
            "directory",
            &mut self.directory,
            "write the directory that the files go to",
        );
        self.partition.check(checks);
        if self.record != RecordContent::Full {
            checks.needs_bodies("record", "record = \"full\"");
        }
    }

    fn destination(&self) -> String {
        format!("below {}", self.directory.display())
    }

    fn exclusive_use(&self, _durable: &str) -> Option<ExclusiveUse> {
        Some(ExclusiveUse::of_directory(&self.directory))
    }

    fn partial_outages(&self) -> PartialOutages {
        PartialOutages::of_template(self.partition.separates_messages())
    }

    fn keys_reading_body(&self) -> Vec<String> {
        self.partition.key_reading_body().into_iter().collect()
    }

    fn refuses(&self, record: &Record) -> Option<Refusal> {
        self.as_directory().refuses(record)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(std::future::ready(disk::check_directory(
            &self.as_directory(),
            source,
        )))
    }

    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        Ok(Box::new(FilesReader::new(self, source)?))
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        let (settings, source) = (self.clone(), Arc::clone(source));
        Box::pin(disk::open(move || FilesSink::open(&settings, &source)))
    }
}

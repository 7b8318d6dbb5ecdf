//! Settings of the files sink.

use std::path::PathBuf;
use std::sync::Arc;

use jetsink_base::value::{Checks, is_not_set};
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_disposition::{PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{HeaderFilter, PayloadMode, Record, RecordContent};
use jetsink_sinks_contract::abilities::{Auditable, FileOutput};
use jetsink_sinks_contract::archive::ArchiveReader;
use jetsink_sinks_contract::deletes::DeleteHandling;
use jetsink_sinks_contract::{
    Abilities, DeliveryNeeds, DestinationCheck, DestinationKind, ExclusiveUse, FactsContext,
    KeyOrder, LateWrite, OpenError, ReadBack, ReadBackError, Sharing, SinkAddress, SinkFacts,
    SinkInput, SinkSettings,
};
use jetsink_sinks_kit::disk::{self, Layout, OutputDirectory, Partition};
use jetsink_sinks_kit::format::archive_of_directory;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::read_back::FilesReader;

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
    /// Headers to store although they give access, such as `Authorization` and `Cookie`.
    /// See docs/reference/formats.md#credentials-in-headers. Example: `["Cookie"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keep_headers: Vec<String>,
    /// The partitioning into directories: `none`, `subject`, `day`, or a template such as
    /// `{tokens[1]}/{timestamp:%Y-%m-%d}`.
    pub partition: Partition,
}

impl FilesSettings {
    pub(crate) fn as_directory(&self) -> OutputDirectory {
        OutputDirectory {
            path: self.directory.clone(),
            layout: Layout::OneFilePerMessage,
            record: self.record,
            payload_mode: self.payload_mode,
            header_filter: HeaderFilter::of_archive(&self.keep_headers),
            partition: self.partition.clone(),
        }
    }
}

impl SinkSettings for FilesSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        checks.header_names("keep_headers", &self.keep_headers);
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

    fn omits_header(&self, name: &str) -> bool {
        self.record != RecordContent::Full
            || HeaderFilter::of_archive(&self.keep_headers).omits(name)
    }

    fn facts(&self, _pipeline: &FactsContext<'_>) -> SinkFacts {
        SinkFacts {
            destination: format!("below {}", self.directory.display()),
            address: SinkAddress::of_path("files", &self.directory, None),
            kind: DestinationKind::Directory(self.directory.clone()),
            sharing: Sharing::Exclusive(ExclusiveUse::of_directory(&self.directory)),
            has_lasting_effects: false,
            key: None,
            ledger: None,
            key_order: KeyOrder::Ignored,
            late_write: LateWrite::Harmless,
            deletes: DeleteHandling::STORED,
            decisive_settings: Vec::new(),
            keys_reading_body: self.partition.key_reading_body().into_iter().collect(),
            key_values: Vec::new(),
            misreadings: Vec::new(),
            partial_outages: PartialOutages::of_template(self.partition.separates_messages()),
            delivery: DeliveryNeeds::default(),
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            audit: Some(self),
            files: Some(self),
            ..Abilities::default()
        }
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        self.as_directory().input(record)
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

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        let (settings, source) = (self.clone(), Arc::clone(source));
        Box::pin(disk::open(move || crate::open_sink(&settings, &source)))
    }
}

impl Auditable for FilesSettings {
    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        Ok(Box::new(FilesReader::new(self, source)?))
    }
}

impl FileOutput for FilesSettings {
    fn archive(&self, source: &SourceNames) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
        archive_of_directory(self.as_directory(), source)
    }
}

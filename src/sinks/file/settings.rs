//! Settings of the file sink.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::value::{ByteSize, Checks, ConfigDuration, is_not_set};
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
    SinkInput, SinkSettings, UnrecognizedContents,
};
use jetsink_sinks_kit::disk::{self, Layout, OutputDirectory, Partition};
use jetsink_sinks_kit::format::archive_of_directory;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::read_back::SegmentReader;

/// Each new segment needs several syncs, so smaller segments would make the sink slow.
const MIN_SEGMENT_BYTES: u64 = 64 << 10;

/// Appends messages to NDJSON segments in a directory. See docs/guides/file-sink.md.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FileSettings {
    /// The directory for the segments. Only one daemon can write to it. In the path, `{instance}`
    /// stands for `JETSINK_INSTANCE` or the host name, and `{partition}` for the number of a
    /// partition of `consumer.partitions`. Required.
    /// Example: `"/var/lib/jetsink/orders"`.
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
    /// How records are spread over subdirectories: `none`, `subject`, `day`, or a template such as
    /// `{tokens[1]}/{timestamp:%Y-%m-%d}`.
    pub partition: Partition,
    /// The size at which a segment is closed.
    pub rotate_bytes: ByteSize,
    /// The age at which a segment is closed.
    pub rotate_age: ConfigDuration,
    /// The compression of closed segments.
    pub compression: Compression,
    /// How long the sink still recognizes a duplicate after the ack floor has passed the message.
    pub dedup_horizon: ConfigDuration,
    /// How many files the sink keeps open when `partition` is set. jetsink uses at most a quarter
    /// of the process's limit on open files.
    #[schemars(range(min = 1, max = 65_536))]
    pub max_open_files: usize,
}

/// How closed segments are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip.
    Gzip,
    /// Zstandard.
    Zstd,
}

impl Default for FileSettings {
    fn default() -> Self {
        Self {
            directory: PathBuf::new(),
            record: RecordContent::default(),
            payload_mode: PayloadMode::default(),
            keep_headers: Vec::new(),
            partition: Partition::default(),
            rotate_bytes: ByteSize(128 << 20),
            rotate_age: ConfigDuration(Duration::from_secs(3600)),
            compression: Compression::default(),
            dedup_horizon: ConfigDuration(Duration::from_secs(15 * 60)),
            max_open_files: 64,
        }
    }
}

impl FileSettings {
    pub(crate) fn as_directory(&self) -> OutputDirectory {
        OutputDirectory {
            path: self.directory.clone(),
            layout: Layout::Segments,
            record: self.record,
            payload_mode: self.payload_mode,
            header_filter: HeaderFilter::of_archive(&self.keep_headers),
            partition: self.partition.clone(),
        }
    }
}

impl SinkSettings for FileSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        checks.header_names("keep_headers", &self.keep_headers);
        checks.path(
            "directory",
            &mut self.directory,
            "write the directory that the files go to",
        );
        self.partition.check(checks);
        checks.at_least("rotate_age", self.rotate_age, Duration::from_secs(1));
        if self.rotate_bytes.0 < MIN_SEGMENT_BYTES {
            checks.refuse("rotate_bytes", "is too small", "write \"64 KiB\" or more");
        }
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
            address: SinkAddress::of_path("file", &self.directory, None),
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
            // Fewer syncs, and enough messages in memory that the server seldom waits for a pull
            // (docs/internals/performance.md).
            delivery: DeliveryNeeds::with_batches_of(1250),
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            audit: Some(self),
            files: Some(self),
            message_list: Some(self),
            // Files that `show-config` of 0.10.0 has printed have this key.
            unsupported_keys: &[(
                &["layout"],
                "remove it if it is \"segments\"; for \"one_file_per_message\", set sink.type = \"files\" \
                 and rename [sink.file] to [sink.files], which continues the directory",
            )],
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

impl Auditable for FileSettings {
    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        Ok(Box::new(SegmentReader::new(self, source)?))
    }

    fn open_for_repair<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> Option<BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>>> {
        let (settings, source) = (self.clone(), Arc::clone(source));
        Some(Box::pin(disk::open(move || {
            crate::open_for_repair(&settings, &source)
        })))
    }
}

impl FileOutput for FileSettings {
    fn archive(&self, source: &SourceNames) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
        archive_of_directory(self.as_directory(), source)
    }

    fn unrecognized_contents(
        &self,
        source: Arc<SourceNames>,
        _stream_created: Timestamp,
        since: Timestamp,
    ) -> BoxFuture<'_, Option<UnrecognizedContents>> {
        let settings = self.clone();
        let search = move || settings.unindexed_segments(&source, since);
        Box::pin(async move { spawn_blocking(search).await.ok()? })
    }
}

//! Settings of the object_store sink.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::ReasonCode;
use jetsink_base::secret::Secret;
use jetsink_base::value::{ByteSize, Checks, ConfigDuration, Url};
use jetsink_base::variable;
use jetsink_delivery::{BoxFuture, Order, Sink};
use jetsink_disposition::{Fault, PartialOutages, Refusal};
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{HeaderFilter, PayloadMode, Record, RecordContent};
use jetsink_sinks_contract::abilities::{Auditable, FileOutput, Tabular};
use jetsink_sinks_contract::archive::{self, ArchiveReader};
use jetsink_sinks_contract::deletes::DeleteHandling;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::url::{UrlSettings, UrlSource};
use jetsink_sinks_contract::{
    Abilities, BatchDefaults, ColumnDifferences, DeliveryNeeds, DestinationCheck, DestinationKind,
    ExclusiveUse, FactsContext, KeyOrder, LateWrite, OpenError, ReadBack, ReadBackError, Sharing,
    SinkAddress, SinkFacts, SinkInput, SinkSettings, TableOutline, TableRows, UnrecognizedContents,
};
use jetsink_sinks_kit::disk::{Owner, Partition, check_directory_for};
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_parquet::BUILTIN_COLUMNS;
use jetsink_sinks_web::bucket::{AccessKey, AccessKeyId, SecretAccessKey};
use jetsink_sinks_web::{cloud_variables, transport as web};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::columns::ColumnKeys;
use super::format::{Encoding, Format, Object};
use super::parquet::ObjectEncoder;
use super::provider::Provider;
use super::read_back::BucketReader;
use super::store::Store;
use super::trial::{Access, is_new};
use super::whole_records::BucketArchive;
use super::{Bucket, stored_types};

/// The results of [`ObjectStoreSettings::format_name`].
const FORMAT_NAMES: [&str; 3] = ["parquet", "raw", "ndjson"];

/// The default partitioning: by day and hour, in the form that DuckDB, Athena, Trino and Spark
/// read.
const HOURLY_PARTITION: &str = "dt={timestamp:%Y-%m-%d}/hour={timestamp:%H}";
/// How long the store can take for all requests of a check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15);
/// Bytes for the URL and the directories. A key can have 1,024 bytes, and the name of an object
/// needs 80 of them.
const MAX_PATH_BYTES: usize = 940;
/// Fields that each line of JSON has.
const RECORD_FIELDS: [&str; 8] = [
    "subject",
    "stream",
    "stream_sequence",
    "timestamp",
    "message_id",
    "idempotency_key",
    "headers",
    "payload",
];

/// Writes batches of messages as objects in a bucket, or as files in a local directory. See
/// docs/guides/object-storage.md.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ObjectStoreSettings {
    /// The bucket and a directory in it: `s3://bucket/folder`, `gs://…` for Google Cloud Storage,
    /// `az://…` for Azure. Required, unless `directory`, `url_file`, `url_env` or `url_credential` is
    /// set. This sink reads `url_file` only at startup. With `consumer.partitions`, `{partition}`
    /// in `url` is the number of the partition. Example: `"s3://events/orders"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(crate) url: Url,
    #[serde(flatten)]
    pub(super) url_source: UrlSource,
    /// A local directory, instead of `url`. Only one daemon can write to it. The path can have
    /// `{instance}` and `{partition}`, as in the file sink. Example: `"/var/lib/jetsink/orders"`.
    pub(crate) directory: Option<PathBuf>,
    /// The format of the objects, which is also their extension.
    pub format: Format,
    /// What is written for a message: the `full` record, or the `raw` bytes of the payload as a
    /// line; a bucket does not take `payload`. Objects of raw payloads have `txt` instead of
    /// `ndjson` in their extension.
    pub(crate) record: RecordContent,
    /// How objects are spread over directories: `none`, `subject`, `day`, or a template such as
    /// `{tokens[1]}/{timestamp:%Y-%m-%d}`.
    pub partition: Partition,
    /// The address of an S3-compatible store. Example: `"https://s3.example.com:9000"`.
    pub(crate) endpoint: Option<Url>,
    /// The region of the bucket. Not set: `AWS_REGION`. Example: `"eu-central-1"`.
    pub(crate) region: Option<String>,
    /// The access key id for S3. Not set: the `AWS_…` variables, or the machine's cloud identity.
    /// Example: `"jetsink"`.
    pub(crate) access_key_id: Option<String>,
    #[serde(flatten)]
    access_key_id_source: AccessKeyId,
    #[serde(flatten)]
    secret_access_key: SecretAccessKey,
    /// The proxy for requests to the store. Not set: jetsink connects directly and ignores the proxy variables of the
    /// environment. Example: `"http://proxy.example:3128"`.
    pub(crate) proxy: Option<Url>,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    /// How a full record holds the payload. See docs/reference/formats.md#payloads. Parquet stores
    /// each payload unchanged; there, only `json_only` has an effect: it rejects payloads that are not JSON.
    pub(crate) payload_mode: PayloadMode,
    /// Headers to store although they give access, such as `Authorization` and `Cookie`.
    /// See docs/reference/formats.md#credentials-in-headers. Example: `["Cookie"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) keep_headers: Vec<String>,
    /// Additional columns of Parquet objects: a field path or expression, or a table with `from`
    /// and options. See docs/guides/object-storage.md#typed-columns.
    /// Example: `{ total = { from = "payload.order.total", type = "decimal(12,2)" } }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) columns: BTreeMap<String, ColumnKeys>,
    /// The columns with `from` in the order of the configuration file.
    #[serde(skip)]
    pub(super) column_order: Vec<String>,
}

impl Default for ObjectStoreSettings {
    fn default() -> Self {
        Self {
            url: Url::default(),
            url_source: UrlSource::default(),
            directory: None,
            format: Format::default(),
            record: RecordContent::Full,
            partition: Partition::parse(HOURLY_PARTITION).unwrap_or_default(),
            endpoint: None,
            region: None,
            access_key_id: None,
            access_key_id_source: AccessKeyId::default(),
            secret_access_key: SecretAccessKey::default(),
            proxy: None,
            tls: TlsFiles::default(),
            payload_mode: PayloadMode::default(),
            keep_headers: Vec::new(),
            columns: BTreeMap::new(),
            column_order: Vec::new(),
        }
    }
}

impl ObjectStoreSettings {
    /// The directory of a message below the URL.
    pub(super) fn directory_of(&self, record: &Record) -> Result<String, Refusal> {
        let directory = self.partition.table_directory_of(record)?;
        let bytes = self.url.expose().len() + directory.len();
        if bytes > MAX_PATH_BYTES {
            let detail = format!(
                "the URL and the directories of this message have {bytes} bytes; the limit is \
                 {MAX_PATH_BYTES}"
            );
            return Err(Refusal {
                reason: ReasonCode::NameTooLong,
                detail,
            });
        }
        Ok(directory)
    }

    /// What follows the first dot in the name of an object.
    pub(super) fn extension(&self) -> String {
        let extension = self.format.extension();
        match self.record {
            RecordContent::Raw => extension.replace("ndjson", "txt"),
            RecordContent::Full | RecordContent::Payload => extension.to_owned(),
        }
    }

    /// The pipeline as the owner of a local directory.
    pub(super) fn owner(&self, source: &SourceNames) -> Owner {
        Owner::of_objects(source, self.record)
    }

    fn refuse_bucket_keys(&self, checks: &mut Checks<'_>) {
        let has_url = !self.url.is_not_set() || self.url_source.source().is_some();
        for (key, is_set) in [
            ("url", has_url),
            ("endpoint", self.endpoint.is_some()),
            ("region", self.region.is_some()),
            ("access_key_id", self.access_key().has_id()),
            ("proxy", self.proxy.is_some()),
        ] {
            if is_set {
                let what = format!("cannot be combined with {key}, which is for a bucket");
                checks.refuse("directory", what, "remove one of them");
            }
        }
    }

    fn check_record(&self, checks: &mut Checks<'_>) {
        match self.record {
            RecordContent::Full => {}
            RecordContent::Payload => checks.refuse(
                "record",
                "cannot be \"payload\" in a bucket",
                "write \"raw\" to store only the payloads",
            ),
            RecordContent::Raw => {
                checks.require(
                    self.format != Format::Parquet,
                    &["record", "format"],
                    "Parquet has columns, and no raw lines",
                    "remove one of these keys",
                );
                checks.needs_bodies("record", "sink.object_store.record = \"full\"");
            }
        }
    }

    /// Tools for tables take a directory such as `subject=…` for a column, which then collides with
    /// the one in the objects.
    fn warn_of_hidden_columns(&self, checks: &mut Checks<'_>) {
        let object_columns: &[&str] = if self.format == Format::Parquet {
            &BUILTIN_COLUMNS
        } else {
            &RECORD_FIELDS
        };
        for name in self.partition.columns() {
            if object_columns
                .iter()
                .any(|column| column.eq_ignore_ascii_case(name))
            {
                checks.warn(format!(
                    "{key} has the directory {name}=…, and each object has a column of that name: pyarrow and pandas cannot read such a \
                     table, and DuckDB and polars show the directory in place of the column; give the directory another name, such as {name}_key=…",
                    key = checks.path_of("partition")
                ));
            }
        }
    }

    /// Refuses a demand for TLS beside a plain endpoint, and warns of TLS settings without effect.
    fn check_tls(&self, provider: Provider, checks: &mut Checks<'_>) {
        if self.tls.has_half_certificate() {
            checks.warn(
                "sink.object_store sets only one of certificate_file and key_file, so jetsink \
                 presents no client certificate; set both files",
            );
        }
        let endpoint = provider.endpoint(self).unwrap_or_default();
        if endpoint.starts_with("http://") && self.tls.is_set() {
            let demand = "a TLS file of sink.object_store";
            checks.refuse_plain_endpoint("endpoint", demand, "write the endpoint with https://");
        } else if provider == Provider::S3 {
            cloud_variables::check_aws_allows_http("endpoint", &endpoint, checks);
        }
        if provider == Provider::S3
            && !endpoint.starts_with("http://")
            && self.tls.ca_file.is_none()
            && variable::read("AWS_CA_BUNDLE").is_some()
        {
            checks.warn_of_environment(
                "jetsink does not read the variable AWS_CA_BUNDLE; set sink.object_store.ca_file",
            );
        }
    }

    /// Warns of settings that would select another account or path than the user expects.
    fn warn_of_other_destination(&self, bucket: &str, checks: &mut Checks<'_>) {
        let has_key = self.access_key().has_id() || variable::read("AWS_ACCESS_KEY_ID").is_some();
        if !has_key && variable::read("AWS_PROFILE").is_some() {
            checks.warn_of_environment(
                "jetsink does not read the variable AWS_PROFILE; set the variables that `aws configure \
                 export-credentials --format env` prints",
            );
        }
        let endpoint = Provider::S3
            .endpoint(self)
            .and_then(|endpoint| url::Url::parse(&endpoint).ok());
        if endpoint.is_some_and(|endpoint| endpoint.path().trim_matches('/') == bucket) {
            checks.warn("the endpoint ends with the bucket's name, which jetsink adds itself; remove it there");
        }
    }

    /// The format, apart from its compression.
    pub(crate) fn format_name(&self) -> &'static str {
        match (self.format, self.record) {
            (Format::Parquet, _) => "parquet",
            (_, RecordContent::Raw) => "raw",
            _ => "ndjson",
        }
    }

    /// Replaces `{partition}` in the URL. The objects of consumer partitions have overlapping
    /// sequences, so in one directory each write would download those of the other partitions to
    /// look for its messages.
    fn replace_partition(&mut self, checks: &mut Checks<'_>) {
        let (url, placeholder) = (self.url.expose(), "{partition}");
        match (checks.partition(), url.contains(placeholder)) {
            (Some(partition), true) => self.url = Url::from(url.replace(placeholder, partition)),
            (Some(_), false) => checks.warn(
                "sink.object_store.url has no {partition}, so each write downloads the recent objects of the other partitions: \
                 add a directory such as /partition={partition}",
            ),
            (None, true) => checks.warn(
                "sink.object_store.url: without consumer.partitions, {partition} is part of the directory's name",
            ),
            (None, false) => {}
        }
    }

    /// These settings with the URL as it is now. An open sink keeps it, since what it knows of
    /// stored messages is about one bucket.
    pub(super) fn with_current_url(&self) -> Result<Self, String> {
        Ok(Self {
            url: self.current_url()?,
            url_source: UrlSource::default(),
            ..self.clone()
        })
    }

    pub(super) fn access_key(&self) -> AccessKey<'_> {
        AccessKey {
            written_id: self.access_key_id.as_deref(),
            id: &self.access_key_id_source,
            secret: &self.secret_access_key,
        }
    }
}

/// Limits the duration of a check. The HTTP client has no deadline, since an upload can take long.
async fn with_timeout<T>(check: impl Future<Output = Result<T, Fault>> + Send) -> Result<T, Fault> {
    let timed_out = |_| {
        Err(Fault::sink_down(format!(
            "the store did not respond within {CHECK_TIMEOUT:?}"
        )))
    };
    tokio::time::timeout(CHECK_TIMEOUT, check)
        .await
        .unwrap_or_else(timed_out)
}

impl UrlSettings for ObjectStoreSettings {
    const SECTION: &'static str = "sink.object_store";
    const EXAMPLE: &'static str = "s3://bucket/folder";

    fn url_keys(&self) -> (&Url, &UrlSource) {
        (&self.url, &self.url_source)
    }

    fn check_url(&self, url: &Url, checks: &mut Checks<'_>) {
        let Some((provider, bucket, _)) = Provider::parse(url.expose()) else {
            return checks.refuse(
                "url",
                "names no bucket",
                format!(
                    "write it like \"{}\", or set directory instead for a local path",
                    Self::EXAMPLE
                ),
            );
        };
        let s3_only_keys = [
            ("endpoint", self.endpoint.is_some()),
            ("region", self.region.is_some()),
            ("access_key_id", self.access_key().has_id()),
        ];
        if let Some((key, _)) = s3_only_keys
            .into_iter()
            .find(|(_, is_set)| *is_set && provider != Provider::S3)
        {
            let remedy = "remove it, and configure this store with its environment variables";
            checks.refuse(key, "applies only to s3:// URLs", remedy);
        }
        self.check_tls(provider, checks);
        if provider == Provider::S3 {
            self.warn_of_other_destination(bucket, checks);
        }
    }
}

impl SinkSettings for ObjectStoreSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        checks.header_names("keep_headers", &self.keep_headers);
        if let Some(directory) = &mut self.directory {
            checks.path(
                "directory",
                directory,
                "write the directory that the files go to",
            );
            self.refuse_bucket_keys(checks);
        } else {
            self.replace_partition(checks);
            self.check_url_keys(checks);
        }
        if let Some(endpoint) = &self.endpoint {
            web::check_url("endpoint", endpoint, "http://127.0.0.1:9000", checks);
        }
        web::check_proxy(self.proxy.as_ref(), checks);
        self.access_key().check("", checks);
        self.check_columns(checks);
        checks.require(
            self.columns.is_empty() || self.format == Format::Parquet,
            &["columns", "format"],
            "applies only to Parquet objects",
            "set format = \"parquet\"",
        );
        self.check_record(checks);
        self.partition.check(checks);
        self.warn_of_hidden_columns(checks);
    }

    fn omits_header(&self, name: &str) -> bool {
        HeaderFilter::of_archive(&self.keep_headers).omits(name)
    }

    fn facts(&self, pipeline: &FactsContext<'_>) -> SinkFacts {
        let (address, kind, sharing) = self.location(pipeline);
        SinkFacts {
            destination: self.destination(),
            address,
            kind,
            sharing,
            has_lasting_effects: false,
            key: None,
            ledger: None,
            key_order: KeyOrder::Ignored,
            late_write: LateWrite::Harmless,
            deletes: DeleteHandling::STORED,
            decisive_settings: Vec::new(),
            keys_reading_body: self.keys_reading_body(),
            key_values: Vec::new(),
            misreadings: Vec::new(),
            partial_outages: PartialOutages::of_template(self.partition.separates_messages()),
            // One batch is one object, so a batch is large and waits for more messages.
            delivery: DeliveryNeeds {
                batches: BatchDefaults {
                    batch_size: Some(20_000),
                    batch_bytes: Some(ByteSize(16 << 20)),
                    linger: Some(ConfigDuration(Duration::from_secs(10))),
                    max_in_flight_batches: Some(3),
                    order: Some(Order::Any),
                    ..BatchDefaults::default()
                },
                has_file_per_batch: self.directory.is_some(),
                needs_ownership: true,
                ..DeliveryNeeds::default()
            },
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            audit: Some(self),
            table: Some(self),
            files: Some(self),
            ..Abilities::default()
        }
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        let settings = self.with_current_url();
        let directory = settings.as_ref().unwrap_or(self).directory_of(record)?;
        let mut object = Encoding::new(self).object([record].into_iter());
        object.add(record)?;
        let mut input = SinkInput::default();
        if !directory.is_empty() {
            input.add("directory", directory);
        }
        if let Object::Lines { lines, .. } = object {
            input.add("record", lines);
        }
        Ok(input)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(async move {
            if let Some(path) = &self.directory {
                return check_directory_for(path, &self.owner(source));
            }
            let store = match Store::open_bucket(self) {
                Ok(store) => store,
                Err(error) => return DestinationCheck::refused(&error),
            };
            let check = async {
                let access = Access::test_access(&store).await?;
                let is_new = access == Access::ReadAndWrite && is_new(&store).await?;
                let past = if is_new {
                    DestinationHistory::New
                } else {
                    DestinationHistory::Unknown
                };
                Ok((access, past))
            };
            let (access, past) = match with_timeout(check).await {
                Ok(found) => found,
                Err(fault) => return DestinationCheck::down(&fault),
            };
            DestinationCheck {
                past,
                findings: vec![access.finding(&store.settings.url)],
                ..DestinationCheck::default()
            }
        })
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            let store = Store::open_to_write(self, source).await?;
            let bucket = Bucket::new(store, source);
            with_timeout(bucket.test_access())
                .await
                .map_err(|fault| OpenError::Down((&fault).into()))?;
            Ok(Arc::new(bucket) as Arc<dyn Sink>)
        })
    }
}

impl ObjectStoreSettings {
    fn destination(&self) -> String {
        match &self.directory {
            Some(directory) => format!("below {}", directory.display()),
            None => format!("into {}", self.shown_url()),
        }
    }

    pub(super) fn keys_reading_body(&self) -> Vec<String> {
        let columns = self.value_columns().into_iter();
        let columns = columns.filter(|(_, column)| column.value.is_within_payload());
        let columns = columns.map(|(name, _)| format!("columns.{name}"));
        columns
            .chain(self.declared_columns().keys_reading_body())
            .chain(self.partition.key_reading_body())
            .collect()
    }

    fn location(&self, pipeline: &FactsContext<'_>) -> (SinkAddress, DestinationKind, Sharing) {
        if let Some(directory) = &self.directory {
            return (
                SinkAddress::of_path("object_store", directory, None),
                DestinationKind::Directory(directory.clone()),
                Sharing::Exclusive(ExclusiveUse::of_directory(directory)),
            );
        }
        // No lock keeps a second job with another format out of a bucket.
        let with_format = |format: &str| {
            SinkAddress::of_server("object_store", self, format.to_owned(), pipeline)
        };
        let address = with_format(self.format_name());
        let Some(url) = address.url() else {
            return (address, DestinationKind::Plain, Sharing::Shared);
        };
        let others = FORMAT_NAMES
            .into_iter()
            .filter(|format| *format != self.format_name());
        let without_slash = |url: &str| Secret::new(url.trim_end_matches('/').to_owned());
        let sharing = Sharing::Bucket {
            url: without_slash(&url),
            endpoint: self
                .endpoint
                .as_ref()
                .map(|url| without_slash(url.expose())),
        };
        let other_formats = others.map(with_format).collect();
        (address, DestinationKind::Bucket { other_formats }, sharing)
    }
}

impl Auditable for ObjectStoreSettings {
    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        if self.record == RecordContent::Raw {
            return Err(ReadBackError::Refused(
                "with sink.object_store.record = \"raw\" a line does not identify its message, so \
                 these objects cannot be audited"
                    .into(),
            ));
        }
        if let Some(path) = &self.directory
            && let Some(conflict) = self.owner(source).conflict_at(path)
        {
            return Err(ReadBackError::Refused(conflict.to_string()));
        }
        let store = Store::open_to_read(self)?;
        Ok(Box::new(BucketReader::new(store, &source.stream)))
    }
}

impl Tabular for ObjectStoreSettings {
    fn outline(&self) -> Option<TableOutline> {
        (self.format == Format::Parquet).then(|| self.outline())
    }

    fn rows(&self, record: &Record) -> Result<Option<TableRows>, Refusal> {
        if self.format != Format::Parquet {
            return Ok(None);
        }
        let row = ObjectEncoder::new(self).preview(record)?;
        Ok(Some(TableRows::single(row)))
    }

    fn hazards<'a>(
        &'a self,
        _stream: &'a str,
        _is_new: bool,
    ) -> BoxFuture<'a, Option<Vec<Hazard>>> {
        Box::pin(stored_types::changed_types(self))
    }
}

impl FileOutput for ObjectStoreSettings {
    fn archive(&self, _source: &SourceNames) -> Result<Box<dyn ArchiveReader>, ReadBackError> {
        archive::require_whole_records(self.record)?;
        Ok(Box::new(BucketArchive::open(self)?))
    }

    fn unrecognized_contents(
        &self,
        source: Arc<SourceNames>,
        stream_created: Timestamp,
        _since: Timestamp,
    ) -> BoxFuture<'_, Option<UnrecognizedContents>> {
        Box::pin(async move { self.foreign_files(&source, stream_created).await })
    }

    fn column_differences(&self) -> BoxFuture<'_, ColumnDifferences> {
        Box::pin(stored_types::column_differences(self))
    }
}

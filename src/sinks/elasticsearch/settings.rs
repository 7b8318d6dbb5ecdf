//! Settings of the elasticsearch sink.

use std::collections::BTreeMap;
use std::sync::Arc;

use jetsink_base::secret_setting;
use jetsink_base::value::{ByteSize, Checks, Password, Url};
use jetsink_delivery::{BoxFuture, Order, Sink};
use jetsink_diagnostics::Detail;
use jetsink_disposition::{Fault, PartialOutages, Refusal};
use jetsink_message::envelope::{SourceNames, bucket_of};
use jetsink_message::expression::{Expression, Operand};
use jetsink_message::record::{
    FieldPath, HeaderFilter, PayloadMode, Record, RecordContent, Template,
};
use jetsink_sinks_contract::abilities::{Auditable, Tabular};
use jetsink_sinks_contract::deletes::{BucketDeletes, DeleteHandling};
use jetsink_sinks_contract::facts::names_in_use;
use jetsink_sinks_contract::misreading::KeyValue;
use jetsink_sinks_contract::url::{UrlSettings, UrlSource};
use jetsink_sinks_contract::{
    Abilities, BatchDefaults, DeliveryNeeds, DestinationCheck, DestinationKind, FactsContext,
    KeyOrder, LateWrite, OpenError, Outage, ReadBack, ReadBackError, RecordKey, RowValue, Sharing,
    SinkAddress, SinkFacts, SinkInput, SinkSettings, TableRows,
};
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_web::transport as web;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bulk::Bulk;
use super::field::{self, Field};
use super::read_back::{IndexReader, KEY_COLUMN};
use super::{ElasticsearchSink, additions, check, cloud_id, document, index_name, payload_text};

secret_setting! {
    pub(super) ApiKey, "the API key, encoded or as `id:key`": "api_key_file", "api_key_env", "api_key_credential"
}

secret_setting! {
    pub(super) SecretAccessKey, "the secret access key for AWS":
    "secret_access_key_file", "secret_access_key_env", "secret_access_key_credential"
}

/// Indexes each message as a document in Elasticsearch or OpenSearch. See
/// docs/guides/elasticsearch-sink.md.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ElasticsearchSettings {
    /// The cluster's REST API, with the user for basic authentication. Required, unless `url_file`,
    /// `url_env`, `url_credential` or `cloud_id` is set.
    /// Example: `"https://jetsink@search.example:9200"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(super) url: Url,
    #[serde(flatten)]
    url_source: UrlSource,
    /// The Cloud ID of a deployment in Elastic Cloud, instead of `url`. It needs an API key.
    /// Example: `"shop:ZXUuZXhhbXBsZSRhYmMkZGVm"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    cloud_id: Option<String>,
    /// More nodes of the cluster, which take turns with `url` and use its credentials.
    /// Example: `["https://search-2.example:9200", "https://search-3.example:9200"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) nodes: Vec<Url>,
    #[serde(flatten)]
    pub(super) password: Password,
    #[serde(flatten)]
    pub(super) api_key: ApiKey,
    /// Sign requests for Amazon OpenSearch Service in this region.
    /// Example: `"eu-west-1"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) aws_region: Option<String>,
    /// The service in the signature: `es` for a domain, `aoss` for a serverless collection.
    pub(super) aws_service: AwsService,
    /// The access key id for AWS. Not set: the `AWS_…` variables, or the role of the machine or pod.
    /// Example: `"AKIAEXAMPLE"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) access_key_id: Option<String>,
    #[serde(flatten)]
    pub(super) secret_access_key: SecretAccessKey,
    /// A proxy. Not set: jetsink connects directly and ignores the proxy variables of the
    /// environment. Example: `"http://proxy.example:3128"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) proxy: Option<Url>,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    /// How bulk requests are compressed.
    pub(super) compression: Compression,
    /// The index, alias or data stream. A template must begin with text, and its values are put in
    /// lower case. Required.
    /// Example: `"orders-{timestamp:%Y.%m}"`.
    #[serde(skip_serializing_if = "Template::is_empty")]
    pub(crate) index: Template,
    /// Create an index that does not exist. With `false`, its messages wait.
    pub(super) create_index: bool,
    /// A field path or expression for the `_id`: a newer message replaces the document of an older
    /// one. Not set: each message has its own document.
    /// Example: `"payload.article"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<Expression>,
    /// With `id`: a message for which this is true is a delete. A key-value bucket needs none. See
    /// docs/guides/elasticsearch-sink.md#deletes.
    /// Example: `'payload.op == "d"'`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) delete_when: Option<Expression>,
    /// With `id`: what a delete does to the document of its key.
    pub(super) deletes: Deletes,
    /// A field path or expression whose value chooses the shard. With `id`, it must be the same for
    /// all messages of a key. Not set: the `_id` chooses.
    /// Example: `"tokens[1]"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) routing: Option<Expression>,
    /// What can be searched in a new index with the mapping of jetsink: the values in `fields`, or
    /// the whole payload too. See docs/guides/elasticsearch-sink.md#searching.
    pub(super) search: Search,
    /// Values to search for, which are added to a full record. Each has `from`, a field path or
    /// expression, and a `type` of the mapping, by default `keyword`. A time can have a `unit` or a
    /// `format`. A name with dots stands in quotes.
    /// Example: `{ total = { from = "payload.total", type = "double" } }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) fields: BTreeMap<String, Field>,
    /// A document with more different fields becomes a dead letter. This protects a dynamic mapping.
    /// Example: `200`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_fields: Option<usize>,
    /// The ingest pipeline. Not set: the default pipeline of the index.
    /// Example: `"add-location"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ingest_pipeline: Option<String>,
    /// The document: the full record with `@timestamp`, or only the payload.
    pub(super) record: RecordContent,
    /// Headers to store although their names look like those of credentials.
    /// See docs/reference/formats.md#credentials-in-headers. Example: `["Token-Count"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) keep_headers: Vec<String>,
    /// How a document contains a payload that is not JSON.
    pub(super) payload_mode: PayloadMode,
}

/// What can be searched beside the metadata of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SearchScope")]
pub(super) enum Search {
    /// The values in `fields`.
    Fields,
    /// Also each value of the payload, as text.
    Payload,
}

/// What a delete does to the document of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SearchDeletes")]
pub(super) enum Deletes {
    /// Replaces it with a document that has `"deleted": true`.
    Mark,
    /// Removes it. An older message that arrives after `index.gc_deletes` brings it back.
    Remove,
}

/// How bulk requests are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SearchCompression")]
pub(super) enum Compression {
    /// Not at all.
    None,
    /// With gzip.
    Gzip,
}

/// The name of the service in a signature for AWS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SearchAwsService")]
pub(super) enum AwsService {
    /// A domain of Amazon OpenSearch Service.
    Es,
    /// A collection of Amazon OpenSearch Serverless.
    Aoss,
}

impl AwsService {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Es => "es",
            Self::Aoss => "aoss",
        }
    }
}

impl Default for ElasticsearchSettings {
    fn default() -> Self {
        Self {
            url: Url::default(),
            url_source: UrlSource::default(),
            cloud_id: None,
            nodes: Vec::new(),
            password: Password::default(),
            api_key: ApiKey::default(),
            aws_region: None,
            aws_service: AwsService::Es,
            access_key_id: None,
            secret_access_key: SecretAccessKey::default(),
            proxy: None,
            tls: TlsFiles::default(),
            compression: Compression::None,
            index: Template::default(),
            create_index: true,
            id: None,
            delete_when: None,
            deletes: Deletes::Mark,
            routing: None,
            search: Search::Fields,
            fields: BTreeMap::new(),
            max_fields: None,
            ingest_pipeline: None,
            record: RecordContent::default(),
            keep_headers: Vec::new(),
            payload_mode: PayloadMode::default(),
        }
    }
}

impl ElasticsearchSettings {
    /// How a new pipeline with these settings could make its documents easier to search.
    pub(crate) fn search_advice(&self) -> Option<&'static str> {
        match (self.record, &self.id) {
            (RecordContent::Full, _) if self.fields.is_empty() => Some(
                "Each document is a whole record. For plain documents with a field of the payload as their id, use \
                 --key FIELD and a new index.\n\
                 A query such as level:error needs that field in the index, and @timestamp is the time at which NATS \
                 stored the message. To take both from the payloads of new messages, add a flag like this:\n  \
                 --set 'sink.elasticsearch.fields={ level = { from = \"payload.level\" }, \"@timestamp\" = { from = \"payload.time\" } }'",
            ),
            (RecordContent::Payload, Some(_)) if self.deletes == Deletes::Mark => {
                Some(match self.delete_when {
                    None => {
                        "If some messages are deletes, name them with a flag like the first. A delete leaves a document with \
                    \"deleted\": true; the second flag (deletes = \"remove\") removes it instead. Both apply to new messages:\n  \
                    --set 'sink.elasticsearch.delete_when=has(payload.op) && payload.op == \"delete\"' --set sink.elasticsearch.deletes=remove"
                    }
                    Some(_) => {
                        "A delete leaves a document with \"deleted\": true. To remove the documents of new deletes instead \
                    (deletes = \"remove\"), add:\n  --set sink.elasticsearch.deletes=remove"
                    }
                })
            }
            _ => None,
        }
    }

    /// The URL that `url`, one of its secret forms or `cloud_id` gives now.
    pub(super) fn cluster_url(&self) -> Result<Url, Fault> {
        match self.url_of_cloud_id() {
            Some(url) => Ok(url),
            None => self.current_url().map_err(Fault::sink_down),
        }
    }

    /// [`cluster_url`](Self::cluster_url) without its secrets.
    pub(super) fn shown_cluster_url(&self) -> String {
        self.url_of_cloud_id()
            .map_or_else(|| self.shown_url(), |url| url.to_string())
    }

    /// Without a URL, a part of the address whose digest durables store.
    /// Unlike the text for the log, it never changes.
    pub(crate) fn frozen_address(&self) -> String {
        let secret = self.url_keys().1.source();
        let cluster = match (self.url_of_cloud_id(), secret) {
            (Some(url), _) => url.to_string(),
            (None, Some(secret)) => format!("the URL in {}", secret.place()),
            (None, None) => self.url.to_string(),
        };
        format!("into index {} of {cluster}", self.index)
    }

    fn url_of_cloud_id(&self) -> Option<Url> {
        cloud_id::url(self.cloud_id.as_deref()?)
    }

    /// Whether messages of this stream can be deletes.
    pub(super) fn has_deletes(&self, stream: &str) -> bool {
        self.id.is_some() && (self.delete_when.is_some() || bucket_of(stream).is_some())
    }

    /// Whether a delete without a body, such as a marker, names its document.
    pub(super) fn has_deletes_by_subject(&self, stream: &str) -> bool {
        self.has_deletes(stream)
            && !self.id.as_ref().is_some_and(Expression::reads_body)
            && !self.routing.as_ref().is_some_and(Expression::reads_body)
            && !self.index.reads_body()
    }

    pub(crate) fn bucket_deletes(&self) -> BucketDeletes {
        let Some(id) = &self.id else {
            return BucketDeletes::Stored;
        };
        let needs_more = |value: &Expression| !value.paths().all(FieldPath::follows_from_subject);
        if id.paths().any(FieldPath::identifies_message) {
            BucketDeletes::Stored
        } else if needs_more(id) {
            BucketDeletes::Lost("id")
        } else if self.routing.as_ref().is_some_and(needs_more) {
            BucketDeletes::Lost("routing")
        } else {
            BucketDeletes::by_templates(&[("index", &self.index)])
        }
    }

    fn check_address(&self, checks: &mut Checks<'_>) {
        if self.cloud_id.is_none() {
            return self.check_url_keys(checks);
        }
        checks.require(
            self.url_of_cloud_id().is_some(),
            &["cloud_id"],
            "is not a Cloud ID",
            "copy it from the deployment's page in Elastic Cloud, or set url",
        );
        checks.require(
            self.url.is_not_set() && self.url_source.source().is_none() && self.nodes.is_empty(),
            &["cloud_id"],
            "cannot be combined with url or nodes",
            "keep one of them",
        );
        checks.require(
            self.password.source().is_none() && self.aws_region.is_none(),
            &["cloud_id"],
            "needs an API key and supports no other authentication",
            "set api_key_file; for a password, set url with the user instead of cloud_id",
        );
    }

    /// Each node gets the credentials of `url`, so none may be less protected.
    fn check_nodes(&self, scheme: &str, checks: &mut Checks<'_>) {
        let is_valid = |node: &Url| {
            url::Url::parse(node.expose()).is_ok_and(|node| {
                node.scheme() == scheme
                    && node.username().is_empty()
                    && node.password().is_none()
                    && node.query().is_none()
                    && node.fragment().is_none()
            })
        };
        checks.require(
            self.nodes.iter().all(is_valid),
            &["nodes"],
            "must contain only URLs with the same scheme as url, and without a user or a query",
            &format!("write each like \"{scheme}://search-2.example:9200\""),
        );
    }

    fn check_aws(&self, checks: &mut Checks<'_>) {
        let has_secret = self.secret_access_key.source().is_some();
        checks.require(
            self.access_key_id.is_some() == has_secret,
            &["access_key_id", "secret_access_key_file"],
            "an AWS access key needs both an id and a secret",
            "set both, or remove both to use the AWS_… variables or the machine's role",
        );
        let Some(region) = &self.aws_region else {
            return checks.require(
                self.access_key_id.is_none() && self.aws_service == AwsService::Es,
                &["access_key_id", "aws_service"],
                "has no effect without aws_region",
                "set aws_region, such as \"eu-west-1\"",
            );
        };
        let is_allowed =
            |sign: char| sign.is_ascii_lowercase() || sign.is_ascii_digit() || sign == '-';
        checks.require(
            !region.is_empty() && region.chars().all(is_allowed),
            &["aws_region"],
            "is not the name of a region",
            "write it like \"eu-west-1\"",
        );
    }

    fn check_index(&self, checks: &mut Checks<'_>) {
        if self.index.is_empty() {
            return checks.missing("index", "write the name of the index or data stream");
        }
        if let Err(error) = index_name::validate_template(&self.index) {
            let example = "write it like \"orders\" or \"orders-{tokens[1]}-{timestamp:%Y.%m}\"";
            let remedy = self.index.warning().unwrap_or(example);
            checks.refuse("index", error.to_string(), remedy);
        }
        let key = checks.path_of("index");
        if self.id.is_some() && self.index.to_string().contains("{timestamp") {
            checks.warn(format!(
                "{key} changes with time, so one id can have a separate document in each index"
            ));
        }
    }

    fn check_fields(&mut self, checks: &mut Checks<'_>) {
        checks.require(
            self.fields.is_empty() || self.record == RecordContent::Full,
            &["fields", "record"],
            "fields are added only to full records",
            "remove fields or record; a transform can add values to the payload",
        );
        let has_payload_text = self.search == Search::Payload;
        let is_reserved = |name: &str| {
            additions::is_builtin(name) || (has_payload_text && name == payload_text::FIELD)
        };
        field::check(&mut self.fields, is_reserved, checks);
    }
}

impl UrlSettings for ElasticsearchSettings {
    const SECTION: &'static str = "sink.elasticsearch";
    const EXAMPLE: &'static str = "http://localhost:9200";

    fn url_keys(&self) -> (&Url, &UrlSource) {
        (&self.url, &self.url_source)
    }

    fn check_url(&self, url: &Url, checks: &mut Checks<'_>) {
        if !web::check_url("url", url, Self::EXAMPLE, checks) {
            return;
        }
        let Ok(url) = url::Url::parse(url.expose()) else {
            return;
        };
        let remedy = "write the URL with https://";
        self.tls
            .check_scheme(url.scheme() == "https", remedy, checks);
        checks.require(
            url.query().is_none() && url.fragment().is_none(),
            &["url"],
            "has a query or a fragment",
            "remove it; in a password, write ? as %3F and # as %23",
        );
        let has_user = !url.username().is_empty();
        let has_password = self.password.source().is_some() || url.password().is_some();
        self.check_nodes(url.scheme(), checks);
        if self.aws_region.is_some() {
            checks.require(
                !has_user && !has_password && self.api_key.source().is_none(),
                &["aws_region"],
                "AWS signing cannot be combined with a user, a password or an API key",
                "keep one way to authenticate",
            );
        } else if self.api_key.source().is_some() {
            checks.require(
                !has_user && !has_password,
                &["url"],
                "an API key cannot be combined with a user or a password",
                "keep one way to authenticate",
            );
        } else {
            checks.require(
                has_user || !has_password,
                &["url"],
                "names no user for the password",
                "write it like \"https://jetsink@search.example:9200\"",
            );
        }
    }
}

impl SinkSettings for ElasticsearchSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        self.check_address(checks);
        self.check_aws(checks);
        web::check_proxy(self.proxy.as_ref(), checks);
        self.tls.check(checks);
        self.check_index(checks);
        self.check_fields(checks);
        checks.header_names("keep_headers", &self.keep_headers);
        checks.require(
            self.delete_when.is_none() || self.id.is_some(),
            &["delete_when"],
            "needs id, which identifies the document to delete",
            "set id, or remove delete_when",
        );
        checks.require(
            self.deletes == Deletes::Mark || self.id.is_some(),
            &["deletes"],
            "needs id, which identifies the document to delete",
            "set id, or remove deletes",
        );
        checks.require(
            self.max_fields != Some(0),
            &["max_fields"],
            "would refuse every document",
            "write a number such as 200, or remove it",
        );
        checks.require(
            self.record != RecordContent::Raw,
            &["record"],
            "cannot be \"raw\", because a document is a JSON object",
            "write \"full\" or \"payload\"",
        );
        if self.record == RecordContent::Payload {
            checks.needs_bodies("record", "record = \"full\"");
        }
    }

    fn omits_header(&self, name: &str) -> bool {
        HeaderFilter::keeping(&self.keep_headers).omits(name)
    }

    fn facts(&self, pipeline: &FactsContext<'_>) -> SinkFacts {
        let mut decisive_settings = names_in_use([("delete_when", self.delete_when.is_some())]);
        decisive_settings.extend(self.id.as_ref().map(|id| format!("id = {id}")));
        SinkFacts {
            destination: format!("into index {} of {}", self.index, self.shown_cluster_url()),
            address: SinkAddress::of_server(
                "elasticsearch",
                self,
                self.index.to_string(),
                pipeline,
            )
            .or_else(vec![self.frozen_address(), self.index.to_string()]),
            kind: DestinationKind::Plain,
            sharing: Sharing::Shared,
            has_lasting_effects: false,
            key: self.record_key(),
            ledger: None,
            key_order: KeyOrder::Ignored,
            late_write: LateWrite::Harmless,
            deletes: DeleteHandling {
                of_bucket: self.bucket_deletes(),
                takes_markers: self.has_deletes_by_subject(pipeline.stream),
                addressed_by: self.id.is_none().then(Vec::new),
                may_only_append: false,
                of_collection: None,
            },
            decisive_settings,
            keys_reading_body: self.keys_reading_body(),
            key_values: KeyValue::all(
                "sink.elasticsearch.id",
                self.id.iter().flat_map(Expression::paths),
            ),
            misreadings: Vec::new(),
            partial_outages: PartialOutages::of_template(self.index.names_messages()),
            delivery: DeliveryNeeds {
                batches: self.batch_defaults(),
                ..DeliveryNeeds::default()
            },
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            audit: Some(self),
            table: Some(self),
            notices_loss: true,
            advice: self.search_advice(),
            ..Abilities::default()
        }
    }

    fn refuses(&self, record: &Record) -> Option<Refusal> {
        Bulk::new(self, &[]).add(self, record).err()
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        super::preview::input(self, record)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(check::check(self, &source.stream))
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            match ElasticsearchSink::open(self, source).await {
                Ok(sink) => Ok(Arc::new(sink) as _),
                Err(fault) => Err(OpenError::Down(Outage::from(Detail::new(
                    format!(
                        "cannot use {}: {}",
                        self.shown_cluster_url(),
                        fault.detail()
                    ),
                    fault.cause(),
                )))),
            }
        })
    }
}

impl ElasticsearchSettings {
    fn record_key(&self) -> Option<RecordKey> {
        let reads_subject = self.id.as_ref()?.outline().reads.iter().any(
            |read| matches!(&read.operand, Operand::Message(path) if path.follows_from_subject()),
        );
        let mut index_paths = self.index.paths();
        Some(RecordKey {
            separates_subjects: reads_subject
                || index_paths.any(|path| path.follows_from_subject()),
            ..RecordKey::default()
        })
    }

    fn keys_reading_body(&self) -> Vec<String> {
        let expressions = [
            ("id", &self.id),
            ("delete_when", &self.delete_when),
            ("routing", &self.routing),
        ];
        let mut keys = Vec::from_iter(self.index.reads_body().then(|| "index".to_owned()));
        for (key, expression) in expressions {
            if expression.as_ref().is_some_and(Expression::reads_body) {
                keys.push(key.to_owned());
            }
        }
        for (name, field) in &self.fields {
            if field.from.reads_body() {
                keys.push(format!("fields.{name}"));
            }
        }
        keys
    }

    /// An index has no order, so batches are written side by side. With `id` the order decides
    /// between two messages of the same time. Small hosted clusters take 10 MiB in a request,
    /// which has a searchable payload twice.
    fn batch_defaults(&self) -> BatchDefaults {
        let batch_bytes = match self.search {
            Search::Fields => ByteSize(5 << 20),
            Search::Payload => ByteSize(3 << 20),
        };
        BatchDefaults {
            batch_size: Some(1000),
            batch_bytes: Some(batch_bytes),
            order: self.id.is_none().then_some(Order::Any),
            ..BatchDefaults::default()
        }
    }
}

impl Auditable for ElasticsearchSettings {
    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        Ok(Box::new(IndexReader::new(self, &source.stream)?))
    }
}

impl Tabular for ElasticsearchSettings {
    /// With `id`, the index and the key.
    fn rows(&self, record: &Record) -> Result<Option<TableRows>, Refusal> {
        let Some(id) = &self.id else {
            return Ok(None);
        };
        let mut index = String::new();
        index_name::write(&self.index, record, &mut index)?;
        let key = RowValue {
            column: KEY_COLUMN.into(),
            value: Some(document::key_id(id, record)?),
            is_converted: true,
            ..RowValue::default()
        };
        Ok(Some(TableRows {
            table: Some(index),
            rows: vec![vec![key]],
        }))
    }

    fn component_template(&self, only_fields: bool) -> Option<String> {
        let template = additions::component_template(self, only_fields);
        (self.record == RecordContent::Full).then(|| format!("{template:#}"))
    }
}

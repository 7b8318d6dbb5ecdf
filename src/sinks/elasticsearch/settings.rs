//! Settings of the elasticsearch sink.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bulk::Bulk;
use super::read_back::{IndexReader, KEY_COLUMN};
use super::{ElasticsearchSink, check, document, index_name, mapping};
use crate::base::value::secret::secret_setting;
use crate::base::value::{ByteSize, Checks, Password, Url};
use crate::delivery::{BoxFuture, Order, Sink};
use crate::disposition::{PartialOutages, Refusal};
use crate::message::envelope::{Envelope, SourceNames, bucket_of};
use crate::message::expression::{Expression, Operand};
use crate::message::record::{PayloadMode, Record, RecordContent, Template};
use crate::sinks::kit::tls::TlsFiles;
use crate::sinks::kit::url::{UrlSettings, UrlSource};
use crate::sinks::kit::web;
use crate::sinks::{
    BatchDefaults, DestinationCheck, OpenError, ReadBack, ReadBackError, RecordKey, RowValue,
    Shorthand, SinkSettings, TableRows,
};

secret_setting! {
    pub(super) ApiKey, "the API key, encoded or as `id:key`": "api_key_file", "api_key_env", "api_key_credential"
}

/// Indexes each message as a document in Elasticsearch or OpenSearch. See
/// docs/guides/elasticsearch-sink.md.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ElasticsearchSettings {
    /// The cluster's REST API, with the user for basic authentication. Required, unless `url_file`,
    /// `url_env` or `url_credential` is set.
    /// Example: `"https://jetsink@search.example:9200"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(super) url: Url,
    #[serde(flatten)]
    url_source: UrlSource,
    #[serde(flatten)]
    pub(super) password: Password,
    #[serde(flatten)]
    pub(super) api_key: ApiKey,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    /// The index, alias or data stream. A template must begin with text, and its values are put in
    /// lower case. Required.
    /// Example: `"orders-{timestamp:%Y.%m}"`.
    #[serde(skip_serializing_if = "Template::is_empty")]
    pub(super) index: Template,
    /// Create an index that does not exist. With `false`, its messages wait.
    pub(super) create_index: bool,
    /// A field path or expression for the `_id`: a newer message replaces the document of an older
    /// one. Not set: each message has its own document.
    /// Example: `"payload.article"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<Expression>,
    /// With `id`: a message for which this is true is a delete. A key-value bucket needs none. See
    /// docs/guides/elasticsearch-sink.md#deletes.
    /// Example: `'payload.op == "d"'`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) delete_when: Option<Expression>,
    /// Values to search for, which are added to a full record. Each has `from`, a field path or
    /// expression, and a `type` of the mapping, by default `keyword`.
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
    /// How a document contains a payload that is not JSON.
    pub(super) payload_mode: PayloadMode,
}

/// A value that is added to each document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SearchField")]
pub(super) struct Field {
    /// The field path or expression of the value.
    pub(super) from: Expression,
    /// Its type in the mapping, such as `keyword`, `text`, `long`, `double`, `date` or `ip`.
    #[serde(rename = "type", default = "keyword")]
    pub(super) kind: String,
}

fn keyword() -> String {
    "keyword".into()
}

impl Default for ElasticsearchSettings {
    fn default() -> Self {
        Self {
            url: Url::default(),
            url_source: UrlSource::default(),
            password: Password::default(),
            api_key: ApiKey::default(),
            tls: TlsFiles::default(),
            index: Template::default(),
            create_index: true,
            id: None,
            delete_when: None,
            fields: BTreeMap::new(),
            max_fields: None,
            ingest_pipeline: None,
            record: RecordContent::default(),
            payload_mode: PayloadMode::default(),
        }
    }
}

impl ElasticsearchSettings {
    /// Whether messages of this stream can be deletes.
    pub(super) fn has_deletes(&self, stream: &str) -> bool {
        self.id.is_some() && (self.delete_when.is_some() || bucket_of(stream).is_some())
    }

    /// Whether a delete without a body, such as a marker, names its document.
    pub(super) fn has_deletes_by_subject(&self, stream: &str) -> bool {
        self.has_deletes(stream)
            && !self.id.as_ref().is_some_and(Expression::reads_body)
            && !self.index.reads_body()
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
        if let Some(warning) = self.index.warning() {
            checks.warn(format!("{key}: {warning}"));
        }
        if self.id.is_some() && self.index.to_string().contains("{timestamp") {
            checks.warn(format!(
                "{key} changes with time, so each index keeps a document of its own for one id"
            ));
        }
    }

    fn check_fields(&self, checks: &mut Checks<'_>) {
        checks.require(
            self.fields.is_empty() || self.record == RecordContent::Full,
            &["fields", "record"],
            "fields are added only to full records",
            "remove fields or record; a transform can add values to the payload",
        );
        for name in self.fields.keys() {
            let is_allowed = |sign: char| sign.is_alphanumeric() || "_-".contains(sign);
            if name == document::TIME_FIELD {
                continue;
            }
            if mapping::is_builtin(name) {
                let what = format!("jetsink writes the field {name} itself");
                checks.refuse("fields", what, "give your field another name");
            } else if !(name.starts_with(char::is_alphabetic) && name.chars().all(is_allowed)) {
                checks.refuse(
                    "fields",
                    "has a name that is not allowed",
                    "begin it with a letter, and use only letters, digits, _ and -",
                );
            }
        }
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
        if self.api_key.source().is_some() {
            checks.require(
                !has_user && !has_password,
                &["url"],
                "there is both an API key and a user or password",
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
        self.check_url_keys(checks);
        self.tls.check(checks);
        self.check_index(checks);
        self.check_fields(checks);
        checks.require(
            self.delete_when.is_none() || self.id.is_some(),
            &["delete_when"],
            "needs id, which says what is deleted",
            "set id, or remove delete_when",
        );
        checks.require(
            self.max_fields != Some(0),
            &["max_fields"],
            "would refuse every document",
            "write a number such as 200, or remove it",
        );
        if self.record == RecordContent::Payload {
            checks.needs_bodies("record", "record = \"full\"");
        }
    }

    fn destination(&self) -> String {
        format!("into index {} of {}", self.index, self.shown_url())
    }

    fn shorthand(&self) -> Option<Shorthand> {
        Some(super::shorthand::SHORTHAND)
    }

    /// An index has no order, so batches are written side by side. With `id` the order decides
    /// between two messages of the same time. Small hosted clusters take 10 MiB in a request.
    fn batch_defaults(&self) -> BatchDefaults {
        BatchDefaults {
            batch_size: Some(1000),
            batch_bytes: Some(ByteSize(5 << 20)),
            order: self.id.is_none().then_some(Order::Any),
            ..BatchDefaults::default()
        }
    }

    fn partial_outages(&self) -> PartialOutages {
        PartialOutages::of_template(self.index.names_messages())
    }

    fn keys_reading_body(&self) -> Vec<String> {
        let expressions = [("id", &self.id), ("delete_when", &self.delete_when)];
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

    fn refuses(&self, envelope: &Envelope) -> Option<Refusal> {
        self.refuses_record(&Record::new(envelope.clone()))
    }

    fn refuses_record(&self, record: &Record) -> Option<Refusal> {
        Bulk::new(self, &[]).add(self, record).err()
    }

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

    fn takes_markers(&self, stream: &str) -> bool {
        self.has_deletes_by_subject(stream)
    }

    fn check_destination<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(check::check(self, &source.stream))
    }

    fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        Ok(Box::new(IndexReader::new(self, &source.stream)?))
    }

    fn open<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            match ElasticsearchSink::open(self, source).await {
                Ok(sink) => Ok(Arc::new(sink) as _),
                Err(fault) => Err(OpenError::Down(format!(
                    "cannot use {}: {}",
                    self.shown_url(),
                    fault.detail()
                ))),
            }
        })
    }
}

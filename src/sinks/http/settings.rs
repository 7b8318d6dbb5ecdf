//! Settings of the http sink.

use std::collections::BTreeMap;
use std::sync::Arc;

use jetsink_base::value::{Checks, JsonObject, Url};
use jetsink_base::{json, secret_setting};
use jetsink_delivery::{BacklogStrategy, BoxFuture, Order, Sink};
use jetsink_disposition::{Fault, PartialOutages, Refusal};
use jetsink_message::envelope::{SourceNames, bucket_of};
use jetsink_message::expression::{BodyExpression, Expression};
use jetsink_message::record::{
    HeaderFilter, PayloadMode, Record, RecordContent, Template, has_path_in_braces,
};
use jetsink_sinks_contract::abilities::Overwriting;
use jetsink_sinks_contract::deletes::{BucketDeletes, DeleteHandling};
use jetsink_sinks_contract::facts::names_in_use;
use jetsink_sinks_contract::last_write::TemplateTargets;
use jetsink_sinks_contract::misreading::{Corrected, KeyValue, Misreading};
use jetsink_sinks_contract::url::{UrlSettings, UrlSource};
use jetsink_sinks_contract::{
    Abilities, BatchDefaults, DeliveryNeeds, DestinationCheck, DestinationKind, FactsContext,
    KeyOrder, LastWriteWins, LateWrite, OpenError, Sharing, SinkAddress, SinkFacts, SinkInput,
    SinkSettings,
};
use jetsink_sinks_kit::tls::TlsFiles;
use jetsink_sinks_web::oauth::OAuth2Settings;
use reqwest::header::HeaderName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::HttpSink;
use super::body_rule::BodyRule;
use super::delete_url::DeleteUrlSource;
use super::error::Meaning;
use super::request::{Draft, destination};
use super::signature::SignatureSettings;
use super::url::{UrlPattern, UrlTemplate};

/// Sends messages to an HTTP endpoint. See docs/guides/http-sink.md.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpSettings {
    /// The endpoint. Its path and query are a template, as in
    /// `https://example.com/orders/{payload.id}`. Required, unless `url_file`, `url_env` or
    /// `url_credential` is set. Example: `"https://example.com/hook"`.
    #[serde(skip_serializing_if = "Url::is_not_set")]
    pub(crate) url: Url,
    #[serde(flatten)]
    pub(super) url_source: UrlSource,
    /// The request method. PUT and PATCH keep the order of each URL, unless you write
    /// `delivery.order = "any"`.
    pub(crate) method: Method,
    /// If this condition is true, the request is a DELETE without a body. Each URL then keeps its
    /// order. A key-value bucket needs none beside PUT or PATCH; `"false"` turns its DELETEs off.
    /// Example: `'payload.op == "remove"'`.
    pub(crate) delete_when: Option<Expression>,
    /// Where deletes go, if not to `url`: a template for a path on the same server, or for its whole
    /// URL. One that begins with a placeholder is added to the path of `url`. Writes need its values
    /// too, since they keep their order by this URL. Not set: deletes go to `url`. Example:
    /// `"{payload.id}"`.
    pub(super) delete_url: Option<Url>,
    #[serde(flatten)]
    pub(super) delete_url_source: DeleteUrlSource,
    /// What is sent instead of the payload, also within a batch: an expression whose strings take
    /// placeholders such as `{payload.room}`. The result is sent as JSON. A `Content-Type` in `headers`
    /// makes it a form, XML, HTML or plain text, and `record = "raw"` makes it plain text. The URL and the
    /// headers still read the whole payload. Example: `'{"text": "Hot in {payload.room}"}'`.
    pub body: Option<BodyExpression>,
    /// What one request contains: one message (`none`), or a batch as `lines` (also called
    /// `ndjson`) or as a `json_array`. The messages of a batch have the same URL and headers.
    pub(crate) batch: Batching,
    /// With `json_array`: the JSON around the array, in which `{batch}` stands for the array.
    /// Example: `'{"items": {batch}}'`.
    #[schemars(with = "Option<JsonObject>")]
    pub(super) wrapper: Option<String>,
    /// What is written for a message: the `full` record with subject, headers and payload, only the
    /// `payload`, or its `raw` bytes, as for lines of text. See docs/reference/formats.md#records.
    pub(crate) record: RecordContent,
    /// How a full record holds the payload. See docs/reference/formats.md#payloads.
    pub(crate) payload_mode: PayloadMode,
    /// Headers that a full record keeps although their names look like those of credentials.
    /// See docs/reference/formats.md#credentials-in-headers. Example: `["Token-Count"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) keep_headers: Vec<String>,
    /// Request headers. A header is omitted if the message lacks its value.
    /// Example: `{ X-Subject = "{subject}" }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Template>,
    #[serde(flatten)]
    pub(super) secret_headers: SecretHeaders,
    #[serde(flatten)]
    pub(super) signing_secret: SigningSecret,
    /// The HMAC-SHA256 of the body as it is sent, in a header.
    pub(super) signature: SignatureSettings,
    /// Access tokens from the OAuth 2.0 client credentials flow.
    pub(super) oauth2: OAuth2Settings,
    /// The compression of request bodies.
    pub(super) compression: Compression,
    /// Use HTTP/2 instead of HTTP/1.1, even without TLS.
    pub(super) http2: bool,
    /// The maximum number of requests in flight. With `delivery.order = "stream"` or `"subject"` it
    /// is one per batch.
    #[schemars(range(min = 1, max = 1000))]
    pub(crate) concurrency: usize,
    /// Overrides what a response status means. Example: `{ 409 = "stored" }`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) statuses: BTreeMap<String, Meaning>,
    /// For an endpoint that reports errors in the JSON body of a 2xx response.
    pub(super) response: BodyRule,
    /// A proxy. Not set: jetsink connects directly and ignores the proxy variables of the
    /// environment. Example: `"http://proxy.example:3128"`.
    pub(crate) proxy: Option<Url>,
    #[serde(flatten)]
    pub(super) tls: TlsFiles,
    /// Whether the source is a key-value bucket.
    #[serde(skip)]
    pub(crate) is_of_bucket: bool,
}

secret_setting! {
    pub(super) SecretHeaders, "secret headers, such as `Authorization: Bearer …`, one per line":
    "headers_file", "headers_env", "headers_credential"
}

secret_setting! {
    pub(super) SigningSecret, "the Standard Webhooks secret `whsec_…`, or several during a rotation, one per line":
    "signing_secret_file", "signing_secret_env", "signing_secret_credential"
}

/// The method of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum Method {
    /// POST.
    #[default]
    #[serde(rename = "POST")]
    Post,
    /// PUT.
    #[serde(rename = "PUT")]
    Put,
    /// PATCH.
    #[serde(rename = "PATCH")]
    Patch,
}

/// What one request contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Batching {
    /// One message.
    #[default]
    None,
    /// The messages of a batch, a JSON value on each line.
    Ndjson,
    /// The messages of a batch in one JSON array.
    JsonArray,
    /// The messages of a batch as lines. The same as `ndjson`, and the fitting name for raw payloads.
    Lines,
}

/// How the body of a request is compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Compression {
    /// Not at all.
    #[default]
    None,
    /// With gzip.
    Gzip,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            url: Url::default(),
            url_source: UrlSource::default(),
            method: Method::default(),
            delete_when: None,
            delete_url: None,
            delete_url_source: DeleteUrlSource::default(),
            body: None,
            batch: Batching::default(),
            wrapper: None,
            record: RecordContent::Payload,
            payload_mode: PayloadMode::default(),
            keep_headers: Vec::new(),
            headers: BTreeMap::new(),
            secret_headers: SecretHeaders::default(),
            signing_secret: SigningSecret::default(),
            signature: SignatureSettings::default(),
            oauth2: OAuth2Settings::default(),
            compression: Compression::default(),
            http2: false,
            concurrency: 64,
            statuses: BTreeMap::new(),
            response: BodyRule::default(),
            proxy: None,
            tls: TlsFiles::default(),
            is_of_bucket: false,
        }
    }
}

impl HttpSettings {
    /// Whether each message replaces or changes the resource at one fixed URL.
    pub(crate) fn updates_fixed_url(&self) -> bool {
        self.method != Method::Post
            && self.batch == Batching::None
            && self
                .url_template()
                .is_ok_and(|url| url.key_template().is_none())
    }

    /// The expressions that are set, with their keys.
    fn expressions(&self) -> impl Iterator<Item = (&'static str, &Expression)> {
        let (condition, body) = (self.delete_when.as_ref(), self.body.as_deref());
        [("delete_when", condition), ("body", body)]
            .into_iter()
            .filter_map(|(key, expression)| Some((key, expression?)))
    }

    /// The texts before and after a JSON array.
    pub(super) fn wrapper_parts(&self) -> Option<(&str, &str)> {
        self.wrapper.as_ref()?.split_once("{batch}")
    }

    fn check_wrapper(&self, checks: &mut Checks<'_>) {
        if self
            .wrapper
            .as_ref()
            .is_none_or(|text| text.trim().is_empty())
        {
            return;
        }
        checks.require(
            self.batch == Batching::JsonArray,
            &["wrapper"],
            "encloses a JSON array, and batch gives none",
            "set sink.http.batch = \"json_array\", or shape a single message with body",
        );
        checks.require(
            !self.wrapper.as_deref().is_some_and(has_path_in_braces),
            &["wrapper"],
            "is the same for all messages, so a field in braces would be sent as it is",
            "put the field into body, or write a literal brace as \\u007b",
        );
        // The quotes of this array would break a string around the placeholder.
        let sample = self
            .wrapper_parts()
            .map(|(before, after)| format!("{before}[\"\"]{after}"));
        checks.require(
            sample.is_some_and(|sample| json::strict(sample.as_bytes()).is_some()),
            &["wrapper"],
            "must be JSON that has {batch} once, without quotes",
            "write it like '{\"items\": {batch}}'",
        );
    }

    /// Whether messages can have different destinations: URLs, and in batches also headers.
    pub(super) fn has_destinations(&self, url: &UrlTemplate) -> bool {
        url.key_template().is_some()
            || (self.batch != Batching::None && !self.headers.values().all(Template::is_fixed))
    }

    /// The URLs now, as templates.
    pub(super) fn url_template(&self) -> Result<UrlTemplate, Fault> {
        let url = self.current_url().map_err(Fault::sink_down)?;
        let writes = UrlTemplate::parse(url.expose())
            .map_err(|error| Fault::sink_down(format!("sink.http.url {error}")))?;
        let deletes = self
            .delete_template(&url)
            .map_err(|error| Fault::sink_down(format!("sink.http.delete_url {error}")))?;
        Ok(writes.with_deletes(deletes))
    }

    /// The values of the message in the URLs, if those can be read.
    fn key_values(&self) -> Vec<KeyValue> {
        let url = self.url_template();
        let templates = url.iter().flat_map(UrlTemplate::templates);
        templates
            .flat_map(|(key, url)| KeyValue::all(&format!("sink.http.{key}"), url.paths()))
            .collect()
    }

    /// Why braces around a field would stay in the URL, and the remedy.
    pub(crate) fn literal_field_in_url(&self) -> Option<(String, String)> {
        let error = UrlPattern::mistaken_for_text(self.current_url().ok()?.expose())?;
        Some((error.to_string(), error.remedy()))
    }
}

impl UrlSettings for HttpSettings {
    const SECTION: &'static str = "sink.http";
    const EXAMPLE: &'static str = "https://example.com/hook";

    fn url_keys(&self) -> (&Url, &UrlSource) {
        (&self.url, &self.url_source)
    }

    fn check_url(&self, url: &Url, checks: &mut Checks<'_>) {
        if let Err(error) = UrlTemplate::parse(url.expose()) {
            return checks.refuse("url", error.to_string(), error.remedy());
        }
        self.tls.check_scheme(
            url.expose().starts_with("https://"),
            "write the URL with https://",
            checks,
        );
    }
}

impl SinkSettings for HttpSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        checks.header_names("keep_headers", &self.keep_headers);
        self.is_of_bucket = checks
            .pipeline()
            .is_some_and(|pipeline| bucket_of(&pipeline.stream).is_some());
        self.check_url_keys(checks);
        self.check_delete_url(checks);
        self.tls.check(checks);
        self.oauth2.check("http", &self.tls, checks);
        self.response.check(checks);
        self.signature.check(checks);
        self.check_wrapper(checks);
        checks.require(
            self.headers
                .keys()
                .all(|name| HeaderName::try_from(name).is_ok()),
            &["headers"],
            "has an invalid header name",
            "use only letters, digits and -",
        );
        checks.require(
            self.batch == Batching::None || self.delete_condition().is_none(),
            &["delete_when", "batch"],
            "applies to one message, but a batch request contains several messages",
            "set sink.http.batch = \"none\"; if the API wants an array, also set sink.http.body = \"[{payload}]\"",
        );
        checks.require(
            self.body.is_none() || self.record != RecordContent::Full,
            &["body", "record"],
            "body and record both say what a request contains",
            "remove one of these keys",
        );
        let is_status = |text: &String| {
            text.parse::<u16>()
                .is_ok_and(|status| (100..600).contains(&status))
        };
        checks.require(
            self.statuses.keys().all(is_status),
            &["statuses"],
            "has a key that is not an HTTP status code",
            "write it like { 409 = \"stored\" }",
        );
        checks.require(
            self.record != RecordContent::Raw || self.batch != Batching::JsonArray,
            &["record", "batch"],
            "raw payloads do not form a JSON array",
            "set sink.http.batch = \"lines\"",
        );
        if self.record != RecordContent::Full {
            checks.needs_bodies("record", "sink.http.record = \"full\"");
        }
    }

    fn omits_header(&self, name: &str) -> bool {
        HeaderFilter::keeping(&self.keep_headers).omits(name)
    }

    fn facts(&self, pipeline: &FactsContext<'_>) -> SinkFacts {
        let of_bucket = self.bucket_deletes();
        SinkFacts {
            destination: format!("to {}", self.shown_url()),
            address: SinkAddress::of_endpoint("http", self, pipeline),
            kind: DestinationKind::Plain,
            sharing: Sharing::Shared,
            has_lasting_effects: true,
            key: None,
            ledger: None,
            key_order: KeyOrder::kept_if(self.overwrites_destinations()),
            late_write: if self.updates_fixed_url() {
                LateWrite::ReplacesFixedUrl
            } else {
                LateWrite::replacing_if(self.last_write_wins().is_some())
            },
            deletes: DeleteHandling {
                of_bucket,
                takes_markers: of_bucket == BucketDeletes::Applied,
                addressed_by: Some(self.addressing_paths()),
                may_only_append: false,
                of_collection: self.collection_delete(),
            },
            decisive_settings: names_in_use([
                ("delete_when", self.delete_when.is_some()),
                ("delete_url", self.has_delete_url()),
                ("method", self.overwrites_keys_of_bucket()),
                ("body", self.body.is_some()),
                (
                    "record = \"raw\"",
                    self.body.is_some() && self.record == RecordContent::Raw,
                ),
                ("response", self.response.is_set()),
                ("headers.Content-Type", self.has_decisive_media_type()),
            ]),
            keys_reading_body: self.keys_reading_body(),
            key_values: self.key_values(),
            misreadings: Vec::from_iter(self.misreading()),
            partial_outages: self.partial_outages(),
            delivery: DeliveryNeeds {
                batches: self.batch_defaults(),
                backlog_strategy: self.backlog_strategy(),
                max_requests_in_flight: Some(self.concurrency),
                has_request_per_message: self.batch == Batching::None,
                ..DeliveryNeeds::default()
            },
        }
    }

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            overwriting: Some(self),
            ..Abilities::default()
        }
    }

    fn refuses(&self, record: &Record) -> Option<Refusal> {
        Draft::new(self)
            .add(self, &self.url_template().ok()?, record)
            .err()
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        super::preview::input(self, record)
    }

    fn syntax_of_text(&self, media_type: Option<&str>) -> Option<&'static str> {
        self.syntax_of_raw_text(media_type)
    }

    fn check_destination<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        Box::pin(async move {
            match HttpSink::new(self) {
                Ok(sink) => sink.check().await,
                Err(fault) => DestinationCheck::down(&fault),
            }
        })
    }

    fn open<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            HttpSink::new(self)
                .map(|sink| Arc::new(sink) as _)
                .map_err(|fault| OpenError::Down((&fault).into()))
        })
    }
}

impl HttpSettings {
    pub(super) fn overwrites_destinations(&self) -> bool {
        self.method != Method::Post || self.delete_condition().is_some() || self.has_delete_url()
    }

    fn keys_reading_body(&self) -> Vec<String> {
        let url = self.url_template();
        let urls = url.iter().flat_map(UrlTemplate::templates);
        let urls = urls.filter(|(_, url)| url.reads_body());
        let headers = self.headers.iter().filter(|(_, value)| value.reads_body());
        let headers = headers.map(|(name, _)| format!("headers.{name}"));
        let expressions = self.expressions().filter(|(_, value)| value.reads_body());
        headers
            .chain(expressions.map(|(key, _)| key.to_owned()))
            .chain(urls.map(|(key, _)| key.to_owned()))
            .collect()
    }

    fn partial_outages(&self) -> PartialOutages {
        let has_template = self
            .url_template()
            .is_ok_and(|url| self.has_destinations(&url));
        PartialOutages {
            has_template,
            batches_by_destination: has_template && self.batch != Batching::None,
            looks_like_bad_messages: true,
            ..PartialOutages::default()
        }
    }

    /// With one message in a request, jetsink sends many requests at the same time.
    fn batch_defaults(&self) -> BatchDefaults {
        match self.batch {
            Batching::None => BatchDefaults {
                batch_size: Some(100),
                order: Some(Order::Any),
                ..BatchDefaults::default()
            },
            Batching::Ndjson | Batching::Lines | Batching::JsonArray => BatchDefaults::default(),
        }
    }

    /// Single requests have small batches, so that a slow endpoint leaves the backlog to other
    /// daemons. Where requests keep an order, the next request waits for the acknowledgement.
    fn backlog_strategy(&self) -> BacklogStrategy {
        if self.batch == Batching::None && !self.overwrites_destinations() {
            BacklogStrategy::Window
        } else {
            BacklogStrategy::Ordinary
        }
    }

    fn misreading(&self) -> Option<Misreading> {
        let (cause, remedy) = self.literal_field_in_url()?;
        Some(Misreading {
            seen: format!(
                "sink.http.url has braces that name a field, but they would be sent as text because the URL {cause}"
            ),
            remedy,
            corrects: Corrected::Address,
        })
    }
}

impl Overwriting for HttpSettings {
    fn last_write_wins(&self) -> Option<Box<dyn LastWriteWins>> {
        if !self.overwrites_destinations() {
            return None;
        }
        let url = self.url_template().ok();
        let follows_from_subject = match url.as_ref().map(UrlTemplate::key_template) {
            Some(Some((_, template))) if !template.is_unique() => {
                // The headers of a batch are a part of its destination.
                template.follows_from_subject()
                    && (self.batch == Batching::None
                        || self.headers.values().all(Template::follows_from_subject))
            }
            Some(_) => return None,
            None => false,
        };
        let settings = self.clone();
        Some(Box::new(TemplateTargets {
            target: url.map(|url| {
                move |record: &Record| destination(&settings, &url, record).ok()?.as_order_key()
            }),
            is_partial: self.method == Method::Patch,
            follows_from_subject,
        }))
    }
}

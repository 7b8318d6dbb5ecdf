//! The http sink: sends messages to an endpoint (docs/guides/http-sink.md).
//!
//! A message counts as stored when the endpoint responds to its request with a 2xx status.
//!
//! Start at `settings.rs`; `request.rs` builds a request, and `error.rs` says what its failure means.

mod body_rule;
mod content;
mod delete_url;
mod deletes;
mod echo;
mod error;
mod json_types;
mod media_type;
mod preview;
mod probe;
mod request;
mod secrets;
mod settings;
mod shorthand;
mod signature;
mod url;

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::secret::names_credential;
use jetsink_delivery::{
    BoxFuture, Guarantee, NewerWrites, Sink, SinkProfile, Turn, WriteBatch, WriteReport,
};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::record::Record;
use jetsink_sinks_contract::deletes::BucketDeletes;
use jetsink_sinks_kit::driver::{self, Call, Grouping, Writer};
use jetsink_sinks_web::client::{Auth, Exchange, Protocol, WebClient};
use jetsink_sinks_web::oauth::AccessTokenCache;
use reqwest::header::{HeaderName, HeaderValue};
use reqwest::{Method, StatusCode};

use self::error::Classifier;
use self::json_types::JsonTypes;
use self::request::{Draft, Request, destination, destination_name};
use self::secrets::Secrets;
use self::url::UrlTemplate;
pub(crate) use settings::Batching;
pub use settings::HttpSettings;

/// Clones share their state, so a request can outlive its write.
#[derive(Clone)]
struct HttpSink {
    settings: Arc<HttpSettings>,
    client: Arc<WebClient>,
    auth: Arc<Auth>,
    /// The URL when the sink was opened, so that a rotated secret in it changes no order key.
    first_url: Arc<UrlTemplate>,
    json_types: Arc<JsonTypes>,
}

/// The sink with the URL and the secrets for one batch. jetsink reads them each time, so new ones need no restart.
struct Sender<'a> {
    sink: &'a HttpSink,
    url: UrlTemplate,
    secrets: Secrets,
    /// `delivery.strict`.
    is_strict: bool,
    /// Whether a delete can wait without being overtaken by newer messages of its URL.
    keeps_key_order: bool,
}

impl HttpSink {
    fn new(settings: &HttpSettings) -> Result<Self, Fault> {
        let protocol = if settings.http2 {
            Protocol::Http2
        } else {
            Protocol::Http1
        };
        let client = WebClient::new("http", &settings.tls, settings.proxy.as_ref(), protocol)?;
        let tokens = AccessTokenCache::new("http", &settings.oauth2).map(Box::new);
        let sink = Self {
            client: Arc::new(client),
            auth: Arc::new(tokens.map_or(Auth::None, Auth::OAuth2)),
            settings: Arc::new(settings.clone()),
            first_url: Arc::new(settings.url_template()?),
            json_types: Arc::default(),
        };
        sink.sender()?;
        Ok(sink)
    }

    /// Sends a request, and returns what its response means.
    async fn exchange(
        &self,
        request: Request,
        has_url_per_message: bool,
        doubts_absence: bool,
        call: &Call<'_>,
    ) -> Result<(), Fault> {
        let is_delete = request.method == Method::DELETE;
        let headers = request.headers.iter();
        let is_secret = |(name, value): &(&HeaderName, &HeaderValue)| {
            value.is_sensitive() || names_credential(name.as_str())
        };
        let mut credentials =
            Vec::from_iter(headers.filter(is_secret).map(|(_, value)| value.clone()));
        let Exchange {
            response,
            authorization,
        } = self
            .json_types
            .send(request, &self.client, &self.auth)
            .await?;
        credentials.extend(authorization);
        let status = response.status();
        let classifier = Classifier {
            settings: &self.settings,
            has_url_per_message,
            is_delete,
            credentials: &credentials,
        };
        classifier.classify(response, call).await?;
        if is_delete
            && doubts_absence
            && status == StatusCode::NOT_FOUND
            && !self.settings.statuses.contains_key(status.as_str())
        {
            // A PUT to another URL than the document's own can be a partial update.
            let replaces =
                self.settings.method == settings::Method::Put && !self.settings.has_delete_url();
            call.note_absent(if replaces {
                NewerWrites::Replace
            } else {
                NewerWrites::Merge
            });
            return Err(Fault::Refused(Refusal::by_sink(
                "the endpoint responds to DELETE with status 404, as a gateway without a route does too",
            )));
        }
        Ok(())
    }

    fn sender(&self) -> Result<Sender<'_>, Fault> {
        let secrets =
            Secrets::read(&self.settings).map_err(|error| Fault::sink_down(error.to_string()))?;
        Ok(Sender {
            sink: self,
            url: self.settings.url_template()?,
            secrets,
            is_strict: false,
            keeps_key_order: false,
        })
    }
}

impl Writer for Sender<'_> {
    type Request = Draft;

    fn grouping(&self) -> Grouping {
        match self.sink.settings.batch {
            Batching::None => Grouping::Message,
            _ if self.sink.settings.has_destinations(&self.url) => Grouping::Partition,
            Batching::Ndjson | Batching::Lines | Batching::JsonArray => Grouping::Batch,
        }
    }

    fn partition(&self, record: &Record) -> Result<Arc<str>, Refusal> {
        let name = destination_name(&self.sink.settings, &self.url, record)?;
        // With `strict` no message may overtake another, so only neighbours share a request.
        Ok(if self.is_strict {
            record.stream_sequence.to_string() + &name
        } else {
            name
        }
        .into())
    }

    fn have_same_partition(&self, previous: &Record, next: &Record) -> bool {
        let name = |record| destination_name(&self.sink.settings, &self.url, record);
        self.is_strict && name(previous) == name(next)
    }

    fn concurrency(&self) -> usize {
        self.sink.settings.concurrency
    }

    fn begin(&self, _messages: &[&Record]) -> Draft {
        Draft::new(&self.sink.settings)
    }

    fn encode(&self, draft: &mut Draft, record: &Record) -> Result<Destination, Refusal> {
        draft.add(&self.sink.settings, &self.url, record)
    }

    fn destination_of_refused(&self, record: &Record) -> Destination {
        destination(&self.sink.settings, &self.url, record).unwrap_or_default()
    }

    fn store<'a>(
        &'a self,
        draft: &'a mut Draft,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let request = draft
                .finish(&self.sink.settings, call.messages(), &self.secrets)
                .await?;
            let sink = self.sink.clone();
            let has_url_per_message = self.url.is_per_message();
            let doubts_absence = self.keeps_key_order;
            call.continue_with(|call| async move {
                let result = sink
                    .exchange(request, has_url_per_message, doubts_absence, &call)
                    .await;
                (call, result)
            });
            Ok(())
        })
    }
}

impl Sink for HttpSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            takes_markers: self.settings.bucket_deletes_at(&self.first_url)
                == BucketDeletes::Applied,
            // The owner of an endpoint may pay for each request.
            quiet_probe_interval: Duration::from_secs(300),
            ..SinkProfile::new("http", Guarantee::AtLeastOnce)
        }
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        let destination = destination(&self.settings, &self.first_url, record).ok()?;
        // All messages for a fixed URL have the same key.
        Some(destination.as_order_key().unwrap_or_default())
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            match self.sender() {
                Ok(mut sender) => {
                    sender.is_strict = batch.stops_at_first_failure();
                    sender.keeps_key_order = batch.keeps_key_order();
                    driver::write(&sender, batch, turn).await
                }
                Err(fault) => WriteReport::all(batch, &fault),
            }
        })
    }

    /// Passes if the server can be reached, whatever it responds.
    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            let probed = self.client.probe(self.send_probe(Method::HEAD)).await;
            probed.map(drop)
        })
    }
}

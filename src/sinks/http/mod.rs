//! The http sink: sends messages to an endpoint (docs/guides/http-sink.md).
//!
//! A message counts as stored when the endpoint responds to its request with a 2xx status.

mod body_rule;
mod echo;
mod error;
mod probe;
mod request;
mod secrets;
mod settings;
mod shorthand;
mod url;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::header::AUTHORIZATION;
use reqwest::{Client, Method, Response, StatusCode};
use tokio::time::Instant;

pub use error::Meaning;
pub use settings::{Batching, HttpSettings};

use self::error::Classifier;
use self::request::{Draft, Request};
use self::secrets::Secrets;
use self::url::UrlTemplate;
use crate::delivery::{BoxFuture, Guarantee, Sink, SinkLimits, Turn, WriteBatch, WriteReport};
use crate::disposition::{Destination, Fault, Refusal};
use crate::message::record::Record;
use crate::sinks::kit::driver::{self, Call, Grouping, Writer};
use crate::sinks::kit::oauth::Tokens;
use crate::sinks::kit::web;

/// A probe follows each request that gets 401 or 403. A new client for each probe would read all CA
/// certificates again and drop the connections of the other messages.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

struct HttpSink {
    settings: Arc<HttpSettings>,
    client: Mutex<Client>,
    /// When a probe next replaces the client.
    reload_due: Mutex<Instant>,
    tokens: Option<Arc<Tokens>>,
}

/// The sink with the URL and the secrets for one batch. jetsink reads them each time, so new ones need no restart.
struct Sender<'a> {
    sink: &'a HttpSink,
    url: UrlTemplate,
    secrets: Secrets,
}

impl HttpSink {
    fn new(settings: &HttpSettings) -> Result<Self, Fault> {
        let sink = Self {
            client: Mutex::new(client(settings)?),
            reload_due: Mutex::new(Instant::now()),
            tokens: Tokens::new("http", &settings.oauth2).map(Arc::new),
            settings: Arc::new(settings.clone()),
        };
        sink.sender()?;
        Ok(sink)
    }

    fn sender(&self) -> Result<Sender<'_>, Fault> {
        let secrets =
            Secrets::read(&self.settings).map_err(|error| Fault::sink_down(error.to_string()))?;
        Ok(Sender {
            sink: self,
            url: self.settings.url_template()?,
            secrets,
        })
    }
}

async fn send(
    request: &Request,
    client: &Client,
    tokens: Option<&Tokens>,
) -> Result<Response, Fault> {
    let Some(tokens) = tokens else {
        return request.build(client).send().await.map_err(web::no_response);
    };
    let token = tokens.authorization(client, None).await?;
    let response = request
        .build(client)
        .header(AUTHORIZATION, &token)
        .send()
        .await
        .map_err(web::no_response)?;
    if response.status() != StatusCode::UNAUTHORIZED {
        return Ok(response);
    }
    // A token can be revoked before it expires.
    let renewed = tokens.authorization(client, Some(&token)).await?;
    let response = if renewed == token {
        response
    } else {
        let retry = request.build(client).header(AUTHORIZATION, renewed);
        retry.send().await.map_err(web::no_response)?
    };
    if response.status() == StatusCode::UNAUTHORIZED {
        tokens.note_futile_renewal().await;
    }
    Ok(response)
}

fn client(settings: &HttpSettings) -> Result<Client, Fault> {
    web::client_with_version(
        "http",
        &settings.tls,
        settings.proxy.as_ref(),
        settings.http2,
    )
    .map_err(Fault::sink_down)
}

impl Writer for Sender<'_> {
    type Request = Draft;

    fn grouping(&self) -> Grouping {
        match self.sink.settings.batch {
            Batching::None => Grouping::Message,
            Batching::Ndjson | Batching::Lines | Batching::JsonArray => Grouping::Batch,
        }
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

    fn store<'a>(
        &'a self,
        draft: &'a mut Draft,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let settings = Arc::clone(&self.sink.settings);
            let request = draft
                .finish(&settings, call.messages(), &self.secrets)
                .await?;
            let client = self.sink.client.lock().clone();
            let tokens = self.sink.tokens.clone();
            let has_url_per_message = self.url.is_per_message();
            call.continue_with(|call| async move {
                let classifier = Classifier {
                    settings: &settings,
                    has_url_per_message,
                };
                let result = match send(&request, &client, tokens.as_deref()).await {
                    Ok(response) => classifier.classify(response, &call).await,
                    Err(fault) => Err(fault),
                };
                (call, result)
            });
            Ok(())
        })
    }
}

impl Sink for HttpSink {
    fn name(&self) -> &'static str {
        "http"
    }

    fn limits(&self) -> SinkLimits {
        driver::LIMITS
    }

    fn guarantee(&self) -> Guarantee {
        Guarantee::AtLeastOnce
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            match self.sender() {
                Ok(sender) => driver::write(&sender, batch, turn).await,
                Err(fault) => WriteReport::all(batch, &fault),
            }
        })
    }

    /// Passes if the server can be reached, whatever it responds.
    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            // New certificates need no restart.
            let now = Instant::now();
            if *self.reload_due.lock() <= now {
                *self.client.lock() = client(&self.settings)?;
                *self.reload_due.lock() = now + RELOAD_INTERVAL;
            }
            let response = self.knock(Method::HEAD).await;
            if response.is_err() {
                *self.reload_due.lock() = now;
            }
            response.map(drop)
        })
    }

    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

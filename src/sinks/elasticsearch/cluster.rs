//! Requests to the cluster, with its credentials.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use reqwest::{Client, Method, RequestBuilder, StatusCode, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;

use super::ElasticsearchSettings;
use super::error::{RequestError, ServerError};
use crate::base::error::chain;
use crate::base::secret::SecretSource;
use crate::disposition::Fault;
use crate::sinks::kit::url::UrlSettings as _;
use crate::sinks::kit::web;

/// The timeout of each request but a bulk request, which has `delivery.write_timeout`.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Enough for a mapping with 100,000 fields, or a page of a search.
const MAX_RESPONSE_BYTES: usize = 32 << 20;
/// The size of the error of one item, without the values that it quotes.
const BYTES_PER_ERROR: usize = 4 << 10;
/// An error and its causes can each quote the document.
const QUOTES_PER_ERROR: usize = 4;
const BULK_FILTER: &str = "error,items.*.status,items.*.result,items.*.failure_store,items.*.error";

/// A cluster, with the credentials that were current when this value was made.
pub(super) struct Cluster {
    client: Client,
    /// Without credentials.
    url: Url,
    authorization: Option<HeaderValue>,
}

/// The HTTP client. It reads the certificates.
pub(super) fn client(settings: &ElasticsearchSettings) -> Result<Client, Fault> {
    web::client("elasticsearch", &settings.tls, None).map_err(Fault::sink_down)
}

impl Cluster {
    /// With a client of its own.
    pub(super) fn connect(settings: &ElasticsearchSettings) -> Result<Self, Fault> {
        Self::new(settings, client(settings)?)
    }

    pub(super) fn new(settings: &ElasticsearchSettings, client: Client) -> Result<Self, Fault> {
        let written = settings.current_url().map_err(Fault::sink_down)?;
        let mut url = Url::parse(written.expose())
            .map_err(|error| Fault::sink_down(format!("sink.elasticsearch.url: {error}")))?;
        let authorization = authorization(settings, &url)?;
        // These fail only for a URL that cannot have credentials.
        let _removed = (url.set_username(""), url.set_password(None));
        Ok(Self {
            client,
            url,
            authorization,
        })
    }

    pub(super) async fn get<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> Result<T, RequestError> {
        self.call(Method::GET, path, query, None).await
    }

    pub(super) async fn post<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        body: &Value,
    ) -> Result<T, RequestError> {
        self.call(Method::POST, path, query, Some(body)).await
    }

    /// Sends a request of the JSON API.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Result<T, RequestError> {
        let mut request = self.request(method, path, query);
        if let Some(body) = body {
            request = request
                .header(CONTENT_TYPE, "application/json")
                .body(body.to_string());
        }
        let response = timeout(TIMEOUT, self.send(request, MAX_RESPONSE_BYTES))
            .await
            .map_err(|_| Fault::transient(format!("no response within {TIMEOUT:?}")))??;
        serde_json::from_slice(&response).map_err(|_| RequestError::OtherServer)
    }

    /// Sends a bulk request with this many items. Returns the body of the response.
    pub(super) async fn bulk(
        &self,
        body: Bytes,
        items: usize,
        pipeline: Option<&str>,
    ) -> Result<Vec<u8>, RequestError> {
        let mut query = vec![("filter_path", BULK_FILTER)];
        query.extend(pipeline.map(|name| ("pipeline", name)));
        let limit = body.len() * QUOTES_PER_ERROR + items * BYTES_PER_ERROR;
        let request = self
            .request(Method::POST, &["_bulk"], &query)
            .header(CONTENT_TYPE, "application/x-ndjson")
            .body(body);
        self.send(request, limit).await
    }

    fn request(&self, method: Method, path: &[&str], query: &[(&str, &str)]) -> RequestBuilder {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        // The cluster reads a plus in a path as a space, unless it is configured otherwise.
        url.set_path(&url.path().replace('+', "%2B"));
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        let request = self.client.request(method, url);
        match &self.authorization {
            Some(value) => request.header(AUTHORIZATION, value),
            None => request,
        }
    }

    async fn send(&self, request: RequestBuilder, limit: usize) -> Result<Vec<u8>, RequestError> {
        let response = request.send().await.map_err(web::no_answer)?;
        let (status, retry_after) = (response.status(), web::retry_after(response.headers()));
        if status.is_success() {
            return Ok(web::body_up_to(response, limit).await?);
        }
        // A proxy can close the connection after its status.
        let body = web::body(response).await.unwrap_or_default();
        if status == StatusCode::UNAUTHORIZED {
            return Err(match self.authorization {
                Some(_) => RequestError::WrongCredentials,
                None => RequestError::NoCredentials,
            });
        }
        Err(RequestError::Status {
            status: status.as_u16(),
            error: ServerError::of_response(&body),
            retry_after,
        })
    }
}

fn authorization(
    settings: &ElasticsearchSettings,
    url: &Url,
) -> Result<Option<HeaderValue>, Fault> {
    let text = if let Some(source) = settings.api_key.source() {
        let key = read(&source)?;
        let key = key.trim();
        // Kibana shows a key encoded, and as `id:key` for Beats and Logstash.
        if key.contains(':') {
            format!("ApiKey {}", STANDARD.encode(key))
        } else {
            format!("ApiKey {key}")
        }
    } else if url.username().is_empty() {
        return Ok(None);
    } else {
        let mut pair: Vec<u8> = percent_decode_str(url.username()).collect();
        pair.push(b':');
        match settings.password.source() {
            Some(source) => pair.extend(read(&source)?.bytes()),
            None => pair.extend(percent_decode_str(url.password().unwrap_or_default())),
        }
        format!("Basic {}", STANDARD.encode(pair))
    };
    let mut value = HeaderValue::try_from(text).map_err(|_| {
        Fault::sink_down("the API key has several lines; write only its encoded form")
    })?;
    value.set_sensitive(true);
    Ok(Some(value))
}

fn read(source: &SecretSource) -> Result<String, Fault> {
    let secret = source.read();
    let secret = secret.map_err(|error| Fault::sink_down(chain(&error)))?;
    Ok(secret.expose().to_owned())
}

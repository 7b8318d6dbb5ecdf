//! Requests to the cluster.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flate2::write::GzEncoder;
use jetsink_disposition::Fault;
use jetsink_sinks_web::aws_signature::AwsSigner;
use jetsink_sinks_web::client::{Auth, Protocol, SendError, WebClient};
use jetsink_sinks_web::transport as web;
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Method, RequestBuilder, Response, Url};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;

use super::error::{RequestError, ServerError};
use super::nodes::Nodes;
use super::settings::Compression;
use super::{ElasticsearchSettings, credentials};

/// The timeout of each request but a bulk request, which has `delivery.write_timeout`.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a request that reads waits for one node, while another has not failed.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for a mapping with 100,000 fields, or a page of a search.
const MAX_RESPONSE_BYTES: usize = 32 << 20;
/// The size of the error of one item, without the values that it quotes.
const BYTES_PER_ERROR: usize = 4 << 10;
/// An error and its causes can each quote the document.
const QUOTES_PER_ERROR: usize = 4;
const BULK_FILTER: &str = "error,items.*.status,items.*.result,items.*.failure_store,items.*.error";

/// What lasts from one batch to the next.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) client: Arc<WebClient>,
    nodes: Arc<Nodes>,
    signer_of_environment: Option<AwsSigner>,
}

impl Connection {
    /// Reads the certificates, and sends nothing.
    pub(super) fn new(settings: &ElasticsearchSettings) -> Result<Self, Fault> {
        let proxy = settings.proxy.as_ref();
        let client = WebClient::new("elasticsearch", &settings.tls, proxy, Protocol::Http1)?;
        Ok(Self {
            client: Arc::new(client),
            nodes: Arc::new(Nodes::new(1 + settings.nodes.len())),
            signer_of_environment: credentials::signer_of_environment(settings)?,
        })
    }
}

/// A cluster, with the credentials that were current when this value was made.
pub(super) struct Cluster {
    connection: Connection,
    /// The URL of each node, without credentials.
    urls: Vec<Url>,
    /// The requests of one batch go to one node, so that they see one state of the cluster.
    turn: usize,
    credentials: Auth,
}

/// A request for any node.
struct Call<'a> {
    method: Method,
    path: &'a [&'a str],
    query: &'a [(&'a str, &'a str)],
    headers: HeaderMap,
    body: Option<Bytes>,
    max_response_bytes: usize,
}

impl Cluster {
    /// With a connection of its own.
    pub(super) fn connect(settings: &ElasticsearchSettings) -> Result<Self, Fault> {
        Self::new(settings, Connection::new(settings)?)
    }

    pub(super) fn new(
        settings: &ElasticsearchSettings,
        connection: Connection,
    ) -> Result<Self, Fault> {
        let parse = |url: &str| {
            Url::parse(url)
                .map_err(|error| Fault::sink_down(format!("sink.elasticsearch.url: {error}")))
        };
        let mut url = parse(settings.cluster_url()?.expose())?;
        let signer = connection.signer_of_environment.as_ref();
        let credentials = credentials::current(settings, &url, signer)?;
        // These fail only for a URL that cannot have credentials.
        let _removed = (url.set_username(""), url.set_password(None));
        let mut urls = vec![url];
        for node in &settings.nodes {
            urls.push(parse(node.expose())?);
        }
        Ok(Self {
            turn: connection.nodes.next_turn(),
            connection,
            urls,
            credentials,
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
        let mut headers = HeaderMap::new();
        if body.is_some() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        let call = Call {
            method,
            path,
            query,
            headers,
            body: body.map(|body| body.to_string().into()),
            max_response_bytes: MAX_RESPONSE_BYTES,
        };
        let response = timeout(TIMEOUT, Box::pin(self.send(&call)))
            .await
            .map_err(|_| Fault::transient(format!("no response within {TIMEOUT:?}")))??;
        serde_json::from_slice(&response).map_err(|_| RequestError::OtherServer)
    }

    /// Sends a bulk request with this many items. Returns the body of the response.
    pub(super) async fn bulk(
        &self,
        settings: &ElasticsearchSettings,
        body: Bytes,
        items: usize,
    ) -> Result<Vec<u8>, RequestError> {
        let mut query = vec![("filter_path", BULK_FILTER)];
        if let Some(pipeline) = &settings.ingest_pipeline {
            query.push(("pipeline", pipeline.as_str()));
        }
        let max_response_bytes = body.len() * QUOTES_PER_ERROR + items * BYTES_PER_ERROR;
        let mut headers = HeaderMap::new();
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/x-ndjson"),
        );
        let body = match settings.compression {
            Compression::None => body,
            Compression::Gzip => {
                headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
                gzip(body).await?
            }
        };
        let call = Call {
            method: Method::POST,
            path: &["_bulk"],
            query: &query,
            headers,
            body: Some(body),
            max_response_bytes,
        };
        self.send(&call).await
    }

    /// Tries the next node if a node takes no connection. A request that was sent may have had its
    /// effect, so only one that reads is repeated.
    async fn send(&self, call: &Call<'_>) -> Result<Vec<u8>, RequestError> {
        let Connection { client, nodes, .. } = &self.connection;
        let mut last_fault = Fault::sink_down("the cluster has no node");
        for node in nodes.in_order(self.turn) {
            let Some(url) = self.urls.get(node) else {
                continue;
            };
            let request = call.request(client, url.clone());
            let can_repeat = call.method == Method::GET && nodes.has_healthy_besides(node);
            let limit = can_repeat.then_some(FAILOVER_TIMEOUT);
            let attempt = nodes.attempt(node);
            let result = match client.send(request, &self.credentials, limit).await {
                Ok(exchange) => self.read(exchange.response, call.max_response_bytes).await,
                Err(SendError::Transport(fault)) => Err(fault.into()),
                Err(SendError::Credentials(fault)) => {
                    // The node is not to blame.
                    attempt.succeed();
                    return Err(fault.into());
                }
            };
            if !result.as_ref().is_err_and(RequestError::blames_node) {
                attempt.succeed();
            }
            match result {
                Err(RequestError::Transport(fault))
                    if can_repeat || matches!(fault, Fault::SinkDown { .. }) =>
                {
                    last_fault = fault;
                }
                result => return result,
            }
        }
        Err(last_fault.into())
    }

    async fn read(&self, response: Response, limit: usize) -> Result<Vec<u8>, RequestError> {
        let status = response.status();
        if status.is_success() {
            return Ok(web::body_up_to(response, limit).await?);
        }
        let retry_after = web::retry_after(response.headers());
        // A proxy can close the connection after its status.
        let body = web::body(response).await.unwrap_or_default();
        if let Some(error) = credentials::failure(&self.credentials, status, &body) {
            return Err(error);
        }
        Err(RequestError::Status {
            status: status.as_u16(),
            error: ServerError::of_response(&body),
            retry_after,
        })
    }
}

impl Call<'_> {
    fn request(&self, client: &WebClient, mut url: Url) -> RequestBuilder {
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(self.path);
        }
        // The cluster reads a plus in a path as a space, unless it is configured otherwise.
        url.set_path(&url.path().replace('+', "%2B"));
        if !self.query.is_empty() {
            url.query_pairs_mut().extend_pairs(self.query);
        }
        let request = client
            .request(self.method.clone(), url)
            .headers(self.headers.clone());
        match &self.body {
            Some(body) => request.body(body.clone()),
            None => request,
        }
    }
}

async fn gzip(body: Bytes) -> Result<Bytes, Fault> {
    let compress = move || {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&body)?;
        encoder.finish()
    };
    tokio::task::spawn_blocking(compress)
        .await
        .unwrap_or_else(|error| Err(error.into()))
        .map(Bytes::from)
        .map_err(|error| Fault::transient(format!("the request cannot be compressed: {error}")))
}

//! The REST API of the server, as the tests use it.

use bytes::Bytes;
use jetsink_harness::servers::{SearchEngine, SearchServer};
use reqwest::Client;
use serde_json::{Value, json};

#[derive(Clone)]
pub(crate) struct Api {
    client: Client,
    engine: SearchEngine,
    /// The URL for the requests of the tests themselves.
    admin_url: String,
    /// The URL for jetsink, with its credentials if the server needs any.
    pub(crate) url: String,
}

impl Api {
    pub(super) fn new(server: &SearchServer, url: String) -> Self {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let tls = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(rustls::RootCertStore::empty())
            .with_no_client_auth();
        // An idle connection would be dead after a restart of the server.
        let client = Client::builder().no_proxy().pool_max_idle_per_host(0);
        let client = client.tls_backend_preconfigured(tls).build().unwrap();
        Self {
            client,
            engine: server.engine,
            admin_url: server.url(),
            url,
        }
    }

    /// Sends a request with the privileges of jetsink.
    pub(super) async fn forward(&self, line: &str, body: Bytes) -> reqwest::Result<(u16, Bytes)> {
        self.request(&self.url, line, body).await
    }

    /// `line` is like `GET /orders/_mapping`.
    async fn request(&self, url: &str, line: &str, body: Bytes) -> reqwest::Result<(u16, Bytes)> {
        let (method, target) = line.split_once(' ').unwrap();
        let request = self
            .client
            .request(method.parse().unwrap(), format!("{url}{target}"));
        let request = request.header("Content-Type", "application/json");
        let response = request.body(body).send().await?;
        Ok((response.status().as_u16(), response.bytes().await?))
    }

    pub(super) async fn try_send(&self, line: &str, body: Value) -> Result<Value, String> {
        let body = Some(body).filter(|body| !body.is_null());
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        match self.request(&self.admin_url, line, body.into()).await {
            Ok((200..300, body)) => Ok(serde_json::from_slice(&body).unwrap()),
            other => Err(format!("{line}: {other:?}")),
        }
    }

    /// Sends a request that must succeed. `Value::Null` stands for no body.
    pub(super) async fn send(&self, line: &str, body: Value) -> Value {
        self.try_send(line, body).await.unwrap()
    }

    /// Creates an empty data stream from its index template.
    pub(super) async fn create_data_stream(&self, name: &str) {
        if self.has_data_stream_api() {
            self.send(&format!("PUT /_data_stream/{name}"), Value::Null)
                .await;
        } else {
            // The server creates the data stream first, and then refuses a document without a time.
            let refused = self
                .try_send(&format!("POST /{name}/_doc"), json!({}))
                .await;
            assert!(refused.unwrap_err().contains("@timestamp"));
        }
    }

    /// Creates a data stream at a server where jetsink cannot.
    pub(super) async fn prepare_data_stream(&self, name: &str) {
        if !self.has_data_stream_api() {
            self.create_data_stream(name).await;
        }
    }

    /// Fewer indices make the restarts faster.
    pub(super) async fn delete_indices(&self) {
        if self.has_data_stream_api() {
            self.send("DELETE /_data_stream/*", Value::Null).await;
        }
        self.send("DELETE /*", Value::Null).await;
    }

    /// Elasticsearch's distribution for tests lacks the module with `/_data_stream`.
    pub(super) fn has_data_stream_api(&self) -> bool {
        self.engine == SearchEngine::OpenSearch
    }

    /// The mappings of these indices, by their names.
    pub(super) async fn mappings(&self, indices: &str) -> Value {
        // A write can end before the cluster state shows the fields that it has added.
        let barrier = "GET /_cluster/health?wait_for_events=high&timeout=4m";
        self.send(barrier, Value::Null).await;
        self.send(&format!("GET /{indices}/_mapping"), Value::Null)
            .await
    }

    async fn refresh(&self, index: &str) {
        let line = format!("POST /{index}/_refresh?ignore_unavailable=true");
        self.send(&line, Value::Null).await;
    }

    /// The number of documents that match a query in Lucene's syntax.
    pub(super) async fn count(&self, index: &str, query: &str) -> u64 {
        self.refresh(index).await;
        let line = format!("POST /{index}/_count?ignore_unavailable=true");
        let query = json!({ "query": { "query_string": { "query": query } } });
        self.send(&line, query).await["count"].as_u64().unwrap()
    }

    async fn hits(&self, index: &str, with_source: bool) -> Vec<Value> {
        self.refresh(index).await;
        let line = format!("POST /{index}/_search");
        let search = json!({ "size": 10_000, "_source": with_source });
        let response = self.send(&line, search).await;
        response["hits"]["hits"].as_array().unwrap().clone()
    }

    /// The documents, by their `_id`.
    pub(crate) async fn documents(&self, index: &str) -> serde_json::Map<String, Value> {
        let hits = self.hits(index, true).await;
        let entry = |hit: &Value| (hit["_id"].as_str().unwrap().into(), hit["_source"].clone());
        hits.iter().map(entry).collect()
    }

    /// The sorted stream sequences in the ids, each as often as it is stored.
    pub(crate) async fn sequences(&self, index: &str) -> Vec<u64> {
        let hits = self.hits(index, false).await;
        let sequence = |hit: &Value| hit["_id"].as_str()?.split(':').nth(1)?.parse().ok();
        let mut sequences: Vec<u64> = hits.iter().filter_map(sequence).collect();
        sequences.sort_unstable();
        sequences
    }
}

//! An HTTP proxy in front of the catalog. It adds what the reference catalog lacks, such as
//! authentication, and makes commits go wrong.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use jetsink_harness::servers::IcebergCatalog;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// The gateway serves the catalog below this prefix, and only for this warehouse.
const PREFIX: &str = "catalogs/arn%3Alake";
const WAREHOUSE: &str = "arn:lake";

type Reply = (StatusCode, String);
/// Can respond to a request in place of the catalog.
type Guard = Arc<dyn Fn(&Call) -> Option<Reply> + Send + Sync>;

#[derive(Clone)]
pub(super) struct Call {
    method: Method,
    pub(super) target: String,
    pub(super) headers: HeaderMap,
    body: Bytes,
}

/// What happens to one commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitFault {
    None,
    /// The catalog never sees the commit, and the daemon gets this status.
    Refuse(StatusCode),
    /// The catalog applies the commit, and the daemon gets 503.
    LoseResponse,
    /// The catalog gets the commit twice, and the daemon gets the second response.
    Repeat,
    /// The daemon gets 504, and the commit arrives just before the next one.
    ArriveBeforeNext,
    /// The daemon gets 504, and the commit arrives just after the next one.
    ArriveAfterNext,
}

struct Shared {
    catalog_url: String,
    client: reqwest::Client,
    guard: Mutex<Guard>,
    faults: Mutex<VecDeque<CommitFault>>,
    delayed: Mutex<Vec<(CommitFault, Call)>>,
    storage_credentials: Mutex<Value>,
}

pub(super) struct Gateway {
    port: u16,
    shared: Arc<Shared>,
    server: JoinHandle<()>,
}

impl Gateway {
    pub(super) async fn start(catalog: &IcebergCatalog) -> Self {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(rustls::RootCertStore::empty())
            .with_no_client_auth();
        let client = reqwest::Client::builder()
            .no_proxy()
            .pool_max_idle_per_host(0);
        let lets_all_pass: Guard = Arc::new(|_: &Call| None);
        let shared = Arc::new(Shared {
            catalog_url: catalog.url(),
            client: client.tls_backend_preconfigured(tls).build().unwrap(),
            guard: Mutex::new(lets_all_pass),
            faults: Mutex::default(),
            delayed: Mutex::default(),
            storage_credentials: Mutex::default(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let routes = Router::new()
            .fallback(receive)
            .with_state(Arc::clone(&shared));
        let server = tokio::spawn(async move { axum::serve(listener, routes).await.unwrap() });
        Self {
            port,
            shared,
            server,
        }
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Lets the daemon of this pipeline reach the catalog through the gateway.
    pub(super) fn serve(&self, pipeline: &mut super::Pipeline) {
        pipeline
            .settings
            .set("sink.iceberg.catalog", self.url())
            .set("sink.iceberg.warehouse", WAREHOUSE);
    }

    pub(super) fn guard(&self, guard: impl Fn(&Call) -> Option<Reply> + Send + Sync + 'static) {
        let guard: Guard = Arc::new(guard);
        *self.shared.guard.lock() = guard;
    }

    /// Each of the next commits suffers one of these faults.
    pub(super) fn inject(&self, faults: &[CommitFault]) {
        self.shared.faults.lock().extend(faults);
    }

    pub(super) fn faults_left(&self) -> usize {
        self.shared.faults.lock().len()
    }

    /// From now on a client that asks for credentials gets these properties for S3.
    pub(super) fn vend(&self, properties: &Value) {
        *self.shared.storage_credentials.lock() = json!([{ "prefix": "s3", "config": properties }]);
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn receive(
    State(shared): State<Arc<Shared>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Reply {
    let call = Call {
        method,
        target: uri.to_string(),
        headers,
        body,
    };
    let guard = Arc::clone(&*shared.guard.lock());
    if let Some(reply) = guard(&call) {
        return reply;
    }
    if call.target == "/v1/config?warehouse=arn%3Alake" {
        let configuration = json!({ "defaults": {}, "overrides": { "prefix": PREFIX } });
        return (StatusCode::OK, configuration.to_string());
    }
    if call.method == Method::POST && call.target.contains("/tables/") {
        return shared.commit(call).await;
    }
    let (status, body) = shared.forward(&call).await;
    let wants_credentials = call.headers.contains_key("x-iceberg-access-delegation");
    if status == StatusCode::OK && wants_credentials && call.target.contains("/tables") {
        let mut table: Value = serde_json::from_str(&body).unwrap();
        table["storage-credentials"] = shared.storage_credentials.lock().clone();
        return (status, table.to_string());
    }
    (status, body)
}

impl Shared {
    async fn commit(&self, call: Call) -> Reply {
        let fault = self.faults.lock().pop_front().unwrap_or(CommitFault::None);
        let delayed = std::mem::take(&mut *self.delayed.lock());
        self.release(&delayed, CommitFault::ArriveBeforeNext).await;
        let reply = match fault {
            CommitFault::None => self.forward(&call).await,
            CommitFault::Refuse(status) => (status, String::new()),
            CommitFault::LoseResponse => {
                self.forward(&call).await;
                (StatusCode::SERVICE_UNAVAILABLE, String::new())
            }
            CommitFault::Repeat => {
                self.forward(&call).await;
                self.forward(&call).await
            }
            CommitFault::ArriveBeforeNext | CommitFault::ArriveAfterNext => {
                self.delayed.lock().push((fault, call));
                (StatusCode::GATEWAY_TIMEOUT, String::new())
            }
        };
        self.release(&delayed, CommitFault::ArriveAfterNext).await;
        reply
    }

    async fn release(&self, delayed: &[(CommitFault, Call)], due: CommitFault) {
        for (fault, call) in delayed {
            if *fault == due {
                self.forward(call).await;
            }
        }
    }

    async fn forward(&self, call: &Call) -> Reply {
        let Some(path) = call.target.strip_prefix(&format!("/v1/{PREFIX}")) else {
            return (StatusCode::NOT_FOUND, "no route".to_owned());
        };
        let response = self
            .client
            .request(
                call.method.clone(),
                format!("{}/v1{path}", self.catalog_url),
            )
            .header("Content-Type", "application/json")
            .body(call.body.clone())
            .send()
            .await
            .unwrap();
        (response.status(), response.text().await.unwrap())
    }
}

//! A reverse proxy before the server, below the path `/search`. It adds what the OpenSearch of the
//! tests lacks: authentication, privileges, TLS, and items that fail on demand.

use std::sync::{Arc, Mutex, MutexGuard};

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use jetsink_conformance::blame::{Behaviour, Misbehave};
use jetsink_delivery::BoxFuture;
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::CANARY;
use super::api::Api;

#[derive(Clone, Default)]
pub(crate) struct Rules {
    /// The only `Authorization` header that is accepted.
    pub(crate) authorization: Option<String>,
    pub(super) forbids_all_but_bulk: bool,
    pub(super) forbids_put: bool,
    /// What the names of forbidden indices begin with.
    pub(super) forbidden_prefix: Option<&'static str>,
    /// As Elastic's Serverless does.
    pub(super) hides_settings: bool,
    /// What the signature for AWS must name.
    pub(super) aws_scope: Option<&'static str>,
    pub(super) max_request_bytes: Option<usize>,
    /// This many of the next bulk requests get 429 for every third item.
    pub(super) busy_requests: usize,
    /// The first item of the next bulk request has a mapping conflict. Later requests get 401.
    pub(super) fails_after_conflict: bool,
    behaviour: Option<Behaviour>,
    /// The state of a generator of pseudo-random numbers.
    random: u64,
}

type Shared = (Api, Arc<Mutex<Rules>>);

pub(crate) struct Gateway {
    pub(crate) port: u16,
    rules: Arc<Mutex<Rules>>,
    tasks: JoinSet<()>,
}

impl Gateway {
    pub(crate) async fn start(api: &Api) -> Self {
        let (listener, port) = listen().await;
        let rules = Arc::default();
        let routes = Router::new()
            .fallback(forward)
            .layer(DefaultBodyLimit::disable())
            .with_state((api.clone(), Arc::clone(&rules)));
        let mut tasks = JoinSet::new();
        tasks.spawn(async move { axum::serve(listener, routes).await.unwrap() });
        Self { port, rules, tasks }
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/search", self.port)
    }

    pub(crate) fn rules(&self) -> MutexGuard<'_, Rules> {
        self.rules.lock().unwrap()
    }

    /// Also listens with TLS. Returns the port, and the certificate for `127.0.0.1` as PEM.
    pub(super) async fn add_tls(&mut self) -> (u16, String) {
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(identity.signing_key.serialize_der()).unwrap();
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let configuration = rustls::ServerConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![identity.cert.der().clone()], key)
            .unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(configuration));
        let ((listener, port), plain_port) = (listen().await, self.port);
        self.tasks.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let handshake = acceptor.accept(client);
                tokio::spawn(async move {
                    let mut client = handshake.await?;
                    let mut server = TcpStream::connect(("127.0.0.1", plain_port)).await?;
                    copy_bidirectional(&mut client, &mut server).await
                });
            }
        });
        (port, identity.cert.pem())
    }
}

impl Misbehave for Gateway {
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()> {
        self.rules().behaviour = Some(behaviour);
        Box::pin(std::future::ready(()))
    }
}

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

async fn forward(
    State((api, rules)): State<Shared>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(StatusCode, Bytes), StatusCode> {
    let target = uri.to_string();
    let target = target
        .strip_prefix("/search")
        .ok_or(StatusCode::NOT_FOUND)?;
    let (line, is_bulk) = (format!("{method} {target}"), target.starts_with("/_bulk"));
    let current = rules.lock().unwrap().clone();
    let presented: Vec<_> = headers.get_all("authorization").iter().collect();
    if current
        .authorization
        .is_some_and(|wanted| presented != [wanted.as_str()])
    {
        return Err(StatusCode::UNAUTHORIZED);
    }
    if let Some(prefix) = current.forbidden_prefix
        && target.trim_start_matches('/').starts_with(prefix)
    {
        return Err(StatusCode::FORBIDDEN);
    }
    if let Some(scope) = current.aws_scope
        && !format!("{presented:?}").contains(scope)
    {
        let body = r#"{"message":"Credential should be scoped to a valid region."}"#;
        return Ok((StatusCode::FORBIDDEN, body.into()));
    }
    if (current.forbids_all_but_bulk && !is_bulk) || (current.forbids_put && method == Method::PUT)
    {
        return Err(StatusCode::FORBIDDEN);
    }
    if current
        .max_request_bytes
        .is_some_and(|max| body.len() > max)
    {
        return Err(StatusCode::PAYLOAD_TOO_LARGE);
    }
    if is_bulk {
        return Ok((StatusCode::OK, bulk(&api, &rules, &line, &body).await?));
    }
    let (status, mut body) = send(&api, &line, body).await?;
    if current.hides_settings && status == 200 && target.contains("/_settings?filter_path") {
        body = "{}".into();
    }
    Ok((StatusCode::from_u16(status).unwrap(), body))
}

async fn send(api: &Api, line: &str, body: Bytes) -> Result<(u16, Bytes), StatusCode> {
    let response = api.forward(line, body).await;
    response.map_err(|_| StatusCode::BAD_GATEWAY)
}

/// Fails some items, and forwards the others.
async fn bulk(
    api: &Api,
    rules: &Mutex<Rules>,
    line: &str,
    body: &[u8],
) -> Result<Bytes, StatusCode> {
    let lines: Vec<_> = body.split_inclusive(|byte| *byte == b'\n').collect();
    let failures = rules.lock().unwrap().failures(&lines);
    let mut passed = Vec::new();
    for (pair, failure) in lines.chunks(2).zip(&failures) {
        if failure.is_none() {
            passed.extend(pair.concat());
        }
    }
    let mut results = Vec::new();
    if !passed.is_empty() {
        let (status, response) = send(api, line, passed.into()).await?;
        if status != 200 {
            return Err(StatusCode::from_u16(status).unwrap());
        }
        let response: Value = serde_json::from_slice(&response).unwrap();
        results.clone_from(response["items"].as_array().unwrap());
    }
    let mut results = results.into_iter();
    let items: Vec<_> = failures
        .into_iter()
        .filter_map(|failure| failure.or_else(|| results.next()))
        .collect();
    Ok(json!({ "items": items }).to_string().into())
}

impl Rules {
    /// For each pair of lines, its item if it shall fail.
    fn failures(&mut self, lines: &[&[u8]]) -> Vec<Option<Value>> {
        let item = |status: u16, kind: &str| json!({ "create": { "status": status, "error": { "type": kind, "reason": CANARY } } });
        let is_busy = self.busy_requests > 0;
        self.busy_requests = self.busy_requests.saturating_sub(1);
        let mut failures = Vec::new();
        for (number, action) in lines.iter().step_by(2).enumerate() {
            self.random = self.random.wrapping_mul(6_364_136_223_846_793_005);
            self.random = self.random.wrapping_add(1_442_695_040_888_963_407);
            let fails = match self.behaviour {
                Some(Behaviour::FailsFor(sequence)) => {
                    String::from_utf8_lossy(action).contains(&format!(":{sequence}:"))
                }
                Some(Behaviour::FailsAtRandom) => (self.random >> 33).is_multiple_of(3),
                behaviour => behaviour == Some(Behaviour::Fails),
            };
            let is_throttled = self.behaviour == Some(Behaviour::Throttles)
                || (is_busy && number.is_multiple_of(3));
            failures.push(if is_throttled {
                Some(item(429, "rejected_execution_exception"))
            } else {
                fails.then(|| item(500, "null_pointer_exception"))
            });
        }
        if std::mem::take(&mut self.fails_after_conflict) {
            let error = json!({ "type": "illegal_argument_exception", "reason": "mapper [n] cannot be changed" });
            failures[0] = Some(json!({ "create": { "status": 400, "error": error } }));
            self.authorization = Some("another".into());
        }
        failures
    }
}

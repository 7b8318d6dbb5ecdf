//! An HTTP endpoint, as a user of the http sink writes it: it keeps what it accepts.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use tokio::net::TcpListener;
use tokio::runtime::{self, Runtime};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::{DEADLINE, free_port};

/// One request that the endpoint has accepted.
#[derive(Clone, Debug)]
pub struct Request {
    pub method: axum::http::Method,
    /// Path and query.
    pub target: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// Decides about a request: a status, maybe with a body.
type Judge = Arc<dyn Fn(&Request) -> Response + Send + Sync>;

struct Memory {
    accepted: Mutex<Vec<Request>>,
    judge: Mutex<Judge>,
    delay: Mutex<Duration>,
    head_status: Mutex<StatusCode>,
    next_held: Mutex<Option<Arc<HeldRequest>>>,
}

/// A request that gets no response until the test releases it.
#[derive(Default)]
pub struct HeldRequest {
    arrived: Notify,
    released: Notify,
}

impl HeldRequest {
    pub async fn has_arrived(&self) {
        let arrived = timeout(DEADLINE, self.arrived.notified()).await;
        arrived.expect("no request arrives");
    }

    pub fn release(&self) {
        self.released.notify_one();
    }
}

/// An endpoint on a loopback port that it keeps over restarts.
pub struct Endpoint {
    port: u16,
    memory: Arc<Memory>,
    /// A server of its own, so that a kill also ends its connections.
    runtime: Option<Runtime>,
}

impl Endpoint {
    /// Starts an endpoint that accepts everything.
    pub fn start() -> Self {
        let accepts: Judge = Arc::new(|_| StatusCode::NO_CONTENT.into_response());
        let memory = Memory {
            accepted: Mutex::default(),
            judge: Mutex::new(accepts),
            delay: Mutex::new(Duration::ZERO),
            head_status: Mutex::new(StatusCode::METHOD_NOT_ALLOWED),
            next_held: Mutex::default(),
        };
        let mut endpoint = Self {
            port: free_port(),
            memory: Arc::new(memory),
            runtime: None,
        };
        endpoint.restart();
        endpoint
    }

    /// Ends the server with all its connections, and starts it again.
    pub fn restart(&mut self) {
        self.kill();
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("endpoint")
            .enable_all()
            .build()
            .unwrap();
        let routes = Router::new()
            .fallback(any(receive))
            .layer(DefaultBodyLimit::disable());
        let routes = routes.with_state(Arc::clone(&self.memory));
        let port = self.port;
        let (listening, is_listening) = std::sync::mpsc::channel();
        runtime.spawn(async move {
            let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            listening.send(()).unwrap();
            axum::serve(listener, routes).await
        });
        is_listening.recv().unwrap();
        self.runtime = Some(runtime);
    }

    pub fn kill(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // A runtime may not wait for another one on its own thread.
            std::thread::spawn(move || runtime.shutdown_timeout(DEADLINE))
                .join()
                .unwrap();
        }
    }

    /// From now on `judge` decides about each request. The endpoint keeps only what gets a 2xx status.
    pub fn answer(&self, judge: impl Fn(&Request) -> Response + Send + Sync + 'static) {
        *self.memory.judge.lock().unwrap() = Arc::new(judge);
    }

    /// From now on HEAD requests get this status.
    pub fn respond_to_probes(&self, status: StatusCode) {
        *self.memory.head_status.lock().unwrap() = status;
    }

    /// From now on each response takes this long.
    pub fn slow_down(&self, delay: Duration) {
        *self.memory.delay.lock().unwrap() = delay;
    }

    /// Holds the next request back.
    pub fn hold_next(&self) -> Arc<HeldRequest> {
        let held = Arc::<HeldRequest>::default();
        *self.memory.next_held.lock().unwrap() = Some(Arc::clone(&held));
        held
    }

    /// What the endpoint has accepted.
    pub fn accepted(&self) -> Vec<Request> {
        self.memory
            .accepted
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub const fn port(&self) -> u16 {
        self.port
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}/hook", self.port)
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.kill();
    }
}

async fn receive(
    State(memory): State<Arc<Memory>>,
    method: axum::http::Method,
    target: axum::http::Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if method == axum::http::Method::HEAD {
        return memory.head_status.lock().unwrap().into_response();
    }
    let request = Request {
        method,
        target: target.to_string(),
        headers,
        body,
    };
    let held = memory.next_held.lock().unwrap().take();
    if let Some(held) = held {
        held.arrived.notify_one();
        held.released.notified().await;
    }
    let delay = *memory.delay.lock().unwrap();
    if !delay.is_zero() {
        sleep(delay).await;
    }
    let judge = Arc::clone(&memory.judge.lock().unwrap());
    let answer = judge(&request);
    if answer.status().is_success() {
        memory.accepted.lock().unwrap().push(request);
    }
    answer
}

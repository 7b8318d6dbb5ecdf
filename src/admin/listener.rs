//! The admin listener with a page for people, `/status`, `/metrics`, `/livez` and `/readyz`. It serves one request per connection and few connections at
//! once. A further connection ends the oldest connection, so that silent clients cannot block a probe.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::header::{CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::Listener;
use jetsink_diagnostics::Finding;
use jetsink_telemetry::{Health, Metrics, MetricsError};
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::description::PipelineDescription;
use super::history::History;
use super::status::Status;
use super::{hosts, page, trends};

/// How many connections can be open at once. A further connection replaces the oldest.
const MAX_CONNECTIONS: usize = 32;
/// The listener closes a connection after this time, whatever the client does.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(10);

/// The response of `/livez` when it fails.
pub(super) const STANDS_STILL: &str = "the main loop has made no progress for 30 seconds\n";

/// Why the listener could not start.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The listener cannot use the address.
    #[error(
        "cannot listen on {listen}: {source}; set admin.listen to a free address of this machine"
    )]
    Bind {
        /// The address.
        listen: SocketAddr,
        /// The cause.
        source: io::Error,
    },
}

/// The running listener.
#[derive(Debug)]
pub struct Admin {
    #[cfg(test)]
    address: SocketAddr,
    task: JoinHandle<io::Result<()>>,
}

impl Admin {
    /// Returns when the listener has ended, at most ten seconds after the request to shut down.
    pub async fn closed(self) {
        if let Err(error) = self.task.await.map_err(io::Error::from).flatten() {
            tracing::warn!(%error, "the listener for metrics and health failed before this stop; after that nobody could read them");
        }
    }
}

/// What the listener shows of one pipeline.
#[derive(Clone, Debug)]
pub(super) struct PipelineView {
    pub(super) metrics: Arc<Metrics>,
    pub(super) health: Health,
    history: Arc<History>,
    /// A reload can change it.
    pipeline: watch::Receiver<PipelineDescription>,
    _sampler: Arc<AbortOnDropHandle<()>>,
}

/// The routes of a listener.
pub(super) struct Routes {
    /// For people. They refuse requests by a host name that is not allowed.
    pub(super) pages: Router,
    /// For probes and scrapers.
    pub(super) probes: Router,
}

/// Starts the listener, which ends when `shutdown` is cancelled. The pages can also be asked for by
/// the `allowed_hosts`.
pub async fn serve_pipeline(
    listen: SocketAddr,
    allowed_hosts: &[String],
    metrics: Arc<Metrics>,
    health: Health,
    pipeline: watch::Receiver<PipelineDescription>,
    shutdown: CancellationToken,
) -> Result<Admin, AdminError> {
    let view = PipelineView::new(metrics, health, pipeline);
    let pages = Router::new()
        .route("/", get(show_page))
        .route("/status", get(show_status))
        .with_state(view.clone());
    let probes = Router::new()
        .route("/metrics", get(show_metrics))
        .route("/livez", get(show_liveness))
        .route("/readyz", get(show_readiness))
        .with_state(view);
    start(listen, allowed_hosts, Routes { pages, probes }, shutdown).await
}

/// Binds the address, and serves these routes until `shutdown` is cancelled.
pub(super) async fn start(
    listen: SocketAddr,
    allowed_hosts: &[String],
    routes: Routes,
    shutdown: CancellationToken,
) -> Result<Admin, AdminError> {
    let bind_error = |source| AdminError::Bind { listen, source };
    let tcp = TcpListener::bind(listen).await.map_err(bind_error)?;
    let address = tcp.local_addr().map_err(bind_error)?;
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let listener = LimitedListener {
        tcp,
        permits,
        open: VecDeque::new(),
    };
    let allowed_hosts = Arc::<[String]>::from(allowed_hosts);
    let pages = routes
        .pages
        .layer(from_fn_with_state(allowed_hosts, hosts::check));
    // Unknown paths get the fallback of the second router, and with it the check of the host.
    let routes = routes.probes.merge(pages).layer(map_response(close_after));
    let serving = axum::serve(listener, routes).with_graceful_shutdown(shutdown.cancelled_owned());
    let task = tokio::spawn(serving.into_future());
    tracing::info!(%address, "admin listener started");
    Ok(Admin {
        #[cfg(test)]
        address,
        task,
    })
}

async fn show_metrics(State(view): State<PipelineView>) -> Response {
    view.refresh_warnings();
    metrics_response(view.metrics.encode(&view.health))
}

async fn show_page(State(view): State<PipelineView>) -> Response {
    view.page(None)
}

async fn show_status(State(view): State<PipelineView>) -> Response {
    json(&view.status())
}

impl PipelineView {
    /// Begins to sample the history and to update its warnings, until the last clone is dropped.
    pub(super) fn new(
        metrics: Arc<Metrics>,
        health: Health,
        pipeline: watch::Receiver<PipelineDescription>,
    ) -> Self {
        let history = Arc::new(History::default());
        let sampling =
            Arc::clone(&history).record_samples(Arc::clone(&metrics), health.activity().clone());
        let watching = trends::watch(Arc::clone(&metrics), Arc::clone(&history), health.clone());
        let sampler = tokio::spawn(async move {
            tokio::join!(sampling, watching);
        });
        Self {
            metrics,
            health,
            history,
            pipeline,
            _sampler: Arc::new(AbortOnDropHandle::new(sampler)),
        }
    }

    pub(super) fn status(&self) -> Status {
        self.refresh_warnings();
        Status::now(
            &self.metrics,
            &self.health,
            &self.history,
            &self.pipeline.borrow().names,
        )
    }

    /// `name` is that of the pipeline in a directory.
    pub(super) fn page(&self, name: Option<&str>) -> Response {
        let status = self.status();
        html(page::pipeline(&status, name, &self.pipeline.borrow()))
    }

    /// Every response shows the warnings of this moment, so that all responses agree.
    pub(super) fn refresh_warnings(&self) {
        trends::update_warnings(&self.metrics, &self.history.samples(), &self.health);
    }

    /// The response of `/readyz`. A probe may compare the whole body of a 200, so only `?verbose`
    /// adds the warnings to it.
    pub(super) fn readiness(&self, query: Option<&str>) -> (StatusCode, String) {
        self.refresh_warnings();
        let findings = self.health.findings();
        let is_warning = |finding: &Finding| finding.code.reason().is_none();
        let (status, mut text) = if findings.iter().all(|(finding, _)| is_warning(finding)) {
            (StatusCode::OK, "ready\n".to_owned())
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, String::new())
        };
        let is_verbose = |parameter: &str| parameter.split('=').next() == Some("verbose");
        if status == StatusCode::OK && !query.is_some_and(|query| query.split('&').any(is_verbose))
        {
            return (status, text);
        }
        for (finding, _) in &findings {
            if is_warning(finding) {
                text.push_str("warning ");
            }
            text.push_str(finding.code.as_str());
            if !finding.seen.is_empty() {
                text.push_str(": ");
                text.push_str(&finding.seen.replace(char::is_control, " "));
            }
            text.push('\n');
        }
        (status, text)
    }
}

async fn show_liveness(State(view): State<PipelineView>) -> Response {
    if view.health.is_alive() {
        plain(StatusCode::OK, "alive\n")
    } else {
        plain(StatusCode::SERVICE_UNAVAILABLE, STANDS_STILL)
    }
}

async fn show_readiness(State(view): State<PipelineView>, RawQuery(query): RawQuery) -> Response {
    let (status, text) = view.readiness(query.as_deref());
    plain(status, text)
}

/// Closes the connection after one request, also if the path does not exist.
async fn close_after(mut response: Response) -> Response {
    response
        .headers_mut()
        .insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

pub(super) fn metrics_response(encoded: Result<String, MetricsError>) -> Response {
    match encoded {
        Ok(text) => respond(StatusCode::OK, prometheus::TEXT_FORMAT, text),
        Err(error) => {
            tracing::error!(%error, "the metrics cannot be shown; jetsink still stores messages");
            plain(
                StatusCode::INTERNAL_SERVER_ERROR,
                "the metrics cannot be shown\n",
            )
        }
    }
}

/// For browsers: no other site may show the page in a frame, and the page loads and runs nothing.
pub(super) fn html(page: askama::Result<String>) -> Response {
    let Ok(page) = page else {
        return plain(
            StatusCode::INTERNAL_SERVER_ERROR,
            "the page cannot be rendered\n",
        );
    };
    let mut response = respond(StatusCode::OK, "text/html; charset=utf-8", page);
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
    response
        .headers_mut()
        .insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    response
}

pub(super) fn json(status: &impl Serialize) -> Response {
    let text = serde_json::to_string(status).unwrap_or_default();
    respond(StatusCode::OK, "application/json", text + "\n")
}

pub(super) fn plain(status: StatusCode, text: impl Into<String>) -> Response {
    respond(status, "text/plain; charset=utf-8", text.into())
}

fn respond(status: StatusCode, content_type: &'static str, text: String) -> Response {
    let headers = [(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-store")];
    (status, headers, text).into_response()
}

/// A listener with few connections that live for a short time.
#[derive(Debug)]
struct LimitedListener {
    tcp: TcpListener,
    permits: Arc<Semaphore>,
    /// The oldest first. Dropping the sender ends the connection.
    open: VecDeque<oneshot::Sender<()>>,
}

impl Listener for LimitedListener {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        let (stream, peer) = Listener::accept(&mut self.tcp).await;
        self.open.retain(|connection| !connection.is_closed());
        if self.permits.available_permits() == 0 {
            drop(self.open.pop_front());
        }
        // The semaphore is never closed, so this always gets a permit.
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok();
        let (sender, replaced) = oneshot::channel();
        self.open.push_back(sender);
        let end = Box::pin(tokio::time::sleep(CONNECTION_LIFETIME));
        (
            Connection {
                stream,
                end,
                replaced,
                _permit: permit,
            },
            peer,
        )
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }
}

/// A connection that fails when its time is over, or when a newer one needs its place.
#[derive(Debug)]
struct Connection {
    stream: TcpStream,
    end: Pin<Box<Sleep>>,
    replaced: oneshot::Receiver<()>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Connection {
    fn poll_end(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let is_over = self.end.as_mut().poll(context).is_ready()
            || (!self.replaced.is_terminated()
                && Pin::new(&mut self.replaced).poll(context).is_ready());
        if is_over {
            Err(io::ErrorKind::TimedOut.into())
        } else {
            Ok(())
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_end(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_end(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_end(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_end(context)?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use jetsink_diagnostics::{NotReady, Warning};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::Pipeline;

    fn description() -> watch::Receiver<PipelineDescription> {
        watch::Sender::new(PipelineDescription::of(Pipeline::default())).subscribe()
    }

    async fn started() -> (Admin, Health, CancellationToken) {
        let health = Health::new();
        let shutdown = CancellationToken::new();
        let metrics = Arc::new(Metrics::new().unwrap());
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let admin = serve_pipeline(
            listen,
            &[],
            metrics,
            health.clone(),
            description(),
            shutdown.clone(),
        )
        .await
        .unwrap();
        (admin, health, shutdown)
    }

    async fn ask(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    async fn get_path(address: SocketAddr, path: &str) -> String {
        ask(
            address,
            &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"),
        )
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn a_warning_begins_and_lasts_without_requests() {
        let metrics = Arc::new(Metrics::new().unwrap());
        let health = Health::new();
        let _shown = PipelineView::new(
            Arc::clone(&metrics),
            health.clone(),
            watch::Sender::new(PipelineDescription::default()).subscribe(),
        );
        metrics.exhausted_messages.set(1_u64);
        for seconds in [15, 120] {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            assert!(health.warnings().contains_key(&Warning::MessagesExhausted));
        }
    }

    #[tokio::test]
    async fn readiness_tells_its_reasons_line_by_line() {
        let (admin, health, shutdown) = started().await;
        health.not_ready(NotReady::SinkDown, "disk\r\nfull");
        let response = get_path(admin.address, "/readyz").await;
        assert!(response.starts_with("HTTP/1.1 503 "), "{response}");
        assert!(
            response.ends_with("\r\n\r\nstarting\nsink_down: disk  full\n"),
            "{response}"
        );
        health.clear(NotReady::Starting);
        health.clear(NotReady::SinkDown);
        let response = get_path(admin.address, "/readyz").await;
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        assert!(response.ends_with("\r\n\r\nready\n"), "{response}");
        health.warn(
            Warning::DurablePaused,
            "for 5 s".into(),
            CONNECTION_LIFETIME,
        );
        let response = get_path(admin.address, "/readyz").await;
        assert!(response.ends_with("\r\n\r\nready\n"), "{response}");
        let response = get_path(admin.address, "/readyz?verbose").await;
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        assert!(
            response.ends_with("\r\n\r\nready\nwarning durable_paused: for 5 s\n"),
            "{response}"
        );
        shutdown.cancel();
        admin.closed().await;
    }

    #[tokio::test]
    async fn metrics_and_liveness_are_shown_and_nothing_else() {
        let (admin, _health, shutdown) = started().await;
        let response = get_path(admin.address, "/metrics").await;
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        assert!(
            response.contains("content-type: text/plain; version=0.0.4"),
            "{response}"
        );
        assert!(
            response.contains("\njetsink_messages_committed_total 0\n"),
            "{response}"
        );
        assert!(
            get_path(admin.address, "/livez")
                .await
                .ends_with("\r\n\r\nalive\n")
        );
        assert!(
            get_path(admin.address, "/other")
                .await
                .starts_with("HTTP/1.1 404 ")
        );
        let post = "POST /readyz HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n";
        assert!(ask(admin.address, post).await.starts_with("HTTP/1.1 405 "));
        shutdown.cancel();
        admin.closed().await;
    }

    #[tokio::test]
    async fn the_state_is_told_to_nobody_who_asks_by_a_name() {
        let (admin, _health, shutdown) = started().await;
        let address = admin.address;
        for (host, status) in [
            ("localhost:9464", 200),
            ("127.0.0.1", 200),
            ("[::1]:9464", 200),
            ("localhost.example", 403),
            ("evil.example", 403),
        ] {
            let response = ask(
                address,
                &format!("GET /status HTTP/1.1\r\nHost: {host}\r\n\r\n"),
            )
            .await;
            assert!(
                response.starts_with(&format!("HTTP/1.1 {status} ")),
                "{host}: {response}"
            );
        }
        shutdown.cancel();
        admin.closed().await;
    }

    #[tokio::test]
    async fn silent_connections_do_not_keep_a_probe_waiting() {
        let (admin, _health, shutdown) = started().await;
        let mut silent = Vec::new();
        for _ in 0..2 * MAX_CONNECTIONS {
            silent.push(TcpStream::connect(admin.address).await.unwrap());
        }
        let probe =
            tokio::time::timeout(CONNECTION_LIFETIME / 2, get_path(admin.address, "/livez"));
        assert!(probe.await.unwrap().ends_with("\r\n\r\nalive\n"));
        drop(silent);
        shutdown.cancel();
        admin.closed().await;
    }

    #[tokio::test]
    async fn an_address_in_use_is_named() {
        let (admin, _health, shutdown) = started().await;
        let metrics = Arc::new(Metrics::new().unwrap());
        let error = serve_pipeline(
            admin.address,
            &[],
            metrics,
            Health::new(),
            description(),
            CancellationToken::new(),
        )
        .await
        .unwrap_err();
        assert!(
            error.to_string().contains(&admin.address.to_string()),
            "{error}"
        );
        shutdown.cancel();
        admin.closed().await;
    }
}

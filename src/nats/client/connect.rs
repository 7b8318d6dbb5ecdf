//! The connection: authentication, TLS, reconnects, and messages that the server sends by itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::{AuthError, Client, ConnectOptions, Event, ServerAddr, ServerError, Subject};
use bytes::Bytes;
use jetsink_base::activity::Activity;
use jetsink_base::error::chain;
use jetsink_diagnostics::{Detail, NotReady, Warning};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_jetstream::connection::ConnectionSettings;
use jetsink_telemetry::Metrics;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use crate::client::api::Api;
use crate::client::authentication::sign;
use crate::client::connect_error::{
    FailureReporter, authentication_key, explained, without_advice,
};
use crate::client::denied::Denied;
use crate::client::link::Link;
use crate::client::reconnect::ReconnectDelay;
use crate::client::shared_polls::SharedPolls;
use crate::client::{self_signed, tls_files};
use crate::error::{ApiError, NatsError};
use crate::streams::leaf::LeafReads;

/// Learns what happens on the connection. The daemon shows it in metrics and readiness. The tools
/// mostly ignore it, so each method does nothing by default.
pub trait Observer: Send + Sync + std::fmt::Debug {
    /// Raises or renews a warning.
    fn warning(&self, _warning: Warning, _text: &str) {}

    /// Calls `write` with the metrics, if there are any.
    fn count(&self, _write: &dyn Fn(&Metrics)) {}
    /// The daemon is not ready for this reason, with a detail for the operator. `None`: the reason
    /// is gone.
    fn readiness(&self, _reason: NotReady, _detail: Option<Detail>) {}
    /// The server denied a permission. It reports this to the connection, and not in a response to
    /// the request (docs/internals/architecture.md#connection-and-permissions).
    fn permission_violation(&self, _text: &str) {}
    /// Receives the command that raises the limit of the dead-letter stream, or `None` if that
    /// stream has no limit.
    fn dead_letter_resize_command(&self, _command: Option<String>) {}
}

/// Ignores everything.
impl Observer for () {}

/// The observer of the client's events, which changes if the connection is handed over.
#[derive(Clone, Debug)]
pub(super) struct EventObserver(Arc<Mutex<Arc<dyn Observer>>>);

impl EventObserver {
    pub(super) fn new(observer: Arc<dyn Observer>) -> Self {
        Self(Arc::new(Mutex::new(observer)))
    }

    pub(super) fn current(&self) -> Arc<dyn Observer> {
        Arc::clone(&self.0.lock())
    }
}

/// An observer that keeps the reason for a lost connection, so that a sink can report it.
#[derive(Debug, Default)]
pub struct LastTrouble(Mutex<Option<Detail>>);

impl LastTrouble {
    /// Why there is no connection.
    #[must_use]
    pub fn text(&self) -> Detail {
        self.0
            .lock()
            .clone()
            .unwrap_or_else(|| "there is no connection; connecting again".into())
    }
}

impl Observer for LastTrouble {
    fn readiness(&self, reason: NotReady, detail: Option<Detail>) {
        if reason == NotReady::Disconnected {
            *self.0.lock() = detail;
        }
    }
}

/// Messages that a subscription buffers. The open pulls of a pipeline ask for far less.
const SUBSCRIPTION_CAPACITY: usize = 65_536;
const CLIENT_CAPACITY: usize = 8_192;
/// Under load, the client's buffers have this size anyway. Its default would only double the first
/// buffer, which an idle pipeline keeps for ever.
const READ_BUFFER_BYTES: u16 = 32 << 10;

/// The timeout for the client to take a message. Without a connection its queue fills up.
pub(crate) const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to a server or a cluster.
#[derive(Clone, Debug)]
pub struct Connection {
    pub(crate) client: Client,
    pub(crate) api: Api,
    pub(crate) observer: Arc<dyn Observer>,
    /// Whether the pipeline that uses the connection is quiet.
    pub(crate) activity: Activity,
    /// The permission denials that the server has reported.
    pub(crate) denied: Arc<Denied>,
    /// The incoming traffic, which extends timeouts on a slow link.
    pub(crate) link: Arc<Link>,
    /// The state for reading stored messages through a leaf node.
    pub(crate) leaf_reads: Arc<LeafReads>,
    /// An update replaces all metadata of a consumer, so two at once would lose an entry.
    pub(crate) annotation_lock: Arc<tokio::sync::Mutex<()>>,
    event_observer: EventObserver,
    reconnect_delay: Arc<ReconnectDelay>,
    closed: Arc<Notify>,
    /// The number of lost connections so far.
    losses: watch::Receiver<u64>,
    /// The API operation that [`close`](Self::close) sends as the last request.
    closing_operation: Arc<Mutex<Option<String>>>,
    inbox_prefix: String,
}

impl Connection {
    /// Connects. Secrets are read now, and again at each reconnect.
    ///
    /// # Errors
    /// A secret or a file cannot be read, an address is wrong, or no server accepts the user.
    pub async fn open(
        settings: &ConnectionSettings,
        observer: Arc<dyn Observer>,
    ) -> Result<Self, NatsError> {
        // This fails when the provider is installed already, which does no harm.
        drop(rustls::crypto::aws_lc_rs::default_provider().install_default());
        let _readable = sign(&settings.sign_in, &[]).map_err(|error| {
            NatsError::Settings(format!(
                "{}: {}",
                authentication_key(settings),
                chain(&error)
            ))
        })?;
        tls_files::check(&settings.tls)?;
        let addresses = addresses(settings)?;
        let closed = Arc::new(Notify::new());
        let denied = Arc::new(Denied::default());
        let (loss_counter, losses) = watch::channel(0);
        let reconnect_delay = Arc::new(ReconnectDelay::default());
        let event_observer = EventObserver::new(Arc::clone(&observer));
        let events = Events {
            reconnect_delay: Arc::clone(&reconnect_delay),
            name: settings.name.clone(),
            observer: event_observer.clone(),
            loss_counter,
            denied: Arc::clone(&denied),
            closed: Arc::clone(&closed),
            failure_reporter: Arc::new(FailureReporter::new(
                settings.clone(),
                event_observer.clone(),
            )),
            last_server_error: Mutex::default(),
        };
        let mut options = options(settings, events);
        if let Some(config) = self_signed::client_config(&settings.tls, &addresses) {
            options = options.tls_client_config(config);
        }
        let client = Box::pin(options.connect(addresses))
            .await
            .map_err(|error| {
                let text = explained(&chain(&error), settings);
                NatsError::Connect(
                    text.reworded(format!("{}: {text}", settings.servers.join(", "))),
                )
            })?;
        let link = Arc::new(Link::new(client.statistics()));
        let api = Api::new(
            client.clone(),
            settings,
            Arc::clone(&denied),
            Arc::clone(&link),
        );
        Ok(Self {
            activity: Activity::default(),
            link,
            leaf_reads: Arc::new(LeafReads::new(settings)),
            reconnect_delay,
            client,
            api,
            observer,
            event_observer,
            denied,
            closed,
            losses,
            closing_operation: Arc::default(),
            annotation_lock: Arc::default(),
            inbox_prefix: settings
                .inbox_prefix
                .clone()
                .unwrap_or_else(|| "_INBOX".into()),
        })
    }

    /// Lets `observer` follow the connection as if it had opened it. `None` if it would have missed
    /// a loss or a denial.
    pub fn handed_to(self, observer: Arc<dyn Observer>) -> Option<Self> {
        if !self.is_connected() || self.connects() > 1 || self.denied.count() > 0 {
            return None;
        }
        observer.count(&|metrics| metrics.connects.increment());
        *self.event_observer.0.lock() = Arc::clone(&observer);
        Some(Self { observer, ..self })
    }

    /// Makes the timers and the polls of this connection follow its pipeline.
    pub fn of_pipeline(mut self, activity: &Activity, shared_polls: &SharedPolls) -> Self {
        self.activity = activity.clone();
        self.api.shared_polls = shared_polls.clone();
        self
    }

    /// The largest message that the server accepts, with headers.
    #[must_use]
    pub fn max_payload(&self) -> usize {
        self.client.max_payload()
    }

    /// The size of the largest possible message, with its subject and reply subject.
    pub fn largest_message(&self) -> usize {
        self.max_payload() + 1024
    }

    /// Sends a settlement, and does not wait for a response. Returns false if the client did not
    /// take it.
    pub(crate) async fn settle(&self, reply: Bytes, payload: Bytes) -> bool {
        self.settle_each(vec![(reply, payload)]).await
    }

    /// Sends several settlements (reply subject, payload) in order, with one deadline for all.
    /// Returns false if the client did not take all of them.
    pub(crate) async fn settle_each(&self, settlements: Vec<(Bytes, Bytes)>) -> bool {
        let send = async {
            for (reply, payload) in settlements {
                let Ok(subject) = Subject::try_from(reply) else {
                    continue;
                };
                self.client.publish(subject, payload).await.ok()?;
            }
            Some(())
        };
        matches!(timeout(SEND_TIMEOUT, send).await, Ok(Some(())))
    }

    /// The server's version.
    #[must_use]
    pub fn server_version(&self) -> String {
        self.client.server_info().version
    }

    /// Whether the client is connected now.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.client.connection_state() == State::Connected
    }

    /// The number of lost connections so far. The receiver sees every later loss.
    pub(crate) fn losses(&self) -> watch::Receiver<u64> {
        self.losses.clone()
    }

    /// Asks for a stream.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub async fn stream(&self, name: &str) -> Result<StreamInfo, ApiError> {
        self.api.stream(name).await
    }

    /// Asks for a durable.
    pub async fn durable_info(
        &self,
        stream: &str,
        durable: &str,
    ) -> Result<ConsumerInfo, ApiError> {
        self.api.consumer(stream, durable).await
    }

    /// Waits until the server has denied anything on this connection.
    pub async fn any_denial(&self) {
        self.denied.wait_for(0, &[""]).await;
    }

    /// The same connection with another observer.
    pub(crate) fn with_observer(&self, observer: Arc<dyn Observer>) -> Self {
        // The copy tracks its backlog separately, so that its pulls do not overwrite the backlog of
        // the main source.
        Self {
            observer,
            link: Arc::new(Link::new(self.client.statistics())),
            ..self.clone()
        }
    }

    /// The number of connections so far. It changes with every reconnect.
    pub(crate) fn connects(&self) -> u64 {
        self.client.statistics().connects.load(Ordering::Acquire)
    }

    /// The cause of the last lost connections is known, so the next reconnect need not wait long.
    pub(crate) fn reset_reconnect_delay(&self) {
        self.reconnect_delay.reset();
    }

    /// The id of the server, and whether it belongs to a cluster.
    pub(crate) fn server(&self) -> (String, bool) {
        let info = self.client.server_info();
        (info.server_id, info.cluster.is_some())
    }

    /// Identifies the current connection: the server's id, and its number for this client.
    pub(crate) fn identity(&self) -> (String, u64) {
        let info = self.client.server_info();
        (info.server_id, info.client_id)
    }

    /// Remembers the durable for the last request of [`close`](Self::close). The user may have the
    /// permission for this request only.
    pub(crate) fn remember_durable(&self, stream: &str, durable: &str) {
        let operation = format!("CONSUMER.INFO.{stream}.{durable}");
        *self.closing_operation.lock() = Some(operation);
    }

    /// Ends the connection. A last request makes sure that the server has read everything before
    /// it. Without it, acknowledgements could be lost: a socket that is closed with unread data is
    /// reset.
    pub async fn close(self, deadline: Duration) {
        let ended = timeout(deadline, async {
            let operation = self.closing_operation.lock().take();
            if let Some(operation) = operation.filter(|_| self.is_connected()) {
                // Any response will do, even an error.
                let response = self
                    .api
                    .call::<serde_json::Value>(&operation, &serde_json::Value::Null);
                let _response = timeout(deadline / 2, response).await;
            }
            let closed = self.closed.notified();
            if self.client.drain().await.is_ok() {
                closed.await;
            }
        });
        if ended.await.is_err() {
            warn!(
                "the connection did not close in time: the server can deliver the last messages again"
            );
        }
    }

    /// Connects again if the server has denied the subscription to the reply subjects. The client
    /// subscribes to them only when it connects.
    pub async fn renew_inbox(&self) {
        if self.has_lost_inbox() {
            drop(timeout(SEND_TIMEOUT, self.client.force_reconnect()).await);
        }
    }

    /// Whether the server has denied the reply subjects of this client. No response arrives any
    /// more. Only a new client subscribes again.
    pub(crate) fn has_lost_inbox(&self) -> bool {
        self.denied.has_lost_subscription(&self.inbox_prefix)
    }
}

fn addresses(settings: &ConnectionSettings) -> Result<Vec<ServerAddr>, NatsError> {
    if let Some((fault, remedy)) = settings.websocket_conflict() {
        return Err(NatsError::Settings(format!(
            "nats.servers: {fault}; {remedy}"
        )));
    }
    // The address was checked before. The error does not show it, since it may contain a secret.
    let invalid = |_| NatsError::Settings("one of the servers is not a server address".into());
    let parse = |server: &String| server.parse::<ServerAddr>().map_err(invalid);
    settings.servers.iter().map(parse).collect()
}

fn options(settings: &ConnectionSettings, events: Events) -> ConnectOptions {
    let method = settings.sign_in.clone();
    let failure_reporter = Arc::clone(&events.failure_reporter);
    let reconnect_delay = Arc::clone(&events.reconnect_delay);
    let mut options = ConnectOptions::with_auth_callback(move |nonce| {
        let method = method.clone();
        async move { sign(&method, &nonce).map_err(|error| AuthError::new(chain(&error))) }
    })
    .name(&settings.name)
    .connection_timeout(settings.connect_timeout)
    .request_timeout(Some(settings.request_timeout))
    .ping_interval(settings.ping_interval)
    .subscription_capacity(SUBSCRIPTION_CAPACITY)
    .client_capacity(CLIENT_CAPACITY)
    .read_buffer_capacity(READ_BUFFER_BYTES)
    .reconnect_delay_callback(move |attempt| reconnect_delay.before(attempt))
    .reconnect_to_server_callback(move |servers, _info| {
        failure_reporter.begin_pass(&servers);
        // `None`: the client chooses the server.
        std::future::ready(None)
    })
    .event_callback(move |event| {
        events.handle(&event);
        std::future::ready(())
    });
    if let Some(prefix) = &settings.inbox_prefix {
        options = options.custom_inbox_prefix(prefix);
    }
    options = if settings.tls.first {
        options.tls_first()
    } else if settings.requires_tls() {
        options.require_tls(true)
    } else {
        // Otherwise one `tls://` address or a TLS file would make the client refuse every server
        // without TLS.
        options.tls_optional()
    };
    if let Some(file) = &settings.tls.ca_file {
        options = options.add_root_certificates(file.clone());
    }
    if let Some((certificate, key)) = &settings.tls.client_certificate {
        options = options.add_client_certificate(certificate.clone(), key.clone());
    }
    options
}

/// Receives the events of the client.
struct Events {
    /// The name of the connection. jetsink can have a second one, for its sink.
    name: String,
    observer: EventObserver,
    /// Counts lost connections.
    loss_counter: watch::Sender<u64>,
    denied: Arc<Denied>,
    closed: Arc<Notify>,
    failure_reporter: Arc<FailureReporter>,
    reconnect_delay: Arc<ReconnectDelay>,
    /// The last error that the server reported. It can explain why the connection ends.
    last_server_error: Mutex<Option<Detail>>,
}

impl Events {
    fn handle(&self, event: &Event) {
        let observer = self.observer.current();
        match event {
            Event::Connected => {
                info!(connection = self.name, "connected to NATS");
                self.failure_reporter.note_connected();
                self.reconnect_delay.connected();
                self.last_server_error.lock().take();
                observer.count(&|metrics| metrics.connects.increment());
                observer.readiness(NotReady::Disconnected, None);
                // A denial on the last connection says nothing about this one.
                observer.readiness(NotReady::PermissionDenied, None);
            }
            Event::Disconnected => {
                self.loss_counter.send_modify(|count| *count += 1);
                let detail = match self.last_server_error.lock().take() {
                    Some(cause) => cause.reworded(format!(
                        "the connection is lost ({cause}); connecting again"
                    )),
                    None => "the connection is lost; connecting again".into(),
                };
                // Readiness gives the warning.
                info!(connection = self.name, "{detail}");
                observer.readiness(NotReady::Disconnected, Some(detail));
            }
            Event::LameDuckMode => {
                warn!("the server is about to stop (lame duck); jetsink will reconnect")
            }
            Event::SlowConsumer(_) => {
                warn!(
                    "the NATS client dropped messages because its buffer was full; the server redelivers them after the ack wait"
                );
            }
            Event::ServerError(ServerError::Other(text))
                if text.contains("ermissions Violation") =>
            {
                self.denied.note(text);
                if self.failure_reporter.is_optional_permission(text) {
                    return debug!(
                        text,
                        "the server denies an optional permission: jetsink works without it"
                    );
                }
                let text = self.failure_reporter.explain_denial(text);
                warn!(text, "the server denies a permission");
                observer.permission_violation(&text);
            }
            Event::ServerError(error) => {
                warn!(%error, "the server reports an error");
                *self.last_server_error.lock() = Some(Detail::foreign(error));
            }
            // `FailureReporter` reports the failed attempts to connect, with their cause.
            Event::ClientError(error) if error.to_string().ends_with("IO error") => {
                debug!(%error, "the client reports an error");
            }
            Event::ClientError(error) => {
                warn!(
                    error = without_advice(&error.to_string()),
                    "the client reports an error"
                );
            }
            Event::Closed => self.closed.notify_waiters(),
            Event::Draining => {}
        }
    }
}

//! What librdkafka calls back: its log, its errors, and the delivery reports.

use std::collections::HashSet;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jetsink_base::secret::{REDACTED, Secret};
use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::producer::{DeliveryResult, ProducerContext};
use rdkafka::{ClientContext, Message as _};
use tokio::sync::Notify;
use tracing::debug;

use super::error::KafkaSinkError;
use super::oauth::TokenSource;

/// librdkafka's property and the sink's key for the CAs, the client certificate and its key.
pub(super) const TLS_FILES: [(&str, &str); 3] = [
    ("ssl.ca.location", "sink.kafka.ca_file"),
    ("ssl.certificate.location", "sink.kafka.certificate_file"),
    ("ssl.key.location", "sink.kafka.key_file"),
];

/// A code, and librdkafka's explanation.
type ClientError = (Option<Code>, String);

/// The callbacks of one client.
#[derive(Clone)]
pub(super) struct Context {
    /// Values that librdkafka may quote, and that must not be shown.
    secrets: Arc<[Secret]>,
    /// The last error since a broker has responded. librdkafka does not repeat an error soon.
    last_error: Arc<Mutex<Option<ClientError>>>,
    /// `None` without OAUTHBEARER.
    tokens: Option<Arc<TokenSource>>,
    has_asked_for_token: Arc<AtomicBool>,
    /// Known only to a client that makes statistics.
    has_producer_id: Arc<AtomicBool>,
}

impl Context {
    pub(super) fn new(secrets: Vec<Secret>, tokens: Option<Arc<TokenSource>>) -> Self {
        Self {
            secrets: secrets.into(),
            last_error: Arc::default(),
            tokens,
            has_asked_for_token: Arc::default(),
            has_producer_id: Arc::default(),
        }
    }

    /// Whether the client cannot connect until it is polled.
    pub(super) fn awaits_token(&self) -> bool {
        self.tokens.is_some() && !self.has_asked_for_token.load(Ordering::Relaxed)
    }

    pub(super) fn has_producer_id(&self) -> bool {
        self.has_producer_id.load(Ordering::Relaxed)
    }

    /// A text of librdkafka without the secrets, and with the sink's names for its TLS files.
    pub(super) fn redact(&self, text: &str) -> String {
        let secrets = self
            .secrets
            .iter()
            .map(|secret| (secret.expose(), REDACTED));
        let replacements = secrets.chain(TLS_FILES);
        replacements.fold(text.to_owned(), |text, (old, new)| text.replace(old, new))
    }

    pub(super) fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone().map(|(_, reason)| reason)
    }

    /// Whether the last error is a refused login, which librdkafka's retries will not mend.
    pub(super) fn is_login_refused(&self) -> bool {
        matches!(
            *self.last_error.lock(),
            Some((Some(Code::Authentication), _))
        )
    }

    pub(super) fn note_response(&self) {
        *self.last_error.lock() = None;
    }

    /// The error of a request. librdkafka mostly reports a timeout, and tells the cause separately.
    pub(super) fn failed(&self, action: impl Into<String>, error: &KafkaError) -> KafkaSinkError {
        KafkaSinkError::Request {
            action: action.into(),
            cause: self.cause_of(error),
        }
    }

    pub(super) fn cause_of(&self, error: &KafkaError) -> String {
        let reported = match error.rdkafka_error_code() {
            Some(code) if !matches!(error, KafkaError::Transaction(_)) => code.to_string(),
            Some(_) | None => self.redact(&error.to_string()),
        };
        self.with_last_error(reported)
    }

    pub(super) fn with_last_error(&self, cause: String) -> String {
        match self.last_error() {
            Some(reason) => format!("{cause}; the client's last error: {reason}"),
            None => cause,
        }
    }
}

impl ClientContext for Context {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, _config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        self.has_asked_for_token.store(true, Ordering::Relaxed);
        let tokens = self.tokens.as_ref().ok_or("sink.kafka.oauth2 is not set")?;
        Ok(tokens.token()?)
    }

    /// librdkafka logs every failed connection attempt. Faults report the cause once.
    fn log(&self, _level: RDKafkaLogLevel, facility: &str, message: &str) {
        debug!(facility, "librdkafka: {}", self.redact(message));
        // Only the log says why a transaction has dropped its records.
        if facility == "TXNERR" {
            *self.last_error.lock() = Some((None, self.redact(message)));
        }
    }

    fn stats_raw(&self, statistics: &[u8]) {
        let statistics: serde_json::Value = serde_json::from_slice(statistics).unwrap_or_default();
        let state = statistics.pointer("/eos/idemp_state");
        if state.is_some_and(|state| state == "Assigned") {
            self.has_producer_id.store(true, Ordering::Relaxed);
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        // This one follows the error that names the cause.
        if error.rdkafka_error_code() == Some(Code::AllBrokersDown) {
            return;
        }
        if error.rdkafka_error_code() == Some(Code::Authentication)
            && let Some(tokens) = &self.tokens
        {
            tokens.forget();
        }
        // The timings at the end would make each repetition a new line in the log.
        let (reason, _timings) = reason.split_once(" (after ").unwrap_or((reason, ""));
        *self.last_error.lock() = Some((error.rdkafka_error_code(), self.redact(reason)));
    }
}

impl ConsumerContext for Context {}

impl ProducerContext for Context {
    type DeliveryOpaque = Box<Ticket>;

    fn delivery(&self, result: &DeliveryResult<'_>, ticket: Box<Ticket>) {
        ticket.report(match result {
            Ok(record) => Ok(Stored {
                partition: record.partition(),
                offset: record.offset(),
            }),
            Err((error, _)) => Err(error.rdkafka_error_code().unwrap_or(Code::Fail)),
        });
    }
}

/// Where a record is stored.
#[derive(Clone, Copy)]
pub(super) struct Stored {
    pub(super) partition: i32,
    pub(super) offset: i64,
}

/// Where a record is stored, or why it is not.
pub(super) type Delivery = Result<Stored, Code>;

/// Collects the delivery reports of one request, from librdkafka's thread.
#[derive(Default)]
pub(super) struct Reports {
    state: Mutex<ReportState>,
    complete: Notify,
}

#[derive(Default)]
struct ReportState {
    arrived: Vec<(usize, Delivery)>,
    /// The positions of all tickets, and of those that have had their report. Two lists cost each
    /// record less than a set would.
    issued: Vec<usize>,
    reported: Vec<usize>,
    /// The positions that [`Reports::fail`] has reported. Their tickets no longer count.
    abandoned: HashSet<usize>,
}

impl ReportState {
    const fn is_complete(&self) -> bool {
        self.reported.len() == self.issued.len()
    }

    fn outstanding(&self) -> Vec<usize> {
        let reported: HashSet<_> = self.reported.iter().collect();
        let issued = self.issued.iter().copied();
        issued
            .filter(|position| !reported.contains(position))
            .collect()
    }

    fn add(&mut self, position: usize, delivery: Delivery) {
        self.arrived.push((position, delivery));
        self.reported.push(position);
    }
}

/// Travels with a record, and comes back with its delivery report.
pub(super) struct Ticket {
    reports: Arc<Reports>,
    position: usize,
}

impl Reports {
    pub(super) fn ticket(self: &Arc<Self>, position: usize) -> Box<Ticket> {
        self.state.lock().issued.push(position);
        Box::new(Ticket {
            reports: Arc::clone(self),
            position,
        })
    }

    /// The reports since the last call, and whether they are the last ones.
    pub(super) fn take(&self) -> (Vec<(usize, Delivery)>, bool) {
        let mut state = self.state.lock();
        (std::mem::take(&mut state.arrived), state.is_complete())
    }

    /// The positions that have no report yet.
    pub(super) fn outstanding(&self) -> Vec<usize> {
        self.state.lock().outstanding()
    }

    /// Reports these outstanding records as failed, without waiting for librdkafka. They stay in
    /// its queue, so their producer must not be used again.
    pub(super) fn fail(&self, is_affected: impl Fn(usize) -> bool, code: Code) {
        let mut state = self.state.lock();
        for position in state.outstanding() {
            if is_affected(position) {
                state.abandoned.insert(position);
                state.add(position, Err(code));
                self.complete.notify_one();
            }
        }
    }

    /// Returns when a record has failed, or every ticket so far has come back. It can return early.
    pub(super) async fn completed(&self) {
        self.complete.notified().await;
    }
}

impl Ticket {
    pub(super) fn report(&self, delivery: Delivery) {
        let mut state = self.reports.state.lock();
        if state.abandoned.contains(&self.position) {
            return;
        }
        state.add(self.position, delivery);
        if state.is_complete() || delivery.is_err() {
            self.reports.complete.notify_one();
        }
    }
}

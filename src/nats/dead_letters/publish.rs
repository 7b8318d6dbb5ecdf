//! Publishes dead letters. The expected stream must confirm every part.

use std::borrow::Cow;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use async_nats::{HeaderMap, HeaderName, Request, RequestErrorKind};
use jetsink_base::clock::Timestamp;
use jetsink_base::reason::Stage;
use jetsink_dead_letter::{
    Circumstances, Letter, LetterSubject, MAX_DEPTH, Part, SizeBudget, TooLarge, author, depth,
    render_with,
};
use jetsink_delivery::{
    BoxFuture, DeadLetterError, DeadLetterPublisher, PublishReceipt, Rejection,
};
use jetsink_jetstream::api::PubAck;
use jetsink_jetstream::preflight::{Footprint, assess_redacted};
use jetsink_message::envelope::Envelope;
use parking_lot::RwLock;
use tokio::sync::{Mutex, RwLockReadGuard};
use tracing::{debug, info, warn};

use crate::dead_letters::encryption::LetterEncryption;
use crate::dead_letters::eviction::EvictionGuard;
use crate::dead_letters::loop_rate_limiter::LoopRateLimiter;
use crate::dead_letters::stream::DeadLetterStream;
use crate::durable::bind::BoundConsumer;
use crate::error::NatsError;
use crate::settings::PublisherSettings;
use crate::{PublishTarget, Stored, WrongStream};

/// Publishes the dead letters of one durable.
///
/// jetsink verifies the dead-letter stream before the first publish on every connection, and after
/// a failed publish. Somebody can have changed it so that it confirms messages and does not keep
/// them.
pub struct NatsPublisher {
    pub(super) bound: BoundConsumer,
    pub(super) settings: PublisherSettings,
    pub(super) subject: LetterSubject,
    stream: RwLock<Arc<DeadLetterStream>>,
    /// The number of the connection on which the stream was verified; 0 where it has to be
    /// verified.
    verified_connection: AtomicU64,
    verification_lock: Mutex<()>,
    /// Whether the stream evicted by count, size or subject when it was last read.
    pub(super) evicts: AtomicBool,
    eviction_guard: EvictionGuard,
    /// The name of the sink, for the dead letters of messages that it refused.
    sink: &'static str,
    /// Slows down dead letters that circulate between pipelines.
    loop_limiter: LoopRateLimiter,
    encryption: Option<Arc<LetterEncryption>>,
    has_warned_of_redaction: AtomicBool,
}

impl NatsPublisher {
    /// A publisher for the dead letters of this durable. `sink` is named in them.
    #[must_use]
    pub fn new(bound: &BoundConsumer, settings: PublisherSettings, sink: &'static str) -> Self {
        let stream = DeadLetterStream {
            name: settings.stream.clone(),
            ..DeadLetterStream::default()
        };
        let names = &bound.names;
        Self {
            bound: bound.clone(),
            subject: LetterSubject::new(
                &settings.subject,
                &settings.subject_tokens,
                &names.stream,
                &names.consumer,
            )
            .with_transform(settings.has_transform),
            settings,
            stream: RwLock::new(Arc::new(stream)),
            verified_connection: AtomicU64::new(0),
            verification_lock: Mutex::default(),
            evicts: AtomicBool::new(false),
            eviction_guard: EvictionGuard::default(),
            sink,
            loop_limiter: LoopRateLimiter::default(),
            encryption: None,
            has_warned_of_redaction: AtomicBool::new(false),
        }
    }

    /// Encrypts the payloads that a rule covers.
    pub fn with_encryption(self, encryption: Arc<LetterEncryption>) -> Self {
        Self {
            encryption: Some(encryption),
            ..self
        }
    }

    /// Whether the dead-letter stream was in memory when it was last verified.
    pub fn is_in_memory(&self) -> bool {
        self.stream.read().is_in_memory
    }

    /// Verifies the dead-letter stream, unless that was done on this connection and no publish has
    /// failed since. Logs what is new.
    ///
    /// # Errors
    /// There is no such stream, or it would lose dead letters.
    pub async fn look(&self) -> Result<(), NatsError> {
        let _one_at_a_time = self.verification_lock.lock().await;
        if self.is_stream_verified() {
            return Ok(());
        }
        // Read before the request: if the connection changes meanwhile, the stream has to be
        // verified again.
        let connects = self.bound.connection.connects();
        let current = Arc::new(self.verify().await?);
        self.verified_connection.store(connects, Ordering::Release);
        let previous = {
            let mut stream = self.stream.write();
            std::mem::replace(&mut *stream, Arc::clone(&current))
        };
        if previous.limits != current.limits {
            let (stream, limits) = (&current.name, &current.limits);
            if previous.limits.is_some() && limits.is_some() {
                info!(
                    stream,
                    limits, "the limits of the dead-letter stream have changed"
                );
            } else {
                debug!(stream, limits, "dead letters go to this stream");
            }
        }
        for warning in current
            .warnings
            .iter()
            .filter(|warning| !previous.warnings.contains(warning))
        {
            warn!("{warning}");
        }
        Ok(())
    }

    fn is_stream_verified(&self) -> bool {
        self.verified_connection.load(Ordering::Acquire) == self.bound.connection.connects()
    }

    pub(super) fn stream(&self) -> Arc<DeadLetterStream> {
        Arc::clone(&self.stream.read())
    }

    /// Publishes one dead letter. A letter that exceeds the size limit is split into several parts.
    async fn publish_all(
        &self,
        envelope: &Envelope,
        rejection: &Rejection,
        had_unclear_try: bool,
        failed_at: Timestamp,
    ) -> Result<PublishReceipt, DeadLetterError> {
        // The depth is 1 if the message is a dead letter, 2 for a dead letter of that, and so on.
        if depth(envelope) >= MAX_DEPTH
            && !self.loop_limiter.try_acquire(envelope.stored_at, failed_at)
        {
            return Err(DeadLetterError::ComesBack(describe_loop(envelope)));
        }
        if !self.is_stream_verified() {
            // Boxed, so that this rare step does not make the future of every publish large.
            Box::pin(self.look()).await.map_err(verification_error)?;
        }
        let stream = self.stream();
        let server_limit = self.bound.connection.max_payload();
        let source = self.bound.stream.as_ref();
        let budget = SizeBudget {
            max_payload: stream
                .max_message_bytes
                .map_or(server_limit, |limit| limit.min(server_limit)),
            source_keeps_body: source.is_some_and(|source| source.config.keeps_what_is_settled()),
        };
        // Only messages that the sink refused have reached the sink.
        let sink = (rejection.stage == Stage::Sink).then_some(self.sink);
        let letter = Letter {
            envelope,
            rejection,
            failed_at,
            sink,
        };
        let sealed = match &self.encryption {
            Some(encryption) => encryption.seal(envelope)?,
            None => None,
        };
        let is_masked = self
            .encryption
            .as_ref()
            .is_some_and(|rules| rules.is_masked(envelope));
        let parts = render_with(
            &letter,
            sealed.as_ref(),
            Circumstances {
                is_masked,
                had_unclear_try,
                last_write_wins: self.settings.last_write_wins,
            },
            &self.settings.record,
            budget,
        )
        .map_err(|error| {
            // Somebody can raise the limit of the stream, so jetsink reads the limit again before
            // the next attempt.
            if stream.max_message_bytes.is_some() {
                self.verified_connection.store(0, Ordering::Release);
            }
            DeadLetterError::TooLarge(limits_to_raise(error, &stream, server_limit))
        })?;
        if let Err(error) = require_capacity(&parts, &stream) {
            self.verified_connection.store(0, Ordering::Release);
            return Err(error);
        }
        self.warn_of_redaction(envelope);
        let subject = self.subject.of(rejection);
        let _permit = match &stream.name {
            Some(name) if self.evicts.load(Ordering::Relaxed) => {
                Some(Box::pin(self.reserve_room(name, &subject, &parts)).await?)
            }
            Some(_) | None => None,
        };
        let mut receipt = Err(DeadLetterError::Unconfirmed);
        for (number, part) in parts.iter().enumerate() {
            receipt = match self.publish_part(&subject, part.clone(), &stream).await {
                Ok(receipt) if receipt.duplicate => {
                    Box::pin(self.verify_duplicate(
                        &letter,
                        (&parts, number),
                        &subject,
                        &stream,
                        receipt,
                    ))
                    .await
                }
                // The stream has the earlier parts, so the letter is not refused as a whole.
                Err(DeadLetterError::Refused(detail)) if number > 0 => {
                    Err(DeadLetterError::Unavailable(detail))
                }
                receipt => receipt,
            };
            if receipt.is_err() {
                // Without the permission to read the stream, another verification would not help.
                if stream.limits.is_some() {
                    self.verified_connection.store(0, Ordering::Release);
                }
                break;
            }
        }
        if let (Some(encryption), Some(_), Ok(_)) = (&self.encryption, &sealed, &receipt) {
            encryption.confirm(envelope.identity());
        }
        receipt
    }

    /// Makes sure that a letter evicts no other. The permit must be held until it is published.
    async fn reserve_room(
        &self,
        stream: &str,
        subject: &str,
        parts: &[Part],
    ) -> Result<RwLockReadGuard<'_, ()>, DeadLetterError> {
        let letter = parts.iter().fold(Footprint::default(), |letter, part| {
            let lines = part.headers.iter();
            let lines = lines.map(|(name, value)| name.len() + value.len());
            letter.with_message(subject, lines, &part.body)
        });
        let pattern = self.subject.pattern();
        let pattern = pattern.as_ref().map_or(">", |pattern| pattern.as_str());
        let connection = &self.bound.connection;
        let read = connection.headroom(stream, pattern);
        let admit = self.eviction_guard.admit(subject, letter, read);
        let admitted = connection.link.timeout(self.settings.timeout, admit).await;
        admitted.unwrap_or_else(|| {
            let detail = format!("stream {stream} does not say in time how full it is");
            Err(DeadLetterError::Unavailable(detail))
        })
    }

    /// Warns once if a dead letter redacts values that the source stream will not keep either.
    fn warn_of_redaction(&self, envelope: &Envelope) {
        let record = &self.settings.record;
        if record.include_headers
            && let Some(source) = &self.bound.stream
            && let Some(finding) = assess_redacted(
                &source.config,
                &record
                    .for_message(&envelope.headers, source.config.keeps_what_is_settled())
                    .redact_headers
                    .names_in(&envelope.headers),
            )
            && !self.has_warned_of_redaction.swap(true, Ordering::Relaxed)
        {
            warn!(code = finding.code.as_str(), "{}", finding.text());
        }
    }

    pub(super) async fn publish_part(
        &self,
        subject: &str,
        part: Part,
        stream: &DeadLetterStream,
    ) -> Result<PublishReceipt, DeadLetterError> {
        let headers = header_map(part.headers);
        // One deadline for sending the request and for its response.
        // `link` extends the timeout while deliveries can be queued ahead of the response.
        let request = Request::new()
            .headers(headers)
            .payload(part.body)
            .timeout(None);
        let response = self
            .bound
            .connection
            .client
            .send_request(subject.to_owned(), request);
        let response = self
            .bound
            .connection
            .link
            .timeout(self.settings.timeout, response)
            .await;
        let response =
            response
                .ok_or(DeadLetterError::Unconfirmed)?
                .map_err(|error| match error.kind() {
                    RequestErrorKind::TimedOut => DeadLetterError::Unconfirmed,
                    RequestErrorKind::NoResponders => {
                        DeadLetterError::Unavailable(format!("no stream captures {subject}"))
                    }
                    RequestErrorKind::MaxPayloadExceeded => {
                        DeadLetterError::TooLarge("above the server's max_payload".into())
                    }
                    RequestErrorKind::InvalidSubject | RequestErrorKind::Other => {
                        DeadLetterError::Unavailable("there is no connection".into())
                    }
                })?;
        let ack: PubAck = serde_json::from_slice(&response.payload)
            .map_err(|_| DeadLetterError::Refused("the response is not a PubAck".into()))?;
        verify_ack(ack, stream)
    }
}

/// There is no `Nats-Expected-Stream`: a stream that captures a `republish` would drop the dead
/// letter. The PubAck names the stream.
fn header_map(lines: Vec<(Cow<'static, str>, String)>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        match name {
            // Each name of jetsink occurs once. Parsing it would cost an allocation per line.
            Cow::Borrowed(name) => headers.insert(HeaderName::from_static(name), value),
            Cow::Owned(name) => {
                if let Ok(name) = name.parse::<HeaderName>() {
                    headers.append(name, value);
                }
            }
        }
    }
    headers
}

fn verification_error(error: NatsError) -> DeadLetterError {
    match error {
        NatsError::DeadLetterStream(detail) => DeadLetterError::Refused(detail),
        NatsError::Missing(detail) => DeadLetterError::Unavailable(detail),
        NatsError::Secret(_)
        | NatsError::Settings(_)
        | NatsError::Connect(_)
        | NatsError::Api(_)
        | NatsError::Changed(_)
        | NatsError::StreamReplaced(_)
        | NatsError::Malformed { .. }
        | NatsError::Drift { .. } => DeadLetterError::Unavailable(error.to_string()),
    }
}

/// Fails for a letter that would not fit even into the empty stream.
fn require_capacity(parts: &[Part], stream: &DeadLetterStream) -> Result<(), DeadLetterError> {
    let needed: usize = parts.iter().map(|part| part.body.len()).sum();
    match stream.max_bytes {
        Some(limit) if limit < needed => Err(DeadLetterError::TooLarge(format!(
            "it has over {needed} bytes; raise max_bytes of the dead-letter stream, which is {limit}"
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Names the limits that have to be raised for a dead letter that does not fit.
fn limits_to_raise(error: TooLarge, stream: &DeadLetterStream, server_limit: usize) -> String {
    let needed = error.needed;
    let of_stream = stream
        .max_message_bytes
        .filter(|limit| *limit < needed)
        .map(|_| {
            let name = stream.name.as_deref().unwrap_or("for dead letters");
            format!("max_msg_size of stream {name}")
        });
    let of_server = (server_limit < needed).then(|| "max_payload of the server".to_owned());
    let limits: Vec<_> = of_stream.into_iter().chain(of_server).collect();
    format!(
        "{error}; raise {} to {needed} or more",
        limits.join(" and ")
    )
}

/// Describes a loop of pipelines that read one another's dead letters. The names come from headers,
/// which can have any content.
fn describe_loop(envelope: &Envelope) -> String {
    let is_name = |name: &str| {
        name.len() <= 64
            && name
                .chars()
                .all(|character| character.is_alphanumeric() || matches!(character, '-' | '_'))
    };
    let author = match author(envelope) {
        Some((stream, durable)) if is_name(stream) && is_name(durable) => {
            format!("durable {durable} of stream {stream}")
        }
        _ => "another pipeline".to_owned(),
    };
    let source = &envelope.source;
    format!(
        "dead letters of {author} come to durable {} of stream {}, whose dead letters lead back there; give one of the pipelines \
         a dead_letter.subject that no pipeline reads. Until then each such dead letter waits a minute",
        source.consumer, source.stream
    )
}

/// Reads the PubAck, and checks that it comes from the expected stream.
fn verify_ack(ack: PubAck, expected: &DeadLetterStream) -> Result<PublishReceipt, DeadLetterError> {
    if let Some(failure) = ack.error {
        let detail = match &expected.name {
            Some(stream) => format!("stream {stream}: {failure}"),
            None => failure.to_string(),
        };
        return Err(match failure.err_code {
            10008 | 10023 | 10028 | 10047 | 10118 => DeadLetterError::Unavailable(detail),
            10054 | 10097 => DeadLetterError::TooLarge(detail),
            _ => DeadLetterError::Refused(detail),
        });
    }
    let target = PublishTarget::new(expected.name.as_deref(), expected.domain.as_deref());
    let stored = Stored {
        stream: ack.stream,
        sequence: ack.seq,
        duplicate: ack.duplicate,
        domain: ack.domain,
    };
    let refused = |error: WrongStream| DeadLetterError::Refused(error.to_string());
    let confirmed = target.verify(stored).map_err(refused)?;
    let sequence =
        NonZeroU64::new(confirmed.sequence()).ok_or_else(|| refused(WrongStream::NoSequence))?;
    Ok(PublishReceipt {
        stream: confirmed.stream().to_owned(),
        sequence,
        duplicate: confirmed.is_duplicate(),
    })
}

impl DeadLetterPublisher for NatsPublisher {
    fn publish<'a>(
        &'a self,
        envelope: &'a Envelope,
        rejection: &'a Rejection,
        had_unclear_try: bool,
        failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        Box::pin(self.publish_all(envelope, rejection, had_unclear_try, failed_at))
    }

    fn preserves_messages(&self) -> bool {
        let record = &self.settings.record;
        let source = self.bound.stream.as_ref();
        (record.include_payload && !record.allow_body_loss)
            || source.is_some_and(|source| source.config.keeps_what_is_settled())
    }
}

/// Used where no dead-letter subject is configured. Rejected messages stay on their stream.
#[derive(Clone, Copy, Debug)]
pub struct NoDeadLetters;

impl DeadLetterPublisher for NoDeadLetters {
    fn publish<'a>(
        &'a self,
        _envelope: &'a Envelope,
        _rejection: &'a Rejection,
        _had_unclear_try: bool,
        _failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        Box::pin(std::future::ready(Err(DeadLetterError::NotConfigured)))
    }

    fn preserves_messages(&self) -> bool {
        false
    }
}

impl std::fmt::Debug for NatsPublisher {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("NatsPublisher")
            .field("subject", &self.settings.subject)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_is_of_the_expected_stream_in_the_expected_domain() {
        let hub = DeadLetterStream {
            name: Some("DLQ".into()),
            domain: Some("hub".into()),
            ..DeadLetterStream::default()
        };
        let of = |text: &str, expected: &DeadLetterStream| {
            verify_ack(serde_json::from_str(text).unwrap(), expected)
        };
        for text in [
            r#"{"stream":"DLQ","seq":7,"domain":"hub"}"#,
            r#"{"stream":"DLQ","seq":7}"#,
        ] {
            assert_eq!(of(text, &hub).unwrap().sequence.get(), 7);
        }
        for text in [
            r#"{"stream":"DLQ","seq":7,"domain":"leaf"}"#,
            r#"{"stream":"OTHER","seq":7,"domain":"hub"}"#,
            r#"{"stream":"DLQ","seq":0,"domain":"hub"}"#,
        ] {
            assert!(of(text, &hub).is_err(), "{text}");
        }
        assert!(
            of(
                r#"{"stream":"DLQ","seq":7,"domain":"leaf"}"#,
                &DeadLetterStream::default()
            )
            .is_ok()
        );
    }
}

//! Verifies the dead-letter stream: before the first message is pulled, after every reconnect, and
//! after every publish that was not confirmed.

use std::sync::atomic::Ordering;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_diagnostics::{Finding, Level};
use jetsink_jetstream::api::{StreamConfig, StreamInfo};
use jetsink_jetstream::preflight::{
    Footprint, Headroom, LettersStream, captured_elsewhere, enlarge_command,
    judge_dead_letter_stream, limits_in_words, missing_dead_letter_stream, percent,
};
use jetsink_telemetry::StreamLimit;

use crate::client::connect::Connection;
use crate::dead_letters::publish::NatsPublisher;
use crate::error::{ApiError, NatsError};

/// The stream that keeps dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DeadLetterStream {
    /// Its name; `None` where the server does not say it.
    pub(super) name: Option<String>,
    /// Its domain, if the server has one and says it.
    pub(super) domain: Option<String>,
    /// The largest message that it accepts, if it has such a limit.
    pub(super) max_message_bytes: Option<usize>,
    /// Its `max_bytes`, if it has such a limit.
    pub(super) max_bytes: Option<usize>,
    /// Its limits in words; `None` where the server does not say them.
    pub(super) limits: Option<String>,
    /// The number of its messages and its last sequence, if the server says them.
    pub(super) contents: Option<(u64, u64)>,
    pub(super) is_in_memory: bool,
    /// Warnings for the operator.
    pub(super) warnings: Vec<String>,
    /// Whether it accepts dead letters now.
    pub(super) availability: Availability,
}

/// Whether a stream accepts dead letters now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Availability {
    /// The stream accepts dead letters.
    Open,
    /// The stream accepts none, for this reason.
    Closed(String),
    /// The server does not respond, which can last only a moment.
    Unresponsive(String),
    /// Reading the stream is not permitted.
    #[default]
    Unknown,
}

impl NatsPublisher {
    /// Verifies the stream that captures the subjects of `[dead_letter]`.
    ///
    /// # Errors
    /// There is no such stream, or not the expected one. It captures only some of the subjects. It
    /// would not confirm, or not keep what it confirms. Or the durable would receive its own dead
    /// letters.
    pub(super) async fn verify(&self) -> Result<DeadLetterStream, NatsError> {
        let connection = &self.bound.connection;
        let pattern = self
            .subject
            .pattern()
            .map_err(|error| refused(error.to_string()))?;
        let capturing = connection.api.capturing(pattern.as_str()).await;
        let expected = self.settings.stream.as_deref();
        if let Ok(streams) = &capturing {
            if streams.is_empty() {
                return Err(NatsError::Missing(
                    missing_dead_letter_stream(expected, pattern.as_str()).text(),
                ));
            }
            if let Some(elsewhere) = captured_elsewhere(expected, pattern.as_str(), streams) {
                return Err(refused(elsewhere.text()));
            }
        }
        let name = match (&self.settings.stream, capturing) {
            (Some(expected), Ok(_) | Err(_)) => expected.clone(),
            (None, Ok(mut streams)) => streams.swap_remove(0),
            (None, Err(error)) => return Ok(unreadable_stream(&error)),
        };
        let response = connection.api.stream(&name).await;
        self.assess(name, response)
    }

    /// As [`verify`](Self::verify). While the stream of the last check passes, one request is
    /// enough.
    pub(super) async fn verify_again(
        &self,
        name: Option<String>,
    ) -> Result<DeadLetterStream, NatsError> {
        if let Some(name) = name {
            let response = self.bound.connection.api.poll_stream(&name).await;
            if let Ok(stream) = self.assess(name, response) {
                return Ok(stream);
            }
        }
        self.verify().await
    }

    fn assess(
        &self,
        name: String,
        response: Result<StreamInfo, ApiError>,
    ) -> Result<DeadLetterStream, NatsError> {
        let connection = &self.bound.connection;
        let pattern = self
            .subject
            .pattern()
            .map_err(|error| refused(error.to_string()))?;
        let info = match response {
            Ok(info) => info,
            Err(ApiError::StreamNotFound) => return Err(NatsError::no_stream(&name)),
            Err(error) => {
                return Ok(DeadLetterStream {
                    name: Some(name),
                    ..unreadable_stream(&error)
                });
            }
        };
        self.evicts.store(info.config.evicts(), Ordering::Relaxed);
        let [messages, bytes] = info
            .fills()
            .map(|(_, limit, used)| percent(used, limit.unwrap_or(0)));
        let Timestamp(now) = SystemClock.now();
        connection.observer.count(&|metrics| {
            metrics.dead_letter_stream_messages.set(info.state.messages);
            metrics.dead_letter_stream_read.set(now / 1_000_000_000);
            metrics
                .stream_limit_fill
                .set_hundredths(StreamLimit::DeadLetterMessages, messages);
            metrics
                .stream_limit_fill
                .set_hundredths(StreamLimit::DeadLetterBytes, bytes);
        });
        connection
            .observer
            .dead_letter_resize_command(enlarge_command(&info));
        let source = self.bound.stream.as_ref().map(|stream| &stream.config);
        let letters = LettersStream {
            pattern: pattern.as_str(),
            subjects: &self.subject.all(),
            source: &self.bound.names.stream,
            source_replicas: source.map_or(0, |source| source.num_replicas),
            moves_from_disk: !self.bound.is_watched
                && source.is_some_and(StreamConfig::deletes_settled_from_disk),
            fed_by: &source.map(StreamConfig::fed_by).unwrap_or_default(),
            filters: &self.bound.info.config.filters(),
            ack_wait: self
                .bound
                .info
                .config
                .letter_repeats_after(self.bound.is_watched),
            max_payload: connection.max_payload(),
        };
        let findings = judge_dead_letter_stream(&letters, &info);
        if let Some(refusal) = findings
            .iter()
            .find(|finding| finding.level == Level::Refusal)
        {
            return Err(refused(refusal.text()));
        }
        let warnings = findings.iter().map(Finding::text).collect();
        let max_message_bytes = usize::try_from(info.config.max_msg_size)
            .ok()
            .filter(|limit| *limit > 0);
        let availability = describe_if_full(&info).map_or(Availability::Open, Availability::Closed);
        Ok(DeadLetterStream {
            name: Some(name),
            domain: info.domain,
            contents: Some((info.state.messages, info.state.last_seq)),
            max_message_bytes,
            max_bytes: usize::try_from(info.config.max_bytes)
                .ok()
                .filter(|limit| *limit > 0),
            limits: Some(limits_in_words(&info.config)),
            is_in_memory: info.config.is_in_memory(),
            warnings,
            availability,
        })
    }
}

/// The stream that captures a subject, if there is one.
///
/// # Errors
/// The server does not say it.
pub async fn find_capturing_stream(
    connection: &Connection,
    subject: &str,
) -> Result<Option<String>, NatsError> {
    Ok(connection.api.capturing(subject).await?.into_iter().next())
}

fn unreadable_stream(error: &ApiError) -> DeadLetterStream {
    let warning = format!("the dead-letter stream cannot be read: {error}");
    let is_denied = matches!(error, ApiError::Denied(_));
    let availability = if is_denied {
        Availability::Unknown
    } else {
        Availability::Unresponsive(warning.clone())
    };
    DeadLetterStream {
        warnings: vec![warning],
        availability,
        ..DeadLetterStream::default()
    }
}

/// The smallest size of a dead letter.
const MIN_LETTER_BYTES: u64 = 500;

fn describe_if_full(stream: &StreamInfo) -> Option<String> {
    // Only a letter has a subject, so the limit per subject is checked when it is published.
    if let Err(crowded) = Headroom::of(stream).admit("", Footprint::default()) {
        return Some(crowded.to_string());
    }
    let filled = stream.full(MIN_LETTER_BYTES)?;
    Some(format!(
        "dead-letter stream {} is full: {filled}; raise the limit, or redrive or discard dead letters (jetsink dlq)",
        stream.config.name
    ))
}

fn refused(detail: String) -> NatsError {
    NatsError::DeadLetterStream(detail)
}

//! Decides which stream has to confirm a message, and whether the message may go there.
//!
//! A redrive publishes a *copy* of a rejected message, the *original*, and then deletes the dead
//! letter. So it must be sure that the right stream has kept the copy. In a key-value bucket, the
//! copy also must not replace a newer value.

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::subject::{SubjectPattern, partition_of};
use jetsink_base::text::on_one_line;
use jetsink_dead_letter::Summary;
use jetsink_jetstream::api::{ConsumerInfo, StreamConfig, StreamInfo, SubjectTransform};
use jetsink_jetstream::preflight::{FetchResult, forgets, refuses};
use jetsink_nats::{
    ApiError, Confirmed, Connection, FactsReader, PublishTarget, Stored, StreamMessage,
    StreamReader, WrongStream, stream_configuration,
};
use serde_json::Value;
use tokio::time::Instant;

use super::Safety;
use super::message::{COUNT_HEADER, MESSAGE_ID, PublishOptions};
use crate::dead_letters::KeepReason;
use crate::message::OperationMessage;

/// jetsink reads a stream and its consumers again after this time, since they can change.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// A stream that keeps at most this many messages of each subject stores current values, not a
/// history. A key-value bucket keeps at most 64.
const MAX_VALUES_PER_KEY: i64 = 64;
const EXPECTED_NEWEST: &str = "Nats-Expected-Last-Subject-Sequence";

/// Checks copies against the streams that they go to, and caches the state of those streams.
#[derive(Debug)]
pub(crate) struct DestinationStreams {
    connection: Connection,
    reader: FactsReader,
    streams: BTreeMap<String, StreamFacts>,
    /// False once the server has failed to say which stream captures a subject. It is not asked
    /// again.
    may_ask_server: bool,
}

#[derive(Debug)]
struct StreamFacts {
    read_at: Instant,
    stream: FetchResult<StreamInfo>,
    consumers: FetchResult<Vec<ConsumerInfo>>,
    subjects: Vec<SubjectPattern>,
}

/// A message that may be sent.
#[derive(Debug)]
pub(super) struct AddressedMessage {
    pub(super) message: OperationMessage,
    /// The stream that must confirm it; `None` for any. jetsink compares the PubAck, and sends no
    /// `Nats-Expected-Stream`: a stream that captures a `republish` would drop the message.
    pub(super) stream: Option<String>,
}

/// Where a copy meets the consumers that may have its original.
#[derive(Debug)]
pub(super) struct CopyRoute {
    /// The streams that have both messages: none, the letter's stream, or that and the stream which
    /// it replicates.
    pub(super) streams: Vec<String>,
    /// The subject that the filters see.
    pub(super) subject: String,
}

/// Why a copy must not become the newest message of its subject.
#[derive(Debug)]
pub(super) struct BucketConflict {
    pub(super) safety: Safety,
    pub(super) cause: String,
}

impl BucketConflict {
    const fn outdated(cause: String) -> Self {
        Self {
            safety: Safety::Outdated,
            cause,
        }
    }

    const fn uncertain(cause: String) -> Self {
        Self {
            safety: Safety::Uncertain,
            cause,
        }
    }
}

/// Whether the stream stores the current values of its subjects, as a key-value bucket does.
pub(super) fn keeps_current_values(config: &StreamConfig) -> bool {
    (1..=MAX_VALUES_PER_KEY).contains(&config.max_msgs_per_subject)
}

/// Why a PubAck does not prove that a message is kept.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidConfirmation {
    #[error(transparent)]
    Elsewhere(#[from] WrongStream),
    #[error("{0}")]
    Forgotten(String),
}

/// Which stream captures a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Captured {
    By(String),
    /// No stream of this account captures it. A stream of another account may, through an import.
    ByNone,
    Unknown,
}

impl DestinationStreams {
    pub(crate) fn new(connection: &Connection, timeout: Duration) -> Self {
        let reader = FactsReader::new(connection, timeout);
        Self {
            connection: connection.clone(),
            reader,
            streams: BTreeMap::new(),
            may_ask_server: true,
        }
    }

    /// Whether there is no stream of this name.
    pub(super) async fn is_missing(&mut self, stream: &str) -> bool {
        self.facts_of(stream)
            .await
            .is_some_and(|facts| matches!(facts.stream, FetchResult::Missing))
    }

    /// Whether the stream keeps a message only for the consumers that exist.
    pub(super) async fn has_interest_retention(&mut self, stream: &str) -> bool {
        let found = self
            .facts_of(stream)
            .await
            .and_then(|facts| facts.stream.found());
        found.is_some_and(|found| found.config.retention == "interest")
    }

    /// Returns the cached state of a stream.
    pub(super) async fn stream(&mut self, name: &str) -> Option<&StreamInfo> {
        self.facts_of(name).await?.stream.found()
    }

    /// The stream that captures a subject.
    pub(super) async fn capturing(&mut self, subject: &str) -> Captured {
        let captures = |facts: &StreamFacts| {
            facts
                .subjects
                .iter()
                .any(|pattern| pattern.matches(subject))
        };
        if let Some((name, _)) = self.streams.iter().find(|(_, facts)| captures(facts)) {
            return Captured::By(name.clone());
        }
        if !self.may_ask_server {
            return Captured::Unknown;
        }
        let FetchResult::Found(streams) = self.reader.capturing(subject).await else {
            self.may_ask_server = false;
            return Captured::Unknown;
        };
        streams
            .into_iter()
            .next()
            .map_or(Captured::ByNone, Captured::By)
    }

    /// Predicts the stream that a copy would go to, from the dead letter's summary alone.
    pub(super) async fn expected(
        &mut self,
        original: &Summary,
        subject: &str,
        options: &PublishOptions,
    ) -> Option<String> {
        let captured = self.capturing(subject).await;
        self.stream_for(original, subject, &captured, options)
            .await
            .ok()
            .flatten()
    }

    /// Returns the route of a copy that `stream` stores.
    pub(super) async fn route(
        &mut self,
        original: &Summary,
        stream: Option<&str>,
        subject: &str,
    ) -> CopyRoute {
        let mut route = CopyRoute {
            streams: Vec::new(),
            subject: subject.to_owned(),
        };
        let Some((source, stream)) = original.stream.as_deref().zip(stream) else {
            return route;
        };
        let config = self.stream(source).await.map(|found| &found.config);
        // The operator names the published subject, of which the stream makes the letter's.
        if config.is_some_and(|config| config.own_transform().is_some()) {
            route.subject.clone_from(&original.subject);
        }
        if source == stream {
            route.streams = vec![source.to_owned()];
        } else if config.is_some_and(|config| replicates(config, stream)) {
            route.streams = vec![source.to_owned(), stream.to_owned()];
        }
        route
    }

    /// Finds the stream that must store the message, or says why it must not be sent.
    pub(super) async fn check(
        &mut self,
        original: &Summary,
        message: OperationMessage,
        options: &PublishOptions,
    ) -> Result<AddressedMessage, KeepReason> {
        let captured = self.capturing(&message.subject).await;
        let Some(stream) = self
            .stream_for(original, &message.subject, &captured, options)
            .await?
        else {
            return Ok(AddressedMessage {
                message,
                stream: None,
            });
        };
        let Some(facts) = self.facts_of(&stream).await else {
            return Ok(AddressedMessage {
                message,
                stream: Some(stream),
            });
        };
        let is_captured = facts
            .subjects
            .iter()
            .any(|pattern| pattern.matches(&message.subject));
        if captured == Captured::Unknown
            && !is_captured
            && !matches!(facts.stream, FetchResult::Unseen(_))
        {
            let name = on_one_line(&stream);
            let shown = on_one_line(&message.subject);
            return Err(KeepReason(format!(
                "stream {name} does not capture {shown}; name one of its subjects with --to"
            )));
        }
        if let Some(found) = facts.stream.found()
            && let Some(why) = refuses(
                found,
                &facts.consumers,
                &message.subject,
                message.wire_bytes(),
            )
        {
            return Err(KeepReason(format!(
                "{}: {why}",
                on_one_line(&message.subject)
            )));
        }
        Ok(AddressedMessage {
            message,
            stream: Some(stream),
        })
    }

    /// Checks that a copy replaces no newer value in a key-value bucket. Adds a header that makes
    /// the server repeat the check, since a newer message can arrive first.
    pub(super) async fn protect_bucket(
        &mut self,
        original: &Summary,
        stream: &str,
        message: &mut OperationMessage,
    ) -> Result<(), BucketConflict> {
        let reader = StreamReader::new(&self.connection, stream);
        let Some(facts) = self.facts_of(stream).await else {
            return Ok(());
        };
        if let Some(newest) = facts
            .expected_newest(&reader, stream, original, message)
            .await?
            && !self.republishes(stream).await
            && !message.append_if_fits(
                EXPECTED_NEWEST,
                newest.to_string(),
                self.connection.max_payload(),
            )
        {
            return Err(BucketConflict::uncertain(
                "it fills max_payload, so the server cannot be asked to check that it replaces no newer message".into(),
            ));
        }
        Ok(())
    }

    /// Whether the stream has `republish`. Republished messages keep their `Nats-Expected-*`
    /// headers, so a stream that captures them would drop them.
    async fn republishes(&self, stream: &str) -> bool {
        let config = stream_configuration(&self.connection, stream).await;
        config.is_ok_and(|config| {
            config.is_some_and(|config| config.get("republish").is_some_and(Value::is_object))
        })
    }

    /// Returns the stream that has to confirm the copy, or `None` if any stream may. That is the
    /// original's stream, unless the operator has named a stream or another subject.
    async fn stream_for(
        &mut self,
        original: &Summary,
        subject: &str,
        captured: &Captured,
        options: &PublishOptions,
    ) -> Result<Option<String>, KeepReason> {
        let stream = match (&options.to_stream, &original.stream) {
            (Some(named), _) => named,
            (None, _) if *subject != original.subject => {
                return Ok(if let Captured::By(stream) = captured {
                    Some(stream.clone())
                } else {
                    None
                });
            }
            (None, Some(source)) => source,
            (None, None) => {
                return Err(KeepReason(
                    "it does not say which stream it is from; name the stream with --to-stream"
                        .into(),
                ));
            }
        };
        let found = self
            .facts_of(stream)
            .await
            .and_then(|facts| facts.stream.found());
        let other = if let Captured::By(other) = captured {
            Some(other).filter(|other| *other != stream)
        } else {
            None
        };
        let shown = on_one_line(subject);
        let name = on_one_line(stream);
        // If the stream renames subjects, the dead letter has the new name, and jetsink does not
        // know the published one.
        if let Some(transform) = found.and_then(|found| found.config.own_transform())
            && *subject == original.subject
            && !lacks_partition(original, transform)
        {
            let from = transform.source;
            let to = transform.destination;
            let is_renamed = SubjectPattern::parse(from).is_ok_and(|from| from.matches(subject));
            if is_renamed || other.is_some() || *captured == Captured::ByNone {
                return Err(KeepReason(format!(
                    "stream {name} renames subjects ({from} to {to}), and {shown} is the new name; pass the published subject with \
                     --to"
                )));
            }
        }
        let Some(other) = other else {
            return Ok(Some(stream.clone()));
        };
        // Another stream captures the subject. That is fine if the wanted stream mirrors or sources
        // its messages unchanged.
        if found.is_some_and(|found| replicates(&found.config, other)) {
            return Ok(Some(other.clone()));
        }
        Err(KeepReason(format!(
            "stream {other} captures {shown}, and the dead letter is from stream {name}; --to-stream {other} sends it there anyway"
        )))
    }

    /// Verifies that the `expected` stream has confirmed a message, and that it keeps the message.
    /// Without an expected stream, any that captures the subject will do.
    pub(crate) async fn verify(
        &mut self,
        expected: Option<&str>,
        subject: &str,
        stored: Stored,
    ) -> Result<Confirmed, InvalidConfirmation> {
        let mut target = PublishTarget::new(expected, None);
        if let Some(expected) = expected
            && let Some(facts) = self.facts_of(expected).await
            && let Some(stream) = facts.stream.found()
        {
            target = PublishTarget::of(stream);
        }
        let confirmed = target.verify(stored)?;
        match self.forgets(confirmed.stream(), subject).await {
            Some(why) => Err(InvalidConfirmation::Forgotten(why)),
            None => Ok(confirmed),
        }
    }

    /// Returns the reason if the stream confirms messages on this subject without keeping them.
    async fn forgets(&mut self, stream: &str, subject: &str) -> Option<String> {
        let facts = self.facts_of(stream).await?;
        forgets(facts.stream.found()?, &facts.consumers, subject)
    }

    /// Returns the state of a stream, which is read again after [`REFRESH_INTERVAL`].
    async fn facts_of(&mut self, stream: &str) -> Option<&StreamFacts> {
        if self
            .streams
            .get(stream)
            .is_none_or(|facts| facts.read_at.elapsed() >= REFRESH_INTERVAL)
        {
            let (found, consumers) = self.reader.target(stream).await;
            let subjects = found
                .found()
                .map(|found| found.config.subjects.as_slice())
                .unwrap_or_default();
            let subjects = subjects
                .iter()
                .filter_map(|subject| SubjectPattern::parse(subject).ok())
                .collect();
            let facts = StreamFacts {
                read_at: Instant::now(),
                stream: found,
                consumers,
                subjects,
            };
            self.streams.insert(stream.to_owned(), facts);
        }
        self.streams.get(stream)
    }

    /// Whether some stream deletes messages that its consumers have settled. Such a stream does not
    /// show later whether it had a message.
    pub(super) fn any_removes_settled(&self) -> bool {
        let mut streams = self
            .streams
            .values()
            .filter_map(|facts| facts.stream.found());
        streams.any(|stream| !stream.config.keeps_what_is_settled())
    }
}

impl StreamFacts {
    /// Returns the value for the header [`EXPECTED_NEWEST`]: the sequence of the subject's newest
    /// message, or 0 if there is none. Returns `None` if the stream keeps a history, in which a
    /// copy replaces nothing. Fails if the copy could replace a newer value.
    async fn expected_newest(
        &self,
        reader: &StreamReader,
        stream: &str,
        original: &Summary,
        message: &OperationMessage,
    ) -> Result<Option<u64>, BucketConflict> {
        let config = match &self.stream {
            FetchResult::Found(found) => &found.config,
            FetchResult::Unseen(why) => {
                return Err(BucketConflict::uncertain(format!(
                    "it may replace a newer message, since stream {} cannot be read: {why}",
                    on_one_line(stream)
                )));
            }
            FetchResult::Missing | FetchResult::NotAsked => return Ok(None),
        };
        if !keeps_current_values(config) {
            return Ok(None);
        }
        let keeps = format!(
            "stream {stream} keeps only {} of each subject",
            config.max_msgs_per_subject
        );
        let returns_to_source =
            original.stream.as_deref() == Some(stream) && original.subject == message.subject;
        // In this case the original is still the newest message, unless it was replaced or deleted.
        let must_be_there = returns_to_source && config.keeps_what_is_settled();
        let is_stored_name = |transform| returns_to_source && !lacks_partition(original, transform);
        if !config.own_transform().is_none_or(is_stored_name) {
            return Err(BucketConflict::uncertain(format!(
                "{keeps} and renames subjects, so its newest message is not known"
            )));
        }
        match reader.last(&message.subject).await {
            Ok(last) if is_original(&last, original) || is_earlier_copy(&last, message) => {
                Ok(Some(last.sequence))
            }
            Ok(last)
                if must_be_there
                    || original
                        .stored_at
                        .is_none_or(|stored_at| last.stored_at >= stored_at) =>
            {
                Err(BucketConflict::outdated(format!(
                    "{keeps}, and the newest one is message {}: this one would replace it",
                    last.sequence
                )))
            }
            Ok(last) => Ok(Some(last.sequence)),
            Err(ApiError::MessageNotFound) if must_be_there => {
                Err(BucketConflict::outdated(format!(
                    "{keeps}, and this message was deleted there or has expired: a redrive would bring it back"
                )))
            }
            Err(ApiError::MessageNotFound) => Ok(Some(0)),
            Err(error) => Err(BucketConflict::uncertain(format!(
                "{keeps}, and the newest one cannot be read: {error}"
            ))),
        }
    }
}

/// Whether the stream mirrors or sources the messages of `other` unchanged.
fn replicates(config: &StreamConfig, other: &str) -> bool {
    let mut feeds = config.mirror.iter().chain(&config.sources);
    feeds.any(|feed| {
        feed.name == other && feed.external.is_none() && feed.subject_transforms.is_empty()
    })
}

/// Whether the letter's subject lacks the partition number that the stream's transform prepends.
/// The durable of a partition records subjects as they were published.
fn lacks_partition(original: &Summary, transform: SubjectTransform<'_>) -> bool {
    let durable = original.consumer.as_deref().unwrap_or_default();
    let Some(partition) = super::partition_of_durable(durable) else {
        return false;
    };
    transform.only_adds_partition()
        && partition_of(&original.subject) != Some(partition)
        && SubjectPattern::parse(transform.source).is_ok_and(|from| from.matches(&original.subject))
}

/// Whether the newest message is still the original.
fn is_original(last: &StreamMessage, original: &Summary) -> bool {
    original.stream_sequence == Some(last.sequence) && original.stored_at == Some(last.stored_at)
}

/// Whether the newest message comes from an earlier redrive of the same dead letter.
fn is_earlier_copy(last: &StreamMessage, message: &OperationMessage) -> bool {
    let is_same = |name| {
        message
            .headers
            .get(name)
            .is_some_and(|value| last.headers.get(name) == Some(value))
    };
    is_same(MESSAGE_ID) && is_same(COUNT_HEADER)
}

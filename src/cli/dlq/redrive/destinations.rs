//! Decides which stream has to confirm a message, and whether the message may go there.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

use super::message::{COUNT, MESSAGE_ID, Plan};
use crate::base::subject::{SubjectPattern, partition_of};
use crate::cli::dlq::print::visible;
use crate::cli::message::Message;
use crate::dead_letter::Summary;
use crate::jetstream::api::{ConsumerInfo, StreamInfo, SubjectTransform};
use crate::jetstream::preflight::{Seen, forgets, refuses};
use crate::nats::{
    ApiError, Connection, FactsReader, StreamMessage, StreamReader, stream_configuration,
};

/// jetsink reads a stream and its consumers again after this time, since they can change.
const FRESH: Duration = Duration::from_secs(5);
/// A stream that keeps at most this many messages of each subject stores current values, not a history. A key-value bucket keeps
/// at most 64.
const FEW: i64 = 64;
/// The advice where a message must not become the newest one of its subject.
const INSTEAD: &str = "--through-pipeline writes it into the sink and publishes nothing, --overwrite publishes it all the same";
const EXPECTED_NEWEST: &str = "Nats-Expected-Last-Subject-Sequence";

/// What is known about the streams.
#[derive(Debug)]
pub(super) struct Destinations {
    connection: Connection,
    reader: FactsReader,
    seen: BTreeMap<String, Sight>,
    /// Whether the server may be asked which stream captures a subject.
    is_told: bool,
}

#[derive(Debug)]
struct Sight {
    at: Instant,
    stream: Seen<StreamInfo>,
    consumers: Seen<Vec<ConsumerInfo>>,
    subjects: Vec<SubjectPattern>,
    /// Messages and bytes that jetsink has sent to the stream since then.
    sent: [u64; 2],
}

/// A message that may be sent.
#[derive(Debug)]
pub(super) struct Addressed {
    pub(super) message: Message,
    /// The stream that must confirm it; `None` for any. jetsink compares the PubAck, and sends no `Nats-Expected-Stream`: a stream
    /// that captures a `republish` would drop the message.
    pub(super) stream: Option<String>,
}

/// Which stream captures a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Captured {
    By(String),
    /// No stream of this account captures it. A stream of another account may, through an import.
    ByNone,
    Unknown,
}

impl Destinations {
    pub(super) fn new(connection: &Connection, patience: Duration) -> Self {
        let reader = FactsReader::new(connection, patience);
        Self {
            connection: connection.clone(),
            reader,
            seen: BTreeMap::new(),
            is_told: true,
        }
    }

    /// Whether there is no stream of this name.
    pub(super) async fn is_missing(&mut self, stream: &str) -> bool {
        self.look(stream)
            .await
            .is_some_and(|sight| matches!(sight.stream, Seen::Missing))
    }

    /// The stream that captures a subject.
    pub(super) async fn of(&mut self, subject: &str) -> Captured {
        let captures = |sight: &Sight| {
            sight
                .subjects
                .iter()
                .any(|pattern| pattern.matches(subject))
        };
        if let Some((name, _)) = self.seen.iter().find(|(_, sight)| captures(sight)) {
            return Captured::By(name.clone());
        }
        if !self.is_told {
            return Captured::Unknown;
        }
        let Seen::Found(streams) = self.reader.capturing(subject).await else {
            self.is_told = false;
            return Captured::Unknown;
        };
        streams
            .into_iter()
            .next()
            .map_or(Captured::ByNone, Captured::By)
    }

    /// The stream that a message would go to, as far as its dead letter tells.
    pub(super) async fn expected(
        &mut self,
        original: &Summary,
        subject: &str,
        plan: &Plan,
    ) -> Option<String> {
        let captured = self.of(subject).await;
        self.stream_for(original, subject, &captured, plan)
            .await
            .ok()
            .flatten()
    }

    /// Finds the stream that must store the message, or says why it must not be sent.
    pub(super) async fn check(
        &mut self,
        original: &Summary,
        mut message: Message,
        plan: &Plan,
    ) -> Result<Addressed, String> {
        let captured = self.of(&message.subject).await;
        let Some(stream) = self
            .stream_for(original, &message.subject, &captured, plan)
            .await?
        else {
            return Ok(Addressed {
                message,
                stream: None,
            });
        };
        let reader = StreamReader::new(&self.connection, &stream);
        let Some(sight) = self.look(&stream).await else {
            return Ok(Addressed {
                message,
                stream: Some(stream),
            });
        };
        let is_captured = sight
            .subjects
            .iter()
            .any(|pattern| pattern.matches(&message.subject));
        if captured == Captured::Unknown && !is_captured && !matches!(sight.stream, Seen::Unseen(_))
        {
            let (own, shown) = (visible(&stream), visible(&message.subject));
            return Err(format!(
                "stream {own} does not capture {shown}; give one of its subjects by --to"
            ));
        }
        if let Some(found) = sight.stream.found()
            && let Some(why) = refuses(
                found,
                &sight.consumers,
                &message.subject,
                message.wire_bytes(),
            )
        {
            return Err(format!("{}: {why}", visible(&message.subject)));
        }
        let newest = if plan.overwrite {
            None
        } else {
            sight.pushes_out(&stream, message.wire_bytes())?;
            sight.newest(&reader, &stream, original, &message).await?
        };
        // The server checks this too, since a newer message can arrive first.
        if let Some(newest) = newest
            && !self.republishes(&stream).await
            && !message.expect(EXPECTED_NEWEST, newest.to_string(), plan.max_payload)
        {
            return Err(format!(
                "it fills max_payload, so the server cannot be asked to check that it replaces no newer message; {INSTEAD}"
            ));
        }
        Ok(Addressed {
            message,
            stream: Some(stream),
        })
    }

    /// Whether the stream republishes its messages. They keep their conditions, so a stream that captures them would drop them.
    async fn republishes(&self, stream: &str) -> bool {
        let config = stream_configuration(&self.connection, stream).await;
        config.is_ok_and(|config| {
            config.is_some_and(|config| config.get("republish").is_some_and(Value::is_object))
        })
    }

    /// The stream that has to confirm: the one of the original, unless a stream or a subject is named.
    async fn stream_for(
        &mut self,
        original: &Summary,
        subject: &str,
        captured: &Captured,
        plan: &Plan,
    ) -> Result<Option<String>, String> {
        let stream = match (&plan.to_stream, &original.stream) {
            (Some(named), _) => named,
            (None, _) if *subject != original.subject => {
                return Ok(if let Captured::By(stream) = captured {
                    Some(stream.clone())
                } else {
                    None
                });
            }
            (None, Some(own)) => own,
            (None, None) => {
                return Err(
                    "it does not say which stream it is from; name the stream by --to-stream"
                        .into(),
                );
            }
        };
        let found = self
            .look(stream)
            .await
            .and_then(|sight| sight.stream.found());
        let other = if let Captured::By(other) = captured {
            Some(other).filter(|own| *own != stream)
        } else {
            None
        };
        let (shown, own) = (visible(subject), visible(stream));
        // If the stream renames subjects, the dead letter has the new name, and jetsink does not know the published one.
        if let Some(transform) = found.and_then(|found| found.config.own_transform())
            && *subject == original.subject
            && !lacks_partition(original, transform)
        {
            let (from, to) = (transform.source, transform.destination);
            let is_renamed = SubjectPattern::parse(from).is_ok_and(|from| from.matches(subject));
            if is_renamed || other.is_some() || *captured == Captured::ByNone {
                return Err(format!(
                    "stream {own} renames subjects ({from} to {to}), and {shown} is the new name; give the published subject by \
                     --to"
                ));
            }
        }
        let Some(other) = other else {
            return Ok(Some(stream.clone()));
        };
        // Whether the stream takes over the messages of the other one unchanged, as a mirror or from a source.
        let feeds = found
            .into_iter()
            .flat_map(|found| found.config.mirror.iter().chain(&found.config.sources));
        let is_fed = feeds.into_iter().any(|feed| {
            feed.name == *other && feed.external.is_none() && feed.subject_transforms.is_empty()
        });
        if is_fed {
            return Ok(Some(other.clone()));
        }
        Err(format!(
            "stream {other} captures {shown}, and the dead letter is from stream {own}; --to-stream {other} sends it there all the \
             same"
        ))
    }

    /// Why a stream that has confirmed a message did not keep it.
    pub(super) async fn forgets(&mut self, stream: &str, subject: &str) -> Option<String> {
        let sight = self.look(stream).await?;
        forgets(sight.stream.found()?, &sight.consumers, subject)
    }

    async fn look(&mut self, stream: &str) -> Option<&mut Sight> {
        if self
            .seen
            .get(stream)
            .is_none_or(|sight| sight.at.elapsed() >= FRESH)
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
            let sight = Sight {
                at: Instant::now(),
                stream: found,
                consumers,
                subjects,
                sent: [0; 2],
            };
            self.seen.insert(stream.to_owned(), sight);
        }
        self.seen.get_mut(stream)
    }

    /// Whether some stream deletes messages that its consumers have settled. Such a stream does not show
    /// later whether it had a message.
    pub(super) fn pass_on(&self) -> bool {
        let mut streams = self.seen.values().filter_map(|sight| sight.stream.found());
        streams.any(|stream| !stream.config.keeps_what_is_settled())
    }
}

impl Sight {
    /// Counts the message as sent. Fails if the stream is full and would remove an older message that may be unread.
    fn pushes_out(&mut self, stream: &str, bytes: usize) -> Result<(), String> {
        let Some(found) = self.stream.found() else {
            return Ok(());
        };
        if found.config.keeps_what_is_settled() || found.config.discard == "new" {
            return Ok(());
        }
        let [messages, size] = self.sent;
        self.sent = [
            messages + 1,
            size.saturating_add(u64::try_from(bytes).unwrap_or(u64::MAX)),
        ];
        let [messages, size] = self.sent;
        let [by_count, by_size] = found.fills();
        // The number of messages on the subject is not known; it is at most that of the stream.
        let of_subject = u64::try_from(found.config.max_msgs_per_subject)
            .ok()
            .filter(|limit| *limit > FEW.unsigned_abs());
        let of_subject = ("max_msgs_per_subject", of_subject, found.state.messages);
        for ((name, limit, stored), sent) in [
            (by_count, messages),
            (by_size, size),
            (of_subject, messages),
        ] {
            if limit.is_some_and(|limit| stored.saturating_add(sent) > limit) {
                return Err(format!(
                    "stream {stream} is full ({name}) and would remove an older message, read or not; {INSTEAD}"
                ));
            }
        }
        Ok(())
    }

    /// The sequence that the newest message of the subject must have when this one is stored, 0 for none. `None` where the stream
    /// keeps a history, so that nothing is replaced.
    ///
    /// # Errors
    /// Why this message must not become the newest one.
    async fn newest(
        &self,
        reader: &StreamReader,
        stream: &str,
        original: &Summary,
        message: &Message,
    ) -> Result<Option<u64>, String> {
        let config = match &self.stream {
            Seen::Found(found) => &found.config,
            Seen::Unseen(why) => {
                return Err(format!(
                    "it may replace a newer message, since stream {} cannot be read: {why}; {INSTEAD}",
                    visible(stream)
                ));
            }
            Seen::Missing | Seen::NotAsked => return Ok(None),
        };
        if !(1..=FEW).contains(&config.max_msgs_per_subject) {
            return Ok(None);
        }
        let keeps = format!(
            "stream {stream} keeps only {} of each subject",
            config.max_msgs_per_subject
        );
        let is_home =
            original.stream.as_deref() == Some(stream) && original.subject == message.subject;
        let must_be_there = is_home && config.keeps_what_is_settled();
        let is_stored_name = |transform| is_home && !lacks_partition(original, transform);
        if !config.own_transform().is_none_or(is_stored_name) {
            return Err(format!(
                "{keeps} and renames subjects, so its newest message is not known; {INSTEAD}"
            ));
        }
        match reader.last(&message.subject).await {
            Ok(last) if is_original(&last, original) || is_successor(&last, message) => {
                Ok(Some(last.sequence))
            }
            Ok(last)
                if must_be_there || original.stored_at.is_none_or(|own| last.stored_at >= own) =>
            {
                Err(format!(
                    "{keeps}, and the newest one is message {}: this one would replace it; {INSTEAD}",
                    last.sequence
                ))
            }
            Ok(last) => Ok(Some(last.sequence)),
            Err(ApiError::MessageNotFound) if must_be_there => Err(format!(
                "{keeps}, and this one was deleted there or has expired: it would come back; {INSTEAD}"
            )),
            Err(ApiError::MessageNotFound) => Ok(Some(0)),
            Err(error) => Err(format!(
                "{keeps}, and the newest one cannot be read: {error}; {INSTEAD}"
            )),
        }
    }
}

/// Whether the dead letter is from the durable of a partition, and so has its subject as it was
/// published.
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
fn is_successor(last: &StreamMessage, message: &Message) -> bool {
    let is_same = |name| {
        message
            .headers
            .get(name)
            .is_some_and(|own| last.headers.get(name) == Some(own))
    };
    is_same(MESSAGE_ID) && is_same(COUNT)
}

//! Finds the other durables that would get a message a second time.
//!
//! A redrive publishes a *copy* of a rejected message, its *original*. Every consumer with a
//! matching filter gets that copy. For a durable that gets the original too, the copy is a
//! *repeat*, unless it replaces a dead letter of that durable.

use std::collections::BTreeMap;

use jetsink_base::clock::Timestamp;
use jetsink_base::text::{counted, on_one_line};
use jetsink_dead_letter::Summary;
use jetsink_jetstream::api::{ConsumerInfo, nanoseconds};
use jetsink_jetstream::preflight::FetchResult;
use jetsink_nats::FactsReader;
use roaring::RoaringTreemap;

use super::destinations::CopyRoute;
use super::letter_index::{LetterIndex, identity};
use crate::audit::DurableStart;
use crate::dead_letters::DlqError;
use crate::dead_letters::selection::ChosenLetters;
use crate::dead_letters::session::DlqSession;

/// The most streams whose consumers are listed.
const MAX_STREAMS: usize = 4096;
/// The most durables of a stream that a warning names.
const MAX_NAMED_DURABLES: usize = 10;

/// The consumers of the streams that a redrive publishes to.
#[derive(Debug)]
pub(super) struct Audience {
    reader: FactsReader,
    /// By stream; `None` if its consumers cannot be listed.
    streams: BTreeMap<String, Option<Vec<ReceivingConsumer>>>,
    /// The letters that copies can replace. Any other letter stays, and its redrive would repeat the
    /// message.
    replaceable: ChosenLetters,
    /// Those letters; read when a copy first reaches another durable.
    letters: Option<LetterIndex>,
    has_warned_of_repeats: bool,
}

/// A consumer of a stream that gets copies. Both sets hold the stream sequences of originals.
#[derive(Debug)]
struct ReceivingConsumer {
    info: ConsumerInfo,
    /// The originals whose copies are repeats for the consumer.
    repeated: RoaringTreemap,
    /// The originals that the consumer has rejected too, so that their copies are its retries.
    retried: RoaringTreemap,
}

/// A durable for which a copy is a repeat.
#[derive(Debug)]
pub(super) struct Repeat {
    pub(super) stream: String,
    pub(super) durable: String,
}

impl Audience {
    pub(super) fn new(session: &DlqSession, replaceable: ChosenLetters) -> Self {
        Self {
            reader: FactsReader::new(&session.connection, session.request_timeout),
            streams: BTreeMap::new(),
            replaceable,
            letters: None,
            has_warned_of_repeats: false,
        }
    }

    /// Forgets what was read for the operator's question, since the answer can take any time.
    pub(super) fn forget(&mut self) {
        self.streams.clear();
        self.letters = None;
    }

    /// Returns the consumers of a stream, or none if they cannot be listed.
    pub(super) async fn consumers(
        &mut self,
        session: &DlqSession,
        stream: &str,
    ) -> impl Iterator<Item = &ConsumerInfo> {
        self.list(session, stream).await;
        let receivers = self.streams.get(stream).into_iter().flatten().flatten();
        receivers.map(|receiver| &receiver.info)
    }

    /// Notes who gets the copy for a dead letter, and returns those for whom it is a repeat.
    pub(super) async fn add(
        &mut self,
        session: &mut DlqSession,
        letter: &Summary,
        route: &CopyRoute,
    ) -> Result<Vec<Repeat>, DlqError> {
        let mut repeats = Vec::new();
        for stream in &route.streams {
            self.list(session, stream).await;
            let receivers = self.streams.get_mut(stream).into_iter().flatten().flatten();
            let others = receivers
                .filter(|receiver| gets_both(&receiver.info, stream, letter, &route.subject));
            for receiver in Vec::from_iter(others) {
                if self.letters.is_none() {
                    self.letters =
                        Some(Box::pin(LetterIndex::read(&self.replaceable, session)).await?);
                }
                let durable = &receiver.info.name;
                let letters = self.letters.as_ref();
                if letters.is_some_and(|letters| letters.has(stream, durable, letter)) {
                    receiver.retried.extend(letter.stream_sequence);
                } else {
                    receiver.repeated.extend(letter.stream_sequence);
                    repeats.push(Repeat {
                        stream: stream.clone(),
                        durable: durable.clone(),
                    });
                }
            }
        }
        Ok(repeats)
    }

    /// Whether `--load-again` has given the letter's durable the original again since the rejection.
    pub(super) async fn was_loaded_again(
        &mut self,
        session: &DlqSession,
        letter: &Summary,
    ) -> bool {
        let stream = letter.stream.as_deref().unwrap_or_default();
        self.list(session, stream).await;
        let durable = self.receiver(stream, letter);
        durable.is_some_and(|durable| is_in_later_load(&durable.info, letter))
    }

    /// Whether a copy may be the retry of another durable than that of its letter.
    pub(super) fn may_retry_others(&self) -> bool {
        // A copy of a copy also retries the first original, whose sequence is not noted here.
        let has_others = |receivers: &Vec<ReceivingConsumer>| {
            let mut receivers = receivers.iter();
            receivers.any(|receiver| !(receiver.retried.is_empty() && receiver.repeated.is_empty()))
        };
        self.streams
            .values()
            .any(|receivers| receivers.as_ref().is_none_or(has_others))
    }

    /// Whether the letter's durable gets a copy of its original for the letter of another durable.
    pub(super) fn retries(&self, letter: &Summary) -> bool {
        let stream = letter.stream.as_deref().unwrap_or_default();
        self.receiver(stream, letter)
            .zip(letter.stream_sequence)
            .is_some_and(|(receiver, sequence)| receiver.retried.contains(sequence))
    }

    /// Whether a durable can have missed copies of this redrive, since it was created later.
    pub(super) fn was_created_during_redrive(&self, stream: &str, durable: &ConsumerInfo) -> bool {
        let receivers = self.streams.get(stream).and_then(Option::as_ref);
        let is_same = |receiver: &ReceivingConsumer| {
            receiver.info.name == durable.name && receiver.info.created == durable.created
        };
        receivers.is_some_and(|receivers| !receivers.iter().any(is_same))
    }

    /// Names, once, the durables that copies are repeats for. `consequence` ends each sentence.
    pub(super) fn warn_of_repeats(&mut self, session: &DlqSession, consequence: &str) {
        if std::mem::replace(&mut self.has_warned_of_repeats, true) {
            return;
        }
        for (stream, receivers) in &self.streams {
            let repeating = receivers.iter().flatten();
            let repeating = repeating.filter(|receiver| !receiver.repeated.is_empty());
            for receiver in repeating.take(MAX_NAMED_DURABLES) {
                let warning = repeat_warning(session, stream, receiver);
                session
                    .reporter
                    .warn(&on_one_line(&(warning + consequence)));
            }
        }
    }

    /// Returns a reason why the letter's durable may have missed the copy that an earlier redrive
    /// stored at `copied_at`, perhaps for another pipeline's letter.
    pub(super) fn doubts_earlier_copy(
        &self,
        session: &DlqSession,
        letter: &Summary,
        stream: &str,
        copied_at: Timestamp,
    ) -> Option<&'static str> {
        let receivers = self.streams.get(stream).and_then(Option::as_ref);
        let durable = self.receiver(stream, letter);
        if durable.is_some_and(|durable| nanoseconds(&durable.info.created) > copied_at.0) {
            return Some("its durable was created after that");
        }
        let is_only_consumer =
            durable.is_some() && receivers.is_some_and(|receivers| receivers.len() == 1);
        let pipeline = session.pipelines.of_letter(letter).ok();
        let can_skip =
            pipeline.is_some_and(|(_, pipeline)| pipeline.settings().gate.transform.can_skip());
        (can_skip && !is_only_consumer)
            .then_some("the keep condition of its pipeline may have skipped that copy")
    }

    /// The letter's durable among the consumers of this stream.
    fn receiver(&self, stream: &str, letter: &Summary) -> Option<&ReceivingConsumer> {
        let mut receivers = self.streams.get(stream)?.iter().flatten();
        receivers.find(|receiver| Some(&receiver.info.name) == letter.consumer.as_ref())
    }

    /// Lists the consumers of a stream once. Warns if that fails.
    async fn list(&mut self, session: &DlqSession, stream: &str) {
        if self.streams.contains_key(stream) || self.streams.len() >= MAX_STREAMS {
            return;
        }
        let consumers = match self.reader.consumers(stream).await {
            FetchResult::Found(consumers) => Some(consumers),
            FetchResult::Missing | FetchResult::NotAsked => Some(Vec::new()),
            FetchResult::Unseen(_) => {
                session.reporter.warn(&on_one_line(&format!(
                    "the consumers of stream {stream} cannot be listed, so others may get the redriven messages a second time"
                )));
                None
            }
        };
        let receiver = |info| ReceivingConsumer {
            info,
            repeated: RoaringTreemap::new(),
            retried: RoaringTreemap::new(),
        };
        let receivers = consumers.map(|all| all.into_iter().map(receiver).collect());
        self.streams.insert(stream.to_owned(), receivers);
    }
}

/// Whether a consumer of `stream` is another durable than the letter's, and gets both its original
/// and a copy with this subject.
fn gets_both(consumer: &ConsumerInfo, stream: &str, letter: &Summary, subject: &str) -> bool {
    let config = &consumer.config;
    let is_source = letter.stream.as_deref() == Some(stream);
    let is_own = if is_source {
        // A letter that names no durable can be from any of them.
        letter
            .consumer
            .as_ref()
            .is_none_or(|own| *own == consumer.name)
    } else {
        // The server's own durable, through which the letter's stream reads this one.
        config.ack_policy == "flow_control"
    };
    if is_own || config.durable_name.is_empty() {
        return false;
    }
    // The message returns to its partition, where the partitions of other pipelines get it too.
    let partition = letter.consumer.as_deref();
    let partition = partition.and_then(super::partition_of_durable);
    let delivers = |subject: &str| {
        config.delivers(subject)
            || partition.is_some_and(|partition| config.delivers(&format!("{partition}.{subject}")))
    };
    let starts_later = identity(letter)
        .is_some_and(|original| is_source && DurableStart::is_after(consumer, original));
    delivers(subject) && delivers(&letter.subject) && !starts_later
}

fn is_in_later_load(durable: &ConsumerInfo, letter: &Summary) -> bool {
    let loaded_at = Timestamp(nanoseconds(&durable.created));
    durable.load_end().is_some()
        && letter.failed_at.is_some_and(|time| time < loaded_at)
        && identity(letter).is_some_and(|original| !DurableStart::is_after(durable, original))
}

fn repeat_warning(session: &DlqSession, stream: &str, receiver: &ReceivingConsumer) -> String {
    let durable = &receiver.info.name;
    let pipeline = session.pipelines.of_durable(stream, durable);
    let who = match pipeline.and_then(|pipeline| pipeline.name.as_ref()) {
        Some(name) => format!("pipeline {name}"),
        None => format!("durable {durable}"),
    };
    let can_skip = pipeline.is_some_and(|pipeline| pipeline.settings().gate.transform.can_skip());
    let exception = if can_skip {
        ", unless its keep condition skips them"
    } else {
        ""
    };
    let messages = counted(receiver.repeated.len(), "message");
    format!("with these copies, {who} gets {messages} a second time{exception}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn consumer(changes: &Value) -> ConsumerInfo {
        let mut config = json!({ "durable_name": "other", "deliver_policy": "all" });
        let fields = config.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        let position = json!({ "consumer_seq": 1, "stream_seq": 9 });
        serde_json::from_value(json!({
            "name": config["durable_name"], "stream_name": "S", "created": "2026-01-01T00:00:00Z",
            "config": config, "delivered": position, "ack_floor": position,
        }))
        .unwrap()
    }

    #[test]
    fn only_another_durable_whose_filter_and_start_cover_both_messages_counts() {
        let letter = Summary {
            stream: Some("S".into()),
            consumer: Some("own".into()),
            subject: "a.new".into(),
            stream_sequence: Some(7),
            stored_at: Some(Timestamp(1)),
            ..Summary::default()
        };
        let from = |first| json!({ "deliver_policy": "by_start_sequence", "opt_start_seq": first });
        for (changes, subject, expected) in [
            (json!({}), "a.new", true),
            (json!({}), "a.retry", true),
            (json!({ "durable_name": "own" }), "a.new", false),
            (json!({ "durable_name": "" }), "a.new", false),
            (json!({ "filter_subject": "a.new" }), "a.retry", false),
            (json!({ "filter_subject": "a.retry" }), "a.retry", false),
            (from(7), "a.new", true),
            (from(8), "a.new", false),
            (json!({ "deliver_policy": "new" }), "a.new", false),
            (
                json!({ "deliver_policy": "last_per_subject" }),
                "a.new",
                true,
            ),
        ] {
            let found = gets_both(&consumer(&changes), "S", &letter, subject);
            assert_eq!(found, expected, "{changes} {subject}");
        }
    }
}

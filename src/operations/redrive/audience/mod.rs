//! Finds the other durables that would get a message a second time.
//!
//! A redrive publishes a *copy* of a rejected message, its *original*. Every consumer with a
//! matching filter gets that copy. For a durable that gets the original too, the copy is a
//! *repeat*, unless it replaces a dead letter of that durable.

mod reach;
mod warnings;

use std::collections::BTreeMap;

use jetsink_base::clock::Timestamp;
use jetsink_dead_letter::Summary;
use jetsink_jetstream::api::{ConsumerInfo, nanoseconds};
use jetsink_jetstream::preflight::FetchResult;
use jetsink_nats::FactsReader;
use roaring::RoaringTreemap;

use self::reach::{gets_both, is_in_later_load};
use super::destinations::CopyRoute;
use super::letter_index::LetterIndex;
use crate::dead_letters::DlqError;
use crate::dead_letters::selection::ChosenLetters;
use crate::dead_letters::session::DlqSession;

/// The most streams whose consumers are listed.
const MAX_STREAMS: usize = 4096;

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
    pub(super) async fn consumers(&mut self, stream: &str) -> impl Iterator<Item = &ConsumerInfo> {
        self.list(stream).await;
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
            self.list(stream).await;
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

    /// The first stream of the route whose consumers cannot be listed. Call [`add`](Self::add) before.
    pub(super) fn unlisted<'a>(&self, route: &'a CopyRoute) -> Option<&'a String> {
        let mut streams = route.streams.iter();
        streams.find(|stream| self.streams.get(*stream).is_none_or(Option::is_none))
    }

    /// Whether `--load-again` has given the letter's durable the original again since the rejection.
    pub(super) async fn was_loaded_again(&mut self, letter: &Summary) -> bool {
        let stream = letter.stream.as_deref().unwrap_or_default();
        self.list(stream).await;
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

    /// Lists the consumers of a stream once.
    async fn list(&mut self, stream: &str) {
        if self.streams.contains_key(stream) || self.streams.len() >= MAX_STREAMS {
            return;
        }
        let consumers = match self.reader.consumers(stream).await {
            FetchResult::Found(consumers) => Some(consumers),
            FetchResult::Missing | FetchResult::NotAsked => Some(Vec::new()),
            FetchResult::Unseen(_) => None,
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

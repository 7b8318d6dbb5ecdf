//! The dead-letter stream.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{
    BoxFuture, DeadLetterError, DeadLetterPublisher, PublishReceipt, Rejection,
};
use jetsink_doubles::Step;
use jetsink_message::envelope::{Envelope, Identity};
use tokio::time::Instant;

use super::{ConnectionId, ModelServer, State};

/// Deadline of one confirmation.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the stream remembers message ids.
const DEDUP_WINDOW: Duration = Duration::from_secs(120);

/// What the dead-letter stream does with a publish.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DeadLetterConduct {
    /// Stores and confirms.
    #[default]
    Works,
    /// There is no such stream.
    Missing,
    /// The stream is full and refuses what is new.
    Full,
    /// The stream is nearly full, and refuses dead letters of messages that are larger than this.
    FullAbove(usize),
    /// The stream neither stores nor answers.
    Silent,
    /// The stream stores the dead letter, and its response is lost.
    AnswerLost,
}

impl DeadLetterConduct {
    /// How the stream treats the dead letter of this message.
    fn towards(self, envelope: &Envelope) -> Self {
        let fits = matches!(self, Self::FullAbove(weight) if envelope.weight() <= weight);
        if fits { Self::Works } else { self }
    }
}

/// A stored dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeadLetter {
    /// The message.
    pub(crate) identity: Identity,
    /// The reason code of the dead letter.
    pub(crate) reason: ReasonCode,
    /// How often the message had been delivered.
    pub(crate) delivery_count: u64,
}

#[derive(Debug, Default)]
pub(super) struct DeadLetterStream {
    pub(super) conduct: DeadLetterConduct,
    pub(super) letters: Vec<DeadLetter>,
    /// How often a dead letter was published, also if the stream refused it.
    pub(super) tries: u64,
    ids: HashMap<Identity, (Instant, NonZeroU64)>,
}

impl DeadLetterStream {
    /// Stores a dead letter, unless its message id is known. Returns its sequence, and whether the id was known.
    fn store(&mut self, letter: DeadLetter, now: Instant) -> (NonZeroU64, bool) {
        if let Some((at, sequence)) = self.ids.get(&letter.identity)
            && now < *at + DEDUP_WINDOW
        {
            return (*sequence, true);
        }
        let sequence = NonZeroU64::MIN.saturating_add(self.letters.len() as u64);
        self.ids.insert(letter.identity, (now, sequence));
        self.letters.push(letter);
        (sequence, false)
    }
}

#[derive(Debug)]
pub(super) struct ModelPublisher {
    server: ModelServer,
    id: ConnectionId,
}

impl ModelPublisher {
    pub(super) const fn new(server: ModelServer, id: ConnectionId) -> Self {
        Self { server, id }
    }

    async fn confirmed(
        &self,
        envelope: &Envelope,
        rejection: &Rejection,
    ) -> Result<PublishReceipt, DeadLetterError> {
        if !self.server.await_connection(self.id, PUBLISH_TIMEOUT).await {
            return Err(DeadLetterError::Unconfirmed);
        }
        let letter = DeadLetter {
            identity: envelope.identity(),
            reason: rejection.reason,
            delivery_count: envelope.delivery_count,
        };
        let (conduct, latency) = self.server.without_waking(|state, _| {
            state.dead_letters.tries += 1;
            (
                state.dead_letters.conduct.towards(envelope),
                state.network.settlement_latency,
            )
        });
        match conduct {
            DeadLetterConduct::Works => {
                let cuts = self.server.cuts(self.id);
                let (sequence, duplicate) = self
                    .server
                    .with(|state, now| state.store_dead_letter(letter, now));
                tokio::time::sleep(latency * 2).await;
                if self.server.cuts(self.id) != cuts {
                    return Err(DeadLetterError::Unconfirmed);
                }
                Ok(PublishReceipt {
                    stream: "DLQ".into(),
                    sequence,
                    duplicate,
                })
            }
            DeadLetterConduct::Missing => Err(DeadLetterError::Unavailable("no responders".into())),
            DeadLetterConduct::Full | DeadLetterConduct::FullAbove(_) => {
                Err(DeadLetterError::Refused("maximum bytes exceeded".into()))
            }
            DeadLetterConduct::Silent => {
                tokio::time::sleep(PUBLISH_TIMEOUT).await;
                Err(DeadLetterError::Unconfirmed)
            }
            DeadLetterConduct::AnswerLost => {
                self.server
                    .with(|state, now| state.store_dead_letter(letter, now));
                tokio::time::sleep(PUBLISH_TIMEOUT).await;
                Err(DeadLetterError::Unconfirmed)
            }
        }
    }
}

impl DeadLetterPublisher for ModelPublisher {
    fn publish<'a>(
        &'a self,
        envelope: &'a Envelope,
        rejection: &'a Rejection,
        _had_unclear_try: bool,
        _failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>> {
        Box::pin(self.confirmed(envelope, rejection))
    }
}

impl State {
    fn store_dead_letter(&mut self, letter: DeadLetter, now: Instant) -> (NonZeroU64, bool) {
        let step = Step::DeadLettered {
            identity: letter.identity,
            reason: letter.reason,
        };
        let (sequence, duplicate) = self.dead_letters.store(letter, now);
        if !duplicate {
            self.journal.write_at(now, step);
        }
        (sequence, duplicate)
    }
}

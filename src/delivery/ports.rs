//! The ports: the traits by which the states of a delivery and the runner reach the outside.

use std::fmt;
use std::num::NonZeroU64;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QUIET_POLL_INTERVAL;
use jetsink_base::clock::Timestamp;
use jetsink_disposition::{Fault, LeftBehind};
use jetsink_message::envelope::{Envelope, Identity, Incarnation, SharedMetadata};
use jetsink_message::record::{Content, Record};

use super::abilities::{Memory, NoMemory, Rehearsal};
use super::batch::{WriteBatch, WriteReport};
use super::notices::SinkNotice;
use super::received::Received;
use super::rejected::Rejection;
use super::settlement::{Lease, Settlement};
use super::turn::Turn;

/// A boxed future. It costs one allocation for each batch, not for each message.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// How much more jetsink can receive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// Messages.
    pub messages: usize,
    /// Bytes of payload, headers and subject.
    pub bytes: usize,
}

/// Where deliveries come from.
pub trait Source: Send {
    /// Waits for deliveries, and returns those that have arrived. `budget` is what jetsink can take
    /// besides everything in memory; the source itself subtracts what open pulls can still bring.
    /// With an empty budget the source sends no pull, but it still returns what open pulls bring.
    /// An empty result means that nothing is there now, or that the last open pull has just ended.
    ///
    /// Cancel-safe: a dropped future loses no delivery.
    fn pull(&mut self, budget: Budget) -> BoxFuture<'_, Result<Vec<Received>, SourceError>>;

    /// How many pulls are open. With 0 the server can send nothing more.
    fn open_pulls(&self) -> usize;

    /// Ends the open pulls, if the source can, at the next call of [`pull`](Self::pull). Otherwise
    /// they would take messages that other daemons could write. A message on its way comes again
    /// after the ack wait.
    fn withdraw(&mut self) {}

    /// Limits how long the next pulls stay open. `None`: as long as the settings say.
    fn limit_expiry(&mut self, _limit: Option<Duration>) {}

    /// Tells the source that jetsink stops and sends no more pulls. The source can then close the
    /// open ones as soon as the durable is idle. It logs a delivery that this may have cost.
    fn close_when_idle(&mut self) {}

    /// Tells the source that jetsink stops and its last pull has ended. Then acks no longer wait
    /// for redeliveries.
    fn finish(&mut self) {}

    /// For a pinned durable: whether this daemon stays the pinned one while it pulls nothing. It
    /// stays while it works, but not during a hold, since another daemon can perhaps write.
    fn stay_pinned(&mut self, _stays: bool) {}

    /// Whether the durable is pinned, and this daemon does not have the pin.
    fn is_standing_by(&self) -> bool {
        false
    }

    /// Whether the source pulls nothing on purpose, because it searches the stream for malformed
    /// messages.
    fn is_searching(&self) -> bool {
        false
    }

    /// Gives up the pin, if this daemon has it. Called last at a graceful stop.
    fn unpin(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The messages that a client left unsettled when it ended, since the last call.
    fn take_left_behind(&mut self) -> Option<LeftBehind> {
        None
    }

    /// The deliveries that have arrived and that [`pull`](Self::pull) has not returned yet. The
    /// loop takes them when the source has ended for good, since the stream perhaps no longer has
    /// these messages.
    fn take_rest(&mut self) -> Vec<Received> {
        Vec::new()
    }
}

/// Why a pull failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SourceError {
    /// The next pull can succeed. The source itself waits before it.
    #[error("pulling does not work now: {detail}")]
    Again {
        /// What the server said.
        detail: String,
    },
    /// The stream or the durable is gone, or is another one of the same name.
    #[error("the stream or its durable is gone: {detail}")]
    Gone {
        /// What was found.
        detail: String,
    },
    /// The connection is dead and will not come back by itself.
    #[error("the connection is dead: {detail}")]
    Disconnected {
        /// What was seen.
        detail: String,
    },
    /// The durable is the same one, but its configuration has changed since it was bound. It must
    /// be bound again.
    #[error("{detail}")]
    Changed {
        /// What is different.
        detail: String,
    },
    /// The server refuses what the configuration asks for.
    #[error("the server refuses: {detail}")]
    Refused {
        /// What it refuses, and what to change.
        detail: String,
    },
}

/// The state of the durable, as the server reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerFacts {
    /// Tells this durable from others of the same name.
    pub incarnation: Incarnation,
    /// Pulls for messages that wait at the server, including those of this process.
    pub waiting_pulls: usize,
    /// Deliveries not settled.
    pub ack_pending: usize,
    /// Messages not delivered yet.
    pub pending: u64,
    /// Deliveries not settled that were delivered more than once.
    pub redelivered: usize,
    /// Everything up to this stream sequence is settled.
    pub ack_floor: u64,
    /// The highest stream sequence delivered.
    pub delivered: u64,
    /// The consumer sequence of the last delivery, to any client.
    pub last_delivery: u64,
    /// The durable delivers nothing now: it is paused, or its replay policy waits for the original
    /// time of the next message.
    pub paused: bool,
}

/// Whether a stream still has a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The stream has the message.
    Stored,
    /// The stream has removed the message.
    Removed,
    /// The server did not respond, or does not allow the question.
    Unknown,
}

/// Reads the state of the durable and its stream.
pub trait ConsumerWatch: Send + Sync {
    /// Asks the server (CONSUMER.INFO), with a deadline.
    fn facts(&self) -> BoxFuture<'_, Result<ConsumerFacts, SourceError>>;

    /// Asks the server whether the stream still has each of these messages, with a deadline. The
    /// result has the order of `messages`.
    fn presence(&self, messages: Vec<Identity>) -> BoxFuture<'_, Vec<Presence>>;

    /// Returns those of the redriven `copies` that the durable skips, because it gets an equal original.
    fn repeats(&self, _copies: Vec<Envelope>) -> BoxFuture<'_, Vec<Identity>> {
        Box::pin(std::future::ready(Vec::new()))
    }
}

/// The checks before the sink: pure and synchronous, no I/O, no clock.
pub trait Gate: Send + Sync {
    /// Judges one message. The record keeps its parsed payload, so that the sink need not parse it
    /// again.
    fn check_record(&self, record: &Record) -> Judgement;

    /// As [`check_record`](Self::check_record), for an envelope.
    fn judge(&self, envelope: &Envelope) -> Judgement {
        self.check_record(&Record::new(envelope.clone()))
    }

    /// Encrypts a message without any other stage: one that is rejected, or that passed the stages
    /// before a rule covered it. `None`: no rule covers it. The content has no payload if the
    /// message has an empty payload or none.
    ///
    /// # Errors
    /// The payload must be encrypted, and that has failed.
    fn encrypt(&self, _envelope: &Envelope) -> Result<Option<Content>, Box<Rejection>> {
        Ok(None)
    }

    /// Whether a transform hides values in the payload of this message. A dead letter without the
    /// payload then has no hash of it, which would confirm a guess of those values.
    fn hides_in_body(&self, _envelope: &Envelope) -> bool {
        false
    }

    /// Whether a stage is so slow (a public-key signature) that batches belong on the blocking
    /// pool.
    fn is_heavy(&self) -> bool {
        false
    }
}

/// The result of the checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    /// Whether jetsink writes the message.
    pub verdict: Verdict,
    /// The metadata of the message, as far as it could be read.
    pub metadata: SharedMetadata,
    /// What the transform does with the message, unless it is rejected.
    pub effect: Effect,
}

/// What transform and encryption do with a message that has passed the checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    /// The sink gets the message as it came.
    #[default]
    Unchanged,
    /// The sink gets this content. A dead letter gets the original.
    Changed(Box<Content>),
    /// The message is acknowledged and not stored.
    Skipped,
}

/// Whether jetsink writes a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every check passed.
    Permitted,
    /// Every check passed except the policy, which only warns (`pre_sink_policy.mode`).
    PermittedWithWarning(Box<Rejection>),
    /// One check rejected the message.
    Rejected(Rejection),
}

impl From<Verdict> for Judgement {
    /// The result for a message without metadata.
    fn from(verdict: Verdict) -> Self {
        Self {
            verdict,
            metadata: SharedMetadata::NONE,
            effect: Effect::Unchanged,
        }
    }
}

/// What a sink can take in one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SinkLimits {
    /// Records.
    pub max_records: usize,
    /// Bytes of envelopes.
    pub max_bytes: usize,
}

impl SinkLimits {
    /// The limits that suit most sinks.
    pub const USUAL: Self = Self {
        max_records: 10_000,
        max_bytes: 256 << 20,
    };
}

/// What a sink does with a message that is delivered twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// One record.
    EffectivelyOnce,
    /// One record, if no two daemons write the message at the same time. So jetsink writes it only
    /// while the server certainly gives it to no other daemon
    /// (docs/reference/delivery.md#ownership).
    OnceWithOneWriter,
    /// One record or more.
    AtLeastOnce,
}

/// Where jetsink stores records.
pub trait Sink: Send + Sync {
    /// What the open sink is like. jetsink asks again for each write.
    fn profile(&self) -> SinkProfile;

    /// Encodes the records, awaits `turn`, stores them, and reports each one. A record without a
    /// report counts as transient. *Stored* means that a power cut right after the return loses
    /// nothing. jetsink can write several batches at once. It can also drop a write before the
    /// write ends. Then the result is unknown, and jetsink writes the records again. With
    /// [`Guarantee::OnceWithOneWriter`] it only does so when another daemon can get the messages.
    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport>;

    /// Checks whether the destination can be reached. A probe sends no message, and is never
    /// evidence against one. If it cannot tell, it must pass: jetsink writes nothing while probes
    /// fail, and tests the destination with real messages when they pass.
    ///
    /// # Errors
    /// The sink still fails.
    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// A hash of the key within which the record must keep its order, if it has one. jetsink asks
    /// only if the sink's facts have a `key_order`, and then writes no record while
    /// an older one of its key waits. Within one write the sink itself must report no record as
    /// stored behind a failed one of the same key.
    fn order_key(&self, _record: &Record) -> Option<u64> {
        None
    }

    /// What the sink has noticed since the last call. jetsink asks after each bind, every second,
    /// and at the end, and turns the notices into warnings. The method must not block.
    fn take_notices(&self) -> Vec<SinkNotice> {
        Vec::new()
    }

    /// What the sink knows of the messages that it has stored. By default it remembers none.
    fn memory(&self) -> &dyn Memory {
        &NoMemory
    }

    /// `None` if the sink cannot try a write and undo it.
    fn rehearsal(&self) -> Option<&dyn Rehearsal> {
        None
    }

    /// Finishes open work. Called once, after the last write. jetsink does not wait longer than
    /// the deadline.
    ///
    /// # Errors
    /// What the sink could not finish. Every record that it reported as stored stays stored.
    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// The result of [`Sink::profile`].
#[derive(Clone, Copy, Debug)]
pub struct SinkProfile {
    /// The kind of the sink, for logs and dead letters.
    pub name: &'static str,
    /// What the sink does with a second delivery of a message.
    pub guarantee: Guarantee,
    /// The limits of one write.
    pub limits: SinkLimits,
    /// Whether the sink stores the deletion markers of the stream. They are then checked, written
    /// and acknowledged like any message. Otherwise jetsink only acknowledges them.
    pub takes_markers: bool,
    /// Whether the destination may get batches of 10,000 messages while its writes are fast, under
    /// [`LargeBatches`](super::BacklogStrategy::LargeBatches).
    pub takes_large_batches: bool,
    /// The time between two [probes](Sink::probe) once the pipeline has been idle for two minutes.
    pub quiet_probe_interval: Duration,
}

impl SinkProfile {
    /// A profile that suits most sinks.
    #[must_use]
    pub const fn new(name: &'static str, guarantee: Guarantee) -> Self {
        Self {
            name,
            guarantee,
            limits: SinkLimits::USUAL,
            takes_markers: false,
            takes_large_batches: false,
            quiet_probe_interval: QUIET_POLL_INTERVAL,
        }
    }
}

/// Shows that the server has changed the creation time of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamAge {
    /// When the server says that the stream was created.
    pub created: Timestamp,
    /// An earlier time at which the stream existed.
    pub existed_at: Timestamp,
    /// Whether the durable shows it. Otherwise only messages do, which expire.
    pub is_proof_lasting: bool,
}

/// What a sink needs to tell the messages of a stream that is older than the server says from those
/// of an earlier stream.
#[derive(Clone)]
pub struct OlderStream {
    /// The proof.
    pub age: StreamAge,
    /// The end of the stream.
    pub end: Arc<dyn StreamEnd>,
}

impl fmt::Debug for OlderStream {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.age.fmt(formatter)
    }
}

/// Reads how far a stream is.
pub trait StreamEnd: Send + Sync {
    /// The sequence of its newest message. `None`: the server does not say it now.
    fn last_sequence(&self) -> BoxFuture<'_, Option<u64>>;
}

/// Publishes dead letters.
pub trait DeadLetterPublisher: Send + Sync {
    /// Publishes one and awaits the stream's confirmation. With `had_unclear_try`, the destination
    /// may have the message, because a write of it has failed with an unclear error.
    ///
    /// # Errors
    /// See [`DeadLetterError`]; the dead letter may have been stored all the same, and a repeat has
    /// the same message id.
    fn publish<'a>(
        &'a self,
        envelope: &'a Envelope,
        rejection: &'a Rejection,
        had_unclear_try: bool,
        failed_at: Timestamp,
    ) -> BoxFuture<'a, Result<PublishReceipt, DeadLetterError>>;

    /// Whether every message can still be redriven after its dead letter: the letter has the
    /// payload, or the stream keeps the original. jetsink gives up on a destination only if so.
    fn preserves_messages(&self) -> bool {
        true
    }
}

/// The confirmation of the dead-letter stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishReceipt {
    /// The stream that keeps the dead letter.
    pub stream: String,
    /// The sequence of the dead letter in that stream.
    pub sequence: NonZeroU64,
    /// The stream already had this dead letter.
    pub duplicate: bool,
}

/// Why there is no confirmation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeadLetterError {
    /// `dead_letter.subject` is not set, or a pipeline without a file still awaits its stream.
    #[error("the pipeline has no dead-letter stream")]
    NotConfigured,
    /// No stream captures the subject, or the server cannot be reached.
    #[error("the dead-letter stream is not available: {0}")]
    Unavailable(String),
    /// The stream refuses it: it is full or sealed, or it is not the expected stream.
    #[error("the dead-letter stream refuses: {0}")]
    Refused(String),
    /// The stream did not confirm the dead letter in time.
    #[error("the dead-letter stream did not confirm in time")]
    Unconfirmed,
    /// The message is a dead letter that came back into a source stream, since pipelines read one
    /// another's dead letters. Such letters are published slowly, and this one must wait.
    #[error("dead letters go round: {0}")]
    ComesBack(String),
    /// The dead letter is too large, even without its optional parts
    /// (docs/reference/formats.md#size).
    #[error("the dead letter does not fit: {0}")]
    TooLarge(String),
}

/// Which settlements the server must confirm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirm {
    /// No settlement. For naks.
    Nothing,
    /// Only the last settlement. The server handles settlements in order, so its confirmation
    /// covers all of them.
    Last,
    /// Each settlement.
    Every,
}

/// The result of sending settlements.
#[derive(Debug)]
#[must_use]
pub enum Settled {
    /// All settlements were sent, and confirmed as requested.
    Done,
    /// These settlements are not confirmed; sending them again is harmless.
    Unconfirmed(Vec<Settlement>),
    /// This binding of the durable has ended, and nothing was sent. The next binding decides
    /// whether the settlements are still valid.
    Gone(Vec<Settlement>),
}

/// Sends settlements to the server.
pub trait Acker: Send + Sync {
    /// Sends the settlements in order. A confirmation is awaited for one second at most.
    fn settle(&self, settlements: Vec<Settlement>, confirm: Confirm) -> BoxFuture<'_, Settled>;

    /// Sends in-progress, which starts the ack wait of these deliveries again. Returns false if the
    /// server does not confirm it as requested, within one second.
    fn extend(&self, leases: Vec<Lease>, confirm: Confirm) -> BoxFuture<'_, bool>;
}

impl fmt::Debug for dyn Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Source")
    }
}

impl fmt::Debug for dyn Acker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Acker")
    }
}

impl fmt::Debug for dyn ConsumerWatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ConsumerWatch")
    }
}

impl fmt::Debug for dyn DeadLetterPublisher {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("DeadLetterPublisher")
    }
}

impl fmt::Debug for dyn Sink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.profile().name)
    }
}

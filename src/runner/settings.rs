//! Settings of the runner (`[delivery]`, and what `[dead_letter]` says about rejected messages).

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::delivery::Order;
use crate::disposition::Backoff;
use crate::setting::{ByteSize, Checks, Span};

/// Batches, order, retries, stop.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeliverySettings {
    /// The largest number of messages in a batch.
    #[schemars(range(min = 1))]
    pub batch_size: usize,
    /// The largest number of bytes in a batch.
    #[serde(with = "ByteSize")]
    pub batch_bytes: usize,
    /// How long a batch that is not full waits for more messages. `0s`: a message that comes alone is written at once; at steady
    /// rates a batch begins every 5 ms.
    #[serde(with = "Span")]
    pub linger: Duration,
    /// Batches that jetsink works on at once.
    #[schemars(range(min = 1, max = 256))]
    pub max_in_flight_batches: usize,
    /// The least number of failed tries, each after another message was stored, before a message becomes a dead letter. It takes
    /// more while chance could explain the failures.
    #[schemars(range(min = 1, max = u32::MAX))]
    pub max_attempts: u32,
    /// Stream sequences of waiting messages that get a dead letter without further tries. SIGHUP applies a change.
    pub dead_letter_sequences: Vec<u64>,
    /// The most requests per second to the destination; for a broker or a stream, messages per second. Not set: as many as the
    /// destination accepts.
    #[schemars(range(min = 0.001, max = 1_000_000_000))]
    pub rate_limit: Option<f64>,
    /// After so many deliveries jetsink publishes a dead letter without reading the message, since it may crash jetsink. Each
    /// crash or lost connection costs every message in memory a delivery, so 2 is too low for most uses.
    pub crash_limit: u64,
    /// Delays between tries.
    pub retry: Backoff,
    /// Where a message waits for its next try: in memory, at the server after a nak, or at the server until the ack wait ends.
    pub temporary_failure_action: TemporaryFailureAction,
    /// The order in which the sink stores records.
    pub order: Order,
    /// When a write fails for now, the messages that must be stored after it wait.
    pub strict: bool,
    /// Send in-progress for messages in memory, so that the server does not deliver them again.
    pub in_progress: bool,
    /// The longest time for which jetsink sends in-progress for one message. There is no limit for rejected messages, for those that
    /// keep failing and for those near the crash limit.
    #[serde(with = "Span")]
    pub in_progress_cap: Duration,
    /// Confirmation of acknowledgements.
    pub ack_confirmation: AckConfirmation,
    /// Deadline of one request to the destination.
    #[serde(with = "Span")]
    pub write_timeout: Duration,
    /// Deadline of the orderly stop.
    #[serde(with = "Span")]
    pub shutdown_timeout: Duration,
    /// How often jetsink reads the state of stream and durable.
    #[serde(with = "Span")]
    pub watch_interval: Duration,
    /// Rejected messages that wait for the dead-letter stream. Not set: a quarter of the durable's `max_ack_pending` or of
    /// `batch_size × max_in_flight_batches`, whichever is less.
    #[schemars(range(min = 1))]
    pub max_parked: Option<usize>,
    /// Bytes of rejected messages that wait for the dead-letter stream.
    #[serde(with = "ByteSize")]
    pub parked_bytes: usize,
    /// Copied from [`RejectionSettings`].
    #[serde(skip)]
    pub ack_term_after_publish: bool,
    /// Copied from [`RejectionSettings`].
    #[serde(skip)]
    pub breaker: Option<BreakerSettings>,
}

/// Confirmation of acknowledgements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AckConfirmation {
    /// Confirm every ack and term, not only the last ack of a batch.
    pub enabled: bool,
}

/// What happens after a message was rejected (`[dead_letter]`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RejectionSettings {
    /// Terminate originals, instead of acknowledging them, after their dead letter is confirmed.
    pub ack_term_after_publish: bool,
    /// Stops pulling when too many messages are rejected. Off unless both keys are set (adr/0015).
    pub breaker: Option<BreakerSettings>,
}

/// The breaker opens when `rejected` of the last `of` messages were rejected. jetsink keeps one byte for each of the last
/// messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct BreakerSettings {
    /// Stop pulling when so many of the last messages were rejected. Needs `breaker.of`.
    #[schemars(range(min = 1, max = 100_000))]
    pub rejected: usize,
    /// The number of last messages, 100,000 at the most.
    #[schemars(range(min = 1, max = 100_000))]
    pub of: usize,
}

/// Where a message waits for its next try: in memory, at the server after a nak, or at the server until the ack wait ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TemporaryFailureAction {
    /// The message stays in memory, and jetsink tries again.
    #[default]
    HoldBatch,
    /// jetsink gives the message back with a delayed nak.
    Nak,
    /// jetsink sends nothing, and the server delivers the message again after the ack wait.
    LeaveUnacked,
}

impl Default for DeliverySettings {
    fn default() -> Self {
        Self {
            batch_size: 500,
            batch_bytes: 8 << 20,
            linger: Duration::ZERO,
            max_in_flight_batches: 4,
            max_attempts: 5,
            dead_letter_sequences: Vec::new(),
            rate_limit: None,
            crash_limit: 10,
            retry: Backoff::default(),
            temporary_failure_action: TemporaryFailureAction::default(),
            order: Order::default(),
            strict: false,
            in_progress: true,
            in_progress_cap: Duration::from_secs(3600),
            ack_confirmation: AckConfirmation::default(),
            write_timeout: Duration::from_secs(60),
            shutdown_timeout: Duration::from_secs(25),
            watch_interval: Duration::from_secs(10),
            max_parked: None,
            parked_bytes: 8 << 20,
            ack_term_after_publish: false,
            breaker: None,
        }
    }
}

impl DeliverySettings {
    /// Finds values that are wrong, or do not fit together.
    pub fn check_values(&self, checks: &mut Checks<'_>) {
        for (key, bytes) in [
            ("batch_bytes", self.batch_bytes),
            ("parked_bytes", self.parked_bytes),
        ] {
            checks.require(
                bytes > 0,
                &[key],
                "0 B is out of range",
                "write 1 B or more",
            );
        }
        checks.require(
            self.crash_limit >= 2,
            &["crash_limit"],
            "a message would be called a crash before it had a second chance",
            "write 2 or more",
        );
        checks.at_least(
            "retry.initial",
            self.retry.initial,
            Duration::from_millis(1),
        );
        checks.require(
            self.retry.initial <= self.retry.max,
            &["retry.initial", "retry.max"],
            "the first delay is longer than the longest",
            "lower delivery.retry.initial, or raise delivery.retry.max",
        );
        for (key, time) in [
            ("write_timeout", self.write_timeout),
            ("watch_interval", self.watch_interval),
            ("shutdown_timeout", self.shutdown_timeout),
        ] {
            checks.at_least(key, time, Duration::from_secs(1));
        }
        checks.require(
            !self.in_progress || self.in_progress_cap >= self.write_timeout,
            &["in_progress_cap", "write_timeout"],
            "jetsink would stop sending in-progress for a message while its write may still run",
            "make delivery.in_progress_cap as long as delivery.write_timeout, or longer",
        );
        self.check_order(checks);
    }

    fn check_order(&self, checks: &mut Checks<'_>) {
        let holds = self.temporary_failure_action == TemporaryFailureAction::HoldBatch;
        checks.require(
            holds || self.order == Order::Any,
            &["temporary_failure_action", "order"],
            "a record that is given back comes later, which breaks the order",
            "set delivery.order = \"any\", or temporary_failure_action = \"hold_batch\"",
        );
        checks.require(
            !self.strict || self.order != Order::Any,
            &["strict", "order"],
            "strict keeps an order, and order = \"any\" has none",
            "set delivery.order to \"stream\" or \"subject\"",
        );
        checks.require(
            !self.strict || holds,
            &["strict", "temporary_failure_action"],
            "strict needs failed records to stay in memory",
            "set delivery.temporary_failure_action = \"hold_batch\"",
        );
    }
}

impl RejectionSettings {
    /// Finds values that do not fit together.
    pub fn check_values(&self, checks: &mut Checks<'_>) {
        checks.require(
            self.breaker
                .is_none_or(|breaker| breaker.rejected <= breaker.of),
            &["breaker.rejected", "breaker.of"],
            "more rejections than messages",
            "write a number that is not above dead_letter.breaker.of",
        );
    }
}

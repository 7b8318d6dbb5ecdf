//! Settings of the runner (`[delivery]`, and what `[dead_letter]` says about rejected messages).

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::base::value::{ByteSize, Checks, Span};
pub use crate::delivery::Order;
use crate::disposition::{Backoff, GiveUpAfter, PartialOutages};

/// Batches, order, retries, stop.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeliverySettings {
    /// The maximum number of messages in a batch. At most `size_policy.max_batch_messages`; with a
    /// `linger`, also at most `consumer.max_ack_pending`.
    #[schemars(range(min = 1))]
    pub batch_size: usize,
    /// The maximum size of a batch. If set, at least the server's `max_payload` plus 1 KiB. If not,
    /// a larger message is pulled alone and forms a batch by itself.
    #[serde(with = "ByteSize")]
    pub batch_bytes: usize,
    /// How long a batch that is not full waits for more messages. With `0s` a lone message is
    /// written at once, and at a steady rate a batch begins every 5 ms.
    #[serde(with = "Span")]
    pub linger: Duration,
    /// The number of batches in flight. Messages take about this times `batch_bytes` of memory,
    /// plus `parked_bytes`.
    #[schemars(range(min = 1, max = 256))]
    pub max_in_flight_batches: usize,
    /// The minimum number of failed attempts, each after another message was stored, before a
    /// message becomes a dead letter. More are needed while chance could explain the failures.
    /// See docs/internals/guarantees.md#blame.
    #[schemars(range(min = 1, max = u32::MAX))]
    pub max_attempts: u32,
    /// How long messages wait for a destination that fails while others are stored, before they
    /// become dead letters. Not set: 10 minutes after unclear errors such as 404 or 502, and no
    /// limit after "down" or "slow down". See docs/internals/guarantees.md#giving-up.
    /// Example: `"30m"`.
    pub give_up_after: Option<GiveUpAfter>,
    /// Stream sequences of waiting messages that become dead letters without further attempts.
    /// SIGHUP applies a change. See docs/guides/troubleshooting.md#a-message-waits.
    pub dead_letter_sequences: Vec<u64>,
    /// The maximum requests per second to the destination; for a broker or a stream, messages per
    /// second. Not set: as many as the destination accepts. Example: `100`.
    #[schemars(range(min = 0.001, max = 1_000_000_000))]
    pub rate_limit: Option<f64>,
    /// The number of deliveries after which a message becomes a dead letter unread, because it may
    /// be what crashes jetsink. At least 2, which is too low for most uses: each crash or lost
    /// connection costs every message in flight a delivery. If it is not below the durable's
    /// `max_deliver`, jetsink warns and uses `max_deliver` minus one (`max_deliver` itself if that
    /// is 2 or 3).
    pub crash_limit: u64,
    /// Exponential backoff between the attempts to write.
    pub retry: Backoff,
    /// Where a message waits for its next attempt: in memory (`hold_batch`), at the server for a
    /// delay (`nak`), or at the server until the ack wait ends (`leave_unacked`). The last two need
    /// `order = "any"`.
    pub temporary_failure_action: TemporaryFailureAction,
    /// The order in which the sink stores records: that of the `stream`, that of the stream within
    /// each `subject`, or `any`.
    pub order: Order,
    /// When a write fails temporarily, the messages that must be stored after it wait. After a
    /// crash or a lost delivery, newer messages wait for the unsettled ones, up to the ack wait.
    /// Needs `hold_batch` and an `order` other than `any`. Run only one daemon, or pin the durable.
    pub strict: bool,
    /// Send in-progress acknowledgements for messages in flight, so that the server does not
    /// redeliver them.
    pub in_progress: bool,
    /// How long jetsink sends in-progress for one message at most. The cap does not apply to
    /// messages that are rejected, keep failing or are near the crash limit.
    #[serde(with = "Span")]
    pub in_progress_cap: Duration,
    /// Confirmation of acknowledgements by the server.
    pub ack_confirmation: AckConfirmation,
    /// The timeout of one request to the destination. At most `in_progress_cap`; with
    /// `in_progress = false`, less than the ack wait.
    #[serde(with = "Span")]
    pub write_timeout: Duration,
    /// The time allowed for a graceful shutdown. Must be longer than `consumer.expires`.
    #[serde(with = "Span")]
    pub shutdown_timeout: Duration,
    /// How often jetsink reads the state of the stream and the durable.
    #[serde(with = "Span")]
    pub watch_interval: Duration,
    /// How many rejected messages may wait for the dead-letter stream. Not set: a quarter of the
    /// durable's `max_ack_pending` or of `batch_size × max_in_flight_batches`, whichever is less.
    /// Example: `250`.
    #[schemars(range(min = 1))]
    pub max_parked: Option<usize>,
    /// The maximum total size of the rejected messages that wait for the dead-letter stream.
    #[serde(with = "ByteSize")]
    pub parked_bytes: usize,
    /// Copied from [`RejectionSettings`].
    #[serde(skip)]
    pub ack_term_after_publish: bool,
    /// Copied from [`RejectionSettings`].
    #[serde(skip)]
    pub breaker: Option<BreakerSettings>,
    /// What the settings of the sink say.
    #[serde(skip)]
    pub partial_outages: PartialOutages,
}

/// Confirmation of acknowledgements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AckConfirmation {
    /// Have the server confirm every ack and term, not only the last ack of a batch.
    pub enabled: bool,
}

/// What happens after a message was rejected (`[dead_letter]`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RejectionSettings {
    /// Terminate the original instead of acknowledging it, once its dead letter is confirmed.
    pub ack_term_after_publish: bool,
    /// An optional circuit breaker that stops pulling when too many messages are rejected, so that
    /// a faulty producer cannot turn the whole stream into dead letters. Without it, only a sink
    /// that refuses nearly everything stops jetsink.
    pub breaker: Option<BreakerSettings>,
}

/// The breaker opens when `rejected` of the last `of` messages were rejected. jetsink keeps one byte for each of the last
/// messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct BreakerSettings {
    /// How many of the last `of` messages must be rejected to open the breaker. Example: `500`.
    #[schemars(range(min = 1, max = 100_000))]
    pub rejected: usize,
    /// How many recent messages the breaker counts. Example: `1000`.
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
            give_up_after: None,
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
            partial_outages: PartialOutages::default(),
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
            "a message would be suspected of a crash at its first delivery",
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
            "the first delay is longer than the maximum delay",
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
        if let Some(GiveUpAfter::Limit(limit)) = self.give_up_after {
            checks.at_least("give_up_after", limit, Duration::from_secs(1));
        }
        self.check_order(checks);
    }

    fn check_order(&self, checks: &mut Checks<'_>) {
        let holds = self.temporary_failure_action == TemporaryFailureAction::HoldBatch;
        checks.require(
            holds || self.order == Order::Any,
            &["temporary_failure_action", "order"],
            "a message that returns to the server is stored later, which breaks the order",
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
            "the number of rejections exceeds the number of messages",
            "write a number that is not above dead_letter.breaker.of",
        );
    }
}

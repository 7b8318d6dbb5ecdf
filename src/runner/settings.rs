//! Settings of the runner (`[delivery]`, and what `[dead_letter]` says about rejected messages).

use std::time::Duration;

use jetsink_base::backoff::Backoff;
use jetsink_base::value::{ByteSize, Checks, ConfigDuration};
use jetsink_delivery::{BacklogStrategy, Order};
use jetsink_disposition::{GiveUpAfter, PartialOutages};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Batches, order, retries, stop.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeliverySettings {
    /// The maximum number of messages in a batch. At most `size_policy.max_batch_messages`; with a
    /// `linger`, also at most `consumer.max_ack_pending`. PostgreSQL, MySQL and the http sink begin
    /// with smaller batches, and approach this limit only while the destination is fast.
    /// See docs/internals/performance.md#at-a-distance.
    #[schemars(range(min = 1))]
    pub batch_size: usize,
    /// The maximum size of a batch. A larger message forms its own batch. Before nats-server 2.10.16,
    /// jetsink raises the value to the server's largest message for its pulls and its memory.
    #[serde(with = "ByteSize")]
    pub batch_bytes: usize,
    /// How long jetsink waits for more messages before it writes a batch that is not full. With
    /// `0s`, a single message is written at once, and a steady flow is collected into a batch every
    /// 5 ms.
    #[serde(with = "ConfigDuration")]
    pub linger: Duration,
    /// The maximum number of batches in flight. Messages use about
    /// `max_in_flight_batches × batch_bytes + parked_bytes` of memory.
    #[schemars(range(min = 1, max = 256))]
    pub max_in_flight_batches: usize,
    /// How often the write of a message must fail with an unclear error before the message becomes
    /// a dead letter. A failure counts only if another message was stored since the previous try.
    /// jetsink makes more attempts while the failures could still be chance. For a plain limit,
    /// set `retry.limit` instead. See docs/internals/guarantees.md#failed-writes.
    #[schemars(range(min = 1, max = u32::MAX))]
    pub max_attempts: u32,
    /// How long messages wait before they become dead letters, if their destination (such as one
    /// URL or table) keeps failing while other messages are stored, or if the sink refuses nearly
    /// every message. Not set: 10 minutes for refusals and for unclear errors such as 404 or 502,
    /// and no limit if the destination is down or throttles requests, or for Kafka with a `key`.
    /// A time also limits the wait of rows whose parent rows are missing. After this time, jetsink
    /// tries the messages behind one that blocks its key, and believes a 404 to a DELETE.
    /// See docs/internals/guarantees.md#failed-writes. Example: `"30m"`.
    pub give_up_after: Option<GiveUpAfter>,
    /// To give up on messages that keep failing, list their stream sequences here and send SIGHUP.
    /// The messages become dead letters without further attempts.
    /// See docs/guides/troubleshooting.md#a-message-waits.
    pub dead_letter_sequences: Vec<u64>,
    /// The maximum number of requests per second that one daemon sends to the destination. For a
    /// broker or a stream, each message counts as a request. Not set: as many as the destination
    /// accepts. Example: `100`.
    #[schemars(range(min = 0.001, max = 1_000_000_000))]
    pub rate_limit: Option<f64>,
    /// A message that is delivered this many times may be crashing jetsink, so it becomes a dead
    /// letter without being processed. The minimum is 2, but a low limit also catches good
    /// messages, because each crash or lost connection raises the delivery count of every message
    /// in flight. Clean stops do not count if jetsink may update its durable. If the limit is not below the durable's `max_deliver`, jetsink warns and uses
    /// `max_deliver` minus one, or `max_deliver` itself if that is 2 or 3.
    /// See docs/internals/guarantees.md#suspected-crashes.
    pub crash_limit: u64,
    /// Exponential backoff between the attempts to write, and their limit.
    pub retry: Backoff,
    /// What jetsink does with a message after a write fails temporarily. `hold_batch` keeps the
    /// message in memory and retries. `nak` asks the server to redeliver the message after a delay.
    /// `leave_unacked` lets the server redeliver it after the ack wait. `nak` and `leave_unacked`
    /// need `order = "any"`.
    pub temporary_failure_action: TemporaryFailureAction,
    /// The order in which the sink stores messages. `stream` follows the order of the stream,
    /// `subject` follows it only within each subject, and `any` allows any order. Where the last
    /// write wins, each key also keeps its order through failures and restarts, and only one daemon
    /// works at a time, unless you write `any`. See docs/internals/guarantees.md#order.
    pub order: Order,
    /// Keep the `order` after failures too. When a write fails temporarily, later messages wait
    /// instead of overtaking the failed ones. After a crash or a lost delivery, newer messages wait
    /// up to the ack wait for the older ones to be redelivered. Needs
    /// `temporary_failure_action = "hold_batch"` and an `order` other than `any`. One daemon
    /// works, and any others stand by. See docs/internals/guarantees.md#order.
    pub strict: bool,
    /// Send in-progress replies for messages in flight. Each reply restarts the ack wait, so that
    /// the server does not redeliver a message during a slow write.
    pub in_progress: bool,
    /// The longest time for which jetsink sends in-progress replies for one message. The cap does
    /// not apply to messages that are rejected, keep failing, or are within three deliveries of
    /// `crash_limit`.
    #[serde(with = "ConfigDuration")]
    pub in_progress_cap: Duration,
    /// Confirmation of acknowledgements by the server.
    pub ack_confirmation: AckConfirmation,
    /// The timeout of one request to the destination. At most `in_progress_cap`; with
    /// `in_progress = false`, less than the ack wait.
    #[serde(with = "ConfigDuration")]
    pub write_timeout: Duration,
    /// The time allowed for a graceful shutdown. Must be longer than `consumer.expires`.
    #[serde(with = "ConfigDuration")]
    pub shutdown_timeout: Duration,
    /// How often jetsink asks the server for the state of the stream and the durable, for example
    /// to notice that either was changed or deleted. With the default value, a
    /// pipeline that has been idle for two minutes asks once a minute.
    #[serde(with = "ConfigDuration")]
    pub watch_interval: Duration,
    /// Probe the destination every 6 seconds while no message arrives, so that readiness shows an
    /// outage early. A quiet pipeline probes less often. Turn the probes off to let a serverless database sleep.
    pub idle_probe: bool,
    /// How many rejected messages may wait in memory until their dead letters are confirmed. Not
    /// set: a quarter of the durable's `max_ack_pending` or of the messages in
    /// `max_in_flight_batches` batches that have not grown, whichever is less. Example: `250`.
    #[schemars(range(min = 1))]
    pub max_parked: Option<usize>,
    /// The maximum total size of the rejected messages that wait in memory until their dead letters
    /// are confirmed.
    #[serde(with = "ByteSize")]
    pub parked_bytes: usize,
    /// Copied from [`RejectionSettings`].
    #[serde(skip)]
    pub ack_term_after_publish: bool,
    /// Copied from [`RejectionSettings`].
    #[serde(skip)]
    pub breaker: Option<BreakerSettings>,
    /// How the sink can fail for only some messages, as its settings declare.
    #[serde(skip)]
    pub partial_outages: PartialOutages,
    /// The messages of each [key](jetsink_delivery::Sink::order_key) keep their order through failures
    /// and restarts, even if the sink's default `order` is `any`.
    #[serde(skip)]
    pub keeps_key_order: bool,
    /// Several daemons may work at once although `keeps_key_order` is set.
    #[serde(skip)]
    pub shares_durable: bool,
    /// The configuration has `max_attempts` and no `give_up_after`, so a message blocks its key only for its attempts.
    #[serde(skip)]
    pub limits_only_attempts: bool,
    /// The batches of other destinations overtake a request that gets no response.
    #[serde(skip)]
    pub overtakes_slow_batches: bool,
    /// Whether a late write of an old message can replace a newer value in the sink.
    #[serde(skip)]
    pub last_write_wins: bool,
    /// The sink's strategy, if the other settings allow it.
    #[serde(skip)]
    pub backlog_strategy: BacklogStrategy,
    /// The batch size from which the strategy grows. `None` without a strategy.
    #[serde(skip)]
    pub grows_from: Option<usize>,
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
    /// Once a dead letter is confirmed, settle the rejected message with a term instead of an ack.
    pub ack_term_after_publish: bool,
    /// A circuit breaker that stops pulling when too many messages are rejected, so that a faulty
    /// producer cannot turn the whole stream into dead letters. Not set: the breaker opens only if
    /// the sink refuses over 16 messages in a row. See docs/internals/guarantees.md#failed-writes.
    pub breaker: Option<BreakerSettings>,
}

/// The breaker opens when `rejected` of the last `of` messages were rejected. jetsink keeps one byte for each of the last
/// messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub struct BreakerSettings {
    /// The breaker opens when this many of the recent messages were rejected. The key `of` says how
    /// many recent messages are counted. Example: `500`.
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
            idle_probe: true,
            max_parked: None,
            parked_bytes: 8 << 20,
            ack_term_after_publish: false,
            breaker: None,
            partial_outages: PartialOutages::default(),
            keeps_key_order: false,
            shares_durable: false,
            limits_only_attempts: false,
            overtakes_slow_batches: false,
            last_write_wins: false,
            backlog_strategy: BacklogStrategy::Ordinary,
            grows_from: None,
        }
    }
}

impl DeliverySettings {
    /// The size of a batch unless the sink has shown that it is fast.
    pub fn ordinary_batch_size(&self) -> usize {
        self.grows_from.unwrap_or(usize::MAX).min(self.batch_size)
    }

    /// How many messages the ordinary batches in flight have together.
    pub fn ordinary_messages(&self) -> usize {
        self.ordinary_batch_size()
            .saturating_mul(self.max_in_flight_batches)
    }

    /// The ceiling that the settings put on the messages of all batches.
    pub(crate) const fn max_messages(&self) -> usize {
        self.batch_size.saturating_mul(self.max_in_flight_batches)
    }

    /// Whether no message overtakes a failed message of its key.
    pub const fn keeps_order_after_failures(&self) -> bool {
        self.keeps_key_order || self.strict
    }

    /// Whether a failed message holds back its own key, and no other.
    pub(crate) const fn orders_only_keys(&self) -> bool {
        self.keeps_key_order && !self.strict
    }

    /// Whether a failed message holds back all later ones.
    pub(crate) fn failure_blocks_all(&self) -> bool {
        let has_one_key = self.keeps_key_order && self.partial_outages.has_subjects_as_keys;
        self.order == Order::Stream && (self.strict || has_one_key)
    }

    /// Whether messages can queue behind an older message of their key while others flow.
    pub(crate) const fn has_key_queues(&self) -> bool {
        self.orders_only_keys() || self.overtakes_slow_batches
    }

    /// Whether the sink may send the messages of a batch at the same time.
    pub fn allows_concurrent_requests(&self) -> bool {
        self.order == Order::Any && !self.strict
    }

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

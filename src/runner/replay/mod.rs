//! Stores messages that belong to no durable, for `jetsink dlq redrive --through-pipeline` and
//! `jetsink audit --repair`.
//!
//! They pass the same checks and rounds as deliveries. Nothing is settled and no dead letter is
//! published: the caller gets the proofs and the rejections. A command must end, so a replay does
//! not wait for a sink that fails, as the loop would. `failures.rs` decides when it gives up.

mod failures;

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::Activity;
use jetsink_delivery::{Admitted, BoxFuture, Committed, Recalled, Received, Rejected, Sink};
use jetsink_disposition::RetryCause;
use jetsink_message::envelope::{Envelope, Identity};
use jetsink_telemetry::Metrics;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

pub use self::failures::FailurePolicy;
use self::failures::{EndCause, Failures, LoneFailure};
use super::context::RunnerContext;
use super::dead_letters::DeadLetters;
use super::output::RoundExecutor;
use super::parts::RunnerParts;
use super::ports::Ports;
use super::settings::DeliverySettings;
use super::work::PendingRetry;

const MAX_BATCH_SIZE: usize = 200;
const MAX_BATCH_BYTES: usize = 4 << 20;
/// A replay has only two tries for a record, so it waits longer than a daemon may be set to.
const MIN_WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// The least time that the sink gets to say whether it has a message.
const MIN_RECALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a throttled record is sent again. The pause grows by a second each time.
const THROTTLED_RETRIES: u64 = 8;

/// Checks messages, and writes them in batches.
pub struct Replay {
    /// Records that have passed the checks, for the next [`flush`](Self::flush).
    batch: Vec<Admitted>,
    bytes: usize,
    max_records: usize,
    max_bytes: usize,
    recall_timeout: Duration,
    sink: Arc<dyn Sink>,
    rounds: Arc<RoundExecutor>,
    dead_letters: DeadLetters,
    context: Arc<RunnerContext>,
    failures: Failures,
    stop: CancellationToken,
}

/// What [`Replay::add`] has done with a message.
#[derive(Debug)]
pub enum Added {
    /// It is in the batch.
    Batched,
    /// The sink has it already.
    AlreadyStored(Committed),
    /// The transform skips it.
    Skipped,
    /// A check has rejected it.
    Rejected(Box<Rejected>),
}

/// The results of a batch. A record that is in none of the lists is not stored.
#[derive(Debug, Default)]
pub struct Flushed {
    pub stored: Vec<Committed>,
    pub refused: Vec<Rejected>,
    /// The records that have failed alone too, with their errors.
    pub failed: Vec<(Identity, Arc<str>)>,
    /// Whether one of them got a response that names no cause, such as HTTP's 500.
    pub has_unclear_response: bool,
    /// How many records were left out, because another record of their destination has failed.
    pub left_out: u64,
    /// Why the rest was given up after the last of `failed`.
    pub error: Option<WriteError>,
}

/// The sink fails without refusing the records, so that the replay ends.
#[derive(Debug, thiserror::Error)]
#[error("the {sink} sink: {detail}{}", .cause.remark())]
pub struct WriteError {
    sink: &'static str,
    detail: Arc<str>,
    cause: EndCause,
    is_outage: bool,
}

impl WriteError {
    /// Whether the same records can succeed once the destination is back.
    pub const fn is_outage(&self) -> bool {
        self.is_outage
    }

    /// Whether later records can succeed without the failed records. If many destinations are down,
    /// that is not known.
    pub fn may_spare_later_records(&self) -> bool {
        !self.is_outage || self.cause != EndCause::Sink
    }
}

/// The sink does not say in time whether it has a message.
#[derive(Debug, thiserror::Error)]
#[error("the sink cannot say whether it has the message")]
pub struct RecallError;

/// Decides immediately before each try whether a record is still written.
pub trait WriteCheck: Send {
    fn permits(&mut self, record: Identity) -> BoxFuture<'_, bool>;
}

struct PermitAll;

impl WriteCheck for PermitAll {
    fn permits(&mut self, _record: Identity) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }
}

impl Replay {
    /// Creates a replay with the rate limit, the order, the batch limits and the write timeout of
    /// `delivery`. The order applies within each batch.
    pub fn new(
        ports: Ports,
        delivery: &DeliverySettings,
        policy: FailurePolicy,
        metrics: &Arc<Metrics>,
    ) -> Self {
        let settings = DeliverySettings {
            rate_limit: delivery.rate_limit,
            order: delivery.order,
            write_timeout: Self::write_timeout(delivery),
            // Without a delivery there is no lease to extend, and no ownership to wait for.
            in_progress: false,
            ..DeliverySettings::default()
        };
        // The seed is for the jitter of retry delays, and a replay has fixed delays.
        let unused_seed = 0;
        let parts = RunnerParts::new(&ports, settings, metrics, Activity::default(), unused_seed);
        let limits = ports.sink.profile().limits;
        Self {
            batch: Vec::new(),
            bytes: 0,
            max_records: MAX_BATCH_SIZE
                .min(limits.max_records)
                .min(delivery.batch_size),
            max_bytes: MAX_BATCH_BYTES
                .min(limits.max_bytes)
                .min(delivery.batch_bytes),
            recall_timeout: MIN_RECALL_TIMEOUT.max(delivery.write_timeout),
            sink: ports.sink,
            rounds: parts.output.into_rounds(),
            dead_letters: parts.dead_letters,
            context: parts.context,
            failures: Failures::new(policy),
            stop: CancellationToken::new(),
        }
    }

    /// Returns how long a replay with these settings waits for the response to a request.
    pub fn write_timeout(delivery: &DeliverySettings) -> Duration {
        delivery.write_timeout.max(MIN_WRITE_TIMEOUT)
    }

    /// Lets the replay begin no request once `stop` is cancelled.
    pub fn stop_on(&mut self, stop: CancellationToken) {
        self.stop = stop;
    }

    /// Returns whether the batch can take this message. It cannot have the same message twice.
    pub fn has_room_for(&self, envelope: &Envelope) -> bool {
        let identity = envelope.identity();
        self.batch.len() < self.max_records
            && self.bytes + envelope.weight() <= self.max_bytes
            && self
                .batch
                .iter()
                .all(|record| record.identity() != identity)
    }

    /// Checks a message and adds it to the batch, unless the sink has it already.
    pub async fn add(&mut self, received: Received) -> Result<Added, RecallError> {
        let received = match received.recall(&*self.sink, self.recall_timeout).await {
            Recalled::Stored(proof) => return Ok(Added::AlreadyStored(proof)),
            Recalled::Unknown(received) => *received,
            Recalled::NoAnswer(_) => return Err(RecallError),
        };
        Ok(self.add_missing(received).await)
    }

    /// As [`add`](Self::add), for a message that is known to be missing: the sink is not asked.
    pub async fn add_missing(&mut self, received: Received) -> Added {
        if let Some(record) = self.rounds.check(received).await {
            self.bytes += record.envelope().weight();
            self.batch.push(record);
            return Added::Batched;
        }
        let rejected = self.dead_letters.take_rejected().next();
        rejected.map_or(Added::Skipped, Added::Rejected)
    }

    /// Writes the batch. Each record that fails gets another try alone, since the cause may have
    /// been another record, or may have passed.
    pub async fn flush(&mut self) -> Flushed {
        self.flush_checked(&mut PermitAll).await
    }

    /// As [`flush`](Self::flush), but drops each record that `check` no longer permits.
    pub async fn flush_checked(&mut self, check: &mut dyn WriteCheck) -> Flushed {
        let mut batch = std::mem::take(&mut self.batch);
        self.bytes = 0;
        let mut flushed = Flushed::default();
        if self.failures.has_down_destinations() {
            // The order key of the http sink names the record's destination before any write.
            let is_down = |record: &mut Admitted| {
                let key = self.sink.order_key(record.record());
                key.is_some_and(|key| self.failures.is_down(key))
            };
            flushed.left_out = batch.extract_if(.., is_down).count() as u64;
        }
        for (retry, _) in self.round(batch, check, &mut flushed).await {
            if self.failures.is_given_up(retry.record.destination()) {
                flushed.left_out += 1;
                continue;
            }
            let identity = retry.record.identity();
            let Some((failure, detail)) = self.retry_alone(retry.record, check, &mut flushed).await
            else {
                continue;
            };
            flushed.failed.push((identity, Arc::clone(&detail)));
            flushed.has_unclear_response |= failure.is_unclear_response();
            if let Err(cause) = self.failures.note(failure) {
                let sink = self.sink.profile().name;
                flushed.error = Some(WriteError {
                    sink,
                    detail,
                    cause,
                    is_outage: failure.is_outage(),
                });
                break;
            }
        }
        flushed
    }

    /// Writes one record, and repeats that a few times while the destination throttles. Returns the
    /// failure and its text, unless the record is stored, refused or no longer to be written.
    async fn retry_alone(
        &mut self,
        mut record: Admitted,
        check: &mut dyn WriteCheck,
        flushed: &mut Flushed,
    ) -> Option<(LoneFailure, Arc<str>)> {
        let mut pauses = (1..=THROTTLED_RETRIES).map(Duration::from_secs);
        loop {
            let began = Instant::now();
            let (retry, detail) = self.round(vec![record], check, flushed).await.pop()?;
            if self.stop.is_cancelled() {
                return None;
            }
            let cause = retry.history.cause().unwrap_or(RetryCause::Unclear);
            let Some(pause) = pauses.next().filter(|_| cause == RetryCause::Throttled) else {
                let failure = LoneFailure {
                    destination: retry.record.destination(),
                    cause,
                    has_timed_out: began.elapsed() >= self.context.settings.write_timeout,
                };
                return Some((failure, detail));
            };
            self.stop.run_until_cancelled(sleep(pause)).await?;
            record = retry.record;
        }
    }

    /// Tries once to store the records. Adds the stored and the refused records to `flushed`, and
    /// returns the others with their errors.
    async fn round(
        &mut self,
        candidates: Vec<Admitted>,
        check: &mut dyn WriteCheck,
        flushed: &mut Flushed,
    ) -> Vec<(PendingRetry, Arc<str>)> {
        let mut records = Vec::with_capacity(candidates.len());
        for record in candidates {
            if !self.stop.is_cancelled() && check.permits(record.identity()).await {
                records.push(record);
            }
        }
        if records.is_empty() || self.stop.is_cancelled() {
            return Vec::new();
        }
        let identities: Vec<_> = records.iter().map(Admitted::identity).collect();
        let (stored, failed) = self.rounds.replay(records, &self.stop).await;
        if !stored.is_empty() {
            self.failures.note_stored();
        }
        flushed.stored.extend(stored);
        flushed
            .refused
            .extend(self.dead_letters.take_rejected().map(|rejected| *rejected));
        self.context.unacked.with_waiting(|waiting| {
            let with_error = |retry: PendingRetry| {
                let error = waiting.error_of(&retry.record.identity());
                (retry, error.unwrap_or_default())
            };
            let failed = failed.into_iter().map(with_error).collect();
            // No settlement will take them off the list.
            identities
                .iter()
                .for_each(|identity| waiting.remove(identity));
            failed
        })
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::SystemClock;
    use jetsink_base::reason::ReasonCode;
    use jetsink_delivery::{
        Guarantee, Order, SinkLimits, SinkProfile, Turn, WriteBatch, WriteReport,
    };
    use jetsink_disposition::{Fault, Refusal};
    use jetsink_doubles::builders::{Deliver as _, OpenGate};
    use jetsink_message::envelope::builder;
    use parking_lot::Mutex;

    use super::*;

    /// The fault of a whole write, given its stream sequences and the number of writes before it.
    type Script = fn(&[u64], usize) -> Option<Fault>;

    struct ScriptedSink {
        script: Script,
        writes: Mutex<usize>,
    }

    impl Sink for ScriptedSink {
        fn profile(&self) -> SinkProfile {
            SinkProfile {
                limits: SinkLimits {
                    max_records: 50,
                    max_bytes: 1 << 20,
                },
                ..SinkProfile::new("scripted", Guarantee::OnceWithOneWriter)
            }
        }

        fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
            Box::pin(async move {
                turn.wait().await;
                let sequences: Vec<_> = batch
                    .envelopes()
                    .map(|envelope| envelope.stream_sequence)
                    .collect();
                let mut writes = self.writes.lock();
                let fault = (self.script)(&sequences, *writes);
                *writes += 1;
                if let Some(fault) = fault {
                    return WriteReport::all(batch, &fault);
                }
                let mut report = WriteReport::new(batch);
                (0..batch.len()).for_each(|index| report.commit(index));
                report
            })
        }
    }

    fn open(
        script: Script,
        delivery: &DeliverySettings,
        policy: FailurePolicy,
    ) -> (Replay, Arc<ScriptedSink>) {
        let sink = Arc::new(ScriptedSink {
            script,
            writes: Mutex::new(0),
        });
        let ports = Ports {
            gate: Arc::new(OpenGate),
            sink: Arc::clone(&sink) as Arc<dyn Sink>,
            clock: Arc::new(SystemClock),
            spans: None,
        };
        let metrics = Arc::new(Metrics::new().unwrap());
        (Replay::new(ports, delivery, policy, &metrics), sink)
    }

    async fn replay(count: u64, script: Script) -> (Flushed, usize) {
        let delivery = DeliverySettings {
            order: Order::Stream,
            ..DeliverySettings::default()
        };
        flush(count, open(script, &delivery, FailurePolicy::End)).await
    }

    /// Replays the messages 1 to `count` as one batch. Also returns the number of writes.
    async fn flush(
        count: u64,
        (mut replay, sink): (Replay, Arc<ScriptedSink>),
    ) -> (Flushed, usize) {
        for sequence in 1..=count {
            let received = builder::envelope(sequence).received();
            assert!(replay.has_room_for(received.envelope()));
            assert!(matches!(replay.add(received).await, Ok(Added::Batched)));
            assert!(!replay.has_room_for(&builder::envelope(sequence).build()));
        }
        let flushed = replay.flush().await;
        assert_eq!(
            replay.context.unacked.with_waiting(|waiting| waiting.len()),
            0
        );
        let writes = *sink.writes.lock();
        (flushed, writes)
    }

    fn refusal() -> Refusal {
        Refusal {
            reason: ReasonCode::SinkRefused,
            detail: "422".into(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_one_refused_record_of_a_batch_is_found() {
        let script: Script = |sequences, _| {
            sequences
                .contains(&7)
                .then(|| Fault::RefusedSomewhere(refusal()))
        };
        let (flushed, _) = replay(40, script).await;
        let refused: Vec<_> = flushed
            .refused
            .iter()
            .map(|rejected| rejected.identity().sequence)
            .collect();
        assert_eq!(refused, [7]);
        assert_eq!(flushed.stored.len(), 39);
        assert!(flushed.error.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_sink_that_refuses_everything_does_not_count_as_down() {
        let (flushed, _) = replay(40, |_, _| Some(Fault::Refused(refusal()))).await;
        assert_eq!(flushed.refused.len(), 40);
        assert!(flushed.error.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_that_passes_costs_no_record() {
        let (flushed, _) = replay(3, |_, before| {
            (before == 0).then(|| Fault::transient("reset"))
        })
        .await;
        assert_eq!(flushed.stored.len(), 3);
        assert!(flushed.error.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_that_still_fails_is_passed_after_two_tries() {
        let script: Script = |sequences, _| sequences.contains(&2).then(|| Fault::transient("500"));
        let opened = open(
            script,
            &DeliverySettings::default(),
            FailurePolicy::PassRecords,
        );
        let (flushed, writes) = flush(3, opened).await;
        let failed = Vec::from_iter(flushed.failed.iter().map(|(failed, _)| failed.sequence));
        assert_eq!((failed, flushed.stored.len(), writes), (vec![2], 2, 4));
        assert!(flushed.error.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_ends_the_pause_of_a_throttled_record_without_blaming_it() {
        let script: Script = |_, _| Some(Fault::throttled("429"));
        let mut opened = open(script, &DeliverySettings::default(), FailurePolicy::End);
        let stop = CancellationToken::new();
        opened.0.stop_on(stop.clone());
        let interrupt = async {
            sleep(Duration::from_millis(500)).await;
            stop.cancel();
        };
        let began = Instant::now();
        let ((flushed, writes), ()) = tokio::join!(flush(3, opened), interrupt);
        assert_eq!((writes, began.elapsed().as_millis()), (2, 500));
        assert!(flushed.failed.is_empty() && flushed.error.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn the_settings_limit_a_batch_and_only_lengthen_the_write_timeout() {
        for (configured, expected) in [(5, 60), (180, 180)] {
            let delivery = DeliverySettings {
                batch_size: 1,
                write_timeout: Duration::from_secs(configured),
                ..DeliverySettings::default()
            };
            let (mut replay, _) = open(|_, _| None, &delivery, FailurePolicy::End);
            assert_eq!(replay.context.settings.write_timeout.as_secs(), expected);
            replay.add_missing(builder::envelope(1).received()).await;
            assert!(!replay.has_room_for(&builder::envelope(2).build()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_sink_that_keeps_failing_ends_the_replay() {
        let cases: [(Script, &str, usize); 3] = [
            (|_, _| Some(Fault::transient("reset")), "reset", 2),
            (|_, _| Some(Fault::sink_down("disk full")), "disk full", 2),
            (|_, _| Some(Fault::throttled("429")), "429", 10),
        ];
        for (script, detail, expected_writes) in cases {
            let (flushed, writes) = replay(3, script).await;
            assert!(flushed.stored.is_empty() && flushed.refused.is_empty());
            assert_eq!(
                flushed.error.unwrap().to_string(),
                format!("the scripted sink: {detail}")
            );
            assert_eq!(writes, expected_writes, "{detail}");
        }
    }
}

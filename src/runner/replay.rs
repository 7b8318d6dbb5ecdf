//! Stores messages that belong to no durable, for `jetsink dlq redrive --through-pipeline` and
//! `jetsink audit --repair`.
//!
//! They pass the same checks and rounds as deliveries. Nothing is settled and no dead letter is
//! published: the caller gets the proofs and the rejections. A command must end, so a replay does
//! not wait for a sink that fails, as the loop would.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::context::RunnerContext;
use super::dead_letters::DeadLetters;
use super::output::RoundExecutor;
use super::parts::RunnerParts;
use super::ports::Ports;
use super::settings::DeliverySettings;
use super::work::PendingRetry;
use crate::base::activity::Activity;
use crate::delivery::{Admitted, BoxFuture, Committed, Order, Recalled, Received, Rejected, Sink};
use crate::disposition::{Destination, RetryCause};
use crate::message::envelope::{Envelope, Identity};
use crate::telemetry::Metrics;

const BATCH_SIZE: usize = 200;
const BATCH_BYTES: usize = 4 << 20;
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the sink can take to say whether it has a message.
const RECALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a throttled record is sent again. The pause grows by a second each time.
const THROTTLED_RETRIES: u64 = 8;
/// With more destinations that fail, the whole sink counts as down.
const MAX_FAILING_DESTINATIONS: usize = 100;

/// Checks messages, and writes them in batches.
pub(crate) struct Replay {
    /// Records that have passed the checks, for the next [`flush`](Self::flush).
    batch: Vec<Admitted>,
    bytes: usize,
    sink: Arc<dyn Sink>,
    rounds: Arc<RoundExecutor>,
    dead_letters: DeadLetters,
    context: Arc<RunnerContext>,
    /// The destinations that have failed, with their errors. `None`: the first failure ends the
    /// replay.
    failing: Option<BTreeMap<Destination, Arc<str>>>,
}

/// What [`Replay::add`] has done with a message.
#[derive(Debug)]
pub(crate) enum Added {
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
pub(crate) struct Flushed {
    pub(crate) stored: Vec<Committed>,
    pub(crate) refused: Vec<Rejected>,
    /// The records whose destination fails while the replay goes on, with its error.
    pub(crate) left_out: Vec<(Identity, Arc<str>)>,
    /// Why the rest was given up.
    pub(crate) error: Option<WriteError>,
}

/// The sink fails for a record without refusing it.
#[derive(Debug, thiserror::Error)]
#[error("the {sink} sink: {detail}")]
pub(crate) struct WriteError {
    sink: &'static str,
    detail: Arc<str>,
}

/// The sink does not say in time whether it has a message.
#[derive(Debug, thiserror::Error)]
#[error("the sink cannot say whether it has the message")]
pub(crate) struct RecallError;

/// Decides immediately before each try whether a record is still written.
pub(crate) trait WriteCheck: Send {
    fn permits(&mut self, record: Identity) -> BoxFuture<'_, bool>;
}

struct PermitAll;

impl WriteCheck for PermitAll {
    fn permits(&mut self, _record: Identity) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(true))
    }
}

impl Replay {
    /// Creates a replay. `rate_limit` is `delivery.rate_limit`, and `order` applies within each
    /// batch.
    pub(crate) fn new(
        ports: Ports,
        rate_limit: Option<f64>,
        order: Order,
        metrics: &Arc<Metrics>,
    ) -> Self {
        let settings = DeliverySettings {
            rate_limit,
            order,
            write_timeout: WRITE_TIMEOUT,
            // Without a delivery there is no lease to extend, and no ownership to wait for.
            in_progress: false,
            ..DeliverySettings::default()
        };
        // The seed is for the jitter of retry delays, and a replay has fixed delays.
        let unused_seed = 0;
        let parts = RunnerParts::new(&ports, settings, metrics, Activity::default(), unused_seed);
        Self {
            batch: Vec::new(),
            bytes: 0,
            sink: ports.sink,
            rounds: parts.output.into_rounds(),
            dead_letters: parts.dead_letters,
            context: parts.context,
            failing: None,
        }
    }

    /// Lets the replay go on if one destination of several fails.
    pub(crate) fn passing_over_failing_destinations(mut self) -> Self {
        self.failing = Some(BTreeMap::new());
        self
    }

    /// Returns whether the batch can take this message. It cannot have the same message twice.
    pub(crate) fn has_room_for(&self, envelope: &Envelope) -> bool {
        let limits = self.sink.limits();
        let identity = envelope.identity();
        self.batch.len() < BATCH_SIZE.min(limits.max_records)
            && self.bytes + envelope.weight() <= BATCH_BYTES.min(limits.max_bytes)
            && self
                .batch
                .iter()
                .all(|record| record.identity() != identity)
    }

    /// Checks a message and adds it to the batch, unless the sink has it already.
    pub(crate) async fn add(&mut self, received: Received) -> Result<Added, RecallError> {
        let received = match received.recall(&*self.sink, RECALL_TIMEOUT).await {
            Recalled::Stored(proof) => return Ok(Added::AlreadyStored(proof)),
            Recalled::Unknown(received) => *received,
            Recalled::NoAnswer(_) => return Err(RecallError),
        };
        Ok(self.add_missing(received).await)
    }

    /// As [`add`](Self::add), for a message that is known to be missing: the sink is not asked.
    pub(crate) async fn add_missing(&mut self, received: Received) -> Added {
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
    pub(crate) async fn flush(&mut self) -> Flushed {
        self.flush_checked(&mut PermitAll).await
    }

    /// As [`flush`](Self::flush), but drops each record that `check` no longer permits.
    pub(crate) async fn flush_checked(&mut self, check: &mut dyn WriteCheck) -> Flushed {
        let batch = std::mem::take(&mut self.batch);
        self.bytes = 0;
        let mut flushed = Flushed::default();
        for (retry, _) in self.round(batch, check, &mut flushed).await {
            let identity = retry.record.identity();
            let destination = retry.record.destination();
            let known = self.failing.as_ref().and_then(|all| all.get(&destination));
            if let Some(detail) = known {
                flushed.left_out.push((identity, Arc::clone(detail)));
                continue;
            }
            let Err(error) = self.retry_alone(retry.record, check, &mut flushed).await else {
                continue;
            };
            let failing = self.failing.as_mut().filter(|all| {
                destination != Destination::default() && all.len() < MAX_FAILING_DESTINATIONS
            });
            let Some(failing) = failing else {
                flushed.error = Some(error);
                break;
            };
            failing.insert(destination, Arc::clone(&error.detail));
            flushed.left_out.push((identity, error.detail));
        }
        flushed
    }

    /// Writes one record, and repeats that a few times while the destination throttles. Returns an
    /// error if the record is neither stored nor refused.
    async fn retry_alone(
        &self,
        mut record: Admitted,
        check: &mut dyn WriteCheck,
        flushed: &mut Flushed,
    ) -> Result<(), WriteError> {
        let mut pauses = (1..=THROTTLED_RETRIES).map(Duration::from_secs);
        while let Some((retry, detail)) = self.round(vec![record], check, flushed).await.pop() {
            let is_throttled = retry.history.cause() == Some(RetryCause::Throttled);
            match pauses.next() {
                Some(pause) if is_throttled => sleep(pause).await,
                Some(_) | None => {
                    let sink = self.sink.name();
                    return Err(WriteError { sink, detail });
                }
            }
            record = retry.record;
        }
        Ok(())
    }

    /// Tries once to store the records. Adds the stored and the refused records to `flushed`, and
    /// returns the others with their errors.
    async fn round(
        &self,
        candidates: Vec<Admitted>,
        check: &mut dyn WriteCheck,
        flushed: &mut Flushed,
    ) -> Vec<(PendingRetry, Arc<str>)> {
        let mut records = Vec::with_capacity(candidates.len());
        for record in candidates {
            if check.permits(record.identity()).await {
                records.push(record);
            }
        }
        if records.is_empty() {
            return Vec::new();
        }
        let identities: Vec<_> = records.iter().map(Admitted::identity).collect();
        let (stored, failed) = self.rounds.replay(records).await;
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
    use parking_lot::Mutex;

    use super::*;
    use crate::base::clock::SystemClock;
    use crate::base::reason::ReasonCode;
    use crate::delivery::{Guarantee, SinkLimits, Turn, WriteBatch, WriteReport};
    use crate::disposition::{Fault, Refusal};
    use crate::stages::{Gate, GateSettings};
    use crate::testing::builders;

    /// The fault of a whole write, given its stream sequences and the number of writes before it.
    type Script = fn(&[u64], usize) -> Option<Fault>;

    struct ScriptedSink {
        script: Script,
        writes: Mutex<usize>,
    }

    impl Sink for ScriptedSink {
        fn name(&self) -> &'static str {
            "scripted"
        }

        fn limits(&self) -> SinkLimits {
            SinkLimits {
                max_records: 50,
                max_bytes: 1 << 20,
            }
        }

        fn guarantee(&self) -> Guarantee {
            Guarantee::OnceWithOneWriter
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

        fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
            Box::pin(async { Ok(()) })
        }

        fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
            Box::pin(async { Ok(()) })
        }
    }

    /// Replays the messages 1 to `count` as one batch. Also returns the number of writes.
    async fn replay(count: u64, script: Script) -> (Flushed, usize) {
        let sink = Arc::new(ScriptedSink {
            script,
            writes: Mutex::new(0),
        });
        let ports = Ports {
            gate: Arc::new(Gate::open(GateSettings::default()).unwrap()),
            sink: Arc::clone(&sink) as Arc<dyn Sink>,
            clock: Arc::new(SystemClock),
            spans: None,
        };
        let mut replay = Replay::new(
            ports,
            None,
            Order::Stream,
            &Arc::new(Metrics::new().unwrap()),
        );
        for sequence in 1..=count {
            let received = builders::envelope(sequence).received();
            assert!(replay.has_room_for(received.envelope()));
            assert!(matches!(replay.add(received).await, Ok(Added::Batched)));
            assert!(!replay.has_room_for(&builders::envelope(sequence).build()));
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

//! Calls the sink to write, probe or look up messages, with timeouts and under the rate limit.
//!
//! Some sinks store duplicates if two daemons write a message at once. They need *ownership*: the
//! certainty that the server gives the message to no other daemon. Their writes are aborted when
//! that certainty ends.

mod large_batches;
mod stop_deadline;
mod write_timer;

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::log_throttle::LogThrottle;
use jetsink_delivery::{
    self as delivery, Admitted, BatchOrder, InFlight, LookupResult, Order, Sink, SinkLimits, Turn,
    TurnOver, WriteOutcome,
};
use jetsink_disposition::backpressure::{Isolation, Pacer, Pacing};
use jetsink_disposition::{Fault, GiveUpAfter};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

pub(super) use self::large_batches::LargeBatches;
use self::large_batches::TimedWrite;
use self::stop_deadline::StopDeadline;
use self::write_timer::WriteTimer;
use crate::batch_log;
use crate::context::RunnerContext;
use crate::freeze::FreezeDetector;
use crate::queues::KeyOrder;
use crate::settlement::{Ownership, Settler};

/// A write begins no request after this time. What it has stored is acknowledged, and another write
/// continues with the rest.
pub(super) const WRITE_TIME_SLICE: Duration = Duration::from_secs(2);
/// The timeout for a sink that needs ownership. It is long, since without a response nobody knows
/// what such a sink will store.
const OWNED_WRITE_TIMEOUT: Duration = Duration::from_secs(300);
const OWNERSHIP_LOST: &str = "the server does not confirm in-progress in time, so another daemon \
    can get the messages and jetsink aborts their write; if this repeats, check the connection to \
    NATS and the CPU time of both sides, or raise the ack wait";

/// The result of a write.
pub(super) enum WriteEnd {
    /// Each record has a result, except the records whose requests are still in flight.
    Reported(WriteOutcome, Vec<InFlight>),
    /// The write was aborted because another daemon can get these records. Neither the sink nor a
    /// record is to blame.
    OwnershipLost(Vec<Admitted>),
    /// The write has not begun: when its turn came, the sink had turned slow, a stop had too little
    /// time left, or an earlier batch had left a key claimed.
    Withdrawn(Vec<Admitted>),
}

/// When a write may begin.
pub(super) struct Admittance<'a> {
    /// The end of the earlier batches. The sink can encode its records meanwhile.
    pub(super) turn: Turn,
    /// The number of those batches. The timeout grows with it.
    pub(super) batches_ahead: u32,
    /// The write begins whatever [`SinkWriter::max_write`] says.
    pub(super) is_required: bool,
    /// The write is withdrawn unless this order is clear at its turn.
    pub(super) unchecked_order: Option<&'a KeyOrder>,
}

impl Admittance<'_> {
    pub(super) const fn now() -> Self {
        Self {
            turn: Turn::now(),
            batches_ahead: 0,
            is_required: false,
            unchecked_order: None,
        }
    }
}

/// Calls the sink. The loop and its rounds share it.
#[derive(Debug)]
pub(super) struct SinkWriter {
    sink: Arc<dyn Sink>,
    order: BatchOrder,
    /// `delivery.write_timeout`.
    timeout: Duration,
    /// Tracks until when no other daemon can get the messages. Only for sinks that store duplicates
    /// if two daemons write a message at once.
    ownership: Option<Arc<Ownership>>,
    /// Allows one line about lost ownership every 10 seconds.
    log_throttle: LogThrottle<10>,
    /// Detects that the process stood still for longer than the ack wait.
    freeze: Arc<FreezeDetector>,
    pacer: Arc<Pacer>,
    timer: WriteTimer,
    large_batches: LargeBatches,
    stop_deadline: StopDeadline,
    probes_when_idle: bool,
    context: Arc<RunnerContext>,
}

impl SinkWriter {
    pub(super) fn new(
        sink: &Arc<dyn Sink>,
        context: &Arc<RunnerContext>,
        settler: &Settler,
    ) -> Self {
        let settings = &context.settings;
        let order = match settings.order {
            _ if settings.strict => BatchOrder::Strict,
            Order::Any => BatchOrder::Any,
            Order::Stream | Order::Subject => BatchOrder::Kept,
        };
        Self {
            sink: Arc::clone(sink),
            order,
            timeout: settings.write_timeout,
            ownership: settler.ownership(),
            log_throttle: LogThrottle::default(),
            freeze: Arc::clone(settler.freeze()),
            pacer: Arc::new(Pacer::new(settings.rate_limit)),
            timer: WriteTimer::new(Instant::now()),
            large_batches: LargeBatches::default(),
            stop_deadline: StopDeadline::default(),
            probes_when_idle: settings.idle_probe,
            context: Arc::clone(context),
        }
    }

    pub(super) const fn sink(&self) -> &Arc<dyn Sink> {
        &self.sink
    }

    pub(super) fn sink_name(&self) -> &'static str {
        self.sink.profile().name
    }

    pub(super) fn sink_limits(&self) -> SinkLimits {
        self.sink.profile().limits
    }

    /// `delivery.write_timeout`.
    pub(super) const fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) fn pacer(&self) -> &Pacer {
        &self.pacer
    }

    pub(super) const fn large_batches(&self) -> &LargeBatches {
        &self.large_batches
    }

    pub(super) const fn stop_deadline(&self) -> &StopDeadline {
        &self.stop_deadline
    }

    /// Returns how many messages the next write may have. That is 0 if a stop may write no more.
    pub(super) fn max_write(&self, now: Instant) -> usize {
        if self.stop_deadline.allows_write(now) {
            self.large_batches.max_write(now)
        } else {
            0
        }
    }

    /// Writes the records as one batch, and returns the result of each.
    pub(super) async fn write(
        &self,
        records: Vec<Admitted>,
        admittance: Admittance<'_>,
        isolation: Isolation,
    ) -> WriteEnd {
        let timeout = if self.ownership.is_some() {
            OWNED_WRITE_TIMEOUT
        } else {
            self.timeout
        };
        let pacing = Arc::new(Pacing::new(
            Arc::clone(&self.pacer),
            timeout,
            Some(WRITE_TIME_SLICE),
            isolation,
        ));
        let total_timeout = timeout.saturating_mul(admittance.batches_ahead.saturating_add(1));
        let messages = records.len();
        // The speed of the sink can change, and a stop can begin, while a batch awaits its turn.
        let (turn_of_sink, guard) = Turn::guarded();
        let mut timed = None;
        let mut is_withdrawn = false;
        let mut has_lost_ownership = false;
        let end = async {
            tokio::select! {
                biased;
                reason = self.freeze.noticed() => Fault::aborted(&reason),
                () = self.ownership_ended() => {
                    has_lost_ownership = true;
                    Fault::Deferred
                }
                reason = pacing.write_deadline(total_timeout) => Fault::aborted(&reason),
                () = self.relay_turn(admittance, guard, messages, &mut timed) => {
                    is_withdrawn = true;
                    Fault::Deferred
                }
            }
        };
        let began = Instant::now();
        self.begin_call(began);
        let (written, mut in_flight) = delivery::write_paced(
            records,
            &*self.sink,
            turn_of_sink,
            end,
            self.order,
            Arc::clone(&pacing),
        )
        .await;
        if is_withdrawn {
            self.timer.withdrawn();
            let records = written.failed.into_iter().map(|(record, _)| record);
            return WriteEnd::Withdrawn(records.collect());
        }
        if let Some(timed) = timed {
            self.note_write_time(&written, timed.began);
            for request in &mut in_flight {
                request.write_began = timed.began;
            }
            let sink_agrees = self.sink.profile().takes_large_batches;
            self.large_batches.end_write(
                timed,
                written.committed.len(),
                sink_agrees,
                Instant::now(),
            );
        }
        self.context.metrics.batch_records.observe(messages);
        self.context.metrics.write_seconds.observe(began.elapsed());
        batch_log::written(&written, &in_flight, began);
        if has_lost_ownership {
            return self.end_without_ownership(written, began).await;
        }
        let has_timed_out = began.elapsed() >= timeout
            && written.failed.iter().any(|(_, fault)| fault.is_unclear());
        let may_hang = has_timed_out || !in_flight.is_empty();
        self.end_call(may_hang && written.committed.is_empty());
        in_flight.iter().for_each(|_| self.begin_call(began));
        WriteEnd::Reported(written, in_flight)
    }

    /// Awaits the turn of a batch, passes the turn to the sink by dropping the guard, and starts to
    /// time the write. Returns only if the write must be withdrawn by then.
    async fn relay_turn(
        &self,
        admittance: Admittance<'_>,
        guard: TurnOver,
        messages: usize,
        timed: &mut Option<TimedWrite>,
    ) {
        admittance.turn.wait().await;
        let now = Instant::now();
        let is_too_large = messages > self.max_write(now) && !admittance.is_required;
        if is_too_large || (admittance.unchecked_order).is_some_and(|order| !order.is_clear()) {
            return;
        }
        *timed = Some(self.large_batches.begin_write(messages, now));
        drop(guard);
        std::future::pending().await
    }

    /// Remembers how long a write took, unless it has only waited to send its records.
    fn note_write_time(&self, written: &WriteOutcome, began: Instant) {
        let mut faults = written.failed.iter().map(|(_, fault)| fault);
        if !written.committed.is_empty() || faults.any(|fault| !matches!(fault, Fault::Deferred)) {
            self.stop_deadline.note_write(began.elapsed());
        }
    }

    /// Waits until the ownership ends. Never returns for a sink that needs no ownership.
    async fn ownership_ended(&self) {
        match &self.ownership {
            Some(ownership) => ownership.ended().await,
            None => std::future::pending().await,
        }
    }

    /// Reports an aborted write, and returns its records after a retry delay.
    async fn end_without_ownership(&self, aborted: WriteOutcome, began: Instant) -> WriteEnd {
        if self.log_throttle.is_due() {
            warn!(count = aborted.failed.len(), "{OWNERSHIP_LOST}");
        }
        self.timer.aborted(began, OWNERSHIP_LOST, Instant::now());
        // The records have not failed, so nothing else delays their next write.
        sleep(self.context.delays.retry(1)).await;
        let records = aborted.failed.into_iter().map(|(record, _)| record);
        WriteEnd::OwnershipLost(records.collect())
    }

    /// Waits for the response to a request that has outlasted its write.
    pub(super) async fn finish(&self, request: InFlight) -> WriteOutcome {
        let began = Instant::now();
        let write_began = request.write_began;
        let written = request.finish().await;
        // One destination that hangs says nothing about the time that the others need.
        if !written.committed.is_empty() {
            self.note_write_time(&written, write_began);
        }
        batch_log::written(&written, &[], began);
        let may_hang = written.failed.iter().any(|(_, fault)| fault.is_unclear());
        self.end_call(may_hang && !self.is_progressing());
        written
    }

    /// Checks whether the sink can be reached, without sending a message.
    pub(super) async fn probe(&self) -> Result<(), Fault> {
        let probed = timeout(self.timeout, self.sink.probe()).await;
        probed.unwrap_or_else(|_| {
            Err(Fault::transient(format!(
                "the probe did not end within {:?}",
                self.timeout
            )))
        })
    }

    /// Asks the sink whether it has a record whose writes failed.
    pub(super) async fn recall(&self, record: Admitted) -> LookupResult {
        let result = record.recall(&*self.sink, self.timeout).await;
        if let LookupResult::Stored(committed) = &result {
            batch_log::found_in_sink(committed);
        }
        result
    }

    /// Returns true if the sink confirms that it would still accept a record that it stored
    /// earlier.
    pub(super) async fn still_accepts(&self) -> bool {
        let Some(rehearsal) = self.sink.rehearsal() else {
            return false;
        };
        let accepts = if self.context.settings.give_up_after == Some(GiveUpAfter::Never) {
            rehearsal.rehearse()
        } else {
            rehearsal.still_accepts()
        };
        timeout(self.timeout, accepts).await == Ok(Some(true))
    }

    /// Has the sink write a known good record and undo the write. Returns `None` if the result is
    /// unknown.
    pub(super) async fn rehearse(&self) -> Option<bool> {
        timeout(self.timeout, self.sink.rehearsal()?.rehearse())
            .await
            .ok()?
    }

    /// Starts to time a write, or a probe that can hang like one.
    pub(super) fn begin_call(&self, now: Instant) {
        self.timer.began(now);
    }

    /// Stops timing a call. Wakes the event loop if readiness no longer reports slow writes.
    pub(super) fn end_call(&self, has_timed_out: bool) {
        if self.timer.ended(has_timed_out, Instant::now()) {
            self.context.wake_loop.notify_one();
        }
    }

    /// Returns whether the sink has had no call for so long that it must be probed.
    pub(super) fn needs_idle_probe(&self, now: Instant) -> bool {
        let quiet = self.context.activity.quiet_pace();
        self.probes_when_idle && self.timer.needs_idle_probe(quiet, now)
    }

    /// Returns whether a long write is healthy: the destination has asked for a pause, or accepts
    /// requests.
    pub(super) fn is_progressing(&self) -> bool {
        self.pacer.paused_until().is_some() || self.pacer.last_progress().elapsed() < self.timeout
    }

    /// Updates [`slow_writes`](Self::slow_writes).
    pub(super) fn check_speed(&self) {
        let progress = self.pacer.last_progress();
        let last_part_due = self.large_batches.last_part_due().unwrap_or(progress);
        self.timer
            .check(progress.max(last_part_due), Instant::now());
    }

    /// Returns the text for readiness while writes take too long.
    pub(super) fn slow_writes(&self) -> Option<Arc<str>> {
        self.timer.slow()
    }
}

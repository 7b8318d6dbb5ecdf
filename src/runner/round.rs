//! One round of one batch: gate → write → settle.
//!
//! After a round each record is acknowledged, rejected, given back, or returned to the loop for another try. A batch
//! never sleeps. Records that wait for their next try wait in the loop and join a later batch. If other records of
//! that batch succeed, they show that the sink works.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, warn};

use super::admit::{Admission, admit};
use super::attempts::History;
use super::core::Core;
use super::give_back::{Return, return_to_server};
use super::lanes::FirstTry;
use super::ownership::keep_owned;
use super::refusals::LAST;
use super::settings::TemporaryFailureAction;
use super::settle::acknowledge;
use crate::delivery::{
    self, Admitted, BatchOrder, Committed, Order, Received, Rejected, Rejection, Settlement, Turn,
};
use crate::disposition::{Disposition, Failure, Fault, Refusal, Witness, decide};
use crate::envelope::Envelope;
use crate::reason::{ErrorType, ReasonCode, Stage};

/// The longest wait that a destination can ask for.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// A record on its way to the sink.
#[derive(Debug)]
pub(super) enum Work {
    /// The checks have not seen this message yet.
    New(Received),
    /// The message passed the checks, and a write of it has failed before.
    Again(Tried),
}

/// A record that failed and waits for its next try.
#[derive(Debug)]
pub(super) struct Tried {
    pub(super) record: Admitted,
    pub(super) history: History,
    /// The earliest time of the next try.
    pub(super) due: Instant,
    /// The record was in the batch whose failure began the current hold.
    pub(super) raised_hold: bool,
}

impl Work {
    pub(super) const fn envelope(&self) -> &Envelope {
        match self {
            Self::New(received) => received.envelope(),
            Self::Again(tried) => tried.record.envelope(),
        }
    }

    /// The largest batch in which the record can be written.
    pub(super) const fn largest_batch(&self) -> usize {
        match self {
            Self::New(_) => usize::MAX,
            Self::Again(tried) => tried.history.largest_batch,
        }
    }

    /// Gives the delivery back for redelivery after `delay`.
    pub(super) fn release(self, delay: Option<Duration>) -> Settlement {
        match self {
            Self::New(received) => received.release(delay),
            Self::Again(tried) => tried.record.release(delay),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct RoundOutcome {
    /// Records for another round.
    pub(super) retries: Vec<Work>,
    /// Committed messages whose acknowledgement must wait for earlier ones. The next round does not wait for it.
    pub(super) unacknowledged: Vec<Committed>,
    /// Why the sink is down, if it is.
    pub(super) sink_down: Option<String>,
    /// Whether the sink committed anything.
    pub(super) committed: bool,
    /// Whether something shows that the sink works.
    pub(super) has_witness: bool,
}

pub(super) async fn run_round(
    core: Arc<Core>,
    work: Vec<Work>,
    turn: Turn,
    first_try: FirstTry,
) -> RoundOutcome {
    let Admission { records, histories } = admit(&core, keep_owned(&core, work).await).await;
    let size = records.len();
    let mut outcome = RoundOutcome::default();
    if size == 0 {
        turn.wait().await;
        return outcome;
    }
    // Begins only here: a round without records to write says nothing about the sink, and must not hide that another
    // round hangs.
    core.writes.began(Instant::now());
    let (committed, failed) = write(&core, records, turn, first_try.ahead).await;
    // With `delivery.strict` no later record is allowed to overtake one that failed. So the next batch waits until this round
    // ends.
    let _until_the_end = if core.settings.strict {
        Some(first_try)
    } else {
        drop(first_try);
        None
    };
    outcome.committed = !committed.is_empty();
    let witness = witness(&core, outcome.committed, size, &failed).await;
    let is_of_place = |fault: &Fault| matches!(fault, Fault::PlaceDown { .. });
    outcome.has_witness = witness != Witness::None || failed.iter().any(|(_, fault)| is_of_place(fault));
    let mut given_back = Vec::new();
    let mut head_judged = false;
    let mut due_by_failures = BTreeMap::new();
    for (record, fault) in failed {
        let history = histories.get(&record.identity()).copied().unwrap_or_default();
        let tried = Tried { record, history, due: Instant::now(), raised_hold: false };
        if core.settings.strict && std::mem::replace(&mut head_judged, true) {
            // This record comes after the one that failed, so the sink did not try it.
            outcome.retries.push(Work::Again(tried));
            continue;
        }
        let waits_for_place = is_of_place(&fault);
        match judge(&core, tried, fault, witness) {
            Next::Rejected => {}
            Next::Retry(tried) if waits_for_place => {
                // These records share their jitter. Otherwise one large batch would come back as many small ones.
                let due = *due_by_failures.entry(tried.history.uncounted_failures).or_insert(tried.due);
                outcome.retries.push(Work::Again(Tried { due, ..tried }));
            }
            Next::Retry(tried) => outcome.retries.push(Work::Again(tried)),
            Next::GiveBack(tried) => given_back.push(Work::Again(tried)),
            Next::Hold(tried, detail) => {
                outcome.sink_down.get_or_insert(detail);
                outcome.retries.push(Work::Again(tried));
            }
        }
    }
    core.end_write(!outcome.has_witness && outcome.sink_down.is_none() && !outcome.retries.is_empty());
    if !given_back.is_empty() {
        let is_silent = core.settings.temporary_failure_action == TemporaryFailureAction::LeaveUnacked;
        let how = if is_silent { Return::Silently } else { Return::WhenDue };
        outcome.retries.extend(return_to_server(&core, given_back, how).await);
    }
    if core.settles_together() {
        outcome.unacknowledged = committed;
    } else {
        acknowledge(&core, committed).await;
    }
    outcome
}

type Failed = Vec<(Admitted, Fault)>;

/// Writes the records. If the sink refuses a batch and cannot say which record is to blame, the batch is split in
/// halves. Each write has its own deadline. The first write also gets the time of the `ahead` batches before it,
/// since it waits for them.
async fn write(core: &Core, records: Vec<Admitted>, turn: Turn, ahead: u32) -> (Vec<Committed>, Failed) {
    let mut committed = Vec::new();
    let mut failed = Vec::new();
    let mut first = Some((turn, ahead));
    let mut groups = vec![records];
    let mut messages_are_wrong = false;
    let strict = core.settings.strict;
    let order = match core.settings.order {
        _ if strict => BatchOrder::Strict,
        Order::Any => BatchOrder::Any,
        Order::Stream | Order::Subject => BatchOrder::Kept,
    };
    while let Some(group) = groups.pop() {
        let began = Instant::now();
        core.metrics.batch_records.observe(group.len());
        let (turn, ahead) = first.take().unwrap_or((Turn::now(), 0));
        let deadline = core.settings.write_timeout.saturating_mul(ahead.saturating_add(1));
        let sink = &*core.ports.sink;
        let written = match &core.ownership {
            Some(ownership) => delivery::write_until(group, sink, turn, ownership.ended(), order).await,
            None => delivery::write(group, sink, turn, deadline, order).await,
        };
        core.metrics.write_seconds.observe(began.elapsed());
        let refused = written
            .failed
            .iter()
            .filter(|(_, fault)| matches!(fault, Fault::Refused(_) | Fault::RefusedSomewhere(_)));
        if !messages_are_wrong && core.refusals.would_blame_sink(refused.count()) {
            messages_are_wrong = still_accepts(core).await;
        }
        if messages_are_wrong {
            core.refusals.forget();
        }
        let mut undecided = Vec::new();
        let mut stored = written.committed.iter().map(|record| record.identity().sequence).peekable();
        for (record, fault) in written.failed {
            while stored.next_if(|sequence| *sequence < record.identity().sequence).is_some() {
                core.refusals.note_stored();
            }
            match fault {
                Fault::Refused(refusal) => failed.extend(refuse(core, record, refusal, messages_are_wrong)),
                Fault::RefusedSomewhere(refusal) => undecided.push((record, refusal)),
                Fault::Transient { .. }
                | Fault::Throttled { .. }
                | Fault::MissingReference { .. }
                | Fault::Deferred
                | Fault::PlaceDown { .. }
                | Fault::SinkDown { .. } => {
                    failed.push((record, fault));
                }
            }
        }
        stored.take(LAST).for_each(|_| core.refusals.note_stored());
        committed.extend(written.committed);
        if undecided.len() > 1 && core.refusals.is_misconfigured() {
            failed.extend(
                undecided.into_iter().filter_map(|(record, refusal)| refuse(core, record, refusal, false)),
            );
        } else if undecided.len() > 1 {
            let right = undecided.split_off(undecided.len() / 2);
            groups.push(right.into_iter().map(|(record, _)| record).collect());
            groups.push(undecided.into_iter().map(|(record, _)| record).collect());
        } else if let Some((record, refusal)) = undecided.pop() {
            failed.extend(refuse(core, record, refusal, messages_are_wrong));
        }
        while strict
            && !failed.is_empty()
            && let Some(behind) = groups.pop()
        {
            let fault = Fault::transient("a record before it failed, and delivery.strict keeps the order");
            failed.extend(behind.into_iter().map(|record| (record, fault.clone())));
        }
    }
    (committed, failed)
}

/// Whether the sink still stores what it has stored before. Then it refuses the messages, and nothing else is wrong.
async fn still_accepts(core: &Core) -> bool {
    let answer = tokio::time::timeout(core.settings.write_timeout, core.ports.sink.still_accepts()).await;
    answer.is_ok_and(|answer| answer == Some(true))
}

/// Rejects a record that the sink refuses. If the sink refuses nearly everything and the messages are not known to be wrong, the sink is to
/// blame: then the record comes back with this fault.
fn refuse(
    core: &Core,
    record: Admitted,
    refusal: Refusal,
    messages_are_wrong: bool,
) -> Option<(Admitted, Fault)> {
    if !messages_are_wrong && core.refusals.blame_sink() {
        let detail = format!(
            "the sink refuses nearly every message, so jetsink keeps the others and tries again; if the messages are wrong and not the sink, \
             set dead_letter.breaker; the last refusal: {}",
            refusal.detail
        );
        return Some((record, Fault::sink_down(detail)));
    }
    warn!(
        stream_sequence = record.identity().sequence,
        subject = record.envelope().subject,
        reason = %refusal.reason,
        error = refusal.detail,
        sink = core.ports.sink.name(),
        "the sink refuses the message, so it needs a dead letter"
    );
    core.reject(record.refuse(refusal));
    None
}

/// What shows that the sink works: another record of this round, or a probe right after a record that was written
/// alone.
async fn witness(core: &Core, committed: bool, size: usize, failed: &Failed) -> Witness {
    if committed {
        return Witness::AnotherCommitted;
    }
    // A sink can refuse everything and pass every probe.
    if size == 1 && failed.len() == 1 && !core.refusals.is_misconfigured() && probe(core).await.is_ok() {
        return Witness::ProbePassed;
    }
    Witness::None
}

/// Probes the sink, with the deadline of a write.
pub(super) async fn probe(core: &Core) -> Result<(), Fault> {
    let deadline = core.settings.write_timeout;
    let probed = tokio::time::timeout(deadline, core.ports.sink.probe())
        .await
        .unwrap_or_else(|_| Err(Fault::transient(format!("the probe did not end within {deadline:?}"))));
    if probed.is_err() {
        core.outages.fetch_add(1, Ordering::AcqRel);
    }
    probed
}

/// What becomes of a record that was not committed.
enum Next {
    /// The record waits for its dead letter.
    Rejected,
    /// The record stays in memory until its next try.
    Retry(Tried),
    /// The server gets the message back, and delivers it again for the next try.
    GiveBack(Tried),
    /// The sink is down, for this reason.
    Hold(Tried, String),
}

fn judge(core: &Core, mut tried: Tried, fault: Fault, witness: Witness) -> Next {
    let history = &mut tried.history;
    history.reset_after_outage(core.outages.load(Ordering::Acquire));
    history.uncounted_failures = history.uncounted_failures.saturating_add(1);
    let History { attempts, false_alarms, uncounted_failures, .. } = *history;
    let failure = Failure { fault, attempts, witness, uncounted_failures, false_alarms };
    let disposition = decide(&failure, core.settings.max_attempts);
    let fault = failure.fault;
    let identity = tried.record.identity();
    debug!(
        stream_sequence = identity.sequence,
        ?disposition,
        detail = fault.detail(),
        "the record is not committed"
    );
    if let Fault::PlaceDown { place, detail } = &fault {
        core.in_hand.wait_for_place(&identity, place, detail);
    }
    match disposition {
        Disposition::Refuse(refusal) => match refuse(core, tried.record, refusal, false) {
            None => Next::Rejected,
            Some((record, fault)) => {
                Next::Hold(Tried { record, raised_hold: true, ..tried }, fault.detail().to_owned())
            }
        },
        Disposition::Exhausted => {
            core.metrics.attempts_counted.increment();
            core.reject(exhaust(tried.record, attempts + 1, &fault));
            Next::Rejected
        }
        Disposition::Retry { counted, alone } => {
            let mut failures = uncounted_failures;
            if counted {
                core.metrics.attempts_counted.increment();
                history.attempts += 1;
                history.uncounted_failures = 0;
                failures = history.attempts;
            }
            if alone {
                history.largest_batch = 1;
            }
            // The probe passed, but no other record was written. The sink perhaps still fails for all records, so the
            // longest delay applies.
            let floor = if alone { core.settings.retry.max } else { Duration::ZERO };
            let asked = if let Fault::Transient { retry_after, .. } = fault { retry_after } else { None };
            let asked = asked.unwrap_or_default().min(LONGEST_WAIT);
            tried.due = Instant::now() + core.delay(failures).max(floor).max(asked);
            let stays = core.settings.temporary_failure_action == TemporaryFailureAction::HoldBatch;
            if stays || !core.may_give_back(&identity) { Next::Retry(tried) } else { Next::GiveBack(tried) }
        }
        Disposition::Hold => {
            tried.raised_hold = true;
            Next::Hold(tried, fault.detail().to_owned())
        }
    }
}

/// Rejects a record that has failed `delivery.max_attempts` times.
fn exhaust(record: Admitted, attempts: u32, fault: &Fault) -> Rejected {
    warn!(
        stream_sequence = record.identity().sequence,
        subject = record.envelope().subject,
        attempts,
        error = fault.detail(),
        "the sink failed to store the message delivery.max_attempts times, so it needs a dead letter"
    );
    record.reject(Rejection {
        stage: Stage::Delivery,
        reason: ReasonCode::AttemptsExhausted,
        error_type: ErrorType::AttemptsExhausted,
        detail: format!(
            "{attempts} attempts failed while the sink worked for others; the last: {}",
            fault.detail()
        ),
        quote: None,
    })
}

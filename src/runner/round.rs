//! One round of one batch: gate → write → settle.
//!
//! After a round each record is acknowledged, rejected, given back, or returned to the loop for another try. A batch never
//! sleeps for a record that failed (adr/0009).

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::admit::{Admission, admit};
use super::attempts::History;
use super::blame::{Blame, Failed, Judged};
use super::core::Core;
use super::give_back::{Return, return_to_server};
use super::lanes::FirstTry;
use super::ownership::{LONGEST_WRITE, keep_owned};
use super::refusals::sort_out_refusals;
use super::settings::TemporaryFailureAction;
use super::settle::acknowledge;
use crate::backpressure::Pacing;
use crate::delivery::{
    self, Admitted, BatchOrder, Committed, Order, Received, Settlement, Turn, WriteOutcome,
};
use crate::disposition::Fault;
use crate::envelope::{Envelope, Identity};

/// A write begins no request after this time. What it has stored is acknowledged, and another write continues with the rest.
const SLICE: Duration = Duration::from_secs(2);

/// A record on its way to the sink.
#[derive(Debug)]
pub(super) enum Work {
    /// The checks have not seen this message yet.
    New(Received),
    /// The message passed the checks, and an earlier round did not store it.
    Again(Tried),
}

/// A record that waits for its next try.
#[derive(Debug)]
pub(super) struct Tried {
    pub(super) record: Admitted,
    pub(super) history: History,
    /// The earliest time of the next try.
    pub(super) due: Instant,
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

/// Why a round runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    #[default]
    Store,
    /// To try records again that have failed while others were stored.
    Retry,
    /// To find out whether the sink works: each record is written alone, and the round ends at the first success.
    Trial,
}

#[derive(Debug, Default)]
pub(super) struct RoundOutcome {
    pub(super) purpose: Purpose,
    /// Records for another round.
    pub(super) retries: Vec<Work>,
    /// Committed messages whose acknowledgement must wait for earlier ones. The next round does not wait for it.
    pub(super) unacknowledged: Vec<Committed>,
    /// Why the sink cannot be reached, if it cannot.
    pub(super) hold: Option<String>,
    /// Whether the sink committed anything.
    pub(super) committed: bool,
    /// Whether the last write failed in a way that can mean an outage.
    pub(super) failed: bool,
    /// Whether it had an unclear error.
    pub(super) is_unclear: bool,
    /// Whether records were left unsent because jetsink stops.
    pub(super) is_cut_short: bool,
}

/// A round between its checks and its settlements.
struct Round<'a> {
    core: &'a Core,
    began: Instant,
    histories: HashMap<Identity, History>,
    /// The records of the next writes.
    groups: VecDeque<Vec<Admitted>>,
    committed: Vec<Committed>,
    given_back: Vec<Work>,
    /// The sink has shown that it still works, so its refusals are about the messages.
    messages_are_wrong: bool,
    outcome: RoundOutcome,
}

pub(super) async fn run_round(
    core: Arc<Core>,
    work: Vec<Work>,
    turn: Turn,
    first_try: FirstTry,
    purpose: Purpose,
) -> RoundOutcome {
    let Admission { records, histories } = admit(&core, keep_owned(&core, work).await).await;
    let outcome = RoundOutcome {
        purpose,
        ..RoundOutcome::default()
    };
    if records.is_empty() {
        turn.wait().await;
        return outcome;
    }
    let mut round = Round {
        core: &core,
        began: Instant::now(),
        groups: groups(records, &histories, purpose),
        histories,
        committed: Vec::new(),
        given_back: Vec::new(),
        messages_are_wrong: false,
        outcome,
    };
    let mut first = Some((turn, first_try.ahead));
    while let Some(group) = round.groups.pop_front() {
        let (turn, ahead) = first.take().unwrap_or((Turn::now(), 0));
        round.store(group, turn, ahead).await;
    }
    // With `delivery.strict` no later record is allowed to overtake one that failed. So the next batch waits until this round
    // ends.
    let _until_the_end = core.settings.strict.then_some(first_try);
    round.settle().await
}

/// Divides the records into writes, so that none is in a larger batch than its history allows.
fn groups(
    records: Vec<Admitted>,
    histories: &HashMap<Identity, History>,
    purpose: Purpose,
) -> VecDeque<Vec<Admitted>> {
    if histories.is_empty() && purpose != Purpose::Trial {
        return VecDeque::from([records]);
    }
    let mut groups: VecDeque<Vec<Admitted>> = VecDeque::new();
    let mut limit = 0;
    for record in records {
        let largest_batch = match purpose {
            Purpose::Store | Purpose::Retry => histories
                .get(&record.identity())
                .map_or(usize::MAX, |history| history.largest_batch),
            Purpose::Trial => 1,
        };
        limit = limit.min(largest_batch);
        match groups.back_mut().filter(|group| group.len() < limit) {
            Some(group) => group.push(record),
            None => {
                limit = largest_batch;
                groups.push_back(vec![record]);
            }
        }
    }
    groups
}

impl Round<'_> {
    /// Writes one group, and decides about each of its records.
    async fn store(&mut self, group: Vec<Admitted>, turn: Turn, ahead: u32) {
        let (core, size) = (self.core, group.len());
        let WriteOutcome {
            mut committed,
            failed,
        } = self.write(group, turn, ahead).await;
        let (deferred, failed): (Failed, Failed) = failed
            .into_iter()
            .partition(|(_, fault)| *fault == Fault::Deferred);
        let deferred: Vec<_> = deferred.into_iter().map(|(record, _)| record).collect();
        let (mut failed, undecided) =
            sort_out_refusals(core, &committed, failed, &mut self.messages_are_wrong).await;
        if core.settings.strict && failed.len() > 1 {
            // Only the first failure stops the lane, and the records behind it wait with it.
            self.return_untried(failed.drain(1..).map(|(record, _)| record));
        }
        self.outcome.is_unclear = failed.iter().any(|(_, fault)| fault.is_unclear());
        let blame = Blame {
            core,
            histories: &self.histories,
            size,
        };
        let judged = blame.judge_write(&committed, failed).await;
        let has_stored = !committed.is_empty();
        let has_failed = judged.has_failure;
        self.outcome.committed |= has_stored;
        self.outcome.failed = judged.may_be_outage && !has_stored;
        self.committed.append(&mut committed);
        self.take(judged);

        let has_deferred = !deferred.is_empty();
        for group in [deferred]
            .into_iter()
            .chain(halves(undecided).into_iter().rev())
        {
            if !group.is_empty() {
                self.groups.push_front(group);
            }
        }
        self.outcome.is_cut_short = has_deferred && core.is_out_of_time();
        if self.must_end(has_failed, has_deferred) {
            let rest = std::mem::take(&mut self.groups);
            self.return_untried(rest.into_iter().flatten());
        } else if has_deferred && !core.settles_together() {
            acknowledge(core, std::mem::take(&mut self.committed)).await;
        }
    }

    /// Whether the remaining records go back to the loop.
    fn must_end(&self, has_failed: bool, has_deferred: bool) -> bool {
        let outcome = &self.outcome;
        let seems_down = outcome.failed && (has_deferred || self.began.elapsed() > SLICE);
        let is_decided = match outcome.purpose {
            Purpose::Store | Purpose::Retry => seems_down,
            Purpose::Trial => outcome.committed,
        };
        is_decided
            || outcome.is_cut_short
            || outcome.hold.is_some()
            || (has_failed && self.core.settings.strict)
    }

    /// Calls the sink. The first write of a batch also gets the time of the `ahead` batches before it, since it waits for them.
    async fn write(&self, group: Vec<Admitted>, turn: Turn, ahead: u32) -> WriteOutcome {
        let core = self.core;
        let order = match core.settings.order {
            _ if core.settings.strict => BatchOrder::Strict,
            Order::Any => BatchOrder::Any,
            Order::Stream | Order::Subject => BatchOrder::Kept,
        };
        let is_throttled_alone = |record: &Admitted| {
            self.histories
                .get(&record.identity())
                .is_some_and(History::is_throttled_alone)
        };
        let adapts = !group.iter().all(is_throttled_alone);
        let timeout = if core.ownership.is_some() {
            LONGEST_WRITE
        } else {
            core.settings.write_timeout
        };
        let pacing = Arc::new(Pacing::new(
            Arc::clone(&core.pacer),
            timeout,
            Some(SLICE),
            adapts,
        ));
        let end = async {
            let deadline = pacing.write_deadline(timeout.saturating_mul(ahead.saturating_add(1)));
            let Some(ownership) = &core.ownership else {
                return deadline.await;
            };
            tokio::select! {
                biased;
                why = ownership.ended() => why,
                why = deadline => why,
            }
        };
        let began = Instant::now();
        core.metrics.batch_records.observe(group.len());
        core.writes.began(began);
        let written = delivery::write_paced(
            group,
            &*core.ports.sink,
            turn,
            end,
            order,
            Arc::clone(&pacing),
        )
        .await;
        core.metrics.write_seconds.observe(began.elapsed());
        let has_timed_out = written.committed.is_empty()
            && began.elapsed() >= timeout
            && written.failed.iter().any(|(_, fault)| fault.is_unclear());
        core.end_write(has_timed_out);
        written
    }

    fn take(&mut self, mut judged: Judged) {
        self.committed.append(&mut judged.remembered);
        self.given_back
            .extend(judged.given_back.into_iter().map(Work::Again));
        self.outcome
            .retries
            .extend(judged.waiting.into_iter().map(Work::Again));
        self.outcome.hold = self.outcome.hold.take().or(judged.hold);
    }

    /// Returns records to the loop that this round has not tried.
    fn return_untried(&mut self, records: impl Iterator<Item = Admitted>) {
        let due = Instant::now();
        for record in records {
            let history = self
                .histories
                .get(&record.identity())
                .copied()
                .unwrap_or_default();
            self.outcome.retries.push(Work::Again(Tried {
                record,
                history,
                due,
            }));
        }
    }

    async fn settle(mut self) -> RoundOutcome {
        let core = self.core;
        if !self.given_back.is_empty() {
            let is_silent =
                core.settings.temporary_failure_action == TemporaryFailureAction::LeaveUnacked;
            let how = if is_silent {
                Return::Silently
            } else {
                Return::WhenDue
            };
            self.outcome
                .retries
                .extend(return_to_server(core, self.given_back, how).await);
        }
        if core.settles_together() {
            self.outcome.unacknowledged = self.committed;
        } else {
            acknowledge(core, self.committed).await;
        }
        self.outcome
    }
}

/// Splits records among which the sink refuses one, to find it.
fn halves(mut records: Vec<Admitted>) -> [Vec<Admitted>; 2] {
    let second = records.split_off(records.len() / 2);
    [records, second]
}

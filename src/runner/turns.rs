//! After repeated crashes a pipeline is on probation, and works in turns: it pulls, and then writes
//! what it has pulled (adr/0016).
//!
//! A crash costs every message in the process a delivery, and any pull can bring a message that is
//! close to the crash limit, a *suspect*. So no pull is open during the writes, and the pipelines
//! of one process that are on probation wait for each other.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

/// How long a pull stays open on probation. The writes and the other pipelines wait for its end.
pub(super) const PULL_EXPIRY: Duration = Duration::from_millis(100);
/// How long a pipeline can send pulls in one turn.
const PULL_TIME: Duration = Duration::from_millis(500);
/// How long the other pipelines wait for a write or a pull that does not end.
const TURN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the other pipelines wait for the write of a suspect, unless its sink has hung before.
const SUSPECT_TURN_TIMEOUT: Duration = Duration::from_secs(60);
/// Writes that finish no message for this long wait for their destination, so pulling goes on.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The queue of the pipelines of one process. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Turns(Arc<Mutex<()>>);

impl Turns {
    pub fn new() -> Self {
        Self::default()
    }
}

/// The state of the messages that a pipeline has pulled and not passed to its sink yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GatheredBatch {
    Empty,
    /// The batch waits for more messages, because of `delivery.linger`.
    Lingering,
    /// The batch takes the messages that the server has now, and is then written.
    Due,
    Full,
    /// The batch has a suspect, which must be written at once and alone.
    Suspect,
}

/// What a pipeline on probation has to do.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProbationWorkload {
    pub(super) wants_to_pull: bool,
    pub(super) has_open_pulls: bool,
    pub(super) batch: GatheredBatch,
    /// Messages that were passed on, and whose first write has not ended.
    pub(super) unwritten: usize,
}

/// What a pipeline on probation may do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProbationStep {
    Wait,
    Pull,
    /// Pass the batch to the sink.
    Write,
}

/// One pipeline's position in the queue. By default the queue has no other pipeline.
#[derive(Default)]
pub(super) struct ProbationTurn {
    turns: Turns,
    state: TurnState,
    /// The last writes took longer than the other pipelines waited.
    has_overrun: bool,
}

#[derive(Default)]
enum TurnState {
    #[default]
    Outside,
    Waiting {
        since: Instant,
        lock: BoxFuture<'static, OwnedMutexGuard<()>>,
    },
    Pulling {
        /// No pull is sent from then on.
        until: Instant,
        guard: OwnedMutexGuard<()>,
    },
    Writing(Writing),
}

struct Writing {
    /// The turn, and when it passes on although the writes have not ended.
    guard: Option<(OwnedMutexGuard<()>, Instant)>,
    /// The lowest number of unwritten messages so far.
    unwritten: usize,
    /// When that number was reached.
    last_progress: Instant,
}

impl ProbationTurn {
    pub(super) fn among(turns: Turns) -> Self {
        Self {
            turns,
            ..Self::default()
        }
    }

    /// Returns what the pipeline may do now. Joins the queue if the pipeline has work and no turn.
    pub(super) fn next_step(&mut self, workload: ProbationWorkload, now: Instant) -> ProbationStep {
        if let Some(step) = self.continue_turn(workload, now) {
            return step;
        }
        if !workload.wants_to_pull && workload.batch == GatheredBatch::Empty {
            return ProbationStep::Wait;
        }
        let Turns(queue) = &self.turns;
        self.state = match Arc::clone(queue).try_lock_owned() {
            Ok(guard) => TurnState::pulling(guard, now),
            Err(_) => TurnState::Waiting {
                since: now,
                lock: Arc::clone(queue).lock_owned().boxed(),
            },
        };
        self.continue_turn(workload, now)
            .unwrap_or(ProbationStep::Wait)
    }

    /// Advances the current turn. Returns `None` if the pipeline is outside the queue now.
    fn continue_turn(
        &mut self,
        workload: ProbationWorkload,
        now: Instant,
    ) -> Option<ProbationStep> {
        match std::mem::take(&mut self.state) {
            TurnState::Outside => None,
            waiting @ TurnState::Waiting { .. } => {
                self.state = waiting;
                Some(ProbationStep::Wait)
            }
            TurnState::Pulling { until, guard } => {
                self.continue_pulling(until, guard, workload, now)
            }
            TurnState::Writing(writing) => self.continue_writing(writing, workload.unwritten, now),
        }
    }

    /// Keeps pulling until the batch or the time is used up, and then begins the write. Returns
    /// `None`, which ends the turn, if there is nothing to write yet.
    fn continue_pulling(
        &mut self,
        until: Instant,
        guard: OwnedMutexGuard<()>,
        workload: ProbationWorkload,
        now: Instant,
    ) -> Option<ProbationStep> {
        let has_room = !matches!(workload.batch, GatheredBatch::Full | GatheredBatch::Suspect);
        let may_pull = workload.wants_to_pull && has_room && now < until;
        if may_pull || (workload.has_open_pulls && now < until + TURN_TIMEOUT) {
            self.state = TurnState::Pulling { until, guard };
            return Some(if may_pull {
                ProbationStep::Pull
            } else {
                ProbationStep::Wait
            });
        }
        let wait = match workload.batch {
            GatheredBatch::Empty => return None,
            GatheredBatch::Lingering if workload.wants_to_pull => return None,
            GatheredBatch::Suspect if !self.has_overrun => SUSPECT_TURN_TIMEOUT,
            GatheredBatch::Lingering
            | GatheredBatch::Due
            | GatheredBatch::Full
            | GatheredBatch::Suspect => TURN_TIMEOUT,
        };
        self.state = TurnState::Writing(Writing {
            guard: Some((guard, now + wait)),
            unwritten: usize::MAX,
            last_progress: now,
        });
        Some(ProbationStep::Write)
    }

    /// Waits for the writes. Returns `None`, which ends the turn, once they are done or have
    /// stalled.
    fn continue_writing(
        &mut self,
        mut writing: Writing,
        unwritten: usize,
        now: Instant,
    ) -> Option<ProbationStep> {
        if unwritten < writing.unwritten {
            writing.unwritten = unwritten;
            writing.last_progress = now;
        }
        if unwritten == 0 {
            self.has_overrun &= writing.guard.is_none();
            return None;
        }
        writing.guard.take_if(|(_, until)| *until <= now);
        if writing.guard.is_none() && now >= writing.last_progress + STALL_TIMEOUT {
            self.has_overrun = true;
            return None;
        }
        self.state = TurnState::Writing(writing);
        Some(ProbationStep::Wait)
    }

    /// Ends the pulls of this turn, because the server has no message now.
    pub(super) fn note_empty_pull(&mut self, now: Instant) {
        if let TurnState::Pulling { until, .. } = &mut self.state {
            *until = now.min(*until);
        }
    }

    /// Leaves the queue, or ends the turn.
    pub(super) fn leave(&mut self) {
        self.state = TurnState::Outside;
    }

    /// Returns whether other pipelines have kept this one from pulling for longer than a usual
    /// turn.
    pub(super) fn is_held_up(&self, now: Instant) -> bool {
        matches!(self.state, TurnState::Waiting { since, .. } if now >= since + PULL_TIME)
    }

    /// Returns the time at which the turn can move on without an event.
    pub(super) fn next_wake(&self, now: Instant) -> Option<Instant> {
        let wake = match &self.state {
            TurnState::Outside | TurnState::Waiting { .. } => None,
            TurnState::Pulling { until, .. } => Some(*until),
            TurnState::Writing(writing) => writing.guard.as_ref().map(|(_, until)| *until),
        };
        wake.filter(|wake| *wake > now)
    }

    /// Waits until the pipeline's turn begins. Cancel-safe.
    pub(super) async fn begins(&mut self) {
        let TurnState::Waiting { lock, .. } = &mut self.state else {
            return pending().await;
        };
        let guard = lock.await;
        self.state = TurnState::pulling(guard, Instant::now());
    }
}

impl TurnState {
    fn pulling(guard: OwnedMutexGuard<()>, now: Instant) -> Self {
        Self::Pulling {
            until: now + PULL_TIME,
            guard,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn with(batch: GatheredBatch, unwritten: usize) -> ProbationWorkload {
        ProbationWorkload {
            wants_to_pull: true,
            has_open_pulls: false,
            batch,
            unwritten,
        }
    }

    /// Two pipelines. The first has begun to write this batch, and the second waits.
    fn writing(batch: GatheredBatch, now: Instant) -> [ProbationTurn; 2] {
        let turns = Turns::new();
        let mut first = ProbationTurn::among(turns.clone());
        let mut second = ProbationTurn::among(turns);
        assert_eq!(first.next_step(with(batch, 0), now), ProbationStep::Write);
        assert_eq!(
            second.next_step(with(GatheredBatch::Empty, 0), now),
            ProbationStep::Wait
        );
        assert!(!begins(&mut second));
        [first, second]
    }

    fn begins(turn: &mut ProbationTurn) -> bool {
        turn.begins().now_or_never().is_some()
    }

    #[test]
    fn a_batch_is_written_when_the_server_has_no_more_and_no_pull_is_open() {
        let now = Instant::now();
        let mut turn = ProbationTurn::default();
        assert_eq!(
            turn.next_step(with(GatheredBatch::Due, 0), now),
            ProbationStep::Pull
        );
        turn.note_empty_pull(now);
        let open = ProbationWorkload {
            has_open_pulls: true,
            ..with(GatheredBatch::Due, 0)
        };
        assert_eq!(turn.next_step(open, now), ProbationStep::Wait);
        assert_eq!(
            turn.next_step(with(GatheredBatch::Due, 0), now),
            ProbationStep::Write
        );
        assert_eq!(
            turn.next_step(with(GatheredBatch::Empty, 9), now),
            ProbationStep::Wait
        );
        assert_eq!(
            turn.next_step(with(GatheredBatch::Empty, 0), now),
            ProbationStep::Pull
        );
    }

    #[test]
    fn a_batch_lingers_over_many_turns_unless_no_message_can_come() {
        let now = Instant::now();
        let mut turn = ProbationTurn::default();
        let lingering = with(GatheredBatch::Lingering, 0);
        for turns in 0..3 {
            assert_eq!(
                turn.next_step(lingering, now + turns * PULL_TIME),
                ProbationStep::Pull
            );
        }
        let without_room = ProbationWorkload {
            wants_to_pull: false,
            ..lingering
        };
        assert_eq!(turn.next_step(without_room, now), ProbationStep::Write);
    }

    #[test]
    fn a_write_that_hangs_holds_up_its_neighbour_briefly() {
        let now = Instant::now();
        let [mut hung, mut healthy] = writing(GatheredBatch::Full, now);
        assert_eq!(
            hung.next_step(with(GatheredBatch::Empty, 9), now + TURN_TIMEOUT),
            ProbationStep::Wait
        );
        assert!(begins(&mut healthy));
    }

    #[test]
    fn a_suspect_holds_up_its_neighbour_for_long_but_only_once_if_its_sink_hangs() {
        let now = Instant::now();
        let [mut hung, mut healthy] = writing(GatheredBatch::Suspect, now);
        hung.next_step(
            with(GatheredBatch::Empty, 1),
            now + SUSPECT_TURN_TIMEOUT / 2,
        );
        assert!(!begins(&mut healthy));
        let now = now + SUSPECT_TURN_TIMEOUT;
        hung.next_step(with(GatheredBatch::Empty, 1), now);
        assert!(begins(&mut healthy));

        healthy.leave();
        hung.leave();
        assert_eq!(
            hung.next_step(with(GatheredBatch::Suspect, 1), now),
            ProbationStep::Write
        );
        assert_eq!(hung.next_wake(now), Some(now + TURN_TIMEOUT));
    }

    #[test]
    fn nothing_is_pulled_while_slow_writes_make_progress() {
        let mut now = Instant::now();
        let mut turn = ProbationTurn::default();
        assert_eq!(
            turn.next_step(with(GatheredBatch::Full, 0), now),
            ProbationStep::Write
        );
        for unwritten in [9, 8, 7] {
            now += STALL_TIMEOUT;
            assert_eq!(
                turn.next_step(with(GatheredBatch::Empty, unwritten), now),
                ProbationStep::Wait
            );
        }
        assert_eq!(
            turn.next_step(with(GatheredBatch::Empty, 7), now + STALL_TIMEOUT),
            ProbationStep::Pull
        );
    }
}

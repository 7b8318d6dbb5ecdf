//! Pipelines of one process that are on probation after crashes take turns (adr/0016).
//!
//! A crash costs every message in the process a delivery. If two pipelines each had one suspect in
//! memory, the good one would reach the crash limit together with the bad one.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

/// How long a pipeline can send pulls in one turn.
const PULL_TIME: Duration = Duration::from_secs(2);
/// A turn ends after this time even if a pull or a write has not, so that a pipeline which is stuck
/// holds no other up.
const LONGEST_TURN: Duration = Duration::from_secs(60);

/// The queue of the pipelines of one process. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Turns(Arc<Mutex<()>>);

impl Turns {
    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }
}

/// One pipeline's position in the queue.
#[derive(Default)]
pub(super) struct Turn {
    /// `None`: the process has no other pipeline.
    turns: Option<Turns>,
    state: State,
}

#[derive(Default)]
enum State {
    #[default]
    Outside,
    Waiting(BoxFuture<'static, OwnedMutexGuard<()>>),
    Taken {
        since: Instant,
        _guard: OwnedMutexGuard<()>,
    },
}

impl Turn {
    pub(super) fn among(turns: Turns) -> Self {
        Self {
            turns: Some(turns),
            state: State::Outside,
        }
    }

    /// Whether a pipeline on probation may pull now. Queues it, or passes its turn on.
    ///
    /// `is_exposed`: a pull is open, or a message in memory has not been through the sink yet.
    pub(super) fn may_pull(&mut self, wants_to: bool, is_exposed: bool, now: Instant) -> bool {
        let Some(Turns(queue)) = &self.turns else {
            return true;
        };
        if let State::Taken { since, .. } = self.state {
            let age = now.duration_since(since);
            if age < PULL_TIME && (wants_to || is_exposed) {
                return true;
            }
            if !is_exposed || age >= LONGEST_TURN {
                self.state = State::Outside;
            }
        }
        if wants_to && matches!(self.state, State::Outside) {
            self.state = State::Waiting(Arc::clone(queue).lock_owned().boxed());
        }
        false
    }

    /// Leaves the queue, or ends the turn.
    pub(super) fn leave(&mut self) {
        self.state = State::Outside;
    }

    pub(super) const fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting(_))
    }

    /// Returns when a turn that the pipeline waits for begins. Cancel-safe.
    pub(super) async fn begins(&mut self) {
        let State::Waiting(lock) = &mut self.state else {
            return pending().await;
        };
        self.state = State::Taken {
            _guard: lock.await,
            since: Instant::now(),
        };
    }
}

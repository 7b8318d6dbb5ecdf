//! Giving messages back to the server, so that another daemon gets them, or this one later.
//!
//! The limits of a stream also remove messages that are delivered and not settled. Such a message is not delivered
//! again. So jetsink first asks the stream. Messages that the stream perhaps no longer has stay in memory until they are
//! stored.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::core::Core;
use super::round::Work;
use super::settle::release;
use super::suspicion::{Suspicion, may_be_given_back};
use super::{Runner, TaskResult};
use crate::delivery::Presence;
use crate::envelope::Identity;

/// When the server must deliver a message again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Return {
    /// Now, perhaps to another daemon.
    Now,
    /// When its next try is due.
    WhenDue,
    /// After the ack wait: jetsink sends nothing.
    Silently,
}

impl Core {
    /// Whether a nak can give this message back now.
    pub(super) fn may_give_back(&self, identity: &Identity) -> bool {
        let crash_limit = self.crash_limit.load(Ordering::Acquire);
        self.returnable(identity)
            .is_some_and(|count| may_be_given_back(count, crash_limit))
    }

    /// How often the message was delivered; `None` when it cannot be given back to the bound durable.
    pub(super) fn returnable(&self, identity: &Identity) -> Option<u64> {
        let durable = self.bound()?.durable;
        // The server would deliver the message out of order, and no later one could be acknowledged.
        if durable.settles_together && !self.is_draining() {
            return None;
        }
        self.in_hand.returnable(identity, durable.incarnation)
    }
}

impl Runner {
    /// Gives back the messages that wait in the loop and that `may_go`, but not those of running rounds and parked
    /// ones. Returns their number.
    pub(super) fn give_back_where(&mut self, may_go: impl Fn(&Core, &Identity) -> bool) -> usize {
        let core = Arc::clone(&self.core);
        let may_go = |work: &Work| may_go(&core, &work.envelope().identity());
        let mut work = self.lanes.take_if(may_go);
        let others = self
            .suspects
            .drain(..)
            .chain(self.unanswered.drain(..))
            .map(Work::New);
        let others = others.chain(self.retries.drain(..).map(Work::Again));
        let (others, stay): (Vec<_>, Vec<_>) = others.partition(may_go);
        work.extend(others);
        self.keep(stay);
        self.give_back(work)
    }

    /// Gives these messages back. Returns their number.
    pub(super) fn give_back(&mut self, work: Vec<Work>) -> usize {
        let count = work.len();
        if count > 0 {
            let core = Arc::clone(&self.core);
            self.tasks.spawn(async move {
                TaskResult::Kept(return_to_server(&core, work, Return::Now).await)
            });
        }
        count
    }

    /// Puts messages into the loop again that were not given back, or that must be tried again.
    pub(super) fn keep(&mut self, work: Vec<Work>) {
        let mut first = Vec::new();
        for one in work {
            match one {
                Work::New(received)
                    if Suspicion::is_suspect(received.envelope().delivery_count) =>
                {
                    self.suspects.push_back(received);
                }
                Work::Again(tried) if !self.core.settings.strict && tried.history.failures > 0 => {
                    self.retries.push(tried)
                }
                one @ (Work::New(_) | Work::Again(_)) => first.push(one),
            }
        }
        self.lanes.put_first(first, Instant::now());
    }
}

/// Gives back each message that the stream still has, and returns the others.
pub(super) async fn return_to_server(core: &Core, work: Vec<Work>, how: Return) -> Vec<Work> {
    let identities: Vec<_> = work.iter().map(|one| one.envelope().identity()).collect();
    let presence = core.presence(&identities).await;
    let mut kept = Vec::new();
    let mut naks = Vec::new();
    for (one, presence) in work.into_iter().zip(presence) {
        let identity = one.envelope().identity();
        if presence != Presence::Stored {
            core.in_hand.keep([identity]);
            kept.push(one);
            continue;
        }
        let mut delay: Option<Duration> = None;
        if let Work::Again(tried) = &one
            && tried.history.failures > 0
        {
            core.ledger.lock().keep(identity, tried.history);
            delay = (how == Return::WhenDue).then(|| tried.due.duration_since(Instant::now()));
        }
        // A copy of the message is a delivery too, so it is given back as well.
        let copies = core.in_hand.leave([identity]).into_iter().map(Work::New);
        naks.extend(
            [one]
                .into_iter()
                .chain(copies)
                .map(|one| one.release(delay)),
        );
    }
    if how == Return::Silently {
        core.metrics.deliveries_dropped.add(naks.len());
    } else {
        release(core, naks).await;
    }
    kept
}

//! Dead letters: the path of a rejected message into the dead-letter stream.
//!
//! Until a dead letter is confirmed, jetsink keeps the message under its lease and sends no ack,
//! term or nak. So nothing is lost, and no delivery is used up.
//!
//! Any task hands rejected messages to the [`Parking`]. The [`PublishQueue`] is a task of its own
//! that takes them from there. [`DeadLetters`] tells the loop how far they have come.

mod notices;
mod parking;
mod publish_queue;
mod rejections;
mod schedule;
mod waiting_letter;

use std::collections::BTreeMap;
use std::sync::Arc;

use jetsink_delivery::{Admitted, Rejected};
use jetsink_diagnostics::NotReady;

pub(super) use self::notices::RejectionEvent;
pub(super) use self::parking::Parking;
pub(super) use self::publish_queue::PublishQueue;
use crate::work::Work;

/// The event loop's view of the rejected messages that wait for their dead letters.
#[derive(Debug)]
pub(super) struct DeadLetters {
    parking: Arc<Parking>,
}

impl DeadLetters {
    pub(super) fn new(parking: &Arc<Parking>) -> Self {
        Self {
            parking: Arc::clone(parking),
        }
    }

    /// Forgets the publish errors after the durable was bound again, since publishing may work now.
    pub(super) fn note_new_binding(&self) {
        self.parking.clear_problems();
    }

    /// Takes the newly rejected messages, for a caller that runs no [`PublishQueue`].
    pub(super) fn take_rejected(&self) -> impl Iterator<Item = Box<Rejected>> + use<> {
        let (incoming, _released) = self.parking.take_incoming();
        incoming.into_iter().map(|incoming| incoming.rejected)
    }

    /// Takes the messages that get another write, oldest first. They had failed at the sink, and
    /// the dead-letter stream refuses their letters.
    pub(super) fn take_readmitted(&self) -> Vec<Work> {
        let mut records = self.parking.take_readmitted();
        records.sort_unstable_by_key(Admitted::identity);
        records.into_iter().map(Work::untried).collect()
    }

    /// Returns why dead letters are not confirmed, for readiness.
    pub(super) fn problems(&self) -> BTreeMap<NotReady, Arc<str>> {
        self.parking.problems()
    }

    /// Returns whether rejected messages have exceeded their own memory limit, which stops the
    /// pulls.
    pub(super) fn is_parking_full(&self) -> bool {
        self.parking.backlog().unparked > 0
    }

    /// Returns how many rejected messages make no progress, because `dead_letter.breaker` withholds
    /// their letters or the stream does not confirm them.
    pub(super) fn stalled(&self) -> usize {
        self.parking.backlog().stalled
    }

    /// Returns whether rejected messages wait because there is no dead-letter stream at all.
    pub(super) fn lack_stream(&self) -> bool {
        self.stalled() > 0
            && self
                .problems()
                .contains_key(&NotReady::DeadLetterNotConfigured)
    }

    /// Logs how many lines about rejected messages were left out.
    pub(super) fn log_suppressed(&self) {
        self.parking.rejection_log.log_suppressed();
    }
}

#[cfg(test)]
impl DeadLetters {
    pub(super) fn pretend_parking_full(&self) {
        self.parking.set_backlog(parking::LetterBacklog {
            stalled: 1,
            unparked: 1,
        });
        self.parking
            .note_problem(NotReady::DeadLetterUnavailable, "why".into());
    }
}

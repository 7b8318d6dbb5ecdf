//! Passes rejected messages from any task to the publish queue, which publishes their dead letters,
//! and passes that queue's state back to the event loop.
//!
//! A *parked* message counts against a separate memory limit and frees its *permit*, its room among
//! the batches, so pulling continues. While `dead_letter.breaker` is open, dead letters are
//! *withheld*: their messages wait unsettled.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use jetsink_delivery::{Admitted, Rejected, Rejection};
use jetsink_diagnostics::NotReady;
use jetsink_message::envelope::Envelope;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::notices::{RejectionEvent, RejectionLog};
use super::rejections::RejectionWindow;
use crate::context::RunnerContext;

/// Takes rejected messages from any task, and passes them on to the task that publishes.
#[derive(Debug)]
pub(crate) struct Parking {
    pub(crate) rejections: RejectionWindow,
    pub(super) rejection_log: RejectionLog,
    state: Mutex<ParkingState>,
    pub(crate) wake_publisher: Notify,
    context: Arc<RunnerContext>,
}

#[derive(Debug, Default)]
struct ParkingState {
    /// Rejected messages that the publish queue has not taken yet. Permits and parking limits bound
    /// their number.
    incoming: VecDeque<NewRejection>,
    /// How many withheld messages can be published although the breaker is open.
    released: usize,
    /// Rejected messages that get another write, and that the loop has not taken yet.
    readmitted: Vec<Admitted>,
    backlog: LetterBacklog,
    /// Why dead letters are not confirmed, for readiness.
    problems: BTreeMap<NotReady, Arc<str>>,
}

/// A rejected message on its way to the publish queue.
#[derive(Debug)]
pub(super) struct NewRejection {
    /// The message. Boxed, since a rejection has hundreds of bytes and the queues grow and shrink
    /// often.
    pub(super) rejected: Box<Rejected>,
    /// The breaker is open, so the dead letter must wait.
    pub(super) withheld: bool,
    /// Whether the sink may have stored a newer message of the same key already.
    pub(super) is_overtaken: bool,
}

/// The rejected messages that make no progress in the publish queue.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LetterBacklog {
    /// The number of these messages. A graceful stop does not wait for them.
    pub(super) stalled: usize,
    /// How many of them keep a batch permit, since the parking limit is reached. While there are
    /// any, pulling stops.
    pub(super) unparked: usize,
}

impl Parking {
    pub(crate) fn new(context: &Arc<RunnerContext>) -> Self {
        Self {
            rejections: RejectionWindow::new(context.settings.breaker),
            rejection_log: RejectionLog::default(),
            state: Mutex::default(),
            wake_publisher: Notify::new(),
            context: Arc::clone(context),
        }
    }

    /// Takes a rejected message, counts it, and has its dead letter published.
    pub(crate) fn reject(&self, rejected: impl Into<Box<Rejected>>) {
        let is_overtaken = false;
        self.enqueue(rejected.into(), is_overtaken);
    }

    /// Logs and rejects a message behind which newer messages are stored, perhaps of the same key.
    /// Such a message gets no further write.
    pub(crate) fn reject_overtaken(&self, event: RejectionEvent, rejected: Rejected) {
        self.log(event, rejected.envelope(), rejected.rejection());
        let is_overtaken = true;
        self.enqueue(Box::new(rejected), is_overtaken);
    }

    /// Counts the rejection unless the message was rejected before, and wakes the publish queue.
    fn enqueue(&self, mut rejected: Box<Rejected>, is_overtaken: bool) {
        let was_open = self.rejections.is_tripped();
        let mut withheld = false;
        if !rejected.is_repeat() {
            let Rejection { stage, reason, .. } = *rejected.rejection();
            self.context
                .metrics
                .messages_rejected
                .increment((stage, reason));
            withheld = self.rejections.note_rejected(stage);
        }
        if withheld {
            // The trial that closes the breaker can need newer messages of this key.
            rejected.release_key();
        }
        self.state.lock().incoming.push_back(NewRejection {
            rejected,
            withheld,
            is_overtaken,
        });
        self.wake_publisher.notify_one();
        if !was_open && self.rejections.is_tripped() {
            self.wake_loop();
        }
    }

    /// Calls [`log`](Self::log) and [`reject`](Self::reject).
    pub(crate) fn log_and_reject(&self, event: RejectionEvent, rejected: impl Into<Box<Rejected>>) {
        let rejected = rejected.into();
        self.log(event, rejected.envelope(), rejected.rejection());
        self.reject(rejected);
    }

    /// Tells the breaker that a message has passed the checks.
    pub(crate) fn note_passed(&self) {
        self.rejections.note_passed();
    }

    /// Logs what happened to a message, at most once a second for each kind of event.
    pub(crate) fn log(&self, event: RejectionEvent, envelope: &Envelope, rejection: &Rejection) {
        self.rejection_log.log(event, envelope, rejection);
    }

    /// Takes the new rejections, and the number of withheld ones that can be published now.
    pub(super) fn take_incoming(&self) -> (VecDeque<NewRejection>, usize) {
        let mut state = self.state.lock();
        let incoming = std::mem::take(&mut state.incoming);
        let released = std::mem::take(&mut state.released);
        drop(state);
        if self.rejections.is_tripped() {
            (incoming, released)
        } else {
            (incoming, usize::MAX)
        }
    }

    /// Lets this many withheld messages have their dead letters although the breaker is open.
    pub(crate) fn release_withheld(&self, count: usize) {
        self.state.lock().released = count;
        self.wake_publisher.notify_one();
    }

    /// Passes a rejected record to the event loop for another write, because its dead letter
    /// cannot be published.
    pub(super) fn add_readmitted(&self, record: Admitted) {
        self.context.unacked.note_readmitted(record.identity());
        self.state.lock().readmitted.push(record);
    }

    pub(super) fn take_readmitted(&self) -> Vec<Admitted> {
        std::mem::take(&mut self.state.lock().readmitted)
    }

    pub(super) fn backlog(&self) -> LetterBacklog {
        self.state.lock().backlog
    }

    pub(super) fn set_backlog(&self, backlog: LetterBacklog) {
        self.state.lock().backlog = backlog;
    }

    pub(super) fn problems(&self) -> BTreeMap<NotReady, Arc<str>> {
        self.state.lock().problems.clone()
    }

    pub(super) fn note_problem(&self, reason: NotReady, detail: String) {
        self.state.lock().problems.insert(reason, detail.into());
    }

    pub(super) fn clear_problems(&self) {
        self.state.lock().problems.clear();
    }

    /// Makes the loop read the breaker, the backlog and the problems again.
    pub(crate) fn wake_loop(&self) {
        self.context.wake_loop.notify_one();
    }
}

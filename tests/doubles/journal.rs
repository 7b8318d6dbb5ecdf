//! The events of a test in their order. The invariants read nothing else.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::SettlementKind;
use jetsink_message::envelope::{Identity, Incarnation};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// One event.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// The stream stored a message.
    Stored {
        /// The message.
        identity: Identity,
    },
    /// The stream removed a message: an operator purged it or restored a backup, or a limit was reached.
    Removed {
        /// The message.
        identity: Identity,
    },
    /// The server sent a delivery.
    Delivered {
        /// The message.
        identity: Identity,
        /// The reply subject, which names the delivery.
        reply: Bytes,
        /// Which durable of this name it was.
        incarnation: Incarnation,
        /// How often the message was delivered, this one included.
        count: u64,
        /// Which daemon it was sent to.
        daemon: u32,
    },
    /// A daemon took a delivery into its memory.
    TakenIn {
        /// The message.
        identity: Identity,
        /// Which daemon.
        daemon: u32,
    },
    /// The server told a daemon that the stream still has a message. So the daemon can give the message back.
    StillStored {
        /// The message.
        identity: Identity,
        /// Which daemon.
        daemon: u32,
    },
    /// A daemon has stopped normally.
    Stopped {
        /// Which daemon.
        daemon: u32,
        /// How many messages it could neither store nor give back, by its own count.
        unfinished: usize,
    },
    /// A daemon sent a settlement, whether or not it arrived.
    Settled {
        /// The message.
        identity: Identity,
        /// The reply subject of the delivery.
        reply: Bytes,
        /// Which durable of this name it was.
        incarnation: Incarnation,
        /// The kind of settlement.
        kind: SettlementKind,
        /// Which daemon sent it.
        daemon: u32,
    },
    /// The server gave up on a message (`max_deliver`).
    Exhausted {
        /// The message.
        identity: Identity,
        /// How often the server had delivered the message.
        count: u64,
    },
    /// A sink answered a write.
    Wrote {
        /// The stream sequences of its records, in order.
        sequences: Vec<u64>,
        /// How many of them the sink reported as stored.
        committed: usize,
    },
    /// A sink stored a record.
    Committed {
        /// The message.
        identity: Identity,
    },
    /// The dead-letter stream stored a dead letter.
    DeadLettered {
        /// The message.
        identity: Identity,
        /// The reason code of the dead letter.
        reason: ReasonCode,
    },
    /// A daemon was started.
    Started {
        /// Which daemon.
        daemon: u32,
        /// The most messages that this daemon can have in memory. Rejected messages that wait for their dead letters count too.
        in_hand_limit: usize,
    },
    /// A daemon has ended. The messages that it had in memory belong to no daemon now.
    Ended {
        /// Which daemon.
        daemon: u32,
    },
    /// How many deliveries a daemon has in memory, as the server counts them.
    InFlight {
        /// Which daemon.
        daemon: u32,
        /// Unsettled deliveries whose ack wait runs.
        deliveries: usize,
    },
    /// Whether a daemon says that it is ready.
    Readiness {
        /// Which daemon.
        daemon: u32,
        /// True if it is ready.
        ready: bool,
        /// Messages that the durable has not delivered yet, or that are not settled.
        backlog: u64,
    },
    /// A note for people who read the trace.
    Note(String),
}

/// One step and its time.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// Since the journal was opened.
    pub at: Duration,
    /// The event.
    pub step: Step,
}

impl fmt::Display for Entry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:>12.6} ", self.at.as_secs_f64())?;
        match &self.step {
            Step::Stored { identity } => write!(formatter, "stored        {}", identity.sequence),
            Step::Removed { identity } => write!(formatter, "removed       {}", identity.sequence),
            Step::Delivered {
                identity,
                count,
                daemon,
                ..
            } => {
                write!(
                    formatter,
                    "delivered     {} ×{count} to daemon {daemon}",
                    identity.sequence
                )
            }
            Step::TakenIn { identity, daemon } => {
                write!(
                    formatter,
                    "taken in      {} by daemon {daemon}",
                    identity.sequence
                )
            }
            Step::StillStored { identity, daemon } => {
                write!(
                    formatter,
                    "still stored  {}, as daemon {daemon} is told",
                    identity.sequence
                )
            }
            Step::Stopped { daemon, unfinished } => {
                write!(
                    formatter,
                    "stopped       daemon {daemon}, {unfinished} unfinished"
                )
            }
            Step::Settled {
                identity,
                kind,
                daemon,
                ..
            } => {
                write!(
                    formatter,
                    "settled       {} {kind:?} by daemon {daemon}",
                    identity.sequence
                )
            }
            Step::Exhausted { identity, count } => {
                write!(formatter, "exhausted     {} ×{count}", identity.sequence)
            }
            Step::Wrote {
                sequences,
                committed,
            } => {
                write!(
                    formatter,
                    "wrote         {committed} of {} {sequences:?}",
                    sequences.len()
                )
            }
            Step::Committed { identity } => {
                write!(formatter, "committed     {}", identity.sequence)
            }
            Step::DeadLettered { identity, reason } => {
                write!(formatter, "dead letter   {} {reason}", identity.sequence)
            }
            Step::Started {
                daemon,
                in_hand_limit,
            } => {
                write!(
                    formatter,
                    "started       daemon {daemon}, at most {in_hand_limit} in memory"
                )
            }
            Step::Ended { daemon } => write!(formatter, "ended         daemon {daemon}"),
            Step::InFlight { daemon, deliveries } => {
                write!(formatter, "in memory     {deliveries} with daemon {daemon}")
            }
            Step::Readiness {
                daemon,
                ready,
                backlog,
            } => {
                write!(
                    formatter,
                    "readiness     daemon {daemon}: {ready}, backlog {backlog}"
                )
            }
            Step::Note(text) => write!(formatter, "note          {text}"),
        }
    }
}

/// The steps of one test, shared by everything that takes part.
#[derive(Clone, Debug)]
pub struct Journal {
    start: Instant,
    entries: Arc<Mutex<Vec<Entry>>>,
}

impl Journal {
    /// An empty journal; its time starts now.
    #[must_use]
    pub fn open() -> Self {
        Self {
            start: Instant::now(),
            entries: Arc::new(Mutex::new(Vec::new())),
        }
    }

    /// Writes an event with the current time.
    pub fn write(&self, step: Step) {
        self.write_at(Instant::now(), step);
    }

    /// Writes an event with the time `instant`.
    pub fn write_at(&self, instant: Instant, step: Step) {
        let at = instant.saturating_duration_since(self.start);
        self.lock().push(Entry { at, step });
    }

    /// Writes a line for the reader of the trace.
    pub fn note(&self, text: impl Into<String>) {
        self.write(Step::Note(text.into()));
    }

    /// Everything so far.
    #[must_use]
    pub fn entries(&self) -> Vec<Entry> {
        self.lock().clone()
    }

    /// Looks at everything so far without a copy.
    pub fn read<T>(&self, look: impl FnOnce(&[Entry]) -> T) -> T {
        look(&self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.entries.lock()
    }
}

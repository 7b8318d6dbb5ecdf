//! What a sink has noticed at its destination, for the operator.

use parking_lot::Mutex;

/// The most notices that wait to be taken. Later ones are dropped.
const CAPACITY: usize = 64;

/// Something that a sink has noticed. No text has a secret or a value of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SinkNotice {
    /// The sink has just created a destination, or has found that it never had a record. jetsink
    /// warns if the durable has settled messages. Not for a destination that a template names.
    NewDestination {
        /// Its kind and its name, such as `table orders`.
        name: String,
    },
    /// The sink reported first deliveries as stored only because it remembers them, and it cannot
    /// see whether the destination still has them.
    SkippedFirstDeliveries {
        /// The stream sequence of the first of them.
        sequence: u64,
        /// What lists them, such as `the journal topic jetsink.A.b.journal`.
        memory: String,
        /// How to store them again, as the end of a sentence.
        remedy: String,
    },
    /// The destination has confirmed messages and dropped them on purpose. jetsink counts them.
    Discarded {
        /// How many since the last such notice.
        messages: usize,
    },
    /// The database has lost commits of this process. The sink writes nothing more.
    LostCommits {
        /// Which messages are affected, and the repair.
        detail: String,
    },
    /// The destination takes messages, but its contents need the attention of a person.
    NeedsAttention {
        /// What is wrong, and the remedy.
        detail: String,
    },
}

/// The notices of a sink, until [`Sink::take_notices`](super::Sink::take_notices) is called.
#[derive(Debug, Default)]
pub struct SinkNotices(Mutex<Vec<SinkNotice>>);

impl SinkNotices {
    /// Adds a notice.
    pub fn add(&self, notice: SinkNotice) {
        let mut waiting = self.0.lock();
        if waiting.len() < CAPACITY {
            waiting.push(notice);
        }
    }

    /// Removes and returns the notices, oldest first.
    pub fn take(&self) -> Vec<SinkNotice> {
        std::mem::take(&mut self.0.lock())
    }
}

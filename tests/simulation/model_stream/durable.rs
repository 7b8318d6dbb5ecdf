//! What the server knows about the durable: which daemon has which message until when, and which message comes next.
//!
//! The rules are those of the real server's pull consumer with explicit ack; `tests/simulation/real_server/` runs the
//! same schedule on both.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use jetsink_delivery::ConsumerFacts;
use jetsink_message::envelope::Incarnation;
use tokio::time::Instant;

use super::ConnectionId;
use super::stream::Stream;

/// A durable's configuration.
#[derive(Clone, Debug)]
pub(crate) struct DurableConfig {
    /// The name of the durable.
    pub(crate) name: String,
    /// How long the server waits for an acknowledgement before it delivers a message again.
    pub(crate) ack_wait: Duration,
    /// How often one message is delivered; `None` = without limit.
    pub(crate) max_deliver: Option<u64>,
    /// When this many deliveries are not settled, the server sends no new message.
    pub(crate) max_ack_pending: usize,
    /// A restarted server forgets what was settled and delivered in its last 20 ms.
    pub(crate) forgetful: bool,
    /// For a replicated durable, how long each delivery waits for a quorum. The status that ends a
    /// pull before its expiry does not wait, and overtakes them.
    pub(crate) quorum_latency: Option<Duration>,
    /// The most messages of one pull from a replicated durable.
    pub(crate) max_batch: usize,
}

impl Default for DurableConfig {
    fn default() -> Self {
        Self {
            name: "w".into(),
            ack_wait: Duration::from_secs(30),
            max_deliver: None,
            max_ack_pending: 1000,
            forgetful: false,
            quorum_latency: None,
            max_batch: 1000,
        }
    }
}

/// The server writes a change to its disk after this time at the latest.
const FLUSH_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Debug)]
struct Pending {
    /// When the server will queue the message for redelivery. `None`: the message is in the redelivery queue.
    deadline: Option<Instant>,
    owner: ConnectionId,
}

#[derive(Clone, Debug, Default)]
struct Memory {
    delivered: u64,
    consumer_sequence: u64,
    pending: BTreeMap<u64, Pending>,
    deadlines: BTreeSet<(Instant, u64)>,
    redeliver: VecDeque<u64>,
    counts: BTreeMap<u64, u64>,
}

#[derive(Clone, Debug)]
pub(super) struct Pull {
    pub(super) connection: ConnectionId,
    /// Tells the pulls of a connection apart, where the client counts them.
    pub(super) number: u64,
    pub(super) messages: usize,
    pub(super) bytes: usize,
    /// The next message is larger than `bytes`, which ends the pull.
    pub(super) is_too_small: bool,
    pub(super) expires_at: Instant,
}

/// What a waiting pull gets next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Next {
    pub(super) sequence: u64,
    pub(super) count: u64,
    pub(super) consumer_sequence: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Durable {
    pub(super) config: DurableConfig,
    pub(super) incarnation: Incarnation,
    pub(super) pulls: VecDeque<Pull>,
    memory: Memory,
    disk: Memory,
    dirty_since: Option<Instant>,
}

impl Durable {
    pub(super) fn new(config: DurableConfig, incarnation: Incarnation) -> Self {
        Self {
            config,
            incarnation,
            pulls: VecDeque::new(),
            memory: Memory::default(),
            disk: Memory::default(),
            dirty_since: None,
        }
    }

    /// The state in memory, to change it. First writes older changes to the disk if they have waited long enough.
    fn change(&mut self, now: Instant) -> &mut Memory {
        if self.config.forgetful
            && self
                .dirty_since
                .is_none_or(|since| now >= since + FLUSH_INTERVAL)
        {
            self.disk = self.memory.clone();
            self.dirty_since = Some(now);
        }
        &mut self.memory
    }

    /// The server was killed and starts again. It has lost all changes that were not on its disk.
    pub(super) fn restart(&mut self, now: Instant) {
        self.pulls.clear();
        if self
            .dirty_since
            .is_some_and(|since| now < since + FLUSH_INTERVAL)
        {
            self.memory = self.disk.clone();
        }
        self.dirty_since = None;
    }

    /// Goes on at this stream sequence, and forgets all deliveries. The pulls stay open.
    pub(super) fn reset(&mut self, sequence: u64) {
        self.memory = Memory {
            delivered: sequence.saturating_sub(1),
            ..Memory::default()
        };
        self.dirty_since = None;
    }

    /// Forgets that it has delivered messages after this stream sequence.
    pub(super) fn cut_back(&mut self, last: u64, now: Instant) {
        let lost: Vec<u64> = self.pending().filter(|sequence| *sequence > last).collect();
        for sequence in lost {
            self.forget(sequence, now);
        }
        self.memory.delivered = self.memory.delivered.min(last);
        self.dirty_since = None;
    }

    /// When the next ack wait or pull ends.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let ack_wait = self.memory.deadlines.first().map(|(deadline, _)| *deadline);
        let pull = self.pulls.iter().map(|pull| pull.expires_at).min();
        [ack_wait, pull].into_iter().flatten().min()
    }

    /// Queues the messages whose ack wait has ended by `now` for redelivery. If `max_deliver` is 1, the server gives them up
    /// instead: returns their sequences.
    pub(super) fn lapse(&mut self, now: Instant) -> Vec<u64> {
        let mut spent = Vec::new();
        while let Some((deadline, sequence)) = self.memory.deadlines.first().copied() {
            if deadline > now {
                break;
            }
            if self.config.max_deliver == Some(1) {
                self.forget(sequence, now);
                spent.push(sequence);
            } else {
                self.requeue(sequence, now);
            }
        }
        spent
    }

    fn requeue(&mut self, sequence: u64, now: Instant) {
        let memory = self.change(now);
        let Some(pending) = memory.pending.get_mut(&sequence) else {
            return;
        };
        if let Some(deadline) = pending.deadline.take() {
            memory.deadlines.remove(&(deadline, sequence));
            memory.redeliver.push_back(sequence);
        }
    }

    /// Starts the ack wait of a message again. A message in the redelivery queue stays there.
    fn restart_wait(&mut self, sequence: u64, deadline: Instant, now: Instant) {
        let memory = self.change(now);
        let Some(pending) = memory.pending.get_mut(&sequence) else {
            return;
        };
        let Some(before) = pending.deadline else {
            return;
        };
        pending.deadline = Some(deadline);
        memory.deadlines.remove(&(before, sequence));
        memory.deadlines.insert((deadline, sequence));
    }

    /// Redelivers a message at `due` and not earlier, even if it is in the redelivery queue already.
    fn postpone(&mut self, sequence: u64, due: Instant, now: Instant) {
        let memory = self.change(now);
        let Some(pending) = memory.pending.get_mut(&sequence) else {
            return;
        };
        match pending.deadline.replace(due) {
            Some(before) => drop(memory.deadlines.remove(&(before, sequence))),
            None => memory.redeliver.retain(|&queued| queued != sequence),
        }
        memory.deadlines.insert((due, sequence));
    }

    /// Forgets a message that is settled or given up. Returns false if the durable did not wait for it.
    fn forget(&mut self, sequence: u64, now: Instant) -> bool {
        let memory = self.change(now);
        memory.counts.remove(&sequence);
        let Some(pending) = memory.pending.remove(&sequence) else {
            return false;
        };
        match pending.deadline {
            Some(deadline) => {
                memory.deadlines.remove(&(deadline, sequence));
            }
            None => memory.redeliver.retain(|&queued| queued != sequence),
        }
        true
    }

    /// An ack or a term.
    pub(super) fn settle(&mut self, sequence: u64, now: Instant) -> bool {
        self.forget(sequence, now)
    }

    /// A nak.
    pub(super) fn nak(&mut self, sequence: u64, delay: Option<Duration>, now: Instant) {
        match delay {
            Some(delay) if delay > Duration::ZERO => self.postpone(sequence, now + delay, now),
            _ => self.requeue(sequence, now),
        }
    }

    /// In progress.
    pub(super) fn extend(&mut self, sequence: u64, now: Instant) {
        self.restart_wait(sequence, now + self.config.ack_wait, now);
    }

    /// The next delivery for a pull, if there is one. `Err`: a message has reached `max_deliver`; its sequence and its number
    /// of deliveries.
    pub(super) fn next(
        &mut self,
        stream: &Stream,
        now: Instant,
    ) -> Result<Option<Next>, (u64, u64)> {
        while let Some(sequence) = self.memory.redeliver.front().copied() {
            if stream.get(sequence).is_none() {
                self.forget(sequence, now);
                continue;
            }
            let count = self.memory.counts.get(&sequence).copied().unwrap_or(1) + 1;
            if self.config.max_deliver.is_some_and(|most| count > most) {
                self.forget(sequence, now);
                return Err((sequence, count - 1));
            }
            let consumer_sequence = self.memory.consumer_sequence + 1;
            return Ok(Some(Next {
                sequence,
                count,
                consumer_sequence,
            }));
        }
        if self.memory.pending.len() >= self.config.max_ack_pending {
            return Ok(None);
        }
        let consumer_sequence = self.memory.consumer_sequence + 1;
        Ok(stream
            .next_after(self.memory.delivered)
            .map(|sequence| Next {
                sequence,
                count: 1,
                consumer_sequence,
            }))
    }

    /// Notes that the server has sent `next`.
    pub(super) fn sent(&mut self, next: Next, owner: ConnectionId, now: Instant) {
        let deadline = now + self.config.ack_wait;
        let memory = self.change(now);
        memory.consumer_sequence = next.consumer_sequence;
        if memory.redeliver.front() == Some(&next.sequence) {
            memory.redeliver.pop_front();
        } else {
            memory.delivered = memory.delivered.max(next.sequence);
        }
        memory.counts.insert(next.sequence, next.count);
        memory.pending.insert(
            next.sequence,
            Pending {
                deadline: Some(deadline),
                owner,
            },
        );
        memory.deadlines.insert((deadline, next.sequence));
    }

    /// Ends the ack wait of a message now, as a new leader does that does not know of the delivery.
    pub(super) fn lapse_now(&mut self, sequence: u64, now: Instant) {
        self.requeue(sequence, now);
    }

    /// Forgets the messages that the stream no longer has.
    pub(super) fn forget_missing(&mut self, stream: &Stream, now: Instant) {
        let missing: Vec<u64> = self
            .memory
            .pending
            .keys()
            .copied()
            .filter(|&sequence| stream.get(sequence).is_none())
            .collect();
        for sequence in missing {
            self.forget(sequence, now);
        }
    }

    /// The highest stream sequence sent.
    pub(super) const fn delivered(&self) -> u64 {
        self.memory.delivered
    }

    /// Sequences that are unsettled.
    pub(super) fn pending(&self) -> impl Iterator<Item = u64> {
        self.memory.pending.keys().copied()
    }

    /// Unsettled deliveries whose ack wait runs, and which this connection got last.
    pub(super) fn held_by(&self, connection: ConnectionId) -> usize {
        let held = |pending: &&Pending| pending.owner == connection && pending.deadline.is_some();
        self.memory.pending.values().filter(held).count()
    }

    pub(super) fn backlog(&self, stream: &Stream) -> u64 {
        stream.count_after(self.memory.delivered) + self.memory.pending.len() as u64
    }

    pub(super) fn facts(&self, stream: &Stream) -> ConsumerFacts {
        let memory = &self.memory;
        ConsumerFacts {
            incarnation: self.incarnation,
            waiting_pulls: self.pulls.len(),
            ack_pending: memory.pending.len(),
            pending: stream.count_after(memory.delivered),
            redelivered: memory
                .pending
                .keys()
                .filter(|sequence| memory.counts.get(sequence).is_some_and(|&count| count > 1))
                .count(),
            ack_floor: memory
                .pending
                .first_key_value()
                .map_or(memory.delivered, |(&first, _)| first - 1),
            delivered: memory.delivered,
            last_delivery: memory.consumer_sequence,
            paused: false,
        }
    }
}

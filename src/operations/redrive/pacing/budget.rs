//! Decides whether a stream has room for the next *copy*, a message that a redrive publishes. There
//! is room if no limit of the stream would remove an *unread* message, which a consumer still
//! needs. Does no I/O: the caller measures the stream.
//!
//! A limit is *tight* if the unread messages and all copies do not fit together. The redrive then
//! uses only half of that limit, and leaves the rest to the producers.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;

use tokio::time::Instant;

use super::demand::{CopyDemand, MAX_SUBJECTS};
use super::room::{self, Amount};
use super::tail::{MAX_TAIL_MESSAGES, UnreadTail};
use super::usage::{ConsumerPosition, StreamUsage};
use super::window::ExpiryWindow;

/// Why a copy has to wait.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LackOfRoom {
    /// The name of the stream's limit.
    pub(crate) limit: &'static str,
    /// The consumer that must read first. `None` if no consumer reads the messages.
    pub(crate) consumer: Option<String>,
}

/// The room in one stream: its last measurement, minus the copies that were sent since.
#[derive(Debug)]
pub(crate) struct CopyBudget {
    /// All copies that the redrive is going to send.
    pub(super) demand: CopyDemand,
    /// The last measurement of the stream and its consumers.
    pub(super) usage: StreamUsage,
    /// The sizes and subjects of the unread messages, if the stream's totals are too imprecise.
    pub(crate) tail: UnreadTail,
    /// Unrelated consumers that had already lost messages to the limits before the redrive. The
    /// redrive does not wait for them.
    overtaken: BTreeSet<String>,
    /// The lowest sequence that a copy can have.
    first_copy: u64,
    is_tight: bool,
    /// For each subject that has had a copy, how much of its limit the redrive uses.
    usable_by_subject: HashMap<String, u64>,
    /// The additional pacing for a stream with a short `max_age`.
    window: Option<ExpiryWindow>,
    /// The unread messages, including the copies since the last measurement. `None` until the first
    /// such copy.
    unread: Option<Amount>,
    unread_by_subject: HashMap<String, u64>,
}

impl CopyBudget {
    pub(crate) fn new(usage: StreamUsage, demand: CopyDemand, now: Instant) -> Self {
        let first = usage.stream.state.first_seq;
        // Only a full stream can have overtaken a consumer. Acknowledgements and purges also move
        // the start of a stream past a consumer's position.
        let is_full = room::is_full(&usage.stream);
        let overtaken = usage
            .consumers
            .iter()
            .filter(|ConsumerPosition { info, first_unread }| {
                is_full
                    && info.open() > 0
                    && info.delivered.stream_seq + 1 < first
                    && *first_unread <= first
                    && !demand.durables.contains(&info.name)
            });
        Self {
            overtaken: overtaken
                .map(|consumer| consumer.info.name.clone())
                .collect(),
            first_copy: usage.stream.state.last_seq + 1,
            window: room::short_age(&usage.stream.config)
                .map(|age| ExpiryWindow::new(age, demand.durables.clone(), now)),
            demand,
            usage,
            tail: UnreadTail::default(),
            is_tight: false,
            usable_by_subject: HashMap::new(),
            unread: None,
            unread_by_subject: HashMap::new(),
        }
    }

    /// Decides whether the limits of the whole stream are tight. Returns whether the redrive will
    /// have to wait for consumers.
    pub(crate) fn plan(&mut self) -> bool {
        self.is_tight = !self
            .capacity()
            .can_hold(self.backlog().plus(self.demand.copies));
        self.is_tight || self.window.is_some()
    }

    /// Takes a new measurement, which must include all copies so far.
    pub(crate) fn update(&mut self, usage: StreamUsage) {
        self.usage = usage;
        self.unread = None;
        self.unread_by_subject.clear();
        if let Some(window) = &mut self.window {
            window.end_round();
        }
    }

    /// Whether the redrive waits for this durable.
    pub(super) fn follows(&self, durable: &str) -> bool {
        if self.window.is_some() && !self.demand.durables.is_empty() {
            self.demand.durables.contains(durable)
        } else {
            !self.overtaken.contains(durable)
        }
    }

    /// Whether knowing the sizes of the messages could show more room.
    pub(super) fn needs_sizes(&self) -> bool {
        let needed = self.backlog().plus(self.demand.copies);
        needed.bytes > self.capacity().bytes
            && self.first_unread(None) > self.usage.stream.state.first_seq
    }

    /// Returns the sequences whose sizes and subjects the caller should read into `tail`, if the
    /// totals of the stream show too little room.
    pub(crate) fn tail_to_measure(&self) -> Option<RangeInclusive<u64>> {
        let backlog = self.backlog();
        let needs_subjects = room::subject_capacity(&self.usage.stream.config)
            .is_some_and(|limit| backlog.messages + self.demand.copies.messages > limit);
        let is_needed = needs_subjects || self.needs_sizes();
        (is_needed && backlog.messages <= MAX_TAIL_MESSAGES).then(|| self.unread_sequences())
    }

    /// Reserves the room for a copy, or returns the limit that prevents it.
    pub(crate) fn take(
        &mut self,
        subject: &str,
        bytes: u64,
        now: Instant,
    ) -> Result<(), LackOfRoom> {
        let before = self.unread.unwrap_or_else(|| self.backlog());
        let after = before.plus(Amount { messages: 1, bytes });
        let config = &self.usage.stream.config;
        // A large copy can need more than half of the stream.
        let capacity = if before.messages == 0 {
            room::capacity(config)
        } else {
            self.capacity()
        };
        if after.messages > capacity.messages {
            return Err(self.lack_of("max_msgs", None));
        }
        if after.bytes > capacity.bytes {
            return Err(self.lack_of("max_bytes", None));
        }
        // jetsink does not know the stored subject if the stream renames subjects.
        let stored_subject = config.own_transform().is_none().then_some(subject);
        if let Some(limit) = room::subject_capacity(config) {
            self.take_of_subject(stored_subject, limit)?;
        }
        if let Some(window) = &mut self.window {
            let is_fresh = self.unread.is_none();
            window
                .take(&self.usage, stored_subject, is_fresh, now)
                .map_err(|consumer| LackOfRoom {
                    limit: "max_age",
                    consumer,
                })?;
        }
        self.unread = Some(after);
        Ok(())
    }

    /// Reserves room under `max_msgs_per_subject`. If the stored subject is unknown, all messages
    /// count as having the same subject.
    fn take_of_subject(&mut self, subject: Option<&str>, limit: u64) -> Result<(), LackOfRoom> {
        let key = subject.unwrap_or_default();
        let unread = match (self.unread_by_subject.get(key), subject) {
            (Some(unread), _) => *unread,
            (None, Some(_)) if self.tail.covers(&self.unread_sequences()) => {
                self.tail.count(key, self.first_unread(subject))
            }
            (None, _) => self.backlog().messages,
        };
        let is_tight = unread + self.demand.copies_to(key) > limit;
        // Whether the limit is tight is decided once, at the subject's first copy.
        let first_decision = if is_tight { limit.div_ceil(2) } else { limit };
        let usable = self
            .usable_by_subject
            .get(key)
            .copied()
            .unwrap_or(first_decision);
        if self.usable_by_subject.len() < MAX_SUBJECTS {
            self.usable_by_subject.insert(key.to_owned(), usable);
        }
        if unread >= usable {
            return Err(self.lack_of("max_msgs_per_subject", subject));
        }
        self.unread_by_subject.insert(key.to_owned(), unread + 1);
        Ok(())
    }

    /// Returns the part of the stream's limits that the redrive may fill.
    fn capacity(&self) -> Amount {
        let capacity = room::capacity(&self.usage.stream.config);
        if self.is_tight {
            capacity.half()
        } else {
            capacity
        }
    }

    /// An upper bound for the unread part of the stream at the last measurement.
    fn backlog(&self) -> Amount {
        let stream = &self.usage.stream;
        let unread = self.unread_sequences();
        let mut backlog = room::backlog(stream, *unread.start());
        backlog.bytes = backlog
            .bytes
            .min(stream.state.bytes.saturating_sub(self.usage.settled_bytes));
        if self.tail.covers(&unread) {
            backlog.bytes = backlog.bytes.min(self.tail.bytes());
        }
        backlog
    }

    pub(super) fn unread_sequences(&self) -> RangeInclusive<u64> {
        let state = &self.usage.stream.state;
        self.first_unread(None).max(state.first_seq).max(1)..=state.last_seq
    }

    /// The oldest sequence that a reader of this subject, or of any subject, can still need.
    fn first_unread(&self, subject: Option<&str>) -> u64 {
        let StreamUsage {
            stream, consumers, ..
        } = &self.usage;
        let config = &stream.config;
        if config.is_work_queue() || (config.discard == "new" && !config.keeps_what_is_settled()) {
            return stream.state.first_seq;
        }
        let exists = |name: &String| consumers.iter().any(|consumer| consumer.info.name == *name);
        // A durable that is created later still needs all copies.
        let end = if !consumers.is_empty() && self.demand.durables.iter().all(exists) {
            stream.state.last_seq + 1
        } else {
            self.first_copy
        };
        self.slowest_reader(subject)
            .map_or(end, |consumer| consumer.first_unread.min(end))
    }

    /// Returns the consumer with the oldest unread message, among those that read `subject`.
    fn slowest_reader(&self, subject: Option<&str>) -> Option<&ConsumerPosition> {
        let readers = self
            .usage
            .consumers
            .iter()
            .filter(|ConsumerPosition { info, .. }| {
                info.open() > 0
                    && !self.overtaken.contains(&info.name)
                    && subject.is_none_or(|subject| info.config.delivers(subject))
            });
        readers.min_by_key(|consumer| consumer.first_unread)
    }

    fn lack_of(&self, limit: &'static str, subject: Option<&str>) -> LackOfRoom {
        let consumer = self
            .slowest_reader(subject)
            .map(|consumer| consumer.info.name.clone());
        LackOfRoom { limit, consumer }
    }
}

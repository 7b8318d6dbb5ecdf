//! A stream, its consumers, a sink in which the last write wins, and the dead letters.

use std::collections::{BTreeMap, BTreeSet};

use jetsink_base::backoff::Rng;
use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::{ConsumerInfo, StreamConfig, StreamInfo, limit};

use super::Violation;
use crate::redrive::pacing::usage::{ConsumerPosition, StreamUsage};

pub(super) const DURABLE: &str = "mirror";
const MAX_AGE_SECONDS: u64 = 16;

#[derive(Clone, Copy, Debug)]
pub(super) struct ModelMessage {
    pub(super) sequence: u64,
    /// The sequence of the first original.
    pub(super) version: u64,
    pub(super) target: u64,
    pub(super) subject: u32,
    pub(super) bytes: u64,
    published_at: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ModelLetter {
    pub(super) message: ModelMessage,
    pub(super) has_timed_out: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SubjectLayout {
    OneForAll,
    OnePerTarget,
    TwoPerTarget,
}

pub(super) struct ModelConsumer {
    name: &'static str,
    /// The last sequence that the consumer has settled.
    position: u64,
    /// Messages per second; 0 if the consumer is stopped.
    pub(super) speed: usize,
    /// Whether the producers alone have made the consumer lose a message.
    is_overtaken: bool,
}

pub(super) struct ModelWorld {
    rng: Rng,
    pub(super) config: StreamConfig,
    pub(super) is_patch: bool,
    pub(super) layout: SubjectLayout,
    targets: u64,
    pub(super) stream: BTreeMap<u64, ModelMessage>,
    /// Every message that was ever published.
    pub(super) history: Vec<ModelMessage>,
    /// The first consumer is the pipeline's durable.
    pub(super) consumers: Vec<ModelConsumer>,
    pub(super) letters: Vec<ModelLetter>,
    /// The versions that each target has got, in the order of the writes.
    pub(super) sink: BTreeMap<u64, Vec<u64>>,
    pub(super) seconds: u64,
    /// The targets that a redrive has told the operator to check.
    pub(super) reported: BTreeSet<u64>,
    pub(super) violations: BTreeSet<Violation>,
    pub(super) events: BTreeSet<&'static str>,
}

impl ModelWorld {
    pub(super) fn draw(seed: u64) -> Self {
        let mut world = Self {
            rng: Rng::seeded(seed),
            config: StreamConfig::default(),
            is_patch: false,
            layout: SubjectLayout::OneForAll,
            targets: 1,
            stream: BTreeMap::new(),
            history: Vec::new(),
            consumers: Vec::new(),
            letters: Vec::new(),
            sink: BTreeMap::new(),
            seconds: 0,
            reported: BTreeSet::new(),
            violations: BTreeSet::new(),
            events: BTreeSet::new(),
        };
        world.config.retention = world
            .pick(&["limits", "limits", "interest", "workqueue"])
            .into();
        match world.rng.below(6) {
            0 => world.config.max_msgs = world.pick(&[6, 20, 100]),
            1 => world.config.max_bytes = world.pick(&[3000, 10_000, 30_000]),
            2 => world.config.max_msgs_per_subject = world.pick(&[1, 3]),
            3 => world.config.max_msgs_per_subject = 65,
            4 => world.config.max_age = MAX_AGE_SECONDS * 1_000_000_000,
            _ => {}
        }
        world.is_patch = world.chance(50);
        world.layout = world.pick(&[
            SubjectLayout::OneForAll,
            SubjectLayout::OnePerTarget,
            SubjectLayout::TwoPerTarget,
        ]);
        world.targets = world.pick(&[1, 3, 8]);
        world.add_consumer(DURABLE, &[0, 2, 50, 50]);
        if !world.config.is_work_queue() && world.chance(60) {
            world.add_consumer("other", &[0, 2, 50]);
        }
        world.draw_history();
        world
    }

    fn add_consumer(&mut self, name: &'static str, speeds: &[usize]) {
        let speed = self.pick(speeds);
        self.consumers.push(ModelConsumer {
            name,
            position: 0,
            speed,
            is_overtaken: false,
        });
    }

    fn draw_history(&mut self) {
        // Only a long run of refusals gives one subject more safe letters than such a limit.
        let is_mass_refusal = self.config.max_msgs_per_subject == 65 && self.chance(40);
        let (messages, failed_percent, timeout_percent) = if is_mass_refusal {
            (70, 100, 0)
        } else {
            (
                self.pick(&[4, 12, 30, 80]),
                self.pick(&[20, 70, 100]),
                self.pick(&[0, 0, 30]),
            )
        };
        for _ in 0..messages {
            let message = self.produce();
            let has_failed = self.chance(failed_percent);
            let has_timed_out = self.chance(timeout_percent);
            if !has_failed || (has_timed_out && self.chance(50)) {
                self.write(message);
            }
            if has_failed {
                self.letters.push(ModelLetter {
                    message,
                    has_timed_out,
                });
            }
            for consumer in &mut self.consumers {
                if consumer.name == DURABLE || consumer.speed > 0 {
                    consumer.position = message.sequence;
                }
            }
            self.remove_settled();
        }
        if self.chance(30) {
            self.letters.reverse();
        }
    }

    pub(super) fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[usize::try_from(self.rng.below(values.len() as u64)).unwrap()]
    }

    pub(super) fn chance(&mut self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }

    pub(super) fn last_sequence(&self) -> u64 {
        self.history.len() as u64
    }

    /// Publishes a new version of some target.
    pub(super) fn produce(&mut self) -> ModelMessage {
        let target = self.rng.below(self.targets);
        let subject = match self.layout {
            SubjectLayout::OneForAll => 0,
            SubjectLayout::OnePerTarget => target,
            SubjectLayout::TwoPerTarget => 2 * target + self.rng.below(2),
        };
        let bytes = self.pick(&[100, 100, 1000]);
        self.publish(ModelMessage {
            sequence: 0,
            version: self.last_sequence() + 1,
            target,
            subject: subject.try_into().unwrap(),
            bytes,
            published_at: 0,
        })
    }

    pub(super) fn publish(&mut self, mut message: ModelMessage) -> ModelMessage {
        message.sequence = self.last_sequence() + 1;
        message.published_at = self.seconds;
        self.history.push(message);
        self.stream.insert(message.sequence, message);
        let is_copy = message.version != message.sequence;
        while let Some(evicted) = self.first_beyond_limits(self.stream.values().copied()) {
            self.stream.remove(&evicted);
            for consumer in self
                .consumers
                .iter_mut()
                .filter(|consumer| consumer.position < evicted)
            {
                if is_copy && !consumer.is_overtaken {
                    self.violations.insert(Violation::MessageLost);
                }
                consumer.is_overtaken |= consumer.name != DURABLE;
            }
        }
        message
    }

    /// The sequence that a limit of count or size would remove from a stream with these messages.
    pub(super) fn first_beyond_limits(
        &self,
        messages: impl DoubleEndedIterator<Item = ModelMessage>,
    ) -> Option<u64> {
        let exceeds = |amount: u64, setting| limit(setting).is_some_and(|limit| amount > limit);
        let mut bytes = 0;
        let mut by_subject = [0; 16];
        let mut oldest = None;
        for (message, count) in messages.rev().zip(1..) {
            bytes += message.bytes;
            by_subject[message.subject as usize] += 1;
            if exceeds(count, self.config.max_msgs)
                || exceeds(bytes, self.config.max_bytes)
                || exceeds(
                    by_subject[message.subject as usize],
                    self.config.max_msgs_per_subject,
                )
            {
                oldest = Some(message.sequence);
            }
        }
        oldest
    }

    pub(super) fn write(&mut self, message: ModelMessage) {
        self.sink
            .entry(message.target)
            .or_default()
            .push(message.version);
    }

    /// Lets the consumers work for a second. The sink refuses this share of the copies.
    pub(super) fn pass_second(&mut self, keeps_order: bool, refused_percent: u64) {
        self.seconds += 1;
        for index in 0..self.consumers.len() {
            let consumer = &mut self.consumers[index];
            let unread = self
                .stream
                .range(consumer.position + 1..)
                .map(|(_, message)| *message);
            let mut batch: Vec<_> = unread.take(consumer.speed).collect();
            consumer.position = batch.last().map_or(consumer.position, |last| last.sequence);
            if consumer.name != DURABLE {
                continue;
            }
            if !keeps_order
                && batch
                    .iter()
                    .all(|message| message.version != message.sequence)
            {
                batch.reverse();
            }
            for message in batch {
                if message.version != message.sequence && self.chance(refused_percent) {
                    self.letters.push(ModelLetter {
                        message,
                        has_timed_out: false,
                    });
                } else {
                    self.write(message);
                }
            }
        }
        self.remove_settled();
        self.expire();
    }

    fn remove_settled(&mut self) {
        if !self.config.keeps_what_is_settled() {
            self.stream = self
                .unread()
                .map(|message| (message.sequence, message))
                .collect();
        }
    }

    fn expire(&mut self) {
        while self.config.max_age > 0
            && let Some(oldest) = self.stream.first_entry()
            && oldest.get().published_at + MAX_AGE_SECONDS <= self.seconds
        {
            let message = oldest.remove();
            let is_copy = message.version != message.sequence;
            if self.consumers.iter().any(|consumer| {
                let needs_it = consumer.speed > 0 || (is_copy && consumer.name == DURABLE);
                needs_it && consumer.position < message.sequence
            }) {
                self.violations.insert(Violation::MessageLost);
            }
        }
    }

    /// The messages that some consumer has not settled.
    pub(super) fn unread(&self) -> impl DoubleEndedIterator<Item = ModelMessage> {
        let settled = self
            .consumers
            .iter()
            .map(|consumer| consumer.position)
            .min()
            .unwrap();
        self.stream
            .range(settled + 1..)
            .map(|(_, message)| *message)
    }

    pub(super) fn has_work(&self) -> bool {
        self.consumers.iter().any(|consumer| {
            consumer.speed > 0 && self.stream.range(consumer.position + 1..).next().is_some()
        })
    }

    /// What the server would say.
    pub(super) fn usage(&self) -> StreamUsage {
        let mut stream = StreamInfo {
            config: self.config.clone(),
            ..StreamInfo::default()
        };
        let last = self.last_sequence();
        stream.state.messages = self.stream.len() as u64;
        stream.state.bytes = self.stream.values().map(|message| message.bytes).sum();
        stream.state.first_seq = self.stream.keys().next().copied().unwrap_or(last + 1);
        stream.state.last_seq = last;
        let consumers = self.consumers.iter().map(|consumer| {
            let first_unread = consumer.position + 1;
            let mut info = ConsumerInfo {
                name: consumer.name.into(),
                num_pending: self.stream.range(first_unread..).count() as u64,
                push_bound: consumer.speed > 0,
                ..ConsumerInfo::default()
            };
            info.delivered.stream_seq = consumer.position;
            info.delivered.consumer_seq = consumer.position;
            ConsumerPosition { info, first_unread }
        });
        StreamUsage {
            stream,
            consumers: consumers.collect(),
            settled_bytes: 0,
            read_at: Timestamp(0),
        }
    }
}

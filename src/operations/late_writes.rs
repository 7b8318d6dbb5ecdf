//! Keeps a restore or a repair from replacing a newer value. Both write old messages, as a redrive does,
//! and use its [`Targets`]. They differ in that one such value stops the whole command, before it writes.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_base::subject::{SubjectPattern, partition_of, without_partition};
use jetsink_config::Settings;
use jetsink_message::envelope::{Identity, Origin, SourceNames};
use jetsink_message::record::Record;
use jetsink_nats::{NatsError, StreamMessage, StreamScanner};
use roaring::RoaringTreemap;

use crate::redrive::Targets;

/// With more targets, all further ones count as the same.
const MAX_TARGETS: usize = 4_000_000;

/// Why old messages could replace a newer value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NewerValue {
    #[error(
        "message {sequence} of stream {stream} is newer, and its value could be replaced; nothing was written. \
         Select other messages, or add --overwrite to write these anyway"
    )]
    Message { stream: String, sequence: u64 },
    #[error(
        "stream {0} has removed newer messages, whose values could be replaced; nothing was written. \
         Add --overwrite to write these anyway"
    )]
    Removed(String),
    #[error(
        "message {0} is a redriven copy, and could replace the value of a newer message that the archive has before it; \
         nothing was written. Leave it out with --sequence, or add --overwrite to write it anyway"
    )]
    BeforeCopy(u64),
}

/// What a message replaces, and how old it is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LateWrite {
    /// The message, or the original of a redriven copy.
    pub(crate) original: Identity,
    /// A hash of what it replaces. `None` if that is not known.
    pub(crate) target: Option<u64>,
}

impl LateWrite {
    /// `record` is the result of the transform. Returns `None` if it replaces nothing.
    pub(crate) async fn of(targets: &mut Targets, record: Option<Record>) -> Option<Self> {
        let record = record?;
        let target = targets.sink.target(&record)?;
        targets.sink.applies_to(&record).await.then(|| Self {
            original: (record.identity()).before_redrives(&record.headers, &record.source.stream),
            target: targets.are_exact().then_some(target),
        })
    }
}

/// The old messages that a command is about to write.
#[derive(Debug, Default)]
pub(crate) struct LateWrites {
    /// The time of the last write to each target.
    last: HashMap<u64, Timestamp>,
    /// The time of the first write that can have any target.
    first_unknown: Option<Timestamp>,
    /// The sequences of the messages.
    sequences: RoaringTreemap,
    latest: Timestamp,
}

impl LateWrites {
    pub(crate) fn add(&mut self, write: LateWrite) {
        let (message, target) = (write.original, write.target);
        let time = message.stored_at;
        match target.filter(|known| self.last.len() < MAX_TARGETS || self.last.contains_key(known))
        {
            Some(target) => drop(self.last.insert(target, time)),
            None => {
                self.first_unknown = Some(self.first_unknown.map_or(time, |first| first.min(time)))
            }
        }
        self.sequences.insert(message.sequence);
        self.latest = self.latest.max(time);
    }

    /// Whether an earlier write can have the same target, and is of a newer message.
    pub(crate) fn has_newer_than(&self, write: LateWrite) -> bool {
        let last = write
            .target
            .map_or(Some(&self.latest), |target| self.last.get(&target));
        // Sequences decide too, since the clocks of a cluster differ.
        let is_out_of_order = self.sequences.max() > Some(write.original.sequence);
        is_out_of_order && last.is_some_and(|time| *time > write.original.stored_at)
    }

    fn is_empty(&self) -> bool {
        self.sequences.is_empty()
    }

    /// Whether one of the writes would replace the value that the `other` has set.
    pub(crate) fn replaces(&self, other: LateWrite) -> bool {
        let (message, target) = (other.original, other.target);
        let is_written_again =
            self.sequences.contains(message.sequence) && message.stored_at <= self.latest;
        let of_target = target.and_then(|target| self.last.get(&target));
        let mut writes = of_target.into_iter().chain(&self.first_unknown);
        !is_written_again && writes.any(|time| *time < message.stored_at)
    }

    /// Searches these `sequences` of a stream. `write_of` gives `None` for a message that has set no value.
    pub(crate) async fn find_newer(
        &self,
        scanner: &StreamScanner<'_>,
        sequences: RangeInclusive<u64>,
        write_of: impl Fn(StreamMessage) -> Option<LateWrite> + Sync,
    ) -> Result<Option<NewerValue>, NatsError> {
        if self.is_empty() || sequences.is_empty() {
            return Ok(None);
        }
        let mut scan = scanner.range(sequences, None);
        while let Some(message) = scan.next().await? {
            let sequence = message.sequence;
            if write_of(message).is_some_and(|write| self.replaces(write)) {
                scan.close().await;
                let stream = scanner.stream().config.name.clone();
                return Ok(Some(NewerValue::Message { stream, sequence }));
            }
        }
        Ok(None)
    }

    /// Searches the source of a pipeline, up to the last sequence that its sink can have.
    pub(crate) async fn find_newer_in_source(
        &self,
        scanner: &StreamScanner<'_>,
        (settings, targets): (&Settings, &Targets),
        last_stored: u64,
    ) -> Result<Option<NewerValue>, NatsError> {
        let (stream, consumer) = (scanner.stream(), &settings.consumer);
        let source = SourceNames::shared(&consumer.stream, &consumer.durable);
        let has_partitions = stream.config.partitions().is_some();
        let filters = Vec::from_iter(
            (consumer.filter_subjects.iter())
                .filter_map(|filter| SubjectPattern::parse(filter).ok()),
        );
        let write_of = |mut message: StreamMessage| {
            // A redriven or restored message is as old as its original.
            let origin = Origin::of_repeated(&message.headers, &consumer.stream);
            let original = origin.map_or_else(|| message.identity(), Origin::identity);
            let is_read = |subject: &str| filters.iter().any(|filter| filter.matches(subject));
            let was_read = filters.is_empty() || is_read(&message.subject);
            let partition = partition_of(&message.subject).filter(|_| has_partitions);
            message.subject = without_partition(message.subject, partition);
            let message = (was_read || is_read(&message.subject)).then_some(message)?;
            let record = targets.transformed(message.into_envelope(&source, 1))?;
            let target = Some(targets.sink.target(&record)?);
            Some(LateWrite { original, target })
        };
        // A stream that was created later has other messages at the same sequences.
        let is_same_stream = stream.exists_since() <= self.latest.0;
        let first = self.sequences.min().filter(|_| is_same_stream).unwrap_or(1);
        let last = last_stored.min(stream.state.last_seq);
        let sequences = first.max(stream.state.first_seq)..=last;
        let found = self.find_newer(scanner, sequences, write_of).await?;

        // A limit for each subject removes a message only for a newer one.
        let next = self.sequences.max().filter(|_| is_same_stream).unwrap_or(0) + 1;
        let has_removed = next < stream.state.first_seq && next <= last;
        let is_in_doubt = has_removed && !self.is_empty() && !stream.config.evicts_per_subject();
        Ok(found.or_else(|| is_in_doubt.then(|| NewerValue::Removed(consumer.stream.clone()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn message(sequence: u64, time: i64) -> Identity {
        Identity {
            sequence,
            stored_at: Timestamp(time),
        }
    }

    #[test]
    fn a_value_is_replaced_if_it_is_newer_than_the_last_write_that_can_have_its_target() {
        for (targets, other, target, expected) in [
            ([Some(1), Some(1)], message(5, 50), 1, true),
            ([Some(1), Some(1)], message(5, 50), 2, false),
            ([Some(1), Some(1)], message(3, 30), 1, false),
            ([Some(1), Some(2)], message(3, 30), 1, true),
            ([None, None], message(3, 30), 7, true),
            ([None, None], message(1, 10), 7, false),
            ([None, None], message(4, 40), 7, false),
            // The same sequence in a later stream.
            ([None, None], message(4, 90), 7, true),
        ] {
            let mut writes = LateWrites::default();
            for (original, target) in [message(2, 20), message(4, 40)].into_iter().zip(targets) {
                writes.add(LateWrite { original, target });
            }
            assert_eq!(
                writes.replaces(LateWrite {
                    original: other,
                    target: Some(target)
                }),
                expected,
                "{targets:?} {other:?}"
            );
        }
    }
}

//! Counts the publishes that an interest stream with several consumers discards.

use crate::api::{ConsumerInfo, StreamConfig, StreamInfo};
use crate::preflight::covered;

/// All consumers of a stream at one time.
#[derive(Clone, Debug, Default)]
pub struct Census {
    /// The stream, read before its consumers.
    pub stream: StreamInfo,
    pub consumers: Vec<ConsumerInfo>,
    /// The last sequence of the stream, read after its consumers.
    pub last_sequence_after: u64,
}

impl Census {
    /// How many messages were published since `before`, and are neither delivered nor pending at
    /// any consumer. Overlapping filters, redeliveries and backlogs make the number too low. It is
    /// 0 if the consumers have changed, since a deleted one may have taken the messages.
    pub fn vanished_since(&self, before: &Self) -> u64 {
        if self.consumers.len() != before.consumers.len()
            || !self.stream.is_same_as(before.stream.created_at())
            || self.wants_every_subject()
        {
            return 0;
        }
        let wanted = self.consumers.iter().map(|consumer| {
            let earlier = before.consumers.iter().find(|earlier| {
                earlier.name == consumer.name
                    && earlier.created == consumer.created
                    && earlier.config.filters() == consumer.config.filters()
            })?;
            // A durable that was reset counts from 0 again.
            let deliveries = consumer.delivered.consumer_seq;
            let delivered = deliveries.checked_sub(earlier.delivered.consumer_seq)?;
            Some(delivered.saturating_add(consumer.num_pending))
        });
        let last_sequence = self.stream.state.last_seq;
        let published = last_sequence.saturating_sub(before.last_sequence_after);
        let wanted: Option<u64> = wanted.sum();
        wanted.map_or(0, |wanted| published.saturating_sub(wanted))
    }

    /// The text of the warning.
    pub fn describe(&self, vanished: u64) -> String {
        format!(
            "interest stream {} discarded at least {vanished} new messages (up to sequence {}): \
             the filters of its {} consumers do not match them. If you need these messages, add a \
             consumer or change a filter",
            self.stream.config.name,
            self.stream.state.last_seq,
            self.consumers.len()
        )
    }

    /// Whether the filters leave nothing out. Then a limit or a purge has removed the messages
    /// that the count misses.
    fn wants_every_subject(&self) -> bool {
        let mut filters = Vec::new();
        for consumer in &self.consumers {
            let consumer_filters = consumer.config.filters();
            if consumer_filters.is_empty() {
                return true;
            }
            filters.extend(consumer_filters);
        }
        covers_stream(&filters, &self.stream.config)
    }
}

/// Whether the filters match every subject of the stream. False if its subjects are unknown.
pub(super) fn covers_stream(filters: &[String], stream: &StreamConfig) -> bool {
    if stream.mirror.is_some() || !stream.sources.is_empty() {
        return false;
    }
    let mut subjects = stream.subjects.iter();
    let Some(transform) = stream.own_transform() else {
        return subjects.all(|subject| covered(subject, filters));
    };
    let source = [transform.source.to_owned()];
    let partitions = transform.partitions().unwrap_or(0);
    transform.only_adds_partition()
        && subjects.all(|subject| {
            covered(subject, &source)
                && (0..partitions).all(|number| covered(&format!("{number}.{subject}"), filters))
        })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Two consumers, each with its filter and its number of deliveries.
    fn census(last_sequence: u64, consumers: [(&str, u64); 2]) -> Census {
        let mut census = Census::default();
        census.stream.config.subjects = vec!["o.*".into()];
        census.stream.state.last_seq = last_sequence;
        census.last_sequence_after = last_sequence;
        for (filter, deliveries) in consumers {
            let mut consumer = ConsumerInfo::default();
            consumer.name.push_str(filter);
            consumer.config.filter_subject = filter.into();
            consumer.delivered.consumer_seq = deliveries;
            census.consumers.push(consumer);
        }
        census
    }

    #[test]
    fn publishes_that_no_consumer_got_have_vanished() {
        let mut before = census(10, [("o.a", 5), ("o.b", 5)]);
        let mut now = census(40, [("o.a", 15), ("o.b", 10)]);
        now.consumers[1].num_pending = 3;
        assert_eq!(now.vanished_since(&before), 12);
        // These were published and delivered while the first list was read.
        before.last_sequence_after = 22;
        assert_eq!(now.vanished_since(&before), 0);
    }

    #[test]
    fn consumers_that_have_changed_prove_nothing() {
        let before = census(10, [("o.a", 5), ("o.b", 5)]);
        let changes: [fn(&mut Census); 4] = [
            |now| drop(now.consumers.pop()),
            |now| now.consumers[0].created = "later".into(),
            |now| now.consumers[0].config.filter_subject = "o.c".into(),
            |now| now.consumers[0].delivered.consumer_seq = 0,
        ];
        for change in changes {
            let mut now = census(40, [("o.a", 5), ("o.b", 5)]);
            assert_eq!(now.vanished_since(&before), 30);
            change(&mut now);
            assert_eq!(now.vanished_since(&before), 0);
        }
    }

    #[test]
    fn nothing_vanishes_while_each_partition_has_its_consumer() {
        let consumers = [("0.>", 0), ("1.>", 0)];
        for (partitions, vanished) in [(2, 0), (4, 30)] {
            let mut now = census(40, consumers);
            let destination = format!("{{{{partition({partitions},1)}}}}.o.$1");
            now.stream.config.subject_transform =
                Some(json!({ "src": "o.*", "dest": destination }));
            assert_eq!(now.vanished_since(&census(10, consumers)), vanished);
        }
    }
}

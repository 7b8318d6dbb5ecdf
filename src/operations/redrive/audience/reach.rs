//! Decides whether a durable gets the original of a dead letter. Does no I/O.

use jetsink_base::clock::Timestamp;
use jetsink_dead_letter::Summary;
use jetsink_jetstream::api::{ConsumerInfo, nanoseconds};

use crate::audit::DurableStart;
use crate::redrive::letter_index::identity;
use crate::redrive::partition_of_durable;

/// Whether a consumer of `stream` is another durable than the letter's, and gets both its original
/// and a copy with this subject.
pub(super) fn gets_both(
    consumer: &ConsumerInfo,
    stream: &str,
    letter: &Summary,
    subject: &str,
) -> bool {
    let config = &consumer.config;
    let is_source = letter.stream.as_deref() == Some(stream);
    let is_own = if is_source {
        // A letter that names no durable can be from any of them.
        letter
            .consumer
            .as_ref()
            .is_none_or(|own| *own == consumer.name)
    } else {
        // The server's own durable, through which the letter's stream reads this one.
        config.ack_policy == "flow_control"
    };
    if is_own || config.durable_name.is_empty() {
        return false;
    }
    // The message returns to its partition, where the partitions of other pipelines get it too.
    let partition = letter.consumer.as_deref();
    let partition = partition.and_then(partition_of_durable);
    let delivers = |subject: &str| {
        config.delivers(subject)
            || partition.is_some_and(|partition| config.delivers(&format!("{partition}.{subject}")))
    };
    let starts_later = identity(letter)
        .is_some_and(|original| is_source && DurableStart::is_after(consumer, original));
    delivers(subject) && delivers(&letter.subject) && !starts_later
}

pub(super) fn is_in_later_load(durable: &ConsumerInfo, letter: &Summary) -> bool {
    let loaded_at = Timestamp(nanoseconds(&durable.created));
    durable.load_end().is_some()
        && letter.failed_at.is_some_and(|time| time < loaded_at)
        && identity(letter).is_some_and(|original| !DurableStart::is_after(durable, original))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn consumer(changes: &Value) -> ConsumerInfo {
        let mut config = json!({ "durable_name": "other", "deliver_policy": "all" });
        let fields = config.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        let position = json!({ "consumer_seq": 1, "stream_seq": 9 });
        serde_json::from_value(json!({
            "name": config["durable_name"], "stream_name": "S", "created": "2026-01-01T00:00:00Z",
            "config": config, "delivered": position, "ack_floor": position,
        }))
        .unwrap()
    }

    #[test]
    fn only_another_durable_whose_filter_and_start_cover_both_messages_counts() {
        let letter = Summary {
            stream: Some("S".into()),
            consumer: Some("own".into()),
            subject: "a.new".into(),
            stream_sequence: Some(7),
            stored_at: Some(Timestamp(1)),
            ..Summary::default()
        };
        let from = |first| json!({ "deliver_policy": "by_start_sequence", "opt_start_seq": first });
        for (changes, subject, expected) in [
            (json!({}), "a.new", true),
            (json!({}), "a.retry", true),
            (json!({ "durable_name": "own" }), "a.new", false),
            (json!({ "durable_name": "" }), "a.new", false),
            (json!({ "filter_subject": "a.new" }), "a.retry", false),
            (json!({ "filter_subject": "a.retry" }), "a.retry", false),
            (from(7), "a.new", true),
            (from(8), "a.new", false),
            (json!({ "deliver_policy": "new" }), "a.new", false),
            (
                json!({ "deliver_policy": "last_per_subject" }),
                "a.new",
                true,
            ),
        ] {
            let found = gets_both(&consumer(&changes), "S", &letter, subject);
            assert_eq!(found, expected, "{changes} {subject}");
        }
    }
}

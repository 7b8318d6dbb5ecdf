//! Warns before `jetsink run --to` sends a stream again because its command line has changed. The
//! name of a derived durable depends on that line, and a request or a command cannot be taken back.

use std::time::Duration;

use crate::base::clock::Timestamp;
use crate::base::derived_durable::is_derived;
use crate::base::text::counted;
use crate::cli::output;
use crate::config::Settings;
use crate::jetstream::api::{ConsumerInfo, nanoseconds};
use crate::jetstream::preflight::overlaps;

const TIME_TO_INTERRUPT: Duration = Duration::from_secs(10);
const MAX_NAMED: usize = 5;

/// Whether the sink's writes have effects that a second delivery repeats.
pub(super) fn has_lasting_effects(settings: &Settings) -> bool {
    settings.sink.name() == "http" || settings.sink.input_of_command().is_some()
}

/// Warns if one of the stream's `consumers` can be that of an earlier line. A terminal then waits.
pub(super) fn warn(settings: &Settings, consumers: &[ConsumerInfo]) {
    let subjects = &settings.consumer.filter_subjects;
    let mut earlier = earlier_durables(consumers, settings.sink.name(), subjects);
    if let Some(start) = settings.consumer.start_sequence {
        earlier.retain(|consumer| consumer.ack_floor.stream_seq >= start);
    }
    if earlier.is_empty() {
        return;
    }
    output::to_stderr(&warning(&earlier, subjects));
    // An answer could never come in a script that has a pseudo-terminal, so nothing is read.
    if output::can_ask() {
        output::to_stderr(&format!(
            "jetsink starts in {} s; Ctrl-C stops it before it sends anything.\n",
            TIME_TO_INTERRUPT.as_secs()
        ));
        std::thread::sleep(TIME_TO_INTERRUPT);
    }
}

/// Returns the derived durables of this sink that can have delivered messages of these subjects,
/// the most advanced first.
fn earlier_durables<'a>(
    consumers: &'a [ConsumerInfo],
    sink: &str,
    subjects: &[String],
) -> Vec<&'a ConsumerInfo> {
    let is_earlier = |consumer: &&ConsumerInfo| {
        let filters = consumer.config.filters();
        let is_shared = |filter: &String| subjects.iter().any(|subject| overlaps(filter, subject));
        is_derived(&consumer.name)
            && consumer.name.starts_with(&format!("{sink}-"))
            && consumer.delivered.consumer_seq > 0
            && (filters.is_empty() || subjects.is_empty() || filters.iter().any(is_shared))
    };
    let mut earlier: Vec<_> = consumers.iter().filter(is_earlier).collect();
    earlier.sort_by_key(|consumer| std::cmp::Reverse(consumer.delivered.stream_seq));
    earlier
}

fn warning(earlier: &[&ConsumerInfo], subjects: &[String]) -> String {
    let mut text = format!(
        "Warning: this line gets a new durable, so it sends messages again that {} of the same kind {} delivered.\n\
         If this line replaces an old line, continue at the old position instead, with:\n",
        counted(earlier.len(), "durable"),
        if earlier.len() == 1 { "has" } else { "have" }
    );
    for consumer in earlier.iter().take(MAX_NAMED) {
        let created = Timestamp(nanoseconds(&consumer.created)).rfc3339_seconds();
        let (name, filters) = (&consumer.name, consumer.config.filters());
        let has_same_subjects = filters.len() == subjects.len()
            && filters.iter().all(|filter| subjects.contains(filter));
        text += &if has_same_subjects {
            let position = consumer.delivered.stream_seq;
            format!("  --durable {name}  # created {created}, at sequence {position}\n")
        } else {
            // A durable keeps its subjects.
            let next = consumer.ack_floor.stream_seq + 1;
            format!(
                "  --from-sequence {next}  # after {name}, which has other subjects; skips the older messages of all subjects\n"
            )
        };
    }
    text + "Do not use that for a second webhook or command: with --durable, it would take the first one's messages.\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_derived_durable_of_the_same_sink_with_a_common_subject_that_has_delivered_counts() {
        let consumer = |name: &str, filter: &str, deliveries| {
            let mut consumer = ConsumerInfo::default();
            name.clone_into(&mut consumer.name);
            filter.clone_into(&mut consumer.config.filter_subject);
            consumer.delivered.consumer_seq = deliveries;
            consumer.delivered.stream_seq = deliveries;
            consumer
        };
        let consumers = [
            consumer("http-00000000000a", "a", 1),
            consumer("http-00000000000b", "a", 9),
            consumer("http-00000000000c", "a", 0),
            consumer("http-00000000000d", "b", 1),
            consumer("http-00000000000e", "", 1),
            consumer("exec-00000000000f", "a", 1),
            consumer("http-billing", "a", 1),
        ];
        let earlier = earlier_durables(&consumers, "http", &["a".to_owned()]);
        let names = Vec::from_iter(earlier.iter().map(|consumer| consumer.name.as_str()));
        assert_eq!(
            names,
            [
                "http-00000000000b",
                "http-00000000000a",
                "http-00000000000e"
            ]
        );
    }
}

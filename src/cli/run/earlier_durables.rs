//! Warns before `jetsink run --to` sends a stream again because its command line has changed. The
//! name of a derived durable depends on that line, and a request or a command cannot be taken back.

use std::time::Duration;

use crate::base::clock::Timestamp;
use crate::base::derived_durable::is_derived;
use crate::base::text::counted;
use crate::cli::output;
use crate::config::Settings;
use crate::jetstream::api::{ConsumerInfo, nanoseconds};

const TIME_TO_INTERRUPT: Duration = Duration::from_secs(10);
const MAX_NAMED: usize = 5;

/// Whether the sink's writes have effects that a second delivery repeats.
pub(super) fn has_lasting_effects(settings: &Settings) -> bool {
    settings.sink.name() == "http" || settings.sink.input_of_command().is_some()
}

/// Warns if one of the stream's `consumers` can be that of an earlier line. A terminal then waits.
pub(super) fn warn(settings: &Settings, consumers: &[ConsumerInfo]) {
    let subjects = &settings.consumer.filter_subjects;
    let earlier = earlier_durables(consumers, settings.sink.name(), subjects);
    if earlier.is_empty() {
        return;
    }
    output::to_stderr(&warning(&earlier));
    // An answer could never come in a script that has a pseudo-terminal, so nothing is read.
    if output::can_ask() {
        output::to_stderr(&format!(
            "jetsink starts in {} s; Ctrl-C stops it before it sends anything.\n",
            TIME_TO_INTERRUPT.as_secs()
        ));
        std::thread::sleep(TIME_TO_INTERRUPT);
    }
}

/// Returns the derived durables of this sink and these subjects that have delivered, the most
/// advanced first.
fn earlier_durables<'a>(
    consumers: &'a [ConsumerInfo],
    sink: &str,
    subjects: &[String],
) -> Vec<&'a ConsumerInfo> {
    let is_earlier = |consumer: &&ConsumerInfo| {
        let filters = consumer.config.filters();
        is_derived(&consumer.name)
            && consumer.name.starts_with(&format!("{sink}-"))
            && consumer.delivered.consumer_seq > 0
            && filters.len() == subjects.len()
            && filters.iter().all(|filter| subjects.contains(filter))
    };
    let mut earlier: Vec<_> = consumers.iter().filter(is_earlier).collect();
    earlier.sort_by_key(|consumer| std::cmp::Reverse(consumer.delivered.stream_seq));
    earlier
}

fn warning(earlier: &[&ConsumerInfo]) -> String {
    let mut text = format!(
        "Warning: this line gets a new durable, so it sends messages again that {} of the same kind {} delivered.\n\
         If this line replaces an old line, continue at the old position instead, with:\n",
        counted(earlier.len(), "durable"),
        if earlier.len() == 1 { "has" } else { "have" }
    );
    for consumer in earlier.iter().take(MAX_NAMED) {
        let created = Timestamp(nanoseconds(&consumer.created)).rfc3339_seconds();
        text += &format!(
            "  --durable {}  # created {created}, at sequence {}\n",
            consumer.name, consumer.delivered.stream_seq
        );
    }
    text + "Do not use that for a second webhook or command, which would take the first one's messages.\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_derived_durable_of_the_same_sink_and_subjects_that_has_delivered_counts() {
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
        assert_eq!(names, ["http-00000000000b", "http-00000000000a"]);
    }
}

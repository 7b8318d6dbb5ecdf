//! Warns before a new durable repeats effects that cannot be taken back, such as requests, or exposes
//! what its predecessor hid. A changed line derives another durable, a file can rename its durable,
//! and a backup of a stream can lack its durables.

use super::losses::Losses;
use super::record::PipelineRecord;
use super::stored_again::stored_again;
use crate::base::clock::Timestamp;
use crate::base::derived_durable::is_derived;
use crate::base::subject::filters_overlap;
use crate::base::text::{counted, on_one_line};
use crate::config::Settings;
use crate::diagnostics::{Code, Finding};
use crate::jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use crate::jetstream::preflight::FetchResult;
use crate::nats::{DeliverPolicy, FactsReader, is_marked_for};

const MAX_NAMED: usize = 5;
/// A directory can create hundreds of named durables at once, and each would list all the others.
const MAX_COMPARED: usize = 256;

/// The warnings for a durable that is missing.
pub(crate) async fn review_new_durable(
    reader: &FactsReader,
    settings: &Settings,
    stream: Option<&StreamInfo>,
) -> Vec<Finding> {
    let consumer = &settings.consumer;
    if !consumer.may_create() {
        return Vec::new();
    }
    let count = stream.map(|stream| stream.state.consumer_count);
    let is_listed = settings.location.derives(&consumer.durable)
        || count.is_some_and(|count| count <= MAX_COMPARED);
    let consumers = if is_listed && count != Some(0) {
        reader.consumers(&consumer.stream).await
    } else {
        FetchResult::NotAsked
    };
    let consumers = consumers.found().map_or(&[][..], Vec::as_slice);
    let repetition = match stream {
        _ if consumer.deliver_policy == Some(DeliverPolicy::New) => None,
        _ if settings.sink.has_lasting_effects() => {
            repeated_effects(reader, settings, stream, consumers).await
        }
        Some(stream) if !settings.location.has_seen_destination => {
            stored_again(settings, stream, consumers).await
        }
        Some(_) | None => None,
    };
    let exposure = exposure(settings, stream, consumers);
    let exposure = exposure.or_else(|| values_left_behind(settings, stream, consumers));
    exposure.into_iter().chain(repetition).collect()
}

/// A sink that recognizes a stored message does not rewrite it, so a replay applies no new mask.
fn values_left_behind(
    settings: &Settings,
    stream: Option<&StreamInfo>,
    consumers: &[ConsumerInfo],
) -> Option<Finding> {
    if settings.sink.has_lasting_effects() || settings.sink.chosen().writes_to_stdout() {
        return None;
    }
    let reach = crate::pipeline::reach(settings, stream, None);
    let own = PipelineRecord::of(settings);
    let (other, _) = predecessors(settings, consumers).find(|(other, record)| {
        other.delivered.consumer_seq > 0
            && Losses::of_safeguards(&own, record, &reach).has_protection()
    })?;
    let seen = format!(
        "the new durable {} hides or encrypts more than durable {}, but the records that are stored already \
         can keep their plain values",
        settings.consumer.durable, other.name
    );
    let remedy = "to be rid of those values, fill a new destination, and delete the old one";
    Some(Finding::warning(Code::PipelineChanged, seen, remedy))
}

/// The durables that have recorded this pipeline's destination, and share a subject with it.
fn predecessors<'a>(
    settings: &'a Settings,
    consumers: &'a [ConsumerInfo],
) -> impl Iterator<Item = (&'a ConsumerInfo, PipelineRecord)> {
    let own = PipelineRecord::of(settings);
    let consumer = &settings.consumer;
    consumers
        .iter()
        .filter(|other| other.name != consumer.durable)
        .filter(|other| filters_overlap(&other.config.filters(), &consumer.filter_subjects))
        .filter_map(|other| Some((other, PipelineRecord::read(other)?)))
        .filter(move |(_, record)| record.has_destination_of(&own))
}

pub(super) fn exposure(
    settings: &Settings,
    stream: Option<&StreamInfo>,
    consumers: &[ConsumerInfo],
) -> Option<Finding> {
    let reach = crate::pipeline::reach(settings, stream, None);
    let own = PipelineRecord::of(settings);
    predecessors(settings, consumers).find_map(|(other, record)| {
        let losses = Losses::of_safeguards(&record, &own, &reach);
        if !losses.has_safeguards() {
            return None;
        }
        let seen = format!(
            "the new durable {} has the destination of durable {}, but not its protection ({losses})",
            settings.consumer.durable, other.name
        );
        let remedy = "if that is a mistake, repeat the rules and settings of that pipeline";
        Some(Finding::warning(Code::PipelineChanged, seen, remedy))
    })
}

async fn repeated_effects(
    reader: &FactsReader,
    settings: &Settings,
    stream: Option<&StreamInfo>,
    consumers: &[ConsumerInfo],
) -> Option<Finding> {
    let consumer = &settings.consumer;
    if let Some(stream) = stream
        && has_existed(reader, settings, stream).await
    {
        return Some(lost_durable(settings));
    }
    let mut earlier = Vec::new();
    if settings.location.derives(&consumer.durable) {
        earlier = earlier_durables(consumers, settings.sink.name(), &consumer.filter_subjects);
    }
    // `--durable` asks for a second job, and a condition can divide the messages among pipelines.
    let is_second_job = match &settings.location.flags {
        Some(flags) => !flags.derives_durable,
        None => settings.gate.transform.can_skip(),
    };
    if earlier.is_empty() && !is_second_job {
        let others = predecessors(settings, consumers).map(|(other, _)| other);
        earlier.extend(others.filter(|other| other.delivered.consumer_seq > 0));
    }
    if let Some(start) = consumer.start_sequence {
        earlier.retain(|consumer| consumer.ack_floor.stream_seq >= start);
    }
    (!earlier.is_empty()).then(|| changed_line(&earlier, settings))
}

/// Whether the durable has existed on a stream that can still have its messages.
async fn has_existed(reader: &FactsReader, settings: &Settings, stream: &StreamInfo) -> bool {
    let consumer = &settings.consumer;
    let may_repeat = stream.config.keeps_what_is_settled()
        && stream.state.messages > 0
        && consumer.start_sequence.is_none();
    let Some(letters) = settings.dead_letter.as_ref().filter(|_| may_repeat) else {
        return false;
    };
    let advisories = letters.advisories.stream.as_deref();
    let advisory_reader = reader
        .advisory_reader(advisories, (&consumer.stream, &consumer.durable))
        .await;
    advisory_reader.is_some_and(|(_, reader)| is_marked_for(&reader, stream))
}

fn lost_durable(settings: &Settings) -> Finding {
    let seen = format!(
        "durable {} has existed before, and is gone, so the new durable sends the old messages again",
        settings.consumer.durable
    );
    let remedy = format!(
        "unless you want that replay, start after the last message that the destination has got, with:\n  {}",
        settings.location.start_setting("N")
    );
    Finding::warning(Code::EffectsRepeated, seen, remedy)
}

/// Returns the derived durables of this sink that can have delivered messages of these subjects,
/// the most advanced first.
pub(super) fn earlier_durables<'a>(
    consumers: &'a [ConsumerInfo],
    sink: &str,
    subjects: &[String],
) -> Vec<&'a ConsumerInfo> {
    let is_earlier = |consumer: &&ConsumerInfo| {
        is_derived(&consumer.name)
            && consumer.name.starts_with(&format!("{sink}-"))
            && consumer.delivered.consumer_seq > 0
            && filters_overlap(&consumer.config.filters(), subjects)
    };
    let mut earlier: Vec<_> = consumers.iter().filter(is_earlier).collect();
    earlier.sort_by_key(|consumer| std::cmp::Reverse(consumer.delivered.stream_seq));
    earlier
}

fn changed_line(earlier: &[&ConsumerInfo], settings: &Settings) -> Finding {
    let seen = format!(
        "this pipeline gets a new durable, so it sends messages again that {} of the same kind {} delivered",
        counted(earlier.len(), "durable"),
        if earlier.len() == 1 { "has" } else { "have" }
    );
    Finding::warning(
        Code::EffectsRepeated,
        seen,
        continuations(earlier, settings),
    )
}

/// How to continue after each of these durables.
pub(super) fn continuations(earlier: &[&ConsumerInfo], settings: &Settings) -> String {
    let mut remedy =
        "if it replaces an earlier pipeline, continue at the old position instead, with:\n"
            .to_owned();
    for consumer in earlier.iter().take(MAX_NAMED) {
        remedy.push_str(&format!("  {}\n", continuation(consumer, settings)));
    }
    remedy.push_str(
        "Do not share a durable with a pipeline that still runs: each would get only some messages",
    );
    remedy
}

/// The setting that continues after an earlier durable, with a comment.
fn continuation(earlier: &ConsumerInfo, settings: &Settings) -> String {
    let (subjects, location) = (&settings.consumer.filter_subjects, &settings.location);
    let (name, filters) = (&earlier.name, earlier.config.filters());
    let destination = PipelineRecord::read(earlier).and_then(|record| record.destination);
    let destination = destination.map(|text| format!(", writing {}", on_one_line(&text)));
    let destination = destination.unwrap_or_default();
    // A durable keeps its subjects.
    if filters.len() != subjects.len() || filters.iter().any(|filter| !subjects.contains(filter)) {
        let next = earlier.ack_floor.stream_seq + 1;
        return format!(
            "{}  # after {name}{destination}, which has other subjects; skips the older messages of all subjects",
            location.start_setting(next)
        );
    }
    let suffix = settings
        .consumer
        .partition
        .map(|number| format!("-{number}"));
    let shared_name = suffix.and_then(|suffix| name.strip_suffix(&suffix));
    format!(
        "{}  # created {}, at sequence {}{destination}",
        location.durable_setting(shared_name.unwrap_or(name)),
        Timestamp(nanoseconds(&earlier.created)).rfc3339_seconds(),
        earlier.delivered.stream_seq
    )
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

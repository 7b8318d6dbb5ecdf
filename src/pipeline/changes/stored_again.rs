//! Warns before a new durable stores messages that its directory or bucket has already, but in a
//! form that the sink would not recognize.

use super::new_durable::{continuations, earlier_durables};
use crate::base::clock::Timestamp;
use crate::config::Settings;
use crate::diagnostics::{Code, Finding};
use crate::jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use crate::message::envelope::SourceNames;
use crate::sinks::UnrecognizedContents;

/// The warning, if there is one, for a durable that is missing.
pub(super) async fn stored_again(
    settings: &Settings,
    stream: &StreamInfo,
    consumers: &[ConsumerInfo],
) -> Option<Finding> {
    let consumer = &settings.consumer;
    if !stream.config.keeps_what_is_settled() || stream.state.messages == 0 {
        return None;
    }
    let source = SourceNames::shared(&consumer.stream, &consumer.durable);
    // A mirror has the times of its origin.
    let first_time = nanoseconds(&stream.state.first_ts);
    let since = Timestamp(stream.exists_since().min(first_time));
    let since = consumer.start_time.map_or(since, |start| start.max(since));
    let destination = settings.sink.chosen().destination();
    let created = Timestamp(nanoseconds(&stream.created));
    match settings
        .sink
        .unrecognized_contents(source, created, since)
        .await?
    {
        UnrecognizedContents::ForeignFiles { example } => {
            // A start of the user's choice may well be the one that this warning asks for.
            let is_start_named = consumer.start_sequence.is_some() || consumer.start_time.is_some();
            (!is_start_named).then(|| foreign_files(&destination, &example))
        }
        UnrecognizedContents::Collected { stream, durable } => {
            let seen = format!(
                "the new durable writes {destination}, an empty directory of durable {durable} of stream {stream}, \
                 so it locks that pipeline out, and can write collected messages again"
            );
            let remedy = format!(
                "if that is a mistake, choose another directory, or repeat the settings of that pipeline, with:\n  {}",
                settings.location.durable_setting(&durable)
            );
            Some(Finding::warning(Code::EffectsRepeated, seen, remedy))
        }
        UnrecognizedContents::Segments {
            last_named,
            last_stored,
        } => {
            let start = consumer.start_sequence.unwrap_or(0);
            if last_stored.unwrap_or(last_named) < start.max(stream.state.first_seq) {
                return None;
            }
            let seen = format!(
                "the segments {destination} have messages of stream {}, but no index in .jetsink, so the new \
                 durable {} stores those messages again",
                consumer.stream, consumer.durable
            );
            let remedy = ways_to_continue(settings, consumers, last_named, last_stored);
            Some(Finding::warning(Code::SegmentsUnindexed, seen, remedy))
        }
    }
}

/// Unrelated files are common, so this is no warning of `jetsink check`.
fn foreign_files(destination: &str, example: &str) -> Finding {
    let seen = format!(
        "the new durable writes {destination}, where there are data files with other names or directories than its own, such as {example}"
    );
    Finding {
        remedy: "jetsink cannot recognize messages in such files. If they have this stream's messages, as after a \
                 compaction or a change of partition, keep the earlier durable, or those messages are stored twice"
            .to_owned(),
        ..Finding::info(Code::ForeignFiles, seen)
    }
}

/// The durables that can have written the segments, or else the sequence after their last record.
fn ways_to_continue(
    settings: &Settings,
    consumers: &[ConsumerInfo],
    last_named: u64,
    last_stored: Option<u64>,
) -> String {
    let mut earlier = earlier_durables(
        consumers,
        settings.sink.name(),
        &settings.consumer.filter_subjects,
    );
    earlier.retain(|durable| match last_stored {
        // A durable that is further on has messages that the segments lack.
        Some(last) => durable.ack_floor.stream_seq == last,
        None => durable.delivered.stream_seq >= last_named,
    });
    if !earlier.is_empty() {
        return continuations(&earlier, settings);
    }
    let start = match last_stored {
        Some(last) => settings.location.start_setting(last.saturating_add(1)),
        None => settings.location.start_setting("N"),
    };
    format!("to continue after the last stored message, use the earlier durable, or:\n  {start}")
}

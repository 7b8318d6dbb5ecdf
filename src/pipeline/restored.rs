//! Keeps a new durable from storing the messages of a restored stream a second time. A sink takes
//! them for new messages, since they have new sequences and timestamps.

use std::time::Duration;

use tokio::time::timeout;

use crate::base::clock::Timestamp;
use crate::config::Settings;
use crate::diagnostics::{Code, Finding};
use crate::jetstream::preflight::DestinationHistory;
use crate::message::envelope::{Origin, SourceNames};
use crate::nats::{ApiError, Connection, StreamReader};
use crate::sinks::{ReadBackError, stored_sequences};

/// The destination is searched for the originals of this many sequences.
const SEARCHED_SEQUENCES: u64 = 100_000;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// A refusal if the durable is missing, would begin with restored messages, and the destination has
/// their originals. A warning if the destination cannot say. A row key makes repeats harmless.
pub(crate) async fn repeated_by_new_durable(
    connection: &Connection,
    settings: &Settings,
    history: &DestinationHistory,
) -> Option<Finding> {
    let (consumer, sink) = (&settings.consumer, settings.sink.chosen());
    let is_start_named = consumer.deliver_policy.is_some();
    if is_start_named
        || !consumer.may_create()
        || matches!(history, DestinationHistory::New { .. })
        || sink.record_key().is_some()
    {
        return None;
    }
    let (name, durable) = (&consumer.stream, &consumer.durable);
    let stream = connection.stream(name).await.ok()?;
    let is_missing = matches!(
        connection.durable_info(name, durable).await,
        Err(ApiError::ConsumerNotFound)
    );
    if !is_missing || stream.state.messages == 0 {
        return None;
    }
    let first = StreamReader::new(connection, name)
        .get(stream.state.first_seq)
        .await
        .ok()?;
    let original = Origin::of_restored(&first.headers, name)?;
    let sequences = original.sequence..=original.sequence.saturating_add(SEARCHED_SEQUENCES);
    let times = original.stored_at..=Timestamp(stream.exists_since() - 1);
    let source = SourceNames::shared(name, durable);
    let stored = timeout(
        SEARCH_TIMEOUT,
        stored_sequences(sink, &source, sequences, times),
    )
    .await;
    let remedy = "unless this pipeline wrote the archive, first give it what it lacks: jetsink restore --from ARCHIVE -c FILE \
        --through-pipeline. Then start after the restored messages, at the sequence that jetsink restore has printed: --from-sequence N, or \
        consumer.deliver_policy = \"start_sequence\" with start_sequence = N. To store them again, start at 1 or set \
        deliver_policy = \"all\". See docs/guides/restore.md#replacing-a-lost-stream";
    let problem = format!(
        "stream {name} begins with restored messages, and the new durable {durable} would deliver them"
    );
    match stored.unwrap_or(Err(ReadBackError::Unsupported)) {
        Ok(stored) if stored.is_empty() => None,
        Ok(_) => Some(Finding::refusal(
            Code::RestoredMessages,
            format!(
                "{problem}: the destination has their originals, and would store them a second time"
            ),
            remedy,
        )),
        Err(_) => Some(Finding::warning(
            Code::RestoredMessages,
            format!(
                "{problem}: if the destination got their originals, it gets them a second time"
            ),
            remedy,
        )),
    }
}

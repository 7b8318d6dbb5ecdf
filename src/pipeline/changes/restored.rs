//! Keeps a new durable from storing the messages of a restored stream a second time. A sink takes
//! them for new messages, since they have new sequences and timestamps.

use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_config::ConsumerSetting;
use jetsink_message::envelope::{Origin, SourceNames};
use jetsink_nats::StreamReader;
use jetsink_sinks::stored_sequences;
use tokio::time::timeout;

use super::acceptance::Scope;
use super::harm::{Harm, HarmKind};
use super::review::Review;

/// The destination is searched for the originals of this many sequences.
const SEARCHED_SEQUENCES: u64 = 100_000;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

impl Review<'_> {
    /// The harm, if the durable would begin with restored messages, unless the destination shows that
    /// it lacks their originals. A row key makes repeats harmless.
    pub(super) async fn restored_messages(&mut self) -> Option<Harm> {
        let (consumer, sink) = (&self.settings.consumer, self.settings.sink_facts());
        let (name, durable) = (&consumer.stream, &consumer.durable);
        let stream = self.stream.as_ref()?;
        let oldest = stream.state.first_seq;
        let is_start_named =
            consumer.deliver_policy.is_some() || self.first_unsettled_sequence() > oldest;
        if is_start_named || sink.key.is_some() || sink.writes_to_stdout() {
            return None;
        }
        let before_restore = Timestamp(stream.exists_since() - 1);
        let first = StreamReader::new(self.connection, name).get(oldest).await;
        let first = first.ok()?;
        let original = Origin::of_restored(&first.headers, name)?;
        if self.destination().await?.is_new() {
            return None;
        }
        let sequences = original.sequence..=original.sequence.saturating_add(SEARCHED_SEQUENCES);
        let times = original.stored_at..=before_restore;
        let source = SourceNames::shared(name, durable);
        let search = stored_sequences(&self.settings.sink, &source, sequences, times);
        let consequence = match timeout(SEARCH_TIMEOUT, search).await {
            Ok(Ok(stored)) if stored.is_empty() => return None,
            Ok(Ok(_)) => "the destination has their originals, and would store them a second time",
            Ok(Err(_)) | Err(_) => {
                "if the destination got their originals, it would get them a second time"
            }
        };
        Some(Harm {
            kind: HarmKind::RestoredMessages,
            scope: Scope::sequence(first.sequence),
            seen: format!(
                "stream {name} begins with restored messages, and the new durable {durable} would deliver them: \
                 {consequence}"
            ),
            remedy: format!(
                "unless this pipeline wrote the archive, first give it what it lacks, with jetsink restore --from \
                 ARCHIVE -c FILE --through-pipeline (docs/guides/restore.md#replacing-a-lost-stream). Then start at \
                 the sequence that the restore of the stream has printed, with:\n  {}",
                self.settings
                    .location
                    .advice(&[ConsumerSetting::Start(None)])
            ),
        })
    }
}

//! `jetsink export --last N`: finds where to start so that the last N matching messages are
//! exported. A message matches if it passes the filters and the pipeline's stages.
//!
//! A stream can only be read forwards, so the search steps back from its end in growing windows.

use std::ops::RangeInclusive;

use jetsink_nats::Batch;
use roaring::RoaringTreemap;

use super::ExportError;
use super::latest::LatestSequences;
use super::reader::{BatchReceiver, ExportReader};
use super::stages::MessageStages;

/// Each step back reads this many times more sequences than the previous step.
const WIDENING_FACTOR: u64 = 4;

/// Collects the sequences of the messages that pass the stages.
struct MatchCollector<'a> {
    stages: &'a MessageStages,
    /// With `--last-per-subject`, the sequence of the last message of each subject.
    latest: Option<&'a LatestSequences>,
    matches: RoaringTreemap,
}

impl BatchReceiver for MatchCollector<'_> {
    async fn receive(&mut self, batch: Batch) -> Result<(), ExportError> {
        for message in batch.messages {
            // The reader may return a newer message in place of one that was replaced meanwhile. It
            // counts at the replaced message's sequence, which is within the range.
            let noted = self.latest.and_then(|latest| latest.sequence_for(&message));
            let sequence = noted.unwrap_or(message.sequence);
            let is_subject_exact = !batch.inexact_subjects.contains(&message.sequence);
            if self.stages.is_match(message, is_subject_exact) {
                self.matches.insert(sequence);
            }
        }
        Ok(())
    }
}

/// Returns the tail of `range` that has `count` matches, or the whole range if it has fewer.
pub(super) async fn narrow(
    reader: &ExportReader<'_>,
    range: RangeInclusive<u64>,
    latest: Option<&LatestSequences>,
    stages: &MessageStages,
    count: u64,
) -> Result<RangeInclusive<u64>, ExportError> {
    let (first, last) = range.into_inner();
    let mut collector = MatchCollector {
        stages,
        latest,
        matches: RoaringTreemap::new(),
    };
    let mut searched_from = last.saturating_add(1).max(first);
    let mut length = count;
    while collector.matches.len() < count && searched_from > first {
        let start = searched_from.saturating_sub(length).max(first);
        reader
            .progress
            .begin("searching", Some(searched_from - start));
        reader
            .read(start..=searched_from - 1, latest, &mut collector)
            .await?;
        searched_from = start;
        length = length.saturating_mul(WIDENING_FACTOR);
    }
    let surplus = collector.matches.len().checked_sub(count);
    let start = surplus.and_then(|surplus| collector.matches.select(surplus));
    Ok(start.unwrap_or(searched_from)..=last)
}

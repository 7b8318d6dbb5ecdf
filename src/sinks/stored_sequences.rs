//! Asks a destination which messages it has, within a range of sequences and a period. The period
//! is needed because a recreated or restored stream reuses sequences.

use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::{ReadBackError, ReadScope, RecordTime, RecordVisitor, StoredRecord};
use roaring::RoaringTreemap;

use super::SinkTable;

/// The `sequences` that have a record whose message was stored at one of the `times`.
pub async fn stored_sequences(
    sink: &SinkTable,
    source: &SourceNames,
    sequences: RangeInclusive<u64>,
    times: RangeInclusive<Timestamp>,
) -> Result<RoaringTreemap, ReadBackError> {
    let scope = ReadScope {
        sequences: sequences.clone(),
        stream_created: *times.start(),
        stream_existed_at: Timestamp(0),
    };
    let mut collector = SequenceCollector::new(sequences, times);
    sink.read_back(source)?.read(&scope, &mut collector).await?;
    Ok(collector.found)
}

/// Collects the sequences of the records of a range and a period.
pub struct SequenceCollector {
    sequences: RangeInclusive<u64>,
    times: RangeInclusive<Timestamp>,
    pub found: RoaringTreemap,
}

impl SequenceCollector {
    pub fn new(sequences: RangeInclusive<u64>, times: RangeInclusive<Timestamp>) -> Self {
        Self {
            sequences,
            times,
            found: RoaringTreemap::new(),
        }
    }
}

impl RecordVisitor for SequenceCollector {
    fn record(&mut self, record: StoredRecord) {
        let microseconds =
            self.times.start().0.div_euclid(1000)..=self.times.end().0.div_euclid(1000);
        let is_in_period = match record.stored_at {
            RecordTime::Exact(time) => self.times.contains(&time),
            RecordTime::Microseconds(time) | RecordTime::NotEarlier(time) => {
                microseconds.contains(&time)
            }
            RecordTime::Unrecorded => false,
        };
        if is_in_period && self.sequences.contains(&record.sequence) {
            self.found.insert(record.sequence);
        }
    }

    /// Damaged data only hides records, so the callers then know less.
    fn warn(&mut self, _warning: String) {}
}

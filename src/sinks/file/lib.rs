//! The file sink. It appends records to NDJSON files, called segments, and closes them by size and
//! age. Each segment has an index in `.jetsink/`, with one frame for each batch that lists its
//! messages. The indexes serve deduplication and the repair after a crash.
//!
//! The sink in `sinks/files` is a different one: it writes a separate file for every message.
//!
//! # Invariants
//! - A record is reported only when its data, the header of the index and the names of both files
//!   are synced. For a payload its frame in the index is synced too, since a payload does not name
//!   its message.
//! - After a failed write or sync a file is cut to the last synced record and never written again.
//!   Nothing of that batch is remembered.

mod compare;
mod compress;
mod damaged;
mod dedup;
mod forgotten;
mod index;
mod index_reader;
mod indexed;
mod lines;
mod load_again;
mod read_back;
mod recovery;
mod removed;
mod rotation;
mod segment;
mod segments;
mod settings;
mod shorthand;

#[cfg(test)]
mod tests;
mod unindexed;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::SinkNotices;
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_sinks_contract::OpenError;
use jetsink_sinks_kit::disk::{CommitResults, DiskSink, EncodedBatch, FileFailure, Store};

use segments::SegmentStore;
pub use settings::FileSettings;

type FileSink = DiskSink<SegmentStore>;

/// Takes the lock of the directory, repairs what an earlier run left, and loads the
/// deduplication index. Blocks: it reads every index.
fn open_sink(settings: &FileSettings, source: &SourceNames) -> Result<FileSink, OpenError> {
    FileSink::new(settings.as_directory(), source, |opened| {
        SegmentStore::open(settings, opened)
    })
}

/// As [`open_sink`], but the sink also writes messages that the indexes list.
fn open_for_repair(settings: &FileSettings, source: &SourceNames) -> Result<FileSink, OpenError> {
    FileSink::new(settings.as_directory(), source, |opened| {
        let mut store = SegmentStore::open(settings, opened)?;
        store.dedup.forget_sequences();
        Ok(store)
    })
}

impl Store for SegmentStore {
    const NAME: &'static str = "file";

    fn commit(&mut self, batch: EncodedBatch) -> CommitResults {
        self.commit_batch(batch)
    }

    fn after_commit(&mut self) {
        self.rotate();
    }

    fn remembers(&mut self, identity: Identity) -> Option<bool> {
        self.is_stored(identity)
    }

    fn count_remembered(
        &mut self,
        sequences: &RangeInclusive<u64>,
        period: &RangeInclusive<Timestamp>,
    ) -> Option<u64> {
        self.count(sequences, period)
    }

    fn probe(&mut self) -> Result<(), FileFailure> {
        self.probe_disk()
    }

    fn note_ack_floor(&mut self, sequence: u64) {
        self.on_ack_floor(sequence);
    }

    fn notices(&self) -> Arc<SinkNotices> {
        Arc::clone(&self.notices)
    }

    fn close(&mut self, deadline: Duration) -> Result<(), Fault> {
        self.finish(deadline)
    }
}

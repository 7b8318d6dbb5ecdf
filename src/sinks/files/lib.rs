//! The files sink: one file for every message.
//!
//! The sink in `sinks/file` is a different one: it appends many messages to each file.
//!
//! The name of a file is made from the identity of its message. So a second delivery finds the
//! file, and jetsink has nothing else to remember. jetsink writes a file again only if it contains
//! just the beginning of its record, as after an interrupted copy.

mod dedup;
mod read_back;
mod settings;
mod staging;
mod store;

use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_sinks_contract::OpenError;
use jetsink_sinks_kit::disk::{CommitResults, DiskSink, EncodedBatch, FileFailure, Store};

pub use settings::FilesSettings;
use store::FilesStore;

pub type FilesSink = DiskSink<FilesStore>;

/// Takes the lock of the directory and removes unfinished files. Blocks.
pub fn open_sink(settings: &FilesSettings, source: &SourceNames) -> Result<FilesSink, OpenError> {
    FilesSink::new(settings.as_directory(), source, |opened| {
        FilesStore::open(settings, opened)
    })
}

impl Store for FilesStore {
    const NAME: &'static str = "files";

    fn commit(&mut self, batch: EncodedBatch) -> CommitResults {
        self.commit_batch(batch)
    }

    fn remembers(&mut self, identity: Identity) -> Option<bool> {
        self.dedup.contains(identity).ok()
    }

    fn count_remembered(
        &mut self,
        sequences: &RangeInclusive<u64>,
        period: &RangeInclusive<Timestamp>,
    ) -> Option<u64> {
        self.dedup.count(sequences, period).ok()
    }

    fn probe(&mut self) -> Result<(), FileFailure> {
        self.probe_disk()
    }
}

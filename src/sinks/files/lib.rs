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

#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;

pub use settings::FilesSettings;

use super::OpenError;
use crate::base::clock::Timestamp;
use crate::message::envelope::{Identity, SourceNames};
use crate::sinks::kit::disk::{CommitResults, DiskSink, EncodedBatch, FileFailure, Store};
use store::FilesStore;

pub(super) type FilesSink = DiskSink<FilesStore>;

impl FilesSink {
    /// Takes the lock of the directory and removes unfinished files. Blocks.
    pub(super) fn open(settings: &FilesSettings, source: &SourceNames) -> Result<Self, OpenError> {
        Self::new(settings.as_directory(), source, |opened| {
            FilesStore::open(settings, opened)
        })
    }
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

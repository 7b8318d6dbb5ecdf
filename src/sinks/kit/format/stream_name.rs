//! Gives the records of a local Parquet directory the name of their stream. The files lack that
//! name, but the lock of their pipeline has it.

use std::io;
use std::path::Path;

use jetsink_sinks_contract::archive::{ArchiveVisitor, ArchivedRecord};

use crate::disk::stream_of_objects;

/// Passes records on, and adds a stream to those that name none.
pub(super) struct WithStreamName<'a> {
    stream: Option<String>,
    visitor: &'a mut dyn ArchiveVisitor,
}

impl<'a> WithStreamName<'a> {
    /// Takes the stream of the nearest pipeline at or above `path`, but below `limit`.
    pub(super) fn at(
        path: &Path,
        limit: Option<&Path>,
        visitor: &'a mut dyn ArchiveVisitor,
    ) -> Self {
        let mut directories = path
            .ancestors()
            .take_while(|directory| Some(*directory) != limit);
        Self {
            stream: directories.find_map(stream_of_objects),
            visitor,
        }
    }
}

impl ArchiveVisitor for WithStreamName<'_> {
    fn record(&mut self, record: &ArchivedRecord<'_>) -> io::Result<()> {
        self.visitor.record(&ArchivedRecord {
            stream: record.stream.or(self.stream.as_deref()),
            ..*record
        })
    }

    fn damage(&mut self, description: String) {
        self.visitor.damage(description);
    }

    fn skipped(&mut self, description: String) {
        self.visitor.skipped(description);
    }
}

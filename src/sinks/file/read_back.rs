//! Reads the records of all segments (NDJSON files) for `jetsink audit`, while a daemon may rotate
//! and compress them.

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::RecordContent;
use jetsink_sinks_contract::{ReadBack, ReadBackError, ReadScope, RecordVisitor};
use jetsink_sinks_kit::disk::OutputDirectory;
use jetsink_sinks_kit::disk::segment_names::{EXTENSIONS, OPEN, stems};
use jetsink_sinks_kit::disk::walk::{cannot_read, each_directory, unless_gone};
use jetsink_sinks_kit::format::{FileEncoding, ndjson};
use tokio::task::block_in_place;

use super::FileSettings;

/// The most files whose sequences are cached.
const MAX_CACHED_FILES: usize = 100_000;

/// Reads a directory of segments.
#[derive(Debug)]
pub(super) struct SegmentReader {
    directory: OutputDirectory,
    source: Arc<SourceNames>,
    /// The lowest and highest sequence of intact files. A long audit reads the directory once for
    /// each part of its range, and can then skip most of them.
    sequence_ranges: HashMap<FileVersion, (u64, u64)>,
}

/// Device, inode, size and change time: they differ after any write.
#[derive(Debug, PartialEq, Eq, Hash)]
struct FileVersion(u64, u64, u64, i64, i64);

impl FileVersion {
    fn of(file: &Metadata) -> Self {
        let (seconds, nanoseconds) = (file.ctime(), file.ctime_nsec());
        Self(file.dev(), file.ino(), file.len(), seconds, nanoseconds)
    }
}

impl SegmentReader {
    pub(super) fn new(
        settings: &FileSettings,
        source: &SourceNames,
    ) -> Result<Self, ReadBackError> {
        if settings.record != RecordContent::Full {
            return Err(ReadBackError::Refused(
                "with sink.file.record = \"payload\" or \"raw\" a line does not identify its message, so \
                 these files cannot be audited; to audit future messages, set record = \"full\" \
                 and use a new directory"
                    .into(),
            ));
        }
        settings.as_directory().check_readable(source)?;
        Ok(Self {
            directory: settings.as_directory(),
            source: SourceNames::shared(&source.stream, &source.consumer),
            sequence_ranges: HashMap::new(),
        })
    }

    /// Reads one segment under the first of its possible names that exists: open, closed or
    /// compressed. Warns if it has a second name.
    fn read_segment(
        &mut self,
        directory: &Path,
        stem: &str,
        scope: &ReadScope,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), ReadBackError> {
        let mut read_path: Option<PathBuf> = None;
        for (extension, encoding) in EXTENSIONS {
            let path = directory.join(format!("{stem}{extension}"));
            match &read_path {
                None => {
                    let is_open = extension == OPEN;
                    let was_read = self.read_file(&path, encoding, is_open, scope, visitor);
                    if was_read.map_err(|cause| cannot_read(&path, &cause))? {
                        read_path = Some(path);
                    }
                }
                Some(first) if path.exists() && first.exists() => visitor.warn(format!(
                    "{} was not read, since it is the same segment as {}; if both stay, compare them \
                     and remove one",
                    path.display(),
                    first.display()
                )),
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Returns false if the file does not exist.
    fn read_file(
        &mut self,
        path: &Path,
        encoding: FileEncoding,
        is_open: bool,
        scope: &ReadScope,
        visitor: &mut dyn RecordVisitor,
    ) -> std::io::Result<bool> {
        let Some(file) = unless_gone(File::open(path))? else {
            return Ok(false);
        };
        let metadata = file.metadata()?;
        let version = FileVersion::of(&metadata);
        let is_outside = |(lowest, highest): &(u64, u64)| {
            highest < scope.sequences.start() || lowest > scope.sequences.end()
        };
        if self.sequence_ranges.get(&version).is_some_and(is_outside) {
            return Ok(true);
        }
        let (mut lowest, mut highest) = (u64::MAX, 0);
        // What the daemon appends from now on was unsettled when the audit began.
        let data = file.take(metadata.len());
        let mut damage = ndjson::scan(data, encoding, &self.source.stream, |identity| {
            lowest = lowest.min(identity.sequence);
            highest = highest.max(identity.sequence);
            visitor.record(identity.into());
        })?;
        // A write is in progress, or the next start removes the line. It is not acknowledged.
        damage.has_torn_end &= !is_open;
        match damage.describe() {
            Some(text) if damage.is_only_a_torn_end() => {
                visitor.note_destroyed(format!("{} {text}", path.display()));
            }
            Some(text) => visitor.warn(format!("{} {text}", path.display())),
            None if self.sequence_ranges.len() < MAX_CACHED_FILES => {
                self.sequence_ranges.insert(version, (lowest, highest));
            }
            None => {}
        }
        Ok(true)
    }
}

impl ReadBack for SegmentReader {
    fn is_local(&self) -> bool {
        true
    }

    fn read<'a>(
        &'a mut self,
        scope: &'a ReadScope,
        visitor: &'a mut dyn RecordVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move {
            let directory = self.directory.clone();
            let source = Arc::clone(&self.source);
            block_in_place(|| {
                each_directory(&directory, &source, &mut |path| {
                    let stems = stems(path, &mut |warning| visitor.warn(warning))?;
                    stems
                        .iter()
                        .try_for_each(|stem| self.read_segment(path, stem, scope, visitor))
                })
            })
        })
    }
}

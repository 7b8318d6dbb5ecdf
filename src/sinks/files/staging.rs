//! Writes and syncs a file before it gets its name. All functions block.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure, temporary_name};

/// One file to write.
#[derive(Clone, Debug)]
pub(super) struct PendingFile {
    pub(super) name: String,
    /// The position of its record among those of its partition.
    pub(super) position: usize,
    /// Where its content is in the data of its partition.
    pub(super) content: Range<usize>,
}

/// A complete and synced file that lacks its final name.
pub(super) enum StagedFile {
    /// No other program can see it, and a crash leaves nothing behind.
    Unnamed(File),
    /// It has a temporary name, since the file system has no unnamed files.
    Temporary,
}

/// The data and the directories for the files of one partition.
pub(super) struct Staging {
    pub(super) data: Arc<Vec<u8>>,
    /// Where the files get their final names.
    pub(super) directory: Arc<DirectoryHandle>,
    /// For temporary names. A rename needs it to be on the file system of `directory`.
    pub(super) temporary_dir: Arc<DirectoryHandle>,
}

impl Staging {
    pub(super) fn write(&self, pending: &PendingFile) -> Result<StagedFile, FileFailure> {
        jetsink_base::failpoint::hit("file.before_write");
        let Some(file) = self.directory.create_unnamed(&pending.name)? else {
            self.write_temporary(pending)?;
            return Ok(StagedFile::Temporary);
        };
        self.fill(&file, pending)?;
        Ok(StagedFile::Unnamed(file))
    }

    /// Gives the file its final name. Returns the file if that has changed its count of links, which
    /// a sync of the directory does not cover in every file system.
    pub(super) fn publish(
        &self,
        pending: &PendingFile,
        staged: StagedFile,
    ) -> Result<Option<File>, FileFailure> {
        let name = &pending.name;
        if let StagedFile::Unnamed(file) = staged {
            if self.directory.link(&file, name).is_ok() {
                return Ok(Some(file));
            }
            // A link cannot replace a damaged file, and a security policy can forbid links.
            self.write_temporary(pending)?;
        }
        self.temporary_dir
            .rename(&temporary_name(name), &self.directory, name)?;
        Ok(None)
    }

    pub(super) fn remove_temporary(&self, pending: &PendingFile) -> Result<(), FileFailure> {
        self.temporary_dir.remove(&temporary_name(&pending.name))
    }

    fn write_temporary(&self, pending: &PendingFile) -> Result<(), FileFailure> {
        self.remove_temporary(pending)?;
        let file = self.temporary_dir.create(&temporary_name(&pending.name))?;
        self.fill(&file, pending)
    }

    fn fill(&self, file: &File, pending: &PendingFile) -> Result<(), FileFailure> {
        let path = self.directory.path().join(&pending.name);
        let bytes = self.data.get(pending.content.clone()).unwrap_or_default();
        file.write_all_at(bytes, 0)
            .map_err(|cause| FileFailure::new("write", &path, cause))?;
        jetsink_base::failpoint::hit("file.between_write_and_sync");
        file.sync_data()
            .map_err(|cause| FileFailure::new("sync", &path, cause))?;
        jetsink_base::failpoint::hit("file.after_data_sync");
        Ok(())
    }
}

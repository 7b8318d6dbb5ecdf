//! One writer per directory: the lock is taken before anything is repaired, and held until the
//! process ends.
//!
//! Both the file `lock` and the directory itself are locked. So a person who deletes the file lets
//! no second writer in.
//!
//! The file, `.jetsink/lock`, also names the pipeline that owns the directory. Another pipeline is
//! refused unless the directory holds no records.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use jetsink_base::text::shell_word;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::RecordContent;
use jetsink_sinks_contract::OpenError;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use super::error::FileFailure;
use super::handle::DirectoryHandle;
use super::name::STATE_DIRECTORY;
use super::origin::STREAM_FILE;
use super::{Layout, OutputDirectory};

const LOCK_FILE: &str = "lock";
/// jetsink reads no more than this. The text of a lock file is much shorter.
const MAX_OWNER_BYTES: u64 = 64 << 10;
/// The layout in the lock file of the files sink.
const FILES_LAYOUT: &str = "one_file_per_message";
/// The layout in the lock file of the object_store sink.
const OBJECTS_LAYOUT: &str = "objects";

/// The held lock. The kernel frees it when the process ends.
#[derive(Debug)]
pub struct Lock {
    #[expect(dead_code, reason = "the lock lives as long as the open file")]
    file: File,
    /// The directory had no owner: no sink has used it, or somebody deleted `.jetsink/`.
    pub is_new: bool,
}

/// The pipeline that a directory belongs to, as the lock file names it.
#[derive(Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Owner {
    stream: String,
    consumer: String,
    record: String,
    layout: String,
}

impl Owner {
    pub fn new(source: &SourceNames, directory: &OutputDirectory) -> Self {
        let layout = match directory.layout {
            Layout::Segments => "segments",
            Layout::OneFilePerMessage => FILES_LAYOUT,
        };
        Self {
            stream: source.stream.clone(),
            consumer: source.consumer.clone(),
            record: directory.record.as_str().into(),
            layout: layout.into(),
        }
    }

    /// The owner of a directory that the object_store sink writes to.
    pub fn of_objects(source: &SourceNames, record: RecordContent) -> Self {
        Self {
            stream: source.stream.clone(),
            consumer: source.consumer.clone(),
            record: record.as_str().into(),
            layout: OBJECTS_LAYOUT.into(),
        }
    }

    /// Reads the lock file of the directory at `path`. Also returns the directory and its
    /// subdirectory `.jetsink`.
    fn read(path: &Path) -> Option<(Self, DirectoryHandle, DirectoryHandle)> {
        let base_dir = DirectoryHandle::open_path(&std::path::absolute(path).ok()?).ok()?;
        let state_dir = base_dir.subdirectory(STATE_DIRECTORY).ok()?;
        let file = state_dir.open_to_read(LOCK_FILE).ok()?;
        let owner = serde_json::from_reader(file.take(MAX_OWNER_BYTES)).ok()?;
        Some((owner, base_dir, state_dir))
    }

    /// The error if the directory at `path` has another owner. Takes no lock and changes nothing.
    pub fn conflict_at(&self, path: &Path) -> Option<OpenError> {
        let (owner, base_dir, state_dir) = Self::read(path)?;
        (owner != *self && !has_no_records(&base_dir, &state_dir))
            .then(|| owner.conflict_error(self, &base_dir))
    }

    /// Whether this pipeline would take the directory at `path` over from another owner.
    pub(super) fn would_take_over(&self, path: &Path) -> bool {
        Self::read(path).is_some_and(|(owner, base_dir, state_dir)| {
            owner != *self && has_no_records(&base_dir, &state_dir)
        })
    }

    /// The error for a pipeline that wants the directory of this owner.
    fn conflict_error(&self, this_pipeline: &Self, base_dir: &DirectoryHandle) -> OpenError {
        let hint = if self.record == this_pipeline.record || self.record == "full" {
            ""
        } else {
            ". Its files have only payloads, and no records for an audit or a restore"
        };
        let can_continue = (&self.stream, &self.record, &self.layout)
            == (
                &this_pipeline.stream,
                &this_pipeline.record,
                &this_pipeline.layout,
            );
        let continuation = if can_continue {
            format!(
                "to continue that pipeline, as after moving its directory, use --durable {} (or consumer.durable); otherwise ",
                shell_word(&self.consumer)
            )
        } else {
            String::new()
        };
        let directory = base_dir.path().display();
        let owner = self.describe();
        let this_pipeline = this_pipeline.describe();
        let text = format!(
            "{directory} belongs to {owner}; this pipeline is {this_pipeline}; {continuation}give this sink a directory of its own{hint}"
        );
        OpenError::Refused(text.into())
    }

    fn describe(&self) -> String {
        let Self {
            stream,
            consumer,
            record,
            layout,
        } = self;
        if layout == OBJECTS_LAYOUT {
            return format!(
                "stream {stream:?}, consumer {consumer:?}, record = {record:?}, with the object_store sink, as for Parquet"
            );
        }
        format!(
            "stream {stream:?}, consumer {consumer:?}, record = {record:?}, layout = {layout:?}"
        )
    }
}

/// The error if the directory belongs to another pipeline. Takes no lock and changes nothing.
pub(crate) fn belongs_to_another(
    directory: &OutputDirectory,
    source: &SourceNames,
) -> Option<OpenError> {
    Owner::new(source, directory).conflict_at(&directory.path)
}

/// The stream and the durable of a files sink that owns this empty directory. That sink keeps no
/// index, so its directory is also empty after a program has collected the files.
pub fn owner_of_collected(path: &Path) -> Option<(String, String)> {
    let (owner, base_dir, state_dir) = Owner::read(path)?;
    (owner.layout == FILES_LAYOUT && has_no_records(&base_dir, &state_dir))
        .then_some((owner.stream, owner.consumer))
}

/// Whether the directory belongs to a pipeline with the object_store sink.
pub fn holds_objects(path: &Path) -> bool {
    stream_of_objects(path).is_some()
}

/// The name of the stream, if the directory belongs to a pipeline with the object_store sink.
pub(crate) fn stream_of_objects(path: &Path) -> Option<String> {
    let (owner, ..) = Owner::read(path)?;
    (owner.layout == OBJECTS_LAYOUT).then_some(owner.stream)
}

impl Lock {
    /// Locks `base_dir`, and records this pipeline as its owner in `state_dir`, the subdirectory
    /// `.jetsink`. Fails if another pipeline owns the directory, or another process holds the lock.
    pub fn take(
        base_dir: &DirectoryHandle,
        state_dir: &DirectoryHandle,
        this_pipeline: &Owner,
    ) -> Result<Self, OpenError> {
        refuse_root(base_dir, state_dir)?;
        loop {
            let mut file = state_dir.open_or_create(LOCK_FILE)?;
            let path = state_dir.path().join(LOCK_FILE);
            let has_file_lock = match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => true,
                Err(Errno::WOULDBLOCK) => false,
                Err(errno) => return Err(FileFailure::new("lock", &path, errno).into()),
            };
            let mut text = Vec::new();
            (&mut file)
                .take(MAX_OWNER_BYTES)
                .read_to_end(&mut text)
                .map_err(|cause| FileFailure::new("read", &path, cause))?;
            // A power cut during the very first start can leave an incomplete text. jetsink had
            // written no record yet.
            let owner: Option<Owner> = serde_json::from_slice(&text).ok();
            let is_owner = owner.as_ref() == Some(this_pipeline);
            let may_use = is_owner || (has_file_lock && has_no_records(base_dir, state_dir));
            if let Some(other) = &owner
                && !may_use
            {
                return Err(other.conflict_error(this_pipeline, base_dir));
            }
            if !has_file_lock || !base_dir.lock()? {
                return Err(OpenError::Locked(format!(
                    "another daemon of this pipeline writes to {}",
                    base_dir.path().display()
                )));
            }
            if !state_dir.is_same_file(LOCK_FILE, &file) {
                // Somebody deleted the lock file after jetsink had opened it. So this lock protects
                // nothing, and jetsink tries again.
                continue;
            }
            if owner.is_some() && !is_owner {
                // Otherwise the missing durable of this pipeline would look like a deleted one.
                state_dir.remove(STREAM_FILE)?;
                state_dir.sync()?;
            }
            if !is_owner {
                write_owner(&state_dir.open(LOCK_FILE)?, this_pipeline)
                    .map_err(|cause| FileFailure::new("write", &path, cause))?;
            }
            return Ok(Self {
                file,
                is_new: !is_owner,
            });
        }
    }
}

/// Refuses a command that root runs in the directory of another user: the daemon could not open the
/// files that it leaves there.
fn refuse_root(base_dir: &DirectoryHandle, state_dir: &DirectoryHandle) -> Result<(), OpenError> {
    let lock = state_dir
        .open_to_read(LOCK_FILE)
        .ok()
        .and_then(|file| file.metadata().ok());
    let user = lock.map_or(0, |lock| lock.uid());
    if geteuid().is_root() && user != 0 {
        let text = format!(
            "user {user} writes to {0}, and could not open files of root; run jetsink as this user: runuser -u $(id -un {user}) -- jetsink …",
            base_dir.path().display()
        );
        return Err(OpenError::Refused(text.into()));
    }
    Ok(())
}

/// Whether the directory contains only the files that each start writes, as after a run with a
/// mistyped consumer or condition.
fn has_no_records(base_dir: &DirectoryHandle, state_dir: &DirectoryHandle) -> bool {
    let contains_only = |directory: &DirectoryHandle, only: &[&str]| {
        std::fs::read_dir(directory.path())
            .and_then(|entries| {
                entries
                    .map(|entry| {
                        entry.map(|entry| only.iter().any(|name| entry.file_name() == *name))
                    })
                    .collect::<io::Result<Vec<_>>>()
            })
            .is_ok_and(|entries| entries.into_iter().all(|is_match| is_match))
    };
    contains_only(base_dir, &[STATE_DIRECTORY])
        && contains_only(state_dir, &[LOCK_FILE, STREAM_FILE])
}

fn write_owner(file: &File, this_pipeline: &Owner) -> std::io::Result<()> {
    let text = serde_json::to_vec(this_pipeline)?;
    file.set_len(0)?;
    file.write_all_at(&text, 0)?;
    file.sync_all()
}

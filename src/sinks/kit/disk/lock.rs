//! One writer per directory: the lock is taken before anything is repaired, and held until the process ends.
//!
//! Both the file `lock` and the directory itself are locked. So a person who deletes the file lets no second writer in.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use super::error::FileFailure;
use super::folder::Folder;
use super::name::STATE_FOLDER;
use super::{Directory, Layout};
use crate::message::envelope::SourceNames;
use crate::sinks::OpenError;

const NAME: &str = "lock";
/// jetsink reads no more than this. The text of a lock file is much shorter.
const MAX_OWNER_BYTES: u64 = 64 << 10;

/// The held lock. The kernel frees it when the process ends.
#[derive(Debug)]
pub(in crate::sinks) struct Lock {
    #[expect(dead_code, reason = "the lock lives as long as the open file")]
    file: File,
    /// The directory had no owner: no sink has used it, or somebody deleted `.jetsink/`.
    pub(in crate::sinks) is_new: bool,
}

/// The pipeline that a directory belongs to, as the lock file names it.
#[derive(Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(in crate::sinks) struct Owner {
    stream: String,
    consumer: String,
    record: String,
    layout: String,
}

impl Owner {
    pub(in crate::sinks) fn new(source: &SourceNames, directory: &Directory) -> Self {
        let layout = match directory.layout {
            Layout::Segments => "segments",
            Layout::OneFilePerMessage => "one_file_per_message",
        };
        Self {
            stream: source.stream.clone(),
            consumer: source.consumer.clone(),
            record: directory.record.as_str().into(),
            layout: layout.into(),
        }
    }

    fn refuses(&self, own: &Self, base: &Folder) -> OpenError {
        let hint = if self.record == own.record || self.record == "full" {
            ""
        } else {
            ". Its files have only payloads, and no records for an audit or a restore"
        };
        let (directory, owner, own) = (base.path().display(), self.describe(), own.describe());
        let text = format!(
            "{directory} belongs to {owner}; this pipeline is {own}; give this sink a directory of its own{hint}"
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
        format!(
            "stream {stream:?}, consumer {consumer:?}, record = {record:?}, layout = {layout:?}"
        )
    }
}

/// The error if the directory belongs to another pipeline. Takes no lock and changes nothing.
pub(in crate::sinks) fn belongs_to_another(
    directory: &Directory,
    source: &SourceNames,
) -> Option<OpenError> {
    if !directory.path.join(STATE_FOLDER).is_dir() {
        return None;
    }
    let base = Folder::open_base(&directory.path).ok()?;
    let state = base.folder(STATE_FOLDER).ok()?;
    let owner: Owner =
        serde_json::from_reader(state.open_to_read(NAME).ok()?.take(MAX_OWNER_BYTES)).ok()?;
    let own = Owner::new(source, directory);
    (owner != own && !is_bare(&base, &state)).then(|| owner.refuses(&own, &base))
}

impl Lock {
    /// Takes the lock in `state`, the `.jetsink` folder of `base`.
    pub(in crate::sinks) fn take(
        base: &Folder,
        state: &Folder,
        own: &Owner,
    ) -> Result<Self, OpenError> {
        refuse_root(base, state)?;
        loop {
            let mut file = state.open_or_create(NAME)?;
            let path = state.path().join(NAME);
            let free = match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => true,
                Err(Errno::WOULDBLOCK) => false,
                Err(errno) => return Err(FileFailure::new("lock", &path, errno).into()),
            };
            let mut text = Vec::new();
            (&mut file)
                .take(MAX_OWNER_BYTES)
                .read_to_end(&mut text)
                .map_err(|cause| FileFailure::new("read", &path, cause))?;
            // A power cut during the very first start can leave an incomplete text. jetsink had written no record yet.
            let owner: Option<Owner> = serde_json::from_slice(&text).ok();
            let is_own = owner.as_ref() == Some(own);
            let may_have_it = is_own || (free && is_bare(base, state));
            if let Some(other) = owner.as_ref().filter(|_| !may_have_it) {
                return Err(other.refuses(own, base));
            }
            if !free || !base.lock()? {
                return Err(OpenError::Locked(format!(
                    "another daemon of this pipeline writes to {}",
                    base.path().display()
                )));
            }
            if !state.leads_to(NAME, &file) {
                // Somebody deleted the lock file after jetsink had opened it. So this lock protects nothing, and jetsink
                // tries again.
                continue;
            }
            if !is_own {
                write_owner(&state.open(NAME)?, own)
                    .map_err(|cause| FileFailure::new("write", &path, cause))?;
            }
            return Ok(Self {
                file,
                is_new: !is_own,
            });
        }
    }
}

/// Refuses a command that root runs in the directory of another user: the daemon could not open the files that it leaves there.
fn refuse_root(base: &Folder, state: &Folder) -> Result<(), OpenError> {
    let lock = state
        .open_to_read(NAME)
        .ok()
        .and_then(|file| file.metadata().ok());
    let user = lock.map_or(0, |lock| lock.uid());
    if geteuid().is_root() && user != 0 {
        let text = format!(
            "user {user} writes to {0}, and could not open files of root; run jetsink as this user: runuser -u $(id -un {user}) -- jetsink …",
            base.path().display()
        );
        return Err(OpenError::Refused(text.into()));
    }
    Ok(())
}

/// Whether the directory contains nothing but the lock, as after a start with a mistyped stream or consumer.
fn is_bare(base: &Folder, state: &Folder) -> bool {
    let holds_only = |folder: &Folder, only: &str| {
        std::fs::read_dir(folder.path())
            .and_then(|entries| {
                entries
                    .map(|entry| Ok(entry?.file_name() == only))
                    .collect::<io::Result<Vec<_>>>()
            })
            .is_ok_and(|entries| entries.into_iter().all(|is_it| is_it))
    };
    holds_only(base, STATE_FOLDER) && holds_only(state, NAME)
}

fn write_owner(file: &File, own: &Owner) -> std::io::Result<()> {
    let text = serde_json::to_vec(own)?;
    file.set_len(0)?;
    file.write_all_at(&text, 0)?;
    file.sync_all()
}

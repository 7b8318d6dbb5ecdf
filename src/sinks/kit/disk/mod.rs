//! What the sinks that write files share: the directory with its lock, folders, names, and the one writer.
//!
//! A [`DiskSink`] encodes a batch, awaits its turn, takes the one [`Store`] of the directory and lets it work on the blocking
//! pool. If the caller stops waiting, the write still finishes, and the store remembers its records.
//!
//! # Invariants
//! - No path component comes from a message unescaped, and no symbolic link below the directory is followed.
//! - Only one process at a time writes to a directory.

mod crew;
mod encode;
mod fault;
mod folder;
mod lock;
mod name;
mod origin;
mod outcome;
mod partition;
mod sink;
mod trouble;

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) use crew::{Crew, Job, side_by_side};
pub(super) use encode::{EncodedBatch, Line, Part};
pub(super) use fault::FileFailure;
pub(super) use folder::{Folder, temporary_name, with_parents};
pub(super) use lock::Lock;
pub(super) use name::{message_file, stem, stream_part};
pub(super) use outcome::Outcome;
pub use partition::Partition;
pub(super) use sink::{DiskSink, Opened, Store, check_directory, open};
pub(super) use trouble::Trouble;

use crate::disposition::Refusal;
use crate::envelope::Envelope;
use crate::record::{PayloadMode, Record};

/// A directory and what is written there.
#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) layout: Layout,
    pub(super) record: Record,
    pub(super) payload_mode: PayloadMode,
    pub(super) partition: Partition,
}

impl Directory {
    /// Why a message has no place here: it lacks a value that its folder needs, or cannot become a record.
    pub(super) fn refuses(&self, envelope: &Envelope) -> Option<Refusal> {
        encode::BatchEncoder::new(self, &[]).add(envelope).err()
    }
}

/// How records are divided into files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Layout {
    /// NDJSON segments.
    Segments,
    /// One file for every message.
    OneFilePerMessage,
}

//! Shared code of the sinks that write files: the locked directory, its partitions
//! (subdirectories), file names, and the single writer.
//!
//! A [`DiskSink`] encodes a batch, awaits its turn, takes the one [`Store`] of the directory and
//! lets it work on the blocking pool. If the caller stops waiting, the write still finishes, and
//! the store remembers its records.
//!
//! # Invariants
//! - No path component comes from a message unescaped, and no symbolic link below the directory is
//!   followed.
//! - Only one process at a time writes to a directory.

mod encode;
mod error;
mod failure_probe;
mod fsync_pool;
mod handle;
mod lock;
mod name;
mod origin;
mod outcome;
mod partition;
pub(in crate::sinks) mod segment_names;
mod sink;
mod state_times;
mod unnamed;
pub(in crate::sinks) mod walk;

use std::path::PathBuf;

pub(in crate::sinks) use encode::{EncodedBatch, EncodedPartition};
pub(in crate::sinks) use error::FileFailure;
pub(in crate::sinks) use failure_probe::FailureProbe;
pub(in crate::sinks) use fsync_pool::{FileJob, FsyncPool, parallel_map};
#[cfg(any(feature = "sqlite", feature = "iceberg"))]
pub(in crate::sinks) use handle::with_archive_mode;
pub(in crate::sinks) use handle::{DirectoryHandle, temporary_name, with_parents};
pub(in crate::sinks) use lock::{
    Lock, Owner, holds_objects, owner_of_collected, stream_of_objects,
};
pub(in crate::sinks) use name::{first_of_segment, message_file, stem, stream_prefix};
pub(in crate::sinks) use origin::{is_unused, stream_created_at};
pub(in crate::sinks) use outcome::CommitResults;
pub use partition::Partition;
pub(in crate::sinks) use sink::{DiskSink, LockedDirectory, Store, check_directory, open};
pub(crate) use state_times::refresh_state_times;
#[cfg(feature = "object_store")]
pub(in crate::sinks) use {
    failure_probe::looks_writable,
    name::STATE_DIRECTORY,
    sink::{check_directory_for, save_stream},
};

use crate::disposition::Refusal;
use crate::message::record::{PayloadMode, Record, RecordContent};
use crate::sinks::SinkInput;

/// The configured directory of a sink, with the settings for the files in it.
#[derive(Clone, Debug)]
pub(in crate::sinks) struct OutputDirectory {
    pub(in crate::sinks) path: PathBuf,
    pub(in crate::sinks) layout: Layout,
    pub(in crate::sinks) record: RecordContent,
    pub(in crate::sinks) payload_mode: PayloadMode,
    pub(in crate::sinks) partition: Partition,
}

impl OutputDirectory {
    /// The directory and the record of a message. Does not touch the disk.
    pub(in crate::sinks) fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        let mut encoder = encode::BatchEncoder::new(self, &[]);
        encoder.add(record)?;
        let mut input = SinkInput::default();
        for part in encoder.finish().parts {
            let directory = self.path.join(&*part.partition);
            input.add("directory", directory.as_os_str().as_encoded_bytes());
            input.add("record", &*part.data);
        }
        Ok(input)
    }
}

/// How records are divided into files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum Layout {
    /// NDJSON segments.
    Segments,
    /// One file for every message.
    OneFilePerMessage,
}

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
pub mod segment_names;
mod sink;
mod state_times;
mod unnamed;
pub mod walk;

use std::path::PathBuf;

use jetsink_disposition::Refusal;
use jetsink_message::record::{HeaderFilter, PayloadMode, Record, RecordContent};
use jetsink_sinks_contract::SinkInput;

pub use encode::{EncodedBatch, EncodedPartition};
pub use error::FileFailure;
pub use failure_probe::FailureProbe;
pub use fsync_pool::{FileJob, FsyncPool, parallel_map};
pub use handle::with_archive_mode;
pub use handle::{DirectoryHandle, temporary_name, with_parents};
pub(crate) use lock::stream_of_objects;
pub use lock::{Lock, Owner, holds_objects, owner_of_collected};
pub use name::{first_of_segment, message_file, stem, stream_prefix};
pub use origin::{is_unused, stream_created_at};
pub use outcome::CommitResults;
pub use partition::Partition;
pub use sink::{DiskSink, LockedDirectory, Store, check_directory, open};
pub use state_times::refresh_state_times;
pub use {
    failure_probe::looks_writable,
    name::STATE_DIRECTORY,
    sink::{check_directory_for, save_stream},
};

/// The configured directory of a sink, with the settings for the files in it.
#[derive(Clone, Debug)]
pub struct OutputDirectory {
    pub path: PathBuf,
    pub layout: Layout,
    pub record: RecordContent,
    pub payload_mode: PayloadMode,
    pub header_filter: HeaderFilter,
    pub partition: Partition,
}

impl OutputDirectory {
    /// The directory and the record of a message. Does not touch the disk.
    pub fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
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
pub enum Layout {
    /// NDJSON segments.
    Segments,
    /// One file for every message.
    OneFilePerMessage,
}

//! Records which messages the sink no longer deduplicates, because it deleted their indexes after
//! `dedup_horizon`. The sink warns if the server delivers such a message again.
//!
//! The file `.jetsink/forgotten` has one line: a stream sequence, and a time in nanoseconds since
//! 1970 at which all messages up to it were settled. A stream that reuses these sequences stores
//! its messages after that time. A missing or damaged file costs only the warning.

use std::io::Read as _;
use std::os::unix::fs::FileExt as _;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_sinks_kit::disk::{DirectoryHandle, FileFailure};

pub(super) const FORGOTTEN_FILE: &str = "forgotten";
const MAX_BYTES: u64 = 64;

/// The end of the messages that the sink no longer recognizes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Forgotten {
    /// The highest stream sequence that was forgotten.
    pub(super) sequence: u64,
    /// The time by which all messages up to `sequence` were settled, in nanoseconds since 1970.
    pub(super) settled_by: i64,
}

impl Forgotten {
    pub(super) fn read(state_dir: &DirectoryHandle) -> Option<Self> {
        let mut text = String::new();
        let file = state_dir.open_to_read(FORGOTTEN_FILE).ok()?;
        file.take(MAX_BYTES).read_to_string(&mut text).ok()?;
        let (sequence, time) = text.trim().split_once(' ')?;
        Some(Self {
            sequence: sequence.parse().ok()?,
            settled_by: time.parse().ok()?,
        })
    }

    /// Overwrites the file. The line always has the same length, so one write replaces it.
    pub(super) fn save(self, state_dir: &DirectoryHandle) -> Result<(), FileFailure> {
        drop(state_dir.open_or_create(FORGOTTEN_FILE)?);
        let line = format!("{:020} {:020}\n", self.sequence, self.settled_by);
        let written = state_dir
            .open(FORGOTTEN_FILE)?
            .write_all_at(line.as_bytes(), 0);
        written.map_err(|cause| {
            FileFailure::new("write", &state_dir.path().join(FORGOTTEN_FILE), cause)
        })
    }

    /// Whether this message was settled before the sink forgot it.
    pub(super) fn covers(self, message: Identity) -> bool {
        message.sequence <= self.sequence && message.stored_at < Timestamp(self.settled_by)
    }
}

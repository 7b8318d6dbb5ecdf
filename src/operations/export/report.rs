//! What an export has done.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use jetsink_base::reason::ReasonCode;
use jetsink_jetstream::api::StreamInfo;
use jetsink_nats::Removed;

/// The result of an export that has reached its end.
#[derive(Debug)]
pub struct ExportReport {
    /// The stream as it was at the start.
    pub stream: StreamInfo,
    /// The sequences that the request stands for. The range can be empty.
    pub sequences: RangeInclusive<u64>,
    pub written: ExportCounts,
    /// Whether the stream removed selected messages before they could be read.
    pub removed: Removed,
}

/// What has become of the selected messages.
#[derive(Debug, Default)]
pub struct ExportCounts {
    pub exported: u64,
    /// Messages that the transform skipped, deletion markers, and copies of exported messages.
    pub skipped: u64,
    /// The messages that were skipped because they lack a field that the `where` filter reads.
    pub lacking_field: u64,
    pub rejected: BTreeMap<ReasonCode, u64>,
    /// Exported messages that violate a policy in mode `warn`.
    pub violations: u64,
    /// Values in CSV that a spreadsheet would have taken for formulas.
    pub escaped: u64,
    /// The chosen columns of a CSV file in which no row has a value.
    pub empty_columns: Vec<String>,
    /// A warning for each path of `hash`, `mask` or `remove` that no message had.
    pub unmatched_masks: Vec<String>,
    /// The reader of the pipe went away, so the export ended early.
    pub is_pipe_closed: bool,
}

impl ExportReport {
    /// Whether every selected message is exported or skipped, as far as the export has come.
    pub fn is_clean(&self) -> bool {
        self.written.rejected.is_empty() && self.removed == Removed::NoneSeen
    }
}

//! What an export has done.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::base::reason::ReasonCode;
use crate::jetstream::api::StreamInfo;
use crate::nats::Removed;

/// The result of an export that has reached its end.
#[derive(Debug)]
pub(crate) struct ExportReport {
    /// The stream as it was at the start.
    pub(crate) stream: StreamInfo,
    /// The sequences that the request stands for. The range can be empty.
    pub(crate) sequences: RangeInclusive<u64>,
    pub(crate) written: ExportCounts,
    /// Whether the stream removed selected messages before they could be read.
    pub(crate) removed: Removed,
}

/// What has become of the selected messages.
#[derive(Debug, Default)]
pub(crate) struct ExportCounts {
    pub(crate) exported: u64,
    /// Messages that the transform skipped, and deletion markers.
    pub(crate) skipped: u64,
    /// The messages that were skipped because they lack a field that the `where` filter reads.
    pub(crate) lacking_field: u64,
    pub(crate) rejected: BTreeMap<ReasonCode, u64>,
    /// Exported messages that violate a policy in mode `warn`.
    pub(crate) violations: u64,
    /// Values in CSV that a spreadsheet would have taken for formulas.
    pub(crate) escaped: u64,
    /// The chosen columns of a CSV file in which no row has a value.
    pub(crate) empty_columns: Vec<String>,
    /// A warning for each path of `hash`, `mask` or `remove` that no message had.
    pub(crate) unmatched_masks: Vec<String>,
    /// The reader of the pipe went away, so the export ended early.
    pub(crate) is_pipe_closed: bool,
}

impl ExportReport {
    /// Whether every selected message is exported or skipped, as far as the export has come.
    pub(crate) fn is_clean(&self) -> bool {
        self.written.rejected.is_empty() && self.removed == Removed::NoneSeen
    }
}

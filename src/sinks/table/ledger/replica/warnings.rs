//! Warns of two ways in which a replica comes to differ from its source without any error: a second
//! snapshot, and a new column whose default is not constant.

use std::sync::atomic::{AtomicBool, Ordering};

use jetsink_delivery::SinkNotice;
use jetsink_message::record::{ChangeKind, Record};

use super::mapping::named;
use crate::ledger::session::LedgerContext;
use crate::ledger::target::TargetTable;

/// Remembers what has been said, so that the log repeats no warning.
#[derive(Debug, Default)]
pub(in crate::ledger) struct ReplicaWarnings {
    /// The snapshot whose rows are arriving has its warning.
    has_reported_snapshot: AtomicBool,
}

impl ReplicaWarnings {
    /// Examines the messages of a committed transaction. `replacing_row` is the sequence of the
    /// first snapshot row that has replaced an older entry.
    pub(in crate::ledger) fn note_commit<'a>(
        &self,
        context: &LedgerContext,
        table: &TargetTable,
        records: impl Iterator<Item = &'a Record>,
        replacing_row: Option<u64>,
    ) {
        if let Some(sequence) = replacing_row
            && !self.has_reported_snapshot.swap(true, Ordering::Relaxed)
        {
            warn_of_snapshot(context, table, sequence);
        }
        let last_change = records.last().and_then(Record::change);
        if last_change.is_some_and(|change| change.kind != ChangeKind::SnapshotRow) {
            self.has_reported_snapshot.store(false, Ordering::Relaxed);
        }
    }
}

/// Warns that a migration has filled these columns of the existing rows with the copy's own values.
pub(in crate::ledger) fn warn_of_own_defaults(
    context: &LedgerContext,
    table: &TargetTable,
    columns: &[&str],
) {
    let detail = format!(
        "table {} has got {} with a default that is not constant, so its earlier rows have other values \
         there than in the source. To correct them, reload the table: check it, ask Debezium for a snapshot, and \
         compare the copy (docs/guides/replica.md#reloading-a-table)",
        table.name,
        named("the column", columns)
    );
    context
        .commits
        .notices
        .add(SinkNotice::NeedsAttention { detail });
}

fn warn_of_snapshot(context: &LedgerContext, table: &TargetTable, sequence: u64) {
    let detail = format!(
        "table {} gets a second snapshot, at message {sequence}: rows that the source has deleted \
         while Debezium missed its changes remain in the copy. Compare the copy with its source. If they differ, reload the \
         table, and then remove its surplus rows with a TRUNCATE and a further snapshot \
         (docs/guides/replica.md#reloading-a-table)",
        table.name
    );
    context
        .commits
        .notices
        .add(SinkNotice::NeedsAttention { detail });
}

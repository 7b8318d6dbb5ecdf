//! Warns of three ways in which a replica comes to differ from its source without any error: a field
//! that no column reads, a second snapshot, and a new column whose default is not constant.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tracing::warn;

use super::mapping::named;
use crate::base::json::Members;
use crate::delivery::SinkNotice;
use crate::message::proposal::names::letters_of;
use crate::message::record::{ChangeKind, Record, Spelling};
use crate::sinks::kit::table::layout::{ColumnSource, original_of};
use crate::sinks::kit::table::ledger::session::LedgerContext;
use crate::sinks::kit::table::ledger::target::TargetTable;

/// More names than the columns of any table, so they are not the columns of a source.
const MAX_FIELDS: usize = 5000;

/// Remembers what has been said, so that the log repeats no warning.
#[derive(Debug, Default)]
pub(in crate::sinks::kit::table::ledger) struct ReplicaWarnings {
    seen_fields: Mutex<HashSet<String>>,
    /// The snapshot whose rows are arriving has its warning.
    has_reported_snapshot: AtomicBool,
}

impl ReplicaWarnings {
    /// Examines the messages of a committed transaction. `replacing_row` is the sequence of the
    /// first snapshot row that has replaced an older entry.
    pub(in crate::sinks::kit::table::ledger) fn note_commit<'a>(
        &self,
        context: &LedgerContext,
        table: &TargetTable,
        records: impl Iterator<Item = &'a Record> + Clone,
        replacing_row: Option<u64>,
    ) {
        if !context.layout.follows_source {
            self.warn_of_unread_fields(context, table, records.clone());
        }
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

    fn warn_of_unread_fields<'a>(
        &self,
        context: &LedgerContext,
        table: &TargetTable,
        records: impl Iterator<Item = &'a Record> + Clone,
    ) {
        let mut seen = self.seen_fields.lock();
        // The sequence of a redriven or repaired event says nothing about the source's migration.
        let rows = records.filter(|record| is_source_row(record) && original_of(record).is_none());
        // A new field is in all later events too, so the last row shows whether there is any.
        let last_row = rows.clone().last();
        if last_row.is_none_or(|row| field_names(row).all(|name| seen.contains(&*name))) {
            return;
        }
        for record in rows {
            let mut unread = Vec::new();
            for name in field_names(record) {
                if seen.len() < MAX_FIELDS && !seen.contains(&*name) {
                    seen.insert(name.to_string());
                    unread.extend(is_unread(&name, context, table).then_some(name));
                }
            }
            if unread.is_empty() {
                continue;
            }
            warn!(
                "table {} loses the values of {}, which no column reads. Message {} is the first such \
                 event since jetsink started, so earlier ones can exist. To keep the values, migrate the table and set \
                 follow_source = true; to get the lost values back, delete the entries of ledger {} from the \
                 first such event on, and repair from there (docs/reference/replica.md#a-replica-with-listed-columns)",
                table.name,
                named(
                    "the field",
                    &Vec::from_iter(unread.iter().map(|name| &**name))
                ),
                record.stream_sequence,
                context.tables.name
            );
        }
    }
}

fn field_names(record: &Record) -> impl Iterator<Item = Cow<'_, str>> {
    Members::of(record.json().unwrap_or_default()).filter_map(|member| member.name())
}

fn is_source_row(record: &Record) -> bool {
    record
        .change()
        .is_some_and(|change| !change.is_delete() && change.spelling != Spelling::Plain)
}

/// Returns whether no column reads the field, and the database does not compute its column either.
fn is_unread(field: &str, context: &LedgerContext, table: &TargetTable) -> bool {
    let is_read = context.layout.columns.iter().any(|column| {
        column.source == ColumnSource::Payload
            || column.source.reads(|path| path.depends_on_field(field))
    });
    let mut computed = table.schema.generated_columns.iter();
    !is_read && !computed.any(|column| letters_of(column) == letters_of(field))
}

/// Warns that a migration has filled these columns of the existing rows with the copy's own values.
pub(in crate::sinks::kit::table::ledger) fn warn_of_own_defaults(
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
    // A notice raises an alert, which pipelines from before `follow_source` do not expect.
    if context.layout.follows_source {
        context
            .commits
            .notices
            .add(SinkNotice::NeedsAttention { detail });
    } else {
        warn!("{detail}");
    }
}

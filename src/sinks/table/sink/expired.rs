//! Marks the rows of a key-value bucket as deleted whose keys have expired unseen. A marker expires
//! too, so a mirror that is down for long never gets it.

use jetsink_delivery::ExpiredMessages;
use jetsink_disposition::Fault;

use super::{Database, TableSink};
use crate::deletes::Replacement;
use crate::epochs::Epochs;
use crate::layout::{ColumnSource, DELETED, TableLayout, time_text};
use crate::sql::{list, quoted};

impl TableSink {
    /// See [`Memory::delete_expired`](jetsink_delivery::Memory::delete_expired).
    pub(super) async fn delete_expired_rows(&self, expired: ExpiredMessages) -> Result<u64, Fault> {
        let layout = &self.layout;
        // A ledger knows no row, and an item does not have the time of its message.
        let is_plain = layout.ledger.is_none() && layout.parents.is_none();
        if !(is_plain && layout.takes_markers() && layout.marks_deleted()) {
            return Ok(0);
        }
        let stream = self.stream();
        let mut deleted = 0;
        for (table, history) in self.tables.iter().zip(self.histories(&stream).await?) {
            let database = &*table.database;
            let outdated = self.outdated_condition(&history.epochs(), expired.first_sequence);
            let before = self.count(database, &outdated).await?;
            if before > 0 {
                let sql = self.deletion(&database.table(), &outdated, expired);
                database.change(sql).await?;
                deleted += before.saturating_sub(self.count(database, &outdated).await?);
            }
        }
        Ok(deleted)
    }

    /// Returns the SQL condition for the live rows of this stream that precede the sequence.
    fn outdated_condition(&self, epochs: &Epochs, first_sequence: u64) -> String {
        let time = |time| (self.dialect.syntax.time_literal)(&time_text(time));
        let column = |source| list(self.layout.column_of(&source));
        let deleted = quoted(DELETED);
        format!(
            "({deleted} IS NULL OR {deleted} = '0') AND {} < {first_sequence} AND {} BETWEEN {} AND {}",
            column(ColumnSource::StreamSequence),
            column(ColumnSource::StreamCreated),
            time(epochs.created_before_steps(0)),
            time(epochs.created_for(u64::MAX)),
        )
    }

    async fn count(&self, database: &dyn Database, condition: &str) -> Result<u64, Fault> {
        let (table, newest) = (database.table(), self.dialect.syntax.only_newest);
        let sql = format!("SELECT count(*) FROM {table}{newest} WHERE {condition}");
        let rows = database.select_positions(sql).await?;
        let count = rows.into_iter().flatten().flatten().next();
        Ok(count.map_or(0, i64::unsigned_abs))
    }

    /// Returns the statement that marks the `outdated` rows, apart from those of redriven messages.
    /// Their versions stay, so every message that the bucket has can replace them.
    fn deletion(&self, table: &str, outdated: &str, expired: ExpiredMessages) -> String {
        let mut condition = outdated.to_owned();
        let mut layout = &self.layout;
        if let Some(first) = expired.first_time {
            layout = &self.row_layout;
            // Without the table's name, SQLite would take a missing column for a text.
            let column = format!("{table}.{}", list(layout.timestamp()));
            let first = (self.dialect.syntax.time_literal)(&time_text(first));
            condition = format!("{condition} AND ({column} IS NULL OR {column} < {first})");
        }
        match self.dialect.replacement {
            Replacement::Immediate => layout.delete_by_update(table, &condition),
            Replacement::OnMerge => layout.delete_by_insert(table, &condition),
        }
    }
}

impl TableLayout {
    fn delete_by_update(&self, table: &str, condition: &str) -> String {
        let (cleared, deleted) = (self.clearing_assignments(), quoted(DELETED));
        format!("UPDATE {table} SET {cleared}{deleted} = '1' WHERE {condition}")
    }

    /// Of two rows with one version, ClickHouse keeps the later.
    fn delete_by_insert(&self, table: &str, condition: &str) -> String {
        let columns = self.columns.iter();
        let kept = columns.filter(|column| !self.delete_clears(column) && column.name != DELETED);
        let kept = list(kept.map(|column| column.name.as_str()));
        format!(
            "INSERT INTO {table} ({kept}, {}) SELECT {kept}, 1 FROM {table} FINAL WHERE {condition}",
            quoted(DELETED)
        )
    }
}

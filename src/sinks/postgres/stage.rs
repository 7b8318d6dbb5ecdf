//! The statements that take rows from the temporary table into the real one.

use std::ops::Range;

use super::Postgres;
use crate::sinks::kit::table::{Database as _, Layout, Table, list, quoted};

/// The temporary table for rows that may be there already.
pub(super) const STAGE: &str = "jetsink_rows";
/// Its column with the number of each line, from 1.
const LINE: &str = "jetsink_line";

/// The SQL for one table.
pub(super) struct Stage {
    /// Creates the temporary table.
    pub(super) create: String,
    /// The `INSERT`, before and after the place for a `WHERE`.
    insert: [String; 2],
    /// The key, and the query for the versions of the staged keys. `None` without `key`.
    versions: Option<(String, String)>,
}

impl Stage {
    /// `table` is quoted already.
    pub(super) fn new(table: &str, found: &Table, layout: &Layout) -> Self {
        let columns = layout.columns_in_sql();
        let values = layout
            .names()
            .map(|name| found.value_or_default(layout, name, &quoted(name)));
        let values = values.collect::<Vec<_>>().join(", ");
        let on_conflict = layout.on_conflict(table, found.index_for(layout).unwrap_or_default());
        let head = format!("INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE SELECT");
        let create = format!(
            "CREATE TEMP TABLE {STAGE} ON COMMIT DROP AS SELECT {columns} FROM {table} WITH NO DATA"
        );
        if layout.key.is_empty() {
            return Self {
                create,
                insert: [format!("{head} {values} FROM {STAGE}"), on_conflict],
                versions: None,
            };
        }
        // The newest message of each key. All writers lock the rows in the same order.
        let key = list(layout.unique());
        let newest = layout
            .precedence()
            .into_iter()
            .map(|own| format!("{} DESC", quoted(own)));
        let newest = newest.collect::<Vec<_>>().join(", ");
        let versions = format!(
            "SELECT {} FROM {table} WHERE ({key}) IN (SELECT {key} FROM {STAGE})",
            layout.version_in_sql(Postgres::microseconds)
        );
        Self {
            create,
            insert: [
                format!("{head} DISTINCT ON ({key}) {values} FROM {STAGE}"),
                format!("ORDER BY {key}, {newest} {on_conflict}"),
            ],
            versions: Some((key, versions)),
        }
    }

    pub(super) fn insert_all(&self) -> String {
        self.insert.join(" ")
    }

    /// Creates the temporary table for [`insert_part`](Self::insert_part). Each part must show its
    /// own missing parents, so no constraint stays deferred.
    pub(super) fn create_for_parts(&self) -> String {
        format!(
            "{}; ALTER TABLE {STAGE} ADD {LINE} serial PRIMARY KEY; \
             SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT part",
            self.create
        )
    }

    /// Inserts these lines, which count from 0, and moves the savepoint behind them.
    pub(super) fn insert_part(&self, Range { start, end }: Range<usize>) -> String {
        let [head, tail] = &self.insert;
        format!("{head} WHERE {LINE} > {start} AND {LINE} <= {end} {tail}; {KEEP}")
    }

    /// The query for the versions of the staged keys. It reads the table only if fewer rows have
    /// changed than there are keys.
    pub(super) fn rivals(&self, changed: usize) -> Option<String> {
        let (key, versions) = self.versions.as_ref()?;
        Some(format!(
            "{versions} AND (SELECT count(*) FROM (SELECT DISTINCT {key} FROM {STAGE}) AS keys) > {changed}"
        ))
    }
}

/// Keeps what was written since the savepoint.
pub(super) const KEEP: &str = "RELEASE part; SAVEPOINT part";
/// Undoes it.
pub(super) const UNDO: &str = "ROLLBACK TO part";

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
    /// The statement that inserts rows, split at each place for a condition on the lines.
    insert: Vec<String>,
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
        let head_with = |more: &str| {
            format!("INSERT INTO {table} ({columns}{more}) OVERRIDING SYSTEM VALUE SELECT")
        };
        let head = head_with("");
        let create = format!(
            "CREATE TEMP TABLE {STAGE} ON COMMIT DROP AS SELECT {columns} FROM {table} WITH NO DATA"
        );
        if layout.key.is_empty() {
            return Self {
                create,
                insert: vec![format!("{head} {values} FROM {STAGE} WHERE"), on_conflict],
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
        let values = format!("DISTINCT ON ({key}) {values}");
        let tail = format!("ORDER BY {key}, {newest} {on_conflict}");
        let counters = found.counters_at_risk(layout);
        let insert = if counters.is_empty() {
            vec![format!("{head} {values} FROM {STAGE} WHERE"), tail]
        } else {
            // An insert takes the next number before it sees the conflict, so an existing key is
            // offered with the number that it has. Both inserts share one snapshot, so each key is in
            // exactly one of them.
            let same_key = same_key(table, layout);
            let head_with_numbers = head_with(&format!(", {}", list(counters.iter().copied())));
            let number = |name: &&str| format!("(SELECT {} {same_key} LIMIT 1)", quoted(name));
            let numbers = counters.iter().map(number).collect::<Vec<_>>().join(", ");
            vec![
                format!(
                    "WITH jetsink_added AS ({head} {values} FROM {STAGE} WHERE NOT EXISTS (SELECT {same_key}) AND"
                ),
                format!(
                    "{tail} RETURNING 1), jetsink_updated AS ({head_with_numbers} {values}, {numbers} \
                     FROM {STAGE} WHERE EXISTS (SELECT {same_key}) AND"
                ),
                format!("{tail} RETURNING 1) TABLE jetsink_added UNION ALL TABLE jetsink_updated"),
            ]
        };
        Self {
            create,
            insert,
            versions: Some((key, versions)),
        }
    }

    pub(super) fn insert_all(&self) -> String {
        self.insert.join(" true ")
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
        let condition = format!(" {LINE} > {start} AND {LINE} <= {end} ");
        format!("{}; {KEEP}", self.insert.join(&condition))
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

/// The end of a subquery for the row of the table that has the key of a staged row.
fn same_key(table: &str, layout: &Layout) -> String {
    let conditions = layout.unique().into_iter().map(|name| {
        let name = quoted(name);
        format!("jetsink_old.{name} = {STAGE}.{name}")
    });
    let conditions: Vec<_> = conditions.collect();
    format!(
        "FROM {table} AS jetsink_old WHERE {}",
        conditions.join(" AND ")
    )
}

/// Keeps what was written since the savepoint.
pub(super) const KEEP: &str = "RELEASE part; SAVEPOINT part";
/// Undoes it.
pub(super) const UNDO: &str = "ROLLBACK TO part";

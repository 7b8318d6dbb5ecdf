//! The SQL for the third table of a ledger, which only the setting `merge_key` adds. It has the
//! [`RowWriters`] of each key, and is a stored format (docs/reference/formats.md#ledger).

use jetsink_sinks_sql_text::Grammar;

use super::merge::{RowWriters, TransactionWriters};
use crate::literal;

/// It is no longer than the suffix of the state table, so each ledger's name has room for it.
pub(super) const MERGE_SUFFIX: &str = "_merge";
pub(super) const MERGE_COLUMNS: [&str; 2] = ["key_hash", "writers"];
/// A statement takes no further row at this size. MySQL's packets can have as little as 1 MiB.
const MAX_STATEMENT_BYTES: usize = 512 * 1024;
const ON_CONFLICT: &str = "ON CONFLICT (key_hash) DO UPDATE SET writers = excluded.writers";
const ON_DUPLICATE_KEY: &str = "ON DUPLICATE KEY UPDATE writers = VALUES(writers)";

#[derive(Debug)]
pub(super) struct MergeTable {
    pub(super) name_in_sql: String,
    pub(super) grammar: Grammar,
}

impl MergeTable {
    /// Returns the query for the rows of these keys, for [`read_row`].
    pub(super) fn select_rows(&self, key_hashes: &[u128]) -> String {
        let hashes: Vec<_> = key_hashes
            .iter()
            .map(|hash| format!("'{hash:032x}'"))
            .collect();
        let hashes = hashes.join(",");
        let select = format!("SELECT key_hash, writers FROM {}", self.name_in_sql);
        match self.grammar {
            // For a long `IN` list, PostgreSQL scans even a table of 50,000 rows. The `LIMIT` keeps
            // the planner from turning the lookups into a join, which would scan the table too.
            Grammar::Postgres => format!(
                "SELECT found.* FROM unnest(ARRAY[{hashes}]) AS wanted (hash), \
                 LATERAL ({select} WHERE key_hash = wanted.hash LIMIT 1) AS found"
            ),
            Grammar::Sqlite | Grammar::Mysql => format!("{select} WHERE key_hash IN ({hashes})"),
        }
    }

    /// Returns the queries that store the changed rows.
    pub(super) fn write_rows(&self, writers: &TransactionWriters) -> Vec<String> {
        if writers.changed.is_empty() {
            return Vec::new();
        }
        match self.grammar {
            // In PostgreSQL, `ON CONFLICT` adds half to the cost of a new row. The ledger's lock
            // rules out a conflict for a key that the transaction has not found.
            Grammar::Postgres => {
                let is_stored = |(hash, _): &(&u128, _)| writers.stored.contains_key(*hash);
                let (stored, new): (Vec<_>, Vec<_>) = writers.changed.iter().partition(is_stored);
                let statements = [self.inserts(new, ""), self.inserts(stored, ON_CONFLICT)];
                vec![statements.concat().join("; ")]
            }
            Grammar::Sqlite => self.inserts(&writers.changed, ON_CONFLICT),
            Grammar::Mysql => self.inserts(&writers.changed, ON_DUPLICATE_KEY),
        }
    }

    /// Returns `INSERT` statements for these rows. Each statement ends with `on_conflict`.
    fn inserts<'a>(
        &self,
        rows: impl IntoIterator<Item = (&'a u128, &'a RowWriters)>,
        on_conflict: &str,
    ) -> Vec<String> {
        let mut lists: Vec<String> = Vec::new();
        for (hash, writers) in rows {
            let json = serde_json::to_string(writers).unwrap_or_default();
            let row = format!("('{hash:032x}',{})", literal(&json));
            match lists.last_mut() {
                Some(list) if list.len() < MAX_STATEMENT_BYTES => list.extend([",", &row]),
                Some(_) | None => lists.push(row),
            }
        }
        let table = &self.name_in_sql;
        let statement =
            |list| format!("INSERT INTO {table} (key_hash, writers) VALUES {list} {on_conflict}");
        lists.into_iter().map(statement).collect()
    }

    /// Returns statements that together need every privilege which jetsink uses on the table, each
    /// as its verb and the rest.
    pub(super) fn privilege_tests(&self) -> [(&'static str, String); 2] {
        let table = &self.name_in_sql;
        [
            ("INSERT", format!("INTO {table} SELECT * FROM {table}")),
            (
                "UPDATE",
                format!("{table} SET writers = '' WHERE key_hash = ''"),
            ),
        ]
    }
}

/// Reads a row of [`MergeTable::select_rows`].
pub(super) fn read_row(row: &[Option<String>]) -> Option<(u128, RowWriters)> {
    let [Some(hash), Some(writers)] = row else {
        return None;
    };
    let hash = u128::from_str_radix(hash, 16).ok()?;
    Some((hash, serde_json::from_str(writers).ok()?))
}

//! The SQL for the third table of a ledger, which only the setting `merge_key` adds. It has the
//! [`RowWriters`] of each key, and is a stored format (docs/reference/formats.md#ledger).

use super::grammar::Grammar;
use super::merge::RowWriters;
use crate::sinks::kit::table::literal;

/// It is no longer than the suffix of the state table, so each ledger's name has room for it.
pub(super) const MERGE_SUFFIX: &str = "_merge";
pub(super) const MERGE_COLUMNS: [&str; 2] = ["key_hash", "writers"];
/// A statement takes no further row at this size. MySQL's packets can have as little as 1 MiB.
const MAX_STATEMENT_BYTES: usize = 512 * 1024;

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
        format!(
            "SELECT key_hash, writers FROM {} WHERE key_hash IN ({})",
            self.name_in_sql,
            hashes.join(",")
        )
    }

    /// Returns the statements that store these rows.
    pub(super) fn write_rows<'a>(
        &self,
        rows: impl IntoIterator<Item = (&'a u128, &'a RowWriters)>,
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
        let on_conflict = match self.grammar {
            Grammar::Postgres | Grammar::Sqlite => {
                "ON CONFLICT (key_hash) DO UPDATE SET writers = excluded.writers"
            }
            Grammar::Mysql => "ON DUPLICATE KEY UPDATE writers = VALUES(writers)",
        };
        let table = &self.name_in_sql;
        let statement =
            |list| format!("INSERT INTO {table} (key_hash, writers) VALUES {list} {on_conflict}");
        lists.into_iter().map(statement).collect()
    }

    /// Returns statements that together need every privilege which jetsink uses on the table.
    pub(super) fn privilege_tests(&self) -> [String; 2] {
        let table = &self.name_in_sql;
        [
            format!("INSERT INTO {table} SELECT * FROM {table}"),
            format!("UPDATE {table} SET writers = '' WHERE key_hash = ''"),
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

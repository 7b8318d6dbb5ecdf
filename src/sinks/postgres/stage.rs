//! The SQL for the stage, a temporary table. `COPY` cannot skip or replace existing rows, so a
//! batch is copied there first, and then inserted into the real table with `ON CONFLICT`.

use jetsink_sinks_table::{TableLayout, TableSchema, list, quoted};
use sha2::{Digest as _, Sha256};

use super::dialect::DIALECT;

/// The name of the staged rows within a statement, and the beginning of their table's name.
pub(super) const STAGE: &str = "jetsink_rows";
/// The first columns of a temporary table: the numbers of the message and of the line, each from 0
/// and without gaps, and the list of the row's nulls.
pub(super) const NUMBER_COLUMNS: &str = "jetsink_message, jetsink_line, jetsink_nulls";

/// The temporary table for rows that may be there already, and its SQL.
///
/// The server's session keeps it, since a new table for each batch would fill the catalog, the WAL
/// and `pg_stat_statements`. Each commit empties it.
pub(super) struct Stage {
    pub(super) name: String,
    /// The SQL that creates the table. Each transaction runs it, since a pooler can change the
    /// session.
    pub(super) create: String,
    pub(super) insert: String,
}

impl Stage {
    /// `table` is quoted already. `has_custom_types`: a column has a type or collation that is not
    /// built in. The table is then not kept, since it would make a migration's `DROP TYPE` fail.
    pub(super) fn new(
        table: &str,
        version: &str,
        has_custom_types: bool,
        existing: &TableSchema,
        layout: &TableLayout,
    ) -> Self {
        let select = no_rows(table, existing, layout);
        // Behind a pooler, a session also serves other pipelines, and outlives a change of the
        // table.
        let digest = Sha256::digest(format!("{select} {version}"));
        let digest = u64::from_be_bytes(digest.first_chunk().copied().unwrap_or_default());
        let name = format!("{STAGE}_{digest:016x}");
        let on_commit = if has_custom_types {
            "DROP"
        } else {
            "DELETE ROWS"
        };
        Self {
            create: format!(
                "CREATE TEMP TABLE IF NOT EXISTS {name} ({NUMBER_COLUMNS}) ON COMMIT {on_commit} AS {select}"
            ),
            insert: insert(table, &name, existing, layout).with_count(),
            name,
        }
    }
}

/// The query that gives a temporary table its columns.
pub(super) fn no_rows(table: &str, existing: &TableSchema, layout: &TableLayout) -> String {
    let columns = layout.names().map(|name| {
        let column = quoted(name);
        // A value that will get its default is staged as NULL, which a domain can forbid.
        match existing.type_of(name).filter(|_| layout.uses_default(name)) {
            // `coalesce` drops the array's domain, and keeps the domain of its elements.
            Some(base) if base.ends_with("[]") => format!("coalesce({column}, NULL) AS {column}"),
            Some(base) => format!("CAST({column} AS {base}) AS {column}"),
            None => column,
        }
    });
    let columns = columns.collect::<Vec<_>>().join(", ");
    format!("SELECT 0, 0, ''::text, {columns} FROM {table} WITH NO DATA")
}

/// The statement that inserts staged rows.
pub(super) enum Insert {
    Single(String),
    /// Separate inserts for new and existing keys, in a table with an auto-increment column. They
    /// share one snapshot, so each key is in exactly one of them.
    Split {
        added: String,
        updated: String,
    },
}

impl Insert {
    /// The statement in a form whose row count is the number of changed rows.
    fn with_count(self) -> String {
        match self {
            Self::Single(insert) => insert,
            Self::Split { added, updated } => format!(
                "WITH jetsink_added AS ({added} RETURNING 1), jetsink_updated AS ({updated} RETURNING 1) \
                 TABLE jetsink_added UNION ALL TABLE jetsink_updated"
            ),
        }
    }

    /// The statement in a form that returns no rows, as PL/pgSQL requires.
    pub(super) fn without_count(self) -> String {
        match self {
            Self::Single(insert) => insert,
            Self::Split { added, updated } => {
                format!("WITH jetsink_updated AS ({updated}) {added}")
            }
        }
    }
}

/// Inserts the rows of `source` into `table`. Both are SQL.
pub(super) fn insert(
    table: &str,
    source: &str,
    existing: &TableSchema,
    layout: &TableLayout,
) -> Insert {
    let columns = layout.columns_in_sql();
    let values = existing.values_or_defaults(layout, |_, name| quoted(name), "jetsink_nulls");
    let on_conflict = layout.on_conflict(table, existing.index_for(layout).unwrap_or_default());
    let head_with = |extra_columns: &str| {
        format!("INSERT INTO {table} ({columns}{extra_columns}) OVERRIDING SYSTEM VALUE SELECT")
    };
    let head = head_with("");
    let from = format!("FROM {source} AS {STAGE}");
    if layout.key.is_empty() {
        // Row triggers and serial columns see the order, which the temporary table does not keep.
        return Insert::Single(format!(
            "{head} {values} {from} ORDER BY jetsink_line {on_conflict}"
        ));
    }
    // The newest message of each key. All writers lock the rows in the same order.
    let key = list(layout.unique());
    let newest = layout
        .precedence()
        .into_iter()
        .map(|column| format!("{} DESC", quoted(column)));
    let newest = newest.collect::<Vec<_>>().join(", ");
    let values = format!("DISTINCT ON ({key}) {values}");
    let tail = format!("ORDER BY {key}, {newest} {on_conflict}");
    let auto_increment_columns = existing.auto_increments_at_risk(layout);
    if auto_increment_columns.is_empty() {
        return Insert::Single(format!("{head} {values} {from} {tail}"));
    }
    // An insert takes the next auto-increment number before it sees the conflict, so an existing
    // key is inserted with the number that it has.
    let same_key = same_key(table, layout);
    let head_with_numbers = head_with(&format!(
        ", {}",
        list(auto_increment_columns.iter().copied())
    ));
    let number = |name: &&str| format!("(SELECT {} {same_key} LIMIT 1)", quoted(name));
    let numbers = auto_increment_columns
        .iter()
        .map(number)
        .collect::<Vec<_>>()
        .join(", ");
    Insert::Split {
        added: format!("{head} {values} {from} WHERE NOT EXISTS (SELECT {same_key}) {tail}"),
        updated: format!(
            "{head_with_numbers} {values}, {numbers} {from} WHERE EXISTS (SELECT {same_key}) {tail}"
        ),
    }
}

/// The query for the versions of the keys in `source`; `None` without `key`. It reads the table
/// only if fewer rows have changed than there are keys.
pub(super) fn version_conflict_query(
    table: &str,
    source: &str,
    layout: &TableLayout,
    changed: usize,
) -> Option<String> {
    if layout.key.is_empty() {
        return None;
    }
    let key = list(layout.unique());
    Some(format!(
        "SELECT {} FROM {table} WHERE ({key}) IN (SELECT {key} FROM {source}) \
         AND (SELECT count(*) FROM (SELECT DISTINCT {key} FROM {source}) AS keys) > {changed}",
        layout.version_in_sql(DIALECT.microseconds)
    ))
}

/// The end of a subquery for the row of the table that has the key of a staged row.
fn same_key(table: &str, layout: &TableLayout) -> String {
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

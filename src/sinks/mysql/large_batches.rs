//! Decides whether a table takes large batches (docs/guides/databases.md#a-distant-database).

use super::connect::{Connection, cell};
use crate::sinks::kit::table::literal;

/// Whether nothing makes a large insert into this table slow, or likely to fail. `definition` is
/// its `CREATE TABLE`. Returns false if the server cannot tell.
pub(super) async fn suit_table(connection: &mut Connection, table: &str, definition: &str) -> bool {
    if has_costly_checks(definition) {
        return false;
    }
    let sql = select_suitability(table, &connection.account);
    let rows = connection.query(&sql).await.unwrap_or_default();
    rows.first().is_some_and(|row| cell(row, 0) == "1")
}

/// Whether the definition has a foreign key, a `CHECK`, or an index that is not a B-tree. MariaDB
/// implements the type `json` with a `CHECK`, which does not count.
fn has_costly_checks(definition: &str) -> bool {
    let definition = definition.replace(" CHECK (json_valid(", "");
    [
        " CHECK (",
        " FOREIGN KEY ",
        " FULLTEXT KEY ",
        " SPATIAL KEY ",
        " VECTOR KEY ",
    ]
    .iter()
    .any(|clause| definition.contains(clause))
}

/// A query that returns 1 if the table has no trigger, and statements have no short time limit.
/// The server hides triggers from an account without the privilege `TRIGGER`, so the query returns
/// 0 for such an account. Only MariaDB limits the time of an insert.
fn select_suitability(table: &str, account: &str) -> String {
    let (database, table) = match table.split_once('.') {
        Some((database, table)) => (literal(database), literal(table)),
        None => ("DATABASE()".to_owned(), literal(table)),
    };
    let (user, host) = account.rsplit_once('@').unwrap_or((account, "%"));
    let grantee = literal(&format!("'{user}'@'{host}'"));
    let is_granted = format!("grantee = {grantee} AND privilege_type = 'TRIGGER'");
    format!(
        "SELECT NOT EXISTS (SELECT 1 FROM information_schema.triggers
            WHERE event_object_schema = {database} AND event_object_table = {table})
        AND EXISTS (SELECT 1 FROM information_schema.user_privileges WHERE {is_granted}
            UNION ALL SELECT 1 FROM information_schema.schema_privileges
                WHERE {is_granted} AND {database} LIKE table_schema
            UNION ALL SELECT 1 FROM information_schema.table_privileges
                WHERE {is_granted} AND table_schema = {database} AND table_name = {table})
        /*M! AND (@@max_statement_time = 0 OR @@max_statement_time >= 60) */"
    )
}

//! Removes the messages that break a `NOT NULL` or a `CHECK` from a batch's temporary table (the
//! stage), before its rows are inserted into the real table.
//!
//! These are the usual refusals. One query finds them without subtransactions and dead rows. It
//! uses only the constraints whose result is certain before the insert, which still checks all of
//! them.
//!
//! A message has one row, or one row for each *item* of an array. In the stage, `jetsink_message`
//! numbers the messages and `jetsink_line` the rows. One bad row removes its whole message.

use jetsink_sinks_table::TableLayout;
use tokio_postgres::{Client, Error};

use super::copy_text::text_literal;
use super::error::RowError;
use super::query::rows;

// The SQLSTATEs that the insert would report.
const NOT_NULL_VIOLATION: &str = "23502";
const CHECK_VIOLATION: &str = "23514";

/// Returns an error for each message that it has removed from `stage`. `table` is quoted already.
pub(super) async fn screen(
    client: &Client,
    table: &str,
    stage: &str,
    layout: &TableLayout,
) -> Result<Vec<RowError>, Error> {
    // The insert takes only the newest row of each key. A bad item that a later item replaces is
    // never checked, so screening could refuse a message that the server accepts.
    if layout.has_items() && !layout.key.is_empty() {
        return Ok(Vec::new());
    }
    // The constraints are read each time, since a session notices only changes of columns.
    let constraints = rows::<4>(client, &constraints_query(table, layout)).await?;
    if constraints.is_empty() {
        return Ok(Vec::new());
    }
    let conditions = constraints.iter().map(|[.., is_broken]| is_broken.as_str());
    let sql = removal_query(stage, conditions);
    // `rows` returns every value as text, and NULL as an empty string.
    let row_error = |[line, index]: [String; 2]| {
        let [code, column, constraint, _] = constraints.get(index.parse::<usize>().ok()?)?;
        let non_empty = |name: &String| (!name.is_empty()).then(|| name.clone());
        Some(RowError {
            line: line.parse().ok()?,
            code: code.clone(),
            column: non_empty(column),
            constraint: non_empty(constraint),
            ..RowError::default()
        })
    };
    let refused = rows(client, &sql).await?;
    Ok(refused.into_iter().filter_map(row_error).collect())
}

/// Deletes each message that has a row for which one of the SQL `conditions` holds. The query
/// returns the message's first such line, and the index of the first condition that holds for it.
fn removal_query<'a>(stage: &str, conditions: impl Iterator<Item = &'a str>) -> String {
    let cases = conditions
        .enumerate()
        .map(|(index, is_broken)| format!("WHEN {is_broken} THEN {index}"))
        .collect::<Vec<_>>()
        .join(" ");
    format!(
        "WITH refused AS (
            SELECT DISTINCT ON (jetsink_message) *
            FROM (SELECT jetsink_message, jetsink_line, CASE {cases} END AS broken FROM {stage}) AS checked
            WHERE broken IS NOT NULL ORDER BY jetsink_message, jetsink_line),
         removed AS (DELETE FROM {stage} WHERE jetsink_message IN (SELECT jetsink_message FROM refused))
         SELECT jetsink_line, broken FROM refused"
    )
}

/// Lists each constraint's SQLSTATE, column, name, and the SQL condition that a row breaks it. A
/// fifth column, `attnum`, serves only to sort as the server checks them: `NOT NULL` by column
/// position, then `CHECK` by name.
///
/// - `tree` is the table with its partitions and other descendants.
/// - `known` has the columns whose staged values are inserted unchanged. It is empty if a rule or a
///   `BEFORE INSERT` trigger (bits 2 and 4 of `tgtype`) can change the row.
/// - A `CHECK` is listed if it reads only known columns (`conkey`), is enforced, and calls no
///   user's function (`pg_depend`), which could read earlier rows of the batch.
fn constraints_query(table: &str, layout: &TableLayout) -> String {
    let table = format!("to_regclass({})", text_literal(table));
    let names = layout.names().filter(|name| !layout.uses_default(name));
    let names = names.map(text_literal).collect::<Vec<_>>().join(", ");
    format!(
        "WITH RECURSIVE tree (member) AS (SELECT {table}::oid
            UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = member),
         known AS (SELECT attnum, attname, attnotnull FROM pg_attribute
            WHERE attrelid = {table} AND attname IN ({names})
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid IN (TABLE tree) AND tgtype & 6 = 6)
            AND NOT EXISTS (SELECT FROM pg_rewrite WHERE ev_class = {table}))
         SELECT '{NOT_NULL_VIOLATION}', attname, NULL::name, format('num_nulls(%I) > 0', attname), attnum
            FROM known WHERE attnotnull
         UNION ALL SELECT '{CHECK_VIOLATION}', NULL, conname, format('NOT (%s)', pg_get_expr(conbin, conrelid)), NULL
            FROM pg_constraint c WHERE conrelid = {table} AND contype = 'c'
            AND conkey <@ ARRAY(SELECT attnum FROM known)
            AND to_jsonb(c) ->> 'conenforced' IS DISTINCT FROM 'false'
            AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_constraint'::regclass
                AND objid = c.oid AND refclassid = 'pg_proc'::regclass)
         ORDER BY 5, 3"
    )
}

//! The queries for the foreign keys by which a delete in a table changes other rows.

use crate::sinks::kit::table::literal;

pub(super) fn select_tables(parent: &str) -> String {
    format!(
        "SELECT DISTINCT table_name FROM information_schema.referential_constraints r WHERE {}",
        cascades_from(parent)
    )
}

/// One statement cannot drop a foreign key and add another of the same name, so there are two.
pub(super) fn select_removals(parent: &str) -> String {
    let quoted = |name: &str| format!("CONCAT('`', REPLACE({name}, '`', '``'), '`')");
    let list = |name: &str| format!("GROUP_CONCAT({} ORDER BY k.ordinal_position)", quoted(name));
    format!(
        "SELECT r.table_name, CONCAT('ALTER TABLE ', {child}, ' DROP FOREIGN KEY ', {key}, \
           '; ALTER TABLE ', {child}, ' ADD CONSTRAINT ', {key}, ' FOREIGN KEY (', {columns}, \
           ') REFERENCES ', {referenced}, ' (', {referenced_columns}, ') ON UPDATE ', r.update_rule, ';') \
         FROM information_schema.referential_constraints r JOIN information_schema.key_column_usage k \
           ON k.constraint_schema = r.constraint_schema AND k.table_name = r.table_name \
           AND k.constraint_name = r.constraint_name AND k.referenced_column_name IS NOT NULL \
         WHERE {condition} AND r.constraint_schema = r.unique_constraint_schema \
         GROUP BY r.table_name, r.constraint_name, r.referenced_table_name, r.update_rule",
        child = quoted("r.table_name"),
        key = quoted("r.constraint_name"),
        columns = list("k.column_name"),
        referenced = quoted("r.referenced_table_name"),
        referenced_columns = list("k.referenced_column_name"),
        condition = cascades_from(parent),
    )
}

fn cascades_from(parent: &str) -> String {
    let (schema, table) = match parent.split_once('.') {
        Some((schema, table)) => (literal(schema), table),
        None => ("DATABASE()".to_owned(), parent),
    };
    format!(
        "r.unique_constraint_schema = {schema} AND r.referenced_table_name = {} \
         AND r.delete_rule NOT IN ('RESTRICT', 'NO ACTION')",
        literal(table)
    )
}

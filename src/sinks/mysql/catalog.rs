//! The queries for the foreign keys, triggers and other dependents of a table.

use jetsink_sinks_contract::sql::features::TableFeature::{Name, Vector, View};
use jetsink_sinks_table::Dependence::{Certain, Indexed, Named};
use jetsink_sinks_table::{RetypedColumn, literal};

pub(super) fn select_cascades(parent: &str) -> String {
    format!(
        "SELECT DISTINCT table_name FROM information_schema.referential_constraints r WHERE {}",
        cascades_from(parent)
    )
}

/// One statement cannot drop a foreign key and add another of the same name, so there are two.
pub(super) fn select_cascade_removals(parent: &str) -> String {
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

pub(super) fn select_features(name: &str) -> String {
    let (schema, table) = schema_and_table(name);
    let tables = format!(
        "FROM information_schema.tables WHERE table_schema = {schema} AND table_name = {table}"
    );
    let columns = format!(
        "column_name FROM information_schema.columns WHERE table_schema = {schema} AND table_name = {table}"
    );
    format!(
        "SELECT '{Name}', CONCAT(table_schema, '.', table_name) {tables}; \
         SELECT '{View}' {tables} AND table_type = 'VIEW'; \
         SELECT '{Vector}', {columns} AND data_type = 'vector' ORDER BY ordinal_position"
    )
}

/// Selects the name of each trigger, and the statement that drops it.
pub(super) fn select_triggers(name: &str) -> String {
    let (schema, table) = schema_and_table(name);
    format!(
        "SELECT trigger_name, CONCAT('DROP TRIGGER ', {}, '.', {}, ';') FROM information_schema.triggers \
         WHERE event_object_schema = {schema} AND event_object_table = {table} ORDER BY 1",
        quoted("trigger_schema"),
        quoted("trigger_name"),
    )
}

/// A view follows the new type by itself. MySQL shows only the triggers that the user may drop.
pub(super) fn select_dependents(column: RetypedColumn<'_>) -> String {
    let (schema, table) = schema_and_table(column.table);
    let (name, becomes_text) = (
        literal(&column.name.replace('\\', "\\\\")),
        column.becomes_text,
    );
    let of_table = format!("table_schema = {schema} AND table_name = {table}");
    let foreign_keys = format!(
        "SELECT '{Certain}', CONCAT('foreign key ', constraint_name, ' of table ', table_name), '' \
         FROM information_schema.key_column_usage WHERE table_schema = {schema}"
    );
    format!(
        "{foreign_keys} AND table_name = {table} AND column_name = {name} AND referenced_table_name IS NOT NULL; \
         {foreign_keys} AND referenced_table_name = {table} AND referenced_column_name = {name}; \
         SELECT '{Indexed}', index_name, '' FROM information_schema.statistics WHERE {of_table} AND column_name = {name}; \
         SELECT '{Named}', CONCAT('generated column ', column_name), generation_expression \
           FROM information_schema.columns WHERE {of_table} AND generation_expression <> ''; \
         SELECT '{Certain}', CONCAT('trigger ', trigger_name) FROM information_schema.triggers \
           WHERE event_object_schema = {schema} AND event_object_table = {table}; \
         SELECT '{Named}', CONCAT('constraint ', c.constraint_name), c.check_clause \
           FROM information_schema.check_constraints c JOIN information_schema.table_constraints t \
             ON t.constraint_schema = c.constraint_schema AND t.constraint_name = c.constraint_name \
           WHERE {becomes_text} AND t.table_schema = {schema} AND t.table_name = {table}"
    )
}

fn cascades_from(parent: &str) -> String {
    let (schema, table) = schema_and_table(parent);
    format!(
        "r.unique_constraint_schema = {schema} AND r.referenced_table_name = {table} \
         AND r.delete_rule NOT IN ('RESTRICT', 'NO ACTION')"
    )
}

/// Returns both parts of a table's name as SQL values.
pub(super) fn schema_and_table(name: &str) -> (String, String) {
    match name.split_once('.') {
        Some((schema, table)) => (literal(schema), literal(table)),
        None => ("DATABASE()".to_owned(), literal(name)),
    }
}

/// Returns the SQL that puts the value of this column in backticks.
pub(super) fn quoted(column: &str) -> String {
    format!("CONCAT('`', REPLACE({column}, '`', '``'), '`')")
}

use jetsink_sinks_sql_text::Grammar;

use super::events::{EventShape, FieldKind};
use super::values::hstore_text;
use super::*;
use crate::ledger::target::TargetTable;
use crate::{ColumnType, TableColumn, TableLayout, TableSchema};

/// Maps fields to columns. A field that ends with `?` is unchanged. A column that ends with `!`
/// needs a value, and the column `twice` is computed. `overrides` are further lines of the settings.
fn map(fields: &str, columns: &str, overrides: &str) -> Result<FieldMapping, Misfit> {
    let field = |name: &str| match name.strip_suffix('?') {
        Some(name) => (name.to_owned(), FieldKind::Unchanged),
        None => (name.to_owned(), FieldKind::Other),
    };
    let column = |name: &str| TableColumn {
        name: name.trim_end_matches('!').to_owned(),
        type_name: "text".to_owned(),
        column_type: ColumnType::Text,
        default: None,
        needs_value: name.ends_with('!'),
    };
    let table = TargetTable {
        name: "t".to_owned(),
        name_in_sql: "t".to_owned(),
        schema: TableSchema {
            columns: columns.split(' ').map(column).collect(),
            generated_columns: vec!["twice".to_owned()],
            ..TableSchema::default()
        },
        grammar: Grammar::Sqlite,
        has_row_security: false,
        has_short_lock_timeout: true,
        is_replica: true,
        is_inheritable: false,
        required_columns: Vec::new(),
    };
    let settings = format!(
        "table = 't'\nledger = 'l'\nkey = ['id']\nreplica = true\ncolumns.id = 'payload.id'\n{overrides}"
    );
    let layout = TableLayout::new(&toml::from_str(&settings).unwrap()).into_parameters();
    FieldMapping::new(
        &EventShape(fields.split(' ').map(field).collect()),
        &table,
        &layout,
    )
}

/// The written columns and what an insert does, or why the event does not fit.
fn outcome(fields: &str, columns: &str, overrides: &str) -> String {
    let describe = |misfit| match misfit {
        Misfit::AwaitsMigration(difference) => format!("waits: {difference}"),
        Misfit::Refused(refusal) => format!("refused: {}", refusal.detail),
    };
    let mapping = match map(fields, columns, overrides) {
        Ok(mapping) => mapping,
        Err(misfit) => return describe(misfit),
    };
    let names = mapping.layout.names().enumerate();
    let written: Vec<_> = names
        .filter(|(position, _)| !mapping.omitted.contains(position))
        .map(|(_, name)| name)
        .collect();
    let insert = mapping
        .without_row
        .map_or_else(|| "works".to_owned(), describe);
    format!("{}; insert {insert}", written.join(" "))
}

#[test]
fn each_field_finds_its_column_or_makes_the_event_wait() {
    #[rustfmt::skip]
    let cases = [
        ("id fullName twice", "id note full_name", "", "id full_name; insert works"),
        ("id a b c", "id b", "", "waits: table t has no column for the fields a, c"),
        ("id userid user_id", "id user_id", "", "waits: table t has no column for the field userid"),
        ("id", "id old!", "", "id; insert waits: table t needs a value for the column old "),
        ("user_id", "id", "", "waits: table t has no column for the field user_id"),
        ("name", "id name", "", "refused: the message has no value for id"),
        ("id name", "id label", "columns.label = 'payload.name'", "id label; insert works"),
        ("id", "id label!", "columns.label = 'payload.name'", "id; insert waits"),
        ("id name", "id name", "columns.name = 'subject'", "id name; insert works"),
    ];
    for (fields, columns, overrides, expected) in cases {
        let found = outcome(fields, columns, overrides);
        assert!(found.starts_with(expected), "{fields}: {found}");
    }
}

#[test]
fn an_unchanged_value_is_kept_only_in_a_row_that_exists_and_in_no_expression() {
    #[rustfmt::skip]
    let cases = [
        ("id body? a", "id body! a", "", "id a; insert refused: the row is missing, and field body"),
        ("id body?", "id", "", "waits: table t has no column for the field body"),
        ("id body?", "id text", "columns.text = 'payload.body'", "id; insert refused"),
        ("id body?", "id body size", "columns.size = 'size(payload.body)'", "refused: column size reads field body"),
        ("id body?", "id body raw", "columns.raw = 'payload'", "refused: column raw reads field body"),
    ];
    for (fields, columns, overrides, expected) in cases {
        let found = outcome(fields, columns, overrides);
        assert!(found.starts_with(expected), "{fields}: {found}");
    }
}

#[test]
fn an_object_becomes_the_text_of_an_hstore() {
    assert_eq!(hstore_text("{}"), "");
    assert_eq!(
        hstore_text(r#"{"a\"": "\\,\n", "b": null}"#),
        "\"a\\\"\"=>\"\\\\,\n\",\"b\"=>NULL"
    );
}

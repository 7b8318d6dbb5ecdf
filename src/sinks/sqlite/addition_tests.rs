//! Which columns `add_columns` adds. The decision is the same for all databases.

use jetsink_sinks_table::{TableColumn, TableSchema};

use super::dialect::DIALECT;

/// The statements for a table that has `columns`, with a unique index on the first.
fn statements(columns: &[&str], settings: &str) -> Vec<String> {
    let dialect = DIALECT;
    let column = |name: &&str| TableColumn {
        name: (*name).to_owned(),
        type_name: "integer".into(),
        column_type: (dialect.column_type)("integer"),
        default: None,
        needs_value: false,
    };
    let table = TableSchema {
        columns: columns.iter().map(column).collect(),
        unique: vec![vec![columns[0].to_owned()]],
        ..TableSchema::default()
    };
    let settings = toml::from_str(&format!("table = 't'\n{settings}")).unwrap();
    let additions = dialect.additions("t", Some(&table), &settings);
    additions.into_iter().map(|one| one.sql).collect()
}

#[test]
fn only_a_table_that_lacks_nothing_else_gets_columns() {
    let ours = ["id", "stream_created", "stream_sequence"];
    let columns = "columns = { id = 'payload.id', \
        'a\"b' = { from = 'payload.n', type = 'float', required = true } }";
    let chosen = format!("add_columns = true\nkey = ['id']\n{columns}");
    assert_eq!(
        statements(&ours, &chosen),
        [r#"ALTER TABLE t ADD COLUMN "a""b" real"#]
    );
    assert!(statements(&ours, &chosen.replace("true\nkey", "false\nkey")).is_empty());
    assert!(statements(&["id"], &chosen).is_empty());
    assert!(statements(&ours, &chosen.replace("['id']", "['id', 'a\"b']")).is_empty());
}

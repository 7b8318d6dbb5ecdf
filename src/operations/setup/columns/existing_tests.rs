use jetsink_base::clock::Timestamp;
use jetsink_base::value::DataType;
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_contract::sql::catalog::{
    ColumnContent, ColumnFallback, ColumnSql, ExistingColumn, ExistingTable,
};

use super::existing::{TableFit, ledger_name, statement_ledger_name};
use super::misfit::TableMisfit;
use super::proposal::MessageSample;
use super::text::Proposal;

const NOW: Timestamp = Timestamp(1_798_240_615_000_000_000);

/// A table from definitions such as `id primary, at time required`.
pub(super) fn table(definitions: &str) -> ExistingTable {
    let mut table = ExistingTable::default();
    for definition in definitions.split(", ") {
        let mut words = definition.split(' ');
        let name = words.next().unwrap();
        let mut column = ExistingColumn {
            name: name.to_owned(),
            sql: ColumnSql {
                quoted_name: format!("[{name}]"),
                parameter_type: Some(DataType::Text),
                ..ColumnSql::default()
            },
            type_name: String::new(),
            content: ColumnContent::Text,
            is_nullable: true,
            fallback: ColumnFallback::Null,
        };
        for word in words {
            match word {
                "primary" => table.primary_key.push(column.name.clone()),
                "unique" => table.unique_indexes.push(vec![column.name.clone()]),
                "time" => column.content = ColumnContent::Time,
                "json" => column.content = ColumnContent::Json,
                "required" => column.fallback = ColumnFallback::Error,
                "default" => {
                    column.fallback = ColumnFallback::Default;
                    column.sql.default = Some("'new'".to_owned());
                }
                "identity" => column.sql.is_identity = true,
                "serial" => column.sql.is_auto_increment = true,
                "computed" => column.fallback = ColumnFallback::Computed,
                _ => panic!("{word}"),
            }
        }
        table.columns.push(column);
    }
    table
}

#[derive(Default)]
pub(super) struct FitScenario {
    key: Vec<String>,
    has_ledger: bool,
    has_changes: bool,
    may_follow_source: bool,
    has_row_choice: bool,
    is_bucket: bool,
}

impl FitScenario {
    pub(super) fn propose(&self, definitions: &str, bodies: &[&str]) -> Proposal {
        let mut sample = MessageSample::default();
        for body in bodies {
            sample.add(body.as_bytes(), NOW);
        }
        sample.has_changes = self.has_changes;
        let fit = TableFit {
            sample: &sample,
            outline: &TableOutline {
                supports_ledger: true,
                key: self.key.clone(),
                ..TableOutline::default()
            },
            table: &table(definitions),
            is_bucket: self.is_bucket,
            has_ledger: self.has_ledger,
            may_follow_source: self.may_follow_source,
            has_row_choice: self.has_row_choice,
        };
        fit.propose("applied".to_owned())
    }
}

#[test]
fn columns_keep_the_names_of_the_table_and_other_fields_become_comments() {
    let proposal = FitScenario::default().propose(
        "OrderId, seen time, buyer_name, address, state default, total computed, remark",
        &[
            r#"{"order_id":1,"seen":1698240615123,"buyer":{"name":"a"},"address":{"zip":1},"total":1,"gift":true}"#,
            r#"{"state":"paid","gift":false}"#,
        ],
    );
    let expected = r#"OrderId = "payload.order_id"
seen = { from = "payload.seen", unit = "ms" }
buyer_name = "payload.buyer.name"
address = "payload.address"
state = { from = "payload.state", use_default = true }
# The table has no columns for these fields, so they are not stored:
# gift = { from = "payload.gift", type = "boolean" }
"#;
    assert_eq!(proposal.columns.to_string(), expected);
}

#[test]
fn a_key_must_be_complete_and_a_ledger_is_for_tables_without_columns_of_jetsink() {
    for (definitions, key, has_ledger) in [
        ("a primary, b primary", "a b", true),
        ("a primary, id primary", "", true),
        ("rare primary, a", "", true),
        ("id primary, a unique", "a", true),
        ("id primary, a unique, b unique", "", true),
        ("a primary, stream_sequence, stream_created", "a", false),
        (
            "a primary, stream required, stream_sequence, timestamp",
            "",
            false,
        ),
    ] {
        let bodies = [r#"{"a":1,"b":2,"rare":3}"#, r#"{"a":1,"b":2}"#];
        let proposal = FitScenario::default().propose(definitions, &bodies);
        assert_eq!(proposal.key.join(" "), key, "{definitions}");
        assert_eq!(proposal.ledger.is_some(), has_ledger, "{definitions}");
        assert_eq!(proposal.misfit, None, "{definitions}");
    }
}

#[test]
fn a_configured_key_and_ledger_win() {
    let case = FitScenario {
        key: vec!["b".to_owned()],
        has_ledger: true,
        ..FitScenario::default()
    };
    let proposal = case.propose("a primary, b", &[r#"{"a":1,"b":2}"#]);
    let keys = proposal
        .settings()
        .into_iter()
        .flat_map(|setting| setting.key);
    assert_eq!(Vec::from_iter(keys), ["existing_row"]);
}

#[test]
fn the_copy_of_a_source_table_gets_neither_defaults_nor_another_key() {
    let case = FitScenario {
        has_changes: true,
        ..FitScenario::default()
    };
    let proposal = case.propose("a unique, b default, payload", &[r#"{"a":1,"b":null}"#]);
    assert_eq!(
        proposal.columns.to_string(),
        "a = \"payload.a\"\nb = \"payload.b\"\n"
    );
    assert!(proposal.key.is_empty());
}

#[test]
fn the_key_of_a_bucket_goes_into_a_unique_column_without_a_default() {
    let case = FitScenario {
        is_bucket: true,
        ..FitScenario::default()
    };
    let proposal = case.propose("id primary default, name unique, value", &[r#"{"name":1}"#]);
    assert_eq!(
        proposal.columns.to_string(),
        "name = \"kv_key\"\nvalue = \"payload\"\n"
    );
    assert_eq!(proposal.key, ["name"]);
}

#[test]
fn a_table_that_would_take_no_row_is_a_misfit() {
    let misfit = |definitions| {
        FitScenario::default()
            .propose(definitions, &[r#"{"a":1}"#])
            .misfit
    };
    assert!(matches!(misfit("b"), Some(TableMisfit::NoColumn(_))));
    assert!(matches!(
        misfit("a, b required"),
        Some(TableMisfit::Unsupplied { .. })
    ));
    assert_eq!(misfit("a required, b default"), None);
}

#[test]
fn a_ledger_is_beside_its_table_and_has_a_short_name_of_its_own() {
    let name = |table: &str, stream| ledger_name(table, stream, &[]);
    assert!(name("sales.Order-Lines", "A").starts_with("sales.jetsink_order_lines_"));
    assert_ne!(name("orders", "A"), name("orders", "B"));
    assert_ne!(name("orders", "A"), name("Orders", "A"));
    assert_ne!(
        name("orders", "A"),
        statement_ledger_name("orders", "A", &[])
    );
    assert_eq!(name(&"x".repeat(63), "A").len() + "_state".len(), 63);
}

#[test]
fn a_replica_lists_only_its_key_and_names_what_differs() {
    let scenario = FitScenario {
        has_changes: true,
        may_follow_source: true,
        ..FitScenario::default()
    };
    let proposal = scenario.propose(
        "id primary, stream, stream_sequence, timestamp, full_name, twice computed, shape",
        &[r#"{"id":1,"stream":"a","stream_sequence":2,"timestamp":3,"fullName":"b","twice":2,"phone":null}"#],
    );
    assert!(proposal.follows_source && proposal.ledger.is_some());
    assert_eq!(proposal.columns.to_string(), "id = \"payload.id\"\n");
    let [without_column, without_field] = proposal.notes.as_slice() else {
        panic!("{:?}", proposal.notes);
    };
    assert!(
        without_column.contains("no column for phone,"),
        "{without_column}"
    );
    assert!(
        without_field.contains("no field for shape "),
        "{without_field}"
    );

    let of_jetsink = scenario.propose(
        "id primary, name, stream_sequence, stream_created",
        &[r#"{"id":1,"name":"a"}"#],
    );
    assert!(!of_jetsink.follows_source && of_jetsink.columns.to_string().contains("name = "));
}

#[test]
fn metadata_is_only_a_comment_for_an_applications_column_beside_a_key() {
    let propose = |definitions| {
        let proposal = FitScenario::default().propose(definitions, &[r#"{"id":1}"#]);
        (proposal.columns.to_string(), proposal.notes)
    };
    let (columns, notes) = propose("id primary, subject, timestamp, payload");
    let expected = r#"id = "payload.id"
payload = "payload"
# These lines would replace your application's values with metadata of NATS:
# subject = "subject"
# timestamp = "timestamp"
"#;
    assert_eq!(columns, expected);
    assert!(notes.concat().contains("subject, timestamp"), "{notes:?}");

    for definitions in [
        "id, subject",
        "id, subject primary",
        "id primary, subject, stream_sequence, stream_created",
    ] {
        let (columns, notes) = propose(definitions);
        assert!(columns.contains("\nsubject = \"subject\""), "{definitions}");
        assert_eq!(notes, [""; 0], "{definitions}");
    }
}

#[test]
fn a_required_column_names_the_values_that_resemble_it() {
    let body = r#"{"id":1,"customer":{"email":"a","zip":1},"shop":{"zip":2,"name":"b"}}"#;
    for (definitions, hint, probable_field) in [
        (
            "email required",
            "did you mean payload.customer.email?",
            Some("payload.customer.email"),
        ),
        (
            "id, zip required",
            "payload.customer.zip or payload.shop.zip",
            None,
        ),
        ("id primary, subject required", "own subject", None),
        ("shop_name, name required", "do not supply.", None),
    ] {
        let misfit = FitScenario::default().propose(definitions, &[body]).misfit;
        let misfit = misfit.unwrap();
        assert!(format!("{misfit}.").contains(hint), "{misfit}");
        let TableMisfit::Unsupplied { columns, .. } = misfit else {
            panic!("{misfit}");
        };
        assert_eq!(columns[0].probable_field(), probable_field);
    }
}

#[test]
fn a_message_without_the_primary_key_changes_the_key_only_with_a_note() {
    let bodies = [r#"{"id":1,"email":"a"}"#, r#"{"email":"b"}"#];
    for (has_row_choice, key, has_note) in [(false, "email", true), (true, "id", false)] {
        let scenario = FitScenario {
            has_row_choice,
            ..FitScenario::default()
        };
        let proposal = scenario.propose("id primary, email unique", &bodies);
        assert_eq!(proposal.key, [key]);
        assert_eq!(proposal.notes.concat().contains("--key id"), has_note);
    }
}

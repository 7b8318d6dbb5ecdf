use jetsink_base::value::ColumnOptions;
use jetsink_message::expression::RowExpression;
use jetsink_sinks_contract::TableOutline;

use super::existing_row::{ChoiceObstacle, ExplicitNull, PartialWrite};
use super::existing_tests::{FitScenario, table};
use super::statements::{ProposedStatements, StatementTarget};

fn statements(
    write: PartialWrite,
    definitions: &str,
    outline: TableOutline,
) -> Result<ProposedStatements, ChoiceObstacle> {
    statements_with(write, ExplicitNull::Keeps, definitions, outline)
}

fn statements_with(
    write: PartialWrite,
    null: ExplicitNull,
    definitions: &str,
    outline: TableOutline,
) -> Result<ProposedStatements, ChoiceObstacle> {
    let bodies = [
        r#"{"id":1,"state":"a","seen":1698240615123,"2fa":"b","order-no":3}"#,
        r#"{"id":1}"#,
    ];
    let mirror = FitScenario::default().propose(definitions, &bodies);
    let mut table = table(definitions);
    table.sql.quoted_name = "[t]".to_owned();
    table.sql.has_sequences = true;
    let target = StatementTarget {
        table,
        outline,
        ledger: "applied".to_owned(),
    };
    target.statements(write, null, &mirror)
}

/// The setting `sql`, read as TOML, with each statement on one line.
fn sql_of(statements: &ProposedStatements) -> Vec<String> {
    let file: toml::Table = statements.sql.to_string().parse().unwrap();
    let on_one_line = |setting: &toml::Value| {
        let text = setting.get("run").unwrap_or(setting).as_str().unwrap();
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    file["sql"]
        .as_array()
        .unwrap()
        .iter()
        .map(on_one_line)
        .collect()
}

#[test]
fn each_choice_has_its_statements_and_all_have_the_same_parameters() {
    let insert = "INSERT INTO [t] ([id], [state]) SELECT :id, \
        CASE WHEN :state_is_present THEN :state ELSE ('new') END \
        WHERE NOT EXISTS (SELECT 1 FROM [t] WHERE [id] = :id)";
    let update = "UPDATE [t] SET [state] = coalesce(:state, [state]) WHERE [id] = :id";
    for (write, expected) in [
        (PartialWrite::Keep, vec![insert]),
        (PartialWrite::Merge, vec![insert, update]),
        (PartialWrite::Update, vec![update]),
    ] {
        let proposed =
            statements(write, "id primary, state default", TableOutline::default()).unwrap();
        assert_eq!(sql_of(&proposed), expected);
        assert_eq!(
            proposed.sql.to_string().contains("must_match"),
            write == PartialWrite::Update
        );
        assert_eq!(proposed.merge_key.is_empty(), write == PartialWrite::Keep);
        let parameters = proposed.parameters.to_string();
        for line in [
            r#"id = { from = "payload.id", type = "text", required = true }"#,
            r#"state = { from = "payload.state", type = "text" }"#,
        ] {
            assert!(parameters.contains(line), "{parameters}");
        }
    }
}

#[test]
fn where_a_null_clears_the_marker_of_a_field_has_the_plain_name() {
    let (write, null) = (PartialWrite::Update, ExplicitNull::Clears);
    let definitions = "id primary, state";
    let proposed = statements_with(write, null, definitions, TableOutline::default()).unwrap();
    assert_eq!(
        sql_of(&proposed),
        [
            "UPDATE [t] SET [state] = CASE WHEN :state THEN :state_value ELSE [state] END WHERE [id] = :id"
        ]
    );
    assert_eq!(proposed.merge_key, ["id"]);
}

#[test]
fn a_json_column_that_a_message_replaces_gets_a_note() {
    for (write, definitions, has_note) in [
        (PartialWrite::Merge, "id primary, state json", true),
        (PartialWrite::Keep, "id primary, state json", false),
        (PartialWrite::Merge, "id primary, state", false),
    ] {
        let notes = statements(write, definitions, TableOutline::default())
            .unwrap()
            .notes;
        assert_eq!(
            notes.concat().contains("whole JSON in state"),
            has_note,
            "{notes:?}"
        );
    }
}

#[test]
fn a_parameter_has_a_name_that_sql_can_read_and_a_type_that_suits_its_unit() {
    let definitions = "id primary identity, 2fa, Order-No, seen time";
    let proposed = statements(PartialWrite::Keep, definitions, TableOutline::default()).unwrap();
    let sql = sql_of(&proposed).concat();
    assert!(
        sql.contains("OVERRIDING SYSTEM VALUE SELECT :id, :column_2fa, :order_no, :seen WHERE"),
        "{sql}"
    );
    let parameters = proposed.parameters.to_string();
    assert!(
        parameters.contains(r#"seen = { from = "payload.seen", unit = "ms" }"#),
        "{parameters}"
    );
}

#[test]
fn the_users_key_and_columns_win() {
    let mut outline = TableOutline {
        key: vec!["CODE".to_owned()],
        ..TableOutline::default()
    };
    let insert_only = ColumnOptions {
        insert_only: true,
        ..ColumnOptions::default()
    };
    for (name, from, options) in [
        ("code", "tokens[1]", ColumnOptions::default()),
        ("STATE", "payload.other", ColumnOptions::default()),
        ("created", "timestamp", insert_only),
    ] {
        outline.add_column(
            name.to_owned(),
            RowExpression::parse(from).unwrap(),
            options,
        );
    }
    let proposed = statements(PartialWrite::Update, "code, state, created", outline).unwrap();
    assert_eq!(
        sql_of(&proposed),
        ["UPDATE [t] SET [state] = coalesce(:state, [state]) WHERE [code] = :code"]
    );
    let parameters = proposed.parameters.to_string();
    assert!(parameters.contains("payload.other") && !parameters.contains("insert_only"));
}

#[test]
fn statements_need_a_key_with_values_and_an_update_needs_another_column() {
    let with_key = |name: &str| TableOutline {
        key: vec![name.to_owned()],
        ..TableOutline::default()
    };
    for (definitions, outline, expected) in [
        ("id, state", TableOutline::default(), ChoiceObstacle::NoKey),
        (
            "id, state",
            with_key("x"),
            ChoiceObstacle::UnknownColumn("x".to_owned()),
        ),
        (
            "x, state",
            with_key("x"),
            ChoiceObstacle::UnsuppliedKey("x".to_owned()),
        ),
        (
            "id primary",
            TableOutline::default(),
            ChoiceObstacle::OnlyKey,
        ),
    ] {
        let refused = statements(PartialWrite::Update, definitions, outline);
        assert_eq!(refused.unwrap_err(), expected);
    }
}

#[test]
fn a_note_names_a_sequence_that_an_insert_bypasses() {
    for (write, definitions, expected) in [
        (PartialWrite::Merge, "id primary, state, twice computed", ""),
        (
            PartialWrite::Keep,
            "id primary serial, state",
            "supply id, which",
        ),
        (PartialWrite::Update, "id primary serial, state", ""),
    ] {
        let proposed = statements(write, definitions, TableOutline::default()).unwrap();
        let notes = proposed.notes.concat();
        assert!(notes.contains(expected), "{notes}");
        assert_eq!(notes.is_empty(), expected.is_empty(), "{notes}");
    }
}

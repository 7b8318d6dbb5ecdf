//! No table that jetsink proposes or extends loses a later field.

use jetsink_harness::ServerKind;
use jetsink_harness::shell::Shell;

use super::Database;

/// Runs each command after its payload is published, and returns the rows of the query.
async fn rows_after(steps: [(&str, &str); 2], query: &str) -> Vec<String> {
    let database = Database::sqlite();
    let shell = Shell::new(ServerKind::New).await;
    for (payload, command) in steps {
        shell.client.publish("orders.new", payload.to_owned()).await;
        let flags = format!("--stream ORDERS --to {}", database.address());
        let line = command.replace("FLAGS", &flags);
        shell.run(&line).await.assert_success();
    }
    database.sql(query).await
}

#[tokio::test]
async fn a_table_of_items_keeps_each_item_also_without_its_file() {
    let run = "jetsink run FLAGS --propose-columns --until-end && rm jetsink.toml";
    let steps = [(r#"[{"id":1}]"#, run), (r#"[{"id":2,"new":3}]"#, run)];
    assert_eq!(
        rows_after(steps, "SELECT id, item FROM orders").await,
        [r#"1|{"id":1}"#, r#"2|{"id":2,"new":3}"#]
    );
}

#[tokio::test]
async fn the_table_of_a_subject_keeps_each_payload() {
    let steps = [
        (r#"{"id":1}"#, "jetsink init FLAGS --table '*'"),
        (
            r#"{"id":2,"more":3}"#,
            "jetsink run -c pipelines --dlq-init --until-end",
        ),
    ];
    assert_eq!(
        rows_after(steps, "SELECT id, payload FROM orders_new").await,
        [r#"1|{"id":1}"#, r#"2|{"id":2,"more":3}"#]
    );
}

#[tokio::test]
async fn a_column_flag_adds_to_the_default_table() {
    let extended = "jetsink run FLAGS --until-end --column id:integer=payload.id \
        --set sink.sqlite.add_columns=true";
    let steps = [
        (r#"{"id":1}"#, "jetsink run FLAGS --until-end"),
        (r#"{"id":2}"#, extended),
    ];
    assert_eq!(
        rows_after(steps, "SELECT id, subject, payload FROM orders").await,
        [r#"|orders.new|{"id":1}"#, r#"2|orders.new|{"id":2}"#]
    );
}

//! The queries with which docs/CHANGELOG.md finds the wrong results of earlier versions.

use std::fs;

use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::Shell;
use jetsink_harness::{ServerKind, tool};

use super::examples::PROJECT;
use super::inline_code;

fn query(beginning: &str) -> String {
    let changelog = fs::read_to_string(format!("{PROJECT}/docs/CHANGELOG.md")).unwrap();
    inline_code(&changelog, beginning)
}

#[tokio::test]
async fn the_queries_for_postgres_find_only_numbers_in_strings() {
    let postgres = Postgres::start().await;
    let notes = r#"CREATE TABLE notes (id int, details jsonb);
        INSERT INTO notes VALUES (1, '{"pieces": "42"}'), (2, '{"pieces": 42, "name": "4 bolts"}'),
            (3, '{"lines": [{"price": "-1.5e-7"}]}'), (4, NULL)"#;
    postgres.sql(notes).await;
    let by_field = format!("SELECT id FROM notes {}", query("WHERE jsonb_typeof"));
    assert_eq!(postgres.sql(&by_field).await, ["1"]);
    let anywhere = format!(
        "SELECT id FROM ({}) found ORDER BY id",
        query("SELECT * FROM notes")
    );
    assert_eq!(postgres.sql(&anywhere).await, ["1", "3"]);
}

#[tokio::test]
async fn the_query_for_parquet_finds_only_files_without_the_column() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    let run = "jetsink run --stream ORDERS --format parquet --until-end --dlq-init";
    let write =
        format!("{run} --to lake/plain && {run} --to lake/typed --column id:integer=payload.order");
    shell.run(&write).await.assert_success();
    let find = format!(
        r#"{} -csv -noheader -c "{}""#,
        tool("duckdb").display(),
        query("SELECT file_name")
    );
    let found = shell.run(&find).await.assert_success().text();
    assert_eq!(found.lines().count(), 1, "{found}");
    assert!(found.contains("lake/plain/"), "{found}");
}

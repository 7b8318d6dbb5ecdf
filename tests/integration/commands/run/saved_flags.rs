//! A flag beside a saved file is honoured or refused, and an unchanged line runs.

use std::fs;

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{DEADLINE, eventually, free_port, request};
use serde_json::json;

use super::proposals::{PROPOSE, publish, shell_with};
use crate::guides::table_recipes::database::Database;

pub(super) fn edit(shell: &Shell, file: &str, old: &str, new: &str) {
    let text = fs::read_to_string(shell.path(file)).unwrap();
    assert!(text.contains(old), "{old} is not in: {text}");
    fs::write(shell.path(file), text.replace(old, new)).unwrap();
}

#[tokio::test]
async fn an_unchanged_line_runs_the_edits_and_a_changed_flag_is_refused() {
    let shell = shell_with(&[json!({ "id": 1, "total": 5 })]).await;
    let database = Database::sqlite();
    let line = format!(
        "{PROPOSE} --to {} --since 2h --column sum:integer=payload.total --set delivery.batch_size=5",
        database.address()
    );
    assert_ended(&shell.run(&line).await, 0, "1 stored");
    let total = r#"sum = { from = "payload.total"#;
    edit(&shell, "jetsink.toml", total, &format!("{total} * 2"));
    edit(&shell, "jetsink.toml", "batch_size = 5", "batch_size = 6");
    publish(&shell, &[json!({ "id": 2, "total": 5 })]).await;

    for (changed, remedy) in [
        (format!("{line} --durable again"), "--load-again"),
        (format!("{line} --column n:text=subject"), "columns --add"),
        (
            format!("{line} --set sink.sqlite.add_columns=true"),
            "add_columns",
        ),
        (line.replace("payload.total", "payload.id"), "columns.sum"),
        (line.replace("--since 2h", "--since 1h"), "another start"),
        (
            line.replace("--since 2h", "--from-sequence 1"),
            "another start",
        ),
    ] {
        assert_ended(&shell.run(&changed).await, 78, remedy);
    }
    for flag in ["--durable again", "--since 7d"] {
        let beside_file = format!("jetsink run -c jetsink.toml --until-end {flag}");
        assert_ended(&shell.run(&beside_file).await, 2, "--load-again");
    }
    let ran = shell.run(&line).await;
    assert_ended(&ran, 0, "delivery.batch_size, sink.sqlite.columns.sum");
    let sums = database.sql("SELECT sum FROM orders ORDER BY id").await;
    assert_eq!(sums, ["5", "10"]);
}

#[tokio::test]
async fn a_flag_about_the_running_overrides_the_file() {
    let shell = shell_with(&[json!({ "id": 1 })]).await;
    let line = format!("{PROPOSE} --to sqlite:shop.db");
    shell.run(&line).await.assert_success();
    let port = free_port();
    let daemon = line.replace(" --until-end", "");
    let _daemon = shell.start(&format!("exec {daemon} --admin 127.0.0.1:{port}"));
    eventually("the page is served", async || {
        request(port, "GET /", "", DEADLINE).await
    })
    .await;
}

#[tokio::test]
async fn an_earlier_start_is_refused_and_its_advice_stores_each_message_once() {
    let shell = shell_with(&[json!({ "id": 1 }), json!({ "id": 2 })]).await;
    let database = Database::sqlite();
    let line = format!("{PROPOSE} --to {} --from-sequence", database.address());
    assert_ended(&shell.run(&format!("{line} 2")).await, 0, "1 stored");
    assert_ended(&shell.run(&format!("{line} 1")).await, 78, "--load-again");
    let load = format!("{line} 1 --load-again");
    shell
        .run(&format!("{load} --dry-run"))
        .await
        .assert_success();
    assert_eq!(database.sql("SELECT id FROM orders").await, ["2"]);
    shell.run(&load).await.assert_success();
    shell.run(&format!("{line} 2")).await.assert_success();
    let ids = database.sql("SELECT id FROM orders ORDER BY id").await;
    assert_eq!(ids, ["1", "2"]);
}

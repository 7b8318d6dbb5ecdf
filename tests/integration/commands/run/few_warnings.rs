//! A healthy pipeline gives no warning, and a fault gives few.

use std::fs;

use jetsink_harness::recipe::warnings_in;
use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, ensure, eventually};
use serde_json::{Value, json};

use super::proposals::{PROPOSE, publish, shell_with};
use crate::guides::table_recipes::database::Database;

/// Publishes the events, and returns the warnings of a command that must succeed.
async fn warnings_after(shell: &Shell, events: &[Value], command: &str) -> Vec<String> {
    publish(shell, events).await;
    let output = shell.run(command).await.assert_success().combined();
    warnings_in(&output)
        .into_iter()
        .map(str::to_owned)
        .collect()
}

#[tokio::test]
async fn a_later_run_is_quiet_about_known_and_optional_fields_but_not_about_a_rename() {
    let shell = shell_with(&[]).await;
    let database = Database::sqlite();
    database
        .sql("CREATE TABLE orders (id int PRIMARY KEY, coupon text)")
        .await;
    let command = format!("{PROPOSE} --to {} --existing-row merge", database.address());
    let order = |id: u32| json!({ "id": id, "buyer": { "email": "a@example.org" } });
    let first = [
        order(1),
        json!({ "id": 2, "coupon": "C", "by_address": { "b@example.org": 1 } }),
    ];
    assert_eq!(warnings_after(&shell, &first, &command).await, [""; 0]);
    assert_eq!(warnings_after(&shell, &[order(3)], &command).await, [""; 0]);
    let saved = fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    assert!(saved.contains(r#""payload.by_address","#), "{saved}");
    let check = shell.run("jetsink check --connect").await.text();
    assert!(check.contains(r#"from = "payload.buyer""#), "{check}");

    let mut renamed = warnings_after(&shell, &[json!({ "id": 4, "voucher": "C" })], &command).await;
    // A backfill that takes more than a second also logs the new field before its summary.
    renamed.retain(|line| !(line.contains(" WARN ") && line.contains("no column stores")));
    assert!(
        matches!(&renamed[..], [only] if only.contains("columns.coupon") && only.contains("renamed")),
        "{renamed:?}"
    );
    let added = warnings_after(
        &shell,
        &[json!({ "id": 5, "coupon": "C", "gift": true })],
        &command,
    )
    .await;
    assert!(
        added
            .last()
            .unwrap()
            .contains("1 field that no column stores"),
        "{added:?}"
    );
}

#[tokio::test]
async fn only_a_first_run_and_a_mask_warn_after_a_few_messages() {
    let shell = shell_with(&[]).await;
    let order = [json!({ "total": 1 })];
    for (durable, rule, warns_again) in [
        (
            "condition",
            r#"when = "payload.total > 5", set = { big = "true" }"#,
            false,
        ),
        (
            "subject",
            r#"subject = "orders.rare", set = { rare = "true" }"#,
            false,
        ),
        ("mask", r#"mask = ["payload.emial"]"#, true),
        (
            "mask-subject",
            r#"subject = "orders.nwe", mask = ["payload.total"] }, {"#,
            true,
        ),
        (
            "mask-condition",
            r#"when = "payload.total > 5", mask = ["payload.total"] }, {"#,
            true,
        ),
    ] {
        let command = format!(
            "jetsink run --stream ORDERS --to - --until-end --durable {durable} --set 'transform.rules=[{{ {rule} }}]' \
             --set dead_letter.include_payload=true"
        );
        for expected in [true, warns_again] {
            let warnings = warnings_after(&shell, &order, &command).await;
            let has_warning = warnings.iter().any(|warning| warning.contains("none of"));
            assert_eq!(has_warning, expected, "{rule}: {warnings:?}");
        }
    }
}

#[tokio::test]
async fn a_first_run_warns_of_an_empty_column_only_beside_a_field_without_one() {
    let shell = shell_with(&[json!({ "total": 1 })]).await;
    for (table, column, warns) in [("optional", "total", false), ("misspelt", "totl", true)] {
        let command = format!(
            "jetsink run --stream ORDERS --until-end --to sqlite:shop.db --table {table} \
             --column total:integer=payload.{column} --column coupon:text=payload.coupon"
        );
        let warnings = warnings_after(&shell, &[], &command).await.concat();
        assert_eq!(warnings.contains("finds no value"), warns, "{warnings}");
    }
}

#[tokio::test]
async fn a_long_later_run_still_warns_of_an_empty_column() {
    let shell = shell_with(&[]).await;
    let command = format!("{PROPOSE} --to sqlite:shop.db");
    let first = [json!({ "order": 1, "coupon": "C" })];
    assert_eq!(warnings_after(&shell, &first, &command).await, [""; 0]);
    shell.publish("orders.new", 1000).await;
    let warnings = warnings_after(&shell, &[], &command).await;
    assert!(warnings.concat().contains("finds no value"), "{warnings:?}");
}

#[tokio::test]
async fn a_directory_gives_each_hint_about_a_variable_once() {
    let shell = shell_with(&[]).await;
    let init = |name| {
        format!("jetsink init --stream ORDERS --to s3://events/{name} -o pipelines/{name}.toml")
    };
    let variables = "export AWS_ENDPOINT=https://127.0.0.1:1 AWS_ACCESS_KEY_ID=made-up AWS_SECRET_ACCESS_KEY=made-up";
    shell
        .run(&format!("{variables}; {} && {}", init("a"), init("b")))
        .await
        .assert_success();
    let check = format!(
        "{variables} AWS_CA_BUNDLE=ca.pem JETSINK_DELIVERY_BATCH_SIZE=5; jetsink check -c pipelines"
    );
    let warnings = warnings_after(&shell, &[], &check).await.concat();
    for variable in ["AWS_CA_BUNDLE", "JETSINK_DELIVERY_BATCH_SIZE"] {
        assert_eq!(warnings.matches(variable).count(), 1, "{warnings}");
    }
}

#[tokio::test]
async fn an_outage_gives_one_warning() {
    let shell = shell_with(&[json!({ "id": 1 })]).await;
    let run = |to: &str| {
        shell.start(&format!(
            "exec jetsink run --stream ORDERS --dlq-init --to {to}"
        ))
    };
    let mut endpoint = Endpoint::start();
    let running = run(&endpoint.url());
    eventually("the endpoint has the message", async || {
        ensure(!endpoint.accepted().is_empty(), running.log())
    })
    .await;
    endpoint.kill();
    shell.publish("orders.new", 1).await;
    for daemon in [running, run("postgres://ada@127.0.0.1:1/shop")] {
        daemon.logs("not ready reason=\"sink_down\"").await;
        let log = daemon.log();
        let warnings = warnings_in(&log);
        // A request on the closed connection can fail before jetsink knows of the outage.
        let of_outage = warnings
            .iter()
            .filter(|line| !line.contains("a write failed"));
        assert_eq!(of_outage.count(), 1, "{log}");
    }
}

#[tokio::test]
async fn a_table_that_refuses_everything_warns_of_the_refusal_and_of_the_wait() {
    let orders: Vec<_> = (0..60)
        .map(|id| json!({ "id": id, "kind": "new" }))
        .collect();
    let shell = shell_with(&orders).await;
    let database = Database::sqlite();
    database
        .sql("CREATE TABLE orders (id int PRIMARY KEY, kind text CHECK (kind = 'old'))")
        .await;
    let daemon = shell.start(&format!("exec {PROPOSE} --to {}", database.address()));
    let log = eventually("messages have waited for long", async || {
        let log = daemon.log();
        ensure(log.contains("the message waits"), log.clone()).map(|()| log)
    })
    .await;
    // The refusal is logged again if the first sixteen take more than a second.
    let mut warnings = warnings_in(&log);
    warnings.retain(|line| !line.contains("refuses the message") || line.contains("sequence=1 "));
    assert_eq!(warnings.len(), 2, "{log}");
}

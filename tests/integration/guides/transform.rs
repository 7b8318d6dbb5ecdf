//! Runs the examples of docs/guides/transform.md.

use std::path::Path;

use jetsink_harness::{Daemon, Jetsink, RigPlan, Settings, dlq, records};
use serde_json::{Value, json};

use super::blocks;

const PAGE: &str = include_str!("../../../docs/guides/transform.md");
const ADDRESS: &str = "ann@example.org";

fn order(total: &Value) -> String {
    json!({ "total": total, "customer": { "name": "Ann", "email": ADDRESS } }).to_string()
}

/// The content of all files below a folder.
fn contents(folder: &Path) -> String {
    let read = |path: &Path| {
        if path.is_dir() {
            contents(path)
        } else {
            String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned()
        }
    };
    let entries = std::fs::read_dir(folder).unwrap();
    entries.map(|entry| read(&entry.unwrap().path())).collect()
}

#[tokio::test]
async fn the_recipe_archives_large_orders_without_the_address() {
    let recipe = blocks(PAGE, "toml")[0];
    assert!(recipe.lines().count() <= 12, "{recipe}");
    let rig = RigPlan::default().start().await;
    let orders = json!({ "name": "ORDERS", "subjects": ["orders.>"], "storage": "file" });
    rig.client.create_stream(&orders).await;
    let totals = [json!(250), json!(100), json!("many"), json!(100.5)];
    for total in &totals {
        rig.client.publish("orders.new", order(total)).await;
    }
    let hidden_in_text = json!({ "total": 300, "customer": ADDRESS }).to_string();
    rig.client.publish("orders.new", hidden_in_text).await;

    let mut settings = Settings::parse(recipe);
    settings
        .set("nats.servers", vec![rig.server.url()])
        .set("sink.file.directory", rig.sink().to_str().unwrap())
        .set("logging.filter", "debug");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.settled("ORDERS", "archive").await;

    let stored = contents(&rig.sink());
    assert_eq!(records(&rig.sink()).len(), 2);
    for total in ["250", "100.5"] {
        let end = format!(
            r#""transformed":true,"payload":{{"customer":{{"name":"Ann"}},"total":{total}}}}}"#
        );
        assert!(stored.contains(&end), "{stored}");
    }
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_messages_skipped_total", &[]), 1.0);
    assert_eq!(rig.dead_letters().await, [3, 5]);
    let letters = dlq(&rig.server, &["ls", "--stream", "DLQ"])
        .await
        .assert_success();
    for reason in ["expression_failed", "path_mismatch"] {
        assert!(letters.text().contains(reason), "{}", letters.text());
    }
    let page = daemon.page().await;
    let log = daemon.log();
    daemon.stop().await;
    assert!(log.contains("transform.rules[0].keep"), "{log}");
    for output in [contents(&rig.sink()), log, page] {
        assert!(!output.contains(ADDRESS), "{output}");
    }
}

/// Runs jetsink in a folder. Returns whether it succeeded, and its standard output.
pub(super) async fn outcome_in(folder: &Path, arguments: &str) -> (bool, String) {
    let output = Jetsink::line(arguments).dir(folder).run().await;
    (output.code == Some(0), output.combined())
}

#[tokio::test]
async fn explain_and_test_give_what_the_page_shows() {
    let (before_recipes, _) = PAGE.split_once("\n## Recipes\n").unwrap();
    let [recipe, all_steps, cases] = blocks(before_recipes, "toml")[..] else {
        panic!("the page has another number of examples");
    };
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let write = |name: &str, text: &str| std::fs::write(folder.join(name), text).unwrap();
    write("jetsink.toml", recipe);

    let explain = "explain --subject orders.new --payload order.json";
    write("order.json", &order(&json!(250)));
    let (_, explained) = outcome_in(folder, explain).await;
    assert!(explained.contains(blocks(PAGE, "text")[0]), "{explained}");
    write("order.json", &order(&json!(1)));
    let (_, explained) = outcome_in(folder, &format!("{explain} --format json")).await;
    let explained: Value = serde_json::from_str(&explained).unwrap();
    assert_eq!(explained["verdict"]["result"], "skipped");
    assert_eq!(explained["transform"]["steps"][0]["result"], "false");

    write("cases.toml", cases);
    let (has_passed, report) = outcome_in(folder, "test cases.toml").await;
    assert!(has_passed && report.contains("3 passed"), "{report}");
    write(
        "cases.toml",
        &cases.replace("\"customer\": {}", "\"customer\": 1"),
    );
    let (has_passed, report) = outcome_in(folder, "test cases.toml").await;
    assert!(
        !has_passed && report.contains("stored_payload: expected"),
        "{report}"
    );

    let (before_rules, _) = recipe.split_once("[[transform.rules]]").unwrap();
    write("jetsink.toml", &format!("{before_rules}{all_steps}"));
    let (is_valid, report) = outcome_in(folder, "check").await;
    assert!(
        is_valid && report.contains("the hash key of transform"),
        "{report}"
    );
    let (_, shown) = outcome_in(folder, "show-config").await;
    write("jetsink.toml", &shown);
    let (is_valid, report) = outcome_in(folder, "check").await;
    assert!(is_valid, "{report}");
}

//! Dead letters with one reason and several causes are counted and selected apart.

use jetsink_harness::{Daemon, RigPlan, Settings, dlq};
use serde_json::json;

#[tokio::test]
async fn letters_are_counted_by_cause_and_selected_by_error_body_and_expression() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let database = rig.folder().join("orders.db");
    let mut settings = rig.settings();
    settings.merge(&Settings::parse(&format!(
        r#"
        [sink]
        type = "sqlite"
        sqlite.path = {database:?}
        sqlite.table = "orders"
        sqlite.columns.id = {{ from = "payload.id", type = "integer" }}
        sqlite.columns.total = {{ from = "payload.total", type = "integer" }}
        "#
    )));
    for order in [
        json!({ "id": 1, "total": 1 }),
        json!({ "id": 2, "total": "n/a" }),
        json!({ "id": 3, "total": "3 EUR" }),
        json!({ "id": "A-7", "total": 1 }),
    ] {
        rig.client.publish("src.a", order.to_string()).await;
    }
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.stop().await;
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, settings.text()).unwrap();
    let run = async |words: &[&str]| {
        let words = [words, &["-c", file.to_str().unwrap()]].concat();
        dlq(&rig.server, &words).await.assert_success()
    };

    let stats = run(&["stats", "--format", "json"]).await.lines().remove(0);
    assert_eq!(
        stats["reasons"],
        json!([{ "value": "sink_refused", "letters": 3 }])
    );
    let cause = stats["causes"][0]["value"].as_str().unwrap();
    assert!(cause.contains("column total"), "{stats}");
    assert_eq!(stats["causes"][0]["letters"], 2);
    assert_eq!(stats["causes"][1]["letters"], 1);
    for (flag, value, expected) in [
        ("--cause", cause, &[2, 3][..]),
        ("--error", "COLUMN ID", &[4]),
        ("--body", "EUR", &[3]),
        ("--where", "payload.total == 'n/a'", &[2]),
    ] {
        let letters = run(&["ls", "--format", "json", flag, value]).await.lines();
        let originals = letters
            .iter()
            .map(|letter| letter["stream_sequence"].as_u64().unwrap());
        let mut originals: Vec<_> = originals.collect();
        originals.sort_unstable();
        assert_eq!(originals, expected, "{flag}");
    }

    let misspelt = run(&[
        "discard",
        "--because",
        "x",
        "--yes",
        "--where",
        "payload.totl != 1",
    ])
    .await;
    let remark = "skipped 3 dead letters for which the expression has no result";
    assert!(misspelt.err.contains(remark), "{misspelt:?}");
    let published = run(&["redrive", "--dry-run"]).await.text();
    assert!(
        published.ends_with("keep 0; 3 would be rejected again\n"),
        "{published}"
    );
    let direct = run(&["redrive", "--dry-run", "--through-pipeline"])
        .await
        .text();
    assert!(
        direct.ends_with("would redrive 0 through the pipeline, keep 3\n"),
        "{direct}"
    );
    run(&["discard", "--because", "x", "--yes", "--cause", cause]).await;
    assert_eq!(rig.dead_letters().await, [4]);
}

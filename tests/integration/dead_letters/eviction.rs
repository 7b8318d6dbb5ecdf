//! A limit of the dead-letter stream would delete old letters for new ones.

use jetsink_harness::{Daemon, Jetsink, RigPlan, dlq, oversized, small};
use serde_json::json;

/// Rejects 30 messages of a work queue, and then mends the stream with the printed command.
async fn parks_until_mended(limit: &str, value: u64, fitting: std::ops::RangeInclusive<usize>) {
    let rig = RigPlan::unlimited_deliveries()
        .source("retention", "workqueue")
        .dead_letters("discard", "old")
        .dead_letters(limit, value)
        .start()
        .await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    let bad = rig.client.publish_many("src.bad", oversized(30)).await;
    let good = rig.client.publish_many("src.good", small(5)).await;
    rig.sink_holds(&good).await;
    daemon.not_ready_because("dead_letter_unavailable").await;
    daemon.logs("dead_letter_publish_failed").await;
    let letters = rig.dead_letters().await;
    assert!(fitting.contains(&letters.len()), "{limit}: {letters:?}");
    assert_eq!(rig.client.stream_info("DLQ").await["state"]["first_seq"], 1);

    let log = daemon.log();
    let (_, advice) = log.split_once("To keep them all, run: ").expect(&log);
    let command: Vec<_> = advice.split([' ', '"', '\n']).take(6).collect();
    let words = if command[4] == "--discard" { 6 } else { 5 };
    Jetsink::shell(&format!("{} --force", command[..words].join(" ")))
        .env("NATS_URL", rig.server.url())
        .run()
        .await
        .assert_success();
    let mut config = rig.client.stream_info("DLQ").await["config"].clone();
    assert!(
        config["discard"] == "new" || config[limit] == -1,
        "{config}"
    );
    config[limit] = json!(-1);
    rig.client.update_stream(&config).await;
    rig.drained().await;
    let mut letters = rig.dead_letters().await;
    letters.sort_unstable();
    assert_eq!(letters, bad);
    daemon.stop().await;
}

#[tokio::test]
async fn rejected_messages_wait_from_four_fifths_of_a_limit_until_the_stream_is_mended() {
    tokio::join!(
        Box::pin(parks_until_mended("max_msgs", 5, 4..=4)),
        Box::pin(parks_until_mended("max_msgs_per_subject", 25, 20..=20)),
        Box::pin(parks_until_mended("max_bytes", 50_000, 1..=29)),
    );
}

#[tokio::test]
async fn an_import_stops_before_it_evicts() {
    let rig = RigPlan::default().start().await;
    let daemon = Daemon::start(&rig.settings_for_small(), &[]);
    rig.client.publish_many("src.bad", oversized(8)).await;
    rig.drained().await;
    daemon.stop().await;
    let exported = dlq(&rig.server, &["export", "--stream", "DLQ"]).await;
    let file = rig.folder().join("letters.jsonl");
    std::fs::write(&file, exported.assert_success().text()).unwrap();
    let copy = json!({ "name": "COPY", "subjects": ["copy.>"], "max_msgs": 5 });
    rig.client.create_stream(&copy).await;
    let file = file.to_str().unwrap();
    let import = [
        "import", file, "--stream", "COPY", "--to", "copy.x", "--yes",
    ];
    let ran = dlq(&rig.server, &import).await;
    assert!(
        ran.err.contains("nats stream edit COPY --discard new"),
        "{}",
        ran.err
    );
    let state = &rig.client.stream_info("COPY").await["state"];
    assert_eq!(
        (&state["first_seq"], &state["last_seq"]),
        (&json!(1), &json!(4))
    );
}

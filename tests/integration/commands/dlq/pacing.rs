//! A redrive into a stream with tight limits.

use jetsink_harness::audit::store;
use jetsink_harness::{Rig, RigPlan, jetsink, records};
use serde_json::json;

const REDRIVE: &[&str] = &["dlq", "redrive", "--yes", "--allow-repeats"];

/// 60 dead letters, whose stream then gets this limit. It also has a consumer that never reads.
async fn limited(limit: &str, value: u64) -> Rig {
    let rig = Rig::start().await;
    rig.client
        .create_consumer(
            "SRC",
            &json!({ "durable_name": "abandoned", "ack_policy": "explicit" }),
        )
        .await;
    rig.reject(&rig.settings(), &["x".repeat(200).as_str(); 60])
        .await;
    rig.client
        .update_stream(&RigPlan::default().source(limit, value).source)
        .await;
    rig
}

#[tokio::test]
async fn a_daemon_gets_every_copy_despite_an_overtaken_consumer() {
    for (limit, value) in [
        ("max_msgs", 6),
        ("max_bytes", 5000),
        ("max_age", 600_000_000_000),
    ] {
        let rig = limited(limit, value).await;
        let mut daemon = rig.daemon();
        daemon.ready().await;
        jetsink(&rig.settings(), REDRIVE).await.assert_success();
        rig.drained().await;
        assert_eq!(records(&rig.sink()).len(), 60, "{limit}");
    }
}

#[tokio::test]
async fn without_a_daemon_only_what_is_safe_is_sent() {
    // With 80, all copies would fit, but would displace the messages of the other consumer.
    let cases = [
        ("max_msgs", 20, 50),
        ("max_msgs", 80, 60),
        ("max_msgs", 120, 0),
        ("max_age", 600_000_000_000, 60),
    ];
    futures_util::future::join_all(cases.map(async |(limit, value, kept)| {
        let rig = limited(limit, value).await;
        let ran = jetsink(&rig.settings(), REDRIVE).await;
        assert_eq!(
            (rig.dead_letters().await.len(), ran.code),
            (kept, Some((kept > 0).into())),
            "{value}: {ran:?}"
        );
        if kept > 0 {
            let words = [
                &format!("{kept} dead letters"),
                limit,
                "consumer ",
                "--no-pacing",
            ];
            assert!(words.iter().all(|words| ran.err.contains(words)), "{ran:?}");
            assert!(ran.text().contains(&format!("kept {kept}")), "{ran:?}");
        }
        let flag = if value == 20 {
            "--overwrite"
        } else {
            "--no-pacing"
        };
        jetsink(&rig.settings(), &[REDRIVE, &[flag]].concat())
            .await
            .assert_success();
        assert_eq!(
            rig.client.stream_info("SRC").await["state"]["last_seq"],
            120
        );
    }))
    .await;
}

#[tokio::test]
async fn unread_messages_hold_nothing_back_while_the_copies_fit() {
    for (limit, value) in [("max_bytes", 150_000), ("max_msgs_per_subject", 100)] {
        let rig = RigPlan::default().source(limit, value).start().await;
        rig.client
            .publish_many("src.old", vec!["x".repeat(70).into(); 1500])
            .await;
        store(&rig, &rig.settings()).await;
        rig.reject(&rig.settings(), &["x".repeat(200).as_str(); 60])
            .await;
        for number in 0..120 {
            rig.client.publish(&format!("src.{number}"), "unread").await;
        }
        jetsink(&rig.settings(), REDRIVE).await.assert_success();
        assert_eq!(rig.dead_letters().await, [0u64; 0], "{limit}");
    }
}

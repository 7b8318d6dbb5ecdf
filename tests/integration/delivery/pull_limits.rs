//! Limits of pulls, in the file or at the durable, never make the daemon pull without a pause.

use std::time::Duration;

use jetsink_harness::{
    Daemon, RawClient, Rig, RigPlan, ServerKind, ensure, eventually, eventually_promptly, on_both,
    oversized, pace, sequences, small,
};
use serde_json::{Value, json};

const QUIET: Duration = Duration::from_secs(6);

#[tokio::test]
async fn a_message_above_all_byte_limits_is_stored_or_rejected_like_any_other() {
    on_both(async |kind| {
        let rig = RigPlan::default().on(kind).start().await;
        let mut good = rig.client.publish_many("src.a", small(20)).await;
        good.extend(
            rig.client
                .publish_many("src.big", vec![vec![b'x'; 10_000]; 3])
                .await,
        );
        let rejected = rig.client.publish("src.big", vec![b'x'; 20_000]).await;
        good.extend(rig.client.publish_many("src.a", small(20)).await);
        let mut settings = rig.settings();
        settings
            .set("delivery.batch_bytes", "1 KiB")
            .set("delivery.parked_bytes", "256 B")
            .set("size_policy.max_payload_bytes", "15 kB");
        let daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        rig.sink_holds(&good).await;
        assert_eq!(rig.dead_letters().await, [rejected]);
        daemon.stop().await;
    })
    .await;
}

/// An old server puts off a redelivery that exceeds a pull, so pulling it alone comes too late.
#[tokio::test]
async fn a_redelivered_message_above_batch_bytes_is_stored() {
    on_both(async |kind| {
        let rig = RigPlan::redelivering().on(kind).start().await;
        let mut expected = vec![rig.client.publish("src.big", vec![b'x'; 60_000]).await];
        expected.extend(rig.client.publish_many("src.a", small(4)).await);
        let mut settings = rig.settings_with_usual_limits();
        settings.set("delivery.batch_bytes", "4 KiB");
        let failpoint = [("JETSINK_FAILPOINT", "runner.before_ack:1")];
        Daemon::start(&settings, &failpoint).exit_code().await;

        let daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        rig.sink_holds(&expected).await;
        assert_eq!(rig.dead_letters().await, [0_u64; 0]);
        daemon.stop().await;
    })
    .await;
}

/// The rejected message waits in memory for its dead letter, and the daemon writes good messages meanwhile.
#[tokio::test]
async fn too_large_a_message_waits_for_its_dead_letter_like_any_other() {
    let plan = RigPlan::default().durable("max_bytes", 1024);
    let rig = plan.clone().start().await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    let large = rig.client.publish("src.big", vec![b'x'; 5120]).await;
    let good = rig.client.publish_many("src.a", small(20)).await;
    daemon.not_ready_because("dead_letter_unavailable").await;
    rig.sink_holds(&good).await;
    assert_eq!(
        rig.client.consumer_info("SRC", "w").await["ack_floor"]["stream_seq"],
        0
    );
    rig.client.create_stream(&plan.dead_letters).await;
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, [large]);
    daemon.ready().await;
    daemon.stop().await;
}

/// An operator raises `max_payload` while the daemon runs. Then messages can be larger than the pulls of the daemon allow.
#[tokio::test]
async fn a_raised_max_payload_stops_nothing() {
    let rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings();
    settings.set("delivery.batch_bytes", "66 KiB");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.server.configure("max_payload: 262144");
    rig.server.reload();
    // Clients that are connected already follow the old limit. A new client gets the new limit.
    let large = eventually_promptly("the server accepts the large message", async || {
        if !rig.server.log().contains("Reloaded server configuration") {
            return Err("it has not reloaded".into());
        }
        let mut raw = RawClient::connect(&rig.server).await;
        raw.publish("src.big", &[b'x'; 200_000]).await;
        let stored = rig.client.stream_info("SRC").await["state"]["last_seq"].as_u64();
        stored
            .filter(|last| *last > 0)
            .ok_or_else(|| "nothing is stored".to_owned())
    })
    .await;
    let good = rig.client.publish_many("src.a", small(20)).await;
    rig.drained().await;
    rig.sink_holds(&(1..=large).chain(good).collect::<Vec<_>>())
        .await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.ready().await;
    daemon.stop().await;
}

mod timing {
    use super::*;

    /// Checks that the daemon uses at most 5 % of a processor for a while.
    async fn stays_calm(daemon: &Daemon) {
        let before = daemon.processor_time();
        pace(QUIET).await;
        let used = daemon.processor_time() - before;
        assert!(
            used < QUIET / 20,
            "{used:?} of processor time in {QUIET:?} of quiet"
        );
    }

    #[tokio::test]
    async fn a_message_above_the_policy_is_dead_lettered_and_small_ones_flow() {
        let rig = Rig::start().await;
        rig.client.publish_many("src.big", oversized(1)).await;
        rig.client.publish_many("src.small", small(20)).await;
        let mut settings = rig.settings_for_small();
        // The largest message just fits in a batch.
        settings.set("delivery.batch_bytes", "66 KiB");
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        rig.drained().await;
        assert_eq!(rig.dead_letters().await, [1]);
        assert_eq!(
            rig.client.messages("DLQ").await[0].header("Jetsink-Reason"),
            Some("payload_too_large")
        );
        rig.sink_holds(&(2..=21).collect::<Vec<_>>()).await;
        stays_calm(&daemon).await;
        daemon.stop().await;
    }

    /// The sequences of the dead-lettered messages, each once. The largest messages have letters in two parts.
    async fn dead_lettered(rig: &Rig) -> Vec<u64> {
        let mut sequences = rig.dead_letters().await;
        sequences.dedup();
        sequences
    }

    /// A message above the durable's `max_bytes` arrives with no ordinary pull. The daemon must pull it alone and dead-letter it, and
    /// write the messages after it.
    async fn above_the_durables_max_bytes(kind: ServerKind, retention: &str) {
        let rig = RigPlan::default()
            .source("retention", retention)
            .durable("max_bytes", 1024)
            .on(kind)
            .start()
            .await;
        let first = rig.client.publish("src.a", "{}").await;
        let mut large = vec![rig.client.publish("src.big", vec![b'x'; 5120]).await];
        let mut good = vec![first];
        good.extend(rig.client.publish_many("src.a", small(20)).await);
        // Two large messages follow each other, one of them as large as the server accepts. Another one is the last message of the
        // stream.
        large.push(rig.client.publish("src.big", vec![b'x'; 65_536]).await);
        large.push(rig.client.publish("src.big", vec![b'y'; 2000]).await);
        good.push(rig.client.publish("src.a", "{}").await);
        large.push(rig.client.publish("src.big", vec![b'z'; 1100]).await);
        let mut daemon = rig.daemon();
        rig.drained().await;
        daemon.ready().await;
        rig.sink_holds(&good).await;
        assert_eq!(dead_lettered(&rig).await, large);
        let letters = rig.client.messages("DLQ").await;
        let letter = letters
            .iter()
            .find(|letter| letter.header("Jetsink-Stream-Sequence") == Some("2"))
            .unwrap();
        let record: Value = letter.json();
        assert_eq!(record["reason"], "message_too_large");
        assert_eq!(
            json!([record["stage"], record["error_type"]]),
            json!(["delivery", "SizePolicyViolationError"])
        );
        let error = record["error"].as_str().unwrap();
        assert!(
            error.contains("1024") && error.contains("max_bytes of the durable"),
            "{error}"
        );
        assert_eq!(
            record["payload_base64"].as_str().map(str::len),
            Some(5120_usize.div_ceil(3) * 4),
            "whole"
        );
        stays_calm(&daemon).await;
        // A large message arrives while the daemon is idle.
        let late = rig.client.publish("src.big", vec![b'x'; 5120]).await;
        let behind = rig.client.publish("src.a", "{}").await;
        rig.drained().await;
        good.push(behind);
        large.push(late);
        rig.sink_holds(&good).await;
        assert_eq!(dead_lettered(&rig).await, large);
        let metrics = daemon.metrics().await.unwrap();
        assert!(
            metrics.sum(
                "jetsink_pull_statuses_total",
                &["class=\"message_too_large\""]
            ) >= 1.0
        );
        assert_eq!(
            metrics.sum(
                "jetsink_messages_rejected_total",
                &["reason=\"message_too_large\""]
            ),
            5.0
        );
        assert!(
            daemon.log().contains("Message Size Exceeds MaxBytes"),
            "the server's words are logged"
        );
        daemon.ready().await;
        daemon.stop().await;
        if retention != "limits" {
            assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 0);
        }
    }

    #[tokio::test]
    async fn a_message_above_the_durables_own_max_bytes_is_dead_lettered_and_the_others_flow() {
        on_both(async |kind| {
            tokio::join!(
                above_the_durables_max_bytes(kind, "limits"),
                above_the_durables_max_bytes(kind, "workqueue"),
                above_the_durables_max_bytes(kind, "interest")
            );
        })
        .await;
    }

    /// The server ends each pull after a moment. The daemon must not send the next ones without a pause.
    #[tokio::test]
    async fn a_durable_whose_pulls_may_stay_open_for_a_moment_only_is_served_without_haste() {
        for (kind, max_expires) in [
            (ServerKind::New, 1_000_000_u64),
            (ServerKind::New, 150_000_000),
            (ServerKind::Old, 5_000_000),
        ] {
            let rig = RigPlan::default()
                .durable("max_expires", max_expires)
                .on(kind)
                .start()
                .await;
            let mut daemon = rig.daemon();
            daemon.ready().await;
            stays_calm(&daemon).await;
            let expected = rig.client.publish_many("src.a", small(50)).await;
            rig.sink_holds(&expected).await;
            rig.drained().await;
            daemon.ready().await;
            let ended = daemon
                .metrics()
                .await
                .unwrap()
                .sum("jetsink_pull_statuses_total", &["expired"]);
            assert!(ended < 100.0, "{ended} pulls in {QUIET:?}");
            assert_eq!(
                daemon
                    .metrics()
                    .await
                    .unwrap()
                    .sum("jetsink_pull_statuses_total", &["bad_request"]),
                0.0
            );
            daemon.stop().await;
        }
    }

    #[tokio::test]
    async fn a_durable_with_a_smaller_pull_limit_is_served_or_named() {
        on_both(smaller_pull_limit).await;
    }

    async fn smaller_pull_limit(kind: ServerKind) {
        let rig = RigPlan::default()
            .durable("max_batch", 5)
            .on(kind)
            .start()
            .await;
        let expected = rig.client.publish_many("src.a", small(20)).await;
        let mut daemon = rig.daemon();
        eventually("everything is written, or the limit is named", async || {
            if sequences(&rig.sink()) == expected {
                return Ok(());
            }
            let said =
                daemon.log().contains("MaxRequestBatch") || daemon.log().contains("max_batch");
            let refused = daemon.ended().is_some_and(|status| !status.success());
            let not_ready = daemon
                .readiness()
                .await
                .is_ok_and(|seen| seen.body.contains("pull_refused"));
            ensure(said && (refused || not_ready), daemon.log())
        })
        .await;
        if daemon.ended().is_none() {
            stays_calm(&daemon).await;
        }
    }

    #[tokio::test]
    async fn two_daemons_on_a_durable_that_lets_one_wait_share_it_without_haste() {
        on_both(one_may_wait).await;
    }

    async fn one_may_wait(kind: ServerKind) {
        let rig = RigPlan::default()
            .durable("max_waiting", 1)
            .on(kind)
            .start()
            .await;
        let mut settings = rig.settings();
        let mut first = Daemon::start(&settings, &[]);
        first.ready().await;
        let second_sink = rig.folder().join("second");
        settings.set("sink.file.directory", second_sink.to_str().unwrap());
        let mut second = Daemon::start(&settings, &[]);
        eventually("one daemon has been told that too many wait", async || {
            let mut told = 0.0;
            for daemon in [&first, &second] {
                let metrics = daemon.metrics().await?;
                told += metrics.sum(
                    "jetsink_pull_statuses_total",
                    &["class=\"too_many_waiting\""],
                ) + metrics.sum("jetsink_missed_heartbeats_total", &[]);
            }
            ensure(told > 0.0, "no status, no missed heartbeat")
        })
        .await;
        let before = second.metrics().await.unwrap();
        stays_calm(&second).await;
        let after = second.metrics().await.unwrap();
        let told = |metrics: &jetsink_harness::Metrics| {
            metrics.sum("jetsink_pull_statuses_total", &["too_many_waiting"])
        };
        assert!(
            told(&after) - told(&before) <= 10.0,
            "pulls that are refused come a second apart or more"
        );
        rig.client.publish_many("src.a", small(50)).await;
        rig.drained().await;
        let mut found = sequences(&rig.sink());
        found.extend(sequences(&second_sink));
        found.sort_unstable();
        assert_eq!(found, (1..=50).collect::<Vec<_>>());
        // The daemon that waits is ready too: it takes over when the other one stops.
        first.ready().await;
        second.ready().await;
        first.stop().await;
        let late = rig.client.publish("src.a", "{}").await;
        eventually("the second daemon serves alone", async || {
            let found = sequences(&second_sink);
            ensure(found.contains(&late), format!("{found:?}"))
        })
        .await;
        second.stop().await;
    }
}

//! Over a distant link, nothing waits for one round trip for each dead letter.

mod timing {
    use std::time::Duration;

    use futures_util::StreamExt as _;
    use jetsink_harness::{
        DEADLINE, Daemon, Proxy, Rig, RigPlan, Settings, jetsink, oversized, small,
    };
    use serde_json::Value;
    use tokio::time::{Instant, timeout};

    const LETTERS: u16 = 600;
    /// In each direction. The tests allow each letter this time, which is half a round trip.
    const DELAY: Duration = Duration::from_millis(20);

    async fn distant(rig: &Rig, settings: &mut Settings) -> Proxy {
        let proxy = Proxy::start(rig.server.port()).await;
        proxy.slow_down(DELAY);
        settings.set("nats.servers", vec![proxy.url()]);
        proxy
    }

    async fn stored(rig: &Rig, stream: &str) -> Value {
        rig.client.stream_info(stream).await["state"]["messages"].take()
    }

    #[tokio::test]
    async fn commands_read_and_publish_many_letters_at_a_time() {
        let rig = Rig::start().await;
        let sequences = rig
            .client
            .publish_many("src.a", oversized(LETTERS.into()))
            .await;
        let mut rejecting = rig.settings_for_small();
        rejecting.set("dead_letter.include_payload", false);
        let daemon = Daemon::start(&rejecting, &[]);
        rig.drained().await;
        daemon.stop().await;

        let mut settings = rig.settings();
        let _proxy = distant(&rig, &mut settings).await;
        let file = rig.folder().join("letters.ndjson");
        let file = file.to_str().unwrap();
        let named: Vec<_> = sequences.iter().map(u64::to_string).collect();
        let mut by_sequence = vec!["dlq", "redrive", "--yes", "--through-pipeline"];
        by_sequence.extend(named.iter().map(String::as_str));
        for (words, left) in [
            (vec!["dlq", "export", "-o", file], LETTERS),
            (by_sequence, 0),
            (vec!["dlq", "import", "--yes", file], LETTERS),
            (vec!["dlq", "import", "--yes", file], LETTERS),
            (vec!["dlq", "redrive", "--all", "--yes"], 0),
        ] {
            let began = Instant::now();
            jetsink(&settings, &words).await.assert_success();
            assert!(
                began.elapsed() < DELAY * LETTERS.into(),
                "{:?}",
                &words[..3]
            );
            assert_eq!(stored(&rig, "DLQ").await, left);
        }
        rig.sink_holds(&sequences).await;
        assert_eq!(stored(&rig, "SRC").await, 2 * LETTERS);
    }

    #[tokio::test]
    async fn a_watcher_reads_many_originals_at_a_time() {
        let rig = RigPlan::default()
            .durable("deliver_subject", "push")
            .start()
            .await;
        let mut settings = Settings::parse(
            "consumer = { stream = 'SRC', durable = 'w', mode = 'watch' }\ndead_letter.subject = 'dlq.w'",
        );
        let _proxy = distant(&rig, &mut settings).await;
        rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
        jetsink(&settings, &["dlq", "init", "--stream", "DLQ"])
            .await
            .assert_success();
        let core = rig.client.core();
        let mut deliveries = core.subscribe("push").await.unwrap();
        let sequences = rig
            .client
            .publish_many("src.a", small(LETTERS.into()))
            .await;
        for _ in 0..LETTERS {
            let delivery = timeout(DEADLINE, deliveries.next()).await.unwrap().unwrap();
            core.publish(delivery.reply.unwrap(), "+TERM".into())
                .await
                .unwrap();
        }
        let began = Instant::now();
        let daemon = Daemon::start(&settings, &[]);
        rig.client.has_stored("DLQ", LETTERS.into()).await;
        assert!(began.elapsed() < DELAY * LETTERS.into());
        assert_eq!(rig.dead_letters().await, sequences);
        daemon.stop().await;
    }
}

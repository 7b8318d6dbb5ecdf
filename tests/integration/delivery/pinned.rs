//! A pinned durable (priority group, server 2.11 and later): one daemon gets everything, the others stand by, and nothing is
//! lost when the pin moves.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::wait::stays;
use jetsink_harness::{
    Daemon, Endpoint, RawClient, Record, Rig, RigPlan, ServerKind, Settings, Tmpfs, Trace, ensure,
    eventually, eventually_promptly, on_both, records, sequences, small,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::Instant;

/// `priority_timeout` of the durable: how long the pinned daemon may be silent.
const SILENCE: Duration = Duration::from_secs(3);

fn plan() -> RigPlan {
    RigPlan::redelivering()
        .durable("priority_groups", json!(["jetsink"]))
        .durable("priority_policy", "pinned_client")
        .durable("priority_timeout", 3_000_000_000_u64)
}

fn folder(rig: &Rig, name: &str) -> PathBuf {
    rig.folder().join(name)
}

fn settings(rig: &Rig, name: &str) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings
        .set("consumer.priority_group", "jetsink")
        .set("sink.file.directory", folder(rig, name).to_str().unwrap());
    settings
}

async fn daemon(rig: &Rig, name: &str) -> Daemon {
    let mut daemon = Daemon::start(&settings(rig, name), &[]);
    daemon.ready().await;
    daemon
}

async fn is_pinned(daemon: &Daemon) -> bool {
    daemon.metrics().await.unwrap().sum("jetsink_pinned", &[]) > 0.0
}

/// Publishes until the daemon has the pin. A pause can cost the pin, and only a delivery grants it.
async fn gets_the_pin(rig: &Rig, daemon: &Daemon) {
    eventually("the daemon has the pin", async || {
        rig.client.publish("src.a", "{}").await;
        rig.drained().await;
        ensure(is_pinned(daemon).await, "not pinned")
    })
    .await;
}

/// Checks that every message is settled and stored, and that no directory has a message twice. Returns how many are in both
/// directories.
async fn all_once(rig: &Rig, expected: &[u64]) -> usize {
    rig.drained().await;
    let (a, b) = (sequences(&folder(rig, "a")), sequences(&folder(rig, "b")));
    for own in [&a, &b] {
        assert_eq!(
            own.iter().collect::<BTreeSet<_>>().len(),
            own.len(),
            "one directory holds each once"
        );
    }
    let union: BTreeSet<u64> = a.iter().chain(&b).copied().collect();
    assert_eq!(
        union.into_iter().collect::<Vec<_>>(),
        expected,
        "none is lost"
    );
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    a.len() + b.len() - expected.len()
}

/// Publishes a few messages. Returns how long it took until they were in this directory.
async fn flow_into(rig: &Rig, directory: &Path, expected: &mut Vec<u64>) -> Duration {
    let more = rig.client.publish_many("src.a", small(20)).await;
    let began = Instant::now();
    eventually("the directory has the new messages", async || {
        let found = sequences(directory);
        ensure(
            more.iter().all(|sequence| found.contains(sequence)),
            format!("{}", found.len()),
        )
    })
    .await;
    expected.extend(more);
    began.elapsed()
}

#[tokio::test]
async fn one_that_cannot_reach_the_server_does_not_call_itself_pinned_for_ever() {
    let mut rig = plan().start().await;
    let mut expected = rig.client.publish_many("src.a", small(20)).await;
    let mut active = daemon(&rig, "a").await;
    gets_the_pin(&rig, &active).await;
    rig.server.stop().await;
    eventually_promptly("the daemon reports no pin", async || {
        ensure(!is_pinned(&active).await, "pinned")
    })
    .await;
    rig.server.restart().await;
    flow_into(&rig, &folder(&rig, "a"), &mut expected).await;
    gets_the_pin(&rig, &active).await;
    active.ready().await;
    active.stop().await;
}

/// A durable that takes the pin away after three seconds of silence, and a daemon whose system calls strace delays by the rule
/// `calls`.
async fn rig_with_a_slow_daemon(calls: &str) -> (Rig, Trace, Daemon) {
    let rig = plan().start().await;
    let mut settings = settings(&rig, "a");
    settings
        .set("consumer.expires", "5s")
        .set("delivery.batch_size", 5)
        .set("delivery.max_in_flight_batches", 2);
    let trace = Trace::injecting(calls);
    let mut daemon = Daemon::start_under(trace.launcher(), &settings, &[]);
    daemon.ready().await;
    (rig, trace, daemon)
}

#[tokio::test]
async fn one_that_holds_lets_the_pin_go() {
    let rig = plan()
        .durable("priority_timeout", 1_000_000_000_u64)
        .start()
        .await;
    let mount = Tmpfs::mount("1m");
    let mut settings = settings(&rig, "a");
    settings.set(
        "sink.file.directory",
        mount.path().join("sink").to_str().unwrap(),
    );
    let mut holding = Daemon::start(&settings, &[]);
    holding.ready().await;
    gets_the_pin(&rig, &holding).await;
    let _ballast = mount.fill();
    // Large messages: the last page of a file still has room for small ones, even on a full disk.
    let large = (0..5)
        .map(|_| format!("{{\"pad\":\"{}\"}}", "x".repeat(8000)).into_bytes())
        .collect();
    let mut expected = rig.client.publish_many("src.a", large).await;
    eventually("the daemon with the full disk is not ready", async || {
        let readiness = holding.readiness().await?;
        ensure(!readiness.ready, "ready")
    })
    .await;
    let standby = daemon(&rig, "b").await;
    let taken_over = flow_into(&rig, &folder(&rig, "b"), &mut expected).await;
    rig.drained().await;
    println!("taken over after {taken_over:?}");
    assert_eq!(sequences(&folder(&rig, "b")).len(), expected.len());
    gets_the_pin(&rig, &standby).await;
    eventually(
        "the daemon with the full disk knows that it has lost the pin",
        async || ensure(!is_pinned(&holding).await, "pinned"),
    )
    .await;
    standby.stop().await;
}

#[tokio::test]
async fn an_operator_can_move_the_pin_and_nothing_is_lost() {
    let rig = plan().start().await;
    let mut expected = Vec::new();
    let (a, b) = (daemon(&rig, "a").await, daemon(&rig, "b").await);
    for _ in 0..6 {
        expected.extend(rig.client.publish_many("src.a", small(50)).await);
        rig.client
            .api("CONSUMER.UNPIN.SRC.w", &json!({ "group": "jetsink" }))
            .await;
        rig.drained().await;
    }
    let twice = all_once(&rig, &expected).await;
    println!("{twice} in both directories");
    // Only a delivery grants the pin, and a daemon learns of its loss at its next pull.
    eventually("exactly one daemon has the pin", async || {
        rig.client.publish("src.a", "{}").await;
        rig.drained().await;
        let pins = (is_pinned(&a).await, is_pinned(&b).await);
        ensure(pins.0 != pins.1, format!("{pins:?}"))
    })
    .await;
    a.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn a_publishers_pin_id_is_data_and_does_not_disturb() {
    let rig = plan().start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    for _ in 0..20 {
        raw.publish_with_block("src.a", b"NATS/1.0\r\nNats-Pin-Id: forged\r\n\r\n", b"{}")
            .await;
    }
    let daemon = daemon(&rig, "a").await;
    rig.drained().await;
    daemon.stop().await;
    let directory = folder(&rig, "a");
    assert_eq!(sequences(&directory), (1..=20).collect::<Vec<_>>());
    let text: String = fs::read_dir(&directory)
        .unwrap()
        .filter_map(|entry| fs::read_to_string(entry.unwrap().path()).ok())
        .collect();
    assert_eq!(
        text.matches("forged").count(),
        20,
        "the publisher's header is kept"
    );
    assert_eq!(
        text.matches("Nats-Pin-Id").count(),
        20,
        "the server's own header is not in the records"
    );
}

async fn refusal(rig: &Rig, settings: &Settings) -> String {
    let text = Daemon::start(settings, &[]).refuses().await;
    assert_eq!(rig.client.stream_info("DLQ").await["state"]["messages"], 0);
    text
}

#[tokio::test]
async fn groups_that_do_not_fit_are_refused_with_the_remedy() {
    let pinned = plan().start().await;
    let mut without = settings(&pinned, "a");
    without.unset("consumer.priority_group");
    let text = refusal(&pinned, &without).await;
    assert!(
        text.contains("set consumer.priority_group = \\\"jetsink\\\"")
            || text.contains("set consumer.priority_group = \"jetsink\""),
        "{text}"
    );
    let mut other = settings(&pinned, "a");
    other.set("consumer.priority_group", "others");
    let text = refusal(&pinned, &other).await;
    assert!(
        text.contains("priority_group") && text.contains("others"),
        "{text}"
    );
    let plain = RigPlan::unlimited_deliveries().start().await;
    let text = refusal(&plain, &settings(&plain, "a")).await;
    assert!(text.contains("the durable has none"), "{text}");
    let overflow = RigPlan::unlimited_deliveries()
        .durable("priority_groups", json!(["jetsink"]))
        .durable("priority_policy", "overflow")
        .start()
        .await;
    let text = refusal(&overflow, &settings(&overflow, "a")).await;
    assert!(text.contains("only pinned_client is supported"), "{text}");
}

#[tokio::test]
async fn a_durable_is_created_with_its_group_where_the_server_knows_groups() {
    on_both(async |kind| {
        let rig = RigPlan::unlimited_deliveries().on(kind).start().await;
        rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
        let mut settings = settings(&rig, "a");
        settings
            .set("consumer.mode", "create_if_missing")
            .set("consumer.priority_timeout", "10s");
        if kind == ServerKind::Old {
            let text = refusal(&rig, &settings).await;
            assert!(text.contains("2.11"), "{text}");
            return;
        }
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        let config = rig.client.consumer_info("SRC", "w").await["config"].clone();
        assert_eq!(config["priority_groups"], json!(["jetsink"]));
        assert_eq!(
            (&config["priority_policy"], &config["priority_timeout"]),
            (&json!("pinned_client"), &json!(10_000_000_000_u64))
        );
        daemon.stop().await;
    })
    .await;
}

#[tokio::test]
async fn a_standby_waits_for_the_messages_of_a_dead_daemon_and_stores_them_first() {
    let rig = plan()
        .durable("priority_timeout", 6_000_000_000_u64)
        .durable("ack_wait", 12_000_000_000_u64)
        .start()
        .await;
    rig.client.publish_many("src.a", small(20)).await;
    let mut active = daemon(&rig, "a").await;
    rig.drained().await;
    let mut standby = daemon(&rig, "b").await;
    // A frozen daemon still gets deliveries, as long as one of its pulls is open.
    let mut expected = Vec::new();
    while rig.client.consumer_info("SRC", "w").await["num_ack_pending"] == 0 {
        active.signal(Signal::CONT);
        flow_into(&rig, &folder(&rig, "a"), &mut Vec::new()).await;
        rig.drained().await;
        active.signal(Signal::STOP);
        expected = rig.client.publish_many("src.a", small(50)).await;
    }
    active.kill();
    expected.extend(rig.client.publish_many("src.a", small(50)).await);

    standby.not_ready_because("catching_up").await;
    standby.logs("caught up").await;
    rig.drained().await;
    standby.ready().await;
    standby.stop().await;
    let stored = records(&folder(&rig, "b"));
    let stored: Vec<_> = stored.iter().map(Record::sequence).collect();
    assert!(stored.is_sorted(), "{stored:?}");
    assert_eq!(stored.last(), expected.last());
    all_once(&rig, &Vec::from_iter(1..=stored[stored.len() - 1])).await;
}

#[tokio::test]
async fn a_graceful_stop_gives_up_its_own_pin_and_no_other() {
    let rig = plan()
        .durable("priority_timeout", 3_600_000_000_000_u64)
        .start()
        .await;
    let pin = async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        info["priority_groups"][0]["pinned_client_id"].clone()
    };
    let mut expected = Vec::new();
    let first = daemon(&rig, "a").await;
    flow_into(&rig, &folder(&rig, "a"), &mut expected).await;
    let mut second = daemon(&rig, "b").await;
    first.stop().await;
    flow_into(&rig, &folder(&rig, "b"), &mut expected).await;
    rig.drained().await;

    // The second daemon does not notice that its pin moves, and is stopped before it pulls again.
    second.signal(Signal::STOP);
    rig.client.has_no_open_pull("SRC", "w").await;
    let group = json!({ "group": "jetsink" });
    rig.client.api("CONSUMER.UNPIN.SRC.w", &group).await;
    let third = daemon(&rig, "a").await;
    flow_into(&rig, &folder(&rig, "a"), &mut expected).await;
    let of_third = pin().await;
    assert!(of_third.is_string());
    second.signal(Signal::TERM);
    second.signal(Signal::CONT);
    assert_eq!(second.exit_code().await, Some(0));
    assert_eq!(pin().await, of_third);

    third.stop().await;
    assert_eq!(pin().await, Value::Null);
    assert_eq!(all_once(&rig, &expected).await, 0);
}

/// A strict daemon that posts each message to `url`.
fn posting_to(rig: &Rig, url: &str) -> Settings {
    let mut settings = settings(rig, "unused");
    settings
        .unset("sink.file")
        .set("sink.type", "http")
        .set("sink.http.url", url)
        .set("delivery.strict", true);
    settings
}

#[tokio::test]
async fn a_daemon_that_was_frozen_sends_no_old_message_after_newer_ones() {
    let rig = plan().start().await;
    let endpoint = Endpoint::start();
    endpoint.slow_down(Duration::from_millis(100));
    let requests_of = |name: &str| {
        let accepted = endpoint.accepted();
        let own = accepted
            .iter()
            .filter(|request| request.target.ends_with(name));
        own.count()
    };
    let start = |name: &str| {
        let url = format!("{}/{name}", endpoint.url());
        Daemon::start(&posting_to(&rig, &url), &[])
    };
    rig.client.publish_many("src.a", small(150)).await;
    let frozen = start("a");
    eventually_promptly("the daemon has unsent messages", async || {
        let in_memory = frozen.metrics().await?.sum("jetsink_in_hand_messages", &[]);
        ensure(in_memory >= 30.0, in_memory.to_string())
    })
    .await;
    frozen.signal(Signal::STOP);
    endpoint.slow_down(Duration::ZERO);
    let standby = start("b");
    rig.drained().await;
    let before = requests_of("a");

    frozen.signal(Signal::CONT);
    frozen.logs("drops the unsent messages").await;
    standby.stop().await;
    rig.client.publish("src.a", "{}").await;
    rig.drained().await;
    frozen.stop().await;
    // One request can have been on its way to the socket.
    let since = requests_of("a") - before;
    assert!((1..=2).contains(&since), "{since} requests");
}

mod timing {
    use super::*;

    #[tokio::test]
    async fn one_gets_everything_and_the_other_takes_over_when_it_is_killed() {
        let rig = plan().start().await;
        let mut expected = rig.client.publish_many("src.a", small(100)).await;
        let mut active = daemon(&rig, "a").await;
        rig.drained().await;
        let mut standby = daemon(&rig, "b").await;
        for _ in 0..10 {
            flow_into(&rig, &folder(&rig, "a"), &mut expected).await;
        }
        assert!(is_pinned(&active).await && !is_pinned(&standby).await);
        assert!(
            standby.readiness().await.unwrap().ready,
            "the standby daemon is ready"
        );
        assert_eq!(
            sequences(&folder(&rig, "b")),
            [0_u64; 0],
            "the standby daemon gets no message"
        );
        let in_flight = rig.client.publish_many("src.a", small(200)).await;
        active.kill();
        expected.extend(in_flight);
        let taken_over = flow_into(&rig, &folder(&rig, "b"), &mut expected).await;
        let twice = all_once(&rig, &expected).await;
        println!(
            "taken over after {taken_over:?}; {twice} of 200 that were in flight are in both directories"
        );
        assert!(taken_over < SILENCE + Duration::from_secs(5));
        assert!(is_pinned(&standby).await);
        // The killed daemon is started again. Now it stands by.
        let active = daemon(&rig, "a").await;
        for _ in 0..3 {
            flow_into(&rig, &folder(&rig, "b"), &mut expected).await;
        }
        assert!(!is_pinned(&active).await);
        active.stop().await;
        standby.stop().await;
        all_once(&rig, &expected).await;
    }

    #[tokio::test]
    async fn a_lone_daemon_does_not_take_the_renewal_of_its_pin_for_another_daemon() {
        // The pulls that renew the pin follow each other without a pause.
        let plan = plan()
            .durable("priority_timeout", 300_000_000_u64)
            .durable("ack_wait", 1_000_000_000_u64);
        let rig = plan.start().await;
        let endpoint = Endpoint::start();
        endpoint.answer(|_| StatusCode::SERVICE_UNAVAILABLE.into_response());
        let mut daemon = Daemon::start(&posting_to(&rig, &endpoint.url()), &[]);
        daemon.ready().await;
        rig.client.publish_many("src.a", small(5)).await;
        stays(
            Duration::from_secs(5),
            "it keeps its messages",
            async || {
                let log = daemon.log();
                ensure(!log.contains("gives them back"), log)
            },
        )
        .await;
        endpoint.answer(|_| StatusCode::NO_CONTENT.into_response());
        rig.drained().await;
        daemon.stop().await;
    }

    #[tokio::test]
    async fn one_that_stands_still_loses_the_pin_and_wakes_as_the_one_that_stands_by() {
        let rig = plan().start().await;
        let mut expected = rig.client.publish_many("src.a", small(20)).await;
        let paused = daemon(&rig, "a").await;
        rig.drained().await;
        let other = daemon(&rig, "b").await;
        flow_into(&rig, &folder(&rig, "a"), &mut expected).await;
        paused.signal(Signal::STOP);
        expected.extend(rig.client.publish_many("src.a", small(50)).await);
        let taken_over = flow_into(&rig, &folder(&rig, "b"), &mut expected).await;
        rig.drained().await;
        paused.signal(Signal::CONT);
        for _ in 0..5 {
            flow_into(&rig, &folder(&rig, "b"), &mut expected).await;
        }
        let twice = all_once(&rig, &expected).await;
        println!("taken over after {taken_over:?}; {twice} in both directories");
        eventually("the paused daemon knows that it stands by", async || {
            ensure(!is_pinned(&paused).await, "pinned")
        })
        .await;
        assert!(is_pinned(&other).await);
        paused.stop().await;
        other.stop().await;
    }

    #[tokio::test]
    async fn writes_and_pulls_that_outlast_the_timeout_keep_the_pin() {
        let (rig, _trace, active) = rig_with_a_slow_daemon("fdatasync:delay_exit=4500000").await;
        let mut expected = rig.client.publish_many("src.a", small(1)).await;
        rig.drained().await;
        let standby = daemon(&rig, "b").await;
        expected.extend(rig.client.publish_many("src.a", small(12)).await);
        // The slow sink keeps jetsink from pulling for longer than `priority_timeout`. jetsink keeps the pin, and each
        // message is delivered once.
        let mut pins = BTreeSet::new();
        eventually("everything is stored", async || {
            let info = rig.client.consumer_info("SRC", "w").await;
            pins.insert(info["priority_groups"][0]["pinned_client_id"].to_string());
            ensure(info["ack_floor"]["stream_seq"] == 13, info.to_string())
        })
        .await;
        // While a pull waits for five seconds, the daemon is silent too.
        let last = rig.client.publish_many("src.a", small(1)).await;
        expected.extend(last);
        assert_eq!(all_once(&rig, &expected).await, 0);
        assert_eq!(
            sequences(&folder(&rig, "b")),
            [0_u64; 0],
            "the standby daemon stores nothing"
        );
        assert_eq!(pins.len(), 1, "{pins:?}");
        assert_eq!(
            rig.client.consumer_info("SRC", "w").await["delivered"]["consumer_seq"],
            14
        );
        assert!(is_pinned(&active).await && !is_pinned(&standby).await);
        active.stop().await;
        standby.stop().await;
    }
}

//! The stream of advisories: forged advisories, sequences that are used again, a stream that is deleted and created
//! again, and permissions.

use std::fs;

use jetsink_harness::{Daemon, RawClient, Rig, RigPlan, dlq, ensure, eventually, on_both};
use serde_json::{Value, json};

use crate::dead_letters::max_deliver::{
    DURABLE, EXHAUSTED, TERMINATED, advisories_done, answer, exhaust, lengthen_advisory_ack_wait,
    make_advisories, take,
};

fn forged(sequence: u64) -> Value {
    json!({ "type": "io.nats.jetstream.advisory.v1.max_deliver", "id": "x", "timestamp": "2026-11-30T22:37:18.187951344Z",
        "stream": "SRC", "consumer": "w", "stream_seq": sequence, "deliveries": 4 })
}

async fn outcomes(daemon: &Daemon, outcome: &str) -> f64 {
    let metrics = daemon.metrics().await.unwrap();
    metrics.sum(
        "jetsink_advisories_total",
        &[&format!("outcome=\"{outcome}\"")],
    )
}

async fn is_bound(daemon: &Daemon, bound: f64) {
    eventually(
        "jetsink_advisory_stream_bound has the expected value",
        async || {
            let now = daemon
                .metrics()
                .await?
                .sum("jetsink_advisory_stream_bound", &[]);
            ensure(now == bound, now.to_string())
        },
    )
    .await;
}

#[tokio::test]
async fn forged_advisories_stop_nothing_and_take_no_good_message_along() {
    let rig = Rig::start().await;
    make_advisories(&rig).await;
    let mut daemon = rig.daemon();
    let mut good = rig
        .client
        .publish_many("src.a", vec![b"{}".to_vec(); 5])
        .await;
    rig.sink_holds(&good).await;
    rig.drained().await;
    is_bound(&daemon, 1.0).await;
    let forge = async |subject: &str, body: String| rig.client.publish(subject, body).await;
    let malformed = ["", "{", "[]", "null", "\u{0}", "{\"stream_seq\":1e999}"].map(str::to_owned);
    let wrong = [
        ("stream", json!("OTHER")),
        ("consumer", json!("x")),
        ("type", json!(7)),
        ("stream_seq", json!(0)),
    ];
    let wrong = wrong.map(|(field, value)| {
        let mut body = forged(1);
        body[field] = value;
        body.to_string()
    });
    let mut count = 0;
    for body in malformed.into_iter().chain(wrong) {
        forge(EXHAUSTED, body).await;
        count += 1;
    }
    forge(TERMINATED, forged(1).to_string()).await;
    // Header blocks that async-nats cannot read.
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block(EXHAUSTED, b"NATS/1.0\r\nX: \xff\xfe\r\n\r\n", b"{}")
        .await;
    raw.publish_with_block(EXHAUSTED, b"NATS/1.0\r\nno colon\r\n\r\n", b"{}")
        .await;
    count += 3;
    advisories_done(&rig).await;
    eventually("every malformed advisory is counted", async || {
        let malformed = outcomes(&daemon, "malformed").await;
        ensure(malformed >= f64::from(count), malformed.to_string())
    })
    .await;
    assert_eq!(outcomes(&daemon, "not_believed").await, 0.0);
    // The durable has never delivered these sequences. A redelivered advisory counts again.
    for sequence in [1000, u64::MAX] {
        let before = outcomes(&daemon, "not_believed").await;
        forge(EXHAUSTED, forged(sequence).to_string()).await;
        advisories_done(&rig).await;
        eventually("the forged advisory is counted", async || {
            let now = outcomes(&daemon, "not_believed").await;
            ensure(now > before, now.to_string())
        })
        .await;
    }
    daemon.ready().await;
    assert!(daemon.log().contains("who may publish to $JS.EVENT.>"));
    good.extend(
        rig.client
            .publish_many("src.a", vec![b"{}".to_vec(); 5])
            .await,
    );
    rig.sink_holds(&good).await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
}

#[tokio::test]
async fn a_forged_advisory_about_a_message_in_hand_or_settled_leads_to_nothing() {
    let rig = Rig::start().await;
    make_advisories(&rig).await;
    let mut settings = rig.settings();
    // The batch waits for more messages, so the message stays in memory.
    settings.linger("1m").set("delivery.batch_size", 2);
    let daemon = Daemon::start(&settings, &[]);
    is_bound(&daemon, 1.0).await;
    let sequence = rig.client.publish("src.a", "{}").await;
    eventually("the message is in memory", async || {
        let held = daemon.metrics().await?.sum("jetsink_in_hand_messages", &[]);
        ensure(held == 1.0, held.to_string())
    })
    .await;
    rig.client
        .publish(EXHAUSTED, forged(sequence).to_string())
        .await;
    eventually(
        "jetsink waits for the outcome of the message in memory",
        async || {
            let metrics = daemon.metrics().await?;
            let copies = metrics.sum("jetsink_second_deliveries_total", &[]);
            ensure(copies == 1.0, copies.to_string())
        },
    )
    .await;
    // A second message completes the batch.
    let second = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[sequence, second]).await;
    advisories_done(&rig).await;
    // Now this daemon has settled the message. An advisory that is redelivered counts again.
    let before = outcomes(&daemon, "settled").await;
    rig.client
        .publish(EXHAUSTED, forged(sequence).to_string())
        .await;
    advisories_done(&rig).await;
    assert!(outcomes(&daemon, "settled").await > before);
    daemon.stop().await;
    // Now an earlier daemon has settled the message, and the sink remembers it.
    rig.client
        .publish(EXHAUSTED, forged(sequence).to_string())
        .await;
    let daemon = rig.daemon();
    advisories_done(&rig).await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    rig.sink_holds(&[sequence, second]).await;
    daemon.stop().await;
}

#[tokio::test]
async fn an_overwritten_value_is_no_loss_until_the_stream_gets_another_limit() {
    let plan = RigPlan::unlimited_deliveries().source("max_msgs_per_subject", 1);
    let rig = plan.start().await;
    make_advisories(&rig).await;
    // Two values stay unsettled, as after a kill.
    for key in ["src.overwritten", "src.expired"] {
        rig.client.publish(key, "{}").await;
        take(&rig).await;
    }
    let newer = rig.client.publish("src.overwritten", "{}").await;
    let mut daemon = Daemon::start(&rig.settings_with_usual_limits(), &[]);
    daemon.logs("keys_overwritten").await;
    advisories_done(&rig).await;
    rig.sink_holds(&[newer]).await;
    assert!(outcomes(&daemon, "keys_overwritten").await >= 1.0);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);

    let mut config = rig.client.stream_info("SRC").await["config"].take();
    config["max_msgs"] = 1.into();
    rig.client.update_stream(&config).await;
    daemon.warns("messages_lost", "1 message").await;
    assert_eq!(rig.dead_letters().await, [2]);
    let (_, status) = daemon.status(&[]).await;
    assert!(
        status.contains("--reason message_lost") && !status.contains("max_deliver = -1"),
        "{status}"
    );
    daemon.stop().await;
}

#[tokio::test]
async fn an_advisory_of_an_earlier_stream_is_a_loss_and_never_the_new_messages_letter() {
    let plan = RigPlan::redelivering().durable("max_deliver", 1);
    let rig = plan.clone().start().await;
    make_advisories(&rig).await;
    rig.client.publish("src.a", "old").await;
    take(&rig).await;
    eventually("the server gives up", async || {
        let stored = rig.client.stream_info("ADV").await["state"]["messages"].clone();
        ensure(stored == 1, stored.to_string())
    })
    .await;
    rig.client.api("STREAM.DELETE.SRC", &Value::Null).await;
    rig.client.create_stream(&plan.source).await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    let new = rig.client.publish("src.a", "new").await;
    assert_eq!(new, 1, "the sequence is used again");
    let daemon = rig.daemon();
    rig.sink_holds(&[1]).await;
    advisories_done(&rig).await;
    rig.drained().await;
    let letters = rig.client.messages("DLQ").await;
    assert_eq!(letters.len(), 1);
    assert_eq!(letters[0].json()["reason"], "message_lost");
    daemon.stop().await;
}

#[tokio::test]
async fn an_advisory_of_an_earlier_durable_leads_to_nothing_where_the_new_one_delivers_the_message()
{
    let plan = RigPlan::redelivering()
        .source("retention", "workqueue")
        .durable("max_deliver", 1);
    let rig = plan.clone().start().await;
    make_advisories(&rig).await;
    rig.client.publish("src.a", "{}").await;
    take(&rig).await;
    eventually("the server gives up", async || {
        let stored = rig.client.stream_info("ADV").await["state"]["messages"].clone();
        ensure(stored == 1, stored.to_string())
    })
    .await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    rig.client.create_consumer("SRC", &plan.durable).await;
    let daemon = rig.daemon();
    rig.sink_holds(&[1]).await;
    advisories_done(&rig).await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
}

#[tokio::test]
async fn the_advisory_stream_may_go_and_come_back_while_the_daemon_runs() {
    let rig = RigPlan::default().durable("max_deliver", 1).start().await;
    make_advisories(&rig).await;
    let mut daemon = rig.daemon();
    is_bound(&daemon, 1.0).await;
    rig.client.api("STREAM.DELETE.ADV", &Value::Null).await;
    is_bound(&daemon, 0.0).await;
    daemon.ready().await;
    let good = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[good]).await;
    make_advisories(&rig).await;
    is_bound(&daemon, 1.0).await;
    // Another client terminates the message while the daemon does not read advisories.
    daemon.stop().await;
    let sequence = rig.client.publish("src.a", "{}").await;
    let reply = take(&rig).await;
    daemon = rig.daemon();
    is_bound(&daemon, 1.0).await;
    answer(&rig, &reply, "+TERM").await;
    eventually("the dead letter is stored", async || {
        let found = rig.dead_letters().await;
        ensure(found == [sequence], format!("{found:?}"))
    })
    .await;
    // The durable of the advisory stream is deleted, and made again.
    rig.client
        .api(&format!("CONSUMER.DELETE.ADV.{DURABLE}"), &Value::Null)
        .await;
    is_bound(&daemon, 0.0).await;
    daemon.ready().await;
    rig.client.api("STREAM.DELETE.ADV", &Value::Null).await;
    make_advisories(&rig).await;
    is_bound(&daemon, 1.0).await;
    daemon.stop().await;
}

#[tokio::test]
async fn without_the_stream_a_finite_limit_is_a_warning_and_no_limit_is_none() {
    for (limit, level) in [(4, "WARN"), (-1, "INFO")] {
        let rig = RigPlan::default()
            .durable("max_deliver", limit)
            .start()
            .await;
        let mut daemon = rig.daemon();
        daemon.ready().await;
        let line = eventually("the log has the expected line", async || {
            let log = daemon.log();
            let line = log
                .lines()
                .find(|line| line.contains("jetsink dlq init -c FILE"))
                .map(str::to_owned);
            line.ok_or(log)
        })
        .await;
        assert!(line.contains(level), "{line}");
        daemon.stop().await;
    }
}

#[tokio::test]
async fn dlq_init_makes_what_the_daemon_finds() {
    let rig = RigPlan::default()
        .source("retention", "workqueue")
        .durable("max_deliver", 2)
        .start()
        .await;
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    let file = rig.folder().join("jetsink.toml");
    fs::write(&file, rig.settings().text()).unwrap();
    let words = ["init", "-c", file.to_str().unwrap()];
    let made = dlq(&rig.server, &words).await.assert_success().text();
    assert!(
        made.contains("created stream DLQ for")
            && made.contains("created stream advisories-SRC-w for"),
        "{made}"
    );
    assert!(
        made.contains("created the advisory reader for durable w of SRC"),
        "{made}"
    );
    let again = dlq(&rig.server, &words).await.assert_success().text();
    assert!(
        again.contains("exists and captures")
            && again.contains("reader for durable w of SRC exists"),
        "{again}"
    );
    // A second pipeline on the same dead-letter stream.
    let second = rig.folder().join("second.toml");
    fs::write(&second, rig.settings().set("consumer.durable", "x").text()).unwrap();
    let words = ["init", "-c", second.to_str().unwrap()];
    let made = dlq(&rig.server, &words).await.assert_success().text();
    assert!(
        made.contains("created the advisory reader for durable x of SRC"),
        "{made}"
    );
    for (stream, reader) in [
        ("advisories-SRC-w", "jetsink-SRC-w"),
        ("advisories-SRC-x", "jetsink-SRC-x"),
    ] {
        assert_eq!(
            rig.client.consumer_info(stream, reader).await["name"],
            reader
        );
    }
    dlq(&rig.server, &words).await.assert_success();
    rig.client.publish("src.a", "{}").await;
    exhaust(&rig, 2).await;
    let daemon = rig.daemon();
    eventually("the dead letter is stored", async || {
        let found = rig.dead_letters().await;
        ensure(found == [1], format!("{found:?}"))
    })
    .await;
    daemon.stop().await;
}

#[tokio::test]
async fn the_daemon_makes_the_durable_where_it_may_make_durables() {
    let rig = RigPlan::redelivering()
        .durable("max_deliver", 1)
        .start()
        .await;
    make_advisories(&rig).await;
    rig.client
        .api(&format!("CONSUMER.DELETE.ADV.{DURABLE}"), &Value::Null)
        .await;
    let mut settings = rig.settings();
    settings.set("consumer.mode", "bind");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    is_bound(&daemon, 0.0).await;
    daemon.stop().await;
    rig.client.publish("src.a", "{}").await;
    take(&rig).await;
    settings.set("consumer.mode", "create_if_missing");
    let daemon = Daemon::start(&settings, &[]);
    is_bound(&daemon, 1.0).await;
    eventually("the dead letter is stored", async || {
        let found = rig.dead_letters().await;
        ensure(found == [1], format!("{found:?}"))
    })
    .await;
    daemon.stop().await;
}

const USERS: &str = r#"
authorization {
    users: [
        { user: admin, password: secret-of-admin }
        { user: daemon, password: secret-of-daemon, permissions: { publish: { deny: ["$JS.API.*.*.ADV.>", "$JS.API.*.*.*.ADV.>",
            "$JS.API.*.ADV", "$JS.ACK.ADV.>"] } } }
    ]
}"#;

#[tokio::test]
async fn without_permissions_it_warns_and_goes_on() {
    let mut plan = RigPlan::default().server(USERS);
    plan.login = Some(("admin", "secret-of-admin"));
    let rig = plan.start().await;
    make_advisories(&rig).await;
    let password = rig.folder().join("password");
    fs::write(&password, "secret-of-daemon\n").unwrap();
    let mut settings = rig.settings();
    settings
        .set("nats.user", "daemon")
        .set("nats.password_file", password.to_str().unwrap());
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    eventually("the log has the expected line", async || {
        let log = daemon.log();
        let line = log
            .lines()
            .find(|line| line.contains("advisories cannot be read now"))
            .map(str::to_owned);
        line.ok_or(log)
    })
    .await;
    let sequence = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[sequence]).await;
    let seen = daemon.readiness().await.unwrap();
    assert!(seen.ready, "{seen:?}");
    daemon.stop().await;
}

/// The stream removes a message while jetsink has it in memory. The server reports it as terminated, but the sink gets
/// it.
#[tokio::test]
async fn a_message_that_is_removed_while_it_is_in_hand_is_not_lost() {
    let rig = Rig::start().await;
    make_advisories(&rig).await;
    lengthen_advisory_ack_wait(&rig).await;
    let mut settings = rig.settings();
    settings.linger("1m").set("delivery.batch_size", 2);
    let daemon = Daemon::start(&settings, &[]);
    is_bound(&daemon, 1.0).await;
    let sequence = rig.client.publish("src.a", "{}").await;
    eventually("the message is in memory", async || {
        let held = daemon.metrics().await?.sum("jetsink_in_hand_messages", &[]);
        ensure(held == 1.0, held.to_string())
    })
    .await;
    rig.client.delete_many("SRC", &[sequence]).await;
    eventually("jetsink postpones the advisory", async || {
        let postponed = outcomes(&daemon, "postponed").await;
        ensure(postponed >= 1.0, postponed.to_string())
    })
    .await;
    // A second message completes the batch.
    let second = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[sequence, second]).await;
    advisories_done(&rig).await;
    assert_eq!(outcomes(&daemon, "settled").await, 1.0);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
}

/// An earlier daemon has stored the message, and the stream no longer has it. While the directory of the sink is away, jetsink
/// cannot know that, and must not record a loss.
#[tokio::test]
async fn a_sink_that_cannot_say_whether_it_has_a_message_makes_no_loss() {
    let rig = Rig::start().await;
    make_advisories(&rig).await;
    lengthen_advisory_ack_wait(&rig).await;
    let daemon = rig.daemon();
    let sequence = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[sequence]).await;
    rig.drained().await;
    daemon.stop().await;
    rig.client.delete_many("SRC", &[sequence]).await;
    let daemon = rig.daemon();
    is_bound(&daemon, 1.0).await;
    let away = rig.folder().join("away");
    fs::rename(rig.sink(), &away).unwrap();
    rig.client
        .publish(EXHAUSTED, forged(sequence).to_string())
        .await;
    eventually("jetsink postpones the advisory twice", async || {
        let postponed = outcomes(&daemon, "postponed").await;
        ensure(postponed >= 2.0, postponed.to_string())
    })
    .await;
    fs::rename(&away, rig.sink()).unwrap();
    advisories_done(&rig).await;
    assert_eq!(outcomes(&daemon, "settled").await, 1.0);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    daemon.stop().await;
}

/// The earlier durable gave up on a message, and the new one begins after it. The message gets a dead letter, and
/// nothing is settled.
#[tokio::test]
async fn exhausted_message_of_a_recreated_durable_is_dead_lettered() {
    let plan = RigPlan::redelivering().durable("max_deliver", 1);
    let rig = plan.clone().start().await;
    make_advisories(&rig).await;
    rig.client.publish("src.a", "{}").await;
    take(&rig).await;
    eventually("the server gives up", async || {
        let stored = rig.client.stream_info("ADV").await["state"]["messages"].clone();
        ensure(stored == 1, stored.to_string())
    })
    .await;
    rig.client.api("CONSUMER.DELETE.SRC.w", &Value::Null).await;
    rig.client
        .create_consumer("SRC", &plan.durable("deliver_policy", "new").durable)
        .await;
    let daemon = rig.daemon();
    eventually("the dead letter is stored", async || {
        let found = rig.dead_letters().await;
        ensure(found == [1], format!("{found:?}"))
    })
    .await;
    advisories_done(&rig).await;
    let good = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[good]).await;
    daemon.stop().await;
}

/// `max_deliver` is lowered below the deliveries of some messages, and the server sends no advisory. On a work queue
/// jetsink still counts them and publishes their dead letters.
#[tokio::test]
async fn a_lowered_limit_is_found_on_a_work_queue_where_the_server_is_silent() {
    on_both(async |kind| {
        let rig = RigPlan::default()
            .source("retention", "workqueue")
            .on(kind)
            .start()
            .await;
        let sequence = rig.client.publish("src.a", "{}").await;
        exhaust(&rig, 2).await;
        let plan = RigPlan::default().durable("max_deliver", 1);
        rig.client.create_consumer("SRC", &plan.durable).await;
        let mut settings = rig.settings();
        settings.set("delivery.watch_interval", "1s");
        let mut daemon = Daemon::start(&settings, &[]);
        let good = rig.client.publish("src.a", "{}").await;
        eventually("the dead letter is stored", async || {
            let found = rig.dead_letters().await;
            ensure(found == [sequence], format!("{found:?}"))
        })
        .await;
        rig.sink_holds(&[good]).await;
        rig.drained().await;
        daemon.ready().await;
        daemon.stop().await;
        assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 0);
    })
    .await;
}

#[tokio::test]
async fn a_lookup_of_the_stream_that_times_out_is_soon_repeated() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings.set("nats.ping_interval", "1m");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.server.pause();
    daemon.logs("cannot find out which stream captures").await;
    rig.server.resume();
    make_advisories(&rig).await;
    is_bound(&daemon, 1.0).await;
    daemon.stop().await;
}

//! jetsink learns from advisories which messages the server gave up on and which ones another client terminated, and
//! publishes their dead letters.

use std::time::Duration;

use futures_util::StreamExt as _;
use jetsink_harness::{
    DEADLINE, Daemon, Rig, RigPlan, ServerKind, Settings, Stored, ensure, eventually,
    eventually_promptly, holds_until, on_both, oversized, pace,
};
use serde_json::{Value, json};
use tokio::time::timeout;

pub(crate) const EXHAUSTED: &str = "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.SRC.w";
pub(crate) const TERMINATED: &str = "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.SRC.w";
pub(crate) const DURABLE: &str = "jetsink-SRC-w";

/// Makes the stream of the advisories with its durable, as `jetsink dlq init` does.
pub(crate) async fn make_advisories(rig: &Rig) {
    let stream = json!({ "name": "ADV", "subjects": [EXHAUSTED, TERMINATED], "retention": "limits", "storage": "file" });
    rig.client.create_stream(&stream).await;
    let durable = json!({ "durable_name": DURABLE, "ack_policy": "explicit", "deliver_policy": "all", "max_deliver": -1,
        "replay_policy": "instant", "filter_subject": "$JS.EVENT.ADVISORY.CONSUMER.*.SRC.w", "ack_wait": 2_000_000_000_u64 });
    rig.client.create_consumer("ADV", &durable).await;
}

/// For a test that counts advisories: with the short ack wait, a busy machine causes redeliveries.
pub(crate) async fn lengthen_advisory_ack_wait(rig: &Rig) {
    let mut durable = rig.client.consumer_info("ADV", DURABLE).await["config"].take();
    durable["ack_wait"] = json!(60_000_000_000_u64);
    rig.client.create_consumer("ADV", &durable).await;
}

async fn start(plan: RigPlan, kind: ServerKind) -> Rig {
    let mut plan = plan;
    plan.server.kind = kind;
    let rig = plan.start().await;
    make_advisories(&rig).await;
    rig
}

/// Another client pulls one message. Returns its reply subject.
pub(crate) async fn take(rig: &Rig) -> String {
    let client = rig.client.core();
    let inbox = client.new_inbox();
    let mut taken = client.subscribe(inbox.clone()).await.unwrap();
    let pull = r#"{"batch":1,"expires":10000000000}"#;
    client
        .publish_with_reply("$JS.API.CONSUMER.MSG.NEXT.SRC.w", inbox, pull.into())
        .await
        .unwrap();
    let delivery = timeout(DEADLINE, taken.next())
        .await
        .expect("a delivery")
        .unwrap();
    delivery.reply.unwrap().to_string()
}

pub(crate) async fn answer(rig: &Rig, reply: &str, word: &'static str) {
    rig.client
        .core()
        .request(reply.to_owned(), word.into())
        .await
        .unwrap();
}

/// Takes a message and gives it back until the server gives up on it. The server does so at the next pull.
pub(crate) async fn exhaust(rig: &Rig, times: usize) {
    for _ in 0..times {
        let reply = take(rig).await;
        answer(rig, &reply, "-NAK").await;
    }
}

async fn advisories(rig: &Rig) -> u64 {
    rig.client.stream_info("ADV").await["state"]["messages"]
        .as_u64()
        .unwrap()
}

/// Every advisory was read and acknowledged.
pub(crate) async fn advisories_done(rig: &Rig) {
    rig.settled("ADV", DURABLE).await;
}

/// Waits until exactly these messages have dead letters. Returns the letters.
async fn letters(rig: &Rig, expected: &[u64]) -> Vec<Stored> {
    eventually("the dead letters are there", async || {
        let found = rig.dead_letters().await;
        ensure(found == expected, format!("{found:?}"))
    })
    .await;
    rig.client.messages("DLQ").await
}

fn letter(letters: &[Stored], sequence: u64) -> Value {
    let sequence = sequence.to_string();
    let own = letters
        .iter()
        .find(|own| own.header("Jetsink-Stream-Sequence") == Some(&*sequence));
    own.unwrap_or_else(|| panic!("{sequence} has a letter"))
        .json()
}

fn verdict(letter: &Value) -> Value {
    json!([letter["stage"], letter["error_type"], letter["reason"]])
}

/// While no daemon runs, the server gives up on one message, and another client terminates another one.
async fn while_nobody_looked(kind: ServerKind, retention: &str) {
    let rig = start(
        RigPlan::default()
            .source("retention", retention)
            .durable("max_deliver", 2),
        kind,
    )
    .await;
    rig.client.publish("src.a", "given up").await;
    exhaust(&rig, 2).await;
    rig.client.publish("src.a", "terminated").await;
    // At this pull the server gives up on the first message.
    let reply = take(&rig).await;
    let word = if kind == ServerKind::New {
        "+TERM not my order"
    } else {
        "+TERM"
    };
    answer(&rig, &reply, word).await;
    rig.client.publish("src.a", "{}").await;
    eventually("both advisories are stored", async || {
        let stored = advisories(&rig).await;
        ensure(stored == 2, stored.to_string())
    })
    .await;
    let mut daemon = rig.daemon();
    let letters = letters(&rig, &[1, 2]).await;
    let given_up = letter(&letters, 1);
    assert_eq!(
        verdict(&given_up),
        json!(["delivery", "AttemptsExhaustedError", "deliveries_exhausted"])
    );
    assert_eq!(given_up["payload_base64"], "Z2l2ZW4gdXA=");
    assert_eq!(
        (&given_up["delivery_count"], &given_up["subject"]),
        (&json!(2), &json!("src.a"))
    );
    let terminated = letter(&letters, 2);
    if retention == "workqueue" {
        // A term removes the message from a work queue, so its body is gone.
        assert_eq!(
            verdict(&terminated),
            json!(["delivery", "UndeliverableMessageError", "message_lost"])
        );
    } else {
        assert_eq!(
            verdict(&terminated),
            json!([
                "delivery",
                "UndeliverableMessageError",
                "terminated_elsewhere"
            ])
        );
    }
    if kind == ServerKind::New {
        assert!(
            terminated["error"]
                .as_str()
                .unwrap()
                .contains("not my order"),
            "{terminated}"
        );
    }
    rig.drained().await;
    rig.sink_holds(&[3]).await;
    advisories_done(&rig).await;
    daemon.ready().await;
    if retention == "workqueue" {
        assert_eq!(
            rig.client.stream_info("SRC").await["state"]["messages"],
            0,
            "the queue is empty"
        );
    }
    daemon.stop().await;
}

#[tokio::test]
async fn failures_while_no_daemon_ran_are_dead_lettered_at_its_start() {
    on_both(async |kind| {
        tokio::join!(
            while_nobody_looked(kind, "limits"),
            while_nobody_looked(kind, "workqueue")
        );
    })
    .await;
}

/// Publishes a message that the sink can never write, because a folder has the name of its file. The sink works for other
/// messages.
async fn blocked(rig: &Rig, settings: &mut Settings) -> u64 {
    settings
        .use_files_sink(&rig.sink())
        .set("delivery.retry.max", "300ms");
    let sequence = rig.client.publish("src.a", "blocked").await;
    let answer = rig
        .client
        .api("STREAM.MSG.GET.SRC", &json!({ "seq": sequence }))
        .await;
    let stored_at: jiff::Timestamp = answer["message"]["time"].as_str().unwrap().parse().unwrap();
    let name = format!("SRC-{sequence:020}-{}.json", stored_at.as_nanosecond());
    std::fs::create_dir_all(rig.sink().join(name).join("in-the-way")).unwrap();
    sequence
}

#[tokio::test]
async fn the_daemons_own_limit_acts_before_the_servers() {
    on_both(async |kind| {
        let rig = start(RigPlan::default().durable("max_deliver", 3), kind).await;
        let mut settings = rig.settings();
        let sequence = blocked(&rig, &mut settings).await;
        let mut daemon = Daemon::start(&settings, &[]);
        rig.publish_until_dead_letters("src.a", &[sequence]).await;
        let letters = letters(&rig, &[sequence]).await;
        let expected = json!(["delivery", "AttemptsExhaustedError", "attempts_exhausted"]);
        assert_eq!(verdict(&letter(&letters, sequence)), expected);
        rig.drained().await;
        assert_eq!(advisories(&rig).await, 0);
        daemon.ready().await;
        daemon.stop().await;
    })
    .await;
}

/// The test kills the daemon while it has the last delivery of a message in memory.
async fn killed_during_the_last_delivery(kind: ServerKind, retention: &str) {
    let plan = RigPlan::redelivering()
        .source("retention", retention)
        .durable("max_deliver", 1);
    let rig = start(plan, kind).await;
    let mut settings = rig.settings();
    settings.set("delivery.max_attempts", 1000);
    let sequence = blocked(&rig, &mut settings).await;
    let mut daemon = Daemon::start(&settings, &[]);
    let retries = async |daemon: &Daemon| {
        daemon
            .metrics()
            .await
            .map(|metrics| metrics.sum("jetsink_retries_total", &[]))
    };
    eventually_promptly("the message is in memory and tried again", async || {
        let retries = retries(&daemon).await?;
        ensure(retries >= 1.0, retries.to_string())
    })
    .await;
    daemon.kill();
    let daemon = Daemon::start(&settings, &[]);
    let letters = letters(&rig, &[sequence]).await;
    let expected = json!(["delivery", "AttemptsExhaustedError", "deliveries_exhausted"]);
    assert_eq!(verdict(&letter(&letters, sequence)), expected);
    advisories_done(&rig).await;
    if retention == "workqueue" {
        assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 0);
    }
    daemon.stop().await;
}

#[tokio::test]
async fn a_daemon_that_is_killed_during_the_last_delivery_finds_it_after_its_start() {
    on_both(async |kind| {
        tokio::join!(
            killed_during_the_last_delivery(kind, "limits"),
            killed_during_the_last_delivery(kind, "workqueue")
        );
    })
    .await;
}

/// A message is delivered twice, then `max_deliver` is lowered to one. Old servers send no advisory for it.
#[tokio::test]
async fn a_lowered_limit_is_dead_lettered_where_the_server_tells() {
    let rig = start(RigPlan::default(), ServerKind::New).await;
    let sequence = rig.client.publish("src.a", "{}").await;
    exhaust(&rig, 2).await;
    let plan = RigPlan::default().durable("max_deliver", 1);
    rig.client.create_consumer("SRC", &plan.durable).await;
    let mut settings = rig.settings();
    settings.set("delivery.crash_limit", 10);
    let daemon = Daemon::start(&settings, &[]);
    letters(&rig, &[sequence]).await;
    advisories_done(&rig).await;
    daemon.stop().await;
}

#[tokio::test]
async fn two_daemons_share_the_advisories_and_each_letter_is_there_once() {
    let plan = RigPlan::redelivering()
        .source("retention", "workqueue")
        .durable("max_deliver", 1);
    let rig = start(plan, ServerKind::New).await;
    lengthen_advisory_ack_wait(&rig).await;
    let count = 60;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); count])
        .await;
    for _ in 0..count {
        take(&rig).await;
    }
    let mut second = rig.settings();
    second.set(
        "sink.file.directory",
        rig.folder().join("other").to_str().unwrap(),
    );
    let daemons = [rig.daemon(), Daemon::start(&second, &[])];
    let all = (1..=60).collect::<Vec<_>>();
    eventually("each message has a dead letter", async || {
        let mut found = rig.dead_letters().await;
        found.dedup();
        ensure(found == all, format!("{found:?}"))
    })
    .await;
    advisories_done(&rig).await;
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 0);
    let mut handed_over = 0.0;
    for daemon in daemons {
        let metrics = daemon.metrics().await.unwrap();
        handed_over += metrics.sum("jetsink_advisories_total", &["outcome=\"handed_over\""]);
        daemon.stop().await;
    }
    assert!(handed_over >= 60.0, "{handed_over}");
    assert_eq!(rig.dead_letters().await, all);
}

/// jetsink terminates messages after their dead letter is confirmed. The advisories about these terms must lead to no second
/// letter.
async fn own_terms(kind: ServerKind) {
    let rig = start(RigPlan::default(), kind).await;
    let mut settings = rig.settings_for_small();
    settings.set("dead_letter.ack_term_after_publish", true);
    let daemon = Daemon::start(&settings, &[]);
    let sequences = rig.client.publish_many("src.a", oversized(20)).await;
    letters(&rig, &sequences).await;
    eventually(
        "each term raises an advisory, one that was sent again raises two",
        async || {
            let stored = advisories(&rig).await;
            ensure(stored >= 20, stored.to_string())
        },
    )
    .await;
    rig.drained().await;
    advisories_done(&rig).await;
    assert_eq!(rig.dead_letters().await, sequences, "no second letter");
    let metrics = daemon.metrics().await.unwrap();
    // The server may deliver a message again before its dead letter is confirmed. The daemon then counts the second letter
    // as a duplicate.
    let [published, duplicate] = ["published", "duplicate"]
        .map(|what| metrics.sum(&format!("jetsink_dead_letters_{what}_total"), &[]));
    assert_eq!(published - duplicate, 20.0);
    let advisory = rig.client.message("ADV", 1).await.unwrap().json();
    if kind == ServerKind::New {
        assert_eq!(advisory["reason"], "jetsink:payload_too_large");
    }
    daemon.stop().await;
}

#[tokio::test]
async fn a_term_of_our_own_leads_to_no_second_letter() {
    on_both(async |kind| {
        own_terms(kind).await;
    })
    .await;
}

async fn body_gone(kind: ServerKind) {
    let plan = RigPlan::redelivering()
        .durable("max_deliver", 1)
        .durable("filter_subject", "src.a");
    let rig = start(plan, kind).await;
    lengthen_advisory_ack_wait(&rig).await;
    rig.client
        .publish_many("src.a", vec![b"gone".to_vec(); 2])
        .await;
    take(&rig).await;
    eventually_promptly("the server gives up", async || {
        // An old server gives up only when a client pulls.
        let stored = advisories(&rig).await;
        if stored >= 1 {
            return Ok(());
        }
        let client = rig.client.core();
        let ask = client.publish_with_reply(
            "$JS.API.CONSUMER.MSG.NEXT.SRC.w",
            client.new_inbox(),
            r#"{"batch":1,"no_wait":true}"#.into(),
        );
        ask.await.unwrap();
        Err(stored.to_string())
    })
    .await;
    rig.client.delete_many("SRC", &[1]).await;
    let daemon = rig.daemon();
    let letter = eventually("the loss is recorded", async || {
        let letters = rig.client.messages("DLQ").await;
        let own = letters
            .iter()
            .find(|own| own.header("Jetsink-Stream-Sequence") == Some("1"));
        own.map(Stored::json)
            .ok_or_else(|| format!("{} letters", letters.len()))
    })
    .await;
    assert_eq!(
        verdict(&letter),
        json!(["delivery", "UndeliverableMessageError", "message_lost"])
    );
    assert_eq!(
        (&letter["subject"], &letter["payload_unavailable_reason"]),
        (&json!("src.a"), &json!("message_lost"))
    );
    assert_eq!(
        (&letter["timestamp"], &letter["payload_base64"]),
        (&Value::Null, &Value::Null)
    );
    assert_eq!(letter["payload"]["present"], false);
    advisories_done(&rig).await;
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_messages_lost_total", &[]), 1.0);
    assert!(
        daemon
            .log()
            .contains("a message is lost: its payload is gone"),
        "{}",
        daemon.log()
    );
    daemon.stop().await;
}

#[tokio::test]
async fn a_body_that_is_gone_is_recorded_as_a_loss() {
    on_both(async |kind| {
        body_gone(kind).await;
    })
    .await;
}

#[tokio::test]
async fn protected_message_stays_in_its_queue_and_has_its_letter() {
    let plan = RigPlan::redelivering()
        .source("retention", "workqueue")
        .durable("max_deliver", 1);
    let rig = start(plan, ServerKind::New).await;
    rig.client.publish("src.a", "{}").await;
    take(&rig).await;
    let mut settings = rig.settings();
    settings.set("dead_letter.remove_exhausted", false);
    let daemon = Daemon::start(&settings, &[]);
    letters(&rig, &[1]).await;
    advisories_done(&rig).await;
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 1);
    daemon.stop().await;
}

/// The server gave up on messages before a stream captured advisories. jetsink counts them, and dead-letters them
/// where nothing else is unsettled.
async fn swept(kind: ServerKind, filter: Option<&str>) {
    let mut plan = RigPlan::redelivering()
        .source("retention", "workqueue")
        .durable("max_deliver", 1);
    if let Some(filter) = filter {
        plan = plan.durable("filter_subject", filter);
    }
    plan.server.kind = kind;
    let rig = plan.start().await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 3])
        .await;
    for _ in 0..3 {
        take(&rig).await;
    }
    let mut settings = rig.settings();
    settings
        .set("delivery.watch_interval", "1s")
        .set("dead_letter.remove_exhausted", false);
    let daemon = Daemon::start(&settings, &[]);
    let sequence = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[sequence]).await;
    eventually("jetsink counts the three messages", async || {
        let count = daemon
            .metrics()
            .await?
            .sum("jetsink_exhausted_messages", &[]);
        ensure(count == 3.0, count.to_string())
    })
    .await;
    daemon.logs("the work queue keeps messages").await;
    holds_until(
        daemon.reads_stream(4),
        "nothing is dead-lettered",
        async || {
            let found = rig.dead_letters().await;
            ensure(found.is_empty(), format!("{found:?}"))
        },
    )
    .await;
    daemon.stop().await;
    settings.unset("dead_letter.remove_exhausted");
    let daemon = Daemon::start(&settings, &[]);
    let letters = letters(&rig, &[1, 2, 3]).await;
    let expected = json!(["delivery", "AttemptsExhaustedError", "deliveries_exhausted"]);
    assert_eq!(verdict(&letter(&letters, 2)), expected);
    eventually(
        "the work queue is empty, and jetsink counts no message",
        async || {
            let stored = rig.client.stream_info("SRC").await["state"]["messages"].clone();
            let count = daemon
                .metrics()
                .await?
                .sum("jetsink_exhausted_messages", &[]);
            ensure(stored == 0 && count == 0.0, format!("{stored} {count}"))
        },
    )
    .await;
    daemon.stop().await;
}

#[tokio::test]
async fn exhausted_messages_of_a_work_queue_are_counted_and_swept() {
    tokio::join!(
        swept(ServerKind::New, None),
        swept(ServerKind::New, Some("src.*")),
        swept(ServerKind::Old, None)
    );
}

/// jetsink is killed again and again while it dead-letters such messages. It forgets none, and publishes none twice.
async fn killed_in_the_middle(retention: &str) {
    let plan = RigPlan::redelivering()
        .source("retention", retention)
        .durable("max_deliver", 1);
    let rig = start(plan, ServerKind::New).await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 200])
        .await;
    for _ in 0..200 {
        take(&rig).await;
    }
    let all = (1..=200).collect::<Vec<_>>();
    for step in 1..=8 {
        let mut daemon = rig.daemon();
        eventually_promptly("the next twenty dead letters are stored", async || {
            let found = rig.client.stream_info("DLQ").await["state"]["messages"]
                .as_u64()
                .unwrap();
            ensure(found >= step * 20, found.to_string())
        })
        .await;
        daemon.kill();
    }
    let daemon = rig.daemon();
    letters(&rig, &all).await;
    advisories_done(&rig).await;
    assert_eq!(rig.dead_letters().await, all);
    let left = if retention == "workqueue" { 0 } else { 200 };
    assert_eq!(
        rig.client.stream_info("SRC").await["state"]["messages"],
        left
    );
    daemon.stop().await;
}

#[tokio::test]
async fn kills_in_the_middle_cost_nothing_and_repeat_nothing() {
    tokio::join!(
        killed_in_the_middle("limits"),
        killed_in_the_middle("workqueue")
    );
}

/// While the dead-letter stream is gone the messages are parked, their advisories are kept, and nothing is settled.
#[tokio::test]
async fn without_a_dead_letter_stream_they_wait_and_the_good_ones_flow() {
    let plan = RigPlan::redelivering()
        .source("retention", "workqueue")
        .durable("max_deliver", 1);
    let rig = start(plan.clone(), ServerKind::New).await;
    rig.client
        .publish_many("src.a", vec![b"{}".to_vec(); 30])
        .await;
    for _ in 0..30 {
        take(&rig).await;
    }
    let mut settings = rig.settings();
    // When 30 rejected messages wait, jetsink stops pulling.
    settings.set("delivery.max_parked", 30);
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    // A message whose dead letter is already stored can leave the queue after the deletion.
    let closed = plan.clone().dead_letters("subjects", json!(["elsewhere"]));
    rig.client.update_stream(&closed.dead_letters).await;
    let already = rig.dead_letters().await.len() as u64;
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    let good = rig
        .client
        .publish_many("src.a", vec![b"{}".to_vec(); 5])
        .await;
    rig.sink_holds(&good).await;
    // The outage lasts longer than three ack waits of the advisories.
    holds_until(
        pace(Duration::from_secs(7)),
        "nothing is settled",
        async || {
            let stored = rig.client.stream_info("SRC").await["state"]["messages"]
                .as_u64()
                .unwrap();
            ensure(stored >= 30 - already, stored.to_string())
        },
    )
    .await;
    rig.client.create_stream(&plan.dead_letters).await;
    eventually("the queue is empty", async || {
        let stored = rig.client.stream_info("SRC").await["state"]["messages"].clone();
        ensure(stored == 0, stored.to_string())
    })
    .await;
    advisories_done(&rig).await;
    let found = rig.dead_letters().await;
    let mut once = found.clone();
    once.dedup();
    assert_eq!(found, once, "each letter is stored once");
    assert!(found.len() as u64 >= 30 - already);
    daemon.ready().await;
    daemon.stop().await;
}

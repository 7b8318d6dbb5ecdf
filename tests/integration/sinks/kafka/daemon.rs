//! The daemon in front of the sink: bad messages, a quota, encryption, and `--to`.

use jetsink_harness::servers::rdkafka::Message as _;
use jetsink_harness::servers::{Isolation, KafkaClient};
use jetsink_harness::shell::assert_ended;
use jetsink_harness::{Daemon, Jetsink, RigPlan};

use super::{Parts, in_parallel, sorted, to_topic, with_sink};
use crate::encryption::{CANARY, Keys, assert_hidden, body};

pub(super) async fn run(client: KafkaClient, parts: &Parts) {
    let bad = |transactional| bad_messages_get_dead_letters(client, transactional);
    in_parallel!(
        parts.run("bad messages", bad(false)),
        parts.run("bad messages with transactions", bad(true)),
        parts.run("quota", a_quota_makes_no_dead_letter(client)),
    );
    parts
        .run(
            "canary",
            encrypted_bodies_and_properties_stay_hidden(client),
        )
        .await;
    parts
        .run("one line", one_line_names_the_topic(client))
        .await;
}

/// Of the 37 bad messages, 34 lack the key, and 3 are too large for the topic.
async fn bad_messages_get_dead_letters(client: KafkaClient, transactional: bool) {
    let topic = format!("bad-{transactional}");
    let limit = [("max.message.bytes", "20000")];
    client.create_topic(&topic, 3, &limit).await;
    let plan = RigPlan::unlimited_deliveries();
    let rig = plan.start().await;
    let (bad, good): (Vec<u64>, Vec<u64>) = (1..=10_000).partition(|number| number % 270 == 0);
    let payloads = (1..=10_000).map(|number| match (number % 270, number % 2700) {
        (_, 0) => format!(r#"{{"id":"CANARY","text":"{}"}}"#, "x".repeat(25_000)),
        (0, _) => r#"{"name":"CANARY"}"#.to_owned(),
        (_, _) => format!(r#"{{"id":{number}}}"#),
    });
    let payloads = payloads.map(String::into_bytes).collect();
    rig.client.publish_many("src.a", payloads).await;
    let more = format!(
        "key = '{{payload.id}}'\ntransactional = {transactional}\n\
         transactional_prefix = 'bad'"
    );
    let mut settings = with_sink(
        rig.settings_with_usual_limits(),
        &to_topic(client, &topic, &more),
    );
    settings.unset("delivery.batch_size");
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    assert!(!daemon.log().contains("CANARY"));
    daemon.stop().await;
    assert_eq!((good.len(), bad.len()), (9963, 37));
    assert_eq!(rig.dead_letters().await, bad);
    for letter in rig.client.messages("DLQ").await {
        let text = format!(
            "{}{}",
            letter.headers,
            String::from_utf8_lossy(&letter.payload)
        );
        assert!(text.contains("sink.kafka.key needs") || text.contains("max.message.bytes"));
        assert!(!letter.headers.contains("CANARY"), "{}", letter.headers);
    }
    let mut stored = sorted(client.sequences(&topic, Isolation::Settled));
    println!("{topic}: {} records, 37 dead letters", stored.len());
    if !transactional {
        stored.dedup();
    }
    assert!(stored == good, "{} records", stored.len());
}

/// The broker delays its responses beyond the write timeout.
async fn a_quota_makes_no_dead_letter(client: KafkaClient) {
    client.set_quota("throttled", 2000.0);
    client.create_topic("quota", 1, &[]).await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let lines = to_topic(client, "quota", "properties.'client.id' = 'throttled'");
    let mut settings = with_sink(rig.settings(), &lines);
    settings
        .set("delivery.write_timeout", "4s")
        .unset("delivery.crash_limit");
    let payloads = vec![vec![b'x'; 4000]; 50];
    let published = rig.client.publish_many("src.a", payloads).await;
    let daemon = Daemon::start(&settings, &[]);
    daemon.logs("and for a quota").await;
    client.set_quota("throttled", 1e9);
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [0; 0]);
    let mut stored = sorted(client.sequences("quota", Isolation::Uncommitted));
    stored.dedup();
    assert_eq!(stored, published);
}

async fn encrypted_bodies_and_properties_stay_hidden(client: KafkaClient) {
    client.create_topic("encrypted", 1, &[]).await;
    let (rig, keys) = (
        RigPlan::unlimited_deliveries().start().await,
        Keys::new().await,
    );
    rig.client.publish("src.a", body(1)).await;
    let properties = "properties = { debug = 'all', 'client.rack' = 'rack-CANARY' }";
    let mut settings = with_sink(rig.settings(), &to_topic(client, "encrypted", properties));
    settings.set("logging.filter", "debug");
    let mut settings = keys.encrypting(&settings, &["a"]);
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    daemon.logs("client.rack = [redacted]").await;
    assert_hidden("the log", daemon.log());
    daemon.stop().await;
    let records = client.records("encrypted", Isolation::Uncommitted);
    let envelope = records[0].payload().unwrap();
    assert_hidden("the record", envelope);
    let opened = keys.decrypt("--key a.key", envelope).await.assert_success();
    assert!(opened.text().contains(CANARY), "{}", opened.text());

    settings.set("sink.kafka.key", "{payload.n}");
    let error = Daemon::start(&settings, &[]).refuses().await;
    assert!(error.contains("sink.kafka.key"), "{error}");
}

async fn one_line_names_the_topic(client: KafkaClient) {
    client.create_topic("line.a", 1, &[]).await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    rig.client.publish("src.a", "{}").await;
    let to = format!("kafka://{}/line.{{tokens[1]}}", client.brokers());
    let flags = ["--server", &rig.server.url(), "--to", &to];
    let keyed = Jetsink::line("run --stream SRC --until-end --set sink.kafka.key={subject}");
    keyed.args(flags).run().await.assert_success();
    assert_eq!(client.sequences("line.a", Isolation::Uncommitted), [1]);

    let forgotten = Jetsink::line("run --stream SRC --until-end").args(flags);
    assert_ended(&forgotten.run().await, 78, "no longer set: key");
}

//! The MQTT sink with real brokers: mosquitto, and nats-server's gateway.

mod blame;
mod gateway;
mod hang_ups;
mod order;
mod responses;
mod scripted_broker;
mod transports;

use std::collections::BTreeSet;
use std::sync::Arc;

use jetsink_conformance::{self as conformance, write_now};
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::servers::Mosquitto;
use jetsink_harness::{
    DEADLINE, Daemon, Proxy, Rig, RigPlan, Server, ServerPlan, Settings, Subscriber, ensure,
    eventually, eventually_promptly, jetsink, number_from_env, small,
};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings;
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use jetsink_sinks_mqtt::MqttSettings;
use serde_json::json;
use tokio::time::Instant;

use crate::commands::run::changes::support::entry;

const OPEN: &str = "allow_anonymous true";

/// Settings for the broker on this loopback port, and these lines.
fn settings(port: u16, lines: &str) -> MqttSettings {
    let own_id = if lines.contains("client_id") {
        ""
    } else {
        "client_id = \"jetsink\"\n"
    };
    toml::from_str(&format!(
        "url = \"mqtt://127.0.0.1:{port}\"\n{own_id}{lines}"
    ))
    .unwrap()
}

/// A sink that publishes there.
pub(crate) async fn open(port: u16, lines: &str) -> Arc<dyn Sink> {
    settings(port, lines)
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap()
}

/// config/mqtt.toml for the rig and the broker on this port, with the durable `to-<port>`.
fn daemon_settings(rig: &Rig, port: u16) -> Settings {
    let mut settings = Settings::parse(include_str!("../../../../config/mqtt.toml"));
    settings
        .set("nats.servers", vec![rig.server.url()])
        .set("consumer.stream", "SRC")
        .set("consumer.expires", "1s")
        .set("consumer.durable", format!("to-{port}"))
        .set("consumer.filter_subjects", vec!["src.>"])
        .set("dead_letter.subject", "dlq.src")
        .set("dead_letter.stream", "DLQ")
        .set("sink.mqtt.url", format!("mqtt://127.0.0.1:{port}"));
    settings
}

/// Writes the messages until each is stored or refused, as jetsink does. Returns the refused sequences, and how many writes of
/// messages failed.
async fn write_all(sink: &dyn Sink, mut left: Vec<Envelope>) -> (BTreeSet<u64>, usize) {
    let (mut refused, mut failures) = (BTreeSet::new(), 0);
    eventually("every message is stored or refused", async || {
        let mut again = BTreeSet::new();
        let mut seen = String::new();
        for (sequence, fault) in write_now(sink, left.clone()).await {
            if matches!(fault, Fault::Refused(_)) {
                refused.insert(sequence);
            } else {
                seen = format!("{fault:?}");
                again.insert(sequence);
            }
        }
        failures += again.len();
        left.retain(|envelope| again.contains(&envelope.stream_sequence));
        ensure(left.is_empty(), format!("{} left: {seen}", left.len()))
    })
    .await;
    (refused, failures)
}

/// A message with this topic in its body, for `topic = "{payload.topic}"`.
fn to_topic(sequence: u64, topic: &str) -> Envelope {
    let body = json!({ "n": sequence, "topic": topic }).to_string();
    Envelope {
        payload: body.into(),
        ..message(sequence)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mqtt_sink_conforms() {
    for lines in ["", "qos = 0", "qos = 2"] {
        conformance::run(async || {
            let broker = Mosquitto::start(OPEN).await;
            let subscriber = Subscriber::start(broker.port()).await;
            conformance::Rig {
                sink: open(broker.port(), lines).await,
                stored: Box::new(move || {
                    let _runs = &broker;
                    subscriber.numbers_now()
                }),
                ordered: true,
                refused: Some(Envelope {
                    subject: "orders/a".into(),
                    ..message(3)
                }),
                largest: large_message(2, 9 << 20),
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mqtt_sink_conforms_with_the_gateway_too() {
    conformance::run(async || {
        let mut plan = ServerPlan {
            extra: "max_payload: 8MB".into(),
            ..ServerPlan::default()
        };
        let port = plan.open_mqtt_gateway();
        let server = Server::start(&plan).await;
        let subscriber = Subscriber::start(port).await;
        conformance::Rig {
            sink: open(port, "").await,
            stored: Box::new(move || {
                let _runs = &server;
                subscriber.numbers_now()
            }),
            ordered: true,
            refused: Some(Envelope {
                subject: "orders/a".into(),
                ..message(3)
            }),
            largest: large_message(2, 4 << 20),
        }
    })
    .await;
}

/// Strange topics. Some are illegal, some only one of the brokers takes.
fn odd_topics() -> Vec<String> {
    let pieces = [
        "/", "//", ".", "..", "a", "b", "é", "größe", " ", "+", "#", "$", "*", ">", "\t", "\u{1}",
        "\0", "\u{7f}", "\u{a0}", "\u{feff}", "\u{ffff}", "🦀",
    ];
    let mut seed = 7_u64;
    let mut draw = move |most: usize| {
        seed = seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(seed >> 33).unwrap() % most
    };
    let mut topics: Vec<String> = [
        "", "/", "/a", "a/", "a//b", "a.b/c", "$SYS/a", "a/+/b", "a/#", "a b",
    ]
    .map(str::to_owned)
    .into();
    topics.extend([65_534, 65_535, 65_536].map(|length| "x".repeat(length)));
    while topics.len() < 2000 {
        // Most topics have only plain pieces.
        let most = if topics.len().is_multiple_of(4) {
            pieces.len()
        } else {
            8
        };
        let length = 1 + draw(6);
        topics.push((0..length).map(|_| pieces[draw(most)]).collect());
    }
    topics
}

/// Whether every broker must take it.
fn is_plain(topic: &str) -> bool {
    let is_plain = |sign: char| sign.is_alphabetic() || "./".contains(sign);
    !topic.is_empty() && topic.len() < 60_000 && topic.chars().all(is_plain)
}

async fn try_odd_topics(port: u16) {
    let subscriber = Subscriber::start(port).await;
    let sink = open(port, "topic = \"{payload.topic}\"").await;
    let topics = odd_topics();
    let messages: Vec<_> = (0..)
        .zip(&topics)
        .map(|(sequence, topic)| to_topic(sequence, topic))
        .collect();
    let began = Instant::now();
    let (mut refused, mut failures) = (BTreeSet::new(), 0);
    for batch in messages.chunks(500) {
        // A message at which the broker hangs up is refused only while others pass.
        let witnesses = (10_000..10_200).map(|sequence| to_topic(sequence, "witness"));
        let (own, failed) =
            write_all(&*sink, batch.iter().cloned().chain(witnesses).collect()).await;
        refused.extend(own);
        failures += failed;
    }
    println!(
        "{} of {} topics refused, {failures} tried again, {:?}",
        refused.len(),
        topics.len(),
        began.elapsed()
    );
    let mut delivered = BTreeSet::new();
    for heard in subscriber.everything().await {
        let body = heard.json();
        if let (Some(sequence), Some(topic)) = (body["n"].as_u64(), body["topic"].as_str()) {
            assert_eq!(heard.topic, topic, "a topic was changed");
            delivered.insert(sequence);
        }
    }
    for (sequence, topic) in (0..).zip(&topics) {
        let (is_delivered, is_refused) =
            (delivered.contains(&sequence), refused.contains(&sequence));
        assert!(
            is_delivered != is_refused,
            "{topic:?}: delivered {is_delivered}, refused {is_refused}"
        );
        assert!(is_delivered || !is_plain(topic), "{topic:?} is refused");
    }
}

#[tokio::test]
async fn odd_topics_are_delivered_unchanged_or_refused_alone_by_mosquitto() {
    let broker = Mosquitto::start(OPEN).await;
    try_odd_topics(broker.port()).await;
}

#[tokio::test]
async fn odd_topics_are_delivered_unchanged_or_refused_alone_by_the_gateway() {
    let mut plan = ServerPlan {
        extra: "max_payload: 1MB".into(),
        ..ServerPlan::default()
    };
    let port = plan.open_mqtt_gateway();
    let _server = Server::start(&plan).await;
    try_odd_topics(port).await;
}

#[tokio::test]
async fn a_broker_that_is_killed_under_load_loses_nothing() {
    let mut broker = Mosquitto::start(OPEN).await;
    let mut subscriber = Subscriber::start(broker.port()).await;
    let proxy = Proxy::start(broker.port()).await;
    let sink = open(proxy.port(), "").await;
    let per_kill = number_from_env("JETSINK_MESSAGES", 10_000_u64) / 10;
    let mut failures = 0;
    for part in 0..10 {
        let sequences = part * per_kill..(part + 1) * per_kill;
        let heard_before = subscriber.so_far().len();
        let kill = async {
            eventually_promptly("the subscriber hears something", async || {
                ensure(subscriber.so_far().len() > heard_before, "nothing new")
            })
            .await;
            broker.kill();
            // The sink must not come back before the subscriber.
            proxy.refuse();
            broker.restart().await;
            subscriber.resubscribe().await;
            proxy.open();
        };
        let ((refused, failed), ()) = tokio::join!(write_all(&*sink, messages(sequences)), kill);
        assert!(
            refused.is_empty(),
            "good messages would become dead letters: {refused:?}"
        );
        failures += failed;
    }
    let heard = subscriber.numbers().await;
    let distinct: BTreeSet<_> = heard.iter().copied().collect();
    assert!(
        distinct.iter().copied().eq(0..10 * per_kill),
        "only {} messages",
        distinct.len()
    );
    let doubles = heard.len() - distinct.len();
    println!("killed 10 times: {failures} messages were written again, {doubles} came twice");
    assert!(
        doubles <= 10 * 20,
        "{doubles} messages came twice: more than the broker had without an answer"
    );
}

/// mosquitto takes 20 messages of QoS 2 at once. A client of MQTT 3.1.1 cannot know this limit.
#[tokio::test]
async fn qos_2_ends_with_mqtt_3_1_1_too() {
    let broker = Mosquitto::start(OPEN).await;
    let subscriber = Subscriber::start(broker.port()).await;
    let sink = open(broker.port(), "qos = 2\nversion = \"3.1.1\"").await;
    let began = Instant::now();
    assert_eq!(write_now(&*sink, messages(0..2000)).await, []);
    println!("2000 messages with QoS 2: {:?}", began.elapsed());
    assert!(subscriber.numbers().await.into_iter().eq(0..2000));
    let sink = open(broker.port(), "version = \"3.1.1\"").await;
    let began = Instant::now();
    for part in 0..20 {
        assert_eq!(
            write_now(&*sink, messages(part * 500..(part + 1) * 500)).await,
            []
        );
    }
    println!(
        "20 batches of 500 messages with QoS 1: {:?}",
        began.elapsed()
    );
}

#[tokio::test]
async fn another_client_with_the_same_id_is_named() {
    let broker = Mosquitto::start(OPEN).await;
    let remedy =
        "the client id \"twin\"? Each daemon needs its own JETSINK_INSTANCE or sink.mqtt.client_id";
    let names_it = |failed: &[(u64, Fault)]| matches!(failed, [(_, Fault::SinkDown { detail })] if detail.contains(remedy));
    for lines in [
        "client_id = \"twin\"",
        "client_id = \"twin\"\nversion = \"3.1.1\"",
    ] {
        let ours = open(broker.port(), lines).await;
        eventually("the fault names the client id", async || {
            let _theirs = open(broker.port(), lines).await;
            let failed = write_now(&*ours, messages([1])).await;
            ensure(names_it(&failed), format!("{failed:?}"))
        })
        .await;
        // The other client has gone.
        assert!(write_all(&*ours, messages([2])).await.0.is_empty());
    }
}

#[tokio::test]
async fn an_empty_body_deletes_a_retained_message_only_on_request() {
    let broker = Mosquitto::start(OPEN).await;
    let empty = || {
        vec![Envelope {
            payload: Vec::new().into(),
            ..message(3)
        }]
    };
    let retained = async || {
        Subscriber::start(broker.port())
            .await
            .everything()
            .await
            .len()
    };
    let sink = open(broker.port(), "retain = true").await;
    assert_eq!(write_now(&*sink, messages([3])).await, []);
    let failed = write_now(&*sink, empty()).await;
    assert!(
        matches!(&failed[..], [(3, Fault::Refused(why))] if why.detail.contains("delete_retained"))
    );
    assert_eq!(retained().await, 1);
    let sink = open(broker.port(), "retain = true\ndelete_retained = true").await;
    assert_eq!(write_now(&*sink, empty()).await, []);
    assert_eq!(retained().await, 0);
}

#[tokio::test]
async fn each_field_is_published_to_its_own_topic() {
    let broker = Mosquitto::start(&format!("{OPEN}\nmax_inflight_messages 20")).await;
    let lines = "topic = \"home/{tokens[1]}\"\ntopic_per_field = true\nretain = true";
    let sink = open(broker.port(), lines).await;
    let reading = |sequence: u64, room: &str, payload: &str| Envelope {
        subject: format!("sensors.{room}"),
        payload: payload.to_owned().into(),
        ..message(sequence)
    };
    let batch = vec![
        reading(
            1,
            "kitchen",
            r#"{"temperature":21.5,"humidity":45,"mode":"heat"}"#,
        ),
        reading(2, "door", r#"{"open":false}"#),
        reading(3, "kitchen", r#"{"temperature":22.5}"#),
        reading(4, "door", r#"{"open":true,"a/b":1}"#),
    ];
    let failed = write_now(&*sink, batch).await;
    assert!(
        matches!(&failed[..], [(4, Fault::Refused(_))]),
        "{failed:?}"
    );

    let subscriber = Subscriber::start(broker.port()).await;
    let mut retained = Vec::new();
    for heard in subscriber.everything().await {
        assert!(heard.retained, "{heard:?}");
        let payload = String::from_utf8_lossy(&heard.body);
        retained.push(format!("{} {payload}", heard.topic));
    }
    retained.sort();
    assert_eq!(
        retained,
        [
            "home/door/open false",
            "home/kitchen/humidity 45",
            "home/kitchen/mode heat",
            "home/kitchen/temperature 22.5"
        ]
    );

    // This message has more fields than the broker's receive window.
    let fields: Vec<_> = (0..150).map(|number| format!("\"{number}\":1")).collect();
    let wide = reading(5, "hall", &format!("{{{}}}", fields.join(",")));
    assert_eq!(write_now(&*sink, vec![wide]).await, []);
    let live = subscriber.everything().await.split_off(retained.len());
    let topics = live.into_iter().map(|heard| heard.topic);
    assert!(topics.eq((0..150).map(|number| format!("home/hall/{number}"))));
}

#[tokio::test]
async fn the_status_topic_says_whether_jetsink_is_there() {
    let broker = Mosquitto::start(OPEN).await;
    let status = async |expected: &str| {
        eventually(expected, async || {
            let heard = Subscriber::start(broker.port()).await.everything().await;
            match &heard[..] {
                [one]
                    if one.topic == "jetsink/status"
                        && one.retained
                        && one.body == expected.as_bytes() =>
                {
                    Ok(())
                }
                _ => Err(format!("{heard:?}")),
            }
        })
        .await;
    };
    let sink = open(broker.port(), "status_topic = \"jetsink/status\"").await;
    status("online").await;
    assert_eq!(sink.close(DEADLINE).await, Ok(()));
    status("offline").await;
}

#[tokio::test]
async fn a_topic_that_the_user_may_not_use_waits_alone() {
    let broker = Mosquitto::start(OPEN).await;
    let list = broker.folder().join("acl");
    std::fs::write(
        &list,
        "topic readwrite orders/0\ntopic readwrite orders/1\n",
    )
    .unwrap();
    broker.configure(&format!("{OPEN}\nacl_file {}", list.display()));
    let mut broker = broker;
    broker.restart().await;
    let sink = open(broker.port(), "").await;
    let failed = write_now(&*sink, messages(0..3)).await;
    assert!(
        matches!(&failed[..], [(2, Fault::PlaceDown { place, .. })] if place == "subject orders.2"),
        "{failed:?}"
    );
}

#[tokio::test]
async fn a_body_above_the_limit_is_refused_alone() {
    // MQTT 5: the broker tells its limit. MQTT 3.1.1: it closes the connection.
    for (version, most) in [
        ("5", "max_packet_size 2000"),
        ("3.1.1", "message_size_limit 2000\nmax_packet_size 4000"),
    ] {
        let broker = Mosquitto::start(&format!("{OPEN}\n{most}")).await;
        let sink = open(broker.port(), &format!("version = \"{version}\"")).await;
        let mut batch = messages(0..50);
        batch[20] = large_message(20, 100_000);
        let (refused, _) = write_all(&*sink, batch).await;
        assert!(refused.into_iter().eq([20]), "{version}");
    }
}

#[tokio::test]
async fn tls_with_a_private_ca_and_a_client_certificate() {
    let broker = Mosquitto::start(OPEN).await;
    let folder = broker.folder();
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let (certificate, key) = (folder.join("own.pem"), folder.join("own.key"));
    std::fs::write(&certificate, own.cert.pem()).unwrap();
    std::fs::write(&key, own.signing_key.serialize_pem()).unwrap();
    let (certificate, key) = (certificate.to_str().unwrap(), key.to_str().unwrap());
    broker.configure(&format!(
        "{OPEN}\ncafile {certificate}\ncertfile {certificate}\nkeyfile {key}\nrequire_certificate true"
    ));
    let mut broker = broker;
    broker.restart().await;
    let url = format!(
        "url = \"mqtts://localhost:{}\"\nclient_id = \"jetsink\"\n",
        broker.port()
    );
    let ca = format!("ca_file = \"{certificate}\"\n");
    let client = format!("certificate_file = \"{certificate}\"\nkey_file = \"{key}\"\n");
    let source = SourceNames::shared("ORDERS", "sink");
    let open = async |lines: &str| {
        toml::from_str::<MqttSettings>(lines)
            .unwrap()
            .open(&source)
            .await
    };
    let sink = open(&format!("{url}{ca}{client}")).await.unwrap();
    assert_eq!(write_now(&*sink, messages(0..10)).await, []);
    let error = open(&format!("{url}{client}"))
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("sink.mqtt.ca_file"), "{error}");
    let error = open(&format!("{url}{ca}")).await.unwrap_err().to_string();
    assert!(error.contains("ertificate"), "{error}");
}

/// A daemon with config/mqtt.toml brings messages of NATS clients to MQTT subscribers, and back from the gateway none goes round.
#[tokio::test]
async fn the_daemon_brings_messages_to_subscribers() {
    let mut plan = RigPlan::default();
    let gateway = plan.server.open_mqtt_gateway();
    let rig = plan.start().await;
    let broker = Mosquitto::start(OPEN).await;
    for port in [broker.port(), gateway] {
        let subscriber = Subscriber::start(port).await;
        let mut settings = daemon_settings(&rig, port);
        // Otherwise so many refusals would stop the daemon.
        settings
            .set("dead_letter.breaker.rejected", 1000)
            .set("dead_letter.breaker.of", 1000);
        if port == gateway {
            let refused = jetsink(&settings, &["check", "--connect"]).await;
            settings.set("consumer.accept", vec![entry(&refused.combined(), "loop")]);
        }
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        rig.client.publish_many("src.a", small(20)).await;
        rig.settled("SRC", &format!("to-{port}")).await;
        daemon.stop().await;
        let heard = subscriber.everything().await;
        let numbers: BTreeSet<_> = heard
            .iter()
            .filter(|own| own.topic == "src/a")
            .filter_map(|own| own.json()["number"].as_u64())
            .collect();
        assert!(numbers.into_iter().eq(0..20), "{heard:?}");
    }
    // The gateway published each message to the subject that it came from, and jetsink refused it the second time.
    assert!(!rig.dead_letters().await.is_empty());
    assert!(
        rig.client.stream_info("SRC").await["state"]["messages"]
            .as_u64()
            .unwrap()
            < 100
    );
}

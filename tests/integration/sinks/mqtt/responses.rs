//! What the sink makes of reason codes and properties.

use jetsink_conformance::write_now;
use jetsink_diagnostics::Level;
use jetsink_disposition::Fault;
use jetsink_harness::servers::Mosquitto;
use jetsink_harness::{Daemon, Rig, ensure, eventually, small};
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_kit::conformance::{message, messages};

use super::scripted_broker::{EXPLANATION, OTHER_SERVER, Reply, ScriptedBroker};
use super::{daemon_settings, open, settings, write_all};

/// The level and the text of each finding of `check --connect`.
async fn findings(port: u16, lines: &str) -> Vec<(Level, String)> {
    let check = settings(port, lines)
        .check_destination(&SourceNames::shared("ORDERS", "sink"))
        .await;
    check
        .findings
        .iter()
        .map(|finding| (finding.level, finding.text()))
        .collect()
}

#[tokio::test]
async fn quota_and_rate_codes_mean_slow_down() {
    let acks = [0x83, 0x97].map(Reply::Ack);
    for reply in acks
        .into_iter()
        .chain([0x83, 0x89, 0x93, 0x96, 0x97, 0x9f].map(Reply::Disconnect))
    {
        let broker =
            ScriptedBroker::start(move |number| if number < 2 { Reply::Ack(0) } else { reply })
                .await;
        let sink = open(broker.port(), "").await;
        let failed = write_now(&*sink, messages(0..300)).await;
        assert_eq!(failed.len(), 298, "{reply:?}");
        assert!(
            matches!(failed[0].1, Fault::Throttled { .. }),
            "{reply:?}: {:?}",
            failed[0]
        );
        assert_eq!(failed[297].1, Fault::Deferred, "{reply:?}");
        assert!(
            !failed[0].1.detail().contains(EXPLANATION),
            "a Reason String can quote the payload"
        );
        assert_eq!(sink.probe().await, Ok(()));
    }
}

#[tokio::test]
async fn a_busy_connack_means_slow_down() {
    for code in [0x89, 0x97, 0x9f] {
        let broker = ScriptedBroker::start(|_| Reply::HangUp).await;
        let sink = open(broker.port(), "").await;
        broker.script().on_connect = Box::new(move |_| code);
        let failed = write_now(&*sink, messages([1])).await;
        assert!(
            matches!(
                failed[..],
                [(
                    1,
                    Fault::Throttled {
                        retry_after: Some(_),
                        ..
                    }
                )]
            ),
            "{failed:?}"
        );
    }
}

#[tokio::test]
async fn an_unknown_code_is_unclear() {
    let broker = ScriptedBroker::start(|number| {
        Reply::Ack([0, 0x80, 0xf0, 0x99][usize::try_from(number).unwrap()])
    })
    .await;
    let failed = write_now(&*open(broker.port(), "").await, messages(0..4)).await;
    assert!(
        matches!(
            failed[..],
            [
                (1, Fault::Transient { .. }),
                (2, Fault::Transient { .. }),
                (3, Fault::Refused(_))
            ]
        ),
        "{failed:?}"
    );
}

#[tokio::test]
async fn a_refused_connection_shows_the_code_and_the_words_of_the_broker() {
    let broker = ScriptedBroker::start(|_| Reply::Disconnect(0x9c)).await;
    let failed = write_now(&*open(broker.port(), "").await, messages([1])).await;
    assert!(
        matches!(&failed[..], [(1, Fault::SinkDown { detail })] if detail.contains(OTHER_SERVER)),
        "{failed:?}"
    );
    for (code, expected) in [
        (0x83, "implementation specific"),
        (0x86, "sink.mqtt.user"),
        (0x9c, OTHER_SERVER),
    ] {
        broker.script().on_connect = Box::new(move |_| code);
        let found = findings(broker.port(), "").await;
        let [(Level::Warning, text)] = &found[..] else {
            panic!("{found:?}")
        };
        assert!(
            text.contains(expected) && text.contains(EXPLANATION),
            "{text}"
        );
        assert_eq!(text.contains("password"), code == 0x86, "{text}");
    }
}

#[tokio::test]
async fn the_check_does_not_call_a_broker_down_that_admits_one_client_id() {
    let broker = ScriptedBroker::start(|_| Reply::Ack(0)).await;
    broker.script().on_connect = Box::new(|id| if id == "device-1" { 0 } else { 0x87 });
    let found = findings(broker.port(), "client_id = \"device-1\"").await;
    assert!(
        matches!(&found[..], [(Level::Info, text)] if text.contains("not verified")),
        "{found:?}"
    );
    assert_eq!(
        broker.script().seen.connects,
        ["device-1-check"],
        "the daemon's id would disconnect it"
    );
    let found = findings(broker.port(), "client_id = \"jetsink-{durable}-host\"").await;
    assert!(matches!(found[..], [(Level::Warning, _)]), "{found:?}");
}

#[tokio::test]
async fn a_puback_for_qos_2_stops_the_sink() {
    let broker = ScriptedBroker::start(|_| Reply::Ack(0)).await;
    let sink = open(broker.port(), "qos = 2\nversion = \"3.1.1\"").await;
    for _ in 0..3 {
        let failed = write_now(&*sink, messages([1])).await;
        assert!(
            matches!(&failed[..], [(1, Fault::SinkDown { detail })] if detail.contains("qos = 1")),
            "{failed:?}"
        );
        assert!(sink.probe().await.is_err());
    }
    assert_eq!(broker.script().seen.stored, [1]);
}

#[tokio::test]
async fn an_idle_sink_follows_server_keep_alive() {
    let broker = ScriptedBroker::start(|_| Reply::Ack(0)).await;
    broker.script().keep_alive = Some(4);
    let _sink = open(broker.port(), "").await;
    eventually("the sink sends a ping", async || {
        ensure(broker.script().seen.pings > 0, "no ping")
    })
    .await;
    assert_eq!(broker.script().seen.connects.len(), 1);
}

#[tokio::test]
async fn headers_become_user_properties() {
    let mut with_headers = message(1);
    with_headers.headers.append("ce-type", "order.created");
    with_headers.headers.append("Authorization", "CANARY");
    with_headers.headers.append("Odd", "CANARY\u{1}");
    let broker = ScriptedBroker::start(|_| Reply::Ack(0)).await;
    assert_eq!(
        write_now(&*open(broker.port(), "").await, vec![with_headers.clone()]).await,
        []
    );
    let properties = broker.script().seen.properties.concat();
    assert!(
        properties.contains("order.created") && !properties.contains("CANARY"),
        "{properties:?}"
    );
    let mosquitto = Mosquitto::start(super::OPEN).await;
    assert_eq!(
        write_now(&*open(mosquitto.port(), "").await, vec![with_headers]).await,
        []
    );
}

#[tokio::test]
async fn a_client_whose_id_is_taken_over_backs_off() {
    let broker = ScriptedBroker::start(|_| Reply::Disconnect(0x8e)).await;
    let sink = open(broker.port(), "").await;
    let began = tokio::time::Instant::now();
    eventually("the sink connects for the fourth time", async || {
        write_now(&*sink, messages([1])).await;
        let connects = broker.script().seen.connects.len();
        ensure(connects >= 4, connects.to_string())
    })
    .await;
    assert!(
        began.elapsed().as_millis() >= 125 + 250 + 500,
        "{:?}",
        began.elapsed()
    );
    broker.script().on_publish = Box::new(|_| Reply::Ack(0));
    assert!(write_all(&*sink, messages([1])).await.0.is_empty());
}

#[tokio::test]
async fn messages_without_a_subscriber_are_counted_without_a_warning() {
    let rig = Rig::start().await;
    let broker = Mosquitto::start(super::OPEN).await;
    let mut daemon = Daemon::start(&daemon_settings(&rig, broker.port()), &[]);
    daemon.ready().await;
    for _ in 0..3 {
        rig.client.publish_many("src.a", small(5)).await;
        rig.settled("SRC", &format!("to-{}", broker.port())).await;
    }
    eventually("the messages are counted", async || {
        let metrics = daemon.metrics().await?;
        let count = metrics.sum("jetsink_messages_discarded_total", &[]);
        ensure(count.to_string() == "15", count.to_string())
    })
    .await;
    assert!(!daemon.log().contains("subscriber"), "{}", daemon.log());
}

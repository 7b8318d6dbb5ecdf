//! A dead letter is larger than its original, and must still fit into the limits of the server and the stream.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::{Format, Part, chain};
use jetsink_harness::{Daemon, MqttClient, MqttPublish, Rig, RigPlan, ServerKind, dlq, letter};
use jetsink_message::envelope::builder::envelope;
use serde_json::json;

const SIZES: [usize; 5] = [65_536, 65_400, 65_000, 50_000, 2_000];

fn body(size: usize) -> Vec<u8> {
    (0..size)
        .map(|index| b'a' + u8::try_from(index % 23).unwrap())
        .collect()
}

/// The bodies in the dead letters, by the sequence of the original. A letter has its body in base64, as plain bytes, or in
/// parts. `None`: the letter says that it leaves the body out.
async fn carried_bodies(rig: &Rig) -> BTreeMap<u64, Option<Vec<u8>>> {
    let mut found: BTreeMap<u64, Option<Vec<u8>>> = BTreeMap::new();
    for letter in rig.client.messages("DLQ").await {
        let sequence = letter
            .header("Jetsink-Stream-Sequence")
            .unwrap()
            .parse()
            .unwrap();
        assert_eq!(letter.header("Jetsink-Reason"), Some("payload_too_large"));
        let part = if letter.header("Jetsink-Part").is_some() {
            Some(letter.payload)
        } else if letter.header("Nats-Sinks-Error-Type").is_some()
            && letter.payload.starts_with(b"{")
        {
            let record = letter.json();
            record["payload_base64"]
                .as_str()
                .map(|text| STANDARD.decode(text).unwrap())
        } else {
            Some(letter.payload)
        };
        match (
            found.entry(sequence).or_insert_with(|| Some(Vec::new())),
            part,
        ) {
            (Some(own), Some(part)) => own.extend(part),
            (own, _) => *own = None,
        }
    }
    found
}

async fn dead_letter_everything(rig: &Rig) {
    for size in SIZES {
        rig.client.publish("src.bad", body(size)).await;
    }
    let good = rig.client.publish("src.good", "{}").await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.drained().await;
    rig.sink_holds(&[good]).await;
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(
        metrics.sum("jetsink_dead_letter_publish_failures_total", &[]),
        0.0
    );
    assert_eq!(
        metrics.sum("jetsink_connects_total", &[]),
        1.0,
        "the connection was never lost"
    );
    daemon.stop().await;
}

async fn every_size_up_to_the_servers_limit_is_dead_lettered_on(kind: ServerKind) {
    let rig = RigPlan::default().on(kind).start().await;
    dead_letter_everything(&rig).await;
    let bodies = carried_bodies(&rig).await;
    for (sequence, size) in (1..).zip(SIZES) {
        // The source stream keeps its messages, so a dead letter may leave out a body that does not fit. It may not carry half a
        // body.
        let carried = bodies
            .get(&sequence)
            .unwrap_or_else(|| panic!("no dead letter of {size} bytes"));
        assert!(
            carried
                .as_ref()
                .is_none_or(|carried| *carried == body(size)),
            "{size} bytes: another payload"
        );
        assert!(size > 65_000 || carried.is_some(), "{size} bytes fit");
    }
}

#[tokio::test]
async fn every_size_up_to_the_servers_limit_is_dead_lettered() {
    every_size_up_to_the_servers_limit_is_dead_lettered_on(ServerKind::New).await;
}

#[tokio::test]
async fn every_size_up_to_the_servers_limit_is_dead_lettered_on_an_old_server() {
    every_size_up_to_the_servers_limit_is_dead_lettered_on(ServerKind::Old).await;
}

async fn the_only_copy_of_a_body_is_never_left_out_on(kind: ServerKind) {
    let rig = RigPlan::default()
        .on(kind)
        .source("retention", "workqueue")
        .start()
        .await;
    dead_letter_everything(&rig).await;
    let bodies = carried_bodies(&rig).await;
    for (sequence, size) in (1..).zip(SIZES) {
        assert_eq!(
            bodies.get(&sequence),
            Some(&Some(body(size))),
            "{size} bytes"
        );
    }
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 0);
}

#[tokio::test]
async fn the_only_copy_of_a_body_is_never_left_out() {
    the_only_copy_of_a_body_is_never_left_out_on(ServerKind::New).await;
}

#[tokio::test]
async fn the_only_copy_of_a_body_is_never_left_out_on_an_old_server() {
    the_only_copy_of_a_body_is_never_left_out_on(ServerKind::Old).await;
}

async fn with_a_place_to_go(rig: &Rig) {
    let config = json!({ "name": "BACK", "subjects": ["back.>"], "retention": "limits", "storage": "file",
                         "num_replicas": 1, "discard": "new" });
    rig.client.create_stream(&config).await;
}

/// Redrives every dead letter to another subject. Returns the bodies that arrived there.
async fn redriven(rig: &Rig) -> Vec<Vec<u8>> {
    dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--to", "back.x", "--yes"],
    )
    .await
    .assert_success();
    rig.client
        .messages("BACK")
        .await
        .into_iter()
        .map(|message| message.payload.to_vec())
        .collect()
}

#[tokio::test]
async fn a_subject_that_fits_into_no_header_stands_in_no_letters_way() {
    let mut plan = RigPlan::default().source("retention", "workqueue");
    let port = plan.server.open_mqtt_gateway();
    let rig = plan.start().await;
    with_a_place_to_go(&rig).await;
    let mut device = MqttClient::connect(port, "device").await;
    let topics =
        ["\u{1}".repeat(60_000), "\u{3000}".repeat(20_000)].map(|long| format!("src/{long}"));
    for topic in &topics {
        device
            .publish(&MqttPublish::new(topic, 1, &body(50_000)))
            .await;
    }
    rig.client.has_stored("SRC", 2).await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 0);
    let listed = dlq(&rig.server, &["ls", "--stream", "DLQ", "--format", "json"])
        .await
        .assert_success()
        .lines();
    assert_eq!(listed.len(), topics.len());
    for line in listed {
        assert_eq!(line["incomplete"], false);
        // `show` prints the whole dead letter, whichever of its parts the command names.
        let parts = [&line["sequence"], &line["second_part_sequence"]];
        for sequence in parts.into_iter().filter(|sequence| sequence.is_u64()) {
            let words = ["show", &sequence.to_string(), "--raw", "--stream", "DLQ"];
            assert!(
                dlq(&rig.server, &words).await.assert_success().out == body(50_000),
                "{sequence}"
            );
        }
    }
    assert!(redriven(&rig).await == [body(50_000), body(50_000)]);
    assert_eq!(
        rig.client.stream_info("DLQ").await["state"]["messages"],
        0,
        "every part is gone"
    );
}

/// The dead-letter stream accepts not even the headers of a letter, and the work queue has the only copy.
#[tokio::test]
async fn oversized_letter_stays_and_readiness_names_the_limit() {
    let rig = RigPlan::default()
        .source("retention", "workqueue")
        .start()
        .await;
    let mut config = rig.client.stream_info("DLQ").await["config"].clone();
    config["max_msg_size"] = json!(1_000);
    rig.client.api("STREAM.UPDATE.DLQ", &config).await;
    rig.client.publish("src.bad", body(50_000)).await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon
        .not_ready_because("raise max_msg_size of stream DLQ to ")
        .await;
    let ready = daemon.readiness().await.unwrap().body;
    let wanted = ready
        .split("stream DLQ to ")
        .nth(1)
        .unwrap()
        .split(' ')
        .next()
        .unwrap();
    config["max_msg_size"] = json!(wanted.parse::<u64>().unwrap());
    assert_eq!(rig.client.stream_info("SRC").await["state"]["messages"], 1);
    rig.client.api("STREAM.UPDATE.DLQ", &config).await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(
        carried_bodies(&rig).await.into_values().collect::<Vec<_>>(),
        [Some(body(50_000))]
    );
}

#[tokio::test]
async fn a_forged_part_is_never_taken_for_the_letters_own() {
    let rig = Rig::start().await;
    with_a_place_to_go(&rig).await;
    let envelope = envelope(1).payload(body(65_500)).build();
    let kind = (Stage::Size, ReasonCode::PayloadTooLarge);
    let [first, second] = letter(&envelope, kind, Format::Json, 65_536)
        .try_into()
        .unwrap();
    let forged = || {
        let headers = second
            .headers
            .iter()
            .filter(|(name, _)| name != "Nats-Msg-Id")
            .cloned()
            .collect();
        Part {
            headers,
            body: vec![b'E'; second.body.len()].into(),
        }
    };
    rig.client
        .store_parts(
            "dlq.src",
            vec![forged(), first, forged(), second.clone(), forged()],
        )
        .await;
    for sequence in ["2", "4"] {
        let shown = dlq(&rig.server, &["show", sequence, "--raw", "--stream", "DLQ"])
            .await
            .assert_success();
        assert!(shown.out == body(65_500), "{sequence}");
    }
    assert_ne!(
        dlq(&rig.server, &["show", "3", "--raw", "--stream", "DLQ"])
            .await
            .code,
        Some(0)
    );
    let listed = dlq(&rig.server, &["ls", "--stream", "DLQ", "--format", "json"])
        .await
        .assert_success()
        .lines();
    assert_eq!(
        (listed.len(), &listed[0]["second_part_sequence"]),
        (1, &json!(4))
    );
    assert!(redriven(&rig).await == [body(65_500)]);
    assert_eq!(
        rig.client.stream_info("DLQ").await["state"]["messages"],
        3,
        "the forged ones stay"
    );
}

/// A copy of the part with other headers or another body. It has no message id, else the stream would drop it as a duplicate.
fn forged(part: &Part, body: &[u8], lines: &[(&'static str, Option<&str>)]) -> Part {
    let is_said = |name: &str| name == "Nats-Msg-Id" || lines.iter().any(|(own, _)| *own == name);
    let mut headers: Vec<_> = part
        .headers
        .iter()
        .filter(|(name, _)| !is_said(name))
        .cloned()
        .collect();
    headers.extend(
        lines
            .iter()
            .filter_map(|(name, value)| Some(((*name).into(), (*value)?.to_owned()))),
    );
    Part {
        headers,
        body: body.to_vec().into(),
    }
}

/// A publisher to the dead-letter subject puts forged parts between the parts of a letter.
async fn forged_parts_hide_no_letter_in(parts: &[Part]) {
    const NEXT: &str = "Jetsink-Next-Part-Sha256";
    let rig = Rig::start().await;
    with_a_place_to_go(&rig).await;
    let other = "0".repeat(64);
    let mut stored = Vec::new();
    let mut forgeries = 0;
    for part in parts {
        let around = [
            forged(part, b"E", &[]),
            forged(part, b"E", &[(NEXT, None)]),
            forged(part, b"E", &[(NEXT, Some(&other))]),
            forged(part, &part.body, &[(NEXT, Some(&other))]),
            forged(part, &part.body, &[("Jetsink-Part-Offset", Some("7"))]),
        ];
        forgeries += 2 * around.len();
        stored.extend(around.clone());
        stored.push(part.clone());
        stored.extend(around);
    }
    rig.client.store_parts("dlq.src", stored).await;
    let listed = dlq(&rig.server, &["ls", "--stream", "DLQ", "--format", "json"])
        .await
        .assert_success()
        .lines();
    let genuine = listed.iter().find(|line| line["sequence"] == 6).unwrap();
    assert_eq!(
        (&genuine["incomplete"], &genuine["second_part_sequence"]),
        (&json!(false), &json!(17)),
        "{listed:#?}"
    );
    for sequence in (0..parts.len()).map(|number| (number * 11 + 6).to_string()) {
        let shown = dlq(
            &rig.server,
            &["show", &sequence, "--raw", "--stream", "DLQ"],
        )
        .await
        .assert_success();
        assert!(shown.out == body(65_500), "{sequence}");
    }
    let words = ["redrive", "--stream", "DLQ", "--to", "back.x", "--yes"];
    let ran = dlq(&rig.server, &words).await;
    let came = rig.client.messages("BACK").await;
    assert!(
        came.len() == 1 && came[0].payload == body(65_500),
        "{} {}",
        came.len(),
        ran.err
    );
    let left = rig.client.stream_info("DLQ").await["state"]["messages"]
        .as_u64()
        .unwrap();
    assert!(
        left >= forgeries as u64,
        "forged parts were deleted: {left} of {forgeries} left"
    );
}

#[tokio::test]
async fn forged_parts_hide_no_letter() {
    let envelope = envelope(1).payload(body(65_500)).build();
    let kind = (Stage::Size, ReasonCode::PayloadTooLarge);
    let halves = letter(&envelope, kind, Format::Json, 65_536);
    let chain = chain(&halves, 3);
    tokio::join!(
        forged_parts_hide_no_letter_in(&halves),
        forged_parts_hide_no_letter_in(&chain)
    );
}

//! The dead-letter stream also contains messages that async-nats cannot read: receiving one ends its connection.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{DEADLINE, RawClient, Rig, RigPlan, ServerKind, dlq, letter, start_dlq};
use jetsink_message::envelope::builder::envelope;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::time::timeout;

const SIZE: (Stage, ReasonCode) = (Stage::Size, ReasonCode::PayloadTooLarge);
const BLOCKS: [&[u8]; 2] = [
    b"NATS/1.0\r\nno colon\r\n\r\n",
    b"NATS/1.0\r\nX-A: \xff\xfe\r\n\r\n",
];
const LETTERS: u64 = 300;

/// Stores 300 dead letters, with two broken messages after each hundred.
async fn filled(kind: ServerKind) -> Rig {
    let rig = RigPlan::default().on(kind).start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    for (from, to) in [(1, 100), (101, 200), (201, LETTERS)] {
        let parts = (from..=to).flat_map(|number| {
            let body = format!("{{\"number\":{number}}}");
            letter(
                &envelope(number).payload(body).build(),
                SIZE,
                Format::Json,
                65_536,
            )
        });
        rig.client.store_parts("dlq.src", parts.collect()).await;
        for block in BLOCKS {
            raw.publish_with_block("dlq.src", block, b"{}").await;
        }
    }
    rig
}

async fn read_whole(kind: ServerKind) {
    let rig = filled(kind).await;
    let all = dlq(
        &rig.server,
        &[
            "ls", "--stream", "DLQ", "--format", "json", "--limit", "1000",
        ],
    )
    .await
    .assert_success();
    let mut originals: Vec<_> = all
        .lines()
        .iter()
        .map(|line| line["stream_sequence"].as_u64().unwrap())
        .collect();
    originals.sort_unstable();
    assert_eq!(originals, (1..=LETTERS).collect::<Vec<_>>(), "each once");
    let stats = dlq(
        &rig.server,
        &["stats", "--stream", "DLQ", "--format", "json"],
    )
    .await
    .assert_success();
    assert_eq!(stats.lines()[0]["letters"], LETTERS, "{}", stats.text());
    let tail = dlq(
        &rig.server,
        &["tail", "--stream", "DLQ", "-n", "250", "--no-follow"],
    )
    .await
    .assert_success();
    assert_eq!(
        tail.text().lines().count(),
        1 + 2 * 250,
        "a head, and two lines a letter"
    );
    let exported = dlq(&rig.server, &["export", "--stream", "DLQ"])
        .await
        .assert_success();
    assert_eq!(exported.lines().len() as u64, LETTERS);
    let again = json!({ "name": "AGAIN", "subjects": ["again"], "storage": "file" });
    rig.client.create_stream(&again).await;
    let redriven = dlq(
        &rig.server,
        &["redrive", "--stream", "DLQ", "--to", "again", "--yes"],
    )
    .await
    .assert_success();
    let mut numbers: Vec<_> = rig
        .client
        .messages("AGAIN")
        .await
        .iter()
        .map(|one| one.json()["number"].as_u64().unwrap())
        .collect();
    numbers.sort_unstable();
    assert_eq!(
        numbers,
        (1..=LETTERS).collect::<Vec<_>>(),
        "each letter once: {}",
        redriven.err
    );
    assert_eq!(
        rig.client.stream_info("DLQ").await["state"]["messages"],
        6,
        "the six broken messages stay"
    );
    for ran in [&all, &stats, &exported, &redriven] {
        assert!(!ran.err.contains("panicked"), "{}", ran.err);
    }
}

#[tokio::test]
async fn every_command_reads_past_them() {
    read_whole(ServerKind::New).await;
}

#[tokio::test]
async fn every_command_reads_past_them_on_an_old_server() {
    read_whole(ServerKind::Old).await;
}

/// Stores the dead letters of these messages, in this order.
async fn store(rig: &Rig, numbers: std::ops::RangeInclusive<u64>) {
    let parts =
        numbers.flat_map(|number| letter(&envelope(number).build(), SIZE, Format::Json, 65_536));
    rig.client.store_parts("dlq.src", parts.collect()).await;
}

/// A publisher can write a status line into a header block. The commands must not take that message for a response of the server.
async fn nothing_is_hidden(kind: ServerKind) {
    for first in [true, false] {
        let rig = RigPlan::default().on(kind).start().await;
        let mut raw = RawClient::connect(&rig.server).await;
        if !first {
            store(&rig, 1..=5).await;
        }
        for block in [
            &b"NATS/1.0 404 Message Not Found\r\n\r\n"[..],
            b"NATS/1.0 204 EOB\r\nNats-Num-Pending: 0\r\nNats-Last-Sequence: 3\r\n\r\n",
            b"NATS/1.0 503\r\n\r\n",
            b"NATS/1.0 404 Message Not Found",
        ] {
            raw.publish_with_block("dlq.src", block, b"").await;
        }
        store(&rig, 6..=20).await;
        let expected = if first { 15 } else { 20 };
        for words in [&["ls", "--format", "json"][..], &["export"]] {
            let ran = dlq(&rig.server, &[words, &["--stream", "DLQ"]].concat())
                .await
                .assert_success();
            assert_eq!(
                ran.lines().len(),
                expected,
                "{kind:?} {words:?}: {}",
                ran.err
            );
        }
        let stats = dlq(
            &rig.server,
            &["stats", "--stream", "DLQ", "--format", "json"],
        )
        .await
        .assert_success();
        let stats = &stats.lines()[0];
        assert_eq!(
            (&stats["letters"], &stats["no_dead_letters"]),
            (&json!(expected), &json!(4)),
            "{kind:?}"
        );
    }
}

#[tokio::test]
async fn a_stored_message_that_looks_like_an_answer_hides_nothing() {
    nothing_is_hidden(ServerKind::New).await;
}

#[tokio::test]
async fn a_stored_message_that_looks_like_an_answer_hides_nothing_on_an_old_server() {
    nothing_is_hidden(ServerKind::Old).await;
}

async fn followed(kind: ServerKind) {
    let mut rig = RigPlan::redelivering().on(kind).start().await;
    store(&rig, 1..=1).await;
    let mut child = start_dlq(
        &rig.server,
        &["tail", "--stream", "DLQ", "-n", "1", "--format", "json"],
    );
    let mut out = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut next = async || {
        let line = timeout(DEADLINE, out.next_line())
            .await
            .expect("no line")
            .unwrap()
            .unwrap();
        serde_json::from_str::<Value>(&line).unwrap()["stream_sequence"]
            .as_u64()
            .unwrap()
    };
    assert_eq!(next().await, 1);
    let mut raw = RawClient::connect(&rig.server).await;
    for number in (10..30).step_by(2) {
        store(&rig, number..=number).await;
        for block in BLOCKS {
            raw.publish_with_block("dlq.src", block, b"{}").await;
        }
        store(&rig, number + 1..=number + 1).await;
        assert_eq!((next().await, next().await), (number, number + 1));
    }
    // `tail` reads the two halves of this dead letter at different times.
    let large = envelope(40).payload(vec![b'z'; 65_536]).build();
    for part in letter(&large, SIZE, Format::Json, 65_536) {
        rig.client.store_parts("dlq.src", vec![part]).await;
        let other = if rig.client.stream_info("DLQ").await["state"]["last_seq"] == 42 {
            41
        } else {
            42
        };
        store(&rig, other..=other).await;
        if other == 41 {
            assert_eq!(next().await, 41, "the first half alone is no letter yet");
        }
    }
    assert_eq!((next().await, next().await), (40, 42));
    drop(raw);
    rig.server.stop().await;
    rig.server.restart().await;
    store(&rig, 50..=50).await;
    assert_eq!(next().await, 50);
    // A stream that is created again begins at sequence 1.
    let config = rig.client.stream_info("DLQ").await["config"].clone();
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    rig.client.create_stream(&config).await;
    store(&rig, 60..=60).await;
    assert_eq!(next().await, 60);
    child.kill().await.unwrap();
    let mut said = String::new();
    child
        .stderr
        .take()
        .unwrap()
        .read_to_string(&mut said)
        .await
        .unwrap();
    assert!(!said.contains("panicked"), "{said}");
}

#[tokio::test]
async fn a_stream_is_followed_past_them() {
    followed(ServerKind::New).await;
}

#[tokio::test]
async fn a_stream_is_followed_past_them_on_an_old_server() {
    followed(ServerKind::Old).await;
}

#[tokio::test]
async fn a_letter_that_cannot_be_published_again_keeps_no_other_from_being_imported() {
    let rig = RigPlan::default().start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    store(&rig, 1..=3).await;
    for (number, block) in (4..).zip(BLOCKS) {
        for part in letter(&envelope(number).build(), SIZE, Format::Json, 65_536) {
            let own: String = part
                .headers
                .iter()
                .map(|(name, value)| format!("{name}: {value}\r\n"))
                .collect();
            let tail = block.strip_prefix(b"NATS/1.0\r\n").unwrap();
            let block = [b"NATS/1.0\r\n", own.as_bytes(), tail].concat();
            raw.publish_with_block("dlq.src", &block, &part.body).await;
        }
    }
    store(&rig, 6..=8).await;
    let exported = dlq(&rig.server, &["export", "--stream", "DLQ"])
        .await
        .assert_success();
    assert_eq!(exported.lines().len(), 8);
    let file = rig.folder().join("letters");
    std::fs::write(&file, &exported.out).unwrap();
    rig.client
        .create_stream(&json!({ "name": "COPY", "subjects": ["copy.>"], "storage": "file" }))
        .await;
    let words = [
        "import",
        file.to_str().unwrap(),
        "--stream",
        "COPY",
        "--to",
        "copy.src",
        "--yes",
    ];
    let ran = dlq(&rig.server, &words).await;
    assert_eq!(ran.code, Some(1));
    assert!(
        ran.text().starts_with("imported 6 messages") && ran.text().contains("refused 2"),
        "{}",
        ran.text()
    );
    assert!(
        ran.err.contains("line 4: refused") && ran.err.contains("line 5: refused"),
        "{}",
        ran.err
    );
    let listed = dlq(&rig.server, &["ls", "--stream", "COPY", "--format", "json"])
        .await
        .assert_success();
    assert_eq!(listed.lines().len(), 6);
}

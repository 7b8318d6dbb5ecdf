//! `jetsink dlq redrive --through-pipeline` passes originals through the gate into the sink. No other consumer gets them.

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{Daemon, Rig, Settings, dlq, letter, oversized, records, sequences, small};
use jetsink_message::envelope::builder::envelope;
use jetsink_message::envelope::{Envelope, SourceNames};
use serde_json::json;

fn write(rig: &Rig, name: &str, settings: &Settings) -> String {
    let file = rig.folder().join(name);
    std::fs::write(&file, settings.text()).unwrap();
    file.to_str().unwrap().to_owned()
}

async fn left(rig: &Rig) -> u64 {
    rig.client.stream_info("DLQ").await["state"]["messages"]
        .as_u64()
        .unwrap()
}

#[tokio::test]
async fn rejected_messages_pass_a_mended_gate_into_the_sink_once() {
    let rig = Rig::start().await;
    rig.client
        .publish_many("src.a", [small(1), oversized(5), small(1)].concat())
        .await;
    let strict = rig.settings_for_small();
    let mut daemon = Daemon::start(&strict, &[]);
    daemon.ready().await;
    rig.drained().await;
    assert_eq!(left(&rig).await, 5);

    let strict = write(&rig, "strict.toml", &strict);
    let locked = dlq(
        &rig.server,
        &["redrive", "-c", &strict, "--through-pipeline", "--yes"],
    )
    .await;
    assert!(
        locked.code == Some(1) && locked.err.contains("sink_locked"),
        "{}",
        locked.err
    );
    daemon.stop().await;
    let again = dlq(
        &rig.server,
        &["redrive", "-c", &strict, "--through-pipeline", "--yes"],
    )
    .await;
    assert_eq!(again.code, Some(1));
    assert!(
        again
            .err
            .contains("rejected again, size: payload_too_large"),
        "{}",
        again.err
    );
    assert_eq!(
        left(&rig).await,
        5,
        "a letter whose original is rejected again stays"
    );
    assert_eq!(sequences(&rig.sink()), [1, 7]);

    let mended = write(&rig, "mended.toml", &rig.settings());
    let mut spread = rig.settings();
    spread.set("sink.file.partition", "{payload.region}");
    let spread = write(&rig, "spread.toml", &spread);
    let ran = dlq(
        &rig.server,
        &["redrive", "-c", &spread, "--through-pipeline", "--dry-run"],
    )
    .await
    .assert_success();
    let told =
        "refused by the sink: sink_refused: the message has no usable value for payload.region";
    assert!(
        ran.text().contains(told) && ran.text().contains("keep 5"),
        "{}",
        ran.text()
    );

    let before = rig.client.stream_info("SRC").await["state"].clone();
    let ran = dlq(
        &rig.server,
        &["redrive", "2", "-c", &mended, "--through-pipeline", "--yes"],
    )
    .await
    .assert_success();
    assert!(ran.text().contains("redriven 1, kept 0"), "{}", ran.text());
    let ran = dlq(
        &rig.server,
        &["redrive", "-c", &mended, "--through-pipeline", "--yes"],
    )
    .await
    .assert_success();
    assert!(ran.text().contains("redriven 4, kept 0"), "{}", ran.text());
    assert_eq!(left(&rig).await, 0);
    let mut found = sequences(&rig.sink());
    found.sort_unstable();
    assert_eq!(found, [1, 2, 3, 4, 5, 6, 7]);
    let after = rig.client.stream_info("SRC").await["state"].clone();
    assert_eq!(
        before["last_seq"], after["last_seq"],
        "nothing was published to the source stream"
    );
}

#[tokio::test]
async fn letter_of_a_stored_message_is_only_deleted() {
    let rig = Rig::start().await;
    rig.client.publish_many("src.a", oversized(2)).await;
    let mut daemon = Daemon::start(&rig.settings_for_small(), &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    let mended = write(&rig, "mended.toml", &rig.settings());
    // Export and import make the state after a crash between the write to the sink and the deletion of the dead letters.
    let lines = rig.folder().join("letters");
    dlq(
        &rig.server,
        &["export", "-c", &mended, "-o", lines.to_str().unwrap()],
    )
    .await
    .assert_success();
    dlq(
        &rig.server,
        &["redrive", "-c", &mended, "--through-pipeline", "--yes"],
    )
    .await
    .assert_success();
    dlq(
        &rig.server,
        &["import", lines.to_str().unwrap(), "-c", &mended, "--yes"],
    )
    .await
    .assert_success();
    assert_eq!(left(&rig).await, 2);
    let ran = dlq(
        &rig.server,
        &["redrive", "-c", &mended, "--through-pipeline", "--yes"],
    )
    .await
    .assert_success();
    assert!(
        ran.text()
            .contains("redriven 2 (2 of them were there already), kept 0"),
        "{}",
        ran.text()
    );
    assert_eq!(sequences(&rig.sink()), [1, 2]);
    assert_eq!(left(&rig).await, 0);
}

#[tokio::test]
async fn the_result_counts_the_messages_that_came_from_the_source_stream() {
    for way in [&[][..], &["--through-pipeline"]] {
        let rig = Rig::start().await;
        let mut redacted = async_nats::HeaderMap::new();
        redacted.insert("Cookie", "x");
        rig.client
            .publish_with("src.a", redacted, oversized(1).remove(0))
            .await;
        rig.client.publish_many("src.a", oversized(1)).await;
        let daemon = Daemon::start(&rig.settings_for_small(), &[]);
        rig.drained().await;
        daemon.stop().await;
        let file = write(&rig, "own.toml", &rig.settings());
        let redrive = async |flag| {
            let words = [&["redrive", "-c", &file, "--format", "json", flag], way].concat();
            dlq(&rig.server, &words).await.assert_success().lines()
        };
        let planned = redrive("--dry-run").await;
        let count = |wanted: bool| {
            planned
                .iter()
                .filter(|line| line["from_source_stream"] == wanted)
                .count()
        };
        assert_eq!((count(true), count(false)), (1, 1));
        let done = redrive("--yes").await;
        assert_eq!(
            (&done[0]["redriven"], &done[0]["from_source_stream"]),
            (&json!(2), &json!(1))
        );
    }
}

/// If the sink stored the forged message, it would remember the sequence, and later drop the genuine message as a duplicate.
#[tokio::test]
async fn a_forged_letter_takes_no_messages_place() {
    let rig = Rig::start().await;
    let sequence = rig.client.publish("src.a", "{\"genuine\":true}").await;
    let stored = rig
        .client
        .api("STREAM.MSG.GET.SRC", &json!({ "seq": sequence }))
        .await;
    let stored_at = Timestamp::from_rfc3339(stored["message"]["time"].as_str().unwrap()).unwrap();
    let original = envelope(sequence)
        .source(SourceNames::shared("SRC", "w"))
        .subject("src.a");
    let original = Envelope {
        stored_at,
        ..original.payload("{\"genuine\":false}").build()
    };
    let parts = letter(
        &original,
        (Stage::Sink, ReasonCode::SinkRefused),
        Format::Json,
        65_536,
    );
    rig.client.store_parts("dlq.src", parts).await;
    let file = write(&rig, "own.toml", &rig.settings());
    dlq(
        &rig.server,
        &["redrive", "-c", &file, "--through-pipeline", "--yes"],
    )
    .await;
    let mut daemon = Daemon::start(&rig.settings(), &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    let written = records(&rig.sink());
    assert_eq!(
        (written.len(), &written[0].json["payload"]),
        (1, &json!({ "genuine": true }))
    );
}

/// Whatever a dead letter contains about its original, neither the command nor the daemon may fail on it.
#[tokio::test]
async fn facts_that_no_message_can_have_break_nothing() {
    let rig = Rig::start().await;
    let file = write(&rig, "own.toml", &rig.settings());
    for (sequence, time) in [
        (u64::MAX, "2262-04-11T23:47:16.854775807Z"),
        (u64::MAX - 1, "1677-09-21T00:12:43.145224192Z"),
        (0, "1970-01-01T00:00:00Z"),
        (1 << 63, "9999-12-31T23:59:59Z"),
    ] {
        let record = json!({
            "schema": "jetsink.dead_letter.v1", "subject": "src.a", "stream": "SRC", "stream_sequence": sequence,
            "consumer": "w", "reason": "sink_refused", "timestamp": time, "failed_at": time, "delivery_count": u64::MAX,
            "headers": {}, "payload": { "original_size_bytes": u64::MAX }, "payload_base64": "e30=",
        });
        rig.client.publish("dlq.src", record.to_string()).await;
    }
    for words in [
        &["ls", "-c", &file][..],
        &["stats", "-c", &file],
        &["show", "1", "-c", &file],
        &["redrive", "-c", &file, "--through-pipeline", "--dry-run"],
        &["redrive", "-c", &file, "--through-pipeline", "--yes"],
    ] {
        let ran = dlq(&rig.server, words).await;
        assert!(
            matches!(ran.code, Some(0 | 1)) && !ran.err.contains("panicked"),
            "{words:?}: {}",
            ran.err
        );
    }
    rig.client.publish("src.a", "{\"genuine\":true}").await;
    let mut daemon = Daemon::start(&rig.settings(), &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    assert!(
        records(&rig.sink())
            .iter()
            .any(|record| record.json["payload"]["genuine"] == true)
    );
}

#[tokio::test]
async fn letters_of_other_streams_are_not_this_pipelines() {
    let rig = Rig::start().await;
    let source = SourceNames::shared("OTHER", "w");
    let parts = letter(
        &envelope(1).source(source).build(),
        (Stage::Sink, ReasonCode::SinkRefused),
        Format::Json,
        65_536,
    );
    rig.client.store_parts("dlq.src", parts).await;
    let file = write(&rig, "own.toml", &rig.settings());
    let ran = dlq(
        &rig.server,
        &["redrive", "1", "-c", &file, "--through-pipeline", "--yes"],
    )
    .await;
    assert!(
        ran.code == Some(1) && ran.err.contains("it is from stream OTHER"),
        "{}",
        ran.err
    );
    assert_eq!(left(&rig).await, 1);
}

#[tokio::test]
async fn records_are_alone_on_standard_output() {
    let rig = Rig::start().await;
    let parts = letter(
        &envelope(1).build(),
        (Stage::Sink, ReasonCode::SinkRefused),
        Format::Json,
        65_536,
    );
    rig.client.store_parts("dlq.src", parts).await;
    let mut settings = rig.settings();
    settings.unset("sink.file").set("sink.type", "stdout");
    let file = write(&rig, "own.toml", &settings);
    let ran = dlq(
        &rig.server,
        &["redrive", "-c", &file, "--through-pipeline", "--yes"],
    )
    .await
    .assert_success();
    let records = ran.lines();
    assert_eq!(
        (records.len(), records[0]["stream_sequence"].as_u64()),
        (1, Some(1)),
        "{}",
        ran.text()
    );
    assert!(ran.err.contains("redriven 1, kept 0"), "{}", ran.err);
}

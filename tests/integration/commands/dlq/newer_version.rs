//! Dead letters and exported lines of a newer jetsink are named as such, and no command deletes them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::{Format, Part, SCHEMA};
use jetsink_harness::{Rig, dlq, letter};
use jetsink_message::envelope::builder::envelope;
use serde_json::json;

const NEWER: &str = "made by a newer jetsink";
const V2: &str = "jetsink.dead_letter.v2";

fn of(sequence: u64, format: Format) -> Part {
    letter(
        &envelope(sequence).build(),
        (Stage::Sink, ReasonCode::SinkRefused),
        format,
        65_536,
    )
    .remove(0)
}

fn newer(part: Part) -> Part {
    let headers = part
        .headers
        .into_iter()
        .map(|(name, value)| (name, value.replace(SCHEMA, V2)));
    Part {
        headers: headers.collect(),
        body: String::from_utf8_lossy(&part.body)
            .replace(SCHEMA, V2)
            .into(),
    }
}

#[tokio::test]
async fn letters_of_a_newer_format_are_named_and_stay() {
    let rig = Rig::start().await;
    let letters = vec![
        newer(of(1, Format::Json)),
        newer(of(2, Format::Original)),
        of(3, Format::Json),
    ];
    rig.client.store_parts("dlq.src", letters).await;
    for (words, code) in [
        (&["ls"][..], 0),
        (&["stats"], 0),
        (&["tail", "--no-follow"], 0),
        (&["show", "1"], 1),
        (&["show", "2"], 1),
        (&["export"], 1),
        (&["redrive", "2", "--yes"], 1),
        (&["redrive", "--yes"], 1),
        (&["discard", "1", "--because", "x", "--yes"], 1),
        (&["discard", "--all", "--because", "x", "--yes"], 1),
    ] {
        let ran = dlq(&rig.server, &[words, &["--stream", "DLQ"]].concat()).await;
        assert!(
            ran.code == Some(code) && ran.err.contains(NEWER),
            "{words:?}: {ran:?}"
        );
        assert!(
            !ran.err.contains("delete") && !ran.err.contains("rmm"),
            "{words:?}: {}",
            ran.err
        );
    }
    assert_eq!(rig.dead_letters().await, [1, 2]);
    assert_eq!(
        rig.client.messages("SRC").await.len(),
        1,
        "the letter of this version was redriven"
    );
    let stats = dlq(
        &rig.server,
        &["stats", "--stream", "DLQ", "--format", "json"],
    )
    .await
    .assert_success()
    .lines();
    assert_eq!(
        (&stats[0]["newer_format"], &stats[0]["no_dead_letters"]),
        (&json!(2), &json!(0))
    );
}

#[tokio::test]
async fn lines_of_a_newer_format_are_named_and_the_others_imported() {
    let rig = Rig::start().await;
    rig.client
        .store_parts("dlq.src", vec![of(1, Format::Json)])
        .await;
    rig.client
        .create_stream(&json!({ "name": "COPY", "subjects": ["copy.>"] }))
        .await;
    let mut line = dlq(&rig.server, &["export", "--stream", "DLQ"])
        .await
        .assert_success()
        .lines()
        .remove(0);
    assert_eq!(
        line.as_object_mut().unwrap().remove("schema"),
        Some(json!("jetsink.dlq_export.v1"))
    );
    let newer_line = json!({ "schema": "jetsink.dlq_export.v2", "message": {} });
    let mut newer_letter = line.clone();
    newer_letter["body_base64"] = STANDARD.encode(newer(of(1, Format::Json)).body).into();
    let file = rig.folder().join("letters");
    std::fs::write(&file, format!("{newer_line}\n{newer_letter}\n{line}\n")).unwrap();
    let words = [
        "import",
        file.to_str().unwrap(),
        "--stream",
        "COPY",
        "--to",
        "copy.x",
        "--yes",
    ];
    let ran = dlq(&rig.server, &words).await;
    assert!(
        ran.code == Some(1) && ran.err.matches(NEWER).count() == 2,
        "{ran:?}"
    );
    assert_eq!(rig.client.messages("COPY").await.len(), 1);
}

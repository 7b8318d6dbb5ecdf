//! The dead letters in docs/reference/formats.md are what jetsink writes.

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_dead_letter::{Format, Letter, Part, RecordSettings, SizeBudget, render};
use jetsink_message::envelope::{Body, Envelope, Headers, Metadata, SharedMetadata, SourceNames};
use serde_json::Value;

use crate::read_page;

fn example(format: Format) -> Part {
    let mut headers = Headers::new();
    headers.append("Nats-Msg-Id", "order-17");
    headers.append("Nats-Sinks-Priority", "high");
    headers.append("Nats-Sinks-Labels", "a;b");
    let envelope = Envelope {
        subject: "orders.new".into(),
        headers,
        payload: Bytes::from(r#"{"order":17}"#),
        body: Body::Present,
        source: SourceNames::shared("ORDERS", "sink"),
        stream_sequence: 42,
        consumer_sequence: 50,
        delivery_count: 2,
        stored_at: Timestamp(1_796_078_187_322_511_484),
        pending: 3,
        metadata: SharedMetadata::new(Metadata {
            priority: Some("high".into()),
            labels: vec!["a".into(), "b".into()],
            ..Metadata::default()
        }),
    };
    let rejection = jetsink_doubles::builders::rejection(
        Stage::Size,
        ReasonCode::PayloadTooLarge,
        ErrorType::SizePolicyViolation,
        "the payload has 12 bytes, the limit is 8",
    );
    let letter = Letter {
        envelope: &envelope,
        rejection: &rejection,
        failed_at: Timestamp(1_796_078_190_000_000_000),
        sink: None,
    };
    let settings = RecordSettings {
        format,
        ..RecordSettings::default()
    };
    let budget = SizeBudget {
        max_payload: 1 << 20,
        source_keeps_body: true,
    };
    render(&letter, &settings, budget).unwrap().remove(0)
}

fn header_lines(part: &Part) -> String {
    let lines = part
        .headers
        .iter()
        .map(|(name, value)| format!("{name}: {value}").trim_end().to_owned());
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn the_page_shows_what_the_program_writes() {
    let page = read_page("docs/reference/formats.md");
    let (json, original) = (example(Format::Json), example(Format::Original));
    let record: Value = serde_json::from_slice(&json.body).unwrap();
    for (language, block) in [
        ("json", serde_json::to_string_pretty(&record).unwrap()),
        ("text", header_lines(&json)),
        ("text", header_lines(&original)),
    ] {
        let block = format!("```{language}\n{block}\n```");
        assert!(page.contains(&block), "the page should show\n{block}");
    }
}

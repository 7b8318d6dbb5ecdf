//! What every dead letter must keep, whatever the message.

mod properties;
mod read_back;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_base::text::sha256_hex;
use jetsink_message::envelope::{Body, Headers, Metadata, SharedMetadata, SourceNames};
use proptest::prelude::{Just, Strategy, any, prop, prop_assert, prop_assert_eq, proptest};
use serde_json::Value;
use serde_json::value::RawValue;

use super::redact::REDACTED;
use super::*;

const KEEPS: SizeBudget = SizeBudget {
    max_payload: 1 << 20,
    source_keeps_body: true,
};
const WORK_QUEUE: SizeBudget = SizeBudget {
    max_payload: 65_536,
    source_keeps_body: false,
};

fn envelope(payload: impl Into<Bytes>, lines: &[(&str, &[u8])]) -> Envelope {
    let mut headers = Headers::new();
    for (name, value) in lines {
        headers.append(*name, value.to_vec());
    }
    Envelope {
        subject: "orders.new".into(),
        headers,
        payload: payload.into(),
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
    }
}

fn rejection(detail: &str) -> Rejection {
    Rejection {
        stage: Stage::Size,
        reason: ReasonCode::PayloadTooLarge,
        error_type: ErrorType::SizePolicyViolation,
        detail: detail.into(),
        quote: None,
        position: None,
    }
}

fn rendered(
    envelope: &Envelope,
    rejection: &Rejection,
    settings: &RecordSettings,
    budget: SizeBudget,
) -> Result<Vec<Part>, TooLarge> {
    let letter = Letter {
        envelope,
        rejection,
        failed_at: Timestamp(1_796_078_190_000_000_000),
        sink: None,
    };
    render(&letter, settings, budget)
}

fn original() -> RecordSettings {
    RecordSettings {
        format: Format::Original,
        ..RecordSettings::default()
    }
}

fn header<'a>(part: &'a Part, name: &str) -> Option<&'a str> {
    part.headers
        .iter()
        .find(|(own, _)| own == name)
        .map(|(_, value)| value.as_str())
}

fn number(part: &Part, name: &str) -> usize {
    header(part, name).unwrap().parse().unwrap()
}

/// Bytes of the message as the server counts them, from the written lines.
fn published_bytes(part: &Part) -> usize {
    let mut wire = String::from("NATS/1.0\r\n");
    for (name, value) in &part.headers {
        wire.push_str(&format!("{name}: {value}\r\n"));
    }
    wire.push_str("\r\n");
    wire.len() + part.body.len()
}

/// The original's header block and body from parts of the original format.
fn recovered(parts: &[Part]) -> (Vec<u8>, Vec<u8>) {
    if let [part] = parts {
        let block =
            header(part, "Jetsink-Original-Headers").map(|text| STANDARD.decode(text).unwrap());
        return (block.unwrap_or_default(), part.body.to_vec());
    }
    let joined: Vec<u8> = parts.iter().flat_map(|part| part.body.to_vec()).collect();
    let (mut offset, first) = (0, &parts[0]);
    for (index, part) in parts.iter().enumerate() {
        assert_eq!(
            header(part, "Jetsink-Part"),
            Some(&*format!("{}/{}", index + 1, parts.len()))
        );
        assert_eq!(number(part, "Jetsink-Part-Offset"), offset);
        assert_eq!(number(part, "Jetsink-Data-Bytes"), joined.len());
        offset += part.body.len();
    }
    let subject = header(first, "Jetsink-Subject-Bytes").map_or(0, |bytes| bytes.parse().unwrap());
    let (block, body) = joined[subject..].split_at(number(first, "Jetsink-Original-Headers-Bytes"));
    (block.to_vec(), body.to_vec())
}

fn wire_lines(block: &[u8]) -> Vec<(String, Vec<u8>)> {
    let mut lines = Vec::new();
    let mut rest = block.strip_prefix(b"NATS/1.0\r\n").unwrap_or_default();
    while let Some(end) = rest
        .windows(2)
        .position(|pair| pair == b"\r\n")
        .filter(|end| *end > 0)
    {
        let line = &rest[..end];
        let colon = line.windows(2).position(|pair| pair == b": ").unwrap();
        lines.push((
            String::from_utf8(line[..colon].to_vec()).unwrap(),
            line[colon + 2..].to_vec(),
        ));
        rest = &rest[end + 2..];
    }
    lines
}

#[test]
fn a_json_letter_has_every_field_and_its_keys_are_sorted() {
    let lines: &[(&str, &[u8])] = &[
        ("Nats-Msg-Id", b"id-1"),
        ("X", b"1"),
        ("X", b"2"),
        ("Raw", b"\xff"),
        ("Nats-Rollup", b"all"),
    ];
    let envelope = envelope("hello", lines);
    let parts = rendered(
        &envelope,
        &rejection("5 bytes, limit 4"),
        &RecordSettings::default(),
        KEEPS,
    )
    .unwrap();
    assert_eq!(parts.len(), 1);
    let text = std::str::from_utf8(&parts[0].body).unwrap();
    assert_eq!(
        text,
        concat!(
            r#"{"classification":null,"consumer":"sink","consumer_sequence":50,"delivery_count":2,"#,
            r#""error":"5 bytes, limit 4","error_type":"SizePolicyViolationError","#,
            r#""failed_at":"2026-11-30T22:36:30.000000000Z","#,
            r#""headers":{"Nats-Msg-Id":"id-1","Nats-Rollup":"all","Raw":{"base64":"/w=="},"X":["1","2"]},"#,
            r#""idempotency_key":"stream-sequence:ORDERS:42","idempotency_key_unavailable_reason":null,"#,
            r#""labels":["a","b"],"message_id":"id-1","#,
            r#""payload":{"delivered_size_bytes":5,"nats_msg_size_header":null,"#,
            r#""nats_msg_size_header_malformed":false,"omitted":false,"omitted_reason":null,"#,
            r#""original_size_bytes":5,"present":true,"#,
            r#""sha256":"2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824"},"#,
            r#""payload_base64":"aGVsbG8=","pending":3,"priority":"high","reason":"payload_too_large","#,
            r#""redelivered":true,"schema":"jetsink.dead_letter.v1","sink":null,"stage":"size","#,
            r#""stream":"ORDERS","stream_sequence":42,"subject":"orders.new","#,
            r#""timestamp":"2026-11-30T22:36:27.322511484Z"}"#,
        )
    );
    // serde_json sorts the keys of a parsed object, so equal text means that they were sorted.
    assert_eq!(
        serde_json::from_str::<Value>(text).unwrap().to_string(),
        text
    );
    let names: Vec<_> = parts[0]
        .headers
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    assert_eq!(
        names,
        [
            "Nats-Msg-Id=jetsink.dlq.ORDERS.sink.42.1796078187322511484",
            "Nats-Sinks-Error-Type=SizePolicyViolationError",
            "Nats-Sinks-Original-Subject=orders.new",
            "Jetsink-Reason=payload_too_large",
            "Jetsink-Stage=size",
            "Jetsink-Stream=ORDERS",
            "Jetsink-Stream-Sequence=42",
            "Jetsink-Consumer=sink",
            "Jetsink-Delivery-Count=2",
        ]
    );
}

#[test]
fn a_letter_belongs_to_the_trace_of_its_message() {
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    for (value, expected) in [(trace, Some(trace)), ("CANARY", None)] {
        let envelope = envelope("hello", &[("traceparent", value.as_bytes())]);
        for settings in [RecordSettings::default(), original()] {
            let parts = rendered(&envelope, &rejection(""), &settings, KEEPS).unwrap();
            assert_eq!(header(&parts[0], "traceparent"), expected);
        }
    }
}

#[test]
fn unrequested_parts_are_absent() {
    let envelope = envelope("hello", &[("X", b"1")]);
    let settings = RecordSettings {
        include_error: false,
        include_headers: false,
        include_payload: false,
        ..RecordSettings::default()
    };
    let parts = rendered(&envelope, &rejection("because"), &settings, KEEPS).unwrap();
    let record: Value = serde_json::from_slice(&parts[0].body).unwrap();
    for absent in [
        "error",
        "error_type",
        "headers",
        "payload_base64",
        "payload_unavailable_reason",
    ] {
        assert!(record.get(absent).is_none(), "{absent}");
    }
    let settings = RecordSettings {
        format: Format::Original,
        ..settings
    };
    let parts = rendered(&envelope, &rejection("because"), &settings, KEEPS).unwrap();
    assert!(parts[0].body.is_empty());
    assert_eq!(header(&parts[0], "Jetsink-Error"), None);
    assert_eq!(header(&parts[0], "Jetsink-Original-Headers"), None);
}

#[test]
fn a_body_that_the_server_left_out_is_said_to_be_missing() {
    let mut envelope = envelope("", &[("Nats-Msg-Size", b"12x")]);
    envelope.body = Body::Omitted {
        original_size: None,
        malformed: true,
    };
    let parts = rendered(
        &envelope,
        &rejection("x"),
        &RecordSettings::default(),
        WORK_QUEUE,
    )
    .unwrap();
    let record: Value = serde_json::from_slice(&parts[0].body).unwrap();
    assert_eq!(record["payload_unavailable_reason"], "headers_only");
    assert!(record.get("payload_base64").is_none());
    let expected = serde_json::json!({
        "present": false, "omitted": true, "omitted_reason": "headers_only", "original_size_bytes": null,
        "delivered_size_bytes": 0, "nats_msg_size_header": "12x", "nats_msg_size_header_malformed": true,
        "sha256": null,
    });
    assert_eq!(record["payload"], expected);
    let parts = rendered(&envelope, &rejection("x"), &original(), WORK_QUEUE).unwrap();
    assert_eq!(
        header(&parts[0], "Jetsink-Payload-Unavailable-Reason"),
        Some("headers_only")
    );
    assert_eq!(
        header(&parts[0], "Jetsink-Payload-Size-Header-Malformed"),
        Some("true")
    );
}

#[test]
fn a_loss_is_recorded_without_a_body_a_time_or_anything_that_nobody_knows() {
    let mut envelope = envelope("", &[]);
    (envelope.body, envelope.subject) = (Body::Lost, String::new());
    let unwanted = RecordSettings {
        include_payload: false,
        ..RecordSettings::default()
    };
    for settings in [RecordSettings::default(), unwanted] {
        let parts = rendered(&envelope, &rejection("x"), &settings, WORK_QUEUE).unwrap();
        let record: Value = serde_json::from_slice(&parts[0].body).unwrap();
        assert_eq!(record["payload_unavailable_reason"], "message_lost");
        assert_eq!(record["headers_unavailable_reason"], "message_lost");
        for absent in ["timestamp", "payload_base64", "headers"] {
            assert!(record.get(absent).is_none(), "{absent}");
        }
        let payload = &record["payload"];
        assert_eq!(
            (&payload["present"], &payload["omitted"]),
            (&Value::Bool(false), &Value::Bool(false))
        );
        assert_eq!(
            (&payload["sha256"], &payload["original_size_bytes"]),
            (&Value::Null, &Value::Null)
        );
        let recovered = parse(&parts).unwrap();
        assert_eq!(
            (
                recovered.body,
                recovered.headers,
                recovered.summary.stored_at
            ),
            (None, None, None)
        );
    }
    let parts = rendered(&envelope, &rejection("x"), &original(), WORK_QUEUE).unwrap();
    assert_eq!(
        header(&parts[0], "Jetsink-Payload-Unavailable-Reason"),
        Some("message_lost")
    );
    assert_eq!(header(&parts[0], "Jetsink-Timestamp"), None);
    let recovered = parse(&parts).unwrap();
    assert_eq!(
        (
            recovered.body,
            recovered.headers,
            recovered.summary.stored_at
        ),
        (None, None, None)
    );
}

#[test]
fn the_form_follows_the_size() {
    // With `max_payload` 65536, and a reason of 8 KB with line breaks and letters that are not ASCII.
    let detail = "größer\r\n".repeat(1024);
    for (size, expected) in [
        (40_000, "json"),
        (50_000, "original"),
        (65_400, "parts"),
        (65_536, "parts"),
    ] {
        let payload = vec![7_u8; size];
        let envelope = envelope(payload.clone(), &[("A", b"b")]);
        let parts = rendered(
            &envelope,
            &rejection(&detail),
            &RecordSettings::default(),
            WORK_QUEUE,
        )
        .unwrap();
        let form = match parts.as_slice() {
            [part] if header(part, "Jetsink-Schema").is_none() => "json",
            [_] => "original",
            _ => "parts",
        };
        assert_eq!(form, expected, "{size}");
        assert!(parts.iter().all(|part| published_bytes(part) <= 65_536));
        if form == "json" {
            let record: Value = serde_json::from_slice(&parts[0].body).unwrap();
            assert_eq!(
                STANDARD
                    .decode(record["payload_base64"].as_str().unwrap())
                    .unwrap(),
                payload
            );
            assert!(record["error"].as_str().unwrap().len() <= 512);
        } else {
            let (block, body) = recovered(&parts);
            assert_eq!(body, payload);
            assert_eq!(wire_lines(&block), [("A".to_owned(), b"b".to_vec())]);
        }
    }
}

#[test]
fn a_body_is_left_out_only_where_that_loses_nothing_or_is_allowed() {
    let envelope = envelope(vec![1; 200_000], &[]);
    let settings = RecordSettings::default();
    let parts = rendered(&envelope, &rejection("x"), &settings, WORK_QUEUE).unwrap();
    assert!(
        parts.len() == 4 && recovered(&parts).1 == envelope.payload,
        "{parts:?}"
    );
    let tiny = SizeBudget {
        max_payload: 1_000,
        ..WORK_QUEUE
    };
    let error = rendered(&envelope, &rejection("x"), &settings, tiny).unwrap_err();
    assert!((1_001..2_000).contains(&error.needed), "{error}");
    let smallest = SizeBudget {
        max_payload: error.needed,
        ..WORK_QUEUE
    };
    let parts = rendered(&envelope, &rejection("x"), &settings, smallest).unwrap();
    assert!(
        parts.len() == MAX_PARTS && parse(&parts).unwrap().body == Some(envelope.payload.clone())
    );

    let kept = SizeBudget {
        source_keeps_body: true,
        ..WORK_QUEUE
    };
    let allowed = RecordSettings {
        allow_body_loss: true,
        ..settings.clone()
    };
    for (settings, budget) in [(&settings, kept), (&allowed, WORK_QUEUE)] {
        let parts = rendered(&envelope, &rejection("x"), settings, budget).unwrap();
        assert_eq!(parts.len(), 1);
        let record: Value = serde_json::from_slice(&parts[0].body).unwrap();
        assert_eq!(record["payload_unavailable_reason"], "exceeds_max_payload");
        assert_eq!(record["payload"]["present"], true);
        assert_eq!(record["payload"]["original_size_bytes"], 200_000);
    }
}

#[test]
fn parts_are_cut_at_the_same_place_at_every_repeat() {
    let mut envelope = envelope(vec![1; 65_500], &[("A", b"b")]);
    let first = rendered(&envelope, &rejection("x"), &original(), WORK_QUEUE).unwrap();
    envelope.delivery_count = 1_000_000;
    let budget = SizeBudget {
        max_payload: 60_000,
        ..WORK_QUEUE
    };
    let second = rendered(
        &envelope,
        &rejection("a longer reason"),
        &original(),
        budget,
    )
    .unwrap();
    assert_eq!(first.len(), 2);
    for (first, second) in first.iter().zip(&second) {
        assert_eq!(first.body, second.body);
        assert_eq!(header(first, "Nats-Msg-Id"), header(second, "Nats-Msg-Id"));
    }
    assert_ne!(
        header(&first[0], "Nats-Msg-Id"),
        header(&first[1], "Nats-Msg-Id")
    );
}

#[test]
fn a_subject_that_no_header_can_hold_is_there_exactly() {
    let mut envelope = envelope("x", &[]);
    envelope.subject = "orders.\u{1}new".into();
    let parts = rendered(&envelope, &rejection("x"), &original(), KEEPS).unwrap();
    assert_eq!(
        header(&parts[0], "Nats-Sinks-Original-Subject"),
        Some("orders. new")
    );
    let exact = STANDARD
        .decode(header(&parts[0], "Jetsink-Subject-Base64").unwrap())
        .unwrap();
    assert_eq!(exact, envelope.subject.as_bytes());
}

#[test]
fn nothing_of_the_message_is_shown() {
    let envelope = envelope("CANARY", &[("X", b"CANARY")]);
    let parts = rendered(&envelope, &rejection("x"), &original(), KEEPS).unwrap();
    assert!(!format!("{parts:?}").contains("CANARY"));
}

#[test]
fn a_redacted_header_has_a_mark_and_is_named_in_every_form() {
    let lines: &[(&str, &[u8])] = &[
        ("cookie", b"s3cret"),
        ("A", b"1"),
        ("Cookie", b"s3cret"),
        ("X-API-KEY", b"s3cret"),
    ];
    let message = envelope(vec![7; 60_000], lines);
    let small = envelope("hello", lines);
    let mark = |value: &[u8]| value == REDACTED.as_bytes();
    for (envelope, settings, count) in [
        (&small, RecordSettings::default(), 1),
        (&small, original(), 1),
        (&message, RecordSettings::default(), 2),
    ] {
        let budget = SizeBudget {
            max_payload: 35_000,
            ..WORK_QUEUE
        };
        let parts = rendered(envelope, &rejection("x"), &settings, budget).unwrap();
        assert_eq!(parts.len(), count);
        let carried: Vec<_> = parts.iter().flat_map(|part| part.body.to_vec()).collect();
        assert!(!String::from_utf8_lossy(&carried).contains("s3cret"));
        let read = parse(&parts).unwrap();
        assert_eq!(read.redacted, ["Cookie", "X-Api-Key"]);
        let headers = read.headers.unwrap();
        for name in ["cookie", "Cookie", "X-API-KEY"] {
            assert!(
                headers
                    .iter()
                    .any(|(own, value)| own == name && mark(value)),
                "{name}: {headers:?}"
            );
        }
        assert_eq!(
            headers.get("A").map(|value| value.to_vec()),
            Some(b"1".to_vec())
        );
        assert_eq!(read.body.as_ref(), Some(&envelope.payload));
    }
    let plain = RecordSettings {
        redact_headers: Redaction::new([""; 0]),
        ..original()
    };
    let read = parse(&rendered(&small, &rejection("x"), &plain, WORK_QUEUE).unwrap()).unwrap();
    assert_eq!(read.redacted, [""; 0]);
    assert_eq!(read.headers.unwrap(), small.headers);
    let without = RecordSettings {
        include_headers: false,
        ..RecordSettings::default()
    };
    let parts = rendered(&small, &rejection("x"), &without, WORK_QUEUE).unwrap();
    assert_eq!(parse(&parts).unwrap().redacted, [""; 0]);
}

#[test]
fn a_letter_of_a_letter_says_how_deep_it_is() {
    let own: &[(&str, &[u8])] = &[("Jetsink-Stream", b"ORDERS"), ("Jetsink-Consumer", b"sink")];
    let with = |lines: &[(&str, &[u8])]| {
        let parts = rendered(
            &envelope("x", lines),
            &rejection("x"),
            &RecordSettings::default(),
            WORK_QUEUE,
        )
        .unwrap();
        let own = parts
            .first()
            .and_then(|part| header(part, "Jetsink-Letter-Depth"));
        (depth(&envelope("x", lines)), own.map(str::to_owned))
    };
    assert_eq!(with(&[]), (0, None));
    let of_another: &[(&str, &[u8])] = &[
        ("Jetsink-Stream", b"OTHER"),
        ("Jetsink-Consumer", b"another"),
    ];
    assert_eq!(with(of_another), (1, Some("2".into())));
    assert_eq!(with(own), (1, Some("2".into())));
    assert_eq!(
        with(&[own, &[("Jetsink-Letter-Depth", b"2")]].concat()),
        (2, Some("3".into()))
    );
    assert_eq!(
        with(&[own, &[("Jetsink-Letter-Depth", b"3")]].concat()),
        (3, Some("3".into()))
    );
    assert_eq!(
        with(&[own, &[("Jetsink-Letter-Depth", b"4294967295")]].concat()),
        (3, Some("3".into()))
    );
    assert_eq!(
        with(&[own, &[("Jetsink-Letter-Depth", b"0")]].concat()),
        (1, Some("2".into()))
    );
    assert_eq!(
        with(&[own, &[("Jetsink-Letter-Depth", b"x")]].concat()),
        (1, Some("2".into()))
    );
}

#[test]
fn a_letter_about_a_very_long_subject_is_json() {
    let mut envelope = envelope("{}", &[("Nmqtt-Pub", b"1")]);
    envelope.subject = "x".repeat(65_535);
    for settings in [RecordSettings::default(), original()] {
        let budget = SizeBudget {
            max_payload: 1 << 20,
            source_keeps_body: false,
        };
        let parts = rendered(&envelope, &rejection("x"), &settings, budget).unwrap();
        assert!(published_bytes(&parts[0]) - parts[0].body.len() <= 65_535);
        let letter = parse(&parts).unwrap();
        assert_eq!(letter.summary.subject, envelope.subject);
        assert_eq!(letter.body, Some(envelope.payload.clone()));
    }
}

#[test]
fn mqtt_facts_travel_when_the_message_came_through_the_gateway() {
    let rejection = rejection("x");
    let facts = |subject: &str, lines: &[(&str, &[u8])]| {
        let mut envelope = envelope("{}", lines);
        envelope.subject = subject.into();
        let json = rendered(&envelope, &rejection, &RecordSettings::default(), KEEPS).unwrap();
        let record: Value = serde_json::from_slice(&json[0].body).unwrap();
        assert_eq!(record.to_string().as_bytes(), json[0].body, "sorted keys");
        let original = rendered(&envelope, &rejection, &original(), KEEPS).unwrap();
        assert_eq!(parse(&original).unwrap().summary.subject, subject);
        let own = |name| header(&original[0], name).map(str::to_owned);
        (
            record.get("mqtt").cloned(),
            own("Jetsink-Mqtt-Qos"),
            own("Jetsink-Mqtt-Topic"),
        )
    };
    let gateway: &[(&str, &[u8])] = &[("Nmqtt-Pub", b"2")];
    let json = |topic: Option<&str>| Some(serde_json::json!({ "qos": 2, "topic": topic }));
    let two = Some("2".to_owned());
    assert_eq!(
        facts("sens./.a//b", gateway),
        (
            json(Some("sens//a.b")),
            two.clone(),
            Some("sens//a.b".to_owned())
        )
    );
    assert_eq!(facts("nats.a/b", gateway), (json(None), two.clone(), None));
    // The gateway accepts a topic with a control character. JSON can have it, a header cannot. A long topic is left out.
    assert_eq!(
        facts("a.\u{1}b", gateway),
        (json(Some("a/\u{1}b")), two.clone(), None)
    );
    let long = "x".repeat(4097);
    assert_eq!(facts(&long, gateway), (json(None), two, None));
    assert_eq!(facts("sens.a", &[]), (None, None, None));
    assert_eq!(
        facts("sens.a", &[("Nmqtt-Pub", b"three")]),
        (None, None, None)
    );
}

/// Mission metadata and security labels, as the dead letter spells them.
fn objects(part: &Part) -> [Option<String>; 2] {
    let header = |name| header(part, name).map(str::to_owned);
    if header("Jetsink-Schema").is_some() {
        return [
            header("Jetsink-Mission-Metadata"),
            header("Jetsink-Security-Labels"),
        ];
    }
    let record: BTreeMap<String, &RawValue> = serde_json::from_slice(&part.body).unwrap();
    ["mission_metadata", "security_labels"]
        .map(|name| record.get(name).map(|text| text.get().to_owned()))
}

fn with_objects(mission_metadata: String, payload: Vec<u8>) -> Envelope {
    let mut envelope = envelope(payload, &[]);
    envelope.metadata = SharedMetadata::new(Metadata {
        mission_metadata: Some(mission_metadata),
        security_labels: Some("{\"owner\":\"\u{e9}\"}".into()),
        ..Metadata::default()
    });
    envelope
}

#[test]
fn objects_of_the_metadata_travel_in_their_spelling_where_there_is_room() {
    let mission = "{\"a\":1e+16,\"b\":[1.0]}";
    let small = with_objects(mission.into(), b"{}".to_vec());
    for settings in [RecordSettings::default(), original()] {
        let parts = rendered(&small, &rejection("x"), &settings, KEEPS).unwrap();
        assert_eq!(
            objects(&parts[0]),
            [
                Some(mission.to_owned()),
                small.metadata.security_labels.clone()
            ]
        );
        assert_eq!(parse(&parts).unwrap().body.unwrap(), "{}");
        let none = rendered(&envelope("{}", &[]), &rejection("x"), &settings, KEEPS).unwrap();
        assert_eq!(objects(&none[0]), [None, None]);
    }
    // In JSON keys stay sorted.
    let parts = rendered(&small, &rejection("x"), &RecordSettings::default(), KEEPS).unwrap();
    let text = std::str::from_utf8(&parts[0].body).unwrap();
    let place = |key: &str| text.find(&format!("\"{key}\":")).unwrap();
    assert!(
        place("message_id") < place("mission_metadata")
            && place("mission_metadata") < place("payload")
    );
    assert!(place("schema") < place("security_labels") && place("security_labels") < place("sink"));
}

#[test]
fn an_object_that_a_header_does_not_hold_exactly_is_left_out() {
    for mission in [
        "{\"a\":\"\u{85}\"}".to_owned(),
        format!("{{\"a\":\"{}\"}}", "x".repeat(8192)),
    ] {
        let envelope = with_objects(mission, b"{}".to_vec());
        let parts = rendered(&envelope, &rejection("x"), &original(), KEEPS).unwrap();
        assert_eq!(
            objects(&parts[0]),
            [None, envelope.metadata.security_labels.clone()]
        );
    }
}

#[test]
fn objects_never_stand_in_the_way_of_the_message() {
    let envelope = with_objects(format!("{{\"a\":\"{}\"}}", "x".repeat(8000)), vec![7; 5000]);
    let budget = SizeBudget {
        max_payload: 7000,
        source_keeps_body: false,
    };
    for settings in [RecordSettings::default(), original()] {
        let parts = rendered(&envelope, &rejection("x"), &settings, budget).unwrap();
        assert_eq!(
            parse(&parts).unwrap().body.as_ref(),
            Some(&envelope.payload)
        );
        assert_eq!(objects(&parts[0]), [None, None]);
    }
}

#[test]
fn an_unread_header_block_comes_back_byte_by_byte_in_every_form() {
    let block = Bytes::from_static(b"NATS/1.0\r\nX: \xff\xfe\rb\r\nno colon\r\n\r\n");
    for (payload_bytes, format, count) in [
        (100, Format::Json, 1),
        (100, Format::Original, 1),
        (60_000, Format::Json, 1),
        (65_500, Format::Json, 2),
    ] {
        let mut envelope = envelope(vec![0xA5; payload_bytes], &[]);
        envelope.headers = Headers::unread(block.clone());
        envelope.consumer_sequence = 0;
        let settings = RecordSettings {
            format,
            ..RecordSettings::default()
        };
        let parts = rendered(&envelope, &rejection("x"), &settings, WORK_QUEUE).unwrap();
        assert_eq!(parts.len(), count, "{payload_bytes} {format:?}");
        let letter = parse(&parts).unwrap();
        assert_eq!(
            letter.headers.as_ref().and_then(Headers::raw_block),
            Some(&block)
        );
        assert_eq!(letter.body.as_ref(), Some(&envelope.payload));
        for (name, value) in parts.iter().flat_map(|part| &part.headers) {
            assert!(
                name.is_ascii() && value.is_ascii() && !value.contains(char::is_control),
                "{name}"
            );
        }
    }
    let mut envelope = envelope("body", &[]);
    envelope.headers = Headers::unread(block);
    let unwanted = RecordSettings {
        include_headers: false,
        ..RecordSettings::default()
    };
    for settings in [
        unwanted.clone(),
        RecordSettings {
            format: Format::Original,
            ..unwanted
        },
    ] {
        let parts = rendered(&envelope, &rejection("x"), &settings, WORK_QUEUE).unwrap();
        let letter = parse(&parts).unwrap();
        assert_eq!(
            letter
                .headers
                .and_then(|headers| headers.raw_block().cloned()),
            None
        );
    }
}

#[test]
fn a_letter_without_a_masked_body_has_no_hash_of_it() {
    // Two messages of the small budget cannot hold it.
    let envelope = envelope(vec![b'x'; 150_000], &[]);
    let hash = sha256_hex(&envelope.payload);
    let letter = Letter {
        envelope: &envelope,
        rejection: &rejection("too large"),
        failed_at: Timestamp(0),
        sink: None,
    };
    let small = SizeBudget {
        max_payload: 65_536,
        ..KEEPS
    };
    for (include_payload, budget, is_masked, has_hash) in [
        (true, KEEPS, true, true),
        (true, small, true, false),
        (false, KEEPS, true, false),
        (false, KEEPS, false, true),
    ] {
        for format in [Format::Json, Format::Original] {
            let settings = RecordSettings {
                format,
                include_payload,
                ..RecordSettings::default()
            };
            let circumstances = Circumstances {
                is_masked,
                ..Circumstances::default()
            };
            let parts = render_with(&letter, None, circumstances, &settings, budget).unwrap();
            let in_header =
                header(&parts[0], "Jetsink-Payload-Sha256").is_some_and(|found| found == hash);
            let in_body = String::from_utf8_lossy(&parts[0].body).contains(&hash);
            assert_eq!(in_header || in_body, has_hash, "{settings:?} {budget:?}");
        }
    }
}

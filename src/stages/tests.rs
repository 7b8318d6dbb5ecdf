//! The gate as a whole.

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::Gate as _;
use jetsink_message::envelope::{Body, Headers, SharedMetadata, SourceNames};

use super::*;

fn envelope(payload: Vec<u8>, headers: Headers) -> Envelope {
    Envelope {
        subject: "orders.new".into(),
        headers,
        payload: payload.into(),
        body: Body::Present,
        source: SourceNames::shared("ORDERS", "sink"),
        stream_sequence: 1,
        consumer_sequence: 1,
        delivery_count: 1,
        stored_at: Timestamp(1),
        pending: 0,
        metadata: SharedMetadata::NONE,
    }
}

#[test]
fn an_ordinary_message_passes_and_a_large_one_does_not() {
    let settings = GateSettings {
        size: SizeLimits {
            max_payload_bytes: 4,
            ..SizeLimits::default()
        },
        ..GateSettings::default()
    };
    let gate = Gate::open(settings).unwrap();
    assert_eq!(
        gate.judge(&envelope(b"1234".to_vec(), Headers::new()))
            .verdict,
        Verdict::Permitted
    );
    let Verdict::Rejected(rejection) = gate
        .judge(&envelope(b"12345".to_vec(), Headers::new()))
        .verdict
    else {
        panic!("a payload above the limit passed")
    };
    assert_eq!(rejection.reason, ReasonCode::PayloadTooLarge);
    assert_eq!(rejection.detail, "the payload has 5 bytes, the limit is 4");
    assert_eq!(gate.absent_checks(), ["authenticity", "policy"]);
}

#[test]
fn an_empty_body_is_data() {
    let gate = Gate::open(GateSettings::default()).unwrap();
    assert_eq!(
        gate.judge(&envelope(Vec::new(), Headers::new())).verdict,
        Verdict::Permitted
    );
}

#[test]
fn new_checks_replace_all_old_ones_or_none() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("schema.json");
    let mut rule =
        policy::PolicyRule::new(jetsink_base::subject::SubjectPattern::parse(">").unwrap());
    rule.json_schema = Some(path.clone());
    let rules = policy::PolicySettings {
        only_warns: false,
        allow_unmatched: false,
        rules: vec![rule],
    };
    let settings = GateSettings {
        policy: policy::Policy::Required(rules),
        ..GateSettings::default()
    };
    std::fs::write(&path, r#"{"type":"integer"}"#).unwrap();
    let gate = Gate::open(settings.clone()).unwrap();
    let passes = || {
        gate.judge(&envelope(b"\"text\"".to_vec(), Headers::new()))
            .verdict
            == Verdict::Permitted
    };
    assert!(!passes());
    std::fs::write(&path, r#"{"type":"string"}"#).unwrap();
    gate.replace(settings.clone()).unwrap();
    assert!(passes());
    std::fs::write(&path, "no schema").unwrap();
    assert!(gate.replace(settings).is_err() && passes());
    let size = SizeLimits {
        max_payload_bytes: 1,
        ..SizeLimits::default()
    };
    gate.replace(GateSettings {
        size,
        ..GateSettings::default()
    })
    .unwrap();
    assert!(!passes());
}

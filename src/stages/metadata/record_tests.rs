//! The metadata in a record, and the size that the size policy counts for it.

use std::collections::HashMap;

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::{Gate as _, Verdict};
use jetsink_message::envelope::builder::envelope;
use jetsink_message::envelope::{Envelope, Origin};
use jetsink_message::record::{PayloadMode, RecordContent, RecordEncoder};
use proptest::prelude::{Just, Strategy, any, prop, prop_assert, proptest};

use super::{MetadataSettings, SecurityLabelSettings};
use crate::{Gate, GateSettings, SizeLimits};

fn line(envelope: &Envelope) -> Vec<u8> {
    let mut out = Vec::new();
    let mut encoder = RecordEncoder::new(RecordContent::Full, PayloadMode::JsonOrEnvelope);
    encoder.write_line(envelope, &mut out).unwrap();
    out
}

fn metadata_settings() -> MetadataSettings {
    let mut security = SecurityLabelSettings::default();
    security.default = security.profile_of("{\"owner\":\"o\u{2028}p\"}").unwrap();
    MetadataSettings {
        security_labels: Some(security),
        ..MetadataSettings::default()
    }
}

/// The message as it leaves the gate.
fn judged(mut message: Envelope, metadata: MetadataSettings) -> Envelope {
    let gate = Gate::open(GateSettings {
        metadata,
        ..GateSettings::default()
    })
    .unwrap();
    message.metadata = gate.judge(&message).metadata;
    message
}

#[test]
fn metadata_is_there_when_there_is_some() {
    let plain = line(&judged(envelope(7).build(), MetadataSettings::default()));
    let plain: serde_json::Value = serde_json::from_slice(&plain).unwrap();
    let message = envelope(7)
        .header("Nats-Sinks-Priority", "high")
        .header("Nats-Sinks-Labels", "a;b")
        .header(
            "Nats-Sinks-Mission-Metadata",
            "{ \"b\": \"\\u2028\", \"a\": 1e7 }",
        );
    let text = line(&judged(message.build(), metadata_settings()));
    let text = std::str::from_utf8(&text).unwrap();
    let fields = concat!(
        r#","priority":"high","labels":["a","b"],"mission_metadata":{"a":10000000.0,"b":"\u2028"},"#,
        r#""security_labels":{"classification":null,"handling_caveats":[],"labels":["a","b"],"#,
        r#""originator":null,"owner":"o\u2028p","policy_id":null,"priority":"high","#,
        r#""profile":"nats-sinks.security-label.v1","releasability":[],"retention_category":null},"payload":"#,
    );
    assert!(text.contains(fields), "{text}");
    for field in [
        "priority",
        "classification",
        "labels",
        "mission_metadata",
        "security_labels",
    ] {
        assert!(plain.get(field).is_none(), "{field}");
    }
}

/// Metadata headers with characters that need more bytes in a record than in the header.
fn metadata_headers() -> impl Strategy<Value = Vec<(&'static str, String)>> {
    let text = "[a;\u{1}\u{85}\u{2028}\\\\\"]{0,60}";
    let object = "\\{\"[a\u{85}\u{2028}]{0,60}\":([1-9]e1[0-5]|\"[\u{85}\u{2029}]{0,40}\")\\}";
    let header = proptest::prop_oneof![
        text.prop_map(|value| ("Nats-Sinks-Priority", value)),
        text.prop_map(|value| ("Nats-Sinks-Classification", value)),
        "[a-z;]{0,90}".prop_map(|value| ("Nats-Sinks-Labels", value)),
        object.prop_map(|value| ("Nats-Sinks-Mission-Metadata", value)),
        object.prop_map(|value| (
            "Nats-Sinks-Security-Labels",
            format!("{{\"extensions\":{value}}}")
        )),
    ];
    // The gate would reject a message with two such headers of one name.
    let once = |headers: Vec<_>| {
        headers
            .into_iter()
            .collect::<HashMap<_, _>>()
            .into_iter()
            .collect()
    };
    prop::collection::vec(header, 0..6).prop_map(once)
}

proptest! {
    /// The size policy computes the size of a record without writing the record. The result must not be smaller than the
    /// real size.
    #[test]
    fn the_size_policy_counts_at_least_what_is_written(
        subject in prop::collection::vec("[a-zé\"\\\\>\u{85}\u{2028}]{1,200}|/|a//b|[\u{1}-\u{1f}]{1,9}", 1..7),
        lines in prop::collection::vec((".{1,12}", any::<Vec<u8>>()), 0..5),
        gateway in proptest::prop_oneof![Just(None), "[0-2]".prop_map(Some)],
        redriven_from in proptest::prop_oneof![Just(None), ".{0,40}".prop_map(Some)],
        metadata in metadata_headers(),
    ) {
        let mut message = envelope(u64::MAX).subject(subject.join(".")).payload("1");
        for (name, value) in lines {
            message = message.header(name, value);
        }
        if let Some(qos) = gateway {
            message = message.header("Nmqtt-Pub", qos);
        }
        if let Some(stream) = &redriven_from {
            let origin = Origin { stream, sequence: u64::MAX, stored_at: Timestamp(0) };
            message = origin.lines().into_iter().fold(message, |own, (name, value)| own.header(name, value));
        }
        for (name, value) in metadata {
            message = message.header(name, value);
        }
        let message = judged(message.build(), metadata_settings());
        // The size without the payload and the newline.
        let written = line(&message).len() - 2;
        let size = SizeLimits { max_standard_metadata_bytes: written - 1, ..SizeLimits::default() };
        let metadata = metadata_settings();
        let gate = Gate::open(GateSettings { size, metadata, ..GateSettings::default() }).unwrap();
        let Verdict::Rejected(rejection) = gate.judge(&message).verdict else {
            return Err(proptest::test_runner::TestCaseError::fail(format!("{written} bytes pass as fewer")));
        };
        prop_assert!(rejection.reason == ReasonCode::StandardMetadataTooLarge, "{rejection:?}");
    }
}

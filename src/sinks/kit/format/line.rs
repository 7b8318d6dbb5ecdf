//! Parses one line of an NDJSON archive, and recovers the original payload from it. The line must
//! be a *full* record, which has the message's metadata (docs/reference/formats.md#records).

use std::borrow::Cow;
use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use jetsink_message::record::spelling::{rebuild, resembles_envelope};
use jetsink_sinks_contract::archive::{ArchiveVisitor, ArchivedBody, ArchivedRecord};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};

/// The fields of a record that a restore needs.
#[derive(Deserialize)]
struct RecordLine<'a> {
    #[serde(borrow)]
    subject: Cow<'a, str>,
    #[serde(borrow)]
    stream: Cow<'a, str>,
    stream_sequence: u64,
    #[serde(borrow)]
    timestamp: Cow<'a, str>,
    #[serde(borrow)]
    headers: &'a RawValue,
    #[serde(default)]
    transformed: bool,
    #[serde(default)]
    payload_omitted: Option<IgnoredAny>,
    /// Describes how the original JSON text differed from `payload`, so that its exact bytes can be
    /// rebuilt.
    #[serde(default)]
    payload_spelling: Option<String>,
    #[serde(borrow)]
    payload: &'a RawValue,
}

/// The envelope in which a record keeps a payload byte for byte.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PayloadEnvelope<'a> {
    #[serde(borrow, rename = "_nats_sinks")]
    description: PayloadDescription<'a>,
    #[serde(borrow)]
    payload: Cow<'a, str>,
}

#[derive(Deserialize)]
struct PayloadDescription<'a> {
    payload_encoding: &'a str,
    sha256: &'a str,
}

/// Passes the record in a line to the visitor. Returns false if the line is not a full record.
pub(super) fn read(text: &[u8], visitor: &mut dyn ArchiveVisitor) -> io::Result<bool> {
    let text = simdutf8::basic::from_utf8(text).ok();
    let Some(line) = text.and_then(|text| serde_json::from_str::<RecordLine<'_>>(text).ok()) else {
        return Ok(false);
    };
    let Some(stored_at) = Timestamp::from_rfc3339(&line.timestamp) else {
        return Ok(false);
    };
    let payload = line.payload.get();
    // `Some(Some(_))` has the exact bytes, and `Some(None)` means a damaged envelope. With `None`,
    // the JSON value itself is the payload.
    let unwrapped = match &line.payload_spelling {
        Some(spelling) => {
            rebuild(payload, spelling).map(|exact| Some(Cow::Owned(exact.into_bytes())))
        }
        None => PayloadEnvelope::parse(payload).map(PayloadEnvelope::into_body),
    };
    let body = match &unwrapped {
        _ if line.payload_omitted.is_some() => ArchivedBody::Omitted,
        Some(Some(body)) => ArchivedBody::Exact(body),
        Some(None) => ArchivedBody::Damaged,
        None => ArchivedBody::Json(payload.as_bytes()),
    };
    visitor.record(&ArchivedRecord {
        stream: Some(&*line.stream),
        identity: Identity {
            sequence: line.stream_sequence,
            stored_at,
        },
        subject: &line.subject,
        headers: line.headers.get(),
        body,
        is_transformed: Some(line.transformed),
    })?;
    Ok(true)
}

impl<'a> PayloadEnvelope<'a> {
    fn parse(payload: &'a str) -> Option<Self> {
        if !resembles_envelope(payload) {
            return None;
        }
        serde_json::from_str(payload).ok()
    }

    /// Decodes the payload. Returns `None` if that fails, or if the result differs from its
    /// checksum.
    fn into_body(self) -> Option<Cow<'a, [u8]>> {
        let body: Cow<'a, [u8]> = match (self.description.payload_encoding, self.payload) {
            ("utf-8", Cow::Borrowed(text)) => Cow::Borrowed(text.as_bytes()),
            ("utf-8", Cow::Owned(text)) => Cow::Owned(text.into_bytes()),
            ("base64", text) => Cow::Owned(STANDARD.decode(text.as_bytes()).ok()?),
            _ => return None,
        };
        let mut checksum = Vec::with_capacity(self.description.sha256.len());
        jetsink_base::json::write_hex(&Sha256::digest(&*body), &mut checksum);
        (checksum == self.description.sha256.as_bytes()).then_some(body)
    }
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::Envelope;
    use jetsink_message::record::{PayloadMode, Record, RecordContent, RecordEncoder};
    use proptest::prelude::*;

    use super::*;
    use crate::conformance::message;

    /// Asserts that each record has this payload.
    struct Expected<'a>(ArchivedBody<'a>);

    impl ArchiveVisitor for Expected<'_> {
        fn record(&mut self, record: &ArchivedRecord<'_>) -> io::Result<()> {
            assert_eq!(record.body, self.0);
            assert_eq!(record.identity, message(7).identity());
            Ok(())
        }

        fn damage(&mut self, description: String) {
            panic!("{description}");
        }
    }

    fn line(body: &[u8], mode: PayloadMode) -> Vec<u8> {
        let record = Record::new(Envelope {
            payload: body.to_vec().into(),
            ..message(7)
        });
        let mut line = Vec::new();
        let mut encoder = RecordEncoder::new(RecordContent::Full, mode);
        encoder.write_record(&record, &mut line).unwrap();
        line
    }

    /// Keeps the payload that a restore would publish.
    struct Restored(Vec<u8>);

    impl ArchiveVisitor for Restored {
        fn record(&mut self, record: &ArchivedRecord<'_>) -> io::Result<()> {
            let (ArchivedBody::Exact(body) | ArchivedBody::Json(body)) = record.body else {
                panic!("{:?}", record.body);
            };
            self.0 = body.to_vec();
            Ok(())
        }

        fn damage(&mut self, description: String) {
            panic!("{description}");
        }
    }

    /// Binary data, text, and JSON with any white space, which can also look like an envelope.
    fn payloads() -> impl Strategy<Value = Vec<u8>> {
        let string = r#""([a9; é\u{85}\u{2028}\u{2029}]|\\u2028|\\n){0,6}""#;
        let json = [
            format!("~(1\\.10|null|{string})~"),
            format!(r#"~\{{~{string}~:~\[(~{string}~,){{0,3}}0~\]~\}}~"#),
            format!(
                r#"~\{{~"_nats_sinks":\{{"payload_encoding":"utf-8","sha256":""\}},"payload":{string}\}}~"#
            ),
        ];
        let json =
            proptest::string::string_regex(&json.join("|").replace('~', r"([ \t\r\n]{1,3})?"))
                .unwrap();
        prop_oneof![
            1 => any::<Vec<u8>>(),
            1 => any::<String>().prop_map(String::into_bytes),
            8 => json.prop_map(String::into_bytes),
        ]
    }

    fn archived(body: &[u8]) -> Vec<u8> {
        let envelope = Envelope {
            payload: body.to_vec().into(),
            ..message(7)
        };
        let mut line = Vec::new();
        RecordEncoder::for_archive(RecordContent::Full, PayloadMode::default())
            .write_line(&envelope, &mut line)
            .unwrap();
        line
    }

    proptest! {
        #[test]
        fn a_default_archive_restores_every_payload(payload in payloads()) {
            let archived = archived(&payload);
            let mut restored = Restored(Vec::new());
            prop_assert!(read(&archived, &mut restored).unwrap());
            prop_assert_eq!(&restored.0, &payload);

            let parsed = |line: &[u8]| serde_json::from_slice::<serde_json::Map<_, _>>(line).unwrap();
            let mut fields = parsed(&archived);
            fields.remove("payload_spelling");
            prop_assert_eq!(fields, parsed(&line(&payload, PayloadMode::default())));
        }
    }

    #[test]
    fn compact_json_and_envelopes_get_no_spelling() {
        for body in [r#"{"payload": "é", "a": [1]}"#, "text\n"].map(str::as_bytes) {
            assert_eq!(archived(body), line(body, PayloadMode::default()));
        }
    }

    #[test]
    fn an_envelope_gives_the_exact_body() {
        let lookalike =
            br#"{"_nats_sinks":{"payload_encoding":"utf-8","sha256":""},"payload":"a"}"#;
        let bodies: [&[u8]; 5] = [b"", b"\xff\x00", b"{\n \"a\": 1\n}\n", b"null", lookalike];
        for body in bodies {
            for mode in [PayloadMode::TextEnvelope, PayloadMode::BytesEnvelope] {
                let mut expected = Expected(ArchivedBody::Exact(body));
                assert!(read(&line(body, mode), &mut expected).unwrap());
            }
        }
    }

    #[test]
    fn an_envelope_can_have_its_payload_first() {
        let line = String::from_utf8(line(b"hello", PayloadMode::TextEnvelope)).unwrap();
        let reordered = line
            .replace(r#","payload":"hello""#, "")
            .replace(r#"{"_nats_sinks""#, r#"{"payload":"hello","_nats_sinks""#);
        assert_ne!(reordered, line);
        let mut expected = Expected(ArchivedBody::Exact(b"hello"));
        assert!(read(reordered.as_bytes(), &mut expected).unwrap());
    }

    #[test]
    fn a_json_value_is_not_known_to_be_exact() {
        for (body, read_back) in [("{\n\"a\":1}", "{ \"a\":1}"), ("null", "null")] {
            let line = line(body.as_bytes(), PayloadMode::JsonOrEnvelope);
            let mut expected = Expected(ArchivedBody::Json(read_back.as_bytes()));
            assert!(read(&line, &mut expected).unwrap());
        }
    }

    #[test]
    fn a_changed_envelope_is_damaged_and_a_payload_alone_is_no_record() {
        let line = String::from_utf8(line(b"hello", PayloadMode::TextEnvelope)).unwrap();
        let mut expected = Expected(ArchivedBody::Damaged);
        assert!(read(line.replace("hello", "hallo").as_bytes(), &mut expected).unwrap());
        assert!(!read(b"{\"order\":1}\n", &mut expected).unwrap());
    }
}

//! The second check: rejects a message that exceeds a limit of `[size_policy]`.
//!
//! Two limits are for the *record*, the JSON line with the message and its metadata, as
//! `payload_mode = "json_or_envelope"` writes it. Measuring a record means encoding it, so that
//! happens only if a cheap upper bound does not already show that the record fits.

use bytes::Bytes;
use jetsink_base::position::Position;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Body, Envelope, Headers, Metadata, RequestKey, SharedMetadata};
use jetsink_message::record::{JsonBody, PayloadMode, RecordContent, RecordEncoder};

use super::authenticity::Authentic;
use super::metadata::MetadataHeaders;
use super::settings::SizeLimits;

/// An upper bound for the bytes of a record without its texts, and for the envelope around a
/// payload.
const FIXED_BYTES: usize = 1024;
/// No byte becomes longer than this in JSON: `\u00xx`.
const MAX_ESCAPE_BYTES: usize = 6;
/// The most times that one text of the message, such as a header value, occurs in its record.
const MAX_COPIES: usize = 3;
/// An upper bound for the JSON syntax around one header or label.
const ENTRY_BYTES: usize = 64;

/// A message that passed the second check. Only [`check`] makes one.
#[derive(Debug)]
pub(super) struct SizeChecked<'a> {
    authentic: Authentic<'a>,
}

impl<'a> SizeChecked<'a> {
    pub(super) const fn authentic(&self) -> &Authentic<'a> {
        &self.authentic
    }
}

/// Checks the limits in the order of the configuration reference, and returns the first violation.
/// Also rejects a message with a malformed metadata header.
pub(super) fn check<'a>(
    authentic: Authentic<'a>,
    body: &JsonBody<'_>,
    limits: &SizeLimits,
    names: &MetadataHeaders,
) -> Result<SizeChecked<'a>, Box<Rejection>> {
    use ReasonCode as Code;
    let (envelope, reading) = (authentic.envelope(), authentic.reading());
    let headers = &envelope.headers;
    let name_bytes = headers
        .iter()
        .map(|(name, _)| name.len())
        .max()
        .unwrap_or(0);
    let value_bytes = headers
        .iter()
        .map(|(_, value)| value.len())
        .max()
        .unwrap_or(0);
    // Limits that admit the copies of an earlier release must also admit them with this header.
    let (exempt_lines, exempt_bytes) =
        RequestKey::header_bytes(headers).map_or((0, 0), |bytes| (1, bytes));
    // Labels of rules and defaults were checked by the configuration.
    let labels = if reading.has_labels_header {
        reading.metadata.labels.as_slice()
    } else {
        &[]
    };
    let label_bytes = labels.iter().map(String::len).max().unwrap_or(0);
    let labels_bytes = labels.iter().map(String::len).sum();
    let mission_metadata = headers
        .all_ignoring_case(&names.mission_metadata)
        .next()
        .map_or(0, |value| {
            reading
                .metadata
                .mission_metadata
                .as_ref()
                .map_or_else(|| value.trim_ascii().len(), String::len)
        });
    for (size, limit, text, reason) in [
        (
            envelope.payload.len(),
            limits.max_payload_bytes,
            "the payload has {} bytes",
            Code::PayloadTooLarge,
        ),
        (
            headers.len() - exempt_lines,
            limits.max_header_count,
            "there are {} header lines",
            Code::HeaderCountTooLarge,
        ),
        (
            name_bytes,
            limits.max_header_name_bytes,
            "a header name has {} bytes",
            Code::HeaderNameTooLarge,
        ),
        (
            value_bytes,
            limits.max_header_value_bytes,
            "a header value has {} bytes",
            Code::HeaderValueTooLarge,
        ),
        (
            headers.total_bytes() - exempt_bytes,
            limits.max_headers_bytes,
            "the headers have {} bytes",
            Code::HeadersTooLarge,
        ),
        (
            labels.len(),
            limits.max_label_count,
            "there are {} labels",
            Code::LabelCountTooLarge,
        ),
        (
            label_bytes,
            limits.max_label_bytes,
            "a label has {} bytes",
            Code::LabelTooLarge,
        ),
        (
            labels_bytes,
            limits.max_labels_bytes,
            "the labels have {} bytes",
            Code::LabelsTooLarge,
        ),
        (
            mission_metadata,
            limits.max_mission_metadata_bytes,
            "mission metadata has {} bytes as compact JSON",
            Code::MissionMetadataTooLarge,
        ),
    ] {
        within(size, limit, text, reason)
            .map_err(|rejection| rejection.at(position_of_excess(reason, limit, headers)))?;
    }
    if let Some(rejection) = &reading.malformed {
        return Err(rejection.clone());
    }
    check_record(envelope, body, &reading.metadata, limits)?;
    Ok(SizeChecked { authentic })
}

/// Checks the size of the encoded record, without and with its payload.
fn check_record(
    envelope: &Envelope,
    body: &JsonBody<'_>,
    metadata: &SharedMetadata,
    limits: &SizeLimits,
) -> Result<(), Box<Rejection>> {
    let metadata_at_most = metadata_bound(envelope, metadata);
    let record_at_most = metadata_at_most + envelope.payload.len() * MAX_ESCAPE_BYTES + FIXED_BYTES;
    if metadata_at_most <= limits.max_standard_metadata_bytes
        && record_at_most <= limits.max_normalized_record_bytes
    {
        return Ok(());
    }
    let record = Envelope {
        metadata: metadata.clone(),
        ..envelope.clone()
    };
    within(
        metadata_bytes(&record),
        limits.max_standard_metadata_bytes,
        "the record without its payload has {} bytes",
        ReasonCode::StandardMetadataTooLarge,
    )?;
    within(
        record_bytes(&record, body),
        limits.max_normalized_record_bytes,
        "the record has {} bytes",
        ReasonCode::NormalizedRecordTooLarge,
    )
}

/// An upper bound of [`metadata_bytes`], which is enough for nearly all messages.
fn metadata_bound(envelope: &Envelope, fields: &Metadata) -> usize {
    let objects = [&fields.mission_metadata, &fields.security_labels];
    let texts = [&fields.priority, &fields.classification]
        .into_iter()
        .chain(objects)
        .flatten();
    let field_bytes: usize = texts.chain(&fields.labels).map(String::len).sum();
    let text_bytes = field_bytes
        + envelope.subject.len()
        + envelope.source.stream.len()
        + envelope.headers.total_bytes();
    FIXED_BYTES
        + MAX_COPIES * MAX_ESCAPE_BYTES * text_bytes
        + ENTRY_BYTES * (envelope.headers.len() + fields.labels.len())
}

/// Measures the record without its payload, by encoding it with a payload of one byte.
fn metadata_bytes(record: &Envelope) -> usize {
    let stand_in = Envelope {
        payload: Bytes::from_static(b"0"),
        body: Body::Present,
        ..record.clone()
    };
    record_bytes(
        &stand_in,
        &JsonBody::with_validity(&stand_in.payload, Some(true)),
    ) - stand_in.payload.len()
}

/// Bytes of the record without the end of its line.
fn record_bytes(record: &Envelope, body: &JsonBody<'_>) -> usize {
    let mut line = Vec::new();
    let mut encoder = RecordEncoder::new(RecordContent::Full, PayloadMode::JsonOrEnvelope);
    // This mode refuses no payload.
    let _written = encoder.write_line_with(record, body, &mut line);
    line.len().saturating_sub(1)
}

/// Passes, or rejects with the size and the limit. `{}` in the text stands for the size.
#[inline]
fn within(size: usize, limit: usize, text: &str, reason: ReasonCode) -> Result<(), Box<Rejection>> {
    if size <= limit {
        return Ok(());
    }
    Err(too_large(size, limit, text, reason))
}

/// Returns the payload offset or the header at which the limit is exceeded, for the dead letter.
#[cold]
fn position_of_excess(reason: ReasonCode, limit: usize, headers: &Headers) -> Option<Position> {
    if reason == ReasonCode::PayloadTooLarge {
        return Some(Position::Excess(limit));
    }
    let (name, _) = headers.iter().find(|(name, value)| {
        (reason == ReasonCode::HeaderNameTooLarge && name.len() > limit)
            || (reason == ReasonCode::HeaderValueTooLarge && value.len() > limit)
    })?;
    Some(Position::Header(name.to_owned()))
}

#[cold]
fn too_large(size: usize, limit: usize, text: &str, reason: ReasonCode) -> Box<Rejection> {
    let (before, after) = text.split_once("{}").unwrap_or((text, ""));
    Box::new(Rejection {
        stage: Stage::Size,
        reason,
        error_type: ErrorType::SizePolicyViolation,
        detail: format!("{before}{size}{after}, the limit is {limit}"),
        quote: None,
        position: None,
    })
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use jetsink_message::envelope::{Headers, SourceNames};
    use proptest::prelude::{any, prop, prop_assert, proptest};

    use super::super::authenticity::{Authenticity, AuthenticityCheck};
    use super::super::metadata::{MetadataReader, MetadataSettings};
    use super::*;

    fn envelope(payload: &[u8], lines: &[(&str, &str)]) -> Envelope {
        let mut headers = Headers::new();
        for (name, value) in lines {
            headers.append(*name, value.as_bytes().to_vec());
        }
        Envelope {
            subject: "a".into(),
            headers,
            payload: payload.to_vec().into(),
            body: Body::Present,
            source: SourceNames::shared("S", "c"),
            stream_sequence: 1,
            consumer_sequence: 1,
            delivery_count: 1,
            stored_at: Timestamp(0),
            pending: 0,
            metadata: SharedMetadata::NONE,
        }
    }

    fn judged(envelope: &Envelope, limits: &SizeLimits) -> Option<Rejection> {
        let reader = MetadataReader::new(MetadataSettings::default());
        let reading = reader.read(envelope);
        let authenticity =
            AuthenticityCheck::open(Authenticity::NotRequired, &MetadataSettings::default());
        let authenticity = authenticity.unwrap();
        let authentic = authenticity.check(envelope, &reading).unwrap();
        let body = JsonBody::new(&envelope.payload);
        check(authentic, &body, limits, reader.headers())
            .err()
            .map(|rejection| *rejection)
    }

    /// With `limit` as the limit the envelope passes, with one less it does not.
    fn assert_boundary(
        envelope: &Envelope,
        reason: ReasonCode,
        limit: usize,
        set: fn(&mut SizeLimits, usize),
    ) {
        let mut limits = SizeLimits::default();
        set(&mut limits, limit);
        assert_eq!(judged(envelope, &limits), None, "{reason}");
        set(&mut limits, limit - 1);
        let rejection = judged(envelope, &limits).unwrap();
        assert_eq!(rejection.reason, reason);
        assert_eq!(rejection.stage, Stage::Size);
        assert_eq!(rejection.error_type, ErrorType::SizePolicyViolation);
        assert!(
            rejection.detail.contains(&format!(" {limit} ")),
            "{}",
            rejection.detail
        );
        assert!(
            rejection.detail.ends_with(&format!(" {}", limit - 1)),
            "{}",
            rejection.detail
        );
    }

    #[test]
    fn one_short_request_key_does_not_count_among_the_headers() {
        let key = ("Jetsink-Request-Key", "1");
        let long = "1".repeat(65);
        for (lines, count, bytes) in [
            (&[("A", "b"), key][..], 1, 2),
            (&[key, key], 1, 20),
            (&[(key.0, &long)], 1, 84),
        ] {
            let message = envelope(b"", lines);
            assert_boundary(
                &message,
                ReasonCode::HeaderCountTooLarge,
                count,
                |own, to| own.max_header_count = to,
            );
            assert_boundary(&message, ReasonCode::HeadersTooLarge, bytes, |own, to| {
                own.max_headers_bytes = to
            });
        }
    }

    #[test]
    fn every_limit_is_a_boundary() {
        use ReasonCode as Code;
        let labels = ("nats-sinks-labels", " four ; a ;;four");
        let mission = ("Nats-Sinks-Mission-Metadata", "{ \"a\" : 1 }");
        let of = |lines: &[(&str, &str)]| envelope(b"12345", lines);
        assert_boundary(&of(&[]), Code::PayloadTooLarge, 5, |own, to| {
            own.max_payload_bytes = to
        });
        let two = of(&[("Name", "value1"), ("N", "v")]);
        assert_boundary(&two, Code::HeaderCountTooLarge, 2, |own, to| {
            own.max_header_count = to
        });
        assert_boundary(&two, Code::HeaderNameTooLarge, 4, |own, to| {
            own.max_header_name_bytes = to
        });
        assert_boundary(&two, Code::HeaderValueTooLarge, 6, |own, to| {
            own.max_header_value_bytes = to
        });
        assert_boundary(&two, Code::HeadersTooLarge, 12, |own, to| {
            own.max_headers_bytes = to
        });
        assert_boundary(&of(&[labels]), Code::LabelCountTooLarge, 2, |own, to| {
            own.max_label_count = to
        });
        assert_boundary(&of(&[labels]), Code::LabelTooLarge, 4, |own, to| {
            own.max_label_bytes = to
        });
        assert_boundary(&of(&[labels]), Code::LabelsTooLarge, 5, |own, to| {
            own.max_labels_bytes = to
        });
        assert_boundary(
            &of(&[mission]),
            Code::MissionMetadataTooLarge,
            7,
            |own, to| {
                own.max_mission_metadata_bytes = to;
            },
        );
        let metadata = metadata_bytes(&two);
        assert_boundary(&two, Code::StandardMetadataTooLarge, metadata, |own, to| {
            own.max_standard_metadata_bytes = to;
        });
        assert_boundary(
            &two,
            Code::NormalizedRecordTooLarge,
            metadata + 5,
            |own, to| {
                own.max_normalized_record_bytes = to;
            },
        );
    }

    #[test]
    fn the_first_violation_in_the_order_of_the_table_wins() {
        let none = SizeLimits {
            max_payload_bytes: 0,
            max_header_count: 0,
            max_header_name_bytes: 0,
            max_header_value_bytes: 0,
            max_headers_bytes: 0,
            max_label_count: 0,
            max_label_bytes: 0,
            max_labels_bytes: 0,
            max_mission_metadata_bytes: 0,
            max_standard_metadata_bytes: 0,
            max_normalized_record_bytes: 0,
            max_batch_messages: 0,
        };
        let lifts: [fn(&mut SizeLimits); 11] = [
            |own| own.max_payload_bytes = 99,
            |own| own.max_header_count = 99,
            |own| own.max_header_name_bytes = 99,
            |own| own.max_header_value_bytes = 99,
            |own| own.max_headers_bytes = 99,
            |own| own.max_label_count = 99,
            |own| own.max_label_bytes = 99,
            |own| own.max_labels_bytes = 99,
            |own| own.max_mission_metadata_bytes = 99,
            |own| own.max_standard_metadata_bytes = 999,
            |own| own.max_normalized_record_bytes = 999,
        ];
        let order = ReasonCode::ALL
            .iter()
            .filter(|reason| reason.as_str().ends_with("_too_large"));
        let lines = [
            ("Nats-Sinks-Labels", "a"),
            ("Nats-Sinks-Mission-Metadata", "{}"),
        ];
        let envelope = envelope(b"12345", &lines);
        let mut limits = none;
        for (lift, reason) in lifts.into_iter().zip(order) {
            assert_eq!(
                judged(&envelope, &limits).map(|rejection| rejection.reason),
                Some(*reason)
            );
            lift(&mut limits);
        }
        assert_eq!(judged(&envelope, &limits), None);
    }

    #[test]
    fn a_malformed_header_has_its_place_among_the_limits() {
        let lines = [
            ("Nats-Sinks-Labels", "a;b"),
            ("Nats-Sinks-Mission-Metadata", "not json"),
        ];
        let envelope = envelope(b"", &lines);
        let mut limits = SizeLimits {
            max_labels_bytes: 1,
            max_mission_metadata_bytes: 1,
            max_standard_metadata_bytes: 1,
            ..SizeLimits::default()
        };
        let reason =
            |limits: &SizeLimits| judged(&envelope, limits).map(|rejection| rejection.reason);
        assert_eq!(reason(&limits), Some(ReasonCode::LabelsTooLarge));
        limits.max_labels_bytes = 99;
        assert_eq!(reason(&limits), Some(ReasonCode::MissionMetadataTooLarge));
        limits.max_mission_metadata_bytes = 99;
        let rejection = judged(&envelope, &limits).unwrap();
        assert_eq!(rejection.reason, ReasonCode::MissionMetadataInvalid);
        assert_eq!(
            (rejection.stage, rejection.error_type),
            (Stage::Size, ErrorType::Validation)
        );
    }

    #[test]
    fn a_large_json_payload_is_not_counted_as_if_it_grew() {
        let mut payload = vec![b' '; 16 << 20];
        payload[0] = b'1';
        assert_eq!(
            judged(&envelope(&payload, &[]), &SizeLimits::default()),
            None
        );
        let binary = vec![0xff_u8; 16 << 20];
        let rejection = judged(&envelope(&binary, &[]), &SizeLimits::default()).unwrap();
        assert_eq!(rejection.reason, ReasonCode::NormalizedRecordTooLarge);
    }

    #[test]
    fn no_value_is_told() {
        let limits = SizeLimits {
            max_header_value_bytes: 3,
            ..SizeLimits::default()
        };
        let rejection = judged(&envelope(b"", &[("X-Token", "CANARY")]), &limits).unwrap();
        assert!(!rejection.detail.contains("CANARY") && !rejection.detail.contains("X-Token"));
    }

    proptest! {
        /// A message that passes by the upper bound also passes by the exact count.
        #[test]
        fn the_quick_bound_is_never_below_the_exact_count(
            subject in ".{0,40}",
            gateway in any::<bool>(),
            lines in prop::collection::vec((0_usize..5, ".{0,20}", any::<Vec<u8>>()), 0..8),
            payload in any::<Vec<u8>>(),
            document in prop::option::of(".{0,20}"),
        ) {
            let names = MetadataHeaders::default();
            let known = [&names.priority, &names.labels, &names.mission_metadata].map(String::as_str);
            let mut envelope = envelope(&payload, &[]);
            envelope.subject = subject;
            if gateway {
                envelope.headers.append("Nmqtt-Pub", "2");
            }
            for (choice, name, value) in lines {
                let name = known.get(choice).map_or(name, |known| (*known).to_owned());
                envelope.headers.append(name, value);
            }
            let reading = MetadataReader::new(MetadataSettings::default()).read(&envelope);
            let fields = Metadata { security_labels: document, ..Metadata::clone(&reading.metadata) };
            let at_most = metadata_bound(&envelope, &fields);
            let record = Envelope { metadata: SharedMetadata::new(fields), ..envelope };
            prop_assert!(metadata_bytes(&record) <= at_most);
            prop_assert!(record_bytes(&record, &JsonBody::new(&payload)) <= at_most + payload.len() * MAX_ESCAPE_BYTES + FIXED_BYTES);
        }
    }
}

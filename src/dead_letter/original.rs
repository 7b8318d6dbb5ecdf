//! The dead letter whose body is the body of the original. All other fields are headers. The body does not grow, as it would
//! in base64, and can be published again as it is. The original's headers are data in the letter, never headers of the
//! letter.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jetsink_message::envelope::Headers;
use serde_json::value::RawValue;

use super::record::Record;
use super::{
    HAD_UNCLEAR_TRY, LAST_WRITE_WINS, NEXT_SHA256, Part, PartNumber, SEALED_PART, common_headers,
    text,
};

/// The dead letter in one message: `Jetsink-Original-Headers` holds the original's header block in base64.
pub(super) fn whole(record: &Record<'_>) -> Vec<Part> {
    let mut headers = common_headers(record.letter, PartNumber::Whole);
    headers.extend(fact_headers(record));
    let block = header_block(record);
    if !block.is_empty() {
        headers.push((
            Cow::Borrowed("Jetsink-Original-Headers"),
            STANDARD.encode(&block),
        ));
    }
    vec![Part {
        headers,
        body: record.payload_base64.clone().unwrap_or_default(),
    }]
}

/// The dead letter in two messages.
pub(super) fn halves(record: &Record<'_>) -> Vec<Part> {
    parts(record, 2)
}

/// The dead letter in at most `count` messages; none if there is too little to divide. Their joined bodies are the original's
/// header block and body. A subject that a header cannot hold comes before them. Headers of the first message state how many bytes
/// the subject and the block have.
pub(super) fn parts(record: &Record<'_>, count: usize) -> Vec<Part> {
    let subject = if has_plain_subject(record) {
        &[][..]
    } else {
        record.subject.as_bytes()
    };
    let block = header_block(record);
    let sealed = record.payload_sealed.as_deref();
    let body = sealed.or(record.payload_base64.as_deref());
    let data = Bytes::from([subject, &block, body.unwrap_or_default()].concat());
    let mark = sealed.map_or("", |_| SEALED_PART);
    let size = data.len();
    if size < 2 {
        return Vec::new();
    }
    // Only size and count decide where the data is cut. If jetsink crashes between two parts it publishes all of them again, and
    // each must be the same as before.
    let length = size.div_ceil(count);
    let of = size.div_ceil(length);
    let mut parts = Vec::with_capacity(of);
    // Each part names the digest of the next one, so that a tool recognises a forged part. So the last one is made first.
    let mut next_sha256: Option<String> = None;
    for number in (1..=of).rev() {
        let offset = (number - 1) * length;
        let body = data.slice(offset..size.min(offset + length));
        let mut headers = common_headers(record.letter, PartNumber::Part { number, of, size });
        headers.extend([
            (
                Cow::Borrowed("Jetsink-Part"),
                format!("{mark}{number}/{of}"),
            ),
            (Cow::Borrowed("Jetsink-Part-Offset"), offset.to_string()),
            (Cow::Borrowed("Jetsink-Data-Bytes"), size.to_string()),
        ]);
        let sha256 = text::part_sha256(&body, next_sha256.as_deref());
        headers.extend(next_sha256.map(|next| (Cow::Borrowed(NEXT_SHA256), next)));
        next_sha256 = Some(sha256);
        if number == 1 {
            headers.push((
                Cow::Borrowed("Jetsink-Original-Headers-Bytes"),
                block.len().to_string(),
            ));
            if !subject.is_empty() {
                headers.push((
                    Cow::Borrowed("Jetsink-Subject-Bytes"),
                    subject.len().to_string(),
                ));
            }
            headers
                .extend(fact_headers(record).filter(|(name, _)| name != "Jetsink-Subject-Base64"));
        } else if sealed.is_some() {
            headers.push((Cow::Borrowed("Jetsink-Schema"), record.schema.to_owned()));
        }
        parts.push(Part { headers, body });
    }
    parts.reverse();
    parts
}

/// Whether a header can hold the subject unchanged.
fn has_plain_subject(record: &Record<'_>) -> bool {
    is_header_value(record.subject, text::MAX_SUBJECT)
}

/// The header block of the original.
fn header_block(record: &Record<'_>) -> Vec<u8> {
    let unread = record.headers_base64.as_ref().map(|block| block.to_vec());
    unread
        .or_else(|| record.headers.as_ref().map(Headers::block))
        .unwrap_or_default()
}

/// The headers that only this format has. A missing field has no header.
fn fact_headers(record: &Record<'_>) -> impl Iterator<Item = (Cow<'static, str>, String)> {
    let name = |value: Option<&str>| value.map(|value| text::header_value(value, text::MAX_NAME));
    let list = |values: Vec<&str>, separator: &str, limit: usize| {
        (!values.is_empty()).then(|| text::header_value(&values.join(separator), limit))
    };
    let object = |object: Option<&RawValue>| {
        object
            .map(RawValue::get)
            .filter(|text| is_header_value(text, text::MAX_OBJECT))
            .map(str::to_owned)
    };
    let number = |number: Option<u64>| number.map(|number| number.to_string());
    let flag = |flag: bool| flag.then(|| "true".to_owned());
    let (payload, mqtt) = (&record.payload, record.mqtt.as_ref());
    let topic = mqtt.and_then(|mqtt| mqtt.topic.clone());
    let subject = (!has_plain_subject(record)).then(|| STANDARD.encode(record.subject));
    let labels = record.labels.iter().map(String::as_str).collect();
    [
        ("Jetsink-Schema", Some(record.schema.to_owned())),
        ("Jetsink-Subject-Base64", subject),
        (
            "Jetsink-Consumer-Sequence",
            number(record.consumer_sequence),
        ),
        ("Jetsink-Pending", Some(record.pending.to_string())),
        ("Jetsink-Redelivered", Some(record.redelivered.to_string())),
        ("Jetsink-Timestamp", record.timestamp.clone()),
        ("Jetsink-Failed-At", Some(record.failed_at.clone())),
        (
            "Jetsink-Error",
            record.error.as_deref().map(|error| error.trim().to_owned()),
        ),
        ("Jetsink-Error-Position", record.error_position.clone()),
        (HAD_UNCLEAR_TRY, flag(record.had_unclear_try)),
        (LAST_WRITE_WINS, flag(record.last_write_wins)),
        ("Jetsink-Sink", name(record.sink)),
        ("Jetsink-Message-Id", name(record.message_id)),
        (
            "Jetsink-Idempotency-Key",
            name(Some(&record.idempotency_key)),
        ),
        ("Jetsink-Mqtt-Qos", mqtt.map(|mqtt| mqtt.qos.to_string())),
        (
            "Jetsink-Mqtt-Topic",
            topic.filter(|topic| is_header_value(topic, text::MAX_SUBJECT)),
        ),
        ("Jetsink-Priority", name(record.priority)),
        ("Jetsink-Classification", name(record.classification)),
        ("Jetsink-Labels", list(labels, ";", text::MAX_LABELS)),
        ("Jetsink-Mission-Metadata", object(record.mission_metadata)),
        ("Jetsink-Security-Labels", object(record.security_labels)),
        ("Jetsink-Payload-Sha256", payload.sha256.clone()),
        (
            "Jetsink-Payload-Original-Bytes",
            number(payload.original_size_bytes),
        ),
        (
            "Jetsink-Payload-Delivered-Bytes",
            Some(payload.delivered_size_bytes.to_string()),
        ),
        (
            "Jetsink-Payload-Omitted-Reason",
            name(payload.omitted_reason),
        ),
        (
            "Jetsink-Payload-Size-Header",
            name(payload.nats_msg_size_header),
        ),
        (
            "Jetsink-Payload-Size-Header-Malformed",
            flag(payload.nats_msg_size_header_malformed),
        ),
        (
            "Jetsink-Payload-Unavailable-Reason",
            name(record.payload_unavailable_reason),
        ),
        (
            "Jetsink-Headers-Redacted",
            list(record.headers_redacted.clone(), ", ", text::MAX_REDACTED),
        ),
        (
            "Jetsink-Headers-Unread",
            flag(record.headers_base64.is_some()),
        ),
        (
            "Jetsink-Headers-Unavailable-Reason",
            name(record.headers_unavailable_reason),
        ),
    ]
    .into_iter()
    .filter_map(|(name, value)| value.map(|value| (Cow::Borrowed(name), value)))
}

/// Whether a header can hold the text unchanged. A topic or an object that would be cut is left out, since half of it would
/// mislead.
fn is_header_value(text: &str, limit: usize) -> bool {
    text::header_value(text, limit) == text
}

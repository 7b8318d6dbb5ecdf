//! The fields of a dead letter, with the headers and the body of the original. This file writes them as JSON, `original.rs`
//! as headers.

use base64::Engine as _;
use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jetsink_base::position::Position;
use jetsink_base::reason::ReasonCode;
use jetsink_base::text::sha256_hex;
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Body, Headers};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::{
    Letter, NOT_INCLUDED, Part, PartNumber, RecordSettings, SCHEMA, SEALED_SCHEMA, common_headers,
    text,
};

/// Why a piece of the original is missing: it does not fit.
const TOO_LARGE: &str = "exceeds_max_payload";
/// Why all pieces of the original are missing: the stream no longer has the message.
const LOST: &str = "message_lost";

/// Why a malformed header block is missing: it may reach into a body that must be encrypted.
const ENCRYPTED: &str = "encrypted";

/// A dead letter. The fields are in the order of their names, as the JSON object has them.
#[derive(Clone, Serialize)]
pub(super) struct Record<'a> {
    #[serde(skip)]
    pub(super) letter: &'a Letter<'a>,
    pub(super) classification: Option<&'a str>,
    consumer: &'a str,
    /// `None` for a message that jetsink has read from the stream itself: the server did not deliver it.
    pub(super) consumer_sequence: Option<u64>,
    delivery_count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error_position: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_type: Option<&'static str>,
    pub(super) failed_at: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) had_unclear_try: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) last_write_wins: bool,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "by_name")]
    pub(super) headers: Option<Headers>,
    /// A header block that no client can read. It replaces `headers`.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "in_base64")]
    pub(super) headers_base64: Option<Bytes>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) headers_redacted: Vec<&'a str>,
    #[serde(skip_serializing_if = "is_present_or_excluded")]
    pub(super) headers_unavailable_reason: Option<&'static str>,
    pub(super) idempotency_key: String,
    idempotency_key_unavailable_reason: Option<&'static str>,
    pub(super) labels: &'a [String],
    pub(super) message_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mission_metadata: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mqtt: Option<MqttFacts>,
    pub(super) payload: Payload<'a>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "in_base64")]
    pub(super) payload_base64: Option<Bytes>,
    /// The encrypted body. It replaces `payload_base64`.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "as_json")]
    pub(super) payload_sealed: Option<Bytes>,
    #[serde(skip_serializing_if = "is_present_or_excluded")]
    pub(super) payload_unavailable_reason: Option<&'static str>,
    pub(super) pending: u64,
    pub(super) priority: Option<&'a str>,
    reason: &'static str,
    pub(super) redelivered: bool,
    pub(super) schema: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) security_labels: Option<&'a RawValue>,
    pub(super) sink: Option<&'a str>,
    stage: &'static str,
    stream: &'a str,
    stream_sequence: u64,
    pub(super) subject: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) timestamp: Option<String>,
}

/// What the MQTT gateway of the server says about the message.
#[derive(Clone, Serialize)]
pub(super) struct MqttFacts {
    pub(super) qos: u8,
    /// `None` where no MQTT topic has this subject, or where the topic is too long to be repeated.
    pub(super) topic: Option<String>,
}

#[derive(Clone, Serialize)]
pub(super) struct Payload<'a> {
    pub(super) delivered_size_bytes: usize,
    /// The size that the server states for a body that it has left out.
    pub(super) nats_msg_size_header: Option<&'a str>,
    pub(super) nats_msg_size_header_malformed: bool,
    omitted: bool,
    pub(super) omitted_reason: Option<&'static str>,
    pub(super) original_size_bytes: Option<u64>,
    present: bool,
    pub(super) sha256: Option<String>,
}

impl<'a> Record<'a> {
    /// The record with everything that the settings ask for.
    pub(super) fn of(
        letter: &'a Letter<'a>,
        sealed: Option<&Bytes>,
        settings: &'a RecordSettings,
    ) -> Self {
        let must_encrypt = sealed.is_some();
        let (envelope, rejection) = (letter.envelope, letter.rejection);
        let (metadata, is_lost) = (&envelope.metadata, envelope.body == Body::Lost);
        // The JSON keeps the spelling of the metadata, since signatures cover it.
        let object = |text: Option<&'a str>| {
            text.filter(|_| !is_lost)
                .and_then(|text| serde_json::from_str::<&RawValue>(text).ok())
        };
        let (headers, headers_redacted, headers_unavailable_reason) = if is_lost {
            (None, Vec::new(), Some(LOST))
        } else if settings.include_headers && must_encrypt && envelope.headers.raw_block().is_some()
        {
            (None, Vec::new(), Some(ENCRYPTED))
        } else if settings.include_headers {
            let (headers, redacted) = settings.redact_headers.applied(&envelope.headers);
            (Some(headers), redacted, None)
        } else {
            (None, Vec::new(), Some(NOT_INCLUDED))
        };
        let (body, payload_unavailable_reason) = match envelope.body {
            Body::Lost => (None, Some(LOST)),
            _ if !settings.include_payload => (None, Some(NOT_INCLUDED)),
            Body::Omitted { .. } => (None, Some("headers_only")),
            Body::Present => (Some(envelope.payload.clone()), None),
        };
        let (payload_base64, payload_sealed) = match (body, sealed) {
            (Some(body), Some(sealed)) if !body.is_empty() => (None, Some(sealed.clone())),
            (body, _) => (body, None),
        };
        let headers_base64 = headers.as_ref().and_then(Headers::raw_block).cloned();
        Self {
            letter,
            classification: metadata.classification.as_deref(),
            consumer: &envelope.source.consumer,
            consumer_sequence: (envelope.consumer_sequence > 0)
                .then_some(envelope.consumer_sequence),
            delivery_count: envelope.delivery_count,
            error: settings.include_error.then(|| {
                if must_encrypt {
                    error_without_quotes(rejection)
                } else {
                    error(rejection, payload_base64.is_some())
                }
            }),
            error_position: error_position(rejection, settings),
            error_type: settings
                .include_error
                .then_some(rejection.error_type.as_str()),
            failed_at: letter.failed_at.rfc3339(),
            had_unclear_try: false,
            last_write_wins: false,
            headers: headers.filter(|_| headers_base64.is_none()),
            headers_base64,
            headers_redacted,
            headers_unavailable_reason,
            idempotency_key: envelope.idempotency_key(),
            idempotency_key_unavailable_reason: None,
            labels: &metadata.labels,
            message_id: envelope.message_id(),
            mission_metadata: object(metadata.mission_metadata.as_deref()),
            mqtt: envelope.mqtt().map(|mqtt| MqttFacts {
                qos: mqtt.qos.number(),
                topic: mqtt
                    .topic()
                    .filter(|topic| topic.len() <= text::MAX_SUBJECT),
            }),
            payload: Payload::of(letter, must_encrypt),
            payload_base64,
            payload_unavailable_reason,
            pending: envelope.pending,
            priority: metadata.priority.as_deref(),
            reason: rejection.reason.as_str(),
            redelivered: envelope.delivery_count > 1,
            schema: if payload_sealed.is_some() {
                SEALED_SCHEMA
            } else {
                SCHEMA
            },
            payload_sealed,
            security_labels: object(metadata.security_labels.as_deref()),
            sink: letter.sink,
            stage: rejection.stage.as_str(),
            stream: &envelope.source.stream,
            stream_sequence: envelope.stream_sequence,
            subject: &envelope.subject,
            timestamp: (!is_lost).then(|| envelope.stored_at.rfc3339()),
        }
    }

    /// The record without the JSON objects of the metadata.
    pub(super) fn without_objects(self) -> Self {
        Self {
            mission_metadata: None,
            security_labels: None,
            ..self
        }
    }

    /// Without the body, its hash would confirm a guess of the values that a transform hides.
    pub(super) fn masked(mut self, is_masked: bool) -> Self {
        if is_masked && self.payload_base64.is_none() {
            self.payload.sha256 = None;
        }
        self
    }

    /// The record without the body.
    pub(super) fn without_body(mut self) -> Self {
        if self.payload_base64.take().is_some() {
            self.payload_unavailable_reason = Some(TOO_LARGE);
            // Only a message under an encryption rule has a payload and no hash. Its error quotes
            // nothing.
            if self.payload.sha256.is_some() {
                self.error = self.error.map(|_| error(self.letter.rejection, false));
            }
        }
        if self.payload_sealed.take().is_some() {
            self.payload_unavailable_reason = Some(TOO_LARGE);
            self.schema = SCHEMA;
        }
        self
    }

    /// The record without the headers of the original.
    pub(super) fn without_headers(self) -> Self {
        Self {
            headers: None,
            headers_base64: None,
            headers_redacted: Vec::new(),
            headers_unavailable_reason: self.headers_unavailable_reason.or(Some(TOO_LARGE)),
            ..self
        }
    }
}

/// The reason in words. The words of the destination can quote the body, so they go only where the body goes.
fn error(rejection: &Rejection, has_body: bool) -> String {
    match rejection.quote.as_ref().filter(|_| has_body) {
        Some(quote) => text::clean(
            &format!("{}: {}", rejection.detail, quote.expose()),
            text::MAX_ERROR,
        ),
        None => text::clean(&rejection.detail, text::MAX_ERROR),
    }
}

/// The error's text names the same place. Only the name of a header says more, so it goes only
/// where the headers go.
fn error_position(rejection: &Rejection, settings: &RecordSettings) -> Option<String> {
    let position = rejection.position.as_ref()?;
    let is_allowed = settings.include_error
        && (settings.include_headers || !matches!(position, Position::Header(_)));
    // A position that was cut would name another place.
    let text = position.to_string();
    (is_allowed && text::header_value(&text, text::MAX_ERROR) == text).then_some(text)
}

/// The reason without the words of the destination, or of a client that has terminated the message.
fn error_without_quotes(rejection: &Rejection) -> String {
    // No part of an advisory's detail is kept, since a client's reason can quote the body.
    let unquoted = if rejection.reason == ReasonCode::TerminatedElsewhere {
        "it was terminated by somebody else, or removed while it was delivered"
    } else if rejection.reason == ReasonCode::MessageLost {
        "the payload is gone from the stream"
    } else {
        rejection.detail.as_str()
    };
    text::clean(unquoted, text::MAX_ERROR)
}

/// The dead letter as one JSON object.
pub(super) fn json(record: &Record<'_>) -> Vec<Part> {
    let headers = common_headers(record.letter, PartNumber::Whole);
    let body = serde_json::to_vec(record).map(Bytes::from);
    body.map(|body| Part { headers, body })
        .into_iter()
        .collect()
}

impl<'a> Payload<'a> {
    fn of(letter: &'a Letter<'_>, must_encrypt: bool) -> Self {
        let envelope = letter.envelope;
        let delivered = envelope.payload.len();
        let (omitted, original_size_bytes, malformed) = match envelope.body {
            Body::Present => (false, u64::try_from(delivered).ok(), false),
            Body::Omitted {
                original_size,
                malformed,
            } => (true, original_size, malformed),
            Body::Lost => (false, None, false),
        };
        let stated = || {
            envelope
                .headers
                .get("Nats-Msg-Size")
                .and_then(|size| std::str::from_utf8(size).ok())
        };
        let present = envelope.body == Body::Present;
        Self {
            delivered_size_bytes: delivered,
            nats_msg_size_header: omitted.then(stated).flatten(),
            nats_msg_size_header_malformed: malformed,
            omitted,
            omitted_reason: omitted.then_some("headers_only"),
            original_size_bytes,
            present,
            // A hash would confirm a guess of the body.
            sha256: (present && !must_encrypt).then(|| sha256_hex(&envelope.payload)),
        }
    }
}

/// Whether the piece is there, or the settings exclude it. In both cases the JSON has no field for the reason.
fn is_present_or_excluded(reason: &Option<&'static str>) -> bool {
    reason.is_none_or(|reason| reason == NOT_INCLUDED)
}

fn in_base64<S: Serializer>(bytes: &Option<Bytes>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&Base64Display::new(
        bytes.as_deref().unwrap_or_default(),
        &STANDARD,
    ))
}

fn as_json<S: Serializer>(json: &Option<Bytes>, serializer: S) -> Result<S::Ok, S::Error> {
    let json = serde_json::from_slice::<&RawValue>(json.as_deref().unwrap_or_default());
    json.map_err(serde::ser::Error::custom)?
        .serialize(serializer)
}

/// Each name with its value, or with the list of its values. Bytes that are not UTF-8 become `{"base64": …}`, so that nothing is
/// lost.
fn by_name<S: Serializer>(headers: &Option<Headers>, serializer: S) -> Result<S::Ok, S::Error> {
    let mut names = Map::new();
    for (name, value) in headers.iter().flat_map(Headers::iter) {
        let value = std::str::from_utf8(value)
            .map_or_else(|_| json!({ "base64": STANDARD.encode(value) }), Value::from);
        match names.get_mut(name) {
            None => drop(names.insert(name.to_owned(), value)),
            Some(Value::Array(values)) => values.push(value),
            Some(first) => *first = Value::Array(vec![first.take(), value]),
        }
    }
    names.serialize(serializer)
}

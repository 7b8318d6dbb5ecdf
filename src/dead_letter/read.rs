//! Reads dead letters back, for the tools that show and redrive them. Letters of nats-sinks, the program before jetsink, are read
//! as well: the same JSON object with fewer fields.

use std::borrow::Cow;
use std::collections::HashMap;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Headers;
use serde::de::{Deserializer, IgnoredAny};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::text::part_sha256;
use super::{
    HAD_UNCLEAR_TRY, LAST_WRITE_WINS, MAX_PARTS, NEXT_SHA256, NOT_INCLUDED, Part, SCHEMA,
    SEALED_PART, SEALED_SCHEMA,
};

/// What the schemas of all versions begin with.
const SCHEMA_PREFIX: &str = "jetsink.dead_letter.";
/// Bytes of the longest subject that is read from a body. The MQTT gateway accepts no longer subjects.
const MAX_SUBJECT_BYTES: usize = 128 << 10;
/// Where the data of a part begins.
const OFFSET_HEADER: &str = "Jetsink-Part-Offset";

/// The form of a stored dead letter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum Form {
    /// One JSON object.
    #[serde(
        rename(deserialize = "jetsink.dead_letter.v1", serialize = "json"),
        alias = "jetsink.dead_letter.sealed.v1"
    )]
    Json,
    /// The body of the original, with all other fields as headers.
    #[serde(skip_deserializing, rename = "original")]
    Original,
    /// The first part of a dead letter that jetsink published as several messages. Only this part has all headers.
    #[serde(skip_deserializing, rename = "parts")]
    FirstPart,
    /// A later part of such a dead letter. It has only the headers that every dead letter has.
    #[serde(skip_deserializing, rename = "parts")]
    LaterPart,
    /// A letter of nats-sinks. It has no schema.
    #[default]
    #[serde(skip_deserializing, rename = "nats-sinks")]
    NatsSinks,
}

/// The fields of a dead letter; `None` if the letter does not have the field. jetsink reads them from the JSON object of the
/// letter, and `jetsink dlq` shows them.
#[derive(Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Summary {
    /// The form of the dead letter.
    #[serde(rename(deserialize = "schema"), default)]
    pub form: Form,
    /// The subject of the original.
    pub subject: String,
    /// The stream that stored the original.
    pub stream: Option<String>,
    /// The sequence of the original in that stream.
    pub stream_sequence: Option<u64>,
    /// The durable that delivered the original.
    pub consumer: Option<String>,
    /// The reason code.
    pub reason: Option<String>,
    /// The check or step that rejected the original.
    pub stage: Option<String>,
    /// The class of the failure.
    pub error_type: Option<String>,
    /// The reason in words.
    pub error: Option<String>,
    /// Where in the original the cause is: the text of a [`Position`](jetsink_base::position::Position).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_position: Option<String>,
    /// When jetsink rejected the original.
    #[serde(default, deserialize_with = "time", serialize_with = "rfc3339")]
    pub failed_at: Option<Timestamp>,
    /// When the source stream stored the original.
    #[serde(
        rename = "timestamp",
        default,
        deserialize_with = "time",
        serialize_with = "rfc3339"
    )]
    pub stored_at: Option<Timestamp>,
    /// The message id of the original.
    pub message_id: Option<String>,
    /// The idempotency key.
    pub idempotency_key: Option<String>,
    /// The sink that refused the original.
    pub sink: Option<String>,
    /// A write of the original has failed with an unclear error, so the destination may have it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub had_unclear_try: bool,
    /// In the sink, the original can replace a newer value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_write_wins: bool,
    /// How often the server had delivered the original.
    pub delivery_count: Option<u64>,
    /// Bytes of the original's body.
    #[serde(
        rename(deserialize = "payload", serialize = "payload_bytes"),
        deserialize_with = "original_size"
    )]
    pub body_bytes: Option<u64>,
    /// The dead letter has the body.
    #[serde(
        rename = "payload_base64",
        default,
        deserialize_with = "is_there",
        skip_serializing
    )]
    pub has_body: bool,
    /// The dead letter has the body in encrypted form.
    #[serde(
        rename(deserialize = "payload_sealed", serialize = "encrypted"),
        default,
        deserialize_with = "is_there",
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub is_encrypted: bool,
    /// Why the dead letter does not have the body.
    #[serde(rename = "payload_unavailable_reason")]
    pub body_unavailable: Option<String>,
    /// The original's headers are bytes that no client can read, so they cannot be published again.
    #[serde(
        rename = "headers_base64",
        default,
        deserialize_with = "is_there",
        skip_serializing
    )]
    pub headers_unread: bool,
}

/// The original of a dead letter, as far as the letter has it.
#[derive(Clone, PartialEq, Eq)]
pub struct Recovered {
    /// What the dead letter says, with the whole subject.
    pub summary: Summary,
    /// The original's headers; `None` where the dead letter does not have them. JSON sorts them by name. The headers of a message
    /// that no client can receive are [unread](Headers::raw_block), and no client can publish them.
    pub headers: Option<Headers>,
    /// Names of headers whose values were replaced by a mark. Such a message is not the original.
    pub redacted: Vec<String>,
    /// The body of the original; `None` where the dead letter does not have it, or only in
    /// encrypted form.
    pub body: Option<Bytes>,
    /// The encrypted envelope of the body, until somebody has opened it.
    pub sealed: Option<Bytes>,
}

/// Why something is not a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// A field or header is missing, or has another type than expected.
    #[error("{0} is missing or malformed")]
    Malformed(&'static str),
    /// The parts are not those of one dead letter, or one of them is forged or damaged.
    #[error("these parts do not belong to the same dead letter")]
    NotOneLetter,
    /// The dead letter has a later version of the format.
    #[error("it was made by a newer jetsink; use that version to read it")]
    Newer,
}

/// Identifies one part of one dead letter by its content and its place. Each part contains the digest of the next part. So jetsink
/// notices when somebody has replaced a part.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartId {
    stream: String,
    stream_sequence: u64,
    consumer: String,
    offset: u64,
    /// The digest of the body, and of the digest of the part after it.
    sha256: String,
}

impl PartId {
    /// The id of a stored part.
    #[must_use]
    pub fn of(headers: &Headers, body: &[u8]) -> Option<Self> {
        let sha256 = part_sha256(body, text(headers, NEXT_SHA256).as_deref());
        Self::new(headers, number(headers, OFFSET_HEADER)?, sha256)
    }

    /// The id of the part after a stored one; `None` after the last one.
    #[must_use]
    pub fn after(headers: &Headers, body: &[u8]) -> Option<Self> {
        let end =
            number::<u64>(headers, OFFSET_HEADER)?.checked_add(u64::try_from(body.len()).ok()?)?;
        Self::new(headers, end, text(headers, NEXT_SHA256)?.into_owned())
    }

    fn new(headers: &Headers, offset: u64, sha256: String) -> Option<Self> {
        Some(Self {
            stream: text(headers, "Jetsink-Stream")?.into_owned(),
            stream_sequence: number(headers, "Jetsink-Stream-Sequence")?,
            consumer: text(headers, "Jetsink-Consumer")?.into_owned(),
            offset,
            sha256,
        })
    }
}

/// Whether a stored message is a dead letter in a later version of the format.
pub fn is_newer(headers: &Headers, body: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Versioned {
        schema: String,
    }
    let schema = if is_json(headers) {
        serde_json::from_slice(body)
            .ok()
            .map(|record: Versioned| Cow::Owned(record.schema))
    } else {
        text(headers, "Jetsink-Schema")
    };
    schema.is_some_and(|schema| {
        schema.starts_with(SCHEMA_PREFIX) && ![SCHEMA, SEALED_SCHEMA].contains(&&*schema)
    })
}

/// Whether a dead letter with these headers has its fields in its body. Otherwise the body is the original's.
fn is_json(headers: &Headers) -> bool {
    headers.get("Jetsink-Part").is_none() && headers.get("Jetsink-Schema").is_none()
}

/// Which part of its dead letter a stored message is, from 1. `None` where it is not a part.
pub fn part_number(headers: &Headers) -> Option<usize> {
    let header = text(headers, "Jetsink-Part")?;
    let position = header.strip_prefix(SEALED_PART).unwrap_or(&header);
    let (number, of) = position.split_once('/')?;
    let (number, of) = (number.parse().ok()?, of.parse().ok()?);
    ((2..=MAX_PARTS).contains(&of) && (1..=of).contains(&number)).then_some(number)
}

/// Reads the summary of a stored message; `None` where it is not a dead letter that this version can read.
#[must_use]
pub fn summarise(headers: &Headers, body: &[u8]) -> Option<Summary> {
    if is_json(headers) {
        let mut summary: Summary = body
            .starts_with(b"{")
            .then(|| serde_json::from_slice(body).ok())??;
        summary.has_body |= summary.is_encrypted;
        if !summary.has_body {
            summary
                .body_unavailable
                .get_or_insert_with(|| NOT_INCLUDED.to_owned());
        }
        let error_type = || text(headers, "Nats-Sinks-Error-Type").map(Cow::into_owned);
        summary.error_type = summary.error_type.or_else(error_type);
        return Some(summary);
    }
    if is_newer(headers, body) {
        return None;
    }
    let form = match headers.get("Jetsink-Part") {
        None => Form::Original,
        Some(_) if part_number(headers)? == 1 => Form::FirstPart,
        Some(_) => Form::LaterPart,
    };
    let header = |name: &str| text(headers, name).map(Cow::into_owned);
    let time = |name: &str| text(headers, name).and_then(|text| Timestamp::from_rfc3339(&text));
    let subject_in_header =
        text(headers, "Jetsink-Subject-Base64").and_then(|text| STANDARD.decode(&*text).ok());
    // Where no header can hold the subject, it is at the beginning of the first part.
    let subject_in_payload = || {
        let bytes =
            number(headers, "Jetsink-Subject-Bytes").filter(|bytes| *bytes <= MAX_SUBJECT_BYTES)?;
        Some(body.get(..bytes)?.to_vec())
    };
    let subject = subject_in_header
        .or_else(subject_in_payload)
        .and_then(|bytes| String::from_utf8(bytes).ok());
    let body_unavailable = header("Jetsink-Payload-Unavailable-Reason");
    Some(Summary {
        form,
        subject: subject.or_else(|| header("Nats-Sinks-Original-Subject"))?,
        stream: header("Jetsink-Stream"),
        stream_sequence: number(headers, "Jetsink-Stream-Sequence"),
        consumer: header("Jetsink-Consumer"),
        reason: header("Jetsink-Reason"),
        stage: header("Jetsink-Stage"),
        error_type: header("Nats-Sinks-Error-Type"),
        error: header("Jetsink-Error"),
        error_position: header("Jetsink-Error-Position"),
        failed_at: time("Jetsink-Failed-At"),
        stored_at: time("Jetsink-Timestamp"),
        message_id: header("Jetsink-Message-Id"),
        idempotency_key: header("Jetsink-Idempotency-Key"),
        sink: header("Jetsink-Sink"),
        had_unclear_try: headers.get(HAD_UNCLEAR_TRY).is_some(),
        last_write_wins: headers.get(LAST_WRITE_WINS).is_some(),
        delivery_count: number(headers, "Jetsink-Delivery-Count"),
        body_bytes: number(headers, "Jetsink-Payload-Original-Bytes"),
        has_body: body_unavailable.is_none(),
        is_encrypted: text(headers, "Jetsink-Schema").is_some_and(|schema| schema == SEALED_SCHEMA),
        body_unavailable,
        headers_unread: headers.get("Jetsink-Headers-Unread").is_some(),
    })
}

/// Reads one dead letter from its only part, or from all its parts in any order.
///
/// # Errors
/// See [`ParseError`].
pub fn parse(parts: &[Part]) -> Result<Recovered, ParseError> {
    let parts: Vec<_> = parts
        .iter()
        .map(|part| (headers_of(part), &part.body))
        .collect();
    let summaries = parts.iter().map(|(headers, body)| summarise(headers, body));
    let summaries = summaries.collect::<Option<Vec<_>>>().ok_or_else(|| {
        let is_newer = parts.iter().any(|(headers, body)| is_newer(headers, body));
        if is_newer {
            ParseError::Newer
        } else {
            ParseError::Malformed("the record")
        }
    })?;
    let mut firsts = (0..)
        .zip(summaries)
        .filter(|(_, summary)| summary.form != Form::LaterPart);
    let (Some((index, mut summary)), None) = (firsts.next(), firsts.next()) else {
        return Err(ParseError::NotOneLetter);
    };
    let (headers, body) = parts.get(index).ok_or(ParseError::NotOneLetter)?;
    match summary.form {
        Form::Json | Form::NatsSinks if parts.len() == 1 => recover_from_json(summary, body),
        Form::Original if parts.len() == 1 => {
            let block = text(headers, "Jetsink-Original-Headers").unwrap_or_default();
            recover_from_headers(
                summary,
                headers,
                &decoded(&block, "Jetsink-Original-Headers")?,
                (*body).clone(),
            )
        }
        Form::FirstPart => {
            let mut data = joined(&parts, (headers, *body))?;
            let mut take = |name: &'static str| -> Result<BytesMut, ParseError> {
                let bytes = number(headers, name).filter(|bytes| *bytes <= data.len());
                Ok(data.split_to(bytes.ok_or(ParseError::Malformed(name))?))
            };
            if headers.get("Jetsink-Subject-Bytes").is_some() {
                let subject = String::from_utf8(take("Jetsink-Subject-Bytes")?.to_vec());
                summary.subject = subject.map_err(|_| ParseError::Malformed("the subject"))?;
            }
            let block = take("Jetsink-Original-Headers-Bytes")?;
            recover_from_headers(summary, headers, &block, data.freeze())
        }
        Form::Json | Form::NatsSinks | Form::Original | Form::LaterPart => {
            Err(ParseError::NotOneLetter)
        }
    }
}

/// The joined bodies of all parts, each found by what the part before it says.
fn joined(parts: &[(Headers, &Bytes)], first: (&Headers, &Bytes)) -> Result<BytesMut, ParseError> {
    let mut data = BytesMut::from(&first.1[..]);
    let mut next = PartId::after(first.0, first.1);
    let mut count = 1;
    let by_id: HashMap<_, _> = parts
        .iter()
        .filter_map(|part| Some((PartId::of(&part.0, part.1)?, part)))
        .collect();
    while let Some(id) = next {
        let (headers, body) = by_id.get(&id).ok_or(ParseError::NotOneLetter)?;
        data.extend_from_slice(body);
        next = PartId::after(headers, body);
        count += 1;
    }
    if count > 1 && count == parts.len() {
        Ok(data)
    } else {
        Err(ParseError::NotOneLetter)
    }
}

/// The pieces of the original in a JSON record.
#[derive(Deserialize)]
struct Pieces {
    headers: Option<Map<String, Value>>,
    headers_base64: Option<String>,
    #[serde(default)]
    headers_redacted: Vec<String>,
    payload_base64: Option<String>,
    payload_sealed: Option<Box<RawValue>>,
}

fn recover_from_json(summary: Summary, body: &[u8]) -> Result<Recovered, ParseError> {
    let pieces: Pieces =
        serde_json::from_slice(body).map_err(|_| ParseError::Malformed("the record"))?;
    let mut headers = None;
    if let Some(names) = pieces.headers {
        let headers = headers.insert(Headers::new());
        for (name, values) in names {
            let values = if let Value::Array(values) = values {
                values
            } else {
                vec![values]
            };
            for value in values {
                let bytes = match (value.as_str(), value.get("base64").and_then(Value::as_str)) {
                    (Some(text), _) => Bytes::copy_from_slice(text.as_bytes()),
                    (None, Some(text)) => decoded(text, "headers")?,
                    (None, None) => return Err(ParseError::Malformed("headers")),
                };
                headers.append(name.as_str(), bytes);
            }
        }
    }
    if let Some(block) = pieces.headers_base64 {
        headers = Some(Headers::unread(decoded(&block, "headers_base64")?));
    }
    let body = pieces
        .payload_base64
        .map(|text| decoded(&text, "payload_base64"))
        .transpose()?;
    Ok(Recovered {
        summary,
        headers,
        redacted: pieces.headers_redacted,
        body,
        sealed: (pieces.payload_sealed)
            .map(|sealed| Bytes::copy_from_slice(sealed.get().as_bytes())),
    })
}

fn recover_from_headers(
    summary: Summary,
    headers: &Headers,
    block: &[u8],
    body: Bytes,
) -> Result<Recovered, ParseError> {
    const DELIVERED: &str = "Jetsink-Payload-Delivered-Bytes";
    // Where the settings exclude the body, the dead letter has an empty body and states the size of the original.
    let delivered: usize = number(headers, DELIVERED).ok_or(ParseError::Malformed(DELIVERED))?;
    let redacted = text(headers, "Jetsink-Headers-Redacted");
    let original_headers = match (
        headers.get("Jetsink-Headers-Unavailable-Reason"),
        summary.headers_unread,
    ) {
        (Some(_), _) => None,
        (None, true) => Some(Headers::unread(Bytes::copy_from_slice(block))),
        (None, false) => {
            Some(wire_headers(block).ok_or(ParseError::Malformed("the header block"))?)
        }
    };
    let (body, sealed) = if summary.is_encrypted {
        (None, Some(body))
    } else {
        (
            Some(body).filter(|body| summary.has_body && body.len() == delivered),
            None,
        )
    };
    Ok(Recovered {
        headers: original_headers,
        redacted: redacted
            .iter()
            .flat_map(|names| names.split(", "))
            .map(str::to_owned)
            .collect(),
        body,
        sealed,
        summary,
    })
}

/// The lines of a header block; an empty block has none. Their bytes are those of the original, also where they are not UTF-8.
fn wire_headers(block: &[u8]) -> Option<Headers> {
    let mut headers = Headers::new();
    if block.is_empty() {
        return Some(headers);
    }
    let lines = block.strip_prefix(b"NATS/1.0\r\n")?.strip_suffix(b"\r\n")?;
    // Line breaks within names and values were removed when the block was written.
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        let line = line.strip_suffix(b"\r\n")?;
        let (name, value) = line.split_at(line.windows(2).position(|pair| pair == b": ")?);
        headers.append(
            std::str::from_utf8(name).ok()?,
            Bytes::copy_from_slice(value.strip_prefix(b": ")?),
        );
    }
    Some(headers)
}

/// Whether `stored` has the same original as `parts[number]`, whatever it says about the failure.
/// `parts` are all parts of the dead letter.
#[must_use]
pub fn carries_the_same(parts: &[Part], number: usize, stored: Part) -> bool {
    if number > 0 {
        // The id of a later part covers its data. Joining the whole letter for each part would take quadratic time.
        let id = |part: &Part| {
            let headers = headers_of(part);
            summarise(&headers, &part.body).filter(|summary| summary.form == Form::LaterPart)?;
            PartId::of(&headers, &part.body)
        };
        return id(&stored).is_some_and(|found| parts.get(number).and_then(id) == Some(found));
    }
    let mut others = parts.to_vec();
    let Some(first) = others.first_mut() else {
        return false;
    };
    *first = stored;
    let original = |parts: &[Part]| {
        let Recovered {
            summary,
            headers,
            redacted,
            body,
            sealed,
        } = parse(parts).ok()?;
        let Summary {
            subject,
            stream,
            stream_sequence,
            consumer,
            stored_at,
            ..
        } = summary;
        Some((
            subject,
            stream,
            stream_sequence,
            consumer,
            stored_at,
            headers,
            redacted,
            body,
            sealed,
        ))
    };
    original(&others).is_some_and(|found| original(parts) == Some(found))
}

/// A stored message as a part of a dead letter, for [`parse`].
#[must_use]
pub fn part(headers: &Headers, body: &Bytes) -> Part {
    let lines = headers.iter().map(|(name, value)| {
        (
            Cow::Owned(name.to_owned()),
            String::from_utf8_lossy(value).into_owned(),
        )
    });
    Part {
        headers: lines.collect(),
        body: body.clone(),
    }
}

fn headers_of(part: &Part) -> Headers {
    let mut headers = Headers::new();
    for (name, value) in &part.headers {
        headers.append(&**name, value.clone());
    }
    headers
}

fn text<'a>(headers: &'a Headers, name: &str) -> Option<Cow<'a, str>> {
    headers
        .get(name)
        .map(|value| String::from_utf8_lossy(value))
}

fn number<N: FromStr>(headers: &Headers, name: &str) -> Option<N> {
    text(headers, name).and_then(|text| text.parse().ok())
}

fn decoded(text: &str, name: &'static str) -> Result<Bytes, ParseError> {
    STANDARD
        .decode(text)
        .map(Bytes::from)
        .map_err(|_| ParseError::Malformed(name))
}

/// A time that cannot be read counts as missing.
fn time<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Timestamp>, D::Error> {
    Ok(Option::<String>::deserialize(field)?.and_then(|text| Timestamp::from_rfc3339(&text)))
}

fn rfc3339<S: Serializer>(at: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
    at.map(Timestamp::rfc3339).serialize(serializer)
}

fn is_there<'de, D: Deserializer<'de>>(field: D) -> Result<bool, D::Error> {
    IgnoredAny::deserialize(field).map(|_| true)
}

fn original_size<'de, D: Deserializer<'de>>(field: D) -> Result<Option<u64>, D::Error> {
    #[derive(Deserialize)]
    struct Payload {
        original_size_bytes: Option<u64>,
    }
    Ok(Payload::deserialize(field)?.original_size_bytes)
}

/// Shows where the message was stored, never its content.
impl std::fmt::Debug for Summary {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Summary")
            .field("form", &self.form)
            .field("stream", &self.stream)
            .field("stream_sequence", &self.stream_sequence)
            .field("reason", &self.reason)
            .finish_non_exhaustive()
    }
}

/// Shows only what [`Summary`] shows.
impl std::fmt::Debug for Recovered {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Recovered")
            .field("summary", &self.summary)
            .finish_non_exhaustive()
    }
}

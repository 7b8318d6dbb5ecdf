//! Field paths: how a configuration names one value of a message (docs/reference/expressions.md#field-paths).
//!
//! They are the path subset of the Common Expression Language (CEL), so each is an expression too.

use std::borrow::Cow;
use std::fmt;

use jetsink_base::{json, text};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Record;
use super::body::JsonBody;
use super::line::RecordEncoder;
use super::payload::{PayloadMode, RecordContent};
use super::value_type::ValueType;
use crate::envelope::{Body, Envelope};

/// A path to one value of a message, such as `subject`, `headers["Trace-Id"]` or `payload.order.id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldPath {
    text: String,
    target: Target,
}

/// The value at a path.
pub enum PathValue<'a> {
    /// Text without a JSON type, such as a subject or a header.
    Text(Cow<'a, str>),
    /// A value within a JSON document, as it is written.
    Json(Cow<'a, str>),
}

/// What the [`PathValue::Text`] of a path stands for in an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextType {
    String,
    /// A number or an object.
    Json,
    Time,
}

/// What a path stands for in an expression if the message has no such value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absent {
    /// An error, since the path can be misspelt.
    Missing,
    /// For names that jetsink checks at its start, and that `has()` cannot ask for.
    Null,
    EmptyList,
}

/// Why a text is not a field path. Messages quote only names of fields.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// No field has this name.
    #[error("no field of a message has this name; there are {}", names())]
    Unknown {
        /// The most similar name.
        nearest: Option<&'static str>,
    },
    /// The field exists, and what follows its name does not fit.
    #[error("the keys or indexes after the name are not valid for this field")]
    Shape {
        /// An example of a path for this field.
        example: &'static str,
    },
    /// Not written as a path.
    #[error("it is not a field path")]
    Syntax,
}

impl PathError {
    /// What to do about it.
    #[must_use]
    pub fn remedy(&self) -> String {
        match self {
            Self::Unknown {
                nearest: Some(name),
            } => format!("did you mean {name}?"),
            Self::Unknown { nearest: None } => {
                "for a field of the payload, write payload.NAME (docs/reference/expressions.md#field-paths)".into()
            }
            Self::Shape { example } => format!("write it like {example}"),
            Self::Syntax => {
                "write it like subject, tokens[1], headers[\"Trace-Id\"] or payload.order.id".into()
            }
        }
    }
}

/// Every field, with an example of a path.
const FIELDS: [(&str, &str); 16] = [
    ("subject", "subject"),
    ("tokens", "tokens[0]"),
    ("kv_key", "kv_key"),
    ("stream", "stream"),
    ("stream_sequence", "stream_sequence"),
    ("timestamp", "timestamp"),
    ("message_id", "message_id"),
    ("idempotency_key", "idempotency_key"),
    ("headers", "headers or headers[\"Trace-Id\"]"),
    ("priority", "priority"),
    ("classification", "classification"),
    ("labels", "labels or labels[0]"),
    ("mission_metadata", "mission_metadata.key"),
    ("security_labels", "security_labels.owner"),
    ("mqtt", "mqtt.topic or mqtt.qos"),
    ("payload", "payload.order.id"),
];

fn names() -> String {
    FIELDS.map(|(name, _)| name).join(", ")
}

/// The value that a path names.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Target {
    Subject,
    /// A token of the subject, from 0.
    Token(usize),
    /// The key in a key-value bucket: the subject without `$KV.bucket.`.
    KvKey,
    Stream,
    StreamSequence,
    Timestamp,
    MessageId,
    IdempotencyKey,
    /// All headers, as a record has them.
    Headers,
    /// The first value of the header with exactly this name.
    Header(String),
    Priority,
    Classification,
    MqttTopic,
    MqttQos,
    /// The whole payload.
    Body,
    /// A value within a JSON document.
    Within(Document, Vec<Step>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Document {
    Labels,
    MissionMetadata,
    SecurityLabels,
    Payload,
}

/// One step into a JSON document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Field(String),
    Item(usize),
}

impl FieldPath {
    /// Whether the value depends on this header, in any letter case.
    pub fn reads_header(&self, name: &str) -> bool {
        self.names_header(name) || self.reads_all_headers()
    }

    /// Whether this is the path of that header, in any letter case.
    pub fn names_header(&self, name: &str) -> bool {
        matches!(&self.target, Target::Header(own) if own.eq_ignore_ascii_case(name))
    }

    /// Whether no publisher can choose the value.
    pub(crate) const fn is_set_by_server(&self) -> bool {
        matches!(
            self.target,
            Target::Stream | Target::StreamSequence | Target::Timestamp
        )
    }

    /// Whether this is the map of all headers.
    pub const fn reads_all_headers(&self) -> bool {
        matches!(self.target, Target::Headers)
    }

    /// Reads a path.
    ///
    /// # Errors
    /// See [`PathError`].
    pub fn parse(text: &str) -> Result<Self, PathError> {
        match Self::parse_start(text)? {
            (path, "") => Ok(path),
            _ => Err(PathError::Syntax),
        }
    }

    /// Reads the path with which the text begins. Returns the rest as well.
    pub(crate) fn parse_start(text: &str) -> Result<(Self, &str), PathError> {
        let (name, mut rest) = identifier(text).ok_or(PathError::Syntax)?;
        let mut steps = Vec::new();
        while let Some((step, after)) = step(rest)? {
            steps.push(step);
            rest = after;
        }
        let target = Target::of(name, steps)?;
        let text = text.strip_suffix(rest).unwrap_or(text).to_owned();
        Ok((Self { text, target }, rest))
    }

    /// Whether this is the time at which the stream stored the message.
    pub(super) fn is_timestamp(&self) -> bool {
        self.target == Target::Timestamp
    }

    /// Whether this is a value within the JSON of the payload.
    pub const fn is_within_payload(&self) -> bool {
        matches!(self.target, Target::Within(Document::Payload, _))
    }

    /// Whether this is the payload, or a value within it.
    pub const fn reads_body(&self) -> bool {
        self.is_within_payload() || matches!(self.target, Target::Body)
    }

    /// Whether this is a field of the payload, which must then be an object.
    pub fn needs_object(&self) -> bool {
        matches!(&self.target, Target::Within(Document::Payload, steps) if matches!(steps.first(), Some(Step::Field(_))))
    }

    /// Whether all messages of one subject have the same value here.
    pub const fn follows_from_subject(&self) -> bool {
        matches!(self.target, Target::Token(_) | Target::Stream) || self.identifies_subject()
    }

    /// Whether two subjects of a key-value bucket never have the same value here.
    pub const fn identifies_subject(&self) -> bool {
        matches!(self.target, Target::Subject | Target::KvKey)
    }

    /// Whether two messages never have the same value here.
    pub const fn identifies_message(&self) -> bool {
        matches!(
            self.target,
            Target::StreamSequence | Target::IdempotencyKey | Target::MessageId | Target::Timestamp
        )
    }

    /// The steps into the JSON of the payload, if this is a value within it.
    pub fn payload_steps(&self) -> Option<&[Step]> {
        let Target::Within(Document::Payload, steps) = &self.target else {
            return None;
        };
        Some(steps)
    }

    /// The name of the top-level field of the payload, if this is that field as a whole.
    pub fn as_top_level_field(&self) -> Option<&str> {
        match self.payload_steps()? {
            [Step::Field(name)] => Some(name),
            _ => None,
        }
    }

    /// The name of the top-level field of the payload that has this value, at any depth.
    pub fn enclosing_field(&self) -> Option<&str> {
        match self.payload_steps()?.first()? {
            Step::Field(name) => Some(name),
            Step::Item(_) => None,
        }
    }

    /// Whether the value depends on this top-level field of the payload.
    pub fn depends_on_field(&self, name: &str) -> bool {
        matches!(self.target, Target::Body) || self.enclosing_field() == Some(name)
    }

    /// Whether some messages have no value here.
    pub(crate) const fn can_be_missing(&self) -> bool {
        !matches!(
            self.target,
            Target::Subject
                | Target::Stream
                | Target::StreamSequence
                | Target::Timestamp
                | Target::IdempotencyKey
                | Target::Headers
                | Target::Body
        )
    }

    /// The type that every message has here, if it has the value.
    pub fn value_type(&self) -> ValueType {
        match (&self.target, self.text_type()) {
            (Target::Within(..), _) => ValueType::Unknown,
            (Target::Headers, _) => ValueType::Container,
            (_, TextType::String) => ValueType::Text,
            (_, TextType::Json) => ValueType::Number,
            (_, TextType::Time) => ValueType::Time,
        }
    }

    pub(crate) fn text_type(&self) -> TextType {
        if self.is_timestamp() {
            TextType::Time
        } else if matches!(
            self.target,
            Target::StreamSequence | Target::MqttQos | Target::Headers
        ) {
            TextType::Json
        } else {
            TextType::String
        }
    }

    pub(crate) fn when_absent(&self) -> Absent {
        match &self.target {
            Target::MessageId | Target::Priority | Target::Classification => Absent::Null,
            Target::Within(Document::Labels, steps) if steps.is_empty() => Absent::EmptyList,
            Target::Within(_, steps) if steps.is_empty() => Absent::Null,
            Target::Subject
            | Target::Token(_)
            | Target::KvKey
            | Target::Stream
            | Target::StreamSequence
            | Target::Timestamp
            | Target::IdempotencyKey
            | Target::Headers
            | Target::Header(_)
            | Target::MqttTopic
            | Target::MqttQos
            | Target::Body
            | Target::Within(..) => Absent::Missing,
        }
    }

    /// Appends the value as text: a JSON string without its quotes, any other JSON as it is written, a time as RFC 3339.
    /// Returns false, and appends nothing, if the message has no such value or its value is `null`.
    #[must_use]
    pub(crate) fn write(&self, record: &Record, out: &mut String) -> bool {
        self.write_with(record, &record.json_body(), out)
    }

    /// As [`write`](Self::write), for several paths that share a view of the payload.
    pub fn write_with<'a>(
        &self,
        envelope: &'a Envelope,
        body: &JsonBody<'a>,
        out: &mut String,
    ) -> bool {
        match self.find(envelope, body) {
            Some(PathValue::Text(text)) => out.push_str(&text),
            Some(PathValue::Json(json)) if json != "null" => {
                out.push_str(json::string(&json).as_deref().unwrap_or(&json));
            }
            Some(PathValue::Json(_)) | None => return false,
        }
        true
    }

    /// The value, if the message has it.
    pub fn find<'a>(&self, envelope: &'a Envelope, body: &JsonBody<'a>) -> Option<PathValue<'a>> {
        let metadata = &envelope.metadata;
        let text: Option<Cow<'_, str>> = match &self.target {
            Target::Subject => Some(envelope.subject.as_str().into()),
            Target::Token(index) => envelope.subject.split('.').nth(*index).map(Cow::from),
            Target::KvKey => {
                let bucket_and_key = envelope.subject.strip_prefix("$KV.");
                bucket_and_key.and_then(|rest| Some(rest.split_once('.')?.1.into()))
            }
            Target::Stream => Some(envelope.source.stream.as_str().into()),
            Target::StreamSequence => Some(envelope.stream_sequence.to_string().into()),
            Target::Timestamp => Some(envelope.stored_at.rfc3339().into()),
            Target::MessageId => envelope.message_id().map(Cow::from),
            Target::IdempotencyKey => Some(envelope.idempotency_key().into()),
            Target::Headers => {
                let mut json = Vec::new();
                RecordEncoder::new(RecordContent::Full, PayloadMode::default())
                    .write_headers(&envelope.headers, &mut json);
                String::from_utf8(json).ok().map(Cow::from)
            }
            Target::Header(name) => envelope
                .headers
                .get(name)
                .and_then(|value| std::str::from_utf8(value).ok())
                .map(Cow::from),
            Target::Priority => metadata.priority.as_deref().map(Cow::from),
            Target::Classification => metadata.classification.as_deref().map(Cow::from),
            Target::MqttTopic => envelope.mqtt().and_then(|mqtt| mqtt.topic()).map(Cow::from),
            Target::MqttQos => envelope
                .mqtt()
                .map(|mqtt| mqtt.qos.number().to_string().into()),
            Target::Body => (envelope.body == Body::Present)
                .then(|| std::str::from_utf8(&envelope.payload).ok().map(Cow::from))
                .flatten(),
            Target::Within(document, steps) => {
                return document.find(steps, envelope, body).map(PathValue::Json);
            }
        };
        text.map(PathValue::Text)
    }
}

impl Document {
    /// The JSON to which the steps lead.
    fn find<'a>(
        self,
        steps: &[Step],
        envelope: &'a Envelope,
        body: &JsonBody<'a>,
    ) -> Option<Cow<'a, str>> {
        let metadata = &envelope.metadata;
        let found = match (self, steps) {
            (Self::Payload, [Step::Field(name), rest @ ..]) => follow(body.field(name)?, rest),
            (Self::Payload, _) => follow(body.text()?, steps),
            (Self::MissionMetadata, _) => follow(metadata.mission_metadata.as_deref()?, steps),
            (Self::SecurityLabels, _) => follow(metadata.security_labels.as_deref()?, steps),
            (Self::Labels, _) if metadata.labels.is_empty() => None,
            (Self::Labels, _) => {
                let labels = serde_json::to_string(&metadata.labels).ok()?;
                return follow(&labels, steps).map(|json| json.to_owned().into());
            }
        };
        found.map(Cow::Borrowed)
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl Serialize for FieldPath {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for FieldPath {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for FieldPath {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "FieldPath".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "format": "jetsink-field-path" })
    }
}

impl Target {
    fn of(name: &str, steps: Vec<Step>) -> Result<Self, PathError> {
        let Some((_, example)) = FIELDS.iter().find(|(known, _)| *known == name) else {
            let max_typos = 3;
            let similar = |(known, _): &(&'static str, &str)| (text::typos(name, known), *known);
            let nearest = FIELDS
                .iter()
                .map(similar)
                .filter(|(distance, _)| *distance <= max_typos)
                .min();
            return Err(PathError::Unknown {
                nearest: nearest.map(|(_, known)| known),
            });
        };
        Ok(match (name, steps.as_slice()) {
            ("subject", []) => Self::Subject,
            ("tokens", [Step::Item(index)]) => Self::Token(*index),
            ("kv_key", []) => Self::KvKey,
            ("stream", []) => Self::Stream,
            ("stream_sequence", []) => Self::StreamSequence,
            ("timestamp", []) => Self::Timestamp,
            ("message_id", []) => Self::MessageId,
            ("idempotency_key", []) => Self::IdempotencyKey,
            ("headers", []) => Self::Headers,
            ("headers", [Step::Field(header)]) => Self::Header(header.clone()),
            ("priority", []) => Self::Priority,
            ("classification", []) => Self::Classification,
            ("mqtt", [Step::Field(target)]) if target == "topic" => Self::MqttTopic,
            ("mqtt", [Step::Field(target)]) if target == "qos" => Self::MqttQos,
            ("labels", [] | [Step::Item(_)]) => Self::Within(Document::Labels, steps),
            ("mission_metadata", _) => Self::Within(Document::MissionMetadata, steps),
            ("security_labels", _) => Self::Within(Document::SecurityLabels, steps),
            ("payload", []) => Self::Body,
            ("payload", _) => Self::Within(Document::Payload, steps),
            _ => return Err(PathError::Shape { example }),
        })
    }
}

/// A name of letters, digits and `_` that does not begin with a digit, and what follows it.
pub(crate) fn identifier(text: &str) -> Option<(&str, &str)> {
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let end = text.find(|letter| !is_part(letter)).unwrap_or(text.len());
    let (name, rest) = text.split_at_checked(end)?;
    (!name.is_empty() && !name.starts_with(|first: char| first.is_ascii_digit()))
        .then_some((name, rest))
}

/// The step with which the text begins: `.name`, `["name"]`, `['name']` or `[0]`. `None` if it begins with something else.
pub fn step(text: &str) -> Result<Option<(Step, &str)>, PathError> {
    if let Some(rest) = text.strip_prefix('.') {
        let (name, rest) = identifier(rest).ok_or(PathError::Syntax)?;
        // CEL reserves these words. In brackets they are names.
        return match name {
            "true" | "false" | "null" | "in" => Err(PathError::Syntax),
            name => Ok(Some((Step::Field(name.to_owned()), rest))),
        };
    }
    let Some(rest) = text.strip_prefix('[') else {
        return Ok(None);
    };
    let (step, rest) = match rest.chars().next() {
        Some(quote @ ('"' | '\'')) => {
            let (name, rest) =
                quoted(rest.strip_prefix(quote).unwrap_or(rest), quote).ok_or(PathError::Syntax)?;
            (Step::Field(name), rest)
        }
        _ => {
            let (index, _) = rest.split_once(']').ok_or(PathError::Syntax)?;
            let is_plain = index.chars().all(|digit| digit.is_ascii_digit());
            let item = index
                .parse()
                .ok()
                .filter(|_| is_plain)
                .ok_or(PathError::Syntax)?;
            (Step::Item(item), rest.strip_prefix(index).unwrap_or(rest))
        }
    };
    Ok(Some((
        step,
        rest.strip_prefix(']').ok_or(PathError::Syntax)?,
    )))
}

/// The text up to the closing quote, and what follows it. A backslash stands before a quote or another backslash.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut name = String::new();
    let mut signs = text.chars();
    loop {
        match signs.next()? {
            '\\' => name.push(
                signs
                    .next()
                    .filter(|sign| matches!(sign, '\\' | '"' | '\''))?,
            ),
            sign if sign == quote => return Some((name, signs.as_str())),
            sign => name.push(sign),
        }
    }
}

/// The value to which the steps lead in a JSON document.
pub fn follow<'a>(json: &'a str, steps: &[Step]) -> Option<&'a str> {
    steps.iter().try_fold(json, |json, step| match step {
        Step::Field(name) => json::field(json, name),
        Step::Item(index) => json::item(json, *index),
    })
}

/// The path of a field within the object at the path `parent`.
pub fn child_path(parent: &str, name: &str) -> String {
    let dotted = format!(".{name}");
    if matches!(step(&dotted), Ok(Some((_, "")))) {
        format!("{parent}{dotted}")
    } else {
        let escaped = name.replace('\\', "\\\\").replace('"', "\\\"");
        format!("{parent}[\"{escaped}\"]")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;
    use crate::envelope::builder::envelope;
    use crate::envelope::{Metadata, SharedMetadata};

    fn value(path: &str, message: &Envelope) -> Option<String> {
        let mut text = String::new();
        FieldPath::parse(path)
            .unwrap()
            .write(&Record::new(message.clone()), &mut text)
            .then_some(text)
    }

    #[test]
    fn a_path_leads_to_one_fact() {
        let mut message = envelope(7)
            .subject("sens.eu.a")
            .header("Nats-Msg-Id", "m1")
            .header("Trace-Id", "t1")
            .header("Trace-Id", "t2")
            .header("Nmqtt-Pub", "1")
            .payload(r#"{"order":{"id":1.10,"note":"a\"b"},"odd key":[true,null,{"x":[]}]}"#)
            .build();
        message.metadata = SharedMetadata::new(Metadata {
            labels: vec!["a".into(), "b".into()],
            mission_metadata: Some(r#"{"unit":"7"}"#.into()),
            ..Metadata::default()
        });
        let stream = message.source.stream.clone();
        for (path, expected) in [
            ("subject", "sens.eu.a"),
            ("tokens[1]", "eu"),
            ("stream", stream.as_str()),
            ("stream_sequence", "7"),
            ("timestamp", message.stored_at.rfc3339().as_str()),
            ("message_id", "m1"),
            ("idempotency_key", message.idempotency_key().as_str()),
            (r#"headers["Trace-Id"]"#, "t1"),
            (
                "headers",
                r#"{"Nats-Msg-Id":"m1","Trace-Id":["t1","t2"],"Nmqtt-Pub":"1"}"#,
            ),
            ("mqtt.topic", "sens/eu/a"),
            ("mqtt.qos", "1"),
            ("labels", r#"["a","b"]"#),
            ("labels[1]", "b"),
            ("mission_metadata.unit", "7"),
            ("payload.order.id", "1.10"),
            ("payload.order.note", "a\"b"),
            (r#"payload["odd key"][0]"#, "true"),
            ("payload['odd key'][2].x", "[]"),
        ] {
            assert_eq!(value(path, &message).as_deref(), Some(expected), "{path}");
        }
        for path in [
            "tokens[3]",
            r#"headers["trace-id"]"#,
            "priority",
            "security_labels.owner",
            "payload.order.missing",
            r#"payload["odd key"][1]"#,
            "payload.order[0]",
        ] {
            assert_eq!(value(path, &message), None, "{path}");
        }
        let text = envelope(1).payload("no JSON").build();
        assert_eq!(
            (value("payload", &text), value("payload.a", &text)),
            (Some("no JSON".into()), None)
        );
    }

    #[test]
    fn a_wrong_path_is_refused_with_a_remedy() {
        for (path, remedy) in [
            ("subjct", "did you mean subject?"),
            ("header", "did you mean headers?"),
            (
                "zzzzzzzzz",
                "for a field of the payload, write payload.NAME (docs/reference/expressions.md#field-paths)",
            ),
            ("tokens", "write it like tokens[0]"),
            ("subject.a", "write it like subject"),
            ("mqtt.retain", "write it like mqtt.topic or mqtt.qos"),
        ] {
            assert_eq!(
                FieldPath::parse(path).unwrap_err().remedy(),
                remedy,
                "{path}"
            );
        }
        for path in [
            "",
            "payload.",
            "payload..a",
            "payload[",
            "payload[-1]",
            "payload[+1]",
            "payload[\"a]",
            "payload.in",
            "subject b",
            "1",
        ] {
            assert_eq!(
                FieldPath::parse(path).unwrap_err(),
                PathError::Syntax,
                "{path}"
            );
        }
    }

    proptest! {
        #[test]
        fn every_key_can_be_named(key in any::<String>()) {
            let body = serde_json::json!({ key.as_str(): "found" }).to_string();
            let path = format!("payload[\"{}\"]", key.replace('\\', "\\\\").replace('"', "\\\""));
            prop_assert_eq!(value(&path, &envelope(1).payload(body).build()), Some("found".into()));
        }

        #[test]
        fn parsing_is_total(text in any::<String>(), near in "(payload|tokens|headers)[\\[\\].\"'a1\\\\]{0,9}") {
            for text in [text, near] {
                if let Ok(path) = FieldPath::parse(&text) {
                    prop_assert_eq!(path.to_string(), text);
                }
            }
        }
    }
}

//! Encodes a body for the `Content-Type` of its request, so that each inserted value stays one value.

use jetsink_base::json;
use jetsink_disposition::Refusal;
use jetsink_message::expression::BodyExpression;
use jetsink_message::record::{Record, RecordContent};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use url::form_urlencoded::{Serializer, byte_serialize};

use super::content::{is_kind_of_json, name_of};
use super::request::body_or_refusal;
use super::settings::{Batching, HttpSettings};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Json,
    Form,
    /// XML or HTML.
    Markup,
    Text,
}

impl Syntax {
    fn of(media_type: &HeaderValue) -> Self {
        let name = name_of(media_type);
        if is_kind_of_json(media_type) || name.ends_with("ndjson") {
            Self::Json
        } else if name == "application/x-www-form-urlencoded" {
            Self::Form
        } else if name.ends_with("/xml") || name.ends_with("+xml") || name == "text/html" {
            Self::Markup
        } else {
            Self::Text
        }
    }
}

impl HttpSettings {
    /// Whether the body would have another syntax without the `Content-Type` in `headers`.
    pub(super) fn has_decisive_media_type(&self) -> bool {
        let written = self.written_media_type();
        let is_raw = self.record == RecordContent::Raw;
        let changes_body = |media_type| match Syntax::of(&media_type) {
            Syntax::Form => self.body.is_some() || !is_raw,
            Syntax::Markup => self.body.is_some(),
            Syntax::Text => self.body.is_some() && !is_raw,
            Syntax::Json => self.body.is_some() && is_raw,
        };
        self.batch == Batching::None && written.is_some_and(changes_body)
    }

    /// See `SinkSettings::syntax_of_text`.
    pub(super) fn syntax_of_raw_text(&self, media_type: Option<&str>) -> Option<&'static str> {
        if self.record != RecordContent::Raw || self.body.is_some() {
            return None;
        }
        if self.batch != Batching::None {
            return Some("a batch of lines");
        }
        let stated = media_type.and_then(|name| HeaderValue::from_str(name).ok());
        match Syntax::of(&self.written_media_type().or(stated)?) {
            Syntax::Form => Some("a form"),
            Syntax::Markup => Some("XML or HTML"),
            Syntax::Json => Some("JSON"),
            Syntax::Text => None,
        }
    }

    fn written_media_type(&self) -> Option<HeaderValue> {
        let mut headers = self.headers.iter();
        let written = headers.find(|(name, _)| name.eq_ignore_ascii_case(CONTENT_TYPE.as_str()));
        written.and_then(|(_, value)| HeaderValue::from_str(&value.example()).ok())
    }
}

/// Returns the body of a single message. `written` is the body that it has without a type of the user's.
pub(super) fn encode(
    settings: &HttpSettings,
    record: &Record,
    headers: &HeaderMap,
    written: Vec<u8>,
) -> Result<Vec<u8>, Refusal> {
    let Some(syntax) = headers.get(CONTENT_TYPE).map(Syntax::of) else {
        return Ok(written);
    };
    let is_raw = settings.record == RecordContent::Raw;
    let encoded = match (&settings.body, syntax) {
        (None, Syntax::Form) if !is_raw => json::strict(&written).and_then(form_of_map),
        (Some(body), Syntax::Form) => Some(form(body, record)?),
        (Some(body), Syntax::Markup) => escaped_string(body, record, escape_xml)?,
        (Some(body), Syntax::Json) if is_raw => escaped_string(body, record, escape_json)?,
        (Some(_), Syntax::Text) if !is_raw => {
            let string = json::strict(&written).and_then(json::string);
            string.map(String::from)
        }
        (None, _) | (Some(_), Syntax::Json | Syntax::Text) => None,
    };
    Ok(encoded.map_or(written, String::into_bytes))
}

/// Refuses a text for a batch of lines if a placeholder has brought a line break into it.
pub(super) fn check_line(
    body: &BodyExpression,
    record: &Record,
    line: &str,
) -> Result<(), Refusal> {
    if !line.contains('\n') {
        return Ok(());
    }
    let without_breaks = |value: &str, text: &mut String| text.extend(value.split('\n'));
    let plain = escaped_string(body, record, without_breaks)?;
    if plain.is_some_and(|plain| plain != line) {
        return Err(Refusal::by_sink(
            "sink.http.body: the value of a placeholder has a line break, which would begin another line of the \
             batch; remove it with replace",
        ));
    }
    Ok(())
}

/// `None` unless the result is a string.
fn escaped_string(
    body: &BodyExpression,
    record: &Record,
    escape: fn(&str, &mut String),
) -> Result<Option<String>, Refusal> {
    let result = body_or_refusal(body.json_with_escapes(record, escape))?;
    Ok(json::string(&result).map(String::from))
}

/// A string is a form already. Only its placeholders are encoded, as those of a URL are.
fn form(body: &BodyExpression, record: &Record) -> Result<String, Refusal> {
    let escape = |value: &str, form: &mut String| form.extend(byte_serialize(value.as_bytes()));
    let result = body_or_refusal(body.json_with_escapes(record, escape))?;
    let form = form_of_map(&result).or_else(|| json::string(&result).map(String::from));
    form.ok_or_else(|| {
        Refusal::by_sink(
            "sink.http.body: a form needs a map, like {\"text\": \"Hot in {payload.room}\"}",
        )
    })
}

/// Each key gets one value: a string without its quotes, and any other value as JSON. A form has no
/// null, so such a key is left out.
fn form_of_map(json: &str) -> Option<String> {
    let mut form = Serializer::new(String::new());
    for (name, value) in json::fields(json)? {
        if value != "null" {
            form.append_pair(&name, json::string(value).as_deref().unwrap_or(value));
        }
    }
    Some(form.finish())
}

fn escape_json(value: &str, text: &mut String) {
    let mut escaped = Vec::new();
    json::write_string_content(value, &mut escaped);
    text.push_str(&String::from_utf8_lossy(&escaped));
}

fn escape_xml(value: &str, text: &mut String) {
    for sign in value.chars() {
        match sign {
            '&' | '<' | '>' | '"' | '\'' => text.push_str(&format!("&#{};", u32::from(sign))),
            _ => text.push(sign),
        }
    }
}

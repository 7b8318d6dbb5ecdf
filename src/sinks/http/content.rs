//! The headers that say what a single payload is.

use jetsink_message::envelope::Envelope;
use jetsink_message::record::{BrokerRecord, PLAIN_TEXT, Record, RecordContent};
use reqwest::header::HeaderValue;
use serde::de::IgnoredAny;

pub(super) const JSON: HeaderValue = HeaderValue::from_static("application/json");
pub(super) const TEXT: HeaderValue = HeaderValue::from_static(PLAIN_TEXT);
const BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");
/// Publishers also put other things into `Content-Encoding`, such as `utf-8`.
const COMPRESSIONS: [&str; 4] = ["gzip", "deflate", "br", "zstd"];

/// The values of `Content-Type` and `Content-Encoding`.
pub(super) struct Content {
    pub(super) media_type: HeaderValue,
    pub(super) encoding: Option<HeaderValue>,
}

impl Content {
    pub(super) const fn json() -> Self {
        Self {
            media_type: JSON,
            encoding: None,
        }
    }

    pub(super) const fn text() -> Self {
        Self {
            media_type: TEXT,
            encoding: None,
        }
    }

    /// Describes the body that was written for a record.
    pub(super) fn of(record: &Record, content: RecordContent, body: &[u8]) -> Self {
        // In a raw payload, a bare number or string counts as text.
        let is_structure = || {
            record
                .json()
                .is_some_and(|json| json.starts_with(['{', '[']))
        };
        let media_type =
            match content {
                RecordContent::Full => return Self::json(),
                RecordContent::Payload if is_json(body, record) => return Self::of_json(record),
                RecordContent::Raw if is_structure() => return Self::of_json(record),
                RecordContent::Payload => stated(record, "Content-Type").unwrap_or(BYTES),
                RecordContent::Raw => {
                    let is_text = std::str::from_utf8(body).is_ok();
                    stated(&BrokerRecord::Raw.message(record), "Content-Type")
                        .unwrap_or(if is_text { TEXT } else { BYTES })
                }
            };
        let is_original = !record.has_new_payload() && !body.is_empty();
        let encoding = stated(record, "Content-Encoding")
            .filter(|encoding| is_original && is_compression(encoding));
        Self {
            media_type,
            encoding,
        }
    }

    /// Whether this is a type of JSON other than plain `application/json`.
    pub(super) fn is_special_json(&self) -> bool {
        self.media_type != JSON && is_kind_of_json(&self.media_type)
    }

    /// JSON always gets a type of JSON, since most endpoints insist on that.
    fn of_json(record: &Record) -> Self {
        let media_type = stated(record, "Content-Type")
            .filter(|stated| !record.has_new_payload() && is_kind_of_json(stated));
        Self {
            media_type: media_type.unwrap_or(JSON),
            encoding: None,
        }
    }
}

fn is_json(body: &[u8], record: &Record) -> bool {
    // More than strict JSON counts here, so only a positive result of the record's parse decides.
    let is_strict = record.json_body().validity() == Some(true);
    is_strict || serde_json::from_slice::<IgnoredAny>(body).is_ok()
}

fn stated(message: &Envelope, name: &str) -> Option<HeaderValue> {
    HeaderValue::from_bytes(message.headers.all_ignoring_case(name).next()?.trim_ascii()).ok()
}

pub(super) fn is_kind_of_json(media_type: &HeaderValue) -> bool {
    name_of(media_type) == "application/json" || has_json_suffix(media_type)
}

fn has_json_suffix(media_type: &HeaderValue) -> bool {
    name_of(media_type).ends_with("+json")
}

/// A media type without its parameters, in lower case.
pub(super) fn name_of(media_type: &HeaderValue) -> String {
    let without_parameters = media_type.to_str().unwrap_or_default().split(';').next();
    without_parameters
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

fn is_compression(encoding: &HeaderValue) -> bool {
    COMPRESSIONS
        .iter()
        .any(|name| name.as_bytes().eq_ignore_ascii_case(encoding.as_bytes()))
}

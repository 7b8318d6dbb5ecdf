//! Helps a transform rule to change headers: validates `set_headers` and its values, and corrects
//! headers such as `Content-Type` after the rule has changed the body.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use jetsink_base::json;
use jetsink_base::value::Checks;
use jetsink_message::envelope::Headers;
use jetsink_message::expression::Expression;
use jetsink_message::record::MEDIA_TYPES;

use super::target::is_reserved_header;

/// The header that marks the deletes of a key-value bucket. A rule must not remove or forge it.
pub(super) const KV_OPERATION: &str = "KV-Operation";

const MAX_VALUE_BYTES: usize = 8 << 10;

/// These describe only the original payload. A digest could also confirm a guess at a hidden value.
const LENGTH_AND_DIGEST_HEADERS: [&str; 5] = [
    "Content-Length",
    "Content-MD5",
    "Content-Digest",
    "Repr-Digest",
    "Digest",
];

/// One entry of `set_headers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HeaderAssignment {
    pub(super) name: String,
    pub(super) value: Expression,
}

/// Why the result of an expression cannot be the value of a header.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UnfitValue {
    #[error("a header cannot have a list or a map; json.encode makes a string of it")]
    Container,
    #[error("a header cannot have a line break or another control character")]
    Control,
    #[error("a header cannot have more than {MAX_VALUE_BYTES} bytes")]
    TooLong,
}

/// The way in which a rule has replaced the body.
#[derive(Clone, Copy)]
pub(super) struct BodyChange {
    pub(super) is_decoded: bool,
    /// The step `decode` or `payload` has produced JSON, while the original may have had another
    /// format.
    pub(super) became_json: bool,
}

impl HeaderAssignment {
    /// Validates and returns the entries of `set_headers`. `rule` is the rule's configuration path.
    pub(super) fn read_all(
        rule: &str,
        entries: &BTreeMap<String, Expression>,
        checks: &mut Checks<'_>,
    ) -> Vec<Self> {
        let mut assignments: Vec<Self> = Vec::new();
        for (name, value) in entries {
            let key = format!("{rule}.set_headers.{name}");
            let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "-_.".contains(sign);
            checks.require(
                !name.is_empty() && name.chars().all(is_plain),
                &[&key],
                "is not the name of a header",
                "write it with letters, digits, -, _ and ., like X-Region",
            );
            checks.require(
                !is_reserved_header(name) && !name.eq_ignore_ascii_case(KV_OPERATION),
                &[&key],
                "names a header of NATS or jetsink",
                "choose another name",
            );
            let mut earlier = assignments.iter();
            checks.require(
                earlier.all(|other| !other.name.eq_ignore_ascii_case(name)),
                &[&key],
                "names a header twice, since header names are case-insensitive",
                "set each header once",
            );
            assignments.push(Self {
                name: name.clone(),
                value: value.clone(),
            });
        }
        assignments
    }
}

/// Converts the JSON result of an expression to a header value. Returns `None` for `null`.
pub(super) fn value_of(json: &str) -> Result<Option<Bytes>, UnfitValue> {
    if json.starts_with(['{', '[']) {
        return Err(UnfitValue::Container);
    }
    let text = json::string(json).unwrap_or(Cow::Borrowed(json));
    if text.contains(|sign: char| sign.is_control() && sign != '\t') {
        return Err(UnfitValue::Control);
    }
    if text.len() > MAX_VALUE_BYTES {
        return Err(UnfitValue::TooLong);
    }
    Ok((json != "null").then(|| text.into_owned().into()))
}

/// Removes or corrects the headers that describe the old body.
pub(super) fn correct_content_headers(headers: &mut Cow<'_, Headers>, body: BodyChange) {
    if headers.is_empty() {
        return;
    }
    let encoding = body.is_decoded.then_some("Content-Encoding");
    for name in LENGTH_AND_DIGEST_HEADERS.into_iter().chain(encoding) {
        replace(headers, name, |_| None);
    }
    let corrected = |stated: &[u8]| {
        let media_type = String::from_utf8_lossy(stated).to_ascii_lowercase();
        let is_compressed = media_type.contains("gzip") || media_type.contains("zstd");
        if body.became_json && (is_compressed || !media_type.contains("json")) {
            Some(Bytes::from_static(b"application/json"))
        } else if body.is_decoded && is_compressed {
            None
        } else {
            Some(Bytes::copy_from_slice(stated))
        }
    };
    if body.became_json || body.is_decoded {
        for name in MEDIA_TYPES {
            replace(headers, name, corrected);
        }
    }
}

/// Replaces or removes each value of a header, whatever its case. Returns how many there were.
pub(super) fn replace(
    headers: &mut Cow<'_, Headers>,
    name: &str,
    replacement: impl Fn(&[u8]) -> Option<Bytes>,
) -> usize {
    let matches = headers.all_ignoring_case(name).count();
    if matches > 0 {
        let mut changed = Headers::new();
        for (other, value) in headers.iter() {
            if !other.eq_ignore_ascii_case(name) {
                changed.append(other, value.clone());
            } else if let Some(value) = replacement(value) {
                changed.append(other, value);
            }
        }
        *headers = Cow::Owned(changed);
    }
    matches
}

//! Small JSON documents of producers, such as mission metadata or security labels, in their canonical spelling. Signatures
//! cover this spelling (docs/reference/formats.md#signatures).
//!
//! Keys are sorted by code point at every level. `,` and `:` have no spaces. Characters that are not ASCII stay as they
//! are. Integers stay integers. Floats are spelled as Python spells them.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::value::RawValue;

use super::float::canonical_float;
use super::strict::check;

/// Integers of a document are within ±this (2^53 − 1), so every reader keeps them exactly.
pub(crate) const MAX_INTEGER: i64 = 9_007_199_254_740_991;
/// Levels of objects and arrays. The document itself is level 1.
const MAX_LEVELS: usize = 8;
/// Fields of one object.
const MAX_FIELDS: usize = 128;
/// Items of one array.
const MAX_ITEMS: usize = 256;

/// Why bytes are not a JSON object within the limits. The texts never show a key or a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// The document is longer than the caller allows.
    #[error("it has more than {limit} bytes")]
    TooLong {
        /// The limit.
        limit: usize,
    },
    /// Not UTF-8.
    #[error("it is not UTF-8 text")]
    NotText,
    /// Not [strict](super::strict) JSON. The text says why, and where.
    #[error("it is not strict JSON: {0}")]
    NotStrict(String),
    /// JSON, but not an object.
    #[error("it is not a JSON object")]
    NotAnObject,
    /// Too many levels of objects and arrays.
    #[error("it is nested deeper than {MAX_LEVELS}")]
    TooDeep,
    /// Too many fields in one object.
    #[error("an object has more than {MAX_FIELDS} fields")]
    TooManyFields,
    /// Too many items in one array.
    #[error("an array has more than {MAX_ITEMS} items")]
    TooManyItems,
    /// An integer beyond ±[`MAX_INTEGER`].
    #[error("an integer is beyond ±(2^53-1)")]
    IntegerOutOfRange,
}

impl From<serde_json::Error> for JsonError {
    fn from(error: serde_json::Error) -> Self {
        Self::NotStrict(error.to_string())
    }
}

/// One JSON object: each key with its value in canonical spelling.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Object {
    fields: BTreeMap<String, String>,
}

impl Object {
    /// Reads one JSON object of at most `max_bytes` bytes. White space around it is allowed.
    ///
    /// # Errors
    /// See [`JsonError`].
    pub fn parse(document: &[u8], max_bytes: usize) -> Result<Self, JsonError> {
        if document.len() > max_bytes {
            return Err(JsonError::TooLong { limit: max_bytes });
        }
        let text = std::str::from_utf8(document).map_err(|_| JsonError::NotText)?;
        check(text)?;
        let text = text.trim_ascii();
        if text.starts_with('{') {
            Self::read(text, 1)
        } else {
            Err(JsonError::NotAnObject)
        }
    }

    /// Reads an object that is known to be strict JSON.
    fn read(json: &str, level: usize) -> Result<Self, JsonError> {
        let fields: BTreeMap<String, &RawValue> = serde_json::from_str(json)?;
        if fields.len() > MAX_FIELDS {
            return Err(JsonError::TooManyFields);
        }
        let fields = fields
            .into_iter()
            .map(|(key, value)| Ok((key, canonical(value.get(), level + 1)?)));
        Ok(Self {
            fields: fields.collect::<Result<_, JsonError>>()?,
        })
    }

    /// The fields in order of their keys, with their values in canonical spelling.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// The object in its canonical spelling.
    #[must_use]
    pub fn canonical(&self) -> String {
        let fields = self
            .fields
            .iter()
            .map(|(key, value)| format!("{}:{value}", string(key)));
        format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
    }
}

/// The fields with their values in canonical spelling.
impl FromIterator<(String, String)> for Object {
    fn from_iter<T: IntoIterator<Item = (String, String)>>(fields: T) -> Self {
        Self {
            fields: fields.into_iter().collect(),
        }
    }
}

/// Shows the number of fields, never what they say.
impl fmt::Debug for Object {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Object")
            .field("fields", &self.fields.len())
            .finish_non_exhaustive()
    }
}

/// The canonical spelling of a value that is known to be strict JSON, without white space around it.
fn canonical(json: &str, level: usize) -> Result<String, JsonError> {
    if json.starts_with(['{', '[']) && level > MAX_LEVELS {
        return Err(JsonError::TooDeep);
    }
    match json.as_bytes().first() {
        Some(b'{') => Ok(Object::read(json, level)?.canonical()),
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(json)?;
            if items.len() > MAX_ITEMS {
                return Err(JsonError::TooManyItems);
            }
            let items = items
                .into_iter()
                .map(|item| canonical(item.get(), level + 1));
            Ok(format!(
                "[{}]",
                items.collect::<Result<Vec<_>, _>>()?.join(",")
            ))
        }
        Some(b'"') => Ok(string(&serde_json::from_str::<String>(json)?)),
        Some(b'-' | b'0'..=b'9') => number(json),
        // `true`, `false` or `null`.
        Some(_) | None => Ok(json.to_owned()),
    }
}

/// A string in the canonical spelling.
fn string(text: &str) -> String {
    // Writing into memory cannot fail. If it did, no signature would match the empty text.
    serde_json::to_string(text).unwrap_or_default()
}

/// The canonical number. serde_json would read a large integer and `-0` as floats, so the signed bytes would differ.
fn number(json: &str) -> Result<String, JsonError> {
    if json.contains(['.', 'e', 'E']) {
        let float = json.parse().ok().filter(|float: &f64| float.is_finite());
        return float
            .map(canonical_float)
            .ok_or_else(|| JsonError::NotStrict("number out of range".into()));
    }
    let integer = json
        .parse()
        .ok()
        .filter(|integer| (-MAX_INTEGER..=MAX_INTEGER).contains(integer));
    integer
        .map(|integer: i64| integer.to_string())
        .ok_or(JsonError::IntegerOutOfRange)
}

//! Finds one value in JSON text without building the other values.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::members::Members;
use super::strict::{Key, USUAL_KEYS};

/// The value of a field, as it is written. `None` if the text is no object or has no such field.
#[must_use]
pub fn field<'json>(json: &'json str, name: &str) -> Option<&'json str> {
    serde_json::Deserializer::from_str(json)
        .deserialize_map(Field(name))
        .ok()?
        .map(RawValue::get)
}

/// One item of an array, counted from 0, as it is written. `None` if the text is no array or has no such item.
#[must_use]
pub fn item(json: &str, index: usize) -> Option<&str> {
    let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
    items.get(index).copied().map(RawValue::get)
}

/// The items of an array, as they are written, for a value that is known to be valid JSON.
pub fn items(json: &str) -> Option<Vec<&str>> {
    let json = json.trim_ascii();
    json.starts_with('[')
        .then(|| Members::of(json).map(|item| item.value).collect())
}

/// The fields of an object in their order, each value as it is written.
pub fn fields(json: &str) -> Option<Vec<(Cow<'_, str>, &str)>> {
    serde_json::Deserializer::from_str(json)
        .deserialize_map(Fields)
        .ok()
}

/// The content of a string, for a value that is known to be valid JSON.
pub fn string(json: &str) -> Option<Cow<'_, str>> {
    let content = json.strip_prefix('"')?.strip_suffix('"')?;
    if memchr::memchr(b'\\', content.as_bytes()).is_some() {
        serde_json::from_str(json).ok().map(Cow::Owned)
    } else {
        Some(content.into())
    }
}

struct Fields;

impl<'json> Visitor<'json> for Fields {
    type Value = Vec<(Cow<'json, str>, &'json str)>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'json>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut fields = Vec::with_capacity(USUAL_KEYS);
        while let Some((Key(name), value)) = entries.next_entry::<_, &RawValue>()? {
            fields.push((name, value.get()));
        }
        Ok(fields)
    }
}

struct Field<'name>(&'name str);

impl<'json> Visitor<'json> for Field<'_> {
    type Value = Option<&'json RawValue>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'json>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some(Key(name)) = fields.next_key()? {
            if name == self.0 {
                found = Some(fields.next_value()?);
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_spelling() {
        let json = r#" {"a": {"b c": [1.10, "x"]}, "\u0064": null} "#;
        assert_eq!(
            field(json, "a").and_then(|inner| field(inner, "b c")),
            Some(r#"[1.10, "x"]"#)
        );
        assert_eq!(field(json, "d"), Some("null"));
        assert_eq!(item(r#"[1.10, "x"]"#, 0), Some("1.10"));
        for nothing in [
            field(json, "b"),
            field("[1]", "0"),
            item("[1]", 1),
            item(json, 0),
            field("1", "a"),
        ] {
            assert_eq!(nothing, None);
        }
    }
}

//! A value that is ready for its column.

use std::borrow::Cow;

use jetsink_base::json;

/// A converted value. Each sink only has to write it in its database's syntax.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub enum ColumnValue<'a> {
    Null,
    Boolean(bool),
    /// In the spelling of JSON.
    Number(Cow<'a, str>),
    Text(Cow<'a, str>),
    /// Text in a spelling that jetsink does not know. The database reads it or refuses the row.
    Unchecked(Cow<'a, str>),
    Json(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    Array(Vec<Self>),
    Map(Vec<(String, Self)>),
}

impl ColumnValue<'_> {
    /// Appends the value as JSON on one line. Bytes go into a string as they are, so the result is
    /// UTF-8 only if they are.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        match self {
            Self::Null => out.extend_from_slice(b"null"),
            Self::Boolean(true) => out.extend_from_slice(b"true"),
            Self::Boolean(false) => out.extend_from_slice(b"false"),
            Self::Number(number) => out.extend_from_slice(number.as_bytes()),
            Self::Text(text) | Self::Unchecked(text) => json::write_string(text, out),
            Self::Json(json) => json::write_on_one_line(json, out),
            Self::Bytes(bytes) => write_bytes(bytes, out),
            Self::Array(elements) => {
                out.push(b'[');
                for (index, element) in elements.iter().enumerate() {
                    if index > 0 {
                        out.push(b',');
                    }
                    element.write_json(out);
                }
                out.push(b']');
            }
            Self::Map(entries) => {
                out.push(b'{');
                for (index, (key, value)) in entries.iter().enumerate() {
                    if index > 0 {
                        out.push(b',');
                    }
                    json::write_string(key, out);
                    out.push(b':');
                    value.write_json(out);
                }
                out.push(b'}');
            }
        }
    }

    /// Returns the result of [`write_json`](Self::write_json).
    pub fn to_json(&self) -> Vec<u8> {
        let mut json = Vec::new();
        self.write_json(&mut json);
        json
    }

    pub fn into_owned(self) -> ColumnValue<'static> {
        match self {
            Self::Null => ColumnValue::Null,
            Self::Boolean(value) => ColumnValue::Boolean(value),
            Self::Number(text) => ColumnValue::Number(text.into_owned().into()),
            Self::Text(text) => ColumnValue::Text(text.into_owned().into()),
            Self::Unchecked(text) => ColumnValue::Unchecked(text.into_owned().into()),
            Self::Json(text) => ColumnValue::Json(text.into_owned().into()),
            Self::Bytes(bytes) => ColumnValue::Bytes(bytes.into_owned().into()),
            Self::Array(elements) => {
                ColumnValue::Array(elements.into_iter().map(Self::into_owned).collect())
            }
            Self::Map(entries) => {
                let entries = entries
                    .into_iter()
                    .map(|(key, value)| (key, value.into_owned()));
                ColumnValue::Map(entries.collect())
            }
        }
    }
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in bytes {
        match byte {
            b'"' | b'\\' => out.extend_from_slice(&[b'\\', *byte]),
            0..=0x1f => {
                out.extend_from_slice(b"\\u00");
                json::write_hex(&[*byte], out);
            }
            _ => out.push(*byte),
        }
    }
    out.push(b'"');
}

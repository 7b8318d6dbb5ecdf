//! The values of a YAML or JSON text.
//!
//! The parsers' own value types have no lines, and one of them drops a duplicate key silently. So a visitor builds the values. Both
//! parsers lend it keys and strings as slices of the text, which gives their lines.

use std::borrow::Cow;
use std::fmt;

use jetsink_base::json;
use jetsink_base::value::InvalidValue;
use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::Document;
use crate::keys::join;

/// The most bytes of paths and strings in a document. YAML aliases can multiply a small file.
const MAX_EXPANDED_BYTES: usize = 4 << 20;
/// The YAML parser checks the depth only after a scan whose time grows with the square of the depth.
/// This limit is far above the parser's, because brackets in strings and comments count too.
const MAX_OPEN_BRACKETS: usize = 1000;

/// The offset at which too many brackets are open.
fn too_deep_at(text: &str) -> Option<usize> {
    let mut open = 0_usize;
    text.bytes().position(|byte| {
        match byte {
            b'[' | b'{' => open += 1,
            b']' | b'}' => open = open.saturating_sub(1),
            _ => {}
        }
        open > MAX_OPEN_BRACKETS
    })
}

impl Document<'_> {
    pub(super) fn json(&mut self) -> Option<Map<String, Value>> {
        let mut parser = serde_json::Deserializer::from_str(self.text);
        match self
            .root(&mut parser)
            .and_then(|root| parser.end().map(|()| root))
        {
            Ok(root) => self.sections(root),
            Err(error) => {
                self.syntax_error(
                    Some(error.line()),
                    format!("not valid JSON: {}", json::describe(&error)),
                );
                None
            }
        }
    }

    pub(super) fn yaml(&mut self) -> Option<Map<String, Value>> {
        if let Some(offset) = too_deep_at(self.text) {
            let line = self.lines.at(offset);
            self.syntax_error(Some(line), "not valid YAML: it is nested too deeply".into());
            return None;
        }
        let error = match self.root(yaml_serde::Deserializer::from_str(self.text)) {
            Ok(root) => return self.sections(root),
            Err(error) => error,
        };
        // An error about a value can quote it. A pass that ignores values finds only errors of syntax, which quote nothing.
        let (error, cause) = match yaml_serde::from_str::<IgnoredAny>(self.text) {
            Err(syntax_error) => {
                let cause = syntax_error.to_string();
                (syntax_error, cause)
            }
            Ok(IgnoredAny) => (
                error,
                "it has a tag, a key that is not text, or too many aliases or levels".to_owned(),
            ),
        };
        self.syntax_error(
            error.location().map(|location| location.line()),
            format!("not valid YAML: {cause}"),
        );
        None
    }

    fn root<'de, D: Deserializer<'de>>(&mut self, parser: D) -> Result<Option<Value>, D::Error> {
        let mut bytes_left = MAX_EXPANDED_BYTES;
        Node {
            document: self,
            bytes_left: &mut bytes_left,
            path: "",
            line: None,
        }
        .deserialize(parser)
    }

    fn sections(&mut self, root: Option<Value>) -> Option<Map<String, Value>> {
        match root {
            Some(Value::Object(sections)) => Some(sections),
            Some(Value::Null) => Some(Map::new()),
            Some(Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_)) | None => {
                self.syntax_error(None, "the text is not a table of sections".into());
                None
            }
        }
    }

    /// The line of a slice of the text. `None` for a copy, which the parsers make of a string with escapes.
    fn line_of(&self, slice: &str) -> Option<usize> {
        let offset = slice
            .as_ptr()
            .addr()
            .checked_sub(self.text.as_ptr().addr())?;
        (offset < self.text.len()).then(|| self.lines.at(offset))
    }
}

#[derive(Deserialize)]
struct Key<'text>(#[serde(borrow)] Cow<'text, str>);

/// Reads one value. The result is `None` if no key takes such a value.
struct Node<'node, 'run> {
    document: &'node mut Document<'run>,
    bytes_left: &'node mut usize,
    path: &'node str,
    /// The line of the nearest key.
    line: Option<usize>,
}

impl<'run> Node<'_, 'run> {
    fn child<'child>(
        &'child mut self,
        path: &'child str,
        line: Option<usize>,
    ) -> Node<'child, 'run> {
        Node {
            document: self.document,
            bytes_left: self.bytes_left,
            path,
            line,
        }
    }

    fn spend<E: de::Error>(&mut self, bytes: usize) -> Result<(), E> {
        *self.bytes_left = self
            .bytes_left
            .checked_sub(bytes)
            .ok_or_else(|| E::custom("too many values"))?;
        Ok(())
    }

    /// A member of a list has no key, so its line is that of its first string.
    fn note_member(&mut self, first: &str) {
        if let Some(line) = self
            .document
            .line_of(first)
            .filter(|_| self.path.ends_with(']'))
        {
            self.document.note_line(self.path, Some(line));
        }
    }
}

impl<'de> DeserializeSeed<'de> for Node<'_, '_> {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(mut self, parser: D) -> Result<Self::Value, D::Error> {
        self.spend(self.path.len())?;
        if self.path.ends_with(']') {
            self.document.note_line(self.path, self.line);
        }
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Node<'_, '_> {
    type Value = Option<Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Some(Value::Null))
    }

    fn visit_none<E>(self) -> Result<Self::Value, E> {
        Ok(Some(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(Some(value.into()))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Self::Value, E> {
        Ok(Some(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Some(number.into()))
    }

    /// A number beyond 64 bits becomes a float, which no whole-number key takes.
    fn visit_i128<E>(self, _: i128) -> Result<Self::Value, E> {
        Ok(Some(f64::MIN.into()))
    }

    fn visit_u128<E>(self, _: u128) -> Result<Self::Value, E> {
        Ok(Some(f64::MAX.into()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Self::Value, E> {
        Ok(self.document.float(number, self.path, self.line))
    }

    fn visit_str<E: de::Error>(mut self, text: &str) -> Result<Self::Value, E> {
        self.spend(text.len())?;
        self.note_member(text);
        Ok(Some(text.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut values = Vec::new();
        for index in 0usize.. {
            let path = format!("{}[{index}]", self.path);
            let Some(value) = members.next_element_seed(self.child(&path, self.line))? else {
                break;
            };
            values.extend(value);
        }
        Ok(Some(values.into()))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut values = Map::new();
        while let Some(Key(name)) = entries.next_key()? {
            if values.is_empty() {
                self.note_member(&name);
            }
            let (path, line) = (
                join(self.path, &name),
                self.document.line_of(&name).or(self.line),
            );
            self.document.note_line(&path, line);
            let Some(value) = entries.next_value_seed(self.child(&path, line))? else {
                continue;
            };
            if values.insert(name.into_owned(), value).is_some() {
                self.document.refuse(
                    &path,
                    line,
                    InvalidValue::new("is written twice", "keep one of them"),
                );
            }
        }
        Ok(Some(values.into()))
    }
}

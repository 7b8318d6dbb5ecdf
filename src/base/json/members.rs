//! Walks over the members of one object or array, with their positions in the text.

use std::borrow::Cow;
use std::ops::Range;

use super::lookup::string;
use super::scan::plain_length;

/// The fields of an object or the items of an array, in a text that is known to be
/// [strict](super::strict) JSON. It allocates nothing.
pub struct Members<'json> {
    json: &'json str,
    /// The end of the last member, or of the opening bracket.
    position: usize,
}

/// A field or an item, as it is written.
pub struct Member<'json> {
    /// The key with its quotes; `None` for an item.
    key: Option<&'json str>,
    pub value: &'json str,
    /// From the start of the key to the end of the value.
    pub span: Range<usize>,
}

impl<'json> Members<'json> {
    /// The members of `json`, which begins with its bracket. Any other value has none.
    pub fn of(json: &'json str) -> Self {
        let position = if json.starts_with(['{', '[']) {
            1
        } else {
            json.len()
        };
        Self { json, position }
    }

    /// The start of the next key, value or closing bracket.
    fn skip_separators(&self, from: usize) -> Option<usize> {
        let rest = self.json.as_bytes().get(from..)?;
        let is_separator = |byte: &u8| matches!(byte, b',' | b':') || byte.is_ascii_whitespace();
        Some(from + rest.iter().position(|byte| !is_separator(byte))?)
    }

    /// The value that begins at `start`; `None` at a closing bracket.
    fn value_at(&self, start: usize) -> Option<&'json str> {
        let rest = self.json.get(start..)?;
        let bytes = rest.as_bytes();
        let length = match bytes.first()? {
            b'}' | b']' => return None,
            b'"' => string_end(bytes, 0)?,
            b'{' | b'[' => container_length(bytes)?,
            _ => bytes.iter().position(|byte| {
                matches!(byte, b',' | b'}' | b']') || byte.is_ascii_whitespace()
            })?,
        };
        rest.get(..length)
    }
}

impl<'json> Iterator for Members<'json> {
    type Item = Member<'json>;

    fn next(&mut self) -> Option<Member<'json>> {
        let start = self.skip_separators(self.position)?;
        let first = self.value_at(start)?;
        let key = self.json.starts_with('{').then_some(first);
        let (value_start, value) = match key {
            Some(key) => {
                let value_start = self.skip_separators(start + key.len())?;
                (value_start, self.value_at(value_start)?)
            }
            None => (start, first),
        };
        self.position = value_start + value.len();
        Some(Member {
            key,
            value,
            span: start..self.position,
        })
    }
}

impl<'json> Member<'json> {
    /// The name of a field, without escapes; `None` for an item.
    pub fn name(&self) -> Option<Cow<'json, str>> {
        string(self.key?)
    }

    pub const fn value_start(&self) -> usize {
        self.span.end - self.value.len()
    }
}

/// The position after the string whose opening quote is at `start`.
fn string_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut position = start + 1;
    loop {
        position += plain_length(bytes.get(position..)?);
        if *bytes.get(position)? == b'"' {
            return Some(position + 1);
        }
        position += 2; // A backslash and the escaped byte.
    }
}

fn container_length(bytes: &[u8]) -> Option<usize> {
    let mut depth = 0_usize;
    let mut position = 0;
    loop {
        match bytes.get(position)? {
            b'"' => {
                position = string_end(bytes, position)?;
                continue;
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth == 1 => return Some(position + 1),
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        position += 1;
    }
}

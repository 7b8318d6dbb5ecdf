//! Finds the place in a message that the error of its dead letter names. A dead letter has only the
//! error's text, so this knows the wording of jetsink's errors, and marks nothing for other texts.

use std::ops::Range;

use serde_json::Value;

use crate::base::json;
use crate::base::reason::ReasonCode;
use crate::config::Loaded;

/// The signatures of gzip and zstd. An error in such a body counts decompressed bytes.
const COMPRESSED: [&[u8]; 2] = [b"\x1f\x8b", b"\x28\xb5\x2f\xfd"];

/// Bytes of a body, and why they are marked.
pub(super) struct Mark {
    pub(super) bytes: Range<usize>,
    pub(super) meaning: &'static str,
}

/// The place of the cause in the body. The configuration tells which field a column reads.
pub(super) fn in_body(
    reason: &str,
    error: &str,
    body: &[u8],
    config: Option<&Loaded>,
) -> Option<Mark> {
    if reason == ReasonCode::PayloadTooLarge.as_str() {
        return excess(error, body);
    }
    if COMPRESSED.iter().any(|magic| body.starts_with(magic)) {
        return None;
    }
    if reason == ReasonCode::PayloadNotJson.as_str() || error.contains("is not JSON") {
        return byte(syntax_error(error, body)?, body);
    }
    if reason == ReasonCode::DecodeFailed.as_str() {
        return byte(number_after(error, " at offset ")?, body);
    }
    let path = schema_pointer(error)
        .or_else(|| field_path(&column_source(error, config?)?))
        .or_else(|| field_path(error))?;
    value_at(std::str::from_utf8(body).ok()?, &path)
}

/// Whether the error is about this header.
pub(super) fn is_in_header(error: &str, name: &str, value: &[u8]) -> bool {
    let named = format!("the header {} ", name.to_ascii_lowercase());
    error.to_ascii_lowercase().contains(&named)
        || number_after(error, "a header value has ") == Some(value.len())
        || number_after(error, "a header name has ") == Some(name.len())
}

fn number_after(error: &str, words: &str) -> Option<usize> {
    let (_, rest) = error.split_once(words)?;
    let digits = rest.split(|sign: char| !sign.is_ascii_digit()).next()?;
    digits.parse().ok()
}

fn excess(error: &str, body: &[u8]) -> Option<Mark> {
    // Another size is that of the transformed body.
    let size = number_after(error, "the payload has ").filter(|size| *size == body.len())?;
    let limit = number_after(error, "the limit is ").filter(|limit| *limit < size)?;
    Some(Mark {
        bytes: limit..size,
        meaning: "the bytes beyond the limit",
    })
}

fn byte(offset: usize, body: &[u8]) -> Option<Mark> {
    let offset = offset.min(body.len().checked_sub(1)?);
    Some(Mark {
        bytes: offset..offset + 1,
        meaning: "where parsing stopped",
    })
}

/// The offset of `at line 2 column 11` or `at byte 8`, which count bytes from 1.
fn syntax_error(error: &str, body: &[u8]) -> Option<usize> {
    if let Some(position) = number_after(error, " at byte ") {
        return position.checked_sub(1);
    }
    let (_, position) = error.rsplit_once(" at line")?;
    let (line, column) = (
        number_after(position, " ")?,
        number_after(position, " column ")?,
    );
    let lines = body.split_inclusive(|byte| *byte == b'\n');
    let before: usize = lines.take(line.checked_sub(1)?).map(<[u8]>::len).sum();
    Some(before.saturating_add(column).saturating_sub(1))
}

/// The steps of `does not fit the schema at /order/id: type`.
fn schema_pointer(error: &str) -> Option<Vec<String>> {
    let (_, rest) = error.split_once("does not fit the schema at /")?;
    let (pointer, _keyword) = rest.rsplit_once(": ")?;
    let unescape = |step: &str| step.replace("~1", "/").replace("~0", "~");
    Some(pointer.split('/').map(unescape).collect())
}

/// The field path of the column that the error names.
fn column_source(error: &str, config: &Loaded) -> Option<String> {
    let (_, rest) = error.split_once("column ")?;
    let column = rest
        .trim_start_matches('"')
        .split([' ', ',', ':', '"'])
        .next()?;
    let key = format!("sink.{}.columns", config.settings.sink.name());
    let mut entries = config.effective.entries().iter();
    let columns = entries.find(|entry| entry.path == key)?.value.as_ref()?;
    let column = columns.get(column)?;
    let source = column.get("from").unwrap_or(column);
    Value::as_str(source).map(str::to_owned)
}

/// The steps of the first path in a text, such as `payload.items[0]["unit price"]`.
fn field_path(text: &str) -> Option<Vec<String>> {
    let mut rest = text
        .match_indices("payload")
        .filter_map(|(start, root)| text.get(start + root.len()..))
        .find(|rest| rest.starts_with(['.', '[']))?;
    let mut steps = Vec::new();
    loop {
        let (step, after) = if let Some(name) = rest.strip_prefix('.') {
            let is_end = |sign: char| !sign.is_alphanumeric() && !"_-".contains(sign);
            name.split_at(name.find(is_end).unwrap_or(name.len()))
        } else if let Some(index) = rest.strip_prefix('[') {
            index.split_once(']')?
        } else {
            return Some(steps);
        };
        steps.push(step.trim_matches(['"', '\'']).to_owned());
        rest = after;
    }
}

/// Follows a path as far as the body has it. The whole body is never marked: that would say nothing.
fn value_at(body: &str, path: &[String]) -> Option<Mark> {
    let (mut value, mut depth) = (body, 0);
    for step in path {
        let inner = json::field(value, step).or_else(|| json::item(value, step.parse().ok()?));
        let Some(inner) = inner else { break };
        (value, depth) = (inner, depth + 1);
    }
    let start = value.as_ptr().addr() - body.as_ptr().addr();
    (depth > 0).then(|| Mark {
        bytes: start..start + value.len(),
        meaning: if depth == path.len() {
            "the value that the error names"
        } else {
            "the closest value on the path that the error names"
        },
    })
}

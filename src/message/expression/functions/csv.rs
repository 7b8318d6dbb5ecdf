//! Reads one record of CSV, as RFC 4180 describes it.

use std::borrow::Cow;

use super::{Call, Function, Outcome, global};
use crate::expression::value::Value;

pub(super) static FUNCTIONS: &[Function] = &[global(
    "csv.decode",
    1..=3,
    "csv.decode(payload.line, [\"id\", \"name\"])",
    decode,
)];

/// Takes the line, then optionally the names of the fields, then optionally the separator.
fn decode<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let (names, separator) = match call.arguments.as_slice() {
        [_, second] if second.type_name() == "string" => (None, Some(call.text(1)?)),
        _ => (call.if_given(1, Call::list)?, call.if_given(2, Call::text)?),
    };
    let separator = separator.as_deref().unwrap_or(",").parse::<char>();
    let separator = separator.map_err(|_| call.unusable("the separator is not one character"))?;

    let line = text
        .strip_suffix('\n')
        .map_or(&*text, |line| line.strip_suffix('\r').unwrap_or(line));
    let mut fields = Vec::new();
    // Windows programs begin a file with a byte order mark.
    let mut rest = Some(line.trim_start_matches('\u{feff}'));
    while let Some(start) = rest {
        call.meter.charge(1)?;
        let (field, after) = first_field(start, separator)
            .ok_or_else(|| call.unusable("the string is not one line of CSV"))?;
        fields.push(Value::String(text.decoded_part(field)));
        rest = after;
    }

    let Some(names) = names else {
        return Ok(Value::List(fields.into()));
    };
    if names.len() != fields.len() {
        return Err(call.unusable("the line has more or fewer fields than there are names"));
    }
    let mut entries = Vec::new();
    for (name, field) in names.iter().zip(fields) {
        entries.push((Value::String(call.item_text(name)?), field));
    }
    Value::map(entries)
}

/// The first field, and what follows its separator if it has one. `None` for a line break outside
/// quotes, a quote that does not end, and text after a closing quote.
fn first_field(line: &str, separator: char) -> Option<(Cow<'_, str>, Option<&str>)> {
    let Some(quoted) = line.strip_prefix('"') else {
        let parts = line.split_once(separator);
        let (field, rest) = parts.map_or((line, None), |(field, rest)| (field, Some(rest)));
        return (!field.contains(['\r', '\n'])).then_some((field.into(), rest));
    };
    let mut field = String::new();
    let mut rest = quoted;
    loop {
        let (part, after) = rest.split_once('"')?;
        field.push_str(part);
        match after.strip_prefix('"') {
            Some(after) => rest = after,
            None if after.is_empty() => return Some((field.into(), None)),
            None => return Some((field.into(), Some(after.strip_prefix(separator)?))),
        }
        field.push('"');
    }
}

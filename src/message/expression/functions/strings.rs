//! The functions on strings. Positions count characters, from 0.

use super::{Call, Function, Outcome, member};
use crate::expression::error::Failure;
use crate::expression::value::Value;

/// Each entry has a name, the number of arguments in parentheses, an example and the code.
pub(super) static FUNCTIONS: &[Function] = &[
    member("contains", 1..=1, "subject.contains(\"eu\")", |call| {
        Ok(Value::Bool(call.text(0)?.contains(&*call.text(1)?)))
    }),
    member(
        "startsWith",
        1..=1,
        "subject.startsWith(\"orders.\")",
        |call| Ok(Value::Bool(call.text(0)?.starts_with(&*call.text(1)?))),
    ),
    member("endsWith", 1..=1, "subject.endsWith(\".eu\")", |call| {
        Ok(Value::Bool(call.text(0)?.ends_with(&*call.text(1)?)))
    }),
    member("lowerAscii", 0..=0, "payload.name.lowerAscii()", |call| {
        Ok(Value::string(call.text(0)?.to_ascii_lowercase()))
    }),
    member("upperAscii", 0..=0, "payload.name.upperAscii()", |call| {
        Ok(Value::string(call.text(0)?.to_ascii_uppercase()))
    }),
    member("reverse", 0..=0, "payload.name.reverse()", |call| {
        let reversed: String = call.text(0)?.chars().rev().collect();
        Ok(Value::string(reversed))
    }),
    member("trim", 0..=0, "payload.name.trim()", trim),
    member("charAt", 1..=1, "payload.name.charAt(0)", char_at),
    member("substring", 1..=2, "payload.zip.substring(0, 2)", substring),
    member("indexOf", 1..=2, "payload.email.indexOf(\"@\")", index_of),
    member(
        "lastIndexOf",
        1..=2,
        "subject.lastIndexOf(\".\")",
        last_index_of,
    ),
    member("split", 1..=2, "payload.email.split(\"@\")", split),
    member("join", 0..=1, "payload.tags.join(\",\")", join).heavy(),
    member("replace", 2..=3, "subject.replace(\".\", \"_\")", replace).heavy(),
];

fn trim<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    Ok(Value::String(text.part(text.trim())))
}

/// The text before and after the position that the argument with this index names.
fn cut<'text>(
    call: &Call<'_, '_>,
    text: &'text str,
    index: usize,
) -> Result<(&'text str, &'text str), Failure> {
    let mut offsets = text
        .char_indices()
        .map(|(offset, _)| offset)
        .chain([text.len()]);
    usize::try_from(call.int(index)?)
        .ok()
        .and_then(|position| text.split_at_checked(offsets.nth(position)?))
        .ok_or_else(|| call.unusable("the position is outside the string"))
}

fn char_at<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let (_, rest) = cut(call, &text, 1)?;
    Ok(Value::string(rest.chars().take(1).collect::<String>()))
}

fn substring<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let before_end = match call.if_given(2, Call::int)? {
        Some(_) => cut(call, &text, 2)?.0,
        None => &text,
    };
    let (_, part) = cut(call, before_end, 1)?;
    Ok(Value::String(text.part(part)))
}

fn index_of<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let (skipped, rest) = match call.if_given(2, Call::int)? {
        Some(_) => cut(call, &text, 2)?,
        None => ("", &*text),
    };
    let found = rest.find(&*call.text(1)?);
    Ok(position(&text, found.map(|offset| skipped.len() + offset)))
}

fn last_index_of<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let wanted = call.text(1)?;
    let latest_start = match call.if_given(2, Call::int)? {
        Some(_) => cut(call, &text, 2)?.0.len(),
        None => text.len(),
    };
    let ends = latest_start..=text.len().min(latest_start + wanted.len());
    let searched = ends.rev().find_map(|end| text.get(..end));
    let found = searched.and_then(|searched| searched.rfind(&*wanted));
    Ok(position(&text, found))
}

/// The position of the character at this byte, or -1.
fn position<'a>(text: &str, offset: Option<usize>) -> Value<'a> {
    let before = offset.and_then(|offset| text.get(..offset));
    before.map_or(Value::Int(-1), |before| {
        Value::count(before.chars().count())
    })
}

/// An empty separator splits into characters.
fn split<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let separator = call.text(1)?;
    let limit = call.limit(2)?;
    // An empty pattern also matches at both ends, which gives two empty parts.
    let has_leading_gap = separator.is_empty() && limit > 0;
    let parts = text.splitn(limit.saturating_add(has_leading_gap.into()), &*separator);
    let mut items = Vec::new();
    for part in parts.filter(|part| !(separator.is_empty() && part.is_empty())) {
        call.meter.charge(1)?;
        items.push(Value::String(text.part(part)));
    }
    Ok(Value::List(items.into()))
}

fn join<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let items = call.list(0)?;
    let separator = call.if_given(1, Call::text)?;
    let separator = separator.as_deref().unwrap_or_default();
    let added = items.len().saturating_mul(separator.len());
    call.meter.charge_text(added)?;
    let mut joined = String::new();
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            joined.push_str(separator);
        }
        joined.push_str(&call.item_text(item)?);
    }
    Ok(Value::string(joined))
}

fn replace<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let old = call.text(1)?;
    let new = call.text(2)?;
    let matches = text.matches(&*old).take(call.limit(3)?).count();
    call.meter.charge_text(matches.saturating_mul(new.len()))?;
    Ok(Value::string(text.replacen(&*old, &new, matches)))
}

//! The functions with a regular expression.

use regex::{Captures, Regex, RegexBuilder};

use super::{Call, Constant, Function, Outcome, global, member};
use crate::expression::error::{Failure, Mistake};
use crate::expression::text::Text;
use crate::expression::value::Value;

/// Each `\w` takes about 50 kB, since it covers all of Unicode.
const MAX_PATTERN_BYTES: usize = 32 << 20;
/// One search takes linear time, but may read all the rest of the text, whatever it finds. So the
/// search for all matches is quadratic at worst, and each match pays for that rest.
const SEARCHED_BYTES_PER_STEP: usize = 1024;

/// Each entry has a name, the number of arguments in parentheses, an example and the code.
pub(super) static FUNCTIONS: &[Function] = &[
    member("matches", 1..=1, "subject.matches(\"^orders\")", matches)
        .with(Constant::Pattern)
        .heavy(),
    global("matches", 2..=2, "matches(subject, \"^orders\")", matches)
        .with(Constant::Pattern)
        .heavy(),
    global(
        "regex.extract",
        2..=2,
        "regex.extract(payload.email, \"@(.+)\")",
        extract,
    )
    .with(Constant::PatternForOneValue)
    .heavy(),
    global(
        "regex.extractAll",
        2..=2,
        "regex.extractAll(payload.name, \"[a-z]+\")",
        extract_all,
    )
    .with(Constant::PatternForOneValue)
    .heavy(),
    global(
        "regex.captures",
        2..=2,
        "regex.captures(payload.email, \"(?<user>.+)@\")",
        captures,
    )
    .with(Constant::PatternWithNames)
    .heavy(),
    global(
        "regex.replace",
        3..=4,
        "regex.replace(payload.name, \" +\", \" \")",
        replace,
    )
    .with(Constant::Pattern)
    .heavy(),
];

pub(super) fn compile(pattern: &str) -> Result<Regex, Mistake> {
    let regex = RegexBuilder::new(pattern)
        .size_limit(MAX_PATTERN_BYTES)
        .build();
    regex.map_err(|error| {
        if matches!(error, regex::Error::CompiledTooBig(_)) {
            return Mistake::HugePattern;
        }
        // The lines before the last one draw the pattern.
        let text = error.to_string();
        let cause = text.lines().next_back().unwrap_or_default();
        Mistake::InvalidPattern(cause.trim_start_matches("error: ").to_owned())
    })
}

fn matches<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    Ok(Value::Bool(call.regex()?.is_match(&call.text(0)?)))
}

/// The only group, or the whole match if the pattern has none. An empty group counts as no match.
fn extracted<'a>(text: &Text<'a>, found: &Captures<'_>) -> Option<Value<'a>> {
    let part = match found.len() {
        1 => found.get(0),
        _ => found.get(1).filter(|group| !group.is_empty()),
    };
    part.map(|part| Value::String(text.part(part.as_str())))
}

fn extract<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let found = call.regex()?.captures(&text);
    Ok(Value::optional(
        found.and_then(|found| extracted(&text, &found)),
    ))
}

fn extract_all<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let mut items = Vec::new();
    for found in call.regex()?.captures_iter(&text) {
        charge_match(call, &text, &found)?;
        items.extend(extracted(&text, &found));
    }
    Ok(Value::List(items.into()))
}

fn charge_match(call: &Call<'_, '_>, text: &str, found: &Captures<'_>) -> Result<(), Failure> {
    let rest = text.len() - found.get_match().end();
    call.meter.charge(1 + rest / SEARCHED_BYTES_PER_STEP)
}

/// A map of the named groups. One that has no part in the match is null.
fn captures<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let regex = call.regex()?;
    let found = regex.captures(&text);
    let found = found.ok_or_else(|| call.unusable("the string does not match the pattern"))?;
    let mut entries = Vec::new();
    for name in regex.capture_names().flatten() {
        let group = found.name(name).map(|group| group.as_str());
        // Groups within groups repeat the text.
        call.meter.charge_text(group.map_or(0, str::len))?;
        let value = group.map_or(Value::Null, |group| Value::String(text.part(group)));
        entries.push((Value::string(name.to_owned()), value));
    }
    Value::map(entries)
}

/// A part of a replacement.
enum Piece<'text> {
    Text(&'text str),
    Group(usize),
}

/// `\1` to `\9` are groups, `\0` is the match, and `\\` a backslash.
fn pieces(replacement: &str, groups: usize) -> Option<Vec<Piece<'_>>> {
    let mut pieces = Vec::new();
    let mut rest = replacement;
    while let Some((text, escaped)) = rest.split_once('\\') {
        let (sign, after) = escaped.split_at_checked(1)?;
        pieces.push(Piece::Text(text));
        pieces.push(match sign {
            "\\" => Piece::Text(sign),
            digit => Piece::Group(digit.parse().ok().filter(|group| *group < groups)?),
        });
        rest = after;
    }
    pieces.push(Piece::Text(rest));
    Some(pieces)
}

fn replace<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let text = call.text(0)?;
    let regex = call.regex()?;
    let replacement = call.text(2)?;
    let pieces = pieces(&replacement, regex.captures_len())
        .ok_or_else(|| call.unusable("a backslash in the replacement names no group"))?;
    let mut replaced = String::new();
    let mut copied = 0;
    for found in regex.captures_iter(&text).take(call.limit(3)?) {
        charge_match(call, &text, &found)?;
        let whole = found.get_match();
        replaced.push_str(text.get(copied..whole.start()).unwrap_or_default());
        for piece in &pieces {
            let piece = match piece {
                Piece::Text(piece) => piece,
                Piece::Group(group) => found.get(*group).map_or("", |group| group.as_str()),
            };
            call.meter.charge_text(piece.len())?;
            replaced.push_str(piece);
        }
        copied = whole.end();
    }
    replaced.push_str(text.get(copied..).unwrap_or_default());
    Ok(Value::string(replaced))
}

//! Finds the bytes of a message that its error is about.

use std::ops::Range;

use jetsink_base::json;
use jetsink_base::position::Position;
use jetsink_base::reason::ReasonCode;
use jetsink_config::Loaded;
use jetsink_dead_letter::Summary;
use jetsink_delivery::Rejection;
use jetsink_message::record::{PathStep, parse_step};
use serde_json::Value;

/// The signatures of gzip and zstd. An error in such a body counts decompressed bytes.
const COMPRESSION_SIGNATURES: [&[u8]; 2] = [b"\x1f\x8b", b"\x28\xb5\x2f\xfd"];

/// Bytes of a body, and why they are marked.
pub(super) struct Mark {
    pub(super) bytes: Range<usize>,
    pub(super) meaning: &'static str,
}

/// What is known about a dead letter besides its fields.
#[derive(Clone, Copy)]
pub(super) struct Evidence<'a> {
    pub(super) body: &'a [u8],
    /// How the current configuration rejects the message.
    pub(super) rejection_now: Option<&'a Rejection>,
    /// Tells which field a column reads.
    pub(super) config: Option<&'a Loaded>,
}

/// The position in the dead letter. The letters of earlier versions and the refusals of sinks have
/// none, so for these it comes from the evidence.
pub(super) fn position(letter: &Summary, evidence: Evidence<'_>) -> Option<Position> {
    if let Some(text) = &letter.error_position {
        return Position::parse(text);
    }
    let has_reason = |reason: ReasonCode| letter.reason.as_deref() == Some(reason.as_str());
    let recurring = evidence
        .rejection_now
        .filter(|rejection| has_reason(rejection.reason));
    if let Some(position) = recurring.and_then(|rejection| rejection.position.clone()) {
        return Some(position);
    }
    let syntax_error = || json::fault_offset(evidence.body).map(Position::Byte);
    if has_reason(ReasonCode::PayloadNotJson) {
        return syntax_error();
    }
    let path = named_path(letter.error.as_deref()?, evidence.config)?;
    syntax_error().or(Some(Position::Path(path)))
}

/// The bytes of the body at a position.
pub(super) fn in_body(position: &Position, body: &[u8]) -> Option<Mark> {
    let is_compressed = COMPRESSION_SIGNATURES
        .iter()
        .any(|signature| body.starts_with(signature));
    match position {
        Position::Excess(limit) => (*limit < body.len()).then_some(Mark {
            bytes: *limit..body.len(),
            meaning: "the bytes beyond the limit",
        }),
        Position::Byte(offset) if !is_compressed => {
            let offset = body.len().checked_sub(1)?.min(*offset);
            Some(Mark {
                bytes: offset..offset + 1,
                meaning: "where parsing stopped",
            })
        }
        Position::Pointer(pointer) => {
            let unescape = |step: &str| step.replace("~1", "/").replace("~0", "~");
            let steps: Vec<_> = pointer.split('/').skip(1).map(unescape).collect();
            value_at(std::str::from_utf8(body).ok()?, &steps)
        }
        Position::Path(path) => value_at(std::str::from_utf8(body).ok()?, &steps(path)?),
        Position::Byte(_) | Position::Header(_) => None,
    }
}

/// The path that an error names, or that of the column which it names. Destinations have no other
/// way to say which value they refuse.
fn named_path(error: &str, config: Option<&Loaded>) -> Option<String> {
    let of_column = config.and_then(|config| column_source(error, config));
    let text = of_column.as_deref().unwrap_or(error);
    let mut candidates = text
        .match_indices("payload")
        .filter_map(|(start, _)| text.get(start..));
    let path = candidates.find(|path| steps(path).is_some_and(|steps| !steps.is_empty()))?;
    Some(path.to_owned())
}

/// The field path of the first configured column that the error names.
fn column_source(error: &str, config: &Loaded) -> Option<String> {
    let key = format!("sink.{}.columns", config.settings.sink.name());
    let mut entries = config.effective.entries().iter();
    let columns = entries.find(|entry| entry.path == key)?.value.as_ref()?;
    let mut names = column_names(error).into_iter();
    let column = names.find_map(|name| columns.get(name))?;
    let source = column.get("from").unwrap_or(column);
    Value::as_str(source).map(str::to_owned)
}

/// The words of an error that can name a column. SQLite writes `table.column`, or the expression
/// of a CHECK.
fn column_names(error: &str) -> Vec<&str> {
    if let Some((_, constraint)) = error.split_once("constraint failed: ") {
        let is_in_name = |character: char| character.is_alphanumeric() || "_.".contains(character);
        let words = constraint.split(|character| !is_in_name(character));
        return words
            .filter(|word| !word.is_empty())
            .map(without_table)
            .collect();
    }
    let Some((_, rest)) = error.split_once("column ") else {
        return Vec::new();
    };
    let name = rest
        .trim_start_matches('"')
        .split([' ', ',', ':', '"'])
        .next();
    name.map_or_else(Vec::new, |name| vec![name, without_table(name)])
}

fn without_table(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, column)| column)
}

/// The steps of the path with which a text begins, up to the first wildcard. `None` if the path
/// does not lead into the body.
fn steps(path: &str) -> Option<Vec<String>> {
    let mut rest = path.strip_prefix("payload")?;
    let mut steps = Vec::new();
    while let Ok(Some((next, after))) = parse_step(rest) {
        steps.push(match next {
            PathStep::Field(name) => name,
            PathStep::Item(index) => index.to_string(),
        });
        rest = after;
    }
    Some(steps)
}

/// Follows a path as far as the body has it. The whole body is never marked: that would say nothing.
fn value_at(body: &str, path: &[String]) -> Option<Mark> {
    let mut value = body;
    let mut depth = 0;
    for step in path {
        let inner = json::field(value, step).or_else(|| json::item(value, step.parse().ok()?));
        let Some(inner) = inner else { break };
        value = inner;
        depth += 1;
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

#[cfg(test)]
mod tests {
    use jetsink_doubles::builders::too_large;

    use super::*;

    const BODY: &str = r#"{"a":[1,{"b/c":22}]}"#;

    fn marked(letter: &Summary, body: &str, rejection_now: Option<&Rejection>) -> Option<String> {
        let evidence = Evidence {
            body: body.as_bytes(),
            rejection_now,
            config: None,
        };
        let mark = in_body(&position(letter, evidence)?, body.as_bytes())?;
        body.get(mark.bytes).map(str::to_owned)
    }

    #[test]
    fn the_position_of_a_letter_is_marked_whatever_its_error_says() {
        for (position, expected) in [
            ("pointer:/a/1/b~1c", Some("22")),
            ("path:payload.a[1].missing", Some(r#"{"b/c":22}"#)),
            ("byte:6", Some("1")),
            ("excess:17", Some("}]}")),
            ("excess:99", None),
            ("header:Tenant", None),
            ("later:1", None),
        ] {
            let letter = Summary {
                error: Some("the message has no payload.a".into()),
                error_position: Some(position.into()),
                ..Summary::default()
            };
            assert_eq!(
                marked(&letter, BODY, None).as_deref(),
                expected,
                "{position}"
            );
        }
    }

    #[test]
    fn the_errors_of_sqlite_name_a_column_and_not_its_table() {
        for error in [
            "NOT NULL constraint failed: orders.total",
            "UNIQUE constraint failed: orders.region, orders.total",
            "CHECK constraint failed: abs(total)>0",
            "cannot store TEXT value in INTEGER column orders.total",
        ] {
            let names = column_names(error);
            assert!(
                names.contains(&"total") && !names.contains(&"orders"),
                "{names:?}"
            );
        }
    }

    #[test]
    fn a_letter_without_a_position_is_marked_by_the_evidence() {
        let letter = |reason: &str, error: &str| Summary {
            reason: Some(reason.into()),
            error: Some(error.into()),
            ..Summary::default()
        };
        let now = Box::new(too_large()).at(Position::Excess(19));
        let large = letter("payload_too_large", "");
        assert_eq!(marked(&large, BODY, Some(&now)).as_deref(), Some("}"));
        assert_eq!(marked(&large, BODY, None), None);
        let broken = letter("payload_not_json", "");
        assert_eq!(
            marked(&broken, "[1,\n x]", Some(&now)).as_deref(),
            Some("x")
        );
        let refused = letter(
            "sink_refused",
            "the payload has no text at payload.a[0], so",
        );
        assert_eq!(marked(&refused, BODY, None).as_deref(), Some("1"));
    }
}

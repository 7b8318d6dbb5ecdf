//! A JSON Schema, compiled at start (`json_schema` of a rule).
//!
//! Only the file itself is read: a schema that refers to another file or to the network is refused.
//! Patterns run on an engine with linear time, so look-around and back references are refused too.
//! The draft is that of `$schema`, or 2020-12. `format` is enforced in every draft. Unknown formats
//! are ignored, as the specification says.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::path::Path;

use jetsink_base::input::{Input, InputError, SMALL_FILE, expand_home};
use jetsink_base::json;
use jetsink_base::position::Position;
use jsonschema::error::ValidationErrorKind;
use jsonschema::paths::Location;
use jsonschema::{PatternOptions, ValidationError, Validator};
use serde_json::Value;

use super::branching::{MAX_CHECKS, find_doubling, find_expansion};

/// Bytes of an error message about a schema. Such a message quotes the schema.
const MAX_REASON_BYTES: usize = 300;
/// Bytes of a JSON pointer in a dead letter.
const MAX_POINTER_BYTES: usize = 256;

/// Why a schema cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SchemaError {
    /// The file cannot be read.
    #[error("the file cannot be read")]
    Unreadable(#[source] InputError),
    /// The path names a directory, a pipe or a device.
    #[error("it is not a regular file")]
    NoFile,
    /// Too large.
    #[error("the file is larger than {SMALL_FILE} bytes; split the schema over several rules")]
    TooLarge,
    /// Not JSON, for a reason that [`Self::NotStrict`] does not cover.
    #[error("the file is not JSON")]
    NoJson,
    /// Not strict JSON. The text says why, and where.
    #[error("the file is not strict JSON: {0}")]
    NotStrict(String),
    /// A reference, or `$schema`, that leads to nothing in the file.
    #[error(
        "a reference points outside the file, or to something that does not exist: {0}; jetsink loads no other \
         files or URLs, so copy what it names into `$defs`"
    )]
    Reference(String),
    /// Two branches lead back to the same place.
    #[error(
        "at {0} two branches (anyOf, oneOf, allOf, if, $ref …) lead back to that place: each level of a payload would double \
         the time and memory of the check, so that a small message could stop the daemon; let only one branch lead back, or \
         write out the levels that you need"
    )]
    Doubling(String),
    /// References multiply without recursion.
    #[error(
        "at {0} branches (anyOf, oneOf, allOf, if, $ref …) multiply, so that one value could be checked more than {MAX_CHECKS} \
         times, and a small message could stop the daemon; let only one branch of a definition refer to the next definition"
    )]
    Expansion(String),
    /// The schema breaks the rules of its draft, or has a pattern with look-around or back
    /// references.
    #[error(
        "at {at} the schema is not valid for its draft, or has a pattern with look-around or back references: {reason}"
    )]
    Invalid {
        /// A JSON pointer into the schema.
        at: String,
        /// What the library says; it quotes the schema.
        reason: String,
    },
}

/// A compiled schema.
pub(super) struct CompiledJsonSchema {
    validator: Validator,
    /// All keys in the schema. The operator wrote them, so errors can name them.
    names: BTreeSet<String>,
}

/// Shows nothing: the schema can be long.
impl fmt::Debug for CompiledJsonSchema {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Schema").finish_non_exhaustive()
    }
}

/// Where a message does not match the schema, and by which keyword.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the payload does not fit the schema at {at}: {keyword}")]
pub(super) struct SchemaViolation {
    /// The first place, as a JSON pointer. Names that the schema does not have are `*`, since they
    /// could be data.
    at: String,
    keyword: String,
}

impl SchemaViolation {
    /// `None` for the document as a whole.
    pub(super) fn position(&self) -> Option<Position> {
        self.at
            .starts_with('/')
            .then(|| Position::Pointer(self.at.clone()))
    }
}

impl CompiledJsonSchema {
    /// Reads and compiles the schema in a file.
    pub(super) fn open(path: &Path) -> Result<Self, SchemaError> {
        Self::compile(read_file(path)?.as_bytes())
    }

    fn compile(text: &[u8]) -> Result<Self, SchemaError> {
        json::strict(text).ok_or_else(|| SchemaError::NotStrict(json::why_not_strict(text)))?;
        let schema = serde_json::from_slice(text).map_err(|_| SchemaError::NoJson)?;
        // Compiling such a schema can be slow too.
        if let Some(place) = find_expansion(&schema) {
            return Err(SchemaError::Expansion(shown_place(&place)));
        }
        let validator = jsonschema::options()
            .offline()
            .with_pattern_options(PatternOptions::regex())
            .should_validate_formats(true)
            .build(&schema)
            .map_err(|error| unusable(&error))?;
        if let Some(place) = find_doubling(&schema) {
            return Err(SchemaError::Doubling(shown_place(&place)));
        }
        let mut names = BTreeSet::new();
        collect_names(schema, &mut names);
        Ok(Self { validator, names })
    }

    pub(super) fn check(&self, instance: &Value) -> Result<(), SchemaViolation> {
        // Without reasons the check is much faster, and most messages match.
        if self.validator.is_valid(instance) {
            return Ok(());
        }
        let (at, keyword) = match self.validator.validate(instance) {
            Err(error) => (
                self.redacted_pointer(error.instance_path(), instance),
                broken_rule(error.kind()),
            ),
            Ok(()) => ("the root".to_owned(), "schema".to_owned()),
        };
        Err(SchemaViolation { at, keyword })
    }

    /// Returns `location` as a JSON pointer, with `*` for each key that the schema does not name.
    /// Such keys can be data, which must not appear in errors.
    fn redacted_pointer(&self, location: &Location, instance: &Value) -> String {
        if location.is_empty() {
            return "the root".to_owned();
        }
        let mut redacted = String::new();
        let mut inner = Some(instance);
        for segment in location.as_str().split('/').skip(1) {
            if redacted.len() + segment.len() > MAX_POINTER_BYTES {
                redacted.push_str("/…");
                break;
            }
            let key = segment.replace("~1", "/").replace("~0", "~");
            let is_index = matches!(inner, Some(Value::Array(_)));
            redacted.push('/');
            redacted.push_str(if is_index || self.names.contains(&key) {
                segment
            } else {
                "*"
            });
            inner = match inner {
                Some(Value::Array(elements)) => key
                    .parse()
                    .ok()
                    .and_then(|index: usize| elements.get(index)),
                Some(Value::Object(members)) => members.get(&key),
                Some(Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_)) | None => {
                    None
                }
            };
        }
        redacted
    }
}

fn shown_place(pointer: &str) -> String {
    if pointer.is_empty() {
        "the root".to_owned()
    } else {
        cut(pointer)
    }
}

fn read_file(path: &Path) -> Result<String, SchemaError> {
    // Checked before the file is opened, since opening a pipe would wait for a writer.
    if !std::fs::metadata(expand_home(path))
        .map_err(|error| SchemaError::Unreadable(error.into()))?
        .is_file()
    {
        return Err(SchemaError::NoFile);
    }
    Input::File(path)
        .text(SMALL_FILE)
        .map_err(|error| match error {
            InputError::TooLarge { .. } => SchemaError::TooLarge,
            InputError::Unreadable(_)
            | InputError::LineTooLong { .. }
            | InputError::NotText { .. }
            | InputError::DamagedSecret => SchemaError::Unreadable(error),
        })
}

/// Converts the library's error about a schema that it cannot compile.
fn unusable(error: &ValidationError<'_>) -> SchemaError {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the kinds of another library's error"
    )]
    match error.kind() {
        ValidationErrorKind::Referencing(reference) => {
            SchemaError::Reference(cut(&reference.to_string()))
        }
        _ => SchemaError::Invalid {
            at: shown_place(error.instance_path().as_str()),
            reason: cut(&error.to_string()),
        },
    }
}

/// Truncates a text to [`MAX_REASON_BYTES`], and marks the cut with an ellipsis.
fn cut(text: &str) -> String {
    let mut cut = String::new();
    for character in text.chars() {
        if cut.len() + character.len_utf8() > MAX_REASON_BYTES {
            // Writing into a string cannot fail.
            let _written = write!(cut, "…");
            break;
        }
        cut.push(character);
    }
    cut
}

/// The keyword that a message violates. The name of a missing property comes from the schema, so
/// it reveals nothing of the message.
fn broken_rule(kind: &ValidationErrorKind) -> String {
    if let ValidationErrorKind::Required { property } = kind {
        return format!("required field {}", cut(&property.to_string()));
    }
    kind.keyword().to_owned()
}

fn collect_names(schema: Value, names: &mut BTreeSet<String>) {
    match schema {
        Value::Object(members) => {
            for (name, inner) in members {
                names.insert(name);
                collect_names(inner, names);
            }
        }
        Value::Array(elements) => elements
            .into_iter()
            .for_each(|inner| collect_names(inner, names)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema(text: &str) -> CompiledJsonSchema {
        CompiledJsonSchema::compile(text.as_bytes()).unwrap()
    }

    fn judged(schema: &CompiledJsonSchema, body: &str) -> Result<(), String> {
        schema
            .check(&serde_json::from_str(body).unwrap())
            .map_err(|misfit| misfit.to_string())
    }

    /// Asserts that the body does not fit the schema, and at which place.
    fn assert_misfit(text: &str, body: &str, place: &str) {
        let expected = format!("the payload does not fit the schema at {place}");
        assert_eq!(judged(&schema(text), body), Err(expected), "{text} {body}");
    }

    #[test]
    fn a_schema_with_exponential_cost_is_refused_and_one_that_only_shares_definitions_is_not() {
        let chain = |level: &str| {
            let levels = (0..40).map(|number| {
                let next = format!(r##"{{"$ref":"#/$defs/d{}"}}"##, number + 1);
                format!(r#""d{number}":{},"#, level.replace("NEXT", &next))
            });
            let levels = String::from_iter(levels);
            format!(r##"{{"$ref":"#/$defs/d0","$defs":{{{levels}"d40":{{}}}}}}"##)
        };
        let compiled = CompiledJsonSchema::compile(chain(r#"{"allOf":[NEXT,NEXT]}"#).as_bytes());
        assert!(matches!(compiled, Err(SchemaError::Expansion(_))));
        let shared = schema(&chain(r#"{"properties":{"a":NEXT,"b":NEXT}}"#));
        assert_eq!(judged(&shared, r#"{"a":{"b":{}},"b":1}"#), Ok(()));
    }

    #[test]
    fn the_first_place_and_its_keyword_are_told_and_no_word_of_the_body() {
        let order = r#"{"properties":{"order":{"properties":{"id":{"type":"integer"}}}}}"#;
        assert_misfit(order, r#"{"order":{"id":"CANARY"}}"#, "/order/id: type");
        let list = r#"{"properties":{"a/b":{"items":{"type":"integer"}}}}"#;
        assert_misfit(list, r#"{"a/b":[1,"CANARY"]}"#, "/a~1b/1: type");
        assert_misfit(
            r#"{"properties":{"":{"type":"null"}}}"#,
            r#"{"":"CANARY"}"#,
            "/: type",
        );
        let map = r#"{"additionalProperties":{"properties":{"id":{"type":"integer"}}}}"#;
        assert_misfit(map, r#"{"CANARY":{"id":"CANARY"}}"#, "/*/id: type");
        assert_misfit(
            map,
            r#"{"4111111111111111":{"id":"CANARY"}}"#,
            "/*/id: type",
        );
        for (text, keyword) in [
            (
                r#"{"additionalProperties":false,"properties":{"b":{}}}"#,
                "additionalProperties",
            ),
            (r#"{"propertyNames":{"maxLength":1}}"#, "propertyNames"),
            (r#"{"required":["x"]}"#, "required field \"x\""),
            (
                r#"{"oneOf":[{"required":["a"]},{"required":["b"]}]}"#,
                "oneOf",
            ),
            (r#"{"enum":[1]}"#, "enum"),
            (
                r#"{"unevaluatedProperties":false}"#,
                "unevaluatedProperties",
            ),
            ("false", "falseSchema"),
        ] {
            assert_misfit(
                text,
                r#"{"CANARY":"CANARY"}"#,
                &format!("the root: {keyword}"),
            );
        }
        assert_misfit(
            r#"{"pattern":"^[a-z]+$"}"#,
            r#""CANARY""#,
            "the root: pattern",
        );
        assert_misfit(r#"{"format":"uuid"}"#, r#""CANARY""#, "the root: format");
    }

    #[test]
    fn a_long_pointer_is_cut() {
        let mut text = r#"{"type":"integer"}"#.to_owned();
        let mut body = r#""CANARY""#.to_owned();
        let name = "n".repeat(100);
        for _ in 0..40 {
            text = format!(r#"{{"properties":{{"{name}":{text}}}}}"#);
            body = format!(r#"{{"{name}":{body}}}"#);
        }
        assert_misfit(&text, &body, &format!("/{name}/{name}/…: type"));
    }

    /// What docs/guides/policy.md says about numbers.
    #[test]
    fn numbers_are_exact_where_they_fit_into_64_bits_and_doubles_beyond() {
        for (text, body, fits) in [
            (r#"{"const":9007199254740992}"#, "9007199254740993", false),
            (
                r#"{"maximum":18446744073709551615}"#,
                "18446744073709551616",
                false,
            ),
            (
                r#"{"minimum":-9223372036854775808}"#,
                "-9223372036854775808",
                true,
            ),
            (r#"{"type":"integer"}"#, "1.0", true),
            (r#"{"type":"integer"}"#, "1e20", true),
            (r#"{"multipleOf":0.01}"#, "0.07", true),
            (
                r#"{"const":18446744073709551616}"#,
                "18446744073709551617",
                true,
            ),
            (r#"{"maximum":0.1}"#, "0.10000000000000001", true),
        ] {
            assert_eq!(judged(&schema(text), body).is_ok(), fits, "{text} {body}");
        }
    }

    #[test]
    fn the_draft_is_what_the_schema_says() {
        let old =
            r#"{"$schema":"http://json-schema.org/draft-07/schema#","items":[{"type":"integer"}]}"#;
        assert_misfit(old, r#"["x"]"#, "/0: type");
        let now = r#"{"prefixItems":[{"type":"integer"}]}"#;
        assert_misfit(now, r#"["x"]"#, "/0: type");
        assert_eq!(
            judged(&schema(r#"{"format":"of our own"}"#), r#""x""#),
            Ok(())
        );
    }

    #[test]
    fn nothing_outside_the_file_is_read() {
        let here = tempfile::tempdir().unwrap();
        let other = here.path().join("other.json");
        std::fs::write(&other, r#"{"type":"integer"}"#).unwrap();
        let main = here.path().join("main.json");
        for reference in [
            "other.json".to_owned(),
            "other.json#/type".to_owned(),
            format!("file://{}", other.display()),
            "http://127.0.0.1:1/other.json".to_owned(),
            "https://example.com/other.json".to_owned(),
            "#/$defs/missing".to_owned(),
            "#missing".to_owned(),
        ] {
            for keyword in ["$ref", "$dynamicRef"] {
                let text = format!(r#"{{"properties":{{"a":{{"{keyword}":"{reference}"}}}}}}"#);
                std::fs::write(&main, text).unwrap();
                let refused = CompiledJsonSchema::open(&main);
                assert!(
                    matches!(refused, Err(SchemaError::Reference(_))),
                    "{keyword} {reference} {refused:?}"
                );
            }
        }
        std::fs::write(&main, r#"{"$schema":"https://example.com/meta"}"#).unwrap();
        assert!(matches!(
            CompiledJsonSchema::open(&main),
            Err(SchemaError::Reference(_))
        ));
    }

    #[test]
    fn a_reference_within_the_file_is_followed() {
        let text = r##"{"$id":"https://example.com/x","properties":{"a":{"$ref":"y"},"b":{"$ref":"#/$defs/y"}},
            "$defs":{"y":{"$id":"y","type":"integer"}}}"##;
        assert_misfit(text, r#"{"a":"x"}"#, "/a: type");
        assert_misfit(text, r#"{"b":"x"}"#, "/b: type");
    }

    #[test]
    fn unusable_settings_are_refused_at_start() {
        for (text, place) in [
            (r#"{"type":"strng"}"#, "/type"),
            ("[]", "the root"),
            (r#"{"pattern":"(?=a)b"}"#, "/pattern"),
            (r#"{"pattern":"("}"#, "/pattern"),
            (
                r#"{"patternProperties":{"(a)\\1":{}}}"#,
                "/patternProperties/(a)\\1",
            ),
        ] {
            match CompiledJsonSchema::compile(text.as_bytes()) {
                Err(SchemaError::Invalid { at, .. }) => assert_eq!(at, place, "{text}"),
                other => panic!("{text}: {other:?}"),
            }
        }
        let nested = format!("{}{}", "[".repeat(127), "]".repeat(127));
        for text in [
            "",
            "{",
            r#"{"type":"string","type":"null"}"#,
            "{\"maximum\":1e400}",
            &nested,
        ] {
            assert!(
                matches!(
                    CompiledJsonSchema::compile(text.as_bytes()),
                    Err(SchemaError::NotStrict(_))
                ),
                "{text}"
            );
        }
        let error = CompiledJsonSchema::compile(b"{\n\"required\": [\"a\",]\n}").unwrap_err();
        assert_eq!(
            error.to_string(),
            "the file is not strict JSON: trailing comma at line 2 column 18"
        );
    }

    #[test]
    fn invalid_schema_file_is_refused_at_start() {
        let here = tempfile::tempdir().unwrap();
        assert!(matches!(
            CompiledJsonSchema::open(&here.path().join("missing")),
            Err(SchemaError::Unreadable(_))
        ));
        assert!(matches!(
            CompiledJsonSchema::open(here.path()),
            Err(SchemaError::NoFile)
        ));
        let large = here.path().join("large.json");
        std::fs::write(&large, " ".repeat((1 << 20) + 1)).unwrap();
        assert!(matches!(
            CompiledJsonSchema::open(&large),
            Err(SchemaError::TooLarge)
        ));
    }

    /// A worker thread has a stack of 2 MiB. Ten nested schemas for every level of the deepest body
    /// fit into it, also in a debug build.
    #[test]
    fn the_deepest_body_does_not_overflow_the_stack() {
        let mut text = r##"{"items":{"$ref":"#"}}"##.to_owned();
        for _ in 0..10 {
            text = format!(r#"{{"allOf":[{text},true]}}"#);
        }
        let text = format!(r#"{{"allOf":[{text},{{"type":["array","integer"]}}]}}"#);
        let body = format!("{}\"CANARY\"{}", "[".repeat(126), "]".repeat(126));
        let worker = std::thread::Builder::new().stack_size(2 << 20);
        let judged = worker
            .spawn(move || judged(&schema(&text), &body))
            .unwrap()
            .join()
            .unwrap();
        let place = format!(
            "the payload does not fit the schema at {}: type",
            "/0".repeat(126)
        );
        assert_eq!(judged, Err(place));
    }

    #[test]
    fn branches_for_different_types_check_the_deepest_body_at_once() {
        let any = r##"{"anyOf":[{"type":"string"},{"type":"array","items":{"$ref":"#"}},
            {"type":"object","additionalProperties":{"$ref":"#"}}]}"##;
        let body = |leaf: &str| format!("{}{leaf}{}", r#"[{"a":"#.repeat(63), "}]".repeat(63));
        assert_eq!(judged(&schema(any), &body(r#""x""#)), Ok(()));
        assert_misfit(any, &body("1"), "the root: anyOf");
    }

    /// A pattern for which a backtracking engine would never end.
    #[test]
    fn a_hostile_text_is_judged_at_once() {
        let text = r#"{"pattern":"^(a+)+$"}"#;
        assert_misfit(
            text,
            &format!("\"{}!\"", "a".repeat(100_000)),
            "the root: pattern",
        );
    }
}

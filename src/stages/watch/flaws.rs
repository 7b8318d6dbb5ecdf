//! Finds mistakes in expressions without looking at any message: field paths that the Protobuf
//! schema lacks, and comparisons that can never match. The search works on each expression's
//! [`Outline`], which lists the paths that it reads, its comparisons and its doubtful constructs.

use jetsink_base::text;
use jetsink_message::expression::{Comparison, Literal, Outline};
use jetsink_message::record::{FieldPath, ValueType};

use super::settings::RuleContext;
use super::subjects::ReachableSubjects;
use crate::transform::{BodySchema, NotInSchema, TransformSettings, WHERE_KEY};

/// A mistake in the configuration, with its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flaw {
    pub kind: FlawKind,
    /// The key in the configuration.
    pub key: String,
    /// The description of the mistake.
    pub seen: String,
    pub remedy: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlawKind {
    /// No message can have the subject of a rule.
    Unreachable,
    /// An unreachable rule that comes from a shared file, and is probably meant for another
    /// pipeline.
    ForOtherPipelines,
    /// An earlier rule takes all messages of a rule that has a further key.
    UnusedKey,
    NotInSchema,
    ImpossibleComparison,
    DoubtfulExpression,
}

/// Checks the paths and comparisons of the transform and of the sink. Reads the Protobuf schemas.
pub fn flaws_of_paths(
    transform: &TransformSettings,
    context: &RuleContext,
    reach: &ReachableSubjects,
) -> Vec<Flaw> {
    let mut flaws = Vec::new();
    if let Some(outline) = transform.filter_outline() {
        check(WHERE_KEY, &outline, None, &mut flaws);
    }
    let rules = transform.outlines();
    for rule in &rules {
        for (key, outline, schema) in &rule.expressions {
            check(key, outline, schema.as_ref(), &mut flaws);
        }
        let missing = rule.hidden_outside_schema.iter();
        flaws.extend(missing.map(|(key, path, missing)| not_in_schema(key, path, missing)));
    }
    // The sink's paths have one schema only if one rule decodes all messages.
    let sole_rule = transform.subjects().zip(&rules).next();
    let sole_rule =
        sole_rule.filter(|(subject, _)| reach.is_within(subject) && !transform.has_condition(0));
    let schema = sole_rule.and_then(|(_, rule)| rule.result.as_ref());
    for (key, outline) in &context.sink_values {
        check(key, outline, schema, &mut flaws);
    }
    flaws
}

/// Appends the mistakes in the expression of the setting `key` to `flaws`.
fn check(key: &str, outline: &Outline, schema: Option<&BodySchema>, flaws: &mut Vec<Flaw>) {
    let type_at = |path: &FieldPath| match (schema, path.payload_steps()) {
        (Some(schema), Some(steps)) => schema.type_at(steps),
        (None, _) | (_, None) => Ok(path.value_type()),
    };
    for path in outline.paths() {
        if let Err(missing) = type_at(path) {
            flaws.push(not_in_schema(key, &path.to_string(), &missing));
        }
    }
    for doubt in &outline.doubts {
        let (problem, remedy) = doubt.explain();
        let flaw = Flaw {
            kind: FlawKind::DoubtfulExpression,
            key: key.to_owned(),
            seen: format!("{key} {problem}"),
            remedy: remedy.to_owned(),
        };
        if !flaws.contains(&flaw) {
            flaws.push(flaw);
        }
    }
    for comparison in &outline.comparisons {
        let found = type_at(&comparison.path).unwrap_or(ValueType::Unknown);
        let Some((why, remedy)) = why_impossible(&found, comparison) else {
            continue;
        };
        let flaw = Flaw {
            kind: FlawKind::ImpossibleComparison,
            key: key.to_owned(),
            seen: format!(
                "{key} has a comparison that never matches: {} {why}",
                comparison.path
            ),
            remedy,
        };
        if !flaws.contains(&flaw) {
            flaws.push(flaw);
        }
    }
}

fn not_in_schema(key: &str, path: &str, missing: &NotInSchema) -> Flaw {
    Flaw {
        kind: FlawKind::NotInSchema,
        key: key.to_owned(),
        seen: format!("{key}: the Protobuf schema has no {path}"),
        remedy: missing.nearest.as_ref().map_or_else(
            || "correct the path; its names are those of the .proto file".to_owned(),
            |name| format!("did you mean the field {name}?"),
        ),
    }
}

/// Returns why a value of the type `found` never matches the comparison, as the end of a sentence,
/// and the remedy. Returns `None` if the comparison can match.
fn why_impossible(found: &ValueType, comparison: &Comparison) -> Option<(String, String)> {
    let literal = &comparison.literal;
    let (kind, remedy) = match (found, literal) {
        (ValueType::Enum(values), _) if comparison.is_equality => {
            return why_not_in_enum(values, literal);
        }
        (ValueType::Enum(_), _) => return None,
        // Protobuf writes these floats as text.
        (ValueType::Number, Literal::Text(text))
            if matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity") =>
        {
            return None;
        }
        (ValueType::Unknown, _)
        | (ValueType::Text, Literal::Text(_))
        | (ValueType::Number, Literal::Number(_))
        | (ValueType::Boolean, Literal::Boolean) => return None,
        (ValueType::Text, _) => ("text", "put the other value in quotes"),
        (ValueType::Number, _) => ("a number", "compare it with a number without quotes"),
        (ValueType::Boolean, _) => ("a boolean", "compare it with true or false"),
        (ValueType::Time, _) => ("a time", "compare it with timestamp(\"…\")"),
        (ValueType::Container, _) => ("an object or an array", "compare one of its members"),
    };
    let other = match literal {
        Literal::Text(_) => "text",
        Literal::Number(_) => "a number",
        Literal::Boolean => "a boolean",
    };
    let why = format!("is {kind}, and is compared with {other}");
    Some((why, remedy.to_owned()))
}

/// Like [`why_impossible`], for a Protobuf enum. Its known values are decoded to their names.
fn why_not_in_enum(values: &[(String, i32)], literal: &Literal) -> Option<(String, String)> {
    let names = values.iter().map(|(name, _)| name);
    let (why, meant) = match literal {
        Literal::Number(number) => {
            let mut values = values.iter();
            let (name, _) = values.find(|(_, known)| Some(i64::from(*known)) == *number)?;
            (
                "is the name of an enum value, and is compared with its number".to_owned(),
                name,
            )
        }
        Literal::Text(text) if names.clone().any(|name| name == text) => return None,
        Literal::Text(text) => {
            let text_in_capitals = text.to_uppercase();
            let nearest = names.min_by_key(|name| text::typos(name, &text_in_capitals))?;
            (format!("is an enum without the value {text:?}"), nearest)
        }
        Literal::Boolean => {
            let why = "is an enum, and is compared with a boolean".to_owned();
            return Some((why, "compare it with the name of a value".to_owned()));
        }
    };
    Some((why, format!("did you mean \"{meant}\"?")))
}

//! Quotes that were copied into a variable or `--set`. They are part of the value there, and
//! `docker run --env-file` does not remove them either.

use jetsink_base::value::{Form, InvalidValue};
use jetsink_message::expression::RowExpression;
use jetsink_message::record::FieldPath;

use super::assignment::Target;
use super::keys::Kind;

const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

/// Texts that are compared with data, or added to it, by the end of their key.
const COMPARED_TEXTS: [&str; 7] = [
    ".error_field",
    ".success_field",
    ".success_value",
    ".default_classification",
    ".default_priority",
    "signature.prefix",
    "logging.filter",
];

/// Refuses quotes, and braces around a list, where they would give a wrong result.
pub(super) fn check(text: &str, target: &Target<'_>) -> Result<(), InvalidValue> {
    let is_field = |inner: &str| inner.starts_with("payload.") && FieldPath::parse(inner).is_ok();
    if is_expression(target.kind) && unquoted(text).is_some_and(is_field) {
        return Err(InvalidValue::new(
            "is a field in quotes, so every message would give this same text",
            "remove the quotes; if you mean the text, write r\"…\"",
        ));
    }
    let Some(what) = describe_quotes(text, target) else {
        return Ok(());
    };
    if is_name_path_or_argument(target) {
        return Ok(());
    }
    // The value itself can be a secret, so the remedy has an example.
    let remedy = format!("remove them, as in KEY={}", example(target.kind));
    Err(InvalidValue::new(what, remedy))
}

/// Says which signs become part of the value, unless they can be meant.
fn describe_quotes(text: &str, target: &Target<'_>) -> Option<&'static str> {
    let text = text.trim();
    let is_plain_list = matches!(target.kind, Kind::List(member) if matches!(**member, Kind::Text(_) | Kind::Choice(_)))
        && !text.starts_with('[');
    if unquoted(text).is_some() && (!can_be_meant(target) || is_constant_condition(text, target)) {
        Some("is in quotes, which become part of the value")
    } else if is_plain_list && text.starts_with('{') && text.ends_with('}') {
        Some("is a list in braces, which become part of its members")
    } else if is_plain_list && text.split(',').any(|member| unquoted(member).is_some()) {
        Some("has a member in quotes, which become part of that member")
    } else {
        None
    }
}

/// With quotes, such a value still works, or fails with an error of its own. Removing the quotes
/// would name another durable, table or directory.
fn is_name_path_or_argument(target: &Target<'_>) -> bool {
    let is_free_text = matches!(
        target.kind,
        Kind::Text(Form::Name | Form::FilePath | Form::Line | Form::TextOrNothing | Form::Template)
    );
    (is_free_text && !COMPARED_TEXTS.iter().any(|end| target.key.ends_with(end)))
        || target.key.ends_with(".command")
        || ["dead_letter.subject", "nats.inbox_prefix"].contains(&target.key)
}

/// The warning for quotes that [`check`] lets pass. An expression in quotes is a constant.
pub(super) fn warning(text: &str, target: &Target<'_>) -> Option<&'static str> {
    if !is_expression(target.kind) {
        return describe_quotes(text, target);
    }
    let inner = unquoted(text)?;
    let reads_message = !RowExpression::parse(inner).ok()?.outline().reads.is_empty();
    reads_message.then_some("is in quotes, so every message gives this same text; to read the message, remove the quotes")
}

fn unquoted(text: &str) -> Option<&str> {
    QUOTES
        .iter()
        .find_map(|(opening, closing)| text.trim().strip_prefix(*opening)?.strip_suffix(*closing))
}

/// Expressions have string literals. Secrets, header values and other free texts are passed on.
fn can_be_meant(target: &Target<'_>) -> bool {
    let is_free_entry = target.entry.is_some()
        && matches!(
            target.kind,
            Kind::Text(Form::Line | Form::Template | Form::TextOrNothing)
        );
    is_free_entry
        || is_expression(target.kind)
        || matches!(target.kind, Kind::Text(Form::SecretText))
}

/// A text in place of a condition would reject every message.
fn is_constant_condition(text: &str, target: &Target<'_>) -> bool {
    target.key == "transform.where"
        && RowExpression::parse(text).is_ok_and(|condition| condition.outline().reads.is_empty())
}

fn is_expression(kind: &Kind) -> bool {
    matches!(
        kind.of_value(&"".into()),
        Kind::Text(Form::Expression | Form::RowExpression | Form::BodyExpression)
    )
}

fn example(kind: &Kind) -> &str {
    match kind {
        Kind::Boolean => "true",
        Kind::Integer(_) | Kind::Number(_) => "100",
        Kind::Choice(choices) => choices.first().map_or("value", String::as_str),
        Kind::Text(Form::Duration | Form::DurationOrNever) => "30s",
        Kind::Text(Form::Size) => "8MiB",
        Kind::List(member) if matches!(**member, Kind::Table(_)) => "[{ key = \"value\" }]",
        Kind::List(_) => "a,b or KEY=[\"a\", \"b\"]",
        Kind::Map(_) | Kind::Table(_) => "{ name = \"value\" }",
        Kind::Text(_) | Kind::ShortOrLong { .. } | Kind::Anything => "value",
    }
}

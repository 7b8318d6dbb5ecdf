//! Texts that are valid and probably do something else than their writer thinks. Each gets a warning that does not quote it.

use jetsink_base::value::Form;
use jetsink_message::record::Template;

/// Keys of plain text that name the local destination of a sink.
const DESTINATIONS: [&str; 2] = ["directory", "path"];
/// Keys of plain text in which a sink replaces placeholders such as `{instance}`, or refuses them.
const WITH_PLACEHOLDERS: [&str; 5] = [
    "directory",
    "path",
    "client_id",
    "status_topic",
    "warehouse",
];

/// The warning about the text of the key at `path`.
pub(super) fn warning(path: &str, text: &str, form: Form) -> Option<&'static str> {
    let name = path
        .rsplit('.')
        .next()
        .and_then(|last| last.split('[').next())
        .unwrap_or(path);
    let is_destination = form == Form::Line && DESTINATIONS.contains(&name);
    if has_variable(text, form, is_destination) {
        Some(
            "jetsink does not replace variables, so the $ is part of the value; write the value, or set the key by its JETSINK_ variable",
        )
    } else if is_literal(name, text, form) && has_placeholder(text, "{") {
        Some("is not a template, so the braces are part of the value; write the value itself")
    } else if is_destination && text.contains("%Y") {
        Some("a time format is not expanded here; for directories by time, use partition")
    } else if form == Form::Subject && text.contains(',') {
        Some("the comma is part of the subject and does not separate subjects")
    } else if matches!(form, Form::Duration | Form::DurationOrNever) && has_decimal_comma(text) {
        Some(
            "the comma is a decimal point, so 1,000ms is one millisecond; write the number without it",
        )
    } else if matches!(form, Form::Template | Form::Url) {
        Template::parse(text).ok()?.warning()
    } else {
        None
    }
}

/// `${NAME}` anywhere. `$NAME` only in a path or as a later word, since subjects and topics such as `$KV.orders` begin so.
fn has_variable(text: &str, form: Form, is_destination: bool) -> bool {
    let opening = if is_destination || form == Form::FilePath {
        "$"
    } else {
        " $"
    };
    has_placeholder(text, "${")
        || text
            .split(opening)
            .skip(1)
            .any(|rest| rest.starts_with(char::is_uppercase))
}

/// Whether braces in the text are plain characters.
fn is_literal(name: &str, text: &str, form: Form) -> bool {
    matches!(form, Form::Name | Form::Subject | Form::FilePath)
        || form == Form::Line && !WITH_PLACEHOLDERS.contains(&name)
        // The URL of a webhook is a template. That of a bucket or a database is not, but a bucket's
        // can have `{partition}`.
        || form == Form::Url && name != "delete_url" && !text.starts_with("http") && !text.starts_with("sqlite:") && !text.contains("{partition}")
}

/// Whether the text has `opening`, then a word, and later a closing brace.
fn has_placeholder(text: &str, opening: &str) -> bool {
    text.split(opening)
        .skip(1)
        .any(|rest| rest.starts_with(char::is_alphabetic) && rest.contains('}'))
}

fn has_decimal_comma(text: &str) -> bool {
    text.as_bytes()
        .windows(2)
        .any(|pair| matches!(pair, [b'0'..=b'9', b',']))
}

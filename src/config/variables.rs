//! Refuses `${NAME}` in an address or a secret. jetsink replaces no variables, so it would connect or
//! log in with these very characters.

use jetsink_base::value::{Form, InvalidValue};
use jetsink_message::record::FieldPath;

use super::keys::is_header_map;
use super::{is_key, variable_of};

/// Checks the text of the key at `path`.
pub(super) fn check(path: &str, text: &str, form: Form) -> Result<(), InvalidValue> {
    let Some(name) = variable_in(text) else {
        return Ok(());
    };
    // A part of a longer text can be a part of a password.
    let is_whole = text
        .strip_prefix("${")
        .and_then(|rest| rest.strip_suffix('}'))
        == Some(name);
    let name = if is_whole { name } else { "NAME" };
    let key = path.split('[').next().unwrap_or(path);
    let (section, _) = key.rsplit_once('.').unwrap_or_default();
    let remedy = if form == Form::VariableName {
        format!("write only the name: {key} = \"{name}\"")
    } else if is_header_map(section) && is_key(&format!("{section}_env")) {
        format!("set {section}_env = \"{name}\", and put the line `Name: value` into that variable")
    } else if matches!(form, Form::Url | Form::Server) || key.ends_with(".brokers") {
        remedy_for_address(key, section, name, is_whole)
    } else if form == Form::SecretText && is_whole {
        let sink = Vec::from_iter(key.split('.').take(2)).join(".");
        format!("for a password, set {sink}.password_env = \"{name}\"; otherwise write the value")
    } else {
        return Ok(());
    };
    Err(InvalidValue::new(
        "has ${…}, but jetsink does not replace variables",
        remedy,
    ))
}

fn remedy_for_address(key: &str, section: &str, name: &str, is_whole: bool) -> String {
    let mut remedy = if is_key(&format!("{key}_env")) {
        format!("to read the whole value from a variable, set {key}_env = \"{name}\"")
    } else {
        format!("put the whole value into the variable {}", variable_of(key))
    };
    if !is_whole && is_key(&format!("{section}.password_env")) {
        remedy += &format!("; for the password alone, set {section}.password_env = \"NAME\"");
    }
    if !is_whole {
        remedy += "; write a literal $ as %24";
    }
    remedy
}

/// The name in the first `${NAME}` or `${NAME:-default}`. In `${subject}`, a template has a dollar sign before a field.
fn variable_in(text: &str) -> Option<&str> {
    text.split("${").skip(1).find_map(|rest| {
        let (inner, _) = rest.split_once('}')?;
        let name = inner.split(':').next()?;
        let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name
                .chars()
                .all(|sign| sign.is_ascii_alphanumeric() || sign == '_');
        (is_name && FieldPath::parse(name).is_err()).then_some(name)
    })
}

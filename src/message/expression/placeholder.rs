//! Finds the placeholders in a string of a [`BodyExpression`](super::BodyExpression), as in
//! `"Hot in {payload.room}"`.
//!
//! Strings also carry GraphQL, JSON and the templates of other programs. So a brace is text unless
//! a field of the message or a call follows it.

use jetsink_base::clock::Timestamp;
use jetsink_base::text::typos;

use super::error::Mistake;
use super::functions;
use crate::record::{FieldPath, PathError, closing_brace, identifier};

/// What can follow a field within an expression.
const OPERATORS: [&str; 15] = [
    "+", "-", "*", "/", "%", "?", "==", "!=", "<", ">", "&&", "||", "in ", ")", "}",
];

pub(super) enum Piece<'text> {
    Text(&'text str),
    Placeholder(Placeholder<'text>),
}

pub(super) struct Placeholder<'text> {
    pub(super) expression: &'text str,
    /// The format of strftime after a colon.
    pub(super) time_format: Option<&'text str>,
}

/// Cuts a string at its placeholders. Within a loop, its variable counts as a field.
pub(super) fn pieces<'text>(
    mut rest: &'text str,
    loop_variable: Option<&str>,
) -> Result<Vec<Piece<'text>>, Mistake> {
    let mut pieces = Vec::new();
    while let Some((text, after_brace)) = split_at_opening(rest, loop_variable) {
        let (inner, after) = split_at_closing(after_brace).ok_or(Mistake::OpenPlaceholder)?;
        let placeholder = Placeholder::of(inner);
        let is_unknown = |format| Timestamp(0).strftime(format).is_none();
        if placeholder.time_format.is_some_and(is_unknown) {
            return Err(Mistake::TimeFormat);
        }
        pieces.extend([Piece::Text(text), Piece::Placeholder(placeholder)]);
        rest = after;
    }
    pieces.push(Piece::Text(rest));
    Ok(pieces)
}

/// Whether a text that stays as it is has a field of the payload in braces, as in `{{ payload.id }}`.
pub(super) fn names_field(text: &str) -> bool {
    let mut after_braces = text.split('{').skip(1);
    after_braces.any(|rest| {
        let rest = rest.trim_start_matches([' ', '.', '-', '!']);
        rest.starts_with("payload.") && rest.contains('}')
    })
}

impl<'text> Placeholder<'text> {
    /// Reads the text between the braces. Only a field path can have a format.
    pub(super) fn of(inner: &'text str) -> Self {
        let format = FieldPath::parse_start(inner).ok();
        let format = format.and_then(|(_, rest)| rest.strip_prefix(':'));
        let path = format.and_then(|format| inner.strip_suffix(format)?.strip_suffix(':'));
        Self {
            expression: path.unwrap_or(inner),
            time_format: format,
        }
    }
}

/// The texts before and after the first brace that opens a placeholder.
fn split_at_opening<'text>(
    text: &'text str,
    loop_variable: Option<&str>,
) -> Option<(&'text str, &'text str)> {
    text.match_indices('{').find_map(|(offset, _)| {
        let (before, after) = (text.get(..offset)?, text.get(offset + 1..)?);
        (!before.ends_with('{') && opens(after, loop_variable)).then_some((before, after))
    })
}

/// The texts before and after the brace that ends a placeholder.
pub(super) fn split_at_closing(after_brace: &str) -> Option<(&str, &str)> {
    // A format is no expression, so a quote in it begins no string.
    let end = match FieldPath::parse_start(after_brace) {
        Ok((_, rest)) if rest.starts_with(':') => {
            after_brace.len() - rest.len() + rest.find('}')?
        }
        Ok(_) | Err(_) => closing_brace(after_brace)?,
    };
    Some((after_brace.get(..end)?, after_brace.get(end + 1..)?))
}

/// Whether the brace before this text opens a placeholder.
pub(super) fn opens(after_brace: &str, loop_variable: Option<&str>) -> bool {
    let Some((name, rest)) = identifier(after_brace.trim_start_matches('(')) else {
        return false;
    };
    if is_call(name, rest) {
        return true;
    }
    let has_step = rest.starts_with(['.', '[']) && !rest.starts_with("...");
    match FieldPath::parse(name) {
        Err(PathError::Unknown { .. }) if loop_variable != Some(name) => {
            has_step && is_misspelt_field(name, rest)
        }
        Ok(_) | Err(_) => has_step || has_time_format(rest) || has_operator(rest),
    }
}

/// The compiler refuses such a name, which would otherwise be sent in place of its value.
fn is_misspelt_field(name: &str, rest: &str) -> bool {
    let max_typos = 2;
    typos(name, "payload") <= max_typos
        || (["header", "token"].contains(&name) && rest.starts_with('['))
}

fn has_time_format(rest: &str) -> bool {
    let inner = rest.split('}').next().unwrap_or_default();
    inner.starts_with(':') && inner.contains('%')
}

fn has_operator(rest: &str) -> bool {
    let rest = rest.trim_start();
    OPERATORS.iter().any(|operator| rest.starts_with(operator))
}

/// A field of GraphQL can have the name of a function, but its arguments have names.
fn is_call(name: &str, rest: &str) -> bool {
    let (name, rest) = match rest.strip_prefix('.').and_then(identifier) {
        Some((member, rest)) => (format!("{name}.{member}"), rest),
        None => (name.to_owned(), rest),
    };
    let Some(arguments) = rest.strip_prefix('(').map(str::trim_start) else {
        return false;
    };
    match identifier(arguments) {
        Some((_, rest)) if rest.trim_start().starts_with(':') => false,
        Some(("payload", _)) => true,
        Some(_) | None => functions::is_global(&name),
    }
}

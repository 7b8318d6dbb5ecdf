//! Tells an expression in the braces of a template from a field path, and finds its end.

use super::field_path::{FieldPath, PathError};
use super::template::TemplateError;
use crate::expression::Expression;

/// Splits the text after an opening brace into an expression, and what follows its closing brace.
/// `None` if the braces hold a field path, or a misspelt one: `{payload.line-1}` is no subtraction.
pub(super) fn split(text: &str) -> Option<(&str, &str)> {
    if FieldPath::parse_start(text).is_ok_and(|(_, rest)| rest.starts_with(['}', ':'])) {
        return None;
    }
    let (expression, rest) = text.split_at_checked(closing_brace(text)?)?;
    let before_format = expression.split(':').next()?.trim();
    let has_operator =
        before_format.contains([' ', '(', '{', '?', '+', '*', '/', '%', '=', '<', '>']);
    has_operator.then_some((expression, rest.strip_prefix('}')?))
}

/// The offset of the first closing brace that belongs neither to a string nor to a map.
pub(crate) fn closing_brace(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let mut open_quote = None;
    let mut signs = text.char_indices();
    while let Some((offset, sign)) = signs.next() {
        match (open_quote, sign) {
            (Some(_), '\\') => _ = signs.next(),
            (Some(quote), _) if quote == sign => open_quote = None,
            (None, '"' | '\'') => open_quote = Some(sign),
            (None, '{') => depth += 1,
            (None, '}') if depth == 0 => return Some(offset),
            (None, '}') => depth -= 1,
            _ => {}
        }
    }
    None
}

/// The expression, and the first path that it reads. A constant is refused, since its braces were
/// probably meant as text.
pub(super) fn parse(text: &str) -> Result<(Expression, FieldPath), TemplateError> {
    let expression = Expression::parse(text).map_err(|error| TemplateError::Expression {
        cause: error.to_string(),
        remedy: error.remedy(),
    })?;
    let path = expression
        .paths()
        .next()
        .cloned()
        .ok_or(PathError::Syntax)?;
    Ok((expression, path))
}

#[cfg(test)]
mod tests {
    use crate::envelope::builder::envelope;
    use crate::record::{Record, Template};

    fn filled(text: &str) -> Result<String, String> {
        let template = Template::parse(text).map_err(|error| error.to_string())?;
        assert_eq!(template.to_string(), text);
        let record = Record::new(
            envelope(1)
                .subject("otlp.spans")
                .payload(r#"{"n":7}"#)
                .build(),
        );
        let mut out = String::new();
        template
            .fill(&record, &mut out)
            .map_err(|error| error.to_string())?;
        Ok(out)
    }

    #[test]
    fn an_expression_can_hold_colons_braces_and_quotes() {
        for (text, expected) in [
            (
                r#"v1/{tokens[1] == "spans" ? "traces" : tokens[1]}"#,
                "v1/traces",
            ),
            (r#"{({"spans": "a}"})[tokens[1]]}.{{x}}"#, "a}.{x}"),
            (r#"{subject + "\"}"}"#, "otlp.spans\"}"),
            ("{payload.n%4}-{coalesce(payload.m, 'none')}", "3-none"),
        ] {
            assert_eq!(filled(text).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn each_mistake_and_failure_names_its_cause() {
        for (text, cause) in [
            ("{payload.n-1}", "not a field path"),
            ("{1 + 1}", "not a field path"),
            ("{subject.uper()}", "no function uper"),
            ("{payload.n / 0}", "division by zero"),
            ("{payload.n + payload.m}", "no payload.m"),
        ] {
            let error = filled(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}

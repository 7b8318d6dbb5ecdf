//! Recognizes a path such as `payload.user-id`, which CEL reads as a subtraction.

use super::item::ItemPath;
use crate::record::FieldPath;

/// Each word of the text that would be a path if its names with hyphens stood in brackets, together
/// with that path.
pub(super) fn hyphenated_paths(text: &str) -> impl Iterator<Item = (&str, String)> {
    let words = text.split(|sign: char| !sign.is_alphanumeric() && !"_-.[]".contains(sign));
    words.filter_map(|word| {
        let path = with_brackets(word)?;
        let is_path = FieldPath::parse(&path).is_ok() || ItemPath::parse(&path).is_some();
        is_path.then_some((word, path))
    })
}

/// The path up to its last name with a hyphen. What follows can be a method.
fn with_brackets(word: &str) -> Option<String> {
    let mut steps = word.split('.');
    let mut path = steps.next()?.to_owned();
    let mut found = None;
    for step in steps {
        let (name, indexes) = step.split_at(step.find(['[', ']']).unwrap_or(step.len()));
        if name.trim_end_matches('-').contains('-') {
            path.push_str(&format!("[\"{name}\"]"));
            found = Some(path.clone());
        } else {
            path.push_str(&format!(".{name}"));
        }
        path.push_str(indexes);
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::expression::RowExpression;

    #[test]
    fn a_name_with_a_hyphen_gets_its_spelling_and_a_subtraction_does_not() {
        let error = |text: &str| RowExpression::parse(text).unwrap_err().to_string();
        for (text, spelling) in [
            ("payload.user-id", r#"payload["user-id"]"#),
            ("item.a[0].b-c > 1", r#"item.a[0]["b-c"]"#),
            (
                "headers.X-Trace-Id.startsWith('a')",
                r#"headers["X-Trace-Id"]"#,
            ),
        ] {
            assert!(error(text).ends_with(spelling), "{}", error(text));
        }
        assert!(!error("payload.a-1 > limit").contains("hyphen"));
    }
}

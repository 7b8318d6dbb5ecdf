//! Finds an error in the body of a response whose status says success.

use jetsink_base::value::Checks;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::error::Meaning;

/// `[sink.http.response]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct BodyRule {
    /// A field that reports an error unless it is absent, false, 0 or empty. Dots select nested
    /// fields. In an array response, it applies to each element. Example: `"errors"`.
    error_field: Option<String>,
    /// Look for `error_field` in the elements of an array response. Turn this off if the endpoint
    /// returns the stored rows, and rows can have a field of that name.
    check_elements: bool,
    /// A field that must equal `success_value`. Example: `"ok"`.
    success_field: Option<String>,
    /// The value of `success_field` on success, as a string.
    success_value: String,
    /// What such an error means, as in `statuses`.
    pub(super) meaning: Meaning,
}

/// What a body reports, in words without its values.
#[cfg_attr(test, derive(Debug))]
pub(super) enum BodyErrors {
    Request(String),
    /// Only the messages with these indexes have failed. Each has its element of the response.
    Messages(String, Vec<(usize, Value)>),
}

impl Default for BodyRule {
    fn default() -> Self {
        Self {
            error_field: None,
            check_elements: true,
            success_field: None,
            success_value: "true".into(),
            meaning: Meaning::Retry,
        }
    }
}

impl BodyRule {
    pub(super) fn check(&self, checks: &mut Checks<'_>) {
        checks.require(
            self.is_set() || *self == Self::default(),
            &[
                "response.meaning",
                "response.success_value",
                "response.check_elements",
            ],
            "has no effect unless a field of the response is named",
            "set sink.http.response.error_field or success_field",
        );
        // Such a field would never be found, so every error would count as a success.
        for (key, path) in [
            ("response.error_field", &self.error_field),
            ("response.success_field", &self.success_field),
        ] {
            if let Some(path) = path.as_deref().and_then(corrected) {
                let problem = "is a path into the response, which has only names and dots";
                checks.refuse(key, problem, format!("write it as {path}"));
            }
        }
    }

    pub(super) const fn is_set(&self) -> bool {
        self.error_field.is_some() || self.success_field.is_some()
    }

    /// Judges the response to a request with this many messages.
    pub(super) fn errors_in(&self, body: &[u8], messages: usize) -> Option<BodyErrors> {
        let parsed = if body.trim_ascii().is_empty() {
            Ok(Value::Null)
        } else {
            serde_json::from_slice(body)
        };
        let Ok(body) = parsed else {
            return Some(BodyErrors::Request("its body is not JSON".into()));
        };
        if let Some(error) = self.error_of_request(&body) {
            return Some(BodyErrors::Request(error));
        }
        if !self.check_elements {
            return None;
        }
        let (Some(path), Value::Array(elements)) = (&self.error_field, body) else {
            return None;
        };
        let has_one_per_message = elements.len() == messages;
        let mut failed: Vec<_> = elements.into_iter().enumerate().collect();
        failed.retain(|(_, element)| reports_error(element, path));
        if failed.is_empty() {
            return None;
        }
        let error = format!("the field {path} of an element of its body reports an error");
        Some(if has_one_per_message {
            BodyErrors::Messages(error, failed)
        } else {
            BodyErrors::Request(error)
        })
    }

    fn error_of_request(&self, body: &Value) -> Option<String> {
        if let Some(path) = &self.error_field
            && reports_error(body, path)
        {
            return Some(format!("the field {path} of its body reports an error"));
        }
        let path = self.success_field.as_ref()?;
        let found = field(body, path).map(|value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        });
        (found.as_ref() != Some(&self.success_value))
            .then(|| format!("the field {path} of its body is not {}", self.success_value))
    }
}

/// The names of a path in the syntax of JSONPath, JSON Pointer or jq, up to a wildcard. `None` if the
/// path has no such syntax.
fn corrected(path: &str) -> Option<String> {
    let has_other_syntax =
        path.starts_with(['.', '/']) || path.starts_with("$.") || path.contains(['[', '*']);
    let names = path.split(['.', '/', '[', ']', '"', '\'']);
    let names = names.filter(|name| !["", "$"].contains(name));
    // A path applies to each element of an array response anyway.
    let names = names.skip_while(|name| *name == "*");
    let names = Vec::from_iter(names.take_while(|name| *name != "*"));
    has_other_syntax.then(|| names.join("."))
}

/// `errors.0` means any error, so it also finds one text or map in place of the list.
fn reports_error(body: &Value, path: &str) -> bool {
    let whole = || field(body, path.strip_suffix(".0")?);
    field(body, path).or_else(whole).is_some_and(is_truthy)
}

fn field<'a>(body: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(body, |value, name| {
        value
            .get(name)
            .or_else(|| value.get(name.parse::<usize>().ok()?))
    })
}

fn is_truthy(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors<const N: usize>(rule: &str, bodies: [&str; N]) -> [bool; N] {
        let rule: BodyRule = toml::from_str(rule).unwrap();
        bodies.map(|body| rule.errors_in(body.as_bytes(), 1).is_some())
    }

    #[test]
    fn a_path_in_another_syntax_is_corrected_to_the_same_field() {
        for (path, expected) in [
            ("$.errors[0]", Some("errors.0")),
            ("/errors/0/code", Some("errors.0.code")),
            (".data['errors']", Some("data.errors")),
            ("errors.*.message", Some("errors")),
            ("$[*].error", Some("error")),
            ("errors.0", None),
            ("$error", None),
        ] {
            assert_eq!(corrected(path).as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn the_first_error_is_found_in_any_shape() {
        let bodies = [
            r#"{"errors":["no"]}"#,
            r#"{"errors":"denied"}"#,
            r#"{"errors":{"name":["missing"]}}"#,
            r#"{"errors":[]}"#,
            r#"{"errors":[null]}"#,
            r#"{"errors":{}}"#,
        ];
        let expected = [true, true, true, false, false, false];
        assert_eq!(errors("error_field = 'errors.0'", bodies), expected);
    }

    #[test]
    fn echoed_rows_are_no_errors_without_check_elements() {
        let rule: BodyRule =
            toml::from_str("error_field = 'error'\ncheck_elements = false").unwrap();
        assert!(rule.errors_in(br#"[{"error":"disk full"}]"#, 1).is_none());
        assert!(rule.errors_in(br#"{"error":"disk full"}"#, 1).is_some());
    }

    #[test]
    fn an_error_field_counts_unless_it_is_empty() {
        let fine = [
            "",
            "{}",
            r#"{"errors":false}"#,
            r#"{"errors":[]}"#,
            r#"{"errors":0}"#,
            r#"{"errors":null}"#,
        ];
        assert_eq!(errors("error_field = 'errors'", fine), [false; 6]);
        let wrong = [
            r#"{"errors":true}"#,
            r#"{"errors":[{"message":"no"}]}"#,
            "<html>",
        ];
        assert_eq!(errors("error_field = 'errors'", wrong), [true; 3]);
    }

    #[test]
    fn an_element_fails_its_message_or_the_request_if_the_counts_differ() {
        let rule: BodyRule = toml::from_str("error_field = 'error'").unwrap();
        let body = br#"[{"ok":true},{"error":"conflict"},7]"#;
        let Some(BodyErrors::Messages(_, failed)) = rule.errors_in(body, 3) else {
            panic!("no results of single messages");
        };
        assert_eq!(failed, [(1, serde_json::json!({ "error": "conflict" }))]);
        assert!(matches!(
            rule.errors_in(body, 4),
            Some(BodyErrors::Request(_))
        ));
        assert!(rule.errors_in(b"[]", 4).is_none());
    }

    #[test]
    fn a_success_field_must_have_its_value() {
        assert_eq!(
            errors(
                "success_field = 'ok'",
                [r#"{"ok":true}"#, r#"{"ok":false}"#, "{}", ""]
            ),
            [false, true, true, true]
        );
        let nested = "success_field = 'results.0.status'\nsuccess_value = '0'";
        assert_eq!(
            errors(
                nested,
                [
                    r#"{"results":[{"status":0}]}"#,
                    r#"{"results":[{"status":400}]}"#
                ]
            ),
            [false, true]
        );
    }
}

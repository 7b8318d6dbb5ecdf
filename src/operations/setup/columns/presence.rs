//! Writes the expression that tells whether a message sets a field, by the rules of JSON Merge Patch
//! (RFC 7396): the field is there, even as `null`, or an object around it is `null`.

use jetsink_message::record::{FieldPath, PathStep};
use serde_json::Value;

/// Returns `None` unless `from` is the path of a field in the payload. The expression gives true or
/// null. False would count as a value for `merge_key`, and hide the field of an older message.
pub(super) fn presence_expression(from: &str) -> Option<String> {
    let path = FieldPath::parse(from).ok()?;
    let mut optional = "payload".to_owned();
    let mut conditions = Vec::new();
    // A patch replaces an array as a whole, so an item is set whenever its array is.
    let names = path.payload_steps()?.iter().map_while(|step| match step {
        PathStep::Field(name) => Some(name),
        PathStep::Item(_) => None,
    });
    let mut names = names.peekable();
    while let Some(name) = names.next() {
        // CEL has all the escapes of JSON.
        optional += &format!("[?{}]", Value::from(name.as_str()));
        conditions.push(match names.peek() {
            Some(_) => format!("{optional}.orValue(0) == null"),
            None => format!("{optional}.hasValue()"),
        });
    }
    (!conditions.is_empty()).then(|| format!("{} ? true : null", conditions.join(" || ")))
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::builder::envelope;
    use jetsink_message::expression::RowExpression;
    use jetsink_message::record::Record;

    use super::*;

    fn is_set(from: &str, payload: &'static str) -> bool {
        let expression = RowExpression::parse(&presence_expression(from).unwrap()).unwrap();
        let record = Record::new(envelope(1).payload(payload).build());
        let body = record.json_body();
        let mut prepared = expression.prepare(&record, &body);
        match prepared.json(None).unwrap().as_deref() {
            Some("true") => true,
            None | Some("null") => false,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_field_is_set_by_a_value_a_null_or_a_null_parent() {
        for (from, payload, expected) in [
            ("payload.a", r#"{"a":false}"#, true),
            ("payload.a", r#"{"a":null}"#, true),
            ("payload.a", r#"{"b":null}"#, false),
            ("payload.a.b.c", r#"{"a":null}"#, true),
            ("payload.a.b.c", r#"{"a":{"b":null}}"#, true),
            ("payload.a.b.c", r#"{"a":{"b":{}}}"#, false),
            ("payload.a.b.c", "{}", false),
            ("payload.a.b", r#"{"a":"an id"}"#, false),
            ("payload.a.b", r#"{"a":[1]}"#, false),
            ("payload.a[1].b", r#"{"a":[]}"#, true),
            (
                r#"payload["it's \"in\" \\"]"#,
                r#"{"it's \"in\" \\":1}"#,
                true,
            ),
        ] {
            assert_eq!(is_set(from, payload), expected, "{from} in {payload}");
        }
        for other in ["subject", "payload", "payload[0]", "payload.a + 1"] {
            assert_eq!(presence_expression(other), None);
        }
    }
}

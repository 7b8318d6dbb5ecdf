//! The placeholders of a body.

use super::super::{BodyExpression, Expression};
use crate::envelope::builder::envelope;
use crate::record::Record;

const READING: &str = r#"{"room":"a \"b\"","temp":31.50,"note":null,"echo":"{subject}",
    "at":"2026-03-01T10:00:00Z","items":[{"sku":"x"},{"sku":"y"}]}"#;

/// The result as JSON, or the error with its advice.
fn result(text: &str) -> String {
    let body = match BodyExpression::parse(text) {
        Ok(body) => body,
        Err(error) => return format!("{error}; {}", error.remedy_for_body()),
    };
    let record = Record::new(envelope(7).subject("air.eu").payload(READING).build());
    match body.json(&record) {
        Ok(json) => json.unwrap().into_owned(),
        Err(failure) => format!("{failure}{}", failure.advice_for_body()),
    }
}

#[test]
fn a_placeholder_gives_text_in_a_string_and_its_own_type_outside() {
    for (text, expected) in [
        (r#""{payload.room}: {payload.temp}""#, r#""a \"b\": 31.50""#),
        (r#"{"t": {payload.temp}}"#, r#"{"t":31.50}"#),
        ("[{payload}][0].temp > 31", "true"),
        (r#"{"t": {payload.note}}"#, r#"{"t":null}"#),
        (r#"[{coalesce(payload.x, 0)}, {true ? 1 : 2}]"#, "[0,1]"),
        (r#"{subject: {"{tokens[1]}": 1}}"#, r#"{"air.eu":{"eu":1}}"#),
        (r#""{coalesce(payload.x, "-")}""#, r#""-""#),
        (r#""{coalesce(payload.x, \"}\")}""#, r#""}""#),
        (r#""{coalesce(payload.x, '-')}""#, r#""-""#),
        (r#""{subject.replace(".", "\\ ")}""#, r#""air\\ eu""#),
        (r#""{payload["temp"]}""#, r#""31.50""#),
        (
            r#""t{has(payload.temp) ? "={payload.temp}" : ""}""#,
            r#""t=31.50""#,
        ),
        (r#""{payload.at:%d.%m. %H'}""#, r#""01.03. 10'""#),
        (r#""{(stream_sequence + 1) * 2}""#, r#""16""#),
        (r#""{payload.items[0]}""#, r#""{\"sku\":\"x\"}""#),
        (r#"payload.items.map(i, "<{i.sku}>")"#, r#"["<x>","<y>"]"#),
        (r#""{payload.echo}""#, r#""{subject}""#),
        (r#"["é€", r"{subject}", "{subject}"][1]"#, r#""{subject}""#),
        ("// it's {\n'''{subject}'''", r#""air.eu""#),
    ] {
        assert_eq!(result(text), expected, "{text}");
    }
}

#[test]
fn other_braces_are_text() {
    for text in [
        "query { subject { id } }",
        "{user(id:1){name}}",
        "{issue{labels(first:5){nodes{name}}}}",
        "{mail{subject body} log{timestamp,value} file{size(unit:MB)}}",
        "{a{labels{name}} b(order:{timestamp:desc})}",
        "{{name}} {{subject}}",
        "{stream=$1} {user.name} {object.id} {0} {} } {",
    ] {
        assert_eq!(result(&format!("'{text}'")), format!("\"{text}\""));
    }
}

#[test]
fn no_placeholder_gives_a_wrong_text() {
    for (text, expected) in [
        (
            r#""in {payload.place}""#,
            "no payload.place; for a default, write {coalesce(payload.place, ",
        ),
        (r#"{"t": {payload.place}}"#, "no payload.place"),
        (r#""{payload.note}""#, "payload.note is null"),
        (r#""{payload.?place}""#, "payload.place is null"),
        (r#""{message_id}""#, "message_id is null"),
        (r#""{payload.room:%Y}""#, "payload.room is not a time"),
        (r#""is " + payload.temp"#, "put a value into a text like"),
        (r#""{paylod.room}""#, "did you mean payload?"),
        (r#""{upper(payload.room)}""#, "did you mean upperAscii?"),
        (r#""{payload.user-id}""#, "needs brackets"),
        (r#"["", "{payload.room"]"#, "column 6: a placeholder in"),
        (r#""{timestamp:%!}""#, "the format is not"),
        (
            r#"timestamp.strftime("{payload.room}")"#,
            "is not a literal",
        ),
        ("Hot in {payload.room}", "text in its own quotes"),
        ("It is hot: {payload.room}", "text in its own quotes"),
        (r#""{labels.app}""#, "a raw string"),
    ] {
        let found = result(text);
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn the_checks_see_what_placeholders_read() {
    let text = r#"{"a": "{payload.a} {size(payload.b.filter(x, x))}", "c": {headers["C"]}}"#;
    let body = BodyExpression::parse(text).unwrap();
    let paths = Vec::from_iter(body.paths().map(ToString::to_string));
    assert_eq!(paths, ["payload.a", "payload.b", "headers.C"]);
    assert!(body.outline().paths().eq(body.paths()) && body.is_heavy());
    assert_eq!(body.to_string(), text);
}

#[test]
fn a_field_in_braces_that_stays_text_is_a_mistake_unless_its_string_is_raw() {
    let in_body = BodyExpression::parse("'{{ payload.a }}'").unwrap_err();
    let in_condition = Expression::parse("subject == '{payload.a}'").unwrap_err();
    for error in [in_body, in_condition] {
        assert!(error.to_string().contains("field in braces"), "{error}");
    }
    BodyExpression::parse("r'{payload.a}' + '{payload.a} {{name}}'").unwrap();
    let condition = Expression::parse("subject == r'{payload.a}'").unwrap();
    assert!(!condition.reads_body());
}

use proptest::prelude::{ProptestConfig, proptest};

use super::*;
use crate::testing::builders::envelope;

const ORDER: &str = r#"{"id":17,"total":119.90,"status":"paid","note":null,"big":18446744073709551615,
    "huge":123456789012345678901,"ms":1700000000123,"odd key":true,"card":"CANARY",
    "customer":{"name":"Ann","email":"Ann@Example.org"},
    "items":[{"sku":"a","count":2},{"sku":"b","count":0}]}"#;

fn evaluate_on(text: &str, payload: &str) -> Result<String, Failure> {
    let message = envelope(7)
        .subject("orders.eu")
        .header("Trace-Id", "t1")
        .payload(payload.to_owned())
        .build();
    let expression = Expression::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let record = Record::new(message);
    let json = expression.json(&record)?;
    Ok(json.unwrap_or(Cow::Borrowed("absent")).into_owned())
}

fn refusal(text: &str) -> String {
    let error = Expression::parse(text).unwrap_err();
    format!("{error}; {}", error.remedy())
}

#[test]
fn expressions_give_json() {
    for (text, expected) in [
        ("payload.total", "119.90"),
        ("payload.nothing", "absent"),
        ("stream_sequence", "7"),
        ("tokens[1]", r#""eu""#),
        ("headers", r#"{"Trace-Id":"t1"}"#),
        ("payload.total > 100 && payload.id > 16.5", "true"),
        ("payload.id == 17.0", "true"),
        ("payload.id * 2 + stream_sequence", "41"),
        ("double(payload.id) / 2.0", "8.5"),
        ("payload.big + 0u", "18446744073709551615"),
        ("payload.note == null && has(payload.note)", "true"),
        ("has(payload.a.b.c) || has(payload.status.x)", "false"),
        ("has(payload.a) ? payload.a : 'none'", r#""none""#),
        ("payload.nothing > 1 || true", "true"),
        ("'odd key' in payload && payload['odd key']", "true"),
        ("'Trace-Id' in headers && !('Other' in headers)", "true"),
        ("'name' in payload.customer", "true"),
        ("priority == null && !('audit' in labels)", "true"),
        ("payload.items[1].sku + tokens[0]", r#""borders""#),
        ("payload.items[size(payload.items) - 1].sku", r#""b""#),
        (
            "payload.items.filter(i, i.count > 0).map(i, i.sku)",
            r#"["a"]"#,
        ),
        ("payload.items.all(subject, has(subject.sku))", "true"),
        ("payload.items.exists_one(i, i.count == 0)", "true"),
        ("payload.customer.map(key, key)", r#"["email","name"]"#),
        (
            "payload.customer.email.lowerAscii().split('@')[1]",
            r#""example.org""#,
        ),
        (r"subject.matches(r'^orders\.(eu|us)$')", "true"),
        ("matches(subject, 'x')", "false"),
        ("type(payload.id) == int", "true"),
        (
            "timestamp_millis(payload.ms)",
            r#""2023-11-14T22:13:20.123Z""#,
        ),
        ("timestamp > timestamp('2001-01-01T00:00:00Z')", "true"),
        ("timestamp_millis(0).getHours('Asia/Tokyo')", "9"),
        (
            "[duration('-1500ms'), duration('10s')]",
            r#"["-1.5s","10s"]"#,
        ),
        ("{'b': b'hi', 'a': [null]}", r#"{"a":[null],"b":"aGk="}"#),
        ("payload.id == 1 ||\n  payload.id == 17", "true"),
    ] {
        assert_eq!(evaluate_on(text, ORDER).as_deref(), Ok(expected), "{text}");
    }
    assert_eq!(evaluate_on("double(payload)", "21.5").unwrap(), "21.5");
}

#[test]
fn a_failure_names_its_kind_and_no_value() {
    let missing = Failure::Missing("payload.totl".into());
    for (text, expected) in [
        ("payload.totl > 100", missing.clone()),
        ("payload.items.exists(i, i.count > payload.totl)", missing),
        ("payload.items.all(i, i.nothing)", Failure::NoSuchMember),
        ("payload.total * 100", Failure::Types),
        ("payload.card > 1", Failure::Types),
        ("payload.id.matches('1')", Failure::Types),
        ("int(payload.card)", Failure::Argument),
        ("timestamp_millis(payload.ms * 1000)", Failure::Argument),
        ("1 / payload.items[1].count", Failure::DivisionByZero),
        ("payload.huge > 1", Failure::OutOfRange),
        ("payload.ms * payload.ms", Failure::OutOfRange),
        ("0.0 / 0.0", Failure::NotRepresentable),
        ("{1: payload.card}", Failure::NotRepresentable),
    ] {
        assert_eq!(evaluate_on(text, ORDER), Err(expected), "{text}");
    }
}

#[test]
fn a_body_that_is_not_json_fails_only_where_it_is_read() {
    for text in ["payload.id", "payload.id > 1", "has(payload.id)"] {
        assert_eq!(evaluate_on(text, "text"), Err(Failure::NotJson), "{text}");
    }
    let guarded = evaluate_on("tokens[1] == 'eu' || payload.id > 1", "text");
    assert_eq!(guarded.unwrap(), "true");
}

#[test]
fn a_condition_is_true_or_false() {
    let record = Record::new(envelope(1).payload(ORDER).build());
    let holds = |text| Expression::parse(text).unwrap().holds(&record);
    assert_eq!(holds("payload['odd key']"), Ok(true));
    assert_eq!(holds("false"), Ok(false));
    assert_eq!(holds("payload.id"), Err(Failure::NotBoolean));
    assert_eq!(holds("payload.id + 1"), Err(Failure::NotBoolean));
    assert_eq!(
        holds("payload.paid"),
        Err(Failure::Missing("payload.paid".into()))
    );
}

#[test]
fn a_mistake_is_refused_with_its_position_and_a_remedy() {
    for (text, position, remedy) in [
        ("1 < paylod.total", "at column 5:", "did you mean payload?"),
        ("'ä' == subjct", "at column 8:", "did you mean subject?"),
        ("true &&\n  subjct", "at line 2, column 3:", "subject?"),
        ("archive", "at column 1:", "needs quotes"),
        ("size(tokens) > 1", "at column 6:", "tokens[0]"),
        ("subject.startswith('a')", "at column 19:", "startsWith?"),
        ("now() > timestamp", "at column 4:", "lists the functions"),
        (
            "subject.replace('a', 'b')",
            "at column",
            "lists the functions",
        ),
        ("contains(subject, 'a')", "at column", "subject.contains("),
        ("payload.total = 1", "at column 15:", "syntax"),
        ("payload.?a", "at column", "syntax"),
        ("Order{id: 1}", "at column", "syntax"),
        ("subject.matches(tokens[0])", "at column", "not a literal"),
        (
            "subject.matches('(')",
            "at column 17:",
            "regular expression",
        ),
        ("payload.all(x, x > 0)", "at column 1:", "body as text"),
        ("payload[tokens[0]]", "at column 1:", "body as text"),
        (
            "payload.a.all(x, payload.a.all(y, x == y))",
            "at column",
            "a loop within a loop",
        ),
    ] {
        let refusal = refusal(text);
        assert!(
            refusal.starts_with(position) && refusal.contains(remedy),
            "{text}: {refusal}"
        );
    }
}

#[test]
fn length_and_depth_are_bounded() {
    assert!(refusal(&"1 + ".repeat(2000)).contains("longer than 4096 bytes"));
    for deep in [
        format!("{}1{}", "(".repeat(2000), ")".repeat(2000)),
        format!("{}1{}", "[".repeat(2000), "]".repeat(2000)),
        format!("{}1", "1+".repeat(2000)),
        format!("subject{}", ".trim()".repeat(500)),
        format!("{}1", "true?1:".repeat(500)),
        format!("[1]{}", ".map(x, x)".repeat(20)),
    ] {
        let refusal = refusal(&deep);
        assert!(refusal.contains("more than 24 levels"), "{refusal}");
    }
    let wide = vec!["payload.id == 1"; 200].join(" || ");
    assert_eq!(evaluate_on(&wide, ORDER).unwrap(), "false");
    let deepest = format!("{}1{}", "[".repeat(23), "]".repeat(23));
    assert_eq!(evaluate_on(&deepest, ORDER).unwrap(), deepest);
    let calls = format!("subject{}", ".trim()".repeat(23));
    assert_eq!(evaluate_on(&calls, ORDER).unwrap(), r#""orders.eu""#);
}

#[test]
fn the_cost_is_bounded_whatever_the_message_has() {
    let numbers: Vec<_> = (0..10_000).collect();
    let body = serde_json::json!({ "a": numbers, "text": "x".repeat(600_000) }).to_string();
    let doubling = format!("[payload.text]{}", ".map(x, x + x + x + x)".repeat(8));
    for text in [
        "payload.a.all(x, x in payload.a)",
        "payload.a.map(x, payload.text)",
        "payload.text.split('')",
        "payload.a.all(x, x in payload.a) || true",
        &doubling,
    ] {
        assert_eq!(evaluate_on(text, &body), Err(Failure::TooCostly), "{text}");
    }
    let linear = "payload.a.all(x, x >= 0) && !payload.text.contains('y')";
    assert_eq!(evaluate_on(linear, &body).unwrap(), "true");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn no_text_makes_it_panic(parts in proptest::collection::vec(proptest::sample::select(vec![
        "payload", ".id", ".items", ".card", "[0]", "[-1]", "(", ")", " + ", " in ", " ? ", " : ",
        "'ä'", "1", "-", "!", ".map(x, x)", ".substring(9)", "has(", "size(", "timestamp", ".",
        "{", "}", ",", "9223372036854775807", "duration('1h')",
    ]), 1..8)) {
        let text = parts.concat();
        if Expression::parse(&text).is_ok() {
            drop(evaluate_on(&text, ORDER));
        }
    }
}

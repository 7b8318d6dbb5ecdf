mod against_cel;
mod functions;
mod placeholders;

use proptest::prelude::{ProptestConfig, proptest};

use super::*;
use crate::envelope::builder::envelope;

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
fn a_failure_names_function_and_types_and_no_value() {
    for (text, expected) in [
        ("payload.totl > 100", "the message has no payload.totl"),
        (
            "payload.items.exists(i, i.count > payload.totl)",
            "the message has no payload.totl",
        ),
        (
            "payload.items.all(i, i.nothing)",
            "a map has no key nothing",
        ),
        ("payload.customer[payload.card]", "a map lacks the key"),
        ("payload.card * 100", "* is not defined for (string, int)"),
        ("payload.card > 1", "> is not defined for (string, int)"),
        (
            "payload.id.matches('1')",
            "matches is not defined for (int, string)",
        ),
        ("payload.note.trim()", "trim is not defined for (null_type)"),
        ("int(payload.card)", "int: the string is not a whole number"),
        (
            "timestamp(payload.card, '%Y')",
            "timestamp: the string does not have",
        ),
        (
            "timestamp.getHours(payload.card)",
            "getHours: the time zone is neither",
        ),
        (
            "json.decode(payload.card)",
            "json.decode: the text is not strict JSON",
        ),
        (
            "timestamp_millis(payload.ms * 1000)",
            "the result of timestamp_millis is out",
        ),
        ("1 / payload.items[1].count", "division by zero"),
        ("payload.huge > 1", "a whole number beyond 64 bits"),
        ("payload.ms * payload.ms", "the result of * is out of range"),
        ("0.0 / 0.0", "the result has no form in JSON"),
        ("{1: payload.card}", "the result has no form in JSON"),
    ] {
        let failure = evaluate_on(text, ORDER).unwrap_err().to_string();
        assert!(failure.starts_with(expected), "{text}: {failure}");
        assert!(!failure.contains("CANARY"), "{text}: {failure}");
    }
}

#[test]
fn the_outline_has_the_paths_behind_defaults_and_optionals() {
    for (text, expected) in [
        (
            "coalesce(payload.a, payload.b.c, payload.d)",
            "payload.a payload.b.c (payload.d)",
        ),
        (
            "true ? coalesce(payload.a, 0) : payload.b",
            "payload.a (payload.b)",
        ),
        ("payload.?a.b.orValue(payload.c)", "payload.a.b (payload.c)"),
        ("headers[?'X-A'].hasValue()", "headers[\"X-A\"]"),
        ("{?'a': payload.?a[?0]}", "payload.a[0]"),
        ("json.decode(payload).a.b + 1", "payload.a.b"),
        ("json.decode(payload.a).b", "payload.a"),
        ("json.decode(payload).map(json, json.trim())", "payload"),
        (
            "math.round(regex.captures(payload.a, '(?<b>.)').b)",
            "payload.a",
        ),
    ] {
        let outline = Expression::parse(text).unwrap().outline();
        let reads = outline.reads.iter().map(|read| match read.is_in_branch {
            true => format!("({})", read.operand),
            false => read.operand.to_string(),
        });
        assert_eq!(reads.collect::<Vec<_>>().join(" "), expected, "{text}");
    }
    let whole = Expression::parse("json.decode(payload) == 1").unwrap();
    assert!(whole.reads_body() && whole.outline().comparisons.is_empty());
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
        ("now() > timestamp", "at column 4:", "there is no clock"),
        ("crc32(subject)", "at column", "no function crc32; to list"),
        ("round(payload.a)", "at column", "did you mean math.round?"),
        ("parse_json(payload)", "at column", "mean json.decode?"),
        ("math.rund(1)", "at column", "did you mean math.round?"),
        ("coalesce(payload.a)", "at column", "coalesce(payload.note"),
        ("payload.a.orValue(1)", "at column", "payload.?note.orValue"),
        ("regex.extract(subject, '(a)(b)')", "at column", "one group"),
        ("regex.captures(subject, '(a)')", "at column", "no named"),
        ("timestamp.strftime('%!')", "at column", "strftime"),
        ("timestamp(subject, subject)", "at column", "not a literal"),
        (
            "subject.matches('(a{1000}){9000}')",
            "at column",
            "too large",
        ),
        ("contains(subject, 'a')", "at column", "subject.contains("),
        ("payload.total = 1", "at column 15:", "syntax"),
        ("payload?.a ?? 1", "at column", "coalesce(payload.a.b, 0)"),
        ("Order{id: 1}", "at column", "syntax"),
        ("subject.matches(tokens[0])", "at column", "not a literal"),
        (
            "subject.matches('(')",
            "at column 17:",
            "regular expression",
        ),
        ("payload.all(x, x > 0)", "at column 1:", "alone is text"),
        ("payload[tokens[0]]", "at column 1:", "alone is text"),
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
        format!("[1]{}", ".map(x, x)".repeat(30)),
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
    let fields: serde_json::Map<_, _> = (0..2_000).map(|n| (n.to_string(), n.into())).collect();
    let body = serde_json::json!({
        "a": numbers,
        "nested": { "k".repeat(50_000): fields },
        "text": "x".repeat(200_000),
    });
    let body = body.to_string();
    let nested = |call: &str, inner: &str, levels| {
        (0..levels).fold(inner.to_owned(), |inner, _| call.replace('_', &inner))
    };
    for text in [
        "payload.a.all(x, x in payload.a)",
        "payload.a.map(x, payload.text)",
        "{'k': payload.text} in payload.a.map(x, {'k': x})",
        "payload.a.all(x, x in payload.a) || true",
        "payload.a.map(x, payload.?a[?x].orValue(0))",
        "(payload.text + payload.text + payload.text).split('')",
        "payload.text.replace('x', payload.text)",
        "payload.text.split('').join(payload.text)",
        "regex.replace(payload.text, '', payload.text)",
        "regex.extractAll(payload.text, 'x')",
        "json.flatten(payload.nested)",
        &nested("_.map(x, x + x + x + x)", "[payload.text]", 8),
        &nested("_.map(x, [x, x, x, x])", "[payload.text]", 8),
        &nested("_.replace('x', 'xxxxxxxxxxxxxxxxxxxx')", "payload.text", 20),
        &nested(
            "regex.replace('a', 'a', _).replace('', payload.text)",
            "'a'",
            3,
        ),
        &nested("json.encode(_)", "json.decode(payload)", 20),
    ] {
        let result = evaluate_on(text, &body).map(|json| json.len());
        assert!(
            matches!(result, Err(Failure::TooCostly { .. })),
            "{text}: {result:?}"
        );
    }
    let linear = "payload.a.all(x, x >= 0) && !payload.text.contains('y')";
    assert_eq!(evaluate_on(linear, &body).unwrap(), "true");
}

#[test]
fn one_pass_over_a_large_body_fits() {
    let items = vec![r#"{"id":123456,"ok":true}"#; 100_000].join(",");
    let count = "size(json.decode(payload).filter(i, i.ok))";
    assert_eq!(evaluate_on(count, &format!("[{items}]")).unwrap(), "100000");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn no_text_makes_it_panic(parts in proptest::collection::vec(proptest::sample::select(vec![
        "payload", ".id", ".items", ".card", "[0]", "[-1]", "(", ")", " + ", " in ", " ? ", " : ",
        "'ä'", "1", "-", "!", ".map(x, x)", ".substring(9)", "has(", "size(", "timestamp", ".",
        "{", "}", ",", "9223372036854775807", "duration('1h')",
        ".?note", "coalesce(", "json.decode(", ".lastIndexOf('ä', 1)", ".split('', 1)", " / ",
    ]), 1..8)) {
        let text = parts.concat();
        if Expression::parse(&text).is_ok() {
            drop(evaluate_on(&text, ORDER));
        }
    }
}

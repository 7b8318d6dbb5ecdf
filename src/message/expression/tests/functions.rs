//! Where jetsink goes beyond the core of CEL.

use super::{Expression, Item, Record, RowExpression, evaluate_on};
use crate::envelope::builder::envelope;

const BODY: &str = r#"{"whole":21,"half":21.5,"odd":9007199254740993,"note":null,"name":"A\u006en",
    "exact":1234.123456789012345678,"huge":123456789012345678901,"price":119.90,
    "lines":[{"z": 1.50, "ok":true},{"ok":false,"a":null}],"inner":"{\"a\": [1.10]} "}"#;

/// An expectation that begins with `!` is a part of the failure.
fn assert_results(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let found = evaluate_on(text, BODY).map_err(|failure| failure.to_string());
        match expected.strip_prefix('!') {
            Some(part) => assert!(
                found.as_ref().is_err_and(|failure| failure.contains(part)),
                "{text}: {found:?}"
            ),
            None => assert_eq!(found.as_deref(), Ok(*expected), "{text}"),
        }
    }
}

#[test]
fn integers_and_doubles_mix_where_that_is_exact() {
    assert_results(&[
        ("payload.whole * 1.5 + 32", "63.5"),
        ("payload.half - 1 + 2u", "22.5"),
        ("payload.whole * 9 / 5.0", "37.8"),
        ("payload.half * 9 / 5.0", "38.7"),
        ("payload.whole / -2.0", "-10.5"),
        ("double(payload.whole) / 2", "10.5"),
        ("payload.whole * 9 / 5", "37"),
        ("payload.half * 9 / 5", "!write 5.0"),
        ("43 / payload.half", "!write 5.0"),
        ("payload.odd * 1.0", "!cannot hold exactly"),
        ("payload.odd / 2.0", "!cannot hold exactly"),
        ("9223372036854775807 + 0.0", "!cannot hold exactly"),
        ("(payload.odd + 1) * 1.0", "9007199254740994.0"),
        ("payload.half % 2", "!% is not defined for (double, int)"),
        (
            "[math.round(payload.half), math.round(payload.whole)]",
            "[22.0,21.0]",
        ),
        (
            "[math.floor(-1.5), math.ceil(-1.5), math.trunc(-1.5)]",
            "[-2.0,-1.0,-1.0]",
        ),
        (
            "[math.abs(-2), math.abs(-2.5), math.sign(-3), math.sqrt(9)]",
            "[2,2.5,-1,3.0]",
        ),
        ("math.round(payload.odd)", "!cannot hold exactly"),
        ("[math.least([3, 1.5, 2u]), math.greatest(1, 2)]", "[1.5,2]"),
        ("math.least([])", "!the list is empty"),
    ]);
}

#[test]
fn a_value_that_is_passed_on_keeps_its_spelling() {
    assert_results(&[
        ("{'a': payload.exact}", r#"{"a":1234.123456789012345678}"#),
        ("has(payload.price) ? payload.price : 0", "119.90"),
        (
            "[payload.huge, payload.name]",
            r#"[123456789012345678901,"A\u006en"]"#,
        ),
        (
            "payload.lines.filter(line, line.ok)",
            r#"[{"z": 1.50, "ok":true}]"#,
        ),
        ("(payload.lines + [1])[0].z", "1.50"),
        ("math.greatest(payload.price, 0)", "119.90"),
        ("json.decode(payload.inner).a[0]", "1.10"),
        ("json.encode([payload.price])", r#""[119.90]""#),
        ("payload.huge != null", "true"),
        ("string(payload.exact)", r#""1234.123456789012345678""#),
        ("string(payload.huge)", r#""123456789012345678901""#),
        ("string(payload.price)", r#""119.9""#),
    ]);
}

#[test]
fn a_default_replaces_a_missing_or_null_value_and_hides_no_other_failure() {
    assert_results(&[
        (
            "coalesce(payload.nothing, payload.note, payload.price, 0)",
            "119.90",
        ),
        (
            "coalesce(payload.note.a[3].b, headers['X'], priority, tokens[9], 0)",
            "0",
        ),
        (
            "payload.lines.map(line, coalesce(line.a.b, line.z, -1))",
            "[1.50,-1]",
        ),
        ("coalesce(json.decode(payload.inner).b, false)", "false"),
        ("coalesce(regex.extract('a', 'b'), 'none')", r#""none""#),
        ("coalesce(payload.nothing, null)", "null"),
        ("coalesce(payload.whole, 1 / 0)", "21"),
        (
            "coalesce(payload.note, payload.nothing)",
            "!no payload.nothing",
        ),
        ("coalesce(payload.nothing + 1, 0)", "!no payload.nothing"),
        ("coalesce(int(payload.name), 0)", "!not a whole number"),
        ("payload.?nothing.deeper.orValue(1)", "1"),
        ("payload.?note.orValue(1)", "null"),
        ("payload.?nothing.or(payload.?whole).value()", "21"),
        (
            "{?'a': payload.?nothing, ?'b': payload.?whole}",
            r#"{"b":21}"#,
        ),
        (
            "[?payload.?nothing, ?optional.of(1), optional.none()]",
            "[1,null]",
        ),
        ("payload.?nothing", "absent"),
    ]);
    let of_text = evaluate_on("coalesce(payload.a, 0)", "text");
    assert_eq!(of_text, Err(super::Failure::NotJson));
}

#[test]
fn times_are_in_utc_unless_a_zone_is_given() {
    assert_results(&[
        (
            "timestamp('2027-01-01T00:30:00+01:00').getFullYear()",
            "2026",
        ),
        ("timestamp('2026-12-31T18:30:00-05:00').getHours()", "23"),
        ("timestamp('2026-12-31T23:30:00Z').getDate('+01:00')", "1"),
        (
            "timestamp('31.12.9999', '%d.%m.%Y').strftime('%F %T')",
            r#""9999-12-31 00:00:00""#,
        ),
        (
            "timestamp('1969-12-31 23:59:58.25', '%F %T%.f')",
            r#""1969-12-31T23:59:58.250Z""#,
        ),
        (
            "timestamp_millis(-1750).strftime('%T%.3f')",
            r#""23:59:58.250""#,
        ),
        (
            "timestamp('86400', '%s').strftime('%s %z', 'Asia/Tokyo')",
            r#""86400 +0900""#,
        ),
        (
            "timestamp('2026-07-01 12 -0200', '%F %H %z', 'Asia/Tokyo')",
            r#""2026-07-01T14:00:00Z""#,
        ),
        (
            "timestamp('2026-03-29 12:00', '%F %R', 'Europe/Paris')",
            r#""2026-03-29T10:00:00Z""#,
        ),
        (
            "['-00:30', '+05:45', '2:00', ''].map(zone, timestamp(0).strftime('%z', zone))",
            r#"["-0030","+0545","+0200","+0000"]"#,
        ),
        ("timestamp(0).getHours('+24:00')", "!neither a name"),
        // The clocks skip the first time, and repeat the second.
        (
            "timestamp('2026-03-29 02:30', '%F %R', 'Europe/Paris')",
            r#""2026-03-29T01:30:00Z""#,
        ),
        (
            "timestamp('2026-10-25 02:30', '%F %R', 'Europe/Paris')",
            r#""2026-10-25T00:30:00Z""#,
        ),
        ("timestamp('2026-02-30', '%F')", "!timestamp: the"),
        (
            "timestamp('2026-02-03 and more', '%F')",
            "!does not have this format",
        ),
    ]);
}

#[test]
fn a_function_reads_its_whole_argument_or_fails() {
    assert_results(&[
        (
            "[duration('1h 30m'), duration('4.35s'), duration('0')]",
            r#"["5400s","4.35s","0s"]"#,
        ),
        ("duration('1h30')", "!is not like 1h30m"),
        ("duration('2months')", "!is not like 1h30m"),
        ("duration('')", "!is not like 1h30m"),
        ("duration('9999999h')", "!292 years"),
        ("json.decode('{} {}')", "!not strict JSON"),
        ("base64.decode('aGk= x')", "!not standard base64"),
        ("csv.decode('a,b\\nc,d')", "!not one line"),
        ("csv.decode('\"a\"b,c')", "!not one line"),
        ("csv.decode('\"a')", "!not one line"),
        ("csv.decode('a,b,c', ['x', 'y'])", "!more or fewer fields"),
        ("['a', 1].join()", "!not a string"),
    ]);
}

#[test]
fn strings_are_searched_replaced_and_decoded() {
    assert_results(&[
        ("'a-b-c'.replace('-', '_', 1)", r#""a_b-c""#),
        ("['x', payload.name].join(', ').reverse()", r#""nnA ,x""#),
        ("regex.extract('a-b', '-(.)')", r#""b""#),
        ("regex.extractAll('a1 b22', '[0-9]+')", r#"["1","22"]"#),
        (
            r"regex.replace('ab ab', '(a)(b)', r'\2\1\\$1', 1)",
            r#""ba\\$1 ab""#,
        ),
        (r"regex.replace('ab', 'a', r'\1')", "!names no group"),
        (
            "regex.captures('a', '(?<x>a)(?<y>b)?')",
            r#"{"x":"a","y":null}"#,
        ),
        ("regex.captures('b', '(?<x>a)')", "!does not match"),
        (
            r"'ann@example.org'.matches(r'^[\w.+-]{1,64}@[\w.-]+$')",
            "true",
        ),
        (
            "sha256('abc')",
            r#""ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad""#,
        ),
        (
            "[base64.encode('hi'), string(base64.decode('aGk'))]",
            r#"["aGk=","hi"]"#,
        ),
        (
            r#"csv.decode('"a ""b""\n",,c,\r\n')"#,
            r#"["a \"b\"\n","","c",""]"#,
        ),
        ("csv.decode('a,b;c', ';')", r#"["a,b","c"]"#),
        ("csv.decode('a;b', ['x', 'y'], ';')", r#"{"x":"a","y":"b"}"#),
        (
            "json.flatten({'a': {'b': {'c': 1}, 'd': {}}}, '_')",
            r#"{"a_b_c":1,"a_d":{}}"#,
        ),
        ("json.flatten({'a': {'b': 1}, 'a.b': 2})", "!a key twice"),
    ]);
}

#[test]
fn the_whole_body_is_text_json_or_bytes() {
    let of = |text, body| evaluate_on(text, body).unwrap();
    assert_eq!(
        of("[payload, json.decode(payload)]", " 1.0 "),
        r#"[" 1.0 ",1.0]"#
    );
    assert_eq!(of("'a' in json.decode(payload)", r#"["a"]"#), "true");
    let binary = Record::new(envelope(1).payload(&b"\xff\0"[..]).build());
    let encoded = Expression::parse("base64.encode(bytes(payload))").unwrap();
    assert_eq!(encoded.json(&binary).unwrap().unwrap(), r#""/wA=""#);
}

#[test]
fn the_expressions_of_a_table_have_the_same_functions_for_each_item() {
    let text = "coalesce(item.z, payload.price)";
    let expression = RowExpression::parse(text).unwrap();
    let record = Record::new(envelope(1).payload(BODY).build());
    let mut evaluation = expression.prepare(&record, &record.json_body());
    for (json, expected) in [
        (r#"{"z":1.50}"#, "1.50"),
        (r#"{"z":null}"#, "119.90"),
        ("7", "119.90"),
    ] {
        let found = evaluation.json(Some(Item { index: 0, json }));
        assert_eq!(found.unwrap().as_deref(), Some(expected));
    }
}

#[test]
fn each_function_has_a_valid_example_and_is_in_the_reference() {
    let reference = std::fs::read_to_string("../../docs/reference/expressions.md").unwrap();
    for (name, example) in crate::expression::functions::examples() {
        assert!(Expression::parse(example).is_ok(), "{example}");
        let mentions = [format!("{name}("), format!("`{name}`")];
        assert!(
            mentions.iter().any(|text| reference.contains(text)),
            "{name}"
        );
    }
}

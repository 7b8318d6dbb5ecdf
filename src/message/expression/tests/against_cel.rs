//! Wherever the interpreter of the crate `cel` has a result, jetsink has the same. The
//! operands leave out where they differ on purpose: times with an offset, and durations with a rest.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cel::objects::Key;
use cel::{Context, Env, Value};
use chrono::SecondsFormat;
use serde_json::json;

use super::{Expression, Record};
use crate::envelope::builder::envelope;
use crate::expression::output::in_seconds;

/// Each is both JSON and a literal of CEL.
const OPERANDS: [&str; 21] = [
    "null",
    "true",
    "false",
    "0",
    "1",
    "2",
    "-7",
    "9223372036854775807",
    "-9223372036854775808",
    "1.0",
    "-2.5",
    "1e19",
    r#""""#,
    r#""a""#,
    r#""äaäa""#,
    r#""1""#,
    r#""-1.5h""#,
    r#""Asia/Kolkata""#,
    "[]",
    r#"[1, "a", [2]]"#,
    r#"{"a": 1, "b": [true]}"#,
];

/// Values that the expression makes, among them those of the types that JSON lacks.
const COMPUTED: [&str; 16] = [
    "null",
    "true",
    "2",
    "-1.5",
    "0u",
    "2u",
    "18446744073709551615u",
    "'a'",
    "'-03:30'",
    "b''",
    "b'a'",
    "timestamp('2024-02-29T23:59:58.5Z')",
    "timestamp(0)",
    "duration('-90m1ms')",
    "[2u]",
    "{2: 'a', true: 1}",
];

/// Each operator, macro and function that both have, with the operands `$a` and `$b`.
const EXPRESSIONS: &[&str] = &[
    "$a + $b",
    "$a - $b",
    "$a * $b",
    "$a / $b",
    "$a % $b",
    "-$a",
    "!$a",
    "$a == $b",
    "$a != $b",
    "$a < $b",
    "$a <= $b",
    "$a > $b",
    "$a >= $b",
    "$a in $b",
    "$a[$b]",
    "$a && $b",
    "$a || $b",
    "$a ? $b : 0",
    "{$a: $b}[$a]",
    "[$a, $b] == [$b, $a]",
    "{'k': $a} == {'k': $b}",
    "has([$a][0].a)",
    "[$a][0].a",
    "int($a)",
    "uint($a)",
    "double($a)",
    "bool($a)",
    "string($a)",
    "bytes($a)",
    "[size($a), $a.size()]",
    "type($a) == type($b)",
    "[bool, bytes, double, int, list, map, null_type, string, uint].map(x, x == type($a))",
    "[$a.contains($b), $a.startsWith($b), $a.endsWith($b)]",
    "[$a.lowerAscii(), $a.upperAscii(), (' ' + $a).trim(), $a.reverse()]",
    "$a.split($b)",
    "$a.split('', $b)",
    "$a.split('a', $b)",
    "$a.substring($b)",
    "'äöü'.substring($a, $b)",
    "$a.charAt($b)",
    "[$a.indexOf($b), $a.lastIndexOf($b)]",
    "['äaäa'.indexOf('ä', $a), 'äaäa'.lastIndexOf('aä', $a)]",
    "$a.replace($b, '-')",
    "[$a, $b].join($b)",
    "[$a, $b].all(x, x > 0)",
    "[$a, $b].exists(x, x > 0)",
    "[$a, $b].exists_one(x, x == 1)",
    "[$a, $b].existsOne(x, x == 1)",
    "[$a, $b].filter(x, x != 1)",
    "[$a, $b].map(x, x != null, [x])",
    "$a.exists(x, x == $b)",
    "timestamp($a)",
    "duration($a)",
    "[timestamp($a)].map(t, [t.getFullYear(), t.getMonth(), t.getDate(), t.getDayOfMonth(), t.getDayOfWeek(), t.getDayOfYear()])",
    "[timestamp($a)].map(t, [t.getFullYear($b), t.getMonth($b), t.getDate($b), t.getDayOfMonth($b), t.getDayOfWeek($b), t.getDayOfYear($b)])",
    "[$a].map(t, [t.getHours(), t.getMinutes(), t.getSeconds(), t.getMilliseconds()])",
    "[timestamp($a)].map(t, [t.getHours($b), t.getMinutes($b), t.getSeconds($b), t.getMilliseconds($b)])",
    "[$a][0][?$b].orValue('none')",
];

fn to_json(value: &Value) -> Option<serde_json::Value> {
    Some(match value {
        Value::Null => json!(null),
        Value::Bool(flag) => json!(flag),
        Value::Int(number) => json!(number),
        Value::UInt(number) => json!(number),
        Value::Float(number) => serde_json::Number::from_f64(*number)?.into(),
        Value::String(text) => json!(text.as_str()),
        Value::List(items) => items
            .iter()
            .map(to_json)
            .collect::<Option<Vec<_>>>()?
            .into(),
        Value::Map(map) => {
            let entries = map.map.iter().map(|(key, value)| {
                let Key::String(name) = key else { return None };
                Some((name.to_string(), to_json(value)?))
            });
            serde_json::Value::Object(entries.collect::<Option<_>>()?)
        }
        Value::Bytes(bytes) => json!(STANDARD.encode(&**bytes)),
        Value::Timestamp(time) => json!(time.to_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true)),
        Value::Duration(duration) => json!(in_seconds(*duration)),
        Value::Function(..) | Value::Opaque(_) | Value::Struct(_) => return None,
    })
}

/// Compares the results for each pair of operands, and returns how many pairs have one.
/// `fields` are the JSON of `payload.a` and `payload.b`, each with the value that `cel` gets.
fn compare(environment: &Arc<Env>, ours: &str, theirs: &str, fields: &[(String, Value)]) -> usize {
    let root = Context::with_env(Arc::clone(environment));
    let program = environment.compile(theirs).unwrap();
    let expression = Expression::parse(ours).unwrap();
    let operands = if theirs.contains("second") {
        fields
    } else {
        &fields[..1]
    };
    let mut compared = 0;
    for (first, first_value) in fields {
        for (second, second_value) in operands {
            // `cel` appends the keys of a map to a list, in any order.
            if theirs == "first + second" && matches!(second_value, Value::Map(_)) {
                continue;
            }
            let mut context = root.new_inner_scope();
            context.add_variable_from_value("first", first_value.clone());
            context.add_variable_from_value("second", second_value.clone());
            let Some(expected) = program.execute(&context).ok().as_ref().and_then(to_json) else {
                continue;
            };
            let body = format!(r#"{{"a":{first},"b":{second}}}"#);
            let record = Record::new(envelope(1).payload(body).build());
            let found = expression
                .json(&record)
                .map(|json| serde_json::from_str(&json.unwrap()).ok());
            assert_eq!(
                found,
                Ok(Some(expected)),
                "{theirs} with {first_value:?} and {second_value:?}"
            );
            compared += 1;
        }
    }
    compared
}

#[test]
fn operators_and_functions_agree_with_the_interpreter_of_cel() {
    // Without optimisation, `cel` needs more stack than a test has.
    let thread = std::thread::Builder::new().stack_size(16 << 20);
    thread.spawn(compare_all).unwrap().join().unwrap();
}

fn compare_all() {
    let mut environment = Env::stdlib();
    environment.add_extension(cel::extensions::strings).unwrap();
    let environment = Arc::new(environment);
    let root = Context::with_env(Arc::clone(&environment));
    let value_of = |text: &str| environment.compile(text).unwrap().execute(&root).unwrap();
    let written = OPERANDS.map(|text| (text.to_owned(), value_of(text)));
    // The message chooses a computed value by its index, so that each expression is parsed once.
    let computed = COMPUTED.iter().enumerate();
    let computed: Vec<_> = computed
        .map(|(index, text)| (index.to_string(), value_of(text)))
        .collect();
    let choice = format!("[{}]", COMPUTED.join(","));
    for template in EXPRESSIONS {
        let with = |first: &str, second: &str| template.replace("$a", first).replace("$b", second);
        let theirs = with("first", "second");
        let of_written = with("payload.a", "payload.b");
        let of_computed = with(
            &format!("{choice}[payload.a]"),
            &format!("{choice}[payload.b]"),
        );
        let compared = compare(&environment, &of_written, &theirs, &written)
            + compare(&environment, &of_computed, &theirs, &computed);
        assert!(compared > 0, "{template}");
    }
}

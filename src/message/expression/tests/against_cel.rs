//! Wherever the interpreter of the crate `cel` has a result, jetsink has the same.

use std::sync::Arc;

use cel::objects::Key;
use cel::{Context, Env, Value};
use serde_json::json;

use super::{Expression, Record, envelope};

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
    r#""12""#,
    r#""-1.5h""#,
    r#""Asia/Kolkata""#,
    "[]",
    r#"[1, "a", [2]]"#,
    r#"{"a": 1, "b": [true]}"#,
];

const EXPRESSIONS: [&str; 49] = [
    "A + B",
    "A - B",
    "A * B",
    "A / B",
    "A % B",
    "-A",
    "!A",
    "A == B",
    "A != B",
    "A < B",
    "A <= B",
    "A > B",
    "A >= B",
    "A in B",
    "A[B]",
    "A && B",
    "A || B",
    "A ? B : 0",
    "{A: B}[A]",
    "[A, B] == [B, A]",
    "{'k': A} == {'k': B}",
    "has([A][0].a)",
    "uint(A) - uint(B)",
    "uint(A) < B",
    "int(A)",
    "double(A)",
    "bool(A)",
    "string(A)",
    "size(A)",
    "size(bytes(A) + bytes(B))",
    "type(A) == type(B)",
    "A.contains(B)",
    "A.split(B)",
    "A.split('', B)",
    "A.split('a', B)",
    "A.substring(B)",
    "'äöü'.substring(A, B)",
    "A.charAt(B)",
    "[A.indexOf(B), A.lastIndexOf(B)]",
    "['äaäa'.indexOf('ä', A), 'äaäa'.lastIndexOf('aä', A)]",
    "A.replace(B, '-')",
    "[A, B].all(x, x > 0)",
    "[A, B].exists(x, x > 0)",
    "[A, B].exists_one(x, x == 1)",
    "[A, B].map(x, x != null, [x])",
    "string(timestamp(A) + duration(B))",
    "[timestamp(A).getHours(B), timestamp(A).getDayOfYear(B), timestamp(A).getMinutes(B)]",
    "[duration(A).getMinutes(), string(duration(A))]",
    "[A][0][?B].orValue('none')",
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
        Value::Bytes(_)
        | Value::Timestamp(_)
        | Value::Duration(_)
        | Value::Function(..)
        | Value::Opaque(_)
        | Value::Struct(_) => return None,
    })
}

/// Replaces the operands `A` and `B`.
fn with_operands(template: &str, first: &str, second: &str) -> String {
    let marked = template.replace("charAt", "char@t");
    let text = marked.replace('A', first).replace('B', second);
    text.replace("char@t", "charAt")
}

#[test]
fn operators_and_functions_agree_with_the_interpreter_of_cel() {
    let mut environment = Env::stdlib();
    environment.add_extension(cel::extensions::strings).unwrap();
    let environment = Arc::new(environment);
    let root = Context::with_env(Arc::clone(&environment));
    let operands = OPERANDS.map(|text| {
        let value = environment.compile(text).unwrap().execute(&root).unwrap();
        (text, value)
    });
    for template in EXPRESSIONS {
        let theirs = environment
            .compile(&with_operands(template, "a", "b"))
            .unwrap();
        let ours = Expression::parse(&with_operands(template, "payload.a", "payload.b")).unwrap();
        let mut compared = 0;
        for (a, a_value) in &operands {
            for (b, b_value) in &operands {
                // `cel` appends the keys of a map to a list, in any order.
                if template == "A + B" && b.starts_with('{') {
                    continue;
                }
                let mut context = root.new_inner_scope();
                context.add_variable_from_value("a", a_value.clone());
                context.add_variable_from_value("b", b_value.clone());
                let Some(expected) = theirs.execute(&context).ok().as_ref().and_then(to_json)
                else {
                    continue;
                };
                let body = format!(r#"{{"a":{a},"b":{b}}}"#);
                let record = Record::new(envelope(1).payload(body).build());
                let found = ours
                    .json(&record)
                    .map(|json| serde_json::from_str(&json.unwrap()).ok());
                assert_eq!(found, Ok(Some(expected)), "{template} with {a} and {b}");
                compared += 1;
            }
        }
        assert!(compared > 0, "{template}");
    }
}

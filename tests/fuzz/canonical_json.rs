//! Bounded JSON documents: no input makes the parser panic. The canonical form is JSON with the same content, and is its own
//! canonical form.

use jetsink_base::json::Object;
use serde_json::Value;

pub(crate) fn check(data: &[u8]) {
    let Ok(object) = Object::parse(data, 8192) else {
        return;
    };
    let canonical = object.canonical();
    // The canonical form may be longer than the input: that of `1e15` has eighteen characters.
    let again =
        Object::parse(canonical.as_bytes(), usize::MAX).expect("a canonical spelling reads back");
    assert_eq!(again.canonical(), canonical);
    let mut theirs = serde_json::from_slice::<Value>(data).expect("what we read is JSON");
    let mut ours = serde_json::from_str::<Value>(&canonical).expect("what we write is JSON");
    one_zero(&mut theirs);
    one_zero(&mut ours);
    assert_eq!(ours, theirs);
}

/// jetsink reads `-0` as the integer zero, which has no sign. serde_json reads it as a float.
fn one_zero(value: &mut Value) {
    match value {
        Value::Number(number) if number.as_f64() == Some(0.0) => *value = Value::from(0),
        Value::Array(items) => items.iter_mut().for_each(one_zero),
        Value::Object(fields) => fields.values_mut().for_each(one_zero),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

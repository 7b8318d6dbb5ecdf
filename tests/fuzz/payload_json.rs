//! Strict JSON payloads: the parser never panics and accepts nothing that serde_json refuses. A payload that is written on one
//! line keeps its content.

use jetsink_base::json::{strict, write_on_one_line};
use serde_json::Value;

pub(crate) fn check(payload: &[u8]) {
    let Some(json) = strict(payload) else { return };
    let value = serde_json::from_slice::<Value>(payload).expect("what is strict JSON is JSON");
    let mut line = Vec::new();
    write_on_one_line(json, &mut line);
    assert!(!line.contains(&b'\n') && !line.contains(&b'\r'));
    assert_eq!(serde_json::from_slice::<Value>(&line).ok(), Some(value));
}

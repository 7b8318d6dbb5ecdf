//! What the destination would get, as `explain` and `run --dry-run` show it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::text::lines_for_terminal;
use jetsink_sinks_contract::SinkInput;
use serde_json::{Value, json};

/// The width of the labels.
const INDENT: usize = 16;

/// A line for each part. The further lines of a value are indented, so that none passes for a part.
pub(super) fn text(input: &SinkInput) -> String {
    let mut text = String::new();
    for part in &input.parts {
        let value = part.value.strip_suffix(b"\n").unwrap_or(&part.value);
        let value = lines_for_terminal(value).replace('\n', &format!("\n{:INDENT$}", ""));
        text.push_str(&format!("{:INDENT$}{value}\n", part.name));
    }
    text
}

pub(super) fn json(input: &SinkInput) -> Value {
    let parts = input.parts.iter();
    parts
        .map(|part| match std::str::from_utf8(&part.value) {
            Ok(text) => json!({ "name": part.name, "value": text }),
            Err(_) => json!({ "name": part.name, "value_base64": STANDARD.encode(&part.value) }),
        })
        .collect()
}

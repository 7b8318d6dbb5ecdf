//! The field that makes a payload searchable: each of its values as a text `path=value`.
//!
//! One field of the type `text` takes every payload. The types `flattened` and `flat_object` refuse
//! an array, a number or a long string, and do not find a word within a value.

use jetsink_base::json;

pub(super) const FIELD: &str = "payload_text";
/// The cluster refuses a field whose positions overflow, and each value takes more than 100.
const MAX_VALUES: usize = 100_000;
/// A long path before each item of a long array would multiply the size of the document. So paths
/// get this many bytes and twice the size of the payload, and later values stand without them.
const EXTRA_PATH_BYTES: usize = 4 << 10;
/// The first field of the object that wraps a payload which is not JSON.
const ENVELOPE: &str = "_nats_sinks";
const ENCRYPTED_FIELDS: [&str; 2] = ["_jetsink_sealed", "_nats_sinks_encryption"];

/// Appends the line of a document, with the field if its payload has values. The texts come from
/// the document, so they reveal nothing that a transform or encryption has hidden.
pub(super) fn write_document(line: &[u8], out: &mut Vec<u8>) {
    let document = std::str::from_utf8(line).unwrap_or_default();
    let payload = json::field(document, "payload");
    let (Some(payload), Some(unclosed)) = (payload, line.strip_suffix(b"}\n")) else {
        return out.extend_from_slice(line);
    };
    out.extend_from_slice(unclosed);
    let mut texts = Texts {
        out,
        path: String::new(),
        path_bytes_left: 2 * payload.len() + EXTRA_PATH_BYTES,
        count: 0,
    };
    texts.add(payload);
    if texts.count > 0 {
        out.push(b']');
    }
    out.extend_from_slice(b"}\n");
}

struct Texts<'a> {
    out: &'a mut Vec<u8>,
    path: String,
    path_bytes_left: usize,
    count: usize,
}

impl Texts<'_> {
    /// The depth of the recursion is that of strict JSON.
    fn add(&mut self, value: &str) {
        if self.count == MAX_VALUES || value == "null" {
            return;
        }
        if value.starts_with('{') {
            self.add_object(value);
        } else if let Some(items) = json::items(value) {
            for item in items {
                self.add(item);
            }
        } else {
            self.add_scalar(value);
        }
    }

    fn add_object(&mut self, object: &str) {
        let fields = json::fields(object).unwrap_or_default();
        if let [(first, envelope), (second, content)] = fields.as_slice()
            && first == ENVELOPE
            && second == "payload"
        {
            if json::field(envelope, "payload_encoding") != Some("\"base64\"") {
                self.add(content);
            }
            return;
        }
        let parent_length = self.path.len();
        for (name, value) in &fields {
            let name: &str = name;
            if ENCRYPTED_FIELDS.contains(&name) {
                continue;
            }
            if parent_length > 0 {
                self.path.push('.');
            }
            self.path.push_str(name);
            self.add(value);
            self.path.truncate(parent_length);
        }
    }

    fn add_scalar(&mut self, value: &str) {
        self.out.push(b',');
        if self.count == 0 {
            json::write_string(FIELD, self.out);
            self.out.extend_from_slice(b":[");
        }
        self.count += 1;
        if !self.path.is_empty() && self.path.len() <= self.path_bytes_left {
            self.path_bytes_left -= self.path.len();
            json::write_string(&self.path, self.out);
            // The value goes before the closing quote.
            self.out.pop();
            self.out.push(b'=');
        } else {
            self.out.push(b'"');
        }
        // The content of a JSON string is already escaped.
        let content = value
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'));
        self.out
            .extend_from_slice(content.unwrap_or(value).as_bytes());
        self.out.push(b'"');
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn texts(payload: &str) -> Value {
        let mut out = Vec::new();
        let line = format!("{{\"payload\":{payload},\"n\":1}}\n");
        write_document(line.as_bytes(), &mut out);
        let mut document: Value = serde_json::from_slice(&out).unwrap();
        let texts = document.as_object_mut().unwrap().remove(FIELD);
        assert_eq!(document, serde_json::from_str::<Value>(&line).unwrap());
        texts.unwrap_or_default()
    }

    #[test]
    fn each_value_stands_behind_its_path() {
        let payload = r#"{"a": {"b\"": [ 1.10 , "\u00fc\"", {"c": true}]}, "d": null, "": "e"}"#;
        let expected = json!(["a.b\"=1.10", "a.b\"=ü\"", "a.b\".c=true", "e"]);
        assert_eq!(texts(payload), expected);
        assert_eq!(texts("17"), json!(["17"]));
        assert_eq!(texts("[ ]"), Value::Null);
    }

    #[test]
    fn only_readable_envelopes_have_texts() {
        let envelope = |encoding| {
            format!(r#"{{"_nats_sinks":{{"payload_encoding":"{encoding}"}},"payload":"a b"}}"#)
        };
        assert_eq!(texts(&envelope("utf-8")), json!(["a b"]));
        assert_eq!(texts(&envelope("base64")), Value::Null);
        assert_eq!(texts(r#"{"_jetsink_sealed":{"data":"a"}}"#), Value::Null);
    }

    #[test]
    fn a_long_path_does_not_multiply_the_size() {
        let payload = json!({ "k".repeat(5000): vec![1; 5000] }).to_string();
        let texts = texts(&payload);
        assert_eq!(texts.as_array().unwrap().len(), 5000);
        assert!(texts.to_string().len() < 5 * payload.len());
    }
}

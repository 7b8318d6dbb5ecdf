//! Translates the section `encryption`. nats-sinks has defaults that its rules inherit, and a
//! switch for all other subjects; jetsink has only rules.

use serde_json::{Map, Value, json};

use super::protections::{encrypts, is_off, is_on};
use crate::base::subject::SubjectPattern;

type Table = Map<String, Value>;

/// The keys that a rule inherits.
const INHERITED: [&str; 6] = [
    "algorithm",
    "key_id",
    "key_b64",
    "key_b64_env",
    "nonce_size_bytes",
    "tag_length",
];

/// The rules of `[encryption]`, and a line for each thing that is not among them.
#[derive(Default)]
pub(super) struct Rules {
    pub(super) tables: Vec<Value>,
    pub(super) left_out: Vec<String>,
    /// The subject of each rule, and whether it encrypts.
    subjects: Vec<(SubjectPattern, bool)>,
}

impl Rules {
    pub(super) fn translate(theirs: &Table) -> Self {
        let mut rules = Self::default();
        let Some(section) = theirs.get("encryption").filter(|_| encrypts(theirs)) else {
            return rules;
        };
        let listed = section.get("rules").and_then(Value::as_array);
        for (index, rule) in listed.into_iter().flatten().enumerate() {
            rules.add(section, Some((index, rule)));
        }
        if is_on(section, "enabled") || !section.is_object() {
            rules.add(section, None);
        }
        rules.name_unknown_keys("encryption", section, "rules");
        rules
    }

    /// Whether every subject of the pattern is encrypted.
    pub(super) fn cover(&self, pattern: &SubjectPattern) -> bool {
        self.subjects
            .iter()
            .take_while(|(subject, encrypts)| *encrypts || !subject.overlaps(pattern))
            .any(|(subject, _)| subject.covers(pattern))
    }

    /// Without `rule`, adds the rule for all other subjects.
    fn add(&mut self, section: &Value, rule: Option<(usize, &Value)>) {
        let (path, table, subject) = match rule {
            Some((index, rule)) => {
                let path = format!("encryption.rules[{index}]");
                self.name_unknown_keys(&path, rule, "subject");
                (path, rule, rule.get("subject").cloned().unwrap_or_default())
            }
            None => ("encryption".to_owned(), section, json!(">")),
        };
        let is_exemption = is_off(table, "enabled");
        if let Some(Ok(pattern)) = subject.as_str().map(SubjectPattern::parse) {
            // nats-sinks never reaches such a rule, and jetsink refuses it.
            if self
                .subjects
                .iter()
                .any(|(wider, _)| wider.covers(&pattern))
            {
                return;
            }
            self.subjects.push((pattern, !is_exemption));
        }
        if is_exemption {
            self.tables
                .push(json!({ "subject": subject, "enabled": false }));
            return;
        }
        let written = |table: &Value, key| table.get(key).filter(|value| !value.is_null()).cloned();
        let inherited = |key| written(table, key).or_else(|| written(section, key));
        let usual = [
            ("algorithm", json!("aes-256-gcm")),
            ("nonce_size_bytes", json!(12)),
            ("tag_length", json!(16)),
        ];
        for (key, usual) in usual {
            if inherited(key).is_some_and(|value| value != usual) {
                self.left_out.push(format!(
                    "{path}.{key}: jetsink writes {usual}; each envelope names it, so readers need no change"
                ));
            }
        }
        let (source_key, source) = match (inherited("key_b64"), inherited("key_b64_env")) {
            (None, Some(variable)) => ("key_env", variable),
            (Some(_), _) | (None, None) => {
                let suffix = rule.filter(|(_, rule)| written(rule, "key_b64").is_some());
                let suffix = suffix.map(|(index, _)| format!("-{index}"));
                let file = format!("/run/secrets/encryption-key{}", suffix.unwrap_or_default());
                self.left_out.push(format!(
                    "{path}.key_b64: write the secret into the file {file}"
                ));
                ("key_file", file.into())
            }
        };
        self.tables.push(json!({
            "subject": subject,
            "format": "nats-sinks",
            "key_id": inherited("key_id").unwrap_or_else(|| json!("default")),
            source_key: source,
        }));
    }

    fn name_unknown_keys(&mut self, path: &str, table: &Value, also_known: &str) {
        for key in table.as_object().into_iter().flat_map(Table::keys) {
            if !INHERITED.contains(&key.as_str()) && key != "enabled" && key != also_known {
                self.left_out.push(format!(
                    "{path}.{key}: nats-sinks 0.4.3 does not have this key"
                ));
            }
        }
    }
}

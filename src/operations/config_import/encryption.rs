//! Translates the section `encryption`. nats-sinks has defaults that its rules inherit, and a
//! switch for all other subjects; jetsink has only rules. In both, the first matching rule wins.

use jetsink_base::subject::SubjectPattern;
use serde_json::{Value, json};

use super::JsonTable;
use super::protections::{encrypts, is_off, is_on};

/// The keys that a rule inherits.
const INHERITED: [&str; 6] = [
    "algorithm",
    "key_id",
    "key_b64",
    "key_b64_env",
    "nonce_size_bytes",
    "tag_length",
];

/// jetsink's encryption rules for a nats-sinks configuration.
#[derive(Default)]
pub(super) struct TranslatedEncryption {
    /// The entries of `encryption.rules`.
    pub(super) tables: Vec<Value>,
    /// A message to the user for each key that could not be translated.
    pub(super) left_out: Vec<String>,
    /// The subject of each rule, and whether it encrypts.
    subjects: Vec<(SubjectPattern, bool)>,
}

impl TranslatedEncryption {
    /// Translates the section `encryption` of `theirs`, the whole nats-sinks configuration.
    pub(super) fn translate(theirs: &JsonTable) -> Self {
        let mut rules = Self::default();
        if !encrypts(theirs) {
            return rules;
        }
        let Some(section) = theirs.get("encryption") else {
            return rules;
        };
        let listed = section.get("rules").and_then(Value::as_array);
        for (index, rule) in listed.into_iter().flatten().enumerate() {
            rules.add(section, Some((index, rule)));
        }
        // A malformed section, such as `"encryption": true`, must not lead to plain text.
        let is_malformed = !section.is_object();
        if is_on(section, "enabled") || is_malformed {
            rules.add(section, None);
        }
        rules.report_unknown_keys("encryption", section, "rules");
        rules
    }

    /// Whether one rule encrypts all subjects of the pattern, and no earlier rule exempts any.
    pub(super) fn encrypts_all_of(&self, pattern: &SubjectPattern) -> bool {
        for (subject, encrypts) in &self.subjects {
            if !*encrypts && subject.overlaps(pattern) {
                return false;
            }
            if subject.covers(pattern) {
                return true;
            }
        }
        false
    }

    /// Translates one rule, given with its index, using the defaults in `section`. If `rule` is
    /// `None`, it adds a catch-all rule from those defaults.
    fn add(&mut self, section: &Value, rule: Option<(usize, &Value)>) {
        let (path, table, subject) = match rule {
            Some((index, rule)) => {
                let path = format!("encryption.rules[{index}]");
                self.report_unknown_keys(&path, rule, "subject");
                (path, rule, rule.get("subject").cloned().unwrap_or_default())
            }
            None => ("encryption".to_owned(), section, json!(">")),
        };
        let is_exemption = is_off(table, "enabled");
        if let Some(Ok(pattern)) = subject.as_str().map(SubjectPattern::parse) {
            // nats-sinks never reaches a rule that an earlier rule covers, and jetsink refuses it.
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
        let fixed_values = [
            ("algorithm", json!("aes-256-gcm")),
            ("nonce_size_bytes", json!(12)),
            ("tag_length", json!(16)),
        ];
        for (key, fixed) in fixed_values {
            if inherited(key).is_some_and(|value| value != fixed) {
                self.left_out.push(format!(
                    "{path}.{key}: jetsink writes {fixed}; each envelope names it, so readers need no change"
                ));
            }
        }
        let (source_key, source) = match (inherited("key_b64"), inherited("key_b64_env")) {
            (None, Some(variable)) => ("key_env", variable),
            (Some(_), _) | (None, None) => {
                // Rules that inherit the section's key share one file.
                let file = match rule {
                    Some((index, rule)) if written(rule, "key_b64").is_some() => {
                        format!("/run/secrets/encryption-key-{index}")
                    }
                    Some(_) | None => "/run/secrets/encryption-key".to_owned(),
                };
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

    fn report_unknown_keys(&mut self, path: &str, table: &Value, also_known: &str) {
        for key in table.as_object().into_iter().flat_map(JsonTable::keys) {
            if !INHERITED.contains(&key.as_str()) && key != "enabled" && key != also_known {
                self.left_out.push(format!(
                    "{path}.{key}: nats-sinks 0.4.3 does not have this key"
                ));
            }
        }
    }
}

//! Writes the settings of the consumer that a remedy advises, so that the user can paste them.

use std::path::Path;

use jetsink_base::text::shell_word;
use serde_json::{Value, json};

use super::environment::variable_of;

/// A setting that a remedy advises.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerSetting {
    Durable(String),
    /// The stream sequence at which a new durable starts. `None`: the user must find it out.
    Start(Option<u64>),
    /// The whole list of `consumer.accept`.
    Accept(Vec<String>),
}

/// How the user has written the pipeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Flags,
    Variables,
    /// TOML with a line `[consumer]`, or with an inline table.
    Section,
    /// TOML with keys such as `consumer.stream`.
    DottedKeys,
    Yaml,
    Json,
}

impl ConsumerSetting {
    pub fn as_flag(&self) -> String {
        match self {
            Self::Durable(name) => format!("--durable {}", shell_word(name)),
            Self::Start(sequence) => format!("--from-sequence {}", sequence_text(*sequence)),
            Self::Accept(entries) => {
                format!("--set consumer.accept={}", shell_word(&list_text(entries)))
            }
        }
    }

    /// Each key with its value. TOML, YAML and JSON spell these values alike.
    fn pairs(&self) -> Vec<(&'static str, String)> {
        match self {
            Self::Durable(name) => vec![("durable", json!(name).to_string())],
            Self::Start(sequence) => vec![
                ("deliver_policy", json!("start_sequence").to_string()),
                ("start_sequence", sequence_text(*sequence)),
            ],
            Self::Accept(entries) => {
                let entries = entries.iter().map(|entry| json!(entry).to_string());
                vec![(
                    "accept",
                    format!("[{}]", Vec::from_iter(entries).join(", ")),
                )]
            }
        }
    }
}

impl Syntax {
    pub(super) fn of_file(file: &Path) -> Self {
        match file.extension().and_then(|extension| extension.to_str()) {
            Some("yaml" | "yml") => Self::Yaml,
            Some("json") => Self::Json,
            Some(_) | None => Self::of_toml(&std::fs::read_to_string(file).unwrap_or_default()),
        }
    }

    fn of_toml(text: &str) -> Self {
        let mut lines = text.lines().map(str::trim_start);
        if lines.any(|line| line.starts_with("consumer.")) {
            Self::DottedKeys
        } else {
            Self::Section
        }
    }

    pub(super) fn write(self, settings: &[ConsumerSetting]) -> String {
        let lines = |line: fn(&str, &str) -> String| {
            let pairs = settings.iter().flat_map(ConsumerSetting::pairs);
            Vec::from_iter(pairs.map(|(key, value)| line(key, &value)))
        };
        let in_section = |lines: Vec<String>| lines.join("\n  ") + "  # in the section consumer";
        match self {
            Self::Flags => Vec::from_iter(settings.iter().map(ConsumerSetting::as_flag)).join(" "),
            Self::Variables => lines(assignment).join(" "),
            Self::Section => in_section(lines(|key, value| format!("{key} = {value}"))),
            Self::DottedKeys => {
                lines(|key, value| format!("consumer.{key} = {value}")).join("\n  ")
            }
            Self::Yaml => in_section(lines(|key, value| format!("{key}: {value}"))),
            Self::Json => lines(|key, value| format!("\"{key}\": {value},")).join(" "),
        }
    }
}

fn assignment(key: &str, value: &str) -> String {
    let variable = variable_of(&format!("consumer.{key}"));
    format!("{variable}={}", shell_word(value.trim_matches('"')))
}

fn sequence_text(sequence: Option<u64>) -> String {
    sequence.map_or_else(|| "N".to_owned(), |sequence| sequence.to_string())
}

/// A list as a flag takes it.
fn list_text(entries: &[String]) -> String {
    if entries.iter().any(|entry| entry.contains(',')) {
        return Value::from(entries).to_string();
    }
    entries.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Environment, parse};

    const DOTTED: &str =
        "nats.servers = ['a:1']\nsink.type = 'stdout'\nconsumer.stream = 'S'\nHERE";
    const SECTION: &str =
        "nats.servers = ['a:1']\nsink.type = 'stdout'\n[consumer]\nHERE\nstream = 'S'";
    const YAML: &str =
        "nats: {servers: ['a:1']}\nsink: {type: stdout}\nconsumer:\n  stream: S\n  HERE";
    const JSON: &str = r#"{"nats": {"servers": ["a:1"]}, "sink": {"type": "stdout"}, "consumer": {HERE "stream": "S"}}"#;

    #[test]
    fn advised_settings_are_valid_in_each_kind_of_file() {
        let entries = vec!["mask_lost:payload.a".to_owned(), "x:f(a,\"b\")".to_owned()];
        let settings = [
            ConsumerSetting::Durable("d".to_owned()),
            ConsumerSetting::Start(Some(7)),
            ConsumerSetting::Accept(entries.clone()),
        ];
        for (name, text, syntax) in [
            ("a.toml", DOTTED, Syntax::of_toml(DOTTED)),
            ("a.toml", SECTION, Syntax::of_toml(SECTION)),
            ("a.yaml", YAML, Syntax::of_file(Path::new("a.yaml"))),
            ("a.json", JSON, Syntax::of_file(Path::new("a.json"))),
        ] {
            let text = text.replace("HERE", &syntax.write(&settings));
            let mode = Environment::with([("JETSINK_CONSUMER__MODE", "create_if_missing")]);
            let consumer = parse(&text, Path::new(name), &mode)
                .expect(&text)
                .settings
                .consumer;
            assert_eq!(
                (consumer.durable.as_str(), consumer.start_sequence),
                ("d", Some(7))
            );
            assert_eq!(consumer.accept, entries, "{text}");
        }
    }

    #[test]
    fn an_entry_with_a_comma_stays_one_entry_in_a_flag() {
        let flag = |entry: &str| ConsumerSetting::Accept(vec![entry.to_owned(); 2]).as_flag();
        assert_eq!(flag("a:b"), "--set consumer.accept=a:b,a:b");
        assert_eq!(flag("a,b"), r#"--set consumer.accept='["a,b","a,b"]'"#);
    }
}

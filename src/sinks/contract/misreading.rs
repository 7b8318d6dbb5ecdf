//! Settings of a sink that cannot mean what was typed, and the values from which a sink makes its keys.

use jetsink_message::record::{FieldPath, Template};

/// A text that the sink would take literally. It quotes nothing, since the text can have a secret.
#[derive(Debug)]
pub struct Misreading {
    pub seen: String,
    pub remedy: String,
    pub corrects: Corrected,
}

impl Misreading {
    /// For the subject, topic or key in the setting with this whole path.
    pub fn of_template(setting: &str, template: &Template, corrects: Corrected) -> Option<Self> {
        template.has_literal_path().then(|| Self {
            seen: format!(
                "{setting} has double braces around a field, so no value would be filled in"
            ),
            remedy: "write single braces, as in {subject}".to_owned(),
            corrects,
        })
    }
}

/// What a correction changes of the things that a durable records.
#[derive(Debug, PartialEq, Eq)]
pub enum Corrected {
    Address,
    /// The command, which then has this program.
    Program(&'static str),
    /// One of the [decisive settings](super::SinkFacts::decisive_settings).
    Setting(String),
}

/// A value of the message that says which record the message replaces, or where it goes.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyValue {
    /// The whole path of the setting that reads the value.
    pub setting: String,
    /// As a mask would name it.
    pub path: String,
}

impl KeyValue {
    /// The values at these paths, which the setting with this whole path reads.
    pub fn all<'a>(setting: &str, paths: impl IntoIterator<Item = &'a FieldPath>) -> Vec<Self> {
        let value = |path: &FieldPath| Self {
            setting: setting.to_owned(),
            path: path.to_string(),
        };
        paths.into_iter().map(value).collect()
    }
}

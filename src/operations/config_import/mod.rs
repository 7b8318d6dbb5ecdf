//! `jetsink config import`: translates the JSON configuration of nats-sinks, another program that
//! stores JetStream messages, into a TOML file for jetsink or a directory of pipelines.

mod database;
mod encryption;
mod fanout;
mod keys;
mod protections;
mod routing;
#[cfg(test)]
mod tests;
mod translate;

use std::path::Path;

use jetsink_base::json;
use jetsink_config::{self as config, ConfigError, Environment};
use serde_json::{Map, Value, json};

pub use self::fanout::{DirectoryImportError, ImportedDirectory};
use self::translate::{Translation, translate};

/// A configuration, or one of its sections.
type JsonTable = Map<String, Value>;

/// The name by which error messages refer to the translated file, which has no path.
pub const FILE_NAME: &str = "the printed configuration";

const FILE_HEADING: &str = "\
# From a configuration of nats-sinks. What was off there is off here: [size_policy] can have limits that no message reaches, and a
# header can be called Not-Read. Remove these lines to switch the checks on.

";

/// The order in which the sections are printed.
const SECTIONS: [&str; 13] = [
    "nats",
    "consumer",
    "delivery",
    "dead_letter",
    "message_metadata",
    "security_labels",
    "message_authenticity",
    "size_policy",
    "pre_sink_policy",
    "transform",
    "encryption",
    "sink",
    "logging",
];

/// Why a text is not a configuration of nats-sinks.
#[derive(Debug, thiserror::Error)]
pub enum ImportParseError {
    #[error("not valid JSON: {0}")]
    NotJson(String),
    #[error("it is not a JSON object")]
    NotAnObject,
}

/// A configuration of nats-sinks.
#[derive(Debug)]
pub struct NatsSinksConfig {
    /// The parsed JSON file.
    theirs: JsonTable,
    /// A warning for each environment variable that turns a feature of nats-sinks on or off.
    switches: Vec<String>,
}

/// A translated configuration.
#[derive(Debug)]
pub struct TranslatedFile {
    /// The configuration as TOML.
    pub text: String,
    /// A message to the user for each key that could not be translated.
    pub left_out: Vec<String>,
    pub has_sink: bool,
}

impl NatsSinksConfig {
    /// Parses the JSON. `variables` are the names of the environment variables that are set.
    pub fn parse(
        text: &str,
        variables: impl Iterator<Item = String>,
    ) -> Result<Self, ImportParseError> {
        // Refuse duplicate keys, as nats-sinks does: the ignored value could be a security setting.
        let text = json::strict(text.as_bytes())
            .ok_or_else(|| ImportParseError::NotJson(json::why_not_strict(text.as_bytes())))?;
        Ok(Self {
            theirs: serde_json::from_str(text).map_err(|_| ImportParseError::NotAnObject)?,
            switches: protections::switches_among(variables),
        })
    }

    /// Translates the configuration into the text of one file.
    pub fn into_file(self) -> Result<TranslatedFile, toml::ser::Error> {
        let Translation {
            settings,
            mut left_out,
        } = translate(&self.theirs);
        left_out.extend(self.switches);
        Ok(TranslatedFile {
            text: format!("{FILE_HEADING}{}", sections_as_toml(&settings)?),
            left_out,
            has_sink: settings.contains_key("sink"),
        })
    }

    /// Translates the sink `fanout`, and writes a pipeline for each named sink into a new
    /// directory.
    pub fn write_directory(self, out: &Path) -> Result<ImportedDirectory, DirectoryImportError> {
        let mut directory = fanout::import(self.theirs, out)?;
        directory.left_out.extend(self.switches);
        Ok(directory)
    }
}

impl TranslatedFile {
    /// Loads the text as the daemon would. Without a sink, the problems of the default sink are
    /// taken out of the error, since nobody has chosen that sink.
    pub fn check(&self) -> Result<(), ConfigError> {
        let loaded = config::parse(&self.text, Path::new(FILE_NAME), &Environment::default());
        loaded.map(drop).map_err(|mut error| {
            if !self.has_sink
                && let ConfigError::Invalid(problems) = &mut error
            {
                problems.retain(|problem| {
                    let key = problem.key.as_ref();
                    !key.is_some_and(|key| key.starts_with("sink."))
                });
            }
            error
        })
    }
}

fn sections_as_toml(settings: &JsonTable) -> Result<String, toml::ser::Error> {
    let sections = SECTIONS
        .iter()
        .filter_map(|name| Some(json!({ *name: settings.get(*name)? })));
    let texts = sections
        .map(|section| toml::to_string(&section))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(texts.join("\n"))
}

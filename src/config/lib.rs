//! Configuration: loads the file and the environment, finds mistakes, and gives the settings. No effects but reading the file.
//!
//! 1. `document` reads the file, `extends` the files that it extends, and `environment` the
//!    variables and flags, each an `assignment`: values with their places.
//! 2. `inspect` rewrites each value in its usual `spelling` and warns of `suspicious` ones. It reports every unknown key and wrong
//!    value, and removes it.
//! 3. figment adds the defaults of the sink for keys that are not written, and serde reads the sections. `defaults` changes
//!    those that contradict a written value.
//! 4. Each section checks its own values, and `validate` checks values of several sections together. The result is
//!    [`Settings`].
//!
//! The result is either settings or a list of everything that is wrong. Each key is declared once, in the
//! `settings.rs` of the module that uses it: with its type, default and documentation. The table of keys, the JSON Schema and
//! `show-config` are made from that. `directory` loads a directory of such files, and `partitions`
//! makes the settings of each partition.

mod advised;
mod assignment;
mod defaults;
pub mod directory;
mod document;
pub mod draft;
mod dropped;
mod effective;
mod environment;
pub mod export;
mod extends;
mod inspect;
mod json_schema;
mod keys;
mod location;
mod mirrors;
mod nearest;
mod overrides;
mod partitions;
mod problem;
mod quotes;
mod secret_variables;
mod settings;
mod spelling;
mod suspicious;
mod validate;
mod variables;
mod watcher;
mod written;

#[cfg(test)]
mod tests;

use std::path::Path;

use figment::Figment;
use figment::providers::Serialized;
use jetsink_base::input::Input;
use jetsink_base::secret::Secret;
use jetsink_delivery::BacklogStrategy;
use jetsink_jetstream::connection::ConnectionSettings;
use serde_json::{Value, json};

pub use advised::ConsumerSetting;
pub use assignment::Assignment;
pub use dropped::DroppedRules;
pub use effective::{Effective, Entry, Origin};
pub use environment::Environment;
pub use environment::{other_sources_of_secret, variable_of};
use extends::{Chain, Layers};
pub use json_schema::schema;
pub use location::Location;
pub use nearest::choice as nearest;
pub use nearest::synonyms_of;
pub use overrides::{Override, is_delete_url};
pub use partitions::Partitioned;
pub use problem::{ConfigError, Place, Problem};
use settings::Sections;
pub use settings::Settings;
pub use written::insert;
use written::{Findings, Written};

/// Stands for the name of a file in the problems of a configuration that has none.
const VARIABLES: &str = "the JETSINK_ variables";

/// A configuration that is valid.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The settings of the components.
    pub settings: Settings,
    /// The values in effect and where they come from, without secrets.
    pub effective: Effective,
}

/// Loads the file and the overrides of the environment. The file is TOML, YAML or JSON; `-` is standard input.
///
/// # Errors
/// [`ConfigError::Invalid`] contains everything that is wrong. The other errors say why jetsink
/// cannot read the file.
pub fn load(path: &Path, environment: &Environment) -> Result<Loaded, ConfigError> {
    let (text, name) = read_text(path, environment)?;
    let mut loaded = parse(&text, name, environment)?;
    loaded.effective.piped_text =
        (!Input::argument(path).is_regular_file()).then(|| Secret::new(text));
    loaded.settings.location = Location::new(path, environment);
    loaded.effective.flags.clone_from(&environment.flags);
    Ok(loaded)
}

/// The text of the configuration, and its name in errors.
fn read_text<'a>(
    path: &'a Path,
    environment: &Environment,
) -> Result<(String, &'a Path), ConfigError> {
    if let Some(text) = &environment.without_file {
        return Ok((text.expose().to_owned(), Path::new(VARIABLES)));
    }
    let input = Input::argument(path);
    Ok((document::read(input)?, input.name()))
}

/// The `[nats]` section alone, for a command that needs no pipeline. Its servers can be missing.
pub fn connection(environment: &Environment) -> Result<ConnectionSettings, ConfigError> {
    if !environment.has_variables() {
        return Ok(ConnectionSettings::default());
    }
    let name = Path::new(VARIABLES);
    // Without a file, only a missing key is reported at a file.
    let is_missing_key = |problem: &Problem| matches!(problem.place, Place::File { .. });
    let loaded = check_except(Layers::parse("", name), name, environment, is_missing_key)?;
    Ok(loaded.settings.connection)
}

/// Loads the configuration of `first` again. A pipe cannot be read twice, so its first text is used: the keys and schemas that it
/// names can still have changed.
pub fn reload(
    path: &Path,
    first: &Effective,
    environment: &Environment,
) -> Result<Loaded, ConfigError> {
    let environment = &mut environment.clone();
    environment.flags.clone_from(&first.flags);
    match &first.piped_text {
        Some(text) => parse(text.expose(), Input::argument(path).name(), environment),
        None => load(path, environment),
    }
}

/// What the file of a `running` pipeline hides or encrypts by now, and that pipeline does not. It is for
/// a file that is not valid, so it reads the rules loosely.
pub fn unapplied_protection(running: &Loaded, environment: &Environment) -> Vec<String> {
    let file = running.settings.location.file();
    let Some((file, Ok((text, _)))) = file.map(|file| (file, read_text(file, environment))) else {
        return Vec::new();
    };
    let environment = &mut environment.clone();
    environment.flags.clone_from(&running.effective.flags);
    let mut layers = Layers::parse(&text, file);
    environment.apply(&mut layers.written, keys::table(), &mut layers.findings);
    let in_effect = running.effective.values();
    dropped::protection_beyond(&layers.written.tree, &in_effect)
}

/// Loads a configuration from a text that is not in a file yet. Errors name the text by this path, and its extension says the
/// language. `extends` is relative to its directory.
///
/// # Errors
/// [`ConfigError::Invalid`] contains everything that is wrong.
pub fn parse(text: &str, path: &Path, environment: &Environment) -> Result<Loaded, ConfigError> {
    check(Layers::parse(text, path), path, environment)
}

/// Adds the environment to the values of the files, and checks the result.
fn check(layers: Layers, path: &Path, environment: &Environment) -> Result<Loaded, ConfigError> {
    check_except(layers, path, environment, |_| false)
}

/// `is_tolerated` names the contradictions between valid values that do not count.
fn check_except(
    layers: Layers,
    path: &Path,
    environment: &Environment,
    is_tolerated: fn(&Problem) -> bool,
) -> Result<Loaded, ConfigError> {
    let table = keys::table();
    let (mut written, mut findings) = (layers.written, layers.findings);
    let of_files = findings.warnings.len();
    environment.apply(&mut written, table, &mut findings);
    findings.environment_warnings =
        Vec::from_iter(findings.warnings.iter().skip(of_files).cloned());
    if layers.chain != Chain::Complete {
        // jetsink could not parse a file. More checks would report every required key as missing.
        return Err(invalid(findings));
    }
    inspect::inspect(&mut written, table, path, &mut findings);
    let Some((mut sections, sink_defaults)) = read(&written) else {
        return Err(invalid_as_a_whole(path, findings));
    };
    let fitted = defaults::give_way(&mut sections, &written.places, &mut findings.warnings);
    let effective = Effective::new(&written, &sink_defaults, table, &sections).with_fitted(fitted);
    let instance = environment.instance();
    let earlier_problems = findings.problems.len();
    let settings = validate::validate(sections, path, &written, instance.as_deref(), &mut findings);
    let mut contradictions = findings.problems.split_off(earlier_problems);
    contradictions.retain(|problem| !is_tolerated(problem));
    findings.problems.append(&mut contradictions);
    if !findings.problems.is_empty() {
        return Err(invalid(findings));
    }
    Ok(Loaded {
        effective,
        settings: Settings {
            warnings: findings.warnings,
            environment_warnings: findings.environment_warnings,
            ..settings
        },
    })
}

/// Whether the configuration has a key with this whole path.
pub fn is_key(path: &str) -> bool {
    assignment::Target::find(keys::table(), path).is_some()
}

/// The sections, and the defaults that the chosen sink declares for keys that are not written.
fn read(written: &Written) -> Option<(Sections, Value)> {
    let figment = Figment::from(Serialized::defaults(&written.tree));
    let sink = extract_sections(&figment)?.sink.facts("", "").delivery;
    let with_defaults = |strategy| {
        let defaults = json!({ "delivery": defaults::of_sink(&sink, strategy) });
        let sections = extract_sections(&figment.clone().join(Serialized::defaults(&defaults)))?;
        Some((sections, defaults))
    };
    // The sink's other defaults, such as its order, decide whether its batches can grow.
    let (ordinary, _) = with_defaults(BacklogStrategy::Ordinary)?;
    with_defaults(defaults::backlog_strategy(&ordinary, &sink))
}

/// Goes through JSON, because figment's deserializers would add a megabyte of code to compile.
fn extract_sections(figment: &Figment) -> Option<Sections> {
    serde_json::from_value(figment.extract().ok()?).ok()
}

fn invalid(mut findings: Findings) -> ConfigError {
    findings.problems.sort();
    findings.problems.dedup();
    ConfigError::Invalid(findings.problems)
}

/// jetsink comes here only if `inspect` accepted a value that serde refuses. The error of serde can quote values, so jetsink
/// does not show it.
fn invalid_as_a_whole(path: &Path, mut findings: Findings) -> ConfigError {
    findings.problems.push(Problem {
        place: Place::File {
            path: path.to_path_buf(),
            line: None,
        },
        key: None,
        what: "the values do not fit the keys".into(),
        remedy: "compare the file with config/jetsink.toml and report this as a bug in jetsink"
            .into(),
    });
    invalid(findings)
}

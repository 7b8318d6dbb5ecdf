//! Configurations that jetsink drafts or completes: from the values of flags, or from a file whose
//! table has no columns yet.

use std::path::Path;

use jetsink_base::secret::Secret;
use serde_json::{Value, json};

use super::extends::Layers;
use super::written::Written;
use super::{ConfigError, Environment, Loaded, Place, Problem, check, check_except, keys};

/// The keys of a sink that can be wrong only because it has no columns yet.
const NEED_COLUMNS: [&str; 5] = ["columns", "key", "parent_key", "rows", "sql"];

/// The values of a configuration and of the files that it extends, before variables and flags
/// override them.
pub struct Unchecked<'a> {
    layers: Layers,
    name: &'a Path,
}

/// A configuration that is valid, apart from keys that refer to missing columns.
pub struct Draft<'a> {
    pub loaded: Loaded,
    text: Secret,
    name: &'a Path,
    environment: &'a Environment,
}

impl<'a> Unchecked<'a> {
    /// `name` is as in [`parse`](super::parse).
    pub fn parse(text: &str, name: &'a Path) -> Self {
        let layers = Layers::parse(text, name);
        Self { layers, name }
    }

    /// The `values` count as those of a file with this `name`. A table is sorted, so `order` lists
    /// the paths whose order matters, such as those of columns.
    pub fn of_values(values: &toml::Table, order: &[String], name: &'a Path) -> Self {
        let mut written = Written {
            order: order.iter().cloned().zip(0..).collect(),
            ..Written::default()
        };
        for (section, value) in values {
            let value = json!(value);
            note_places(&mut written, section, &value, name);
            written.tree.insert(section.clone(), value);
        }
        let layers = Layers::new(name, |_| written);
        Self { layers, name }
    }

    pub fn has(&self, path: &str, value: &toml::Value) -> bool {
        let mut names = path.split('.');
        let tree = &self.layers.written.tree;
        let section = names.next().and_then(|section| tree.get(section));
        let found = section.and_then(|section| names.try_fold(section, Value::get));
        found == Some(&json!(value))
    }

    pub fn remove(&mut self, path: &str) {
        self.layers.written.remove_from_file(path);
    }

    pub fn set(&mut self, path: String, value: &toml::Value) {
        let written = &mut self.layers.written;
        written.replace(path, json!(value), without_line(self.name));
    }

    pub fn check(self, environment: &Environment) -> Result<Loaded, ConfigError> {
        check(self.layers, self.name, environment)
    }

    /// As [`check`](Self::check), but keys can refer to missing columns.
    pub fn check_without_columns(self, environment: &Environment) -> Result<Loaded, ConfigError> {
        check_except(self.layers, self.name, environment, needs_columns)
    }
}

impl<'a> Draft<'a> {
    /// As [`load`](super::load).
    pub fn load(path: &'a Path, environment: &'a Environment) -> Result<Self, ConfigError> {
        let (text, name) = super::read_text(path, environment)?;
        Ok(Self {
            loaded: Unchecked::parse(&text, name).check_without_columns(environment)?,
            text: Secret::new(text),
            name,
            environment,
        })
    }

    /// The configuration with this text at its end, if it stays valid and keeps its sink.
    pub fn with_appended(&self, more: &str) -> Option<Loaded> {
        let longer = Unchecked::parse(&format!("{}{more}", self.text.expose()), self.name);
        let longer = longer.check_without_columns(self.environment).ok();
        longer.filter(|longer| longer.settings.sink.name() == self.loaded.settings.sink.name())
    }
}

/// Notes that the `file` has this value, and all values within it.
fn note_places(written: &mut Written, path: &str, value: &Value, file: &Path) {
    let next = written.order.len();
    written.order.entry(path.to_owned()).or_insert(next);
    written.places.insert(path.to_owned(), without_line(file));
    for (name, inner) in value.as_object().into_iter().flatten() {
        note_places(written, &keys::join(path, name), inner, file);
    }
    for (index, member) in value.as_array().into_iter().flatten().enumerate() {
        note_places(written, &format!("{path}[{index}]"), member, file);
    }
}

fn without_line(file: &Path) -> Place {
    Place::File {
        path: file.to_owned(),
        line: None,
    }
}

fn needs_columns(problem: &Problem) -> bool {
    let key = problem.key.as_deref().unwrap_or_default();
    let parts: Vec<_> = key.split('.').collect();
    matches!(parts.as_slice(), ["sink", _, name] if NEED_COLUMNS.contains(name))
}

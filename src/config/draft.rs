//! A configuration whose table has no columns yet, for `jetsink columns`.

use std::path::Path;

use super::extends::Layers;
use super::{ConfigError, Environment, Loaded, Problem, check_except};
use crate::base::secret::Secret;

/// The keys of a sink that can be wrong only because it has no columns yet.
const NEED_COLUMNS: [&str; 5] = ["columns", "key", "parent_key", "rows", "sql"];

/// A configuration that is valid, apart from keys that refer to missing columns.
pub(crate) struct Draft<'a> {
    pub(crate) loaded: Loaded,
    text: Secret,
    name: &'a Path,
    environment: &'a Environment,
}

impl<'a> Draft<'a> {
    /// As [`load`](super::load).
    pub(crate) fn load(path: &'a Path, environment: &'a Environment) -> Result<Self, ConfigError> {
        let (text, name) = super::read_text(path, environment)?;
        Ok(Self {
            loaded: parse(&text, name, environment)?,
            text: Secret::new(text),
            name,
            environment,
        })
    }

    /// The configuration with this text at its end, if it stays valid and keeps its sink.
    pub(crate) fn with_appended(&self, more: &str) -> Option<Loaded> {
        let text = format!("{}{more}", self.text.expose());
        let longer = parse(&text, self.name, self.environment).ok();
        longer.filter(|longer| longer.settings.sink.name() == self.loaded.settings.sink.name())
    }
}

/// As [`parse`](super::parse), but keys can refer to missing columns.
pub(crate) fn parse(
    text: &str,
    name: &Path,
    environment: &Environment,
) -> Result<Loaded, ConfigError> {
    check_except(Layers::parse(text, name), name, environment, needs_columns)
}

fn needs_columns(problem: &Problem) -> bool {
    let key = problem.key.as_deref().unwrap_or_default();
    let parts: Vec<_> = key.split('.').collect();
    matches!(parts.as_slice(), ["sink", _, name] if NEED_COLUMNS.contains(name))
}

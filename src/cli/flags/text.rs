//! Writes a configuration as TOML, and loads it. A problem names the flag that has set its key.

use std::path::Path;
use std::process::ExitCode;

use toml::Value;

use crate::cli::{EXIT_CONFIG, fail};
use crate::config::{self, ConfigError, Environment, Loaded, Place, Problem};

/// Stands for the name of a file in problems and warnings.
const NAME: &str = "the command line";

/// A configuration that is being written.
#[derive(Default)]
pub(in crate::cli) struct Text {
    toml: String,
    section: String,
    /// Each key with its whole path, and the flag or variable that it comes from.
    origins: Vec<(String, &'static str)>,
    /// The environment variables that the keys name.
    variables: Vec<String>,
}

impl Text {
    pub(super) fn comment(&mut self, comment: &str) {
        self.toml.push_str(&format!("# {comment}\n"));
    }

    pub(super) fn section(&mut self, name: &str) {
        self.toml.push_str(&format!("\n[{name}]\n"));
        name.clone_into(&mut self.section);
    }

    pub(super) fn set(&mut self, origin: &'static str, key: &str, value: impl Into<Value>) {
        let value = value.into();
        if let Some(variable) = value.as_str().filter(|_| key.ends_with("_env")) {
            self.comment("The secret is not in this file: set the variable that this key names.");
            self.variables.push(variable.to_owned());
        }
        self.toml.push_str(&format!("{key} = {value}\n"));
        self.origins
            .push((format!("{}.{key}", self.section), origin));
    }

    pub(in crate::cli) fn toml(&self) -> &str {
        &self.toml
    }

    pub(in crate::cli) fn variables(&self) -> &[String] {
        &self.variables
    }

    /// Loads it with the environment of this process.
    ///
    /// # Errors
    /// The problems have been reported.
    pub(in crate::cli) fn load(&self) -> Result<Loaded, ExitCode> {
        let loaded = config::parse(&self.toml, Path::new(NAME), &Environment::of_process());
        loaded.map_err(|error| {
            let ConfigError::Invalid(problems) = &error else {
                return fail(EXIT_CONFIG, &error.to_string());
            };
            let lines: Vec<_> = problems.iter().map(|found| self.describe(found)).collect();
            fail(EXIT_CONFIG, &lines.join("\n"))
        })
    }

    fn describe(&self, problem: &Problem) -> String {
        let (Place::File { .. }, Some(key)) = (&problem.place, &problem.key) else {
            return problem.to_string();
        };
        let without_index = key.split('[').next().unwrap_or(key);
        let origin = self.origins.iter().find(|(path, _)| path == without_index);
        let origin = origin.map_or(NAME, |(_, origin)| origin);
        format!("{origin} ({key}): {}; {}", problem.what, problem.remedy)
    }
}

//! Checks the values of a document as those of a file, with the variables and flags of this process.

use std::path::Path;

use jetsink_config::draft::Unchecked;
use jetsink_config::{Assignment, ConfigError, Loaded, Place, Problem};
use toml::Value;

use super::Document;

/// Stands for the name of a file in problems and warnings.
pub(super) const NAME: &str = "the command line";

impl Document {
    pub fn check(&self) -> Result<Loaded, ConfigError> {
        let unchecked = self.unchecked(None);
        if self.may_lack_columns {
            unchecked.check_without_columns(&self.environment)
        } else {
            unchecked.check(&self.environment)
        }
    }

    /// Checks it with the sections that it inherits from `base`. `None` if that file is missing, or
    /// if the result is not valid.
    pub fn check_extending(&self, base: &Path) -> Option<Loaded> {
        let unchecked = self.unchecked(Some(base.to_str()?));
        unchecked.check(&self.environment).ok()
    }

    /// Whether it can run as it is, without further columns.
    pub fn is_complete(&self) -> bool {
        self.unchecked(None).check(&self.environment).is_ok()
    }

    /// The same sections with the settings of other flags.
    pub fn with_flags(mut self, flags: Vec<Assignment>) -> Self {
        self.environment.flags = flags;
        self
    }

    /// Makes the changes that lead from this document to `other` in a `file`. A section stays as it
    /// is if the file has edited one of the values that would go.
    pub(crate) fn repeat_changes(&self, other: &Self, file: &mut Unchecked<'_>) {
        for section in self.sections.keys() {
            let old = self.values_beyond(other, section);
            if old.is_empty() || !old.iter().all(|(path, value)| file.has(path, value)) {
                continue;
            }
            old.iter().for_each(|(path, _)| file.remove(path));
            for (path, value) in other.values_beyond(self, section) {
                file.set(path, value);
            }
        }
    }

    /// A line for each problem, in the order of the document. It names the flag that has set the key.
    pub fn describe(&self, problems: &[Problem]) -> Vec<String> {
        let paths = self.paths();
        let mut problems = Vec::from_iter(problems);
        problems.sort_by_cached_key(|problem| {
            let is_around =
                |path: &String| key_in_document(problem).is_some_and(|key| key.starts_with(path));
            (&problem.place, paths.iter().rposition(is_around))
        });
        let line = |problem: &Problem| {
            let Some(key) = key_in_document(problem) else {
                return problem.to_string();
            };
            let without_index = key.split('[').next().unwrap_or(key);
            let mut sections = self.sections.values();
            let origin = sections.find_map(|section| section.origin_of(without_index));
            let origin = origin.unwrap_or(NAME);
            format!("{origin} ({key}): {}; {}", problem.what, problem.remedy)
        };
        problems.into_iter().map(line).collect()
    }

    fn unchecked(&self, base: Option<&str>) -> Unchecked<'static> {
        let mut values = self.values();
        values.extend(base.map(|base| ("extends".to_owned(), Value::from(base))));
        Unchecked::of_values(&values, &self.paths(), Path::new(NAME))
    }

    /// The whole paths of the sections and their settings, in their order.
    fn paths(&self) -> Vec<String> {
        let mut paths = Vec::new();
        for section in self.written_sections() {
            paths.extend(Some(section.name.clone()).filter(|name| !name.is_empty()));
            paths.extend(section.settings().map(|setting| section.path_of(setting)));
        }
        paths
    }

    /// The paths and values of a section, without those that `other` has too.
    fn values_beyond<'a>(&'a self, other: &'a Self, name: &str) -> Vec<(String, &'a Value)> {
        let [mut ours, theirs] = [self, other].map(|document| {
            Vec::from_iter(document.sections.get(name).into_iter().flat_map(|section| {
                let settings = section.settings();
                settings.map(|setting| (section.path_of(setting), &setting.value))
            }))
        });
        ours.retain(|value| !theirs.contains(value));
        ours
    }
}

/// The key of a problem, unless a variable or a flag overrides it.
fn key_in_document(problem: &Problem) -> Option<&str> {
    let is_in_document = matches!(problem.place, Place::File { .. });
    problem.key.as_deref().filter(|_| is_in_document)
}

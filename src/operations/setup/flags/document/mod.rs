//! The configuration that flags stand for, as values with their comments. The settings are loaded
//! from the values, and only a file that is saved or shown becomes TOML.
//!
//! | file | what it does |
//! |---|---|
//! | `section` | the entries of one section |
//! | `overrides` | adds what variables and `--set` give, except for secrets |
//! | `proposal` | adds proposed columns or statements |
//! | `check` | gives the settings, or names the flag behind each problem |

mod check;
mod overrides;
mod proposal;
mod section;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use jetsink_config::{Assignment, Environment};
use toml::{Table, Value};

pub use self::overrides::HEADER_FLAG;
use self::section::Section;
use crate::setup::columns::Setting;

pub struct Document {
    /// By name. The opening comment has the empty name.
    sections: BTreeMap<String, Section>,
    /// The variables and flags, which override the sections.
    environment: Environment,
    /// Whether `key` and `rows` can name columns that `jetsink columns` will add.
    pub may_lack_columns: bool,
}

impl Document {
    pub fn new(flags: Vec<Assignment>) -> Self {
        let mut environment = Environment::of_process();
        environment.flags = flags;
        Self {
            sections: BTreeMap::new(),
            environment,
            may_lack_columns: false,
        }
    }

    /// The section of this name. The file shows it once it has an entry.
    pub(crate) fn section(&mut self, name: &str) -> &mut Section {
        let last = self.sections.values().map(|section| section.position).max();
        let section = self.sections.entry(name.to_owned());
        let section = section.or_insert_with(|| Section::new(name));
        if section.is_empty() {
            section.position = last.map_or(0, |last| last + 1);
        }
        section
    }

    /// Removes the sections for which `keeps` is false.
    pub fn retain_sections(&mut self, keeps: impl Fn(&str) -> bool) {
        self.sections.retain(|name, _| keeps(name));
    }

    /// The environment variables from which a file reads its secrets.
    pub fn variables(&self) -> Vec<String> {
        let variables = self.written_sections().flat_map(Section::variables);
        let mut variables: Vec<_> = variables.map(str::to_owned).collect();
        variables.dedup();
        variables
    }

    /// The values that a reader of the saved file would find.
    pub fn values(&self) -> Table {
        let mut root = Table::new();
        for section in self.written_sections() {
            let names = section.name.split_terminator('.');
            let Some(table) = table_at(&mut root, names) else {
                continue;
            };
            for Setting { key, value, .. } in section.settings() {
                if let Some((name, parents)) = key.split_last()
                    && let Some(parent) = table_at(table, parents.iter().map(String::as_str))
                {
                    parent.insert(name.clone(), value.clone());
                }
            }
        }
        root
    }

    /// The text of the file.
    pub fn toml(&self) -> String {
        self.written_sections().map(Section::to_string).collect()
    }

    /// The sections of the file, in its order. The sink is last, so that keys which the user appends
    /// belong to it.
    fn written_sections(&self) -> impl Iterator<Item = &Section> {
        let mut sections = Vec::from_iter(self.sections.values());
        sections.sort_by_key(|section| (section.name.starts_with("sink"), section.position));
        sections.into_iter().filter(|section| !section.is_empty())
    }
}

/// The table below these names, which is added if it is missing.
fn table_at<'a, 'name>(
    root: &'a mut Table,
    mut names: impl Iterator<Item = &'name str>,
) -> Option<&'a mut Table> {
    names.try_fold(root, |table, name| {
        let empty = || Value::Table(Table::new());
        table.entry(name).or_insert_with(empty).as_table_mut()
    })
}

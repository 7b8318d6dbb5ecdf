//! The values that the user has set in the configuration file and the environment, each with its line or variable.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use jetsink_base::value::InvalidValue;
use jetsink_stages::RuleContext;
use serde_json::{Map, Value};

use super::keys::{self, Table};
use super::problem::{Place, Problem};

/// Places by path: of keys, of tables, and of list members (`nats.servers[0]`).
pub(super) type Places = BTreeMap<String, Place>;

/// What the file and the environment set.
#[derive(Default)]
pub(super) struct Written {
    /// The values.
    pub(super) tree: Map<String, Value>,
    /// Where each value is written.
    pub(super) places: Places,
    /// The position of each path among those of the file.
    pub(super) order: BTreeMap<String, usize>,
}

/// The mistakes that were found.
#[derive(Default)]
pub(super) struct Findings {
    /// Everything that is wrong.
    pub(super) problems: Vec<Problem>,
    /// Keys with a wrong value. Later checks skip them.
    pub(super) invalid_keys: BTreeSet<String>,
    /// Texts about values that are allowed, but could be a mistake.
    pub(super) warnings: Vec<String>,
    /// Those of the `warnings` that concern a variable of the process.
    pub(super) environment_warnings: Vec<String>,
    /// Collected on the way, since only then the origin and the form of each value are known.
    pub(super) rule_context: RuleContext,
    pub(super) dropped_rules: Vec<super::DroppedRules>,
}

impl Written {
    /// The name of the chosen sink, as it is written.
    pub(super) fn sink<'name>(&'name self, root: &'name Table) -> &'name str {
        let written = self
            .tree
            .get("sink")
            .and_then(|sink| sink.get("type")?.as_str());
        written.unwrap_or_else(|| keys::default_sink(root))
    }

    /// All paths: those of the file in its order, then those that only the environment sets.
    pub(super) fn paths_in_order(&self) -> Vec<&str> {
        let mut paths: Vec<_> = self.places.keys().map(String::as_str).collect();
        paths.sort_by_key(|path| self.order.get(*path).unwrap_or(&usize::MAX));
        paths
    }

    /// Takes each section that is missing here from `base`, with its places, except `left_out`.
    pub(super) fn inherit(&mut self, base: Self, left_out: &str) {
        let is_inherited = |path: &String| {
            let section = path.split(['.', '[']).next().unwrap_or_default();
            section != left_out && !self.tree.contains_key(section)
        };
        let places = base.places.into_iter();
        self.places
            .extend(places.filter(|(path, _)| is_inherited(path)));
        let first = self.order.values().max().map_or(0, |last| last + 1);
        let order = base.order.into_iter();
        let order = order.filter(|(path, _)| is_inherited(path));
        self.order
            .extend(order.map(|(path, position)| (path, first + position)));
        for (section, values) in base.tree {
            self.tree.entry(section).or_insert(values);
        }
    }

    /// Notes where a path is written. A new path comes last in the order.
    pub(super) fn append_path(&mut self, path: String, place: &Place) {
        let next = self.order.values().max().map_or(0, |last| last + 1);
        self.order.entry(path.clone()).or_insert(next);
        self.places.insert(path, place.clone());
    }

    /// Removes a single value, unless a variable or a flag has set it.
    pub(super) fn remove_from_file(&mut self, path: &str) {
        let is_of_file = matches!(self.places.get(path), Some(Place::File { .. }));
        let Some((parent, name)) = path.rsplit_once('.').filter(|_| is_of_file) else {
            return;
        };
        let table = parent.split('.').try_fold(&mut self.tree, |table, name| {
            table.get_mut(name)?.as_object_mut()
        });
        if let Some(table) = table {
            table.remove(name);
        }
        self.places.remove(path);
        self.order.remove(path);
    }

    /// Sets a value. An earlier value of the same path goes, with the places of its members.
    pub(super) fn replace(&mut self, path: String, value: Value, place: Place) {
        let is_member = |old: &String| {
            old.strip_prefix(&path)
                .is_some_and(|rest| rest.starts_with(['[', '.']))
        };
        self.places.retain(|old, _| !is_member(old));
        self.order.retain(|old, _| !is_member(old));
        insert(&mut self.tree, &path, value);
        self.places.insert(path, place);
    }
}

/// Sets the value at a path. Creates missing tables around it.
pub fn insert(tree: &mut Map<String, Value>, path: &str, value: Value) {
    match path.split_once('.') {
        None => drop(tree.insert(path.to_owned(), value)),
        Some((name, rest)) => {
            if let Value::Object(inner) = tree
                .entry(name)
                .or_insert_with(|| Value::Object(Map::new()))
            {
                insert(inner, rest, value);
            }
        }
    }
}

impl Findings {
    /// Notes a mistake in a key. Later checks skip it.
    pub(super) fn refuse(&mut self, place: Place, key: &str, invalid: InvalidValue) {
        self.invalid_keys.insert(key.to_owned());
        self.note(place, key, invalid);
    }

    /// Notes a mistake. Unlike with [`Self::refuse`], later checks still look at the key.
    pub(super) fn note(
        &mut self,
        place: Place,
        key: &str,
        InvalidValue { what, remedy }: InvalidValue,
    ) {
        self.problems.push(Problem {
            place,
            key: Some(key.to_owned()),
            what,
            remedy,
        });
    }

    /// Whether the key, or a table around it or a key in it, is wrong already.
    pub(super) fn is_invalid(&self, key: &str) -> bool {
        let is_within = |path: &String| {
            path.strip_prefix(key)
                .is_some_and(|rest| rest.starts_with('.'))
        };
        ancestors(key).any(|path| self.invalid_keys.contains(path))
            || self.invalid_keys.iter().any(is_within)
    }
}

/// The place of a path: its own, else that of the nearest table around it, else the file.
pub(super) fn place_of(places: &Places, file: &Path, path: &str) -> Place {
    ancestors(path)
        .find_map(|path| places.get(path).cloned())
        .unwrap_or_else(|| Place::File {
            path: file.to_path_buf(),
            line: None,
        })
}

/// The path itself, then the tables around it, from the inside out.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| {
        path.rfind(['.', '[']).and_then(|end| path.get(..end))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_table_lends_its_place() {
        let file = Path::new("c.toml");
        let at = |line| Place::File {
            path: file.to_path_buf(),
            line: Some(line),
        };
        let places = Places::from([("nats".into(), at(1)), ("nats.servers".into(), at(2))]);
        assert_eq!(place_of(&places, file, "nats.servers[3]"), at(2));
        assert_eq!(place_of(&places, file, "nats.tls.ca_file"), at(1));
        assert_eq!(
            place_of(&places, file, "sink"),
            Place::File {
                path: file.into(),
                line: None
            }
        );
    }
}

//! The settings and comments of one section, in the order of the file.

use std::fmt;

use toml::Value;

use crate::setup::columns::{Setting, dotted_key};

const SECRET_COMMENT: &str =
    "The secret is not in this file: set the variable that this key names.";

pub struct Section {
    /// Such as `consumer`, or `sink.TYPE.columns`.
    pub(super) name: String,
    /// Sections follow each other in the order of their first entries.
    pub(super) position: usize,
    entries: Vec<Entry>,
}

enum Entry {
    Comment(String),
    Setting {
        setting: Setting,
        /// The flag or variable that a problem with the value should name.
        origin: Option<&'static str>,
        /// The variable from which the setting reads a secret.
        variable: Option<String>,
    },
    /// A key whose value can be a secret, so that only this variable may have it.
    LeftOut {
        key: Vec<String>,
        variable: String,
    },
}

impl Section {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            position: 0,
            entries: Vec::new(),
        }
    }

    pub(crate) fn comment(&mut self, comment: &str) {
        self.entries.push(Entry::Comment(comment.to_owned()));
    }

    /// Sets a key to the value that the flag or variable `origin` gives.
    pub(crate) fn set(&mut self, origin: &'static str, key: &str, value: impl Into<Value>) {
        let setting = Setting::new(key, value);
        let variable = setting.value.as_str().filter(|_| key.ends_with("_env"));
        self.put(Entry::Setting {
            variable: variable.map(str::to_owned),
            origin: Some(origin),
            setting,
        });
    }

    /// Adds a setting that names no secret.
    pub(super) fn add(&mut self, setting: Setting) {
        self.put(Entry::Setting {
            setting,
            origin: None,
            variable: None,
        });
    }

    /// Adds a setting, unless a flag or a variable has set its key.
    pub fn add_default(&mut self, setting: Setting) {
        if !self.has(&setting.key.join(".")) {
            self.add(setting);
        }
    }

    pub(super) fn leave_out(&mut self, key: Vec<String>, variable: String) {
        self.put(Entry::LeftOut { key, variable });
    }

    /// Adds an entry at the end, or in place of the same key.
    fn put(&mut self, entry: Entry) {
        let mut entries = self.entries.iter_mut();
        match entries.find(|earlier| earlier.key() == entry.key()) {
            Some(earlier) => *earlier = entry,
            None => self.entries.push(entry),
        }
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.entries.iter().any(|entry| entry.has_key(key))
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.entries.retain(|entry| !entry.has_key(key));
    }

    /// Removes the entries of this map, and returns them with their own names as keys.
    pub(super) fn take_map(&mut self, map: &str) -> Vec<Setting> {
        let mut taken = Vec::new();
        self.entries.retain(|entry| {
            let Some(setting) = entry.setting() else {
                return true;
            };
            match setting.key.as_slice() {
                [first, name] if first == map => {
                    let mut setting = setting.clone();
                    setting.key = vec![name.clone()];
                    taken.push(setting);
                    false
                }
                _ => true,
            }
        });
        taken
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn settings(&self) -> impl Iterator<Item = &Setting> {
        self.entries.iter().filter_map(Entry::setting)
    }

    /// The whole path of one of its settings.
    pub(super) fn path_of(&self, setting: &Setting) -> String {
        format!("{}.{}", self.name, setting.key.join("."))
    }

    /// The flag or variable that has set the key with this whole path.
    pub(super) fn origin_of(&self, path: &str) -> Option<&'static str> {
        self.entries.iter().find_map(|entry| match entry {
            Entry::Setting {
                setting, origin, ..
            } => origin.filter(|_| self.path_of(setting) == path),
            Entry::Comment(_) | Entry::LeftOut { .. } => None,
        })
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().filter_map(|entry| match entry {
            Entry::Comment(_) => None,
            Entry::Setting { variable, .. } => variable.as_deref(),
            Entry::LeftOut { variable, .. } => Some(variable.as_str()),
        })
    }
}

impl Entry {
    fn key(&self) -> Option<&[String]> {
        match self {
            Self::Comment(_) => None,
            Self::Setting { setting, .. } => Some(&setting.key),
            Self::LeftOut { key, .. } => Some(key),
        }
    }

    fn has_key(&self, dotted: &str) -> bool {
        self.key().is_some_and(|key| key.join(".") == dotted)
    }

    const fn setting(&self) -> Option<&Setting> {
        match self {
            Self::Setting { setting, .. } => Some(setting),
            Self::Comment(_) | Self::LeftOut { .. } => None,
        }
    }
}

/// The TOML.
impl fmt::Display for Section {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.name.is_empty() {
            writeln!(formatter, "\n[{}]", self.name)?;
        }
        self.entries.iter().try_for_each(|entry| match entry {
            Entry::Comment(comment) => writeln!(formatter, "# {comment}"),
            Entry::Setting {
                setting,
                variable: Some(_),
                ..
            } => writeln!(formatter, "# {SECRET_COMMENT}\n{setting}"),
            Entry::Setting { setting, .. } => writeln!(formatter, "{setting}"),
            Entry::LeftOut { key, variable } => writeln!(
                formatter,
                "# {} can be a secret: set the variable {variable}.",
                dotted_key(key)
            ),
        })
    }
}

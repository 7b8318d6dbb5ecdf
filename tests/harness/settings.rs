//! The daemon's configuration, as a table that tests change by key path.

use std::path::Path;

use toml::{Table, Value};

/// The content of a configuration file.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    root: Table,
}

impl Settings {
    /// Reads TOML.
    pub fn parse(text: &str) -> Self {
        Self {
            root: text.parse().unwrap(),
        }
    }

    /// Sets one key, named by its path: `delivery.max_attempts`.
    pub fn set(&mut self, path: &str, value: impl Into<Value>) -> &mut Self {
        let (section, key) = path
            .rsplit_once('.')
            .expect("a path names a section and a key");
        let table = section.split('.').fold(&mut self.root, |table, name| {
            table
                .entry(name)
                .or_insert_with(|| Table::new().into())
                .as_table_mut()
                .unwrap()
        });
        table.insert(key.to_owned(), value.into());
        self
    }

    /// Adds the sections of `other`. They replace sections of the same name.
    pub fn merge(&mut self, other: &Self) -> &mut Self {
        self.root.extend(other.root.clone());
        self
    }

    /// Takes out one key or a whole section.
    pub fn unset(&mut self, path: &str) -> &mut Self {
        let mut names = path.split('.').collect::<Vec<_>>();
        let key = names.pop().unwrap();
        let table = names.into_iter().fold(&mut self.root, |table, name| {
            table[name].as_table_mut().unwrap()
        });
        table.remove(key);
        self
    }

    /// Keeps a batch that is not full in memory for this long. A missed heartbeat would end the
    /// batch early, so the pulls become long enough to outlast a stall of four seconds.
    pub fn linger(&mut self, duration: &str) -> &mut Self {
        self.set("delivery.linger", duration)
            .set("consumer.expires", "12s")
    }

    /// Replaces the file sink by the files sink.
    pub fn use_files_sink(&mut self, directory: &Path) -> &mut Self {
        self.unset("sink.file")
            .set("sink.type", "files")
            .set("sink.files.directory", directory.to_str().unwrap())
    }

    /// The text of the file.
    pub fn text(&self) -> String {
        self.root.to_string()
    }
}

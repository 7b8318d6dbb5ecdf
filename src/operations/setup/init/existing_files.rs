//! What the files of a directory read and write, whether they run or not.
//!
//! The files are only parsed. One that is turned off, has a mistake or needs a secret still covers
//! its stream.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use jetsink_base::input::{Input, SMALL_FILE};
use jetsink_base::subject::SubjectPattern;
use jetsink_sinks::shorthand;
use toml::Value;

/// A `*.toml` or `*.off` file.
pub struct ExistingFile {
    /// The name without these endings.
    pub name: String,
    pub path: PathBuf,
    pub is_off: bool,
    document: Value,
}

#[derive(Debug, thiserror::Error)]
pub enum ExistingFilesError {
    #[error("cannot read the directory {}: {}", .0.display(), .1)]
    Directory(PathBuf, std::io::Error),
    #[error("{} cannot be read as TOML, so jetsink cannot tell what it covers; correct or remove it", .0.display())]
    File(PathBuf),
}

/// The files of a directory, which need not exist.
pub fn read(directory: &Path) -> Result<Vec<ExistingFile>, ExistingFilesError> {
    let unreadable = |error| ExistingFilesError::Directory(directory.to_owned(), error);
    let entries = match directory.read_dir() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(unreadable)?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.map_err(unreadable)?.path();
        let file_name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = file_name.trim_end_matches(".off").trim_end_matches(".toml");
        if name == file_name || name.starts_with('.') || !path.is_file() {
            continue;
        }
        // The parser's error would quote the file, which can have a secret.
        let text = Input::File(&path).text(SMALL_FILE).ok();
        let Some(document) = text.and_then(|text| text.parse().ok()) else {
            return Err(ExistingFilesError::File(path));
        };
        files.push(ExistingFile {
            name: name.to_owned(),
            is_off: file_name.ends_with(".off"),
            document: Value::Table(document),
            path,
        });
    }
    Ok(files)
}

/// The tables in which running pipelines store this stream.
pub fn running_parts<'a>(files: &'a [ExistingFile], stream: &str, sink: &str) -> Vec<&'a str> {
    let running = files
        .iter()
        .filter(|file| !file.is_off && file.stream() == Some(stream));
    running.filter_map(|file| file.own_part(sink)).collect()
}

impl ExistingFile {
    fn value(&self, path: &[&str]) -> Option<&Value> {
        path.iter()
            .try_fold(&self.document, |value, key| value.get(*key))
    }

    pub fn text(&self, path: &[&str]) -> Option<&str> {
        self.value(path)?.as_str()
    }

    /// `None` for a shared file.
    pub fn stream(&self) -> Option<&str> {
        self.text(&["consumer", "stream"])
    }

    pub fn has_sink(&self, sink: &str) -> bool {
        self.value(&["sink", sink]).is_some()
    }

    /// Its directory, table or index in a sink of this kind.
    pub fn own_part(&self, sink: &str) -> Option<&str> {
        let keys = shorthand::forms_of(sink).own_part_keys;
        keys.iter().find_map(|key| self.text(&["sink", sink, key]))
    }

    /// Whether it can remove the rows of its table.
    pub fn is_mirror(&self, sink: &str) -> bool {
        ["key", "ledger"]
            .into_iter()
            .all(|key| self.value(&["sink", sink, key]).is_some())
    }

    pub fn is_replica(&self, sink: &str) -> bool {
        self.value(&["sink", sink, "replica"]) == Some(&Value::Boolean(true))
    }

    /// Empty if it reads the whole stream.
    pub fn filters(&self) -> Vec<SubjectPattern> {
        let Some(filters) = self.value(&["consumer", "filter_subjects"]) else {
            return Vec::new();
        };
        let filters = filters
            .as_array()
            .map_or_else(|| std::slice::from_ref(filters), Vec::as_slice);
        filters
            .iter()
            .filter_map(Value::as_str)
            .flat_map(SubjectPattern::parse)
            .collect()
    }
}

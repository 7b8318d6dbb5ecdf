//! A refusal: its exit code, its token, and the proof that it has changed nothing.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use jetsink_harness::shell::Shell;
use serde_json::{Value, json};

const TOKEN_DIGITS: usize = 6;

/// The files of a shell, and the durables of `ORDERS` with their records and positions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// A digest of each file. A directory has none.
    files: BTreeMap<PathBuf, Option<u64>>,
    durables: BTreeMap<String, Value>,
}

impl Snapshot {
    pub(crate) async fn of(shell: &Shell) -> Self {
        let mut files = BTreeMap::new();
        add_files(&shell.path(""), &mut files);
        let list = shell.client.api("CONSUMER.LIST.ORDERS", &json!({})).await;
        let durables = list["consumers"].as_array().into_iter().flatten();
        let durables = durables.map(|info| {
            let delivered = &info["delivered"]["consumer_seq"];
            let settled = &info["ack_floor"]["consumer_seq"];
            let state = json!([info["config"], delivered, settled]);
            (info["name"].to_string(), state)
        });
        Self {
            files,
            durables: durables.collect(),
        }
    }
}

fn add_files(directory: &Path, files: &mut BTreeMap<PathBuf, Option<u64>>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            add_files(&path, files);
            files.insert(path, None);
            continue;
        }
        let content = fs::read(&path).unwrap();
        // Even a reader of a SQLite file creates these.
        let name = path.to_str().unwrap();
        let is_of_reader = name.ends_with("-shm") || (name.ends_with("-wal") && content.is_empty());
        if !is_of_reader {
            let mut hasher = DefaultHasher::new();
            content.hash(&mut hasher);
            files.insert(path, Some(hasher.finish()));
        }
    }
}

/// Runs a line that must exit with 78 and change nothing. Returns its token of this name.
pub(crate) async fn refused(shell: &Shell, line: &str, name: &str) -> String {
    let before = Snapshot::of(shell).await;
    let ran = shell.run(line).await;
    let output = ran.combined();
    assert_eq!(ran.code, Some(78), "{line}: {output}");
    assert_eq!(Snapshot::of(shell).await, before, "{line}: {output}");
    assert!(!ran.text().contains(super::EMAIL), "{line}: {output}");
    token(&output, name)
}

/// The last token of this name in a text.
#[track_caller]
pub(crate) fn token(text: &str, name: &str) -> String {
    let found = find_token(text, name);
    found.unwrap_or_else(|| panic!("no token {name} is in: {text}"))
}

pub(super) fn find_token(text: &str, name: &str) -> Option<String> {
    let prefix = format!("{name}:");
    let rests = text.split(&prefix).skip(1);
    let digests = rests.filter_map(|rest| rest.get(..TOKEN_DIGITS));
    let digests = digests.filter(|digest| digest.chars().all(|digit| digit.is_ascii_hexdigit()));
    digests.last().map(|digest| format!("{prefix}{digest}"))
}

pub(crate) fn accepting(line: &str, token: &str) -> String {
    format!("{line} --set consumer.accept={token}")
}

/// For the commands that take only a file, and so have no `--set`.
pub(crate) fn accepting_by_variable(line: &str, token: &str) -> String {
    format!("JETSINK_CONSUMER__ACCEPT={token} {line}")
}

//! A refusal: its exit code, its remedies, and the proof that it has changed nothing.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use jetsink_base::text::shell_word;
use jetsink_harness::shell::Shell;
use serde_json::{Value, json};

const MAX_WORDS_BEFORE_REMEDY: usize = 60;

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

/// Runs a line that must exit with 78 and change nothing. Returns the entries of this name that it
/// advises, separated by commas.
pub(crate) async fn refused(shell: &Shell, line: &str, name: &str) -> String {
    entry(&refusal(shell, line).await, name)
}

/// As [`refused`], but returns the whole output.
pub(crate) async fn refusal(shell: &Shell, line: &str) -> String {
    let before = Snapshot::of(shell).await;
    let ran = shell.run(line).await;
    let output = ran.combined();
    assert_eq!(ran.code, Some(78), "{line}: {output}");
    assert_eq!(Snapshot::of(shell).await, before, "{line}: {output}");
    assert!(!ran.text().contains(super::EMAIL), "{line}: {output}");
    if let Some((_, stop)) = ran.err.split_once("refuses to go on: ") {
        let (cause, _) = stop.split_once("; ").expect(stop);
        let words = cause.split_whitespace().count();
        assert!(words <= MAX_WORDS_BEFORE_REMEDY, "{words} words: {stop}");
        assert!(ran.err.matches("--durable ").count() <= 1, "{}", ran.err);
    }
    output
}

/// The entries of this name in the last advice that has any.
#[track_caller]
pub(crate) fn entry(text: &str, name: &str) -> String {
    let found = find_entry(text, name);
    found.unwrap_or_else(|| panic!("no entry {name} is in: {text}"))
}

pub(super) fn find_entry(text: &str, name: &str) -> Option<String> {
    let of_flags = text.split("consumer.accept=").skip(1);
    let of_flags = of_flags.filter_map(|rest| rest.split_whitespace().next());
    let of_files = text.split("accept = [").skip(1);
    let of_files = of_files.filter_map(|rest| rest.split(']').next());
    let with_name = of_flags.chain(of_files).map(|list| {
        let entries = list.split([',', ' ', '"', '\'', '\\', ';']);
        let entries = entries.filter(|entry| entry.split(':').next() == Some(name));
        Vec::from_iter(entries).join(",")
    });
    with_name.filter(|entries| !entries.is_empty()).last()
}

pub(crate) fn accepting(line: &str, entries: &str) -> String {
    format!("{line} --set consumer.accept={}", shell_word(entries))
}

/// For the commands that take only a file, and so have no `--set`.
pub(crate) fn accepting_by_variable(line: &str, entries: &str) -> String {
    format!("JETSINK_CONSUMER__ACCEPT={} {line}", shell_word(entries))
}

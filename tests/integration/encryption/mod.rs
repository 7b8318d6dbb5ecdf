//! `[encryption]`, and the commands that decrypt.

mod commands;
mod dead_letters;
mod kills;
mod reload;
pub(crate) mod sinks;

use std::fs;
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jetsink_harness::{CommandOutput, Daemon, Jetsink, Settings};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

pub(crate) const CANARY: &str = "CANARY-CANARY";

/// A folder with the key pairs `a` and `b`, in which commands run.
pub(crate) struct Keys(TempDir);

impl Keys {
    pub(crate) async fn new() -> Self {
        let keys = Self(tempfile::tempdir().unwrap());
        for id in ["a", "b"] {
            let line = format!("keygen --algorithm x25519 --output {id}.key --public {id}.pub");
            keys.run(&line).await.assert_success();
        }
        keys
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    /// A rule for these recipients, as TOML.
    fn rule(&self, subject: &str, ids: &[&str]) -> String {
        let recipients = ids.iter().map(|id| {
            let file = self.path(&format!("{id}.pub"));
            format!("{{ key_id = {id:?}, public_key_file = {file:?} }}")
        });
        let recipients = recipients.collect::<Vec<_>>().join(", ");
        format!("[[encryption.rules]]\nsubject = {subject:?}\nrecipients = [{recipients}]\n")
    }

    /// The settings, with every subject encrypted for these recipients.
    pub(crate) fn encrypting(&self, settings: &Settings, ids: &[&str]) -> Settings {
        let mut settings = settings.clone();
        settings.merge(&Settings::parse(&self.rule(">", ids)));
        settings
    }

    /// Runs jetsink with the words of this line.
    async fn run(&self, line: &str) -> CommandOutput {
        self.run_program(&Jetsink::path(), line).await
    }

    async fn run_program(&self, program: &Path, line: &str) -> CommandOutput {
        let command = Jetsink::program(program).args(line.split(' '));
        command.dir(&self.0).run().await
    }

    pub(crate) async fn decrypt(&self, flags: &str, lines: impl AsRef<[u8]>) -> CommandOutput {
        self.write("input", lines);
        self.run(&format!("decrypt {flags} input")).await
    }
}

pub(crate) fn body(number: u64) -> String {
    format!(r#"{{"n":{number},"secret":"{CANARY}"}}"#)
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// Fails if the bytes have the canary as text, in base64 at any offset, or the hash of a [`body`].
#[track_caller]
pub(crate) fn assert_hidden(place: &str, bytes: impl AsRef<[u8]>) {
    let text = String::from_utf8_lossy(bytes.as_ref());
    let encoded = (0..3).map(|skip| BASE64_STANDARD.encode(&CANARY.as_bytes()[skip..skip + 9]));
    let hashes = (0..10).map(|number| format!("{:x}", Sha256::digest(body(number))));
    for form in encoded.chain(hashes).chain(["CANARY".to_owned()]) {
        assert!(!text.contains(&form), "{place} has {form}: {text}");
    }
}

async fn assert_daemon_hides(daemon: &Daemon) {
    assert_hidden("the log", daemon.log());
    assert_hidden("the metrics", daemon.metrics_text().await.unwrap());
    assert_hidden("the status", daemon.get("/status").await.1);
}

/// All files below a folder, sorted; hidden ones too.
fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// The content of the files below a folder that are neither hidden nor in a hidden folder.
fn visible_content(folder: &Path) -> Vec<u8> {
    let is_visible = |path: &PathBuf| {
        let mut names = path.strip_prefix(folder).unwrap().iter();
        names.all(|name| !name.to_string_lossy().starts_with(['.', '_']))
    };
    let files = files_below(folder).into_iter().filter(is_visible);
    files.flat_map(|path| fs::read(path).unwrap()).collect()
}

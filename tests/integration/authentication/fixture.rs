//! Settings with which a daemon authenticates, and checks of the result: it works, or it reports the error. It never shows a secret.

use std::path::Path;

use jetsink_harness::{Daemon, Rig, Settings, ensure, eventually, oversized, sequences, small};
use toml::Value;

/// Settings and variables of a daemon, and its secrets.
#[derive(Clone, Debug, Default)]
pub(super) struct Way {
    settings: Vec<(&'static str, Value)>,
    environment: Vec<(&'static str, String)>,
    secrets: Vec<String>,
}

impl Way {
    /// Sets one key.
    pub(super) fn set(mut self, key: &'static str, value: impl Into<Value>) -> Self {
        self.settings.push((key, value.into()));
        self
    }

    /// Sets a key to a path.
    pub(super) fn path(self, key: &'static str, path: &Path) -> Self {
        self.set(key, path.to_str().unwrap())
    }

    /// Sets a variable.
    pub(super) fn environment(mut self, name: &'static str, value: &str) -> Self {
        self.environment.push((name, value.to_owned()));
        self
    }

    /// Adds a text that the daemon must never show.
    pub(super) fn secret(mut self, text: &str) -> Self {
        assert!(text.len() > 5, "the secret is too short to be searched for");
        self.secrets.push(text.to_owned());
        self
    }

    /// Starts a daemon on a rig.
    pub(super) fn start(&self, rig: &Rig) -> Daemon {
        let mut settings = rig.settings_for_small();
        if self.settings.iter().any(|(key, _)| *key == "nats.context") {
            settings.unset("nats.servers");
        }
        self.start_with(settings)
    }

    /// Starts a daemon that cannot connect, and so needs no stream.
    pub(super) fn start_at(&self, server: &str, folder: &Path) -> Daemon {
        let mut settings = Settings::parse(
            "[consumer]\nstream = \"SRC\"\ndurable = \"w\"\n[sink]\ntype = \"file\"\n[nats]\nname = \"test\"",
        );
        settings.set("sink.file.directory", folder.join("sink").to_str().unwrap());
        if !self.settings.iter().any(|(key, _)| *key == "nats.context") {
            settings.set("nats.servers", vec![server.to_owned()]);
        }
        self.start_with(settings)
    }

    fn start_with(&self, mut settings: Settings) -> Daemon {
        settings.set("logging.filter", "debug,async_nats=trace");
        for (key, value) in &self.settings {
            settings.set(key, value.clone());
        }
        let environment = self
            .environment
            .iter()
            .map(|(name, value)| (*name, value.as_str()));
        Daemon::start(&settings, &environment.collect::<Vec<_>>())
    }

    /// Checks that a daemon with these settings writes messages and publishes dead letters.
    pub(super) async fn carries(&self, rig: &Rig) {
        let mut daemon = self.start(rig);
        daemon.ready().await;
        assert_messages_flow(rig).await;
        self.hides(&mut daemon).await;
        for letter in rig.client.messages("DLQ").await {
            self.assert_no_secret_in(
                "dead letter",
                &format!("{}{}", letter.headers, letter.json()),
            );
        }
        daemon.stop().await;
    }

    /// Checks that a daemon with these settings reports, in readiness and log, why it cannot connect.
    pub(super) async fn is_refused(&self, server: &str, words: &[&str]) {
        let folder = tempfile::tempdir().unwrap();
        let mut daemon = self.start_at(server, folder.path());
        self.says(&mut daemon, words).await;
        daemon.kill();
    }

    /// Checks that the running daemon reports `disconnected` and all these words.
    pub(super) async fn says(&self, daemon: &mut Daemon, words: &[&str]) {
        eventually("readiness and log say what is wrong", async || {
            let seen = daemon.readiness().await?;
            let log = unquoted(&daemon.log());
            // One line must contain all the words.
            let told = |text: &str| {
                text.lines()
                    .any(|line| words.iter().all(|word| line.contains(word)))
            };
            let fine =
                !seen.ready && seen.body.contains("disconnected") && told(&seen.body) && told(&log);
            ensure(fine, format!("{}\n{}", seen.body, daemon.log()))
        })
        .await;
        self.hides(daemon).await;
    }

    /// Checks that a daemon exits at once with 78, the code for configuration errors, and logs all these words.
    pub(super) async fn does_not_start(&self, server: &str, words: &[&str]) {
        let folder = tempfile::tempdir().unwrap();
        let mut daemon = self.start_at(server, folder.path());
        let code = daemon.exit_code().await;
        let log = unquoted(&daemon.log());
        assert_eq!(code, Some(78), "{log}");
        let told = log
            .lines()
            .any(|line| words.iter().all(|word| line.contains(word)));
        assert!(told, "{words:?} in one line of\n{log}");
        self.assert_no_secret_in("log", &log);
    }

    async fn hides(&self, daemon: &mut Daemon) {
        self.assert_no_secret_in("log", &daemon.log());
        self.assert_no_secret_in("metrics", &daemon.metrics_text().await.unwrap());
        self.assert_no_secret_in("health", &daemon.readiness().await.unwrap().body);
    }

    pub(super) fn assert_no_secret_in(&self, place: &str, text: &str) {
        for secret in &self.secrets {
            assert!(
                !text.contains(secret.as_str()),
                "{place} shows {secret}:\n{text}"
            );
        }
    }
}

/// The log writes a quotation mark within a text with a backslash.
fn unquoted(log: &str) -> String {
    log.replace("\\\"", "\"")
}

/// Publishes messages and checks that the daemon writes the small ones, dead-letters the large one, and settles all of them.
pub(super) async fn assert_messages_flow(rig: &Rig) {
    let good = rig.client.publish_many("src.a", small(3)).await;
    let bad = rig.client.publish_many("src.a", oversized(1)).await;
    rig.drained().await;
    let written = sequences(&rig.sink());
    assert!(
        good.iter().all(|sequence| written.contains(sequence)),
        "{good:?} in {written:?}"
    );
    let letters = rig.dead_letters().await;
    assert!(letters.contains(&bad[0]), "{bad:?} in {letters:?}");
}

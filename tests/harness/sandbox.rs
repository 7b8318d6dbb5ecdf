//! A server on which tests create the problems that `check --connect` must find.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_nats::ConnectOptions;
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::timeout;

use super::{
    ACK_WAIT_NANOS, Client, CommandOutput, DUPLICATE_WINDOW_NANOS, Daemon, Jetsink, Server,
    ServerKind, ServerPlan, Settings, eventually,
};

const LOST_PULL_TIMEOUT: Duration = Duration::from_secs(15);

/// A server, a client that may do everything, and a folder.
#[derive(Debug)]
pub struct Sandbox {
    pub server: Server,
    pub client: Client,
    directory: TempDir,
}

/// The result of `check --connect`.
#[derive(Debug)]
pub struct Checked {
    pub code: Option<i32>,
    findings: Vec<Value>,
}

impl Checked {
    /// Fails the test unless a finding has this code, this level and all these words.
    #[track_caller]
    pub fn says(&self, code: &str, level: &str, words: &[&str]) {
        let fits = |finding: &&Value| {
            let text = format!("{} {}", finding["seen"], finding["remedy"]);
            finding["code"] == code
                && finding["level"] == level
                && words.iter().all(|word| text.contains(word))
        };
        assert!(
            self.findings.iter().any(|finding| fits(&finding)),
            "no {level} {code} with {words:?} in {self:#?}"
        );
    }

    /// How many findings have this code.
    pub fn count(&self, code: &str) -> usize {
        self.findings
            .iter()
            .filter(|finding| finding["code"] == code)
            .count()
    }

    /// Fails the test if a finding has this code.
    #[track_caller]
    pub fn is_silent_about(&self, code: &str) {
        assert!(
            self.findings.iter().all(|finding| finding["code"] != code),
            "{code} in {self:#?}"
        );
    }

    /// Fails the test unless all findings have the level `info` and the exit code is 0.
    #[track_caller]
    pub fn is_healthy(&self) {
        let facts = self
            .findings
            .iter()
            .all(|finding| finding["level"] == "info");
        assert!(facts && self.code == Some(0), "{self:#?}");
    }
}

impl Sandbox {
    pub async fn start(kind: ServerKind) -> Self {
        let server = Server::start(&ServerPlan {
            kind,
            ..ServerPlan::default()
        })
        .await;
        let client = Client::connect(&server, ConnectOptions::new()).await;
        let sandbox = Self::on(server, client);
        sandbox.make_dead_letter_stream().await;
        sandbox
    }

    pub async fn make_dead_letter_stream(&self) {
        let config = json!({ "discard": "new", "duplicate_window": DUPLICATE_WINDOW_NANOS });
        self.stream("DLQ", config).await;
    }

    /// A sandbox on a server that runs already.
    pub fn on(server: Server, client: Client) -> Self {
        Self {
            server,
            client,
            directory: tempfile::tempdir().unwrap(),
        }
    }

    /// Where the file sink writes.
    pub fn sink(&self) -> PathBuf {
        self.directory.path().join("sink")
    }

    /// A folder for whatever else a test needs.
    pub fn folder(&self) -> &Path {
        self.directory.path()
    }

    /// A stream that captures `<name in lower case>.>`, with these fields changed.
    pub async fn stream(&self, name: &str, change: Value) {
        let mut config = json!({ "name": name, "subjects": [format!("{}.>", name.to_lowercase())],
                                 "retention": "limits", "storage": "file" });
        config
            .as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        self.client.create_stream(&config).await;
    }

    /// A healthy durable of the daemon, with these fields changed.
    pub async fn durable(&self, stream: &str, name: &str, change: Value) {
        let mut config = json!({ "durable_name": name, "ack_policy": "explicit", "deliver_policy": "all",
                                 "ack_wait": ACK_WAIT_NANOS, "max_deliver": -1 });
        config
            .as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        self.client.create_consumer(stream, &config).await;
    }

    /// The daemon's settings for durable `w` of a stream.
    pub fn settings(&self, stream: &str) -> Settings {
        let mut settings = Settings::default();
        settings
            .set("nats.servers", vec![self.server.url()])
            .set("consumer.stream", stream)
            .set("consumer.durable", "w")
            .set("consumer.expires", "1s")
            .set("delivery.batch_size", 10)
            .set("delivery.batch_bytes", "1MiB")
            .set("dead_letter.subject", "dlq.w")
            .set("sink.type", "file")
            .set("sink.file.directory", self.sink().display().to_string());
        settings
    }

    /// Runs `jetsink` with a configuration file.
    pub async fn run(&self, settings: &Settings, words: &[&str]) -> CommandOutput {
        let file = tempfile::Builder::new()
            .suffix(".toml")
            .tempfile_in(self.directory.path())
            .unwrap();
        fs::write(file.path(), settings.text()).unwrap();
        Jetsink::new().args(words).config(file.path()).run().await
    }

    /// Runs `jetsink check --connect`.
    pub async fn check(&self, settings: &Settings) -> Checked {
        let ran = self
            .run(settings, &["check", "--connect", "--format", "json"])
            .await;
        let answer: Value = serde_json::from_slice(&ran.out).unwrap_or_else(|_| panic!("{ran:?}"));
        Checked {
            code: ran.code,
            findings: answer["findings"].as_array().unwrap().clone(),
        }
    }

    /// The check and the daemon agree: the check reports this, and the daemon reports the same and exits, or becomes
    /// ready.
    pub async fn both_say(&self, settings: &Settings, code: &str, level: &str, words: &[&str]) {
        let checked = self.check(settings).await;
        checked.says(code, level, words);
        let is_refused = level == "refusal";
        assert_eq!(checked.code == Some(78), is_refused, "{checked:#?}");
        // The daemon gets a new directory, since a directory belongs to one pipeline and a test may check several.
        let sink = tempfile::tempdir_in(self.folder()).unwrap();
        let mut settings = settings.clone();
        settings.set("sink.file.directory", sink.path().display().to_string());
        let mut daemon = Daemon::start(&settings, &[]);
        if is_refused {
            assert_eq!(daemon.exit_code().await, Some(78), "{}", daemon.log());
        } else {
            daemon.ready().await;
        }
        let log = daemon.log();
        assert!(
            words.iter().all(|word| log.contains(word)),
            "{words:?} in {log}"
        );
        if !is_refused {
            daemon.stop().await;
        }
    }

    /// Pulls one message after the other until none is left, and answers each with `settlement`. Returns the number of messages.
    pub async fn pull(
        &self,
        stream: &str,
        durable: &str,
        settlement: Option<&'static str>,
    ) -> usize {
        let core = self.client.core();
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{durable}");
        let info_request = format!("CONSUMER.INFO.{stream}.{durable}");
        let inbox = core.new_inbox();
        let mut responses = core.subscribe(inbox.clone()).await.unwrap();
        let mut count = 0;
        loop {
            // nats-server 2.9 sends no status for a pull that expires just as a redelivery is due.
            let response = eventually("a pull gets a response", async || {
                let request = json!({ "batch": 1, "expires": 200_000_000 }).to_string();
                core.publish_with_reply(subject.clone(), inbox.clone(), request.into())
                    .await
                    .unwrap();
                let response = timeout(LOST_PULL_TIMEOUT, responses.next()).await;
                let response = response.map_err(|elapsed| elapsed.to_string())?.unwrap();
                // On a busy server a pull can expire although a message is available.
                if response.status == Some(async_nats::StatusCode::TIMEOUT)
                    && let Ok(info) = self.client.try_api(&info_request, &Value::Null).await
                {
                    let limit = info["config"]["max_ack_pending"].as_u64();
                    let is_full = limit.is_some() && info["num_ack_pending"].as_u64() >= limit;
                    if info["num_pending"] != 0 && !is_full {
                        return Err(info.to_string());
                    }
                }
                Ok(response)
            })
            .await;
            if response.status.is_some() {
                return count;
            }
            count += 1;
            if let (Some(settlement), Some(reply)) = (settlement, response.reply) {
                core.request(reply, settlement.into()).await.unwrap();
            }
        }
    }
}

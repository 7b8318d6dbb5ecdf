//! The server with the messages, one run of the daemon, and one run of the bare loop.

use std::path::PathBuf;

use async_nats::ConnectOptions;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_harness::{Client, Daemon, Server, ServerKind, ServerPlan, Settings};
use serde_json::{Map, Value, json};
use tempfile::TempDir;
use tokio::time::{Instant, interval};

use crate::bare;
use crate::shared::{Bare, DEADLINE, LOOK_EVERY, StreamSnapshot, Watch, per_second, publish};

const PAYLOAD_BYTES: usize = 512;
/// Unacknowledged messages that the durable allows: more than the daemon has in memory.
const MAX_ACK_PENDING: u64 = 10_000;

/// A server with the messages on it.
#[derive(Debug)]
pub(crate) struct Storm {
    server: Server,
    client: Client,
    messages: u64,
    folder: TempDir,
}

impl Storm {
    pub(crate) async fn prepare(messages: u64) -> Self {
        let plan = ServerPlan {
            kind: ServerKind::New,
            extra: String::new(),
        };
        let server = Server::start(&plan).await;
        let client = Client::connect(&server, ConnectOptions::new()).await;
        for (name, subjects) in [("STORM", "storm.>"), ("DLQ", "dlq.>"), ("BARE", "bare.>")] {
            client
                .create_stream(
                    &json!({ "name": name, "subjects": [subjects], "retention": "limits",
                                        "storage": "file", "num_replicas": 1, "discard": "new" }),
                )
                .await;
        }
        let folder = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let message = |_| ("storm.orders".to_owned(), vec![b'x'; PAYLOAD_BYTES]);
        publish(&client, "STORM", messages, message).await;
        Self {
            server,
            client,
            messages,
            folder,
        }
    }

    async fn stored(&self, stream: &str) -> u64 {
        self.client.stream_info(stream).await["state"]["messages"]
            .as_u64()
            .unwrap()
    }

    /// The daemon dead-letters everything; gives rejections per second.
    pub(crate) async fn let_the_daemon_reject(&self) -> f64 {
        self.client.api("STREAM.PURGE.DLQ", &Value::Null).await;
        // Every run has a durable of its own. Else the dead letters would have the same message ids, and the stream would drop
        // them.
        let durable = self.client.core().new_inbox().replace('.', "-");
        let config = json!({ "durable_name": durable, "ack_policy": "explicit", "deliver_policy": "all",
                             "replay_policy": "instant", "max_ack_pending": MAX_ACK_PENDING });
        self.client.create_consumer("STORM", &config).await;
        let mut daemon = Daemon::start(&self.settings(&durable), &[]);
        let rate = self.watch(&durable, &mut daemon).await;
        daemon.stop().await;
        assert_eq!(
            self.stored("DLQ").await,
            self.messages,
            "every rejection has its dead letter, once"
        );
        self.client
            .api(&format!("CONSUMER.DELETE.STORM.{durable}"), &Value::Null)
            .await;
        rate
    }

    fn settings(&self, durable: &str) -> Settings {
        let mut settings = Settings::default();
        settings
            .set("nats.servers", vec![self.server.url()])
            .set("consumer.stream", "STORM")
            .set("consumer.durable", durable)
            .set("dead_letter.subject", "dlq.storm")
            .set("dead_letter.stream", "DLQ")
            .set("size_policy.max_payload_bytes", "256 B")
            .set("sink.type", "file")
            .set(
                "sink.file.directory",
                self.folder.path().join(durable).to_str().unwrap(),
            );
        settings
    }

    async fn watch(&self, durable: &str, daemon: &mut Daemon) -> f64 {
        let durables = [durable.to_owned()];
        let mut watch = Watch::of(&self.client, "STORM", &durables);
        let mut works = || {
            assert_eq!(
                daemon.ended(),
                None,
                "the daemon works to the end:\n{}",
                daemon.log()
            )
        };
        let begun = |look: &StreamSnapshot| {
            works();
            look.delivered > 0
        };
        let began = watch.until(begun).await;
        let done = |look: &StreamSnapshot| {
            works();
            look.left == 0
        };
        let ended = watch.until(done).await;
        per_second(began.left, ended.at - began.at)
    }

    /// The bare loop publishes as many dead letters of the same bytes; gives publishes per second.
    pub(crate) async fn publish_the_same_letters(&self) -> f64 {
        self.client.api("STREAM.DELETE.BARE", &Value::Null).await;
        self.client
            .create_stream(
                &json!({ "name": "BARE", "subjects": ["bare.>"], "retention": "limits",
                                    "storage": "file", "num_replicas": 1, "discard": "new" }),
            )
            .await;
        let letter = self.write_letter().await;
        let mut child = Bare(bare::spawn(&self.server.url(), &letter, self.messages));
        let mut tick = interval(LOOK_EVERY);
        let deadline = Instant::now() + DEADLINE;
        let mut began = None;
        loop {
            tick.tick().await;
            let stored = self.stored("BARE").await;
            match began {
                None if stored > 0 => began = Some((Instant::now(), self.messages - stored)),
                Some((at, published)) if stored == self.messages => {
                    let rate = per_second(published, at.elapsed());
                    assert!(child.0.wait().unwrap().success(), "the bare loop ends well");
                    return rate;
                }
                None | Some(_) => {}
            }
            assert!(
                Instant::now() < deadline,
                "not done in {DEADLINE:?}: {stored}"
            );
        }
    }

    /// One of the daemon's dead letters, for the bare loop to repeat.
    async fn write_letter(&self) -> PathBuf {
        let last = self.client.stream_info("DLQ").await["state"]["last_seq"]
            .as_u64()
            .unwrap();
        let stored = self.client.message("DLQ", last).await.unwrap();
        let own = |line: &str| {
            let (name, value) = line.split_once(": ")?;
            (!name.starts_with("Nats-Expected") && name != "Nats-Msg-Id")
                .then(|| (name.to_owned(), Value::from(value)))
        };
        let headers: Map<String, Value> = stored.headers.lines().filter_map(own).collect();
        let letter = json!({ "headers": headers, "body": STANDARD.encode(&stored.payload) });
        let path = self.folder.path().join("letter.json");
        std::fs::write(&path, letter.to_string()).unwrap();
        path
    }
}

//! The set-up that most tests share.
//!
//! One server on loopback, JetStream on files, `max_payload` 65536; stream `SRC` (`src.>`, limits), stream `DLQ` (`dlq.>`,
//! limits); durable `w` on `SRC`: explicit ack, ack wait 10 minutes, max deliver 4, no backoff; batches of 10, `max_attempts` 2,
//! `crash_limit` 3 (the default of 10 with [`RigPlan::redelivering`]); a file sink in a temp folder.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use async_nats::ConnectOptions;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    Client, DEADLINE, Daemon, Server, ServerKind, ServerPlan, Settings, ensure, eventually,
    eventually_promptly, jetsink, sequences,
};

/// Longer than any wait of a test. A busy machine therefore causes no redelivery, and a test that
/// relies on one without [`RigPlan::redelivering`] always fails.
pub const ACK_WAIT_NANOS: u64 = 600_000_000_000;
const _: () = assert!(DEADLINE.as_nanos() < ACK_WAIT_NANOS as u128);
/// With a shorter window in the dead-letter stream, the daemon warns at this ack wait.
pub const DUPLICATE_WINDOW_NANOS: u64 = 2 * ACK_WAIT_NANOS + 30_000_000_000;

/// The settings of a rig that a test can change.
#[derive(Clone, Debug)]
pub struct RigPlan {
    pub server: ServerPlan,
    pub source: Value,
    pub dead_letters: Value,
    pub durable: Value,
    /// The user whom the tests themselves sign in as, if the server asks for one.
    pub login: Option<(&'static str, &'static str)>,
}

impl Default for RigPlan {
    fn default() -> Self {
        Self {
            server: ServerPlan::default(),
            source: json!({ "name": "SRC", "subjects": ["src.>"], "retention": "limits", "storage": "file",
                            "num_replicas": 1, "discard": "old" }),
            dead_letters: json!({ "name": "DLQ", "subjects": ["dlq.>"], "retention": "limits", "storage": "file",
                                  "num_replicas": 1, "discard": "new", "duplicate_window": DUPLICATE_WINDOW_NANOS }),
            durable: json!({ "durable_name": "w", "ack_policy": "explicit", "deliver_policy": "all",
                             "replay_policy": "instant", "ack_wait": ACK_WAIT_NANOS, "max_deliver": 4 }),
            login: None,
        }
    }
}

impl RigPlan {
    /// The default plan, but the durable never gives up on a message.
    pub fn unlimited_deliveries() -> Self {
        Self::default().durable("max_deliver", -1)
    }

    /// For a test that needs redeliveries, as after a kill: the ack wait is two seconds. On a busy
    /// machine any message can then come again, so the test must not count deliveries.
    pub fn redelivering() -> Self {
        Self::unlimited_deliveries().durable("ack_wait", 2_000_000_000_u64)
    }

    /// The same on the new or the old server.
    pub const fn on(mut self, kind: ServerKind) -> Self {
        self.server.kind = kind;
        self
    }

    /// Sets one field of the durable.
    pub fn durable(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.durable[field] = value.into();
        self
    }

    /// Sets one field of the source stream.
    pub fn source(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.source[field] = value.into();
        self
    }

    /// Sets one field of the dead-letter stream.
    pub fn dead_letters(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.dead_letters[field] = value.into();
        self
    }

    /// Adds to the server's configuration.
    pub fn server(mut self, extra: &str) -> Self {
        self.server.extra = format!("{}\n{extra}", self.server.extra);
        self
    }

    /// Starts the server and makes streams and durable.
    pub async fn start(self) -> Rig {
        let options = self
            .login
            .map_or_else(ConnectOptions::new, |(user, password)| {
                ConnectOptions::with_user_and_password(user.into(), password.into())
            });
        self.start_as(options).await
    }

    /// The same, for a server that the tests can reach only with these options.
    pub async fn start_as(self, options: ConnectOptions) -> Rig {
        let server = Server::start(&self.server).await;
        let client = Client::connect(&server, options).await;
        self.make(&client).await;
        Rig {
            is_redelivering: self.durable["ack_wait"] != ACK_WAIT_NANOS
                && self.durable["max_deliver"] == -1,
            ..Rig::on(server, client)
        }
    }

    /// Makes streams and durable.
    pub async fn make(&self, client: &Client) {
        client.create_stream(&self.source).await;
        client.create_stream(&self.dead_letters).await;
        client.create_consumer("SRC", &self.durable).await;
    }
}

/// The running rig.
#[derive(Debug)]
pub struct Rig {
    pub server: Server,
    pub client: Client,
    directory: TempDir,
    /// Whether a busy machine can raise the delivery count of any message, without a limit.
    is_redelivering: bool,
}

impl Rig {
    /// Starts a rig with the default plan.
    pub async fn start() -> Self {
        RigPlan::default().start().await
    }

    /// A rig on a server whose streams and durable are made already.
    pub fn on(server: Server, client: Client) -> Self {
        Self {
            server,
            client,
            directory: tempfile::tempdir().unwrap(),
            is_redelivering: false,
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

    /// The daemon's settings on this rig.
    pub fn settings(&self) -> Settings {
        let mut settings = Settings::parse(
            r#"
            [consumer]
            stream = "SRC"
            durable = "w"
            # A stop waits for the open pulls. tests/stress keeps the default of 5 s.
            expires = "1s"
            [delivery]
            batch_size = 10
            max_attempts = 2
            [dead_letter]
            subject = "dlq.src"
            stream = "DLQ"
            [sink]
            type = "file"
            "#,
        );
        settings
            .set("nats.servers", vec![self.server.url()])
            .set("sink.file.directory", self.sink().to_str().unwrap());
        // Server 2.9 also counts a redelivery to a pull that has ended, so a single expired ack
        // wait can bring a good message to a limit of 3.
        if !self.is_redelivering {
            settings.set("delivery.crash_limit", 3);
        }
        settings
    }

    /// The same, with a size policy that [`oversized`] bodies break and [`small`] ones do not.
    pub fn settings_for_small(&self) -> Settings {
        let mut settings = self.settings();
        settings.set("size_policy.max_payload_bytes", "1 KiB");
        settings
    }

    /// The same with the default limits of the daemon. Each kill of a daemon or a server raises the delivery count of good
    /// messages. Tests that kill often would reach the rig's crash limit of 3.
    pub fn settings_with_usual_limits(&self) -> Settings {
        let mut settings = self.settings();
        settings
            .unset("delivery.max_attempts")
            .unset("delivery.crash_limit");
        settings
    }

    /// A daemon with the rig's own settings.
    pub fn daemon(&self) -> Daemon {
        Daemon::start(&self.settings(), &[])
    }

    /// Publishes the payloads, and lets the durable of these settings reject them for their size.
    pub async fn reject(&self, settings: &Settings, payloads: &[&str]) {
        self.client
            .publish_many(
                "src.a",
                payloads.iter().map(|payload| (*payload).into()).collect(),
            )
            .await;
        let mut settings = settings.clone();
        settings.set("size_policy.max_payload_bytes", 1);
        jetsink(&settings, &["run", "--until-end"])
            .await
            .assert_success();
    }

    /// The stream sequences that stand in dead letters, sorted, repeats included.
    pub async fn dead_letters(&self) -> Vec<u64> {
        let stored = self.client.messages("DLQ").await;
        let own = stored.iter().map(|letter| {
            letter
                .header("Jetsink-Stream-Sequence")
                .unwrap()
                .parse()
                .unwrap()
        });
        let mut sequences = own.collect::<Vec<u64>>();
        sequences.sort_unstable();
        sequences
    }

    /// Publishes good messages until these have their dead letters: only stored messages show that the sink is not to blame.
    /// Returns the sequences of the good ones.
    pub async fn publish_until_dead_letters(&self, subject: &str, bad: &[u64]) -> Vec<u64> {
        let mut good = Vec::new();
        eventually_promptly("the bad messages have their dead letters", async || {
            good.push(self.client.publish(subject, "{\"n\":0}").await);
            let letters = self.dead_letters().await;
            ensure(
                bad.iter().all(|sequence| letters.contains(sequence)),
                format!("{letters:?}"),
            )
        })
        .await;
        good
    }

    /// Waits until a daemon pulls. A ready daemon can still run its first probe, and the end of a probe frees space on a full disk.
    pub async fn has_open_pull(&self) {
        eventually("a pull is open", async || {
            let info = self.client.consumer_info("SRC", "w").await;
            ensure(info["num_waiting"] != 0, info.to_string())
        })
        .await;
    }

    /// Waits until the durable has nothing left: nothing pending, nothing unsettled.
    pub async fn drained(&self) {
        self.settled("SRC", "w").await;
    }

    /// The same for another durable.
    pub async fn settled(&self, stream: &str, durable: &str) {
        self.client.drained(stream, durable).await;
    }

    /// Checks that exactly this many rejected messages are unsettled, also after the daemon has
    /// tried again to publish a dead letter.
    pub async fn keeps_unsettled(&self, daemon: &mut Daemon, rejected: u64) {
        // The daemon acknowledges good messages shortly after they are in the sink.
        eventually("only rejected messages are unsettled", async || {
            let info = self.client.consumer_info("SRC", "w").await;
            ensure(info["num_ack_pending"] == rejected, info.to_string())
        })
        .await;
        daemon
            .counts_again("jetsink_dead_letter_publish_failures_total", &[], 1)
            .await;
        let info = self.client.consumer_info("SRC", "w").await;
        assert_eq!(info["num_ack_pending"], rejected, "{info}");
        assert!(!daemon.readiness().await.unwrap().ready);
    }

    /// Every stored sequence is in the sink or in a dead letter at least once.
    pub async fn all_accounted_for(&self) {
        let state = self.client.stream_info("SRC").await["state"].clone();
        let (first, last) = (
            state["first_seq"].as_u64().unwrap(),
            state["last_seq"].as_u64().unwrap(),
        );
        let found = sequences(&self.sink())
            .into_iter()
            .chain(self.dead_letters().await);
        let found = found.collect::<BTreeSet<_>>();
        let missing = (first..=last)
            .filter(|sequence| !found.contains(sequence))
            .collect::<Vec<_>>();
        assert!(
            missing.is_empty(),
            "neither in the sink nor in a dead letter: {missing:?}"
        );
    }

    /// Waits until the sink holds exactly these sequences, each once.
    pub async fn sink_holds(&self, expected: &[u64]) {
        eventually("the sink holds each expected message once", async || {
            let found = sequences(&self.sink());
            ensure(found == expected, format!("{found:?}"))
        })
        .await;
    }
}

/// Bodies that every policy lets pass.
pub fn small(count: usize) -> Vec<Vec<u8>> {
    (0..count)
        .map(|number| format!("{{\"number\":{number}}}").into_bytes())
        .collect()
}

/// Bodies that break the policy of [`Rig::settings_for_small`].
pub fn oversized(count: usize) -> Vec<Vec<u8>> {
    (0..count)
        .map(|number| {
            format!("{{\"number\":{number},\"pad\":\"{}\"}}", "x".repeat(2000)).into_bytes()
        })
        .collect()
}

/// Runs a test on the newest and on the oldest server that jetsink supports, side by side.
pub async fn on_both(test: impl AsyncFn(ServerKind)) {
    tokio::join!(
        Box::pin(test(ServerKind::New)),
        Box::pin(test(ServerKind::Old))
    );
}

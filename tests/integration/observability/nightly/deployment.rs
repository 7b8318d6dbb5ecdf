//! A directory of ten pipelines, with their streams, their destinations and steady traffic. Each
//! pipeline has the name of its stream.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use async_nats::ConnectOptions;
use jetsink_harness::servers::{Bucket, Postgres};
use jetsink_harness::{
    Client, Daemon, Jetsink, Server, ServerPlan, Settings, ensure, eventually, free_port, pace,
    small,
};
use serde_json::json;
use tempfile::TempDir;
use tokio_util::task::AbortOnDropHandle;

/// These streams have a limit on their messages, and go into files.
pub(super) const CAPPED: [&str; 3] = ["CLICKS", "SCANS", "VIEWS"];
/// These streams have a limit on their age, and go into files.
const EXPIRING: [&str; 2] = ["LOGS", "READINGS"];
/// These streams go into PostgreSQL.
pub(super) const TABLES: [&str; 4] = ["INVOICES", "ORDERS", "PAYMENTS", "REFUNDS"];
/// A key-value bucket with one key. It goes into object storage, where a batch stays open while the
/// key is overwritten.
const KEY_VALUE: &str = "KV_state";

pub(super) const MAX_MESSAGES: usize = 5000;
/// A message outlasts a restart and its ack wait.
const MAX_AGE: Duration = Duration::from_secs(60);
const PUBLISH_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Deployment {
    pub(super) nats: Server,
    pub(super) client: Client,
    pub(super) postgres: Postgres,
    pub(super) bucket: Bucket,
    pub(super) admin_port: u16,
    directory: TempDir,
    _traffic: AbortOnDropHandle<()>,
}

impl Deployment {
    /// Starts everything but the daemon.
    pub(super) async fn start() -> Self {
        let plan = ServerPlan {
            extra: nats_users("first"),
            ..ServerPlan::default()
        };
        let nats = Server::start(&plan).await;
        let login = ConnectOptions::with_user_and_password("app".into(), "app".into());
        let client = Client::connect(&nats, login).await;
        let traffic = tokio::spawn(publish_steadily(client.core().clone()));
        let deployment = Self {
            nats,
            client,
            postgres: Postgres::start().await,
            bucket: Bucket::start().await,
            admin_port: free_port(),
            directory: tempfile::tempdir().unwrap(),
            _traffic: AbortOnDropHandle::new(traffic),
        };
        let role =
            "CREATE ROLE jetsink LOGIN PASSWORD 'first'; GRANT CREATE ON SCHEMA public TO jetsink";
        deployment.postgres.sql(role).await;
        deployment.write_password("nats", "first");
        deployment.write_password("postgres", "first");
        fs::create_dir(deployment.path("pipelines")).unwrap();
        for stream in streams() {
            deployment.create_stream(stream).await;
            deployment.add_pipeline(stream);
        }
        let init = Jetsink::line("dlq init --share-advisories");
        init.config(deployment.path("pipelines"))
            .run()
            .await
            .assert_success();
        deployment
    }

    pub(super) async fn start_daemon(&self) -> Daemon {
        let mut daemon = Daemon::start_folder_on(self.admin_port, &self.path("pipelines"), &[]);
        daemon.ready().await;
        daemon
    }

    pub(super) async fn create_stream(&self, stream: &str) {
        let mut config = json!({ "name": stream, "subjects": [subject(stream)] });
        if CAPPED.contains(&stream) {
            config["max_msgs"] = json!(MAX_MESSAGES);
        } else if EXPIRING.contains(&stream) {
            config["max_age"] = json!(MAX_AGE.as_nanos());
        } else if stream == KEY_VALUE {
            config["subjects"] = json!(["$KV.state.>"]);
            config["max_msgs_per_subject"] = json!(1);
            config["allow_rollup_hdrs"] = json!(true);
            config["discard"] = json!("new");
        }
        self.client.create_stream(&config).await;
    }

    /// Writes the file of a pipeline. Streams without another destination go into object storage.
    pub(super) fn add_pipeline(&self, stream: &str) {
        let path = |name: &str| self.path(name).display().to_string();
        let mut settings = Settings::default();
        settings
            .set("nats.servers", vec![self.nats.url()])
            .set("nats.user", "jetsink")
            .set("nats.password_file", path("nats"))
            .set("consumer.stream", stream)
            .set("consumer.durable", "archive")
            .set("consumer.mode", "create_if_missing")
            .set("consumer.ack_wait", "15s")
            .set("dead_letter.subject", "dlq.all")
            .set("dead_letter.stream", "DLQ");
        if TABLES.contains(&stream) {
            let url = format!(
                "postgres://jetsink@127.0.0.1:{}/postgres",
                self.postgres.port()
            );
            settings
                .set("sink.type", "postgres")
                .set("sink.postgres.url", url)
                .set("sink.postgres.password_file", path("postgres"))
                .set("sink.postgres.table", stream.to_lowercase());
        } else if CAPPED.contains(&stream) || EXPIRING.contains(&stream) {
            settings
                .set("sink.type", "file")
                .set("sink.file.directory", path(stream));
        } else {
            self.bucket.choose(&mut settings);
            settings
                .set("sink.object_store.url", format!("s3://events/{stream}"))
                .unset("delivery.linger");
        }
        fs::write(path(&format!("pipelines/{stream}.toml")), settings.text()).unwrap();
    }

    /// Waits until each stream with a limit removes its oldest messages.
    pub(super) async fn fill_streams(&self) {
        for stream in CAPPED {
            self.client.publish_many(stream, small(MAX_MESSAGES)).await;
        }
        for stream in CAPPED.iter().chain(&EXPIRING) {
            eventually("the stream is at its limit", async || {
                let state = &self.client.stream_info(stream).await["state"];
                ensure(state["first_seq"].as_u64() > Some(1), state.to_string())
            })
            .await;
        }
    }

    pub(super) async fn remove_age_limits(&self) {
        for stream in EXPIRING {
            let config = json!({ "name": stream, "subjects": [subject(stream)] });
            self.client.update_stream(&config).await;
        }
    }

    /// Waits until each pipeline has acknowledged all that its stream has now.
    pub(super) async fn catches_up(&self) {
        for stream in streams() {
            let last = self.client.stream_info(stream).await["state"]["last_seq"].as_u64();
            eventually("the pipeline catches up", async || {
                let info = self.client.consumer_info(stream, "archive").await;
                ensure(
                    info["ack_floor"]["stream_seq"].as_u64() >= last,
                    info.to_string(),
                )
            })
            .await;
        }
    }

    /// Gives jetsink a password for `nats` or `postgres`.
    pub(super) fn write_password(&self, server: &str, password: &str) {
        fs::write(self.path(server), password).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

pub(super) fn streams() -> Vec<&'static str> {
    [&CAPPED[..], &EXPIRING, &TABLES, &[KEY_VALUE]].concat()
}

/// The part of the server's configuration that has this password for jetsink.
pub(super) fn nats_users(password: &str) -> String {
    let users = json!([
        { "user": "app", "password": "app" },
        { "user": "jetsink", "password": password },
    ]);
    format!("authorization {{ users: {users} }}")
}

fn subject(stream: &str) -> &str {
    if stream == KEY_VALUE {
        "$KV.state.door"
    } else {
        stream
    }
}

async fn publish_steadily(client: async_nats::Client) {
    loop {
        for stream in streams() {
            client.publish(subject(stream), "{}".into()).await.unwrap();
        }
        pace(PUBLISH_INTERVAL).await;
    }
}

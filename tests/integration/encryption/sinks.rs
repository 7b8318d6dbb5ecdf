//! Every sink stores envelopes that open, and nothing else has the bodies.

use std::fs;
use std::path::Path;

use jetsink_harness::servers::{Bucket, Clickhouse, Mosquitto, Postgres};
use jetsink_harness::{Daemon, Endpoint, Rig, RigPlan, Settings, Subscriber, tool};
use serde_json::json;

use super::{Keys, assert_daemon_hides, assert_hidden, body, files_below, json, visible_content};

struct Sandbox {
    rig: Rig,
    keys: Keys,
}

impl Sandbox {
    /// Messages 1 and 3 are stored, and 2 is rejected.
    async fn start() -> Self {
        let (rig, keys) = (
            RigPlan::unlimited_deliveries().start().await,
            Keys::new().await,
        );
        for payload in [body(1), body(2).repeat(100), body(3)] {
            rig.client.publish("src.a", payload).await;
        }
        Self { rig, keys }
    }

    fn settings(&self, durable: &str, sink: &str) -> Settings {
        let mut settings = self
            .keys
            .encrypting(&self.rig.settings_for_small(), &["a", "b"]);
        settings
            .merge(&Settings::parse(sink))
            .set("consumer.durable", durable)
            .set("logging.filter", "debug");
        settings
    }

    /// Stores the messages, and searches the daemon's output and temporary folder for the canary.
    async fn store(&self, launcher: &[String], durable: &str, settings: &Settings) {
        let config = json!({ "durable_name": durable, "ack_policy": "explicit" });
        self.rig.client.create_consumer("SRC", &config).await;
        let temporary = tempfile::tempdir().unwrap();
        let environment = [("TMPDIR", temporary.path().to_str().unwrap())];
        let mut daemon = Daemon::start_under(launcher, settings, &environment);
        daemon.ready().await;
        self.rig.settled("SRC", durable).await;
        assert_daemon_hides(&daemon).await;
        assert_files_hide(temporary.path());
        daemon.stop().await;
        let letters = self.rig.client.messages("DLQ").await;
        assert_eq!(
            letters.last().unwrap().header("Jetsink-Consumer"),
            Some(durable)
        );
        for letter in letters {
            assert_hidden(
                "a dead letter",
                [letter.headers.as_bytes(), &letter.payload].concat(),
            );
        }
    }

    async fn run(&self, durable: &str, sink: &str) {
        self.store(&[], durable, &self.settings(durable, sink))
            .await;
    }

    /// Each recipient gets the bodies of the stored messages out of these lines.
    async fn assert_opens(&self, sink: &str, lines: impl AsRef<[u8]> + Send + Sync) {
        assert_hidden(sink, &lines);
        for key in ["a", "b"] {
            let ran = self
                .keys
                .decrypt(&format!("--key {key}.key"), &lines)
                .await
                .assert_success();
            assert_eq!(ran.err, "", "{sink}");
            let bodies = ran.lines().into_iter();
            let bodies = bodies.map(|line| line.get("payload").unwrap_or(&line).clone());
            let mut bodies: Vec<_> = bodies.collect();
            bodies.sort_by_key(|body| body["n"].as_u64());
            assert_eq!(bodies, [json(&body(1)), json(&body(3))], "{sink}");
        }
    }
}

fn assert_files_hide(folder: &Path) {
    for path in files_below(folder) {
        assert_hidden(&path.display().to_string(), fs::read(&path).unwrap());
    }
}

#[tokio::test]
async fn files_sqlite_and_standard_output_have_only_envelopes() {
    let sandbox = Sandbox::start().await;
    for (durable, sink, options) in [
        ("file", "file", ""),
        ("text", "file", "payload_mode = 'text_envelope'"),
        (
            "bytes",
            "file",
            "record = 'payload'\npayload_mode = 'bytes_envelope'",
        ),
        ("files", "files", ""),
    ] {
        let folder = sandbox.rig.folder().join(durable);
        let sink =
            format!("sink.type = {sink:?}\n[sink.{sink}]\ndirectory = {folder:?}\n{options}");
        sandbox.run(durable, &sink).await;
        sandbox
            .assert_opens(durable, visible_content(&folder))
            .await;
    }
    let records = visible_content(&sandbox.rig.folder().join("file"));
    assert!(!String::from_utf8(records).unwrap().contains("transformed"));

    let path = sandbox.rig.folder().join("t.db");
    let sink = format!("sink = {{ type = 'sqlite', sqlite = {{ path = {path:?}, table = 't' }} }}");
    sandbox.run("sqlite", &sink).await;
    let rows =
        "SELECT group_concat(json_object('stream', stream, 'stream_sequence', stream_sequence,
                'timestamp', timestamp, 'payload', payload), char(10)) FROM t";
    let database = rusqlite::Connection::open(&path).unwrap();
    let rows: String = database.query_row(rows, [], |row| row.get(0)).unwrap();
    sandbox.assert_opens("sqlite", rows).await;

    let output = sandbox.rig.folder().join("output");
    let launcher = ["sh", "-c", "exec \"$@\" > \"$0\"", output.to_str().unwrap()];
    let settings = sandbox.settings("stdout", "sink.type = 'stdout'");
    sandbox
        .store(&launcher.map(str::to_owned), "stdout", &settings)
        .await;
    sandbox
        .assert_opens("stdout", fs::read(output).unwrap())
        .await;
    assert_files_hide(sandbox.rig.folder());
}

#[tokio::test]
async fn a_plug_in_gets_only_envelopes() {
    let (sandbox, plugin) = (Sandbox::start().await, crate::sinks::exec::Plugin::new());
    let command = plugin.example();
    let sink = format!("sink = {{ type = 'exec', exec = {{ command = {command:?} }} }}");
    sandbox.run("exec", &sink).await;
    sandbox
        .assert_opens("exec", plugin.records().join("\n"))
        .await;
}

#[tokio::test]
async fn http_nats_and_mqtt_get_only_envelopes() {
    let sandbox = Sandbox::start().await;
    let endpoint = Endpoint::start();
    let url = endpoint.url();
    let sink = format!("sink = {{ type = 'http', http = {{ url = {url:?}, batch = 'none' }} }}");
    sandbox.run("http", &sink).await;
    let requests = endpoint.accepted().into_iter();
    let bodies: Vec<_> = requests.map(|request| request.body.to_vec()).collect();
    sandbox.assert_opens("http", bodies.join(&b'\n')).await;

    let copies = json!({ "name": "COPIES", "subjects": ["copy.>"] });
    sandbox.rig.client.create_stream(&copies).await;
    let sink = "sink = { type = 'nats', nats = { subject = 'copy.{subject}', stream = 'COPIES' } }";
    sandbox.run("nats", sink).await;
    let copies = sandbox.rig.client.messages("COPIES").await.into_iter();
    let bodies: Vec<_> = copies.map(|copy| copy.payload).collect();
    sandbox.assert_opens("nats", bodies.join(&b'\n')).await;

    // A pipeline without rules archives the copies, whose envelopes name their originals.
    let mut archive = sandbox.rig.settings();
    archive.set("consumer.stream", "COPIES");
    let durable = json!({ "durable_name": "w", "ack_policy": "explicit" });
    sandbox.rig.client.create_consumer("COPIES", &durable).await;
    let daemon = Daemon::start(&archive, &[]);
    sandbox.rig.settled("COPIES", "w").await;
    daemon.stop().await;
    sandbox
        .assert_opens("the archive", visible_content(&sandbox.rig.sink()))
        .await;

    let broker = Mosquitto::start("allow_anonymous true").await;
    let subscriber = Subscriber::start(broker.port()).await;
    let url = format!("mqtt://127.0.0.1:{}", broker.port());
    let sink = format!("sink = {{ type = 'mqtt', mqtt = {{ url = {url:?} }} }}");
    sandbox.run("mqtt", &sink).await;
    let heard = subscriber.everything().await.into_iter();
    let bodies: Vec<_> = heard.map(|message| message.body).collect();
    sandbox.assert_opens("mqtt", bodies.join(&b'\n')).await;
}

#[tokio::test]
async fn postgres_has_only_envelopes() {
    let (sandbox, postgres) = (Sandbox::start().await, Postgres::start().await);
    let url = postgres.url();
    let sink =
        format!("sink = {{ type = 'postgres', postgres = {{ url = {url:?}, table = 't' }} }}");
    sandbox.run("postgres", &sink).await;
    let rows = postgres.sql("SELECT row_to_json(t) FROM t").await;
    sandbox.assert_opens("postgres", rows.join("\n")).await;
    assert_hidden("the log of PostgreSQL", postgres.log());
}

#[tokio::test]
async fn mysql_has_only_envelopes() {
    let (sandbox, mysql) = (
        Sandbox::start().await,
        jetsink_harness::servers::Mysql::start().await,
    );
    let url = mysql.url();
    let sink = format!("sink = {{ type = 'mysql', mysql = {{ url = {url:?}, table = 't' }} }}");
    sandbox.run("mysql", &sink).await;
    let columns = "'stream', stream, 'stream_sequence', stream_sequence, 'subject', subject, 'payload', payload";
    let rows = mysql
        .sql(&format!("SELECT JSON_OBJECT({columns}) FROM t"))
        .await;
    sandbox.assert_opens("mysql", rows.join("\n")).await;
    assert_hidden("the log of the server", mysql.log());
}

#[tokio::test]
async fn clickhouse_has_only_envelopes() {
    let (sandbox, clickhouse) = (Sandbox::start().await, Clickhouse::start().await);
    clickhouse.set_password("right");
    let url = format!("http://sink:right@127.0.0.1:{}", clickhouse.port());
    let sink =
        format!("sink = {{ type = 'clickhouse', clickhouse = {{ url = {url:?}, table = 't' }} }}");
    sandbox.run("clickhouse", &sink).await;
    let rows = clickhouse.sql("SELECT * FROM t FORMAT JSONEachRow").await;
    sandbox.assert_opens("clickhouse", rows.join("\n")).await;
}

/// A part of the test that starts OpenSearch.
pub(crate) async fn elasticsearch_has_only_envelopes(api: &crate::sinks::elasticsearch::api::Api) {
    let sandbox = Sandbox::start().await;
    let keys = format!("url = {:?}, index = 'encrypted'", api.url);
    let sink = format!("sink = {{ type = 'elasticsearch', elasticsearch = {{ {keys} }} }}");
    sandbox.run("elasticsearch", &sink).await;
    let documents = api.documents("encrypted").await;
    let lines: Vec<_> = documents.values().map(ToString::to_string).collect();
    sandbox
        .assert_opens("elasticsearch", lines.join("\n"))
        .await;
}

#[tokio::test]
async fn parquet_has_only_envelopes() {
    let (sandbox, bucket) = (Sandbox::start().await, Bucket::start().await);
    let mut settings = sandbox.settings("parquet", "sink.object_store.format = 'parquet'");
    bucket.choose(&mut settings);
    sandbox.store(&[], "parquet", &settings).await;
    let objects = bucket.files().await.join("archive/**/*.parquet");
    let rows = sandbox.keys.path("rows.json");
    let export = format!(
        "COPY (FROM '{}') TO '{rows}' (FORMAT json)",
        objects.display()
    );
    let duckdb = tool("duckdb");
    let status = std::process::Command::new(duckdb)
        .args(["-c", &export])
        .status();
    assert!(status.unwrap().success());
    sandbox
        .assert_opens("parquet", fs::read(rows).unwrap())
        .await;
}

#[tokio::test]
async fn a_delete_in_a_bucket_stays_a_delete() {
    let (rig, keys) = (Rig::start().await, Keys::new().await);
    let bucket = json!({ "name": "KV_b", "subjects": ["$KV.b.>"], "max_msgs_per_subject": 5 });
    rig.client.create_stream(&bucket).await;
    let durable = json!({ "durable_name": "w", "ack_policy": "explicit" });
    rig.client.create_consumer("KV_b", &durable).await;
    let mut delete = async_nats::HeaderMap::new();
    delete.insert("KV-Operation", "DEL");
    rig.client.publish("$KV.b.kept", body(1)).await;
    rig.client.publish("$KV.b.gone", body(2)).await;
    rig.client.publish_with("$KV.b.gone", delete, "").await;
    let path = rig.folder().join("t.db");
    let mut settings = keys.encrypting(&rig.settings(), &["a"]);
    settings.set("consumer.stream", "KV_b").merge(&Settings::parse(&format!(
        "sink = {{ type = 'sqlite', sqlite = {{ path = {path:?}, table = 't', key = ['subject'] }} }}"
    )));

    let daemon = Daemon::start(&settings, &[]);
    rig.settled("KV_b", "w").await;
    daemon.stop().await;

    let database = rusqlite::Connection::open(&path).unwrap();
    let live = "SELECT group_concat(payload, char(10)) FROM t WHERE NOT deleted";
    let live: String = database.query_row(live, [], |row| row.get(0)).unwrap();
    assert_eq!(
        keys.decrypt("--key a.key --raw", live)
            .await
            .assert_success()
            .text(),
        body(1)
    );
    keys.write("jetsink.toml", settings.text());
    fs::remove_file(keys.path("a.pub")).unwrap();
    keys.run("audit").await.assert_success();
}

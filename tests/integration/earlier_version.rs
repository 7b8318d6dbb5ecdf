//! The jetsink of today goes on with what version 0.1.0 wrote: tests/stored/vectors/0.1.0.

use std::fs;
use std::path::{Path, PathBuf};

use async_nats::ConnectOptions;
use jetsink_harness::{
    Client, Daemon, Jetsink, Rig, Server, ServerPlan, Settings, copy_folder, dlq, sequences,
};
use serde_json::json;

fn written(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/stored/vectors/0.1.0")
        .join(name)
}

/// A server with the streams of that time. The durable is new, so the server delivers each message again.
async fn server_that_repeats_all(durable: &str) -> Rig {
    let mut server = Server::start(&ServerPlan::default()).await;
    server.stop().await;
    server.set_back("", written("server"));
    server.restart().await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    client
        .create_consumer(
            "ORDERS",
            &json!({ "durable_name": durable, "ack_policy": "explicit" }),
        )
        .await;
    Rig::on(server, client)
}

/// Runs the pipeline of that time, with its sink at this place, until it has settled each message and a new one.
async fn run(rig: &Rig, durable: &str, place: (&str, &Path)) {
    let configuration = fs::read_to_string(written(&format!("{durable}.toml"))).unwrap();
    let mut settings = Settings::parse(&configuration);
    settings
        .set("nats.servers", vec![rig.server.url()])
        .set(place.0, place.1.to_str().unwrap());
    rig.client.publish("orders.new", "{\"order\":5}").await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.settled("ORDERS", durable).await;
    daemon.stop().await;
}

#[tokio::test]
async fn no_message_is_in_the_files_twice() {
    let rig = server_that_repeats_all("to-files").await;
    copy_folder(&written("files"), &rig.sink());
    assert_eq!(sequences(&rig.sink()), [1, 2, 4]);
    run(&rig, "to-files", ("sink.file.directory", &rig.sink())).await;
    assert_eq!(sequences(&rig.sink()), [1, 2, 4, 5]);
}

#[tokio::test]
async fn no_message_is_in_the_table_twice() {
    let rig = server_that_repeats_all("to-sqlite").await;
    let path = rig.folder().join("orders.db");
    fs::copy(written("orders.db"), &path).unwrap();
    run(&rig, "to-sqlite", ("sink.sqlite.path", &path)).await;
    let database = rusqlite::Connection::open(&path).unwrap();
    let mut rows = database
        .prepare("SELECT stream_sequence FROM orders ORDER BY 1")
        .unwrap();
    let found: Vec<i64> = rows
        .query_map([], |row| row.get(0))
        .unwrap()
        .map(Result::unwrap)
        .collect();
    assert_eq!(found, [1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn its_dead_letters_can_be_read_moved_and_sent_again() {
    let rig = server_that_repeats_all("to-files").await;
    let shown = dlq(&rig.server, &["show", "1", "--stream", "ORDERS_DLQ"])
        .await
        .assert_success()
        .text();
    assert!(
        shown.contains("payload_too_large") && shown.contains("\"order\":3"),
        "{shown}"
    );
    rig.client
        .create_stream(&json!({ "name": "COPY", "subjects": ["copy.dlq"] }))
        .await;
    let letters = written("letters.jsonl");
    let import = [
        "import",
        letters.to_str().unwrap(),
        "--stream",
        "COPY",
        "--to",
        "copy.dlq",
        "--yes",
    ];
    dlq(&rig.server, &import).await.assert_success();
    dlq(&rig.server, &["redrive", "--stream", "COPY", "--yes"])
        .await
        .assert_success();
    let again = rig.client.message("ORDERS", 5).await.unwrap();
    assert_eq!(
        (&*again.subject, &again.json()["order"]),
        ("orders.new", &json!(3))
    );
}

/// The file has every key that has a default, as `show-config` of that version wrote it.
#[test]
fn its_settings_are_valid() {
    let check = Jetsink::line("check").config(written("settings.toml"));
    check.run_blocking().assert_success();
}

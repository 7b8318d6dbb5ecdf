//! Each sink that recognizes duplicates: the server's store is set back, new messages take the old
//! sequences, and each of them arrives. The tests of Kafka, OpenSearch and the databases call
//! [`each_new_message_arrives`] with the servers that they have started.

#![allow(clippy::future_not_send, reason = "each test has a thread of its own")]

use async_nats::ConnectOptions;
use jetsink_harness::servers::{Bucket, Isolation, KafkaClient};
use jetsink_harness::{
    Client, Daemon, Rig, RigPlan, Server, ServerPlan, Settings, ensure, eventually, small,
    whole_records,
};
use serde_json::json;
use tempfile::TempDir;

use crate::sinks::elasticsearch::api::Api;

/// Copies the store of the server, which then runs again.
pub(super) async fn snapshot(rig: &mut Rig) -> TempDir {
    rig.server.stop().await;
    let saved = rig.server.saved("");
    rig.server.restart().await;
    saved
}

/// Kills the server, and starts it with an earlier store.
pub(super) async fn set_back(rig: &mut Rig, saved: &TempDir) {
    rig.server.kill();
    rig.server.set_back("", saved);
    rig.server.restart().await;
}

/// Sets the store back while the daemon runs, and again while it does not. `sink` has the settings
/// of the sink, and `stored` counts its records.
pub(super) async fn each_new_message_arrives(sink: &Settings, stored: impl AsyncFn() -> usize) {
    let mut rig = RigPlan::redelivering().start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.unset("sink").merge(sink);
    let publish_three = async |rig: &Rig, first: u64, total: usize| {
        let mut sequences = Vec::new();
        for body in small(3) {
            sequences.push(rig.client.publish("src.a", body).await);
        }
        assert_eq!(sequences, [first, first + 1, first + 2]);
        rig.drained().await;
        eventually("each message has one record", async || {
            let count = stored().await;
            let is_complete = count == total;
            ensure(is_complete, format!("{count} of {total}"))
        })
        .await;
    };
    let mut daemon = Daemon::start(&settings, &[]);
    publish_three(&rig, 1, 3).await;
    let saved = snapshot(&mut rig).await;
    publish_three(&rig, 4, 6).await;

    set_back(&mut rig, &saved).await;
    publish_three(&rig, 4, 9).await;

    daemon.kill();
    set_back(&mut rig, &saved).await;
    let _daemon = Daemon::start(&settings, &[]);
    publish_three(&rig, 4, 12).await;
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn new_messages_with_old_sequences_reach_the_file_sink() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("sink");
    let sink = format!("sink = {{ type = 'file', file.directory = {directory:?} }}");
    let stored = async || whole_records(&directory).len();
    each_new_message_arrives(&Settings::parse(&sink), stored).await;
}

#[tokio::test]
async fn new_messages_with_old_sequences_reach_the_files_sink() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("sink");
    let sink = format!("sink = {{ type = 'files', files.directory = {directory:?} }}");
    let stored = async || jetsink_harness::audit::files_below(&directory).len();
    each_new_message_arrives(&Settings::parse(&sink), stored).await;
}

#[tokio::test]
async fn new_messages_with_old_sequences_reach_the_nats_sink() {
    let target = Server::start(&ServerPlan::default()).await;
    let client = Client::connect(&target, ConnectOptions::new()).await;
    let stream = json!({ "name": "COPIES", "subjects": ["copy.>"] });
    client.create_stream(&stream).await;
    let sink = format!(
        "sink.type = 'nats'\n[sink.nats]\nsubject = 'copy.a'\nstream = 'COPIES'\nservers = ['{}']",
        target.url()
    );
    let stored = async || client.messages("COPIES").await.len();
    each_new_message_arrives(&Settings::parse(&sink), stored).await;
}

#[tokio::test]
async fn new_messages_with_old_sequences_reach_a_bucket() {
    let bucket = Bucket::start().await;
    let mut sink = Settings::parse("");
    bucket.choose(&mut sink);
    sink.set("sink.object_store.format", "ndjson");
    let stored = async || bucket.counts("ndjson").await.0.try_into().unwrap();
    each_new_message_arrives(&sink, stored).await;
}

pub(super) async fn reach_kafka(client: KafkaClient) {
    let topic = "reused-sequences";
    client.create_topic(topic, 1, &[]).await;
    let sink = format!(
        "sink.type = 'kafka'\n[sink.kafka]\nbrokers = '{}'\ntopic = '{topic}'\ntransactional = true",
        client.brokers()
    );
    let stored = async || client.sequences(topic, Isolation::Committed).len();
    each_new_message_arrives(&Settings::parse(&sink), stored).await;
}

pub(super) async fn reach_elasticsearch(url: String, api: &Api) {
    let sink = format!(
        "sink.type = 'elasticsearch'\n[sink.elasticsearch]\nurl = '{url}'\nindex = 'reused'"
    );
    let stored = async || api.sequences("reused").await.len();
    each_new_message_arrives(&Settings::parse(&sink), stored).await;
}

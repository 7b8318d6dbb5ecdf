//! The sink continues a bucket of version 0.1.0, whose folders had other names, after the server has changed the creation time of the
//! stream: tests/stored/vectors/0.1.0-created-changed.

use std::path::{Path, PathBuf};

use async_nats::ConnectOptions;
use jetsink_harness::servers::Bucket;
use jetsink_harness::{Client, Daemon, Rig, RigPlan, Server, ServerPlan, copy_folder};

use super::settings;

/// A file or folder of the vector.
pub(crate) fn written(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/stored/vectors/0.1.0-created-changed")
        .join(name)
}

/// A server with the five messages of the vector. The durable is new, so the server delivers each of them again.
pub(crate) async fn server_with_changed_creation_time() -> Rig {
    let mut server = Server::start(&ServerPlan::default()).await;
    server.stop().await;
    server.set_back("", written("server"));
    server.restart().await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let created = client.stream_info("SRC").await["created"].to_string();
    assert!(created.contains("T04:03:11.89"), "{created}");
    let plan = RigPlan::redelivering();
    client.create_stream(&plan.dead_letters).await;
    client.create_consumer("SRC", &plan.durable).await;
    Rig::on(server, client)
}

#[tokio::test]
async fn no_message_is_in_the_bucket_twice() {
    for (folder, format, partition) in [
        ("hours", "parquet", None),
        ("dates", "ndjson", Some("{timestamp:%Y/%m/%d}")),
        ("tokens", "ndjson.zst", Some("{tokens[1]}")),
    ] {
        let (rig, bucket) = (
            server_with_changed_creation_time().await,
            Bucket::start().await,
        );
        let objects = written("bucket").join(folder);
        bucket
            .edit(|files| copy_folder(&objects, &files.join("archive")))
            .await;
        let mut settings = settings(&rig, &bucket, format);
        if let Some(partition) = partition {
            settings.set("sink.object_store.partition", partition);
        }
        rig.client.publish("src._a", "{\"n\":6}").await;
        let mut daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        assert_eq!(bucket.counts(format).await, (6, 6), "{folder}");

        // A stream that really was created again has new messages.
        daemon.kill();
        rig.client
            .api("STREAM.DELETE.SRC", &serde_json::Value::Null)
            .await;
        RigPlan::redelivering().make(&rig.client).await;
        rig.client.publish("src._a", "{\"n\":1}").await;
        let _daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        assert_eq!(bucket.counts(format).await, (7, 7), "{folder}");
    }
}

//! `jetsink restore` of an archive that a sink has written, and async-nats publishing the same
//! messages with the same headers, 500 unconfirmed at a time. The time of the command includes
//! reading and sorting the archive; the loop makes its messages in memory.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use async_nats::{ConnectOptions, HeaderMap, jetstream};
use futures_util::{StreamExt as _, stream};
use jetsink_harness::servers::Bucket;
use jetsink_harness::{Client, Jetsink, Server, ServerPlan};
use serde_json::{Value, json};
use tokio::time::{Instant, interval};

use crate::shared::per_second;
use crate::{Options, Rates, TIMEOUT, message_of, open, write};

const WINDOW: usize = 500;
/// The archive is written in parts, so that its messages need not all be in memory.
const PART_MESSAGES: u64 = 100_000;
const MEMORY_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) async fn compare(options: &Options) {
    let server = Server::start(&ServerPlan::default()).await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let bucket = Bucket::start().await;
    let folder = tempfile::tempdir().unwrap();
    let in_bucket = format!(
        "[sink]\ntype = \"object_store\"\n[sink.object_store]\nurl = \"s3://events/orders\"\n\
         format = \"parquet\"\nendpoint = {:?}\naccess_key_id = \"jetsink\"\n\
         secret_access_key_file = {:?}\n",
        bucket.endpoint(),
        bucket.key()
    );
    let in_files = format!(
        "[sink.file]\ndirectory = {:?}\n",
        folder.path().join("archive")
    );
    let config = folder.path().join("archive.toml");
    for (name, sink) in [("restore parquet", in_bucket), ("restore ndjson", in_files)] {
        write_archive(&sink, options.messages).await;
        let source = format!(
            "[nats]\nservers = [{:?}]\n[consumer]\nstream = \"ORDERS\"\ndurable = \"sink\"\n",
            server.url()
        );
        std::fs::write(&config, source + &sink).unwrap();
        let mut rates = Rates::default();
        let mut peak_kib = 0;
        for _round in 0..options.rounds {
            let url = server.url();
            let (rate, ()) = measure(&client, options.messages, bare(&url, options.messages)).await;
            rates.bare.push(rate);
            let (rate, kib) = measure(&client, options.messages, restore(&config)).await;
            rates.sink.push(rate);
            peak_kib = peak_kib.max(kib);
        }
        rates.print(name);
        println!(
            "{name:<20} {:>10} MiB resident at the peak",
            peak_kib / 1024
        );
    }
}

async fn write_archive(sink: &str, messages: u64) {
    let (sink, batches) = open(sink).await;
    let mut next = 1;
    while next <= messages {
        let end = (next + PART_MESSAGES).min(messages + 1);
        write(&sink, batches, next..end).await;
        next = end;
    }
    sink.close(TIMEOUT).await.unwrap();
}

/// Lets `publish` fill a new stream. Returns the messages a second, and its result.
async fn measure<T>(client: &Client, messages: u64, publish: impl Future<Output = T>) -> (f64, T) {
    let stream = json!({ "name": "COPY", "subjects": ["orders.>"] });
    client.create_stream(&stream).await;
    let began = Instant::now();
    let result = publish.await;
    let rate = per_second(messages, began.elapsed());
    let stored = client.stream_info("COPY").await["state"]["messages"].as_u64();
    assert_eq!(stored, Some(messages), "the stream has each message once");
    client.api("STREAM.DELETE.COPY", &Value::Null).await;
    (rate, result)
}

/// Runs the command, and returns its highest resident size in KiB.
async fn restore(config: &Path) -> u64 {
    let mut child = Jetsink::line("restore --to COPY --yes")
        .config(config)
        .stdout(Stdio::null())
        .stderr(Stdio::inherit())
        .spawn();
    let process = child.id().unwrap();
    let mut ticks = interval(MEMORY_INTERVAL);
    let mut peak_kib = 0;
    loop {
        tokio::select! {
            status = child.wait() => {
                assert!(status.unwrap().success());
                return peak_kib;
            }
            _tick = ticks.tick() => {
                peak_kib = crate::export::peak_rss_kib(process).unwrap_or(peak_kib);
            }
        }
    }
}

async fn bare(url: &str, messages: u64) {
    let context = jetstream::new(async_nats::connect(url).await.unwrap());
    let publishes = stream::iter(1..=messages).map(|sequence| {
        let message = message_of(sequence);
        let stored_at = message.stored_at;
        let id = format!("jetsink.copy.ORDERS.restore-0.{sequence}.{}", stored_at.0);
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Msg-Id", id.as_str());
        headers.insert("Jetsink-Original-Stream", "ORDERS");
        headers.insert(
            "Jetsink-Original-Stream-Sequence",
            sequence.to_string().as_str(),
        );
        headers.insert("Jetsink-Original-Timestamp", stored_at.rfc3339().as_str());
        let sent = context.publish_with_headers(message.subject, headers, message.payload);
        async move { sent.await.unwrap().await.unwrap() }
    });
    publishes
        .buffer_unordered(WINDOW)
        .for_each(async |ack| assert!(!ack.duplicate))
        .await;
}

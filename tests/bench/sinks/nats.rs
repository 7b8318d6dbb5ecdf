//! The nats sink, and async-nats with 500 unconfirmed publishes.

use async_nats::{HeaderMap, jetstream};
use futures_util::{StreamExt as _, stream};
use jetsink_harness::{Client, Server, ServerPlan};
use serde_json::json;
use tokio::time::{Instant, timeout};

use crate::shared::per_second;
use crate::{Options, Rates, TIMEOUT, open, write};

const WINDOW: usize = 500;

pub(crate) async fn compare(options: &Options) {
    let server = Server::start(&ServerPlan::default()).await;
    let client = Client::connect(&server, async_nats::ConnectOptions::new()).await;
    for (name, subject) in [("COPIES", "copy.>"), ("BARE", "bare.>")] {
        client
            .create_stream(&json!({ "name": name, "subjects": [subject] }))
            .await;
    }
    let url = server.url();
    let (sink, batches) = open(&format!(
        "[sink]\ntype = \"nats\"\n[sink.nats]\nsubject = \"copy.{{subject}}\"\nstream = \"COPIES\"\nservers = [\"{url}\"]\n"
    ))
    .await;
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        rates.bare.push(bare(&url, sequences.clone()).await);
        rates.sink.push(write(&sink, batches, sequences).await);
    }
    rates.print("nats");
    for name in ["COPIES", "BARE"] {
        let stored = client.stream_info(name).await["state"]["messages"].as_u64();
        assert_eq!(
            stored,
            Some(options.rounds * options.messages),
            "{name} has each message once"
        );
    }
}

async fn bare(url: &str, sequences: std::ops::Range<u64>) -> f64 {
    let context = jetstream::new(async_nats::connect(url).await.unwrap());
    let count = sequences.end - sequences.start;
    let began = Instant::now();
    let publishes = stream::iter(sequences).map(|sequence| {
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Msg-Id", sequence.to_string().as_str());
        let sent = context.publish_with_headers("bare.orders", headers, vec![b'x'; 256].into());
        async move {
            timeout(TIMEOUT, sent.await.unwrap())
                .await
                .unwrap()
                .unwrap()
        }
    });
    publishes
        .buffer_unordered(WINDOW)
        .for_each(async |ack| assert!(!ack.duplicate))
        .await;
    per_second(count, began.elapsed())
}

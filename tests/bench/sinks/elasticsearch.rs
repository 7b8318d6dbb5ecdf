//! The elasticsearch sink, and a bare loop that sends the same documents in the same bulk requests.

use std::fmt::Write as _;

use futures_util::{StreamExt as _, stream};
use jetsink_harness::servers::SearchServer;
use jetsink_message::envelope::Envelope;
use tokio::time::Instant;

use crate::shared::{peak_rss_kib, per_second};
use crate::{IN_FLIGHT, Options, Rates, http, message_of, open, write};

pub(crate) async fn compare(options: &Options) {
    let server = SearchServer::opensearch().await;
    let (client, url) = (http::client(), server.url());
    let settings = |index: &str| {
        format!(
            "[sink]\ntype = 'elasticsearch'\n[sink.elasticsearch]\nurl = {url:?}\nindex = {index:?}"
        )
    };
    let (sink, batches) = open(&settings("sink")).await;
    // This gives the index of the bare loop the same mapping.
    open(&settings("bare")).await;
    let mut rates = Rates::default();
    // The first round warms the JVM up.
    for round in 0..=options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        let messages: Vec<_> = sequences.clone().map(message_of).collect();
        let began = Instant::now();
        stream::iter(messages.chunks(batches.size))
            .for_each_concurrent(IN_FLIGHT, |batch| post(&client, &url, batch))
            .await;
        let bare = per_second(options.messages, began.elapsed());
        drop(messages);
        let rate = write(&sink, batches, sequences).await;
        if round > 0 {
            rates.bare.push(bare);
            rates.sink.push(rate);
        }
    }
    rates.print("elasticsearch");
    let peak = peak_rss_kib(std::process::id()) / 1024;
    println!(
        "{:<20} {peak:>10} MiB at the peak, with the messages of a round",
        ""
    );
}

async fn post(client: &reqwest::Client, url: &str, batch: &[Envelope]) {
    let request = client.post(format!("{url}/bare/_bulk?filter_path=errors"));
    let request = request.header("Content-Type", "application/x-ndjson");
    let response = request.body(bulk(batch)).send().await.unwrap();
    assert_eq!(response.text().await.unwrap(), r#"{"errors":false}"#);
}

fn bulk(batch: &[Envelope]) -> String {
    let mut body = String::new();
    for message in batch {
        let (sequence, time) = (message.stream_sequence, message.stored_at.rfc3339());
        let payload = std::str::from_utf8(&message.payload).unwrap();
        let id = format!("ORDERS:{sequence}:{}", message.stored_at.0);
        writeln!(body, r#"{{"create":{{"_id":"{id}"}}}}"#).unwrap();
        writeln!(
            body,
            r#"{{"subject":"{}","stream":"ORDERS","stream_sequence":{sequence},"timestamp":"{time}","message_id":null,"idempotency_key":"stream-sequence:ORDERS:{sequence}","headers":{{}},"payload":{payload},"@timestamp":"{time}"}}"#,
            message.subject
        )
        .unwrap();
    }
    body
}

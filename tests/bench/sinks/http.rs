//! The http sink: with batches of lines, and a bare loop that sends the same bodies, both by the processor time of the endpoint; and with one message in a request to an endpoint that
//! takes 10 ms, and a bare loop that sends one after the other.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use jetsink_harness::Endpoint;
use tokio::time::Instant;

use crate::shared::per_second;
use crate::{Options, Rates, message_of, open, write};

pub(crate) async fn compare(options: &Options) {
    let endpoint = Endpoint::start();
    let client = client();
    let post = async |body: Bytes| {
        let answer = client.post(endpoint.url()).body(body).send().await.unwrap();
        assert!(answer.status().is_success());
    };
    let sink = |lines: &str| {
        format!(
            "[sink]\ntype = \"http\"\n[sink.http]\nurl = {:?}\n{lines}",
            endpoint.url()
        )
    };
    let (sink_of_lines, batches) = open(&sink("batch = \"ndjson\"")).await;
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        let sequences = round * options.messages..(round + 1) * options.messages;
        let messages: Vec<_> = sequences.clone().map(message_of).collect();
        let before = processor_time();
        for batch in messages.chunks(batches.size) {
            let mut body = Vec::new();
            for message in batch {
                body.extend_from_slice(&message.payload);
                body.push(b'\n');
            }
            post(body.into()).await;
        }
        let between = processor_time();
        write(&sink_of_lines, batches, sequences).await;
        let after = processor_time();
        rates
            .bare
            .push(per_second(options.messages, between - before));
        rates
            .sink
            .push(per_second(options.messages, after - between));
    }
    rates.print("http ndjson");

    endpoint.slow_down(Duration::from_millis(10));
    let (sink, batches) = open(&sink("")).await;
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        let began = Instant::now();
        for sequence in 0..100 {
            post(message_of(sequence).payload).await;
        }
        rates.bare.push(per_second(100, began.elapsed()));
        rates
            .sink
            .push(write(&sink, batches, round * 10_000..(round + 1) * 10_000).await);
    }
    rates.print("http, 10 ms");
}

/// Processor time that the thread of the endpoint has used.
fn processor_time() -> Duration {
    let mut threads = std::fs::read_dir("/proc/self/task")
        .unwrap()
        .map(|thread| thread.unwrap().path());
    let is_endpoint = |thread: &PathBuf| {
        std::fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.trim() == "endpoint")
    };
    let thread = threads.find(is_endpoint).unwrap();
    let times = std::fs::read_to_string(thread.join("schedstat")).unwrap();
    Duration::from_nanos(times.split(' ').next().unwrap().parse().unwrap())
}

/// The client needs a configuration for TLS, also for URLs without it.
pub(crate) fn client() -> reqwest::Client {
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let client = rustls::ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions();
    let tls = client
        .unwrap()
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    reqwest::Client::builder()
        .no_proxy()
        .tls_backend_preconfigured(tls)
        .build()
        .unwrap()
}

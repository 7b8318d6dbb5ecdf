//! `jetsink export` to a file, and a loop of async-nats that reads the same way: pulls of 2,000
//! messages from a temporary consumer that acknowledges nothing. Both sync their file at the end.
//! The messages have 512 bytes.

use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, Write as _};
use std::path::Path;
use std::time::Duration;

use async_nats::ConnectOptions;
use futures_util::StreamExt as _;
use jetsink_harness::{Client, Jetsink, Server, ServerPlan};
use serde_json::json;
use tokio::time::{Instant, interval, timeout};

use crate::shared::{payload, per_second, publish};
use crate::{Options, Rates, TIMEOUT};

const PULL_MESSAGES: u64 = 2000;
const BUFFER_BYTES: usize = 256 << 10;
const MEMORY_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) async fn compare(options: &Options) {
    let plan = ServerPlan {
        extra: String::new(),
        ..ServerPlan::default()
    };
    let server = Server::start(&plan).await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    client.create_stream(&stream).await;
    let message = |number| ("orders.new".to_owned(), payload(number));
    publish(&client, "ORDERS", options.messages, message).await;

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("orders.ndjson");
    let mut rates = Rates::default();
    let mut peak_kib = 0;
    for _round in 0..options.rounds {
        let began = Instant::now();
        bare(&server, &path, options.messages).await;
        rates
            .bare
            .push(per_second(options.messages, began.elapsed()));
        check_and_remove(&path, options.messages);

        let began = Instant::now();
        peak_kib = peak_kib.max(export(&server, &path).await);
        rates
            .sink
            .push(per_second(options.messages, began.elapsed()));
        check_and_remove(&path, options.messages);
    }
    rates.print("export");
    println!(
        "{:<20} {:>10} MiB resident at the peak",
        "export",
        peak_kib / 1024
    );
}

/// Runs the command, and returns its highest resident size in KiB.
async fn export(server: &Server, path: &Path) -> u64 {
    let mut child = Jetsink::line("export --stream ORDERS")
        .args(["--server", &server.url(), "-o"])
        .arg(path)
        .stderr(std::io::stderr())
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
            _tick = ticks.tick() => peak_kib = peak_rss_kib(process).unwrap_or(peak_kib),
        }
    }
}

/// `None` once the process has ended.
pub(crate) fn peak_rss_kib(process: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().trim_end_matches(" kB").parse().ok()
}

/// Writes a line for each message: the subject, the reply subject with sequence and time, and the
/// body.
async fn bare(server: &Server, path: &Path, messages: u64) {
    let client = Client::connect(server, ConnectOptions::new()).await;
    let consumer = json!({
        "name": "bare", "ack_policy": "none", "mem_storage": true, "num_replicas": 1,
        "inactive_threshold": 30_000_000_000_u64,
    });
    let request = json!({ "stream_name": "ORDERS", "config": consumer });
    client.api("CONSUMER.CREATE.ORDERS.bare", &request).await;
    let core = client.core();
    let reply = core.new_inbox();
    let mut inbox = core.subscribe(reply.clone()).await.unwrap();
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, File::create(path).unwrap());
    let mut remaining = messages;
    while remaining > 0 {
        let batch = remaining.min(PULL_MESSAGES);
        let pull = json!({ "batch": batch, "max_bytes": 4 << 20 }).to_string();
        let subject = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.bare";
        let sent = core.publish_with_reply(subject, reply.clone(), pull.into());
        sent.await.unwrap();
        let receive = async {
            let mut received = 0;
            while received < batch {
                let message = inbox.next().await.unwrap();
                // A status says that the pull before is complete.
                let Some(position) = &message.reply else {
                    continue;
                };
                let subject = message.subject.as_bytes();
                let parts: [&[u8]; 6] = [
                    subject,
                    b" ",
                    position.as_bytes(),
                    b" ",
                    &message.payload,
                    b"\n",
                ];
                for part in parts {
                    file.write_all(part).unwrap();
                }
                received += 1;
            }
        };
        timeout(TIMEOUT, receive).await.unwrap();
        remaining -= batch;
    }
    let deletion = "CONSUMER.DELETE.ORDERS.bare";
    client.api(deletion, &serde_json::Value::Null).await;
    file.into_inner().unwrap().sync_all().unwrap();
}

fn check_and_remove(path: &Path, messages: u64) {
    let mut file = BufReader::with_capacity(BUFFER_BYTES, File::open(path).unwrap());
    let mut lines = 0;
    while file.skip_until(b'\n').unwrap() > 0 {
        lines += 1;
    }
    assert_eq!(lines, messages, "the file has a line for each message");
    std::fs::remove_file(path).unwrap();
}

//! `cargo bench --bench latency`: how long a message takes from its publish until jetsink acknowledges it, so until it is durable, and how much of a
//! core jetsink uses, at steady rates.
//!
//! The release binary writes messages of 512 bytes to files, with its defaults. The bench publishes them and sees the acknowledgements, since it
//! subscribes to their subjects. For comparison it prints how long it takes to write and sync one message. It also prints the time from the
//! start of the daemon until it acknowledges its first message. At 1,000 messages/s it also runs a bare loop, and the daemon with a short
//! and with a long `delivery.linger`.
//!
//! Options: `--seconds N` [10] for each rate, `--only RATE`.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a measurement that cannot go on ends"
)]
#![expect(clippy::print_stdout, reason = "the figures are the output")]
#![expect(clippy::indexing_slicing, reason = "the bench knows the lengths")]

mod bare;
#[path = "../shared/mod.rs"]
#[expect(dead_code, unused_imports, reason = "the other benches measure more")]
mod shared;

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use async_nats::{ConnectOptions, Subscriber};
use futures_util::StreamExt as _;
use jetsink_harness::daemon::processor_time;
use jetsink_harness::{Client, Daemon, Server, ServerPlan, Settings, eventually_promptly};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::shared::payload;

/// Messages a second.
const RATES: [u64; 4] = [0, 100, 1_000, 10_000];
/// The rate at which the bench compares the defaults with other ways to form batches.
const COMPARED_RATE: u64 = 1_000;
/// The bench publishes once in this time.
const TICK: Duration = Duration::from_millis(1);
/// How long one acknowledgement may take.
const TIMEOUT: Duration = Duration::from_secs(10);

fn main() {
    let (mut seconds, mut only) = (10, None);
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match &*word {
            bare::ROLE => return bare::run(&words.next().unwrap(), &words.next().unwrap()),
            "--seconds" => seconds = words.next().unwrap().parse().unwrap(),
            "--only" => only = words.next().map(|rate| rate.parse::<u64>().unwrap()),
            // Cargo adds this one.
            "--bench" => {}
            unknown => panic!("unknown option {unknown}"),
        }
    }
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        println!("one write and sync: {}", in_words(syncs()));
        if only.is_none() {
            println!(
                "start to first acknowledgement: {}",
                in_words(starts().await)
            );
        }
        for rate in RATES
            .into_iter()
            .filter(|rate| only.is_none_or(|only| only == *rate))
        {
            let duration = Duration::from_secs(seconds);
            measure_daemon(rate, duration, None).await;
            if rate == COMPARED_RATE {
                measure_daemon(rate, duration, Some("1ms")).await;
                measure_daemon(rate, duration, Some("20ms")).await;
                measure_bare(rate, duration).await;
            }
        }
    });
}

/// A server with a stream and a durable, and the settings of a daemon that writes its messages into the folder.
async fn prepare(folder: &TempDir) -> (Server, Client, Settings) {
    let server = Server::start(&ServerPlan::default()).await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    client
        .create_stream(&json!({ "name": "BENCH", "subjects": ["bench.>"] }))
        .await;
    let durable =
        json!({ "durable_name": "latency", "ack_policy": "explicit", "max_ack_pending": 10_000 });
    client.create_consumer("BENCH", &durable).await;
    let mut settings = Settings::default();
    settings
        .set("nats.servers", vec![server.url()])
        .set("consumer.stream", "BENCH")
        .set("consumer.durable", "latency")
        .set("sink.type", "file")
        .set(
            "sink.file.directory",
            folder.path().join("sink").to_str().unwrap(),
        );
    (server, client, settings)
}

/// Starts the daemon some times, each time with one message that waits.
async fn starts() -> Vec<Duration> {
    let folder = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (_server, client, settings) = prepare(&folder).await;
    let mut acks = client.core().subscribe("$JS.ACK.>").await.unwrap();
    let mut times = Vec::new();
    for number in 0..11 {
        client.publish("bench.orders", payload(number)).await;
        let began = Instant::now();
        let mut daemon = Daemon::start(&settings, &[]);
        timeout(TIMEOUT, acks.next()).await.unwrap().unwrap();
        times.push(began.elapsed());
        daemon.kill();
    }
    times
}

async fn measure_daemon(rate: u64, duration: Duration, linger: Option<&str>) {
    let folder = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (_server, client, mut settings) = prepare(&folder).await;
    if let Some(linger) = linger {
        settings.set("delivery.linger", linger);
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let name = linger.map_or_else(
        || "defaults".to_owned(),
        |linger| format!("linger {linger}"),
    );
    measure(&name, &client, daemon.id(), rate, duration).await;
    daemon.stop().await;
}

async fn measure_bare(rate: u64, duration: Duration) {
    let folder = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (server, client, _) = prepare(&folder).await;
    let child = bare::spawn(&server.url(), &folder.path().join("lines"));
    eventually_promptly("the bare loop pulls", async || {
        let info = client.consumer_info("BENCH", "latency").await;
        if info["num_waiting"] == 0 {
            Err(info.to_string())
        } else {
            Ok(())
        }
    })
    .await;
    measure("bare loop", &client, child.0.id(), rate, duration).await;
}

/// Publishes at this rate, and prints the figures of the process that stores the messages.
async fn measure(name: &str, client: &Client, process: u32, rate: u64, duration: Duration) {
    let acks = client.core().subscribe("$JS.ACK.>").await.unwrap();
    let (before, began) = (processor_time(process), Instant::now());
    let count = rate * duration.as_secs();
    let seen = tokio::spawn(watch(acks, usize::try_from(count).unwrap()));
    let published = publish(client, rate, duration).await;
    let seen = seen.await.unwrap();
    let used =
        (processor_time(process) - before).as_secs_f64() / began.elapsed().as_secs_f64() * 100.0;
    let times = seen
        .into_iter()
        .map(|(sequence, at)| at - published[sequence - 1])
        .collect();
    println!(
        "{rate:>6} messages/s, {name:<12} {:<52} {used:>5.1} % of a core",
        in_words(times)
    );
}

/// Publishes at a steady rate. Returns when each message was published.
async fn publish(client: &Client, rate: u64, duration: Duration) -> Vec<Instant> {
    let (began, mut published) = (Instant::now(), Vec::new());
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    while began.elapsed() < duration {
        ticks.tick().await;
        let due = u128::from(rate) * began.elapsed().min(duration).as_millis() / 1000;
        while (published.len() as u128) < due {
            published.push(Instant::now());
            client
                .core()
                .publish("bench.orders", payload(published.len() as u64).into())
                .await
                .unwrap();
        }
        client.core().flush().await.unwrap();
    }
    while (published.len() as u64) < rate * duration.as_secs() {
        published.push(Instant::now());
        client
            .core()
            .publish("bench.orders", payload(published.len() as u64).into())
            .await
            .unwrap();
    }
    published
}

/// Returns when the first acknowledgement of each message arrived, with its stream sequence.
async fn watch(mut acks: Subscriber, count: usize) -> Vec<(usize, Instant)> {
    let mut seen = std::collections::BTreeMap::new();
    while seen.len() < count {
        let ack = timeout(TIMEOUT, acks.next()).await.unwrap().unwrap();
        if ack.payload.is_empty() || ack.payload.starts_with(b"+ACK") {
            // $JS.ACK.(domain.account.)stream.durable.delivered.STREAM_SEQUENCE.…
            let words: Vec<_> = ack.subject.split('.').collect();
            let stream = words.iter().position(|word| *word == "BENCH").unwrap();
            seen.entry(words[stream + 3].parse().unwrap())
                .or_insert_with(Instant::now);
        }
    }
    seen.into_iter().collect()
}

/// How long it takes to write and sync one message.
fn syncs() -> Vec<Duration> {
    let folder = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let path: &Path = folder.path();
    let mut file = std::fs::File::create(path.join("lines")).unwrap();
    let sync = |number| {
        let began = Instant::now();
        file.write_all(&payload(number)).unwrap();
        file.sync_data().unwrap();
        began.elapsed()
    };
    (0..500).map(sync).collect()
}

fn in_words(mut times: Vec<Duration>) -> String {
    if times.is_empty() {
        return String::new();
    }
    times.sort_unstable();
    let at = |permille: usize| times[(times.len() - 1) * permille / 1000].as_secs_f64() * 1000.0;
    format!(
        "p50 {:.1} ms, p99 {:.1} ms, p99.9 {:.1} ms",
        at(500),
        at(990),
        at(999)
    )
}

//! `cargo bench --bench idle`: what pipelines with the http sink, and watchers, cost while no message arrives.
//!
//! Options: `--pipelines N` [300], `--settle SECONDS` [180] before the measurement, `--seconds N` [120] for the measurement.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a measurement that cannot go on ends"
)]
#![expect(clippy::print_stdout, reason = "the figures are the output")]
#![expect(clippy::indexing_slicing, reason = "the bench knows the responses")]

#[path = "../shared/mod.rs"]
#[expect(dead_code, unused_imports, reason = "the other benches measure more")]
mod shared;

use std::path::Path;
use std::time::Duration;

use async_nats::ConnectOptions;
use jetsink_harness::{Client, Daemon, Endpoint, Jetsink, Server, ServerPlan};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::shared::{peak_rss_kib, per_second};

struct Options {
    pipelines: u64,
    settle: Duration,
    duration: Duration,
}

#[tokio::main]
async fn main() {
    let mut options = Options {
        pipelines: 300,
        settle: Duration::from_secs(180),
        duration: Duration::from_secs(120),
    };
    // Cargo adds `--bench`.
    let mut words = std::env::args().skip(1).filter(|word| word != "--bench");
    while let Some(word) = words.next() {
        let number = words.next().unwrap().parse().unwrap();
        match &*word {
            "--pipelines" => options.pipelines = number,
            "--settle" => options.settle = Duration::from_secs(number),
            "--seconds" => options.duration = Duration::from_secs(number),
            unknown => panic!("unknown option {unknown}"),
        }
    }
    let endpoint = Endpoint::start();
    let sink = format!(
        "sink = {{ type = 'http', http.url = '{}' }}",
        endpoint.url()
    );
    tokio::join!(
        Box::pin(measure(
            "pipelines",
            &sink,
            "--without-advisories",
            &options
        )),
        Box::pin(measure(
            "watchers",
            "consumer.mode = 'watch'",
            "--share-advisories",
            &options
        )),
    );
}

/// Creates a stream, and a durable and a file for each pipeline. `job` is the last line of the files.
async fn prepare(server: &Server, client: &Client, folder: &Path, job: &str, pipelines: u64) {
    client
        .create_stream(&json!({ "name": "IDLE", "subjects": ["idle.>"] }))
        .await;
    for number in 0..pipelines {
        let durable = json!({ "durable_name": format!("d{number}"), "ack_policy": "explicit", "filter_subject": format!("idle.{number}") });
        client.create_consumer("IDLE", &durable).await;
        let text = format!(
            "nats.servers = ['{}']\ndead_letter.subject = 'dlq.idle'\n\
             consumer.stream = 'IDLE'\nconsumer.durable = 'd{number}'\n{job}\n",
            server.url()
        );
        std::fs::write(folder.join(format!("d{number}.toml")), text).unwrap();
    }
}

async fn measure(name: &str, job: &str, advisories_flag: &str, options: &Options) {
    let server = Server::start(&ServerPlan::default()).await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let folder = tempfile::tempdir().unwrap();
    prepare(&server, &client, folder.path(), job, options.pipelines).await;
    Jetsink::line("dlq init")
        .arg(advisories_flag)
        .config(folder.path())
        .run()
        .await
        .assert_success();

    let started = Instant::now();
    let mut daemon = Daemon::start_folder(folder.path(), &[]);
    daemon.ready().await;
    let ready_after = started.elapsed();
    sleep(options.settle).await;

    let requests = async || {
        client.api("INFO", &Value::Null).await["api"]["total"]
            .as_u64()
            .unwrap()
    };
    let (time_before, requests_before) = (daemon.processor_time(), requests().await);
    sleep(options.duration).await;
    println!(
        "{} idle {name}: ready after {ready_after:.1?}, {:.1} % of a core, {} MiB at the peak, {:.0} API requests a minute",
        options.pipelines,
        100.0 * (daemon.processor_time() - time_before).div_duration_f64(options.duration),
        peak_rss_kib(daemon.id()) / 1024,
        60.0 * per_second(requests().await - requests_before, options.duration),
    );
    daemon.stop().await;
}

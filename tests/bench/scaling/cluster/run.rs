//! One run of one case on the cluster.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_harness::{Daemon, Settings, eventually_promptly};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::Instant;

use super::cases::{Access, BITS_PER_SECOND, Case, PARTITIONS, ROUND_TRIP, Split};
use super::streams::{ServerCost, Stream, Streams, microseconds_each};
use crate::line::Line;
use crate::shared::{peak_rss_kib, per_second};

const DURABLE: &str = "bench";
/// More than the daemons of one durable have in memory, so that it limits no case.
const MAX_ACK_PENDING: u64 = 10_000;
/// Time for the cluster to agree on the new end of a pause.
const RESUME_AFTER: Duration = Duration::from_millis(250);

/// The figures of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Figures {
    pub(super) messages_per_second: f64,
    pub(super) servers: ServerCost,
    /// The CPU time of all daemons together, in microseconds for each message.
    pub(super) daemons: f64,
    /// The highest peak memory of a daemon.
    pub(super) peak_rss_kib: u64,
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:.0} messages/s, servers {:.1} µs, daemons {:.1} µs a message",
            self.messages_per_second,
            self.servers.total(),
            self.daemons
        )
    }
}

pub(super) async fn run(streams: &Streams, case: &Case) -> Figures {
    let run = Run {
        streams,
        stream: streams.with_replicas(case.replicas),
        case,
    };
    let durables = run.create_durables().await;
    let folder = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut daemons = Vec::new();
    let mut links = Vec::new();
    for number in 0..case.daemons {
        let (url, link) = run.connection(number).await;
        let instance = format!("{DURABLE}-{number}");
        let settings = run.settings(&url, &folder.path().join(&instance));
        daemons.push(Daemon::start(&settings, &[("JETSINK_INSTANCE", &instance)]));
        links.extend(link);
    }
    for daemon in &mut daemons {
        daemon.ready().await;
    }
    if case.split == Split::Partitions {
        eventually_promptly("no daemon is a guest", async || no_guests(&daemons).await).await;
    }
    let figures = run.measure(&durables, &daemons).await;
    run.assert_each_stored_once(&daemons).await;
    // A graceful stop would wait for the open pulls.
    drop((daemons, links));
    run.request_for_each("DELETE", &durables, &Value::Null)
        .await;
    figures
}

/// What the steps of a run share.
struct Run<'a> {
    streams: &'a Streams,
    stream: &'a Stream,
    case: &'a Case,
}

impl Run<'_> {
    /// Creates the durables paused, so that all daemons are ready before the first delivery.
    async fn create_durables(&self) -> Vec<String> {
        match self.case.split {
            Split::Shared => vec![self.create_durable(None).await],
            Split::Partitions => {
                join_all((0..PARTITIONS).map(|partition| self.create_durable(Some(partition))))
                    .await
            }
        }
    }

    async fn create_durable(&self, partition: Option<u32>) -> String {
        let name = partition.map_or_else(
            || DURABLE.to_owned(),
            |partition| format!("{DURABLE}-{partition}"),
        );
        let mut config = json!({
            "durable_name": name,
            "ack_policy": "explicit",
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": self.streams.messages - self.case.messages + 1,
            "max_ack_pending": MAX_ACK_PENDING,
            "pause_until": "2199-01-01T00:00:00Z",
        });
        if let Some(partition) = partition {
            config["filter_subject"] = json!(format!("{partition}.>"));
            // The defaults of `consumer.partitions`.
            config["priority_timeout"] = json!(Duration::from_secs(15).as_nanos());
            config["priority_groups"] = json!(["jetsink"]);
            config["priority_policy"] = json!("pinned_client");
        }
        let client = &self.streams.client;
        client.create_consumer(&self.stream.name, &config).await;
        if self.case.access != Access::Links {
            self.move_to_stream_leader(&name).await;
        }
        name
    }

    async fn move_to_stream_leader(&self, durable: &str) {
        let (client, stream) = (&self.streams.client, self.stream);
        let step_down = format!("CONSUMER.LEADER.STEPDOWN.{}.{durable}", stream.name);
        let placement = json!({ "placement": { "preferred": stream.leader_name } });
        eventually_promptly("the stream's leader leads the durable", async || {
            let info = client.consumer_info(&stream.name, durable).await;
            let cluster = &info["cluster"];
            if cluster["leader"] == stream.leader_name {
                return Ok(());
            }
            // The server passes over a preferred replica that it has not heard from yet.
            let mut replicas = cluster["replicas"].as_array().into_iter().flatten();
            if cluster["leader"].is_string() && replicas.all(|replica| replica["current"] == true) {
                client.try_api(&step_down, &placement).await?;
            }
            Err(cluster.to_string())
        })
        .await;
    }

    /// The URL for the daemon with this number, and its link if it has one.
    async fn connection(&self, number: u32) -> (String, Option<Line>) {
        let servers = self.streams.servers();
        match self.case.access {
            Access::Leader => (servers[self.stream.leader].url(), None),
            Access::Follower => (servers[self.stream.follower()].url(), None),
            Access::Links => {
                let server = &servers[usize::try_from(number).unwrap() % servers.len()];
                let link = Line::start(server.port(), ROUND_TRIP, Some(BITS_PER_SECOND)).await;
                (link.url(), Some(link))
            }
        }
    }

    fn settings(&self, url: &str, directory: &Path) -> Settings {
        let mut settings = Settings::default();
        settings
            .set("nats.servers", vec![url.to_owned()])
            .set("consumer.stream", self.stream.name.as_str())
            .set("consumer.durable", DURABLE)
            .set("sink.type", "file");
        let directory = match self.case.split {
            Split::Shared => directory.to_owned(),
            Split::Partitions => {
                settings
                    .set("consumer.partitions.count", PARTITIONS)
                    .set("consumer.partitions.daemons", self.case.daemons);
                directory.join("{partition}")
            }
        };
        settings.set("sink.file.directory", directory.to_str().unwrap());
        if self.case.access == Access::Links {
            // Enough to fill a link. With the default, the first daemon to pull from a shared
            // durable would take much of this short run's backlog.
            settings.set("delivery.batch_size", 100);
        }
        settings
    }

    async fn measure(&self, durables: &[String], daemons: &[Daemon]) -> Figures {
        let daemons_time = || daemons.iter().map(Daemon::processor_time).sum::<Duration>();
        let (servers_before, daemons_before) = (self.streams.cpu_times(), daemons_time());
        let began = self.resume(durables).await;
        // One durable at a time, so that polling costs the servers the same in every case.
        for durable in durables {
            self.wait_until_drained(durable).await;
        }
        let messages = self.case.messages;
        let peaks = daemons.iter().map(Daemon::id).map(peak_rss_kib);
        Figures {
            messages_per_second: per_second(messages, began.elapsed()),
            servers: self
                .streams
                .cost_since(servers_before, self.stream, messages),
            daemons: microseconds_each(daemons_time() - daemons_before, messages),
            peak_rss_kib: peaks.max().unwrap(),
        }
    }

    /// Lets the pause of all durables end at one moment, and returns it. If a pause is removed
    /// instead, the server leaves the waiting pulls unserved for up to some seconds.
    async fn resume(&self, durables: &[String]) -> Instant {
        let resumes = Instant::now() + RESUME_AFTER;
        let until = SystemClock.now().plus(RESUME_AFTER).rfc3339();
        self.request_for_each("PAUSE", durables, &json!({ "pause_until": until }))
            .await;
        resumes
    }

    async fn wait_until_drained(&self, durable: &str) {
        eventually_promptly("every message is acknowledged", async || {
            let info = self
                .streams
                .client
                .consumer_info(&self.stream.name, durable)
                .await;
            if info["num_pending"] == 0 && info["num_ack_pending"] == 0 {
                Ok(())
            } else {
                Err(info.to_string())
            }
        })
        .await;
    }

    /// A run with redeliveries to another daemon, or with dead letters, measures something else.
    async fn assert_each_stored_once(&self, daemons: &[Daemon]) {
        let mut stored = 0.0;
        for daemon in daemons {
            let metrics = daemon.metrics().await.unwrap();
            stored += metrics.sum("jetsink_messages_committed_total", &[]);
        }
        let expected = f64::from(u32::try_from(self.case.messages).unwrap());
        assert_eq!(stored, expected, "the daemons store each message once");
    }

    async fn request_for_each(&self, verb: &str, durables: &[String], body: &Value) {
        join_all(durables.iter().map(|durable| async move {
            let subject = format!("CONSUMER.{verb}.{}.{durable}", self.stream.name);
            self.streams.client.api(&subject, body).await
        }))
        .await;
    }
}

/// A daemon that starts before the others may step in for them.
async fn no_guests(daemons: &[Daemon]) -> Result<(), String> {
    for daemon in daemons {
        let (_, body) = daemon.get("/status").await;
        let status: Value = serde_json::from_str(&body).unwrap();
        let partitions = status["partitions"].as_object().unwrap();
        if partitions.values().any(|one| one["role"] == "guest") {
            return Err(status["partitions"].to_string());
        }
    }
    Ok(())
}

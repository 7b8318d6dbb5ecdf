//! The server with the messages, and one run of one case.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use async_nats::ConnectOptions;
use jetsink_harness::daemon::processor_time;
use jetsink_harness::{Client, Daemon, Server, ServerKind, ServerPlan, Settings};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cases::{Case, Split};
use crate::line::Line;
use crate::shared::{StreamSnapshot, Watch, payload, per_second, publish};

/// About how many subjects each stream has.
const CUSTOMERS: u64 = 1_000;

/// The figures of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Figures {
    pub(crate) messages_per_second: f64,
    /// Processor time of the server for each message, in microseconds.
    pub(crate) server: f64,
    /// The same of all daemons together.
    pub(crate) daemons: f64,
    /// The mean of `jetsink_write_seconds`.
    pub(crate) write_seconds: f64,
    /// Which part of `max_ack_pending` was in use, on average.
    pub(crate) filled: f64,
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            messages_per_second,
            server,
            daemons,
            write_seconds,
            filled,
        } = self;
        write!(
            formatter,
            "{messages_per_second:.0} messages/s, server {server:.1} µs, daemons {daemons:.1} µs a message, \
             {:.1} ms a write, limit filled {filled:.2}",
            write_seconds * 1e3
        )
    }
}

/// A server with the messages on it.
#[derive(Debug)]
pub(crate) struct Track {
    server: Server,
    client: Client,
    messages: u64,
}

impl Track {
    /// Fills three streams: one with two tokens to filter by, one with two partitions, and one with three.
    pub(crate) async fn prepare(messages: u64) -> Self {
        let plan = ServerPlan {
            kind: ServerKind::New,
            extra: String::new(),
        };
        let server = Server::start(&plan).await;
        let client = Client::connect(&server, ConnectOptions::new()).await;
        let track = Self {
            server,
            client,
            messages,
        };
        let subject = |number| {
            format!(
                "bench.{}.{}.{}",
                number % 2,
                number % 3,
                number / 6 % (CUSTOMERS / 6)
            )
        };
        track
            .store("BENCH", &json!({ "subjects": ["bench.>"] }), subject)
            .await;
        for count in [2, 3] {
            let partitioned = format!("part.{{{{partition({count},1)}}}}.{{{{wildcard(1)}}}}");
            let arrives = format!("arrives{count}");
            let config = json!({ "subjects": [format!("{arrives}.*")],
                                 "subject_transform": { "src": format!("{arrives}.*"), "dest": partitioned } });
            let subject = |number| format!("{arrives}.{}", number % CUSTOMERS);
            track
                .store(&format!("PARTS{count}"), &config, subject)
                .await;
        }
        track
    }

    async fn store(
        &self,
        stream: &str,
        own: &Value,
        subject: impl Fn(u64) -> String + Send + Sync,
    ) {
        let mut config = json!({ "name": stream, "retention": "limits", "storage": "file", "num_replicas": 1,
                                 "discard": "old" });
        config
            .as_object_mut()
            .unwrap()
            .extend(own.as_object().unwrap().clone());
        self.client.create_stream(&config).await;
        publish(&self.client, stream, self.messages, |number| {
            (subject(number), payload(number))
        })
        .await;
    }

    /// Runs one case. The daemons are ready before the server delivers the first message. The bench measures from when a quarter
    /// is settled, since the first pulls of a daemon are small, until everything is settled.
    pub(crate) async fn carry(&self, case: &Case) -> Figures {
        let (stream, filters) = filters(case);
        let durables: Vec<String> = (0..filters.len())
            .map(|number| format!("worker-{number}"))
            .collect();
        for (durable, filter) in durables.iter().zip(&filters) {
            self.create_durable(case, &stream, durable, filter.as_deref())
                .await;
        }
        let line = match case.round_trip {
            Some(round_trip) => Some(Line::start(self.server.port(), round_trip, None).await),
            None => None,
        };
        let url = line.as_ref().map_or_else(|| self.server.url(), Line::url);
        let folder = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let mut daemons = Vec::new();
        for number in 0..case.daemons {
            let durable = &durables[number % durables.len()];
            let place = folder.path().join(number.to_string());
            let mut daemon = Daemon::start(&settings(case, &url, &stream, durable, &place), &[]);
            daemon.ready().await;
            daemons.push(daemon);
        }
        for durable in &durables {
            self.client
                .api(&format!("CONSUMER.PAUSE.{stream}.{durable}"), &json!({}))
                .await;
        }
        let figures = self.measure(case, &stream, &durables, &mut daemons).await;
        // The bench kills the daemons: they have nothing in memory any more, and an orderly stop would wait for the open pulls.
        drop(daemons);
        for durable in &durables {
            self.client
                .api(&format!("CONSUMER.DELETE.{stream}.{durable}"), &Value::Null)
                .await;
        }
        figures
    }

    async fn create_durable(&self, case: &Case, stream: &str, durable: &str, filter: Option<&str>) {
        let first = self.messages - self.carried(case) + 1;
        let mut config = json!({ "durable_name": durable, "ack_policy": "explicit", "replay_policy": "instant",
                                 "deliver_policy": "by_start_sequence", "opt_start_seq": first,
                                 "max_ack_pending": case.max_ack_pending, "pause_until": "2199-01-01T00:00:00Z" });
        if let Some(filter) = filter {
            config["filter_subject"] = json!(filter);
        }
        if case.split == Split::Pinned {
            config["priority_groups"] = json!(["jetsink"]);
            config["priority_policy"] = json!("pinned_client");
            config["priority_timeout"] = json!(30_000_000_000_u64);
        }
        self.client.create_consumer(stream, &config).await;
    }

    fn carried(&self, case: &Case) -> u64 {
        case.messages.unwrap_or(self.messages).min(self.messages)
    }

    async fn measure(
        &self,
        case: &Case,
        stream: &str,
        durables: &[String],
        daemons: &mut [Daemon],
    ) -> Figures {
        let mut watch = Watch::of(&self.client, stream, durables);
        let measured = self.carried(case) / 4 * 3;
        let began = watch.until(|look| look.left <= measured).await;
        let (used_before, written_before) = (self.used(daemons), written(daemons).await);
        let (mut looks, mut unacknowledged) = (0, 0);
        let ended = watch
            .until(|look: &StreamSnapshot| {
                for daemon in &mut *daemons {
                    assert_eq!(
                        daemon.ended(),
                        None,
                        "the daemon works to the end:\n{}",
                        daemon.log()
                    );
                }
                (looks, unacknowledged) = (looks + 1, unacknowledged + look.unacknowledged);
                look.left == 0
            })
            .await;
        let (used, written) = (self.used(daemons), written(daemons).await);
        let count = number(began.left);
        let each = |used: Duration, before: Duration| (used - before).as_secs_f64() * 1e6 / count;
        Figures {
            messages_per_second: per_second(began.left, ended.at - began.at),
            server: each(used.0, used_before.0),
            daemons: each(used.1, used_before.1),
            write_seconds: (written.0 - written_before.0) / (written.1 - written_before.1),
            filled: number(unacknowledged) / number(looks) / number(case.max_ack_pending),
        }
    }

    /// Processor time so far: the server's, and that of all daemons together.
    fn used(&self, daemons: &[Daemon]) -> (Duration, Duration) {
        (
            processor_time(self.server.id()),
            daemons.iter().map(Daemon::processor_time).sum(),
        )
    }
}

/// The stream, and the filter of each durable.
fn filters(case: &Case) -> (String, Vec<Option<String>>) {
    let daemons = case.daemons;
    match (case.split, daemons) {
        (Split::Shared | Split::Pinned, _) => ("BENCH".into(), vec![None]),
        (Split::Filters, 2) => (
            "BENCH".into(),
            (0..2).map(|own| Some(format!("bench.{own}.>"))).collect(),
        ),
        (Split::Filters, 3) => (
            "BENCH".into(),
            (0..3).map(|own| Some(format!("bench.*.{own}.>"))).collect(),
        ),
        (Split::Partitions, 2 | 3) => (
            format!("PARTS{daemons}"),
            (0..daemons)
                .map(|own| Some(format!("part.{own}.*")))
                .collect(),
        ),
        (Split::Filters | Split::Partitions, _) => {
            panic!("the streams are made for two or three daemons")
        }
    }
}

fn settings(case: &Case, url: &str, stream: &str, durable: &str, place: &Path) -> Settings {
    let mut settings = Settings::default();
    settings
        .set("nats.servers", vec![url.to_owned()])
        .set("consumer.stream", stream)
        .set("consumer.durable", durable)
        .set("sink.type", "file")
        .set("sink.file.directory", place.to_str().unwrap());
    if case.split == Split::Pinned {
        settings.set("consumer.priority_group", "jetsink");
    }
    if let Some((size, at_once)) = case.batches {
        settings
            .set("delivery.batch_size", size)
            .set("delivery.max_in_flight_batches", at_once)
            // Nothing is rejected here, so nearly all of `max_ack_pending` is for batches.
            .set("delivery.max_parked", 1);
    }
    settings
}

/// How many seconds all writes have taken so far, and the number of writes.
async fn written(daemons: &[Daemon]) -> (f64, f64) {
    let mut sum = (0.0, 0.0);
    for daemon in daemons {
        let metrics = daemon.metrics().await.unwrap();
        sum.0 += metrics.sum("jetsink_write_seconds_sum", &[]);
        sum.1 += metrics.sum("jetsink_write_seconds_count", &[]);
    }
    sum
}

fn number(count: u64) -> f64 {
    f64::from(u32::try_from(count).unwrap())
}

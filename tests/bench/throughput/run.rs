//! The server with the messages, and one run of one contestant.

use std::fmt;
use std::path::Path;
use std::process::Command;

use async_nats::ConnectOptions;
use jetsink_harness::daemon::processor_time;
use jetsink_harness::{Client, Daemon, Server, ServerKind, ServerPlan, Settings};
use jetsink_stages::authenticity::Algorithm;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::contestant::Contestant;
use crate::shared::{
    Bare, Watch, payload, peak_rss_kib, per_second, publish, publish_with_headers, typed,
};
use crate::transforms::{self, ProtobufOrders};
use crate::{bare, instructions, nats_bench, signatures};

/// Unacknowledged messages that the durable allows: more than any contestant has in memory.
const MAX_ACK_PENDING: u64 = 10_000;

/// Nobody has its private key.
const PUBLIC_KEY: &str = "-----BEGIN PUBLIC KEY-----
MCowBQYDK2VuAyEAzh1URQvPtZkLZML33q0m1ezZZhYj1lwswtTiL2ZTBwA=
-----END PUBLIC KEY-----";

/// The figures of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Figures {
    pub(crate) messages_per_second: f64,
    pub(crate) peak_rss_kib: u64,
    /// Processor time for each message, of the program and of the server.
    pub(crate) microseconds: [f64; 2],
}

impl fmt::Display for Figures {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            messages_per_second,
            peak_rss_kib,
            microseconds: [own, servers],
        } = self;
        write!(
            formatter,
            "{messages_per_second:.0} messages/s, {peak_rss_kib} KiB, {own:.1} µs and {servers:.1} µs of the server"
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
    pub(crate) async fn prepare(messages: u64, subjects: u64) -> Self {
        let plan = ServerPlan {
            kind: ServerKind::New,
            extra: String::new(),
        };
        let server = Server::start(&plan).await;
        let client = Client::connect(&server, ConnectOptions::new()).await;
        for (stream, subjects) in [
            ("BENCH", "bench.>"),
            ("SIGNED", "signed.>"),
            ("ED25519", "ed25519.>"),
            ("PROTOBUF", "protobuf.>"),
            ("TYPED", "typed.>"),
        ] {
            client
                .create_stream(
                    &json!({ "name": stream, "subjects": [subjects], "retention": "limits",
                                        "storage": "file", "num_replicas": 1, "discard": "old" }),
                )
                .await;
        }
        publish(&client, "BENCH", messages, |number| {
            (
                format!("bench.orders-{}", number % subjects),
                payload(number),
            )
        })
        .await;
        Self {
            server,
            client,

            messages,
        }
    }

    /// Publishes the messages of a contestant that verifies signatures.
    pub(crate) async fn publish_signed(&self, contestant: Contestant, messages: u64) {
        let (subject, algorithm) = if contestant == Contestant::AllChecks {
            ("ed25519.orders", Algorithm::Ed25519)
        } else {
            ("signed.orders", Algorithm::HmacSha256)
        };
        let key = signatures::key(algorithm);
        publish_with_headers(&self.client, contestant.stream(), messages, |number| {
            let payload = payload(number);
            let headers = signatures::headers(&key, subject, &payload);
            (subject.to_owned(), headers, payload)
        })
        .await;
    }

    pub(crate) async fn publish_protobuf(&self, messages: u64) {
        let orders = ProtobufOrders::new();
        publish(&self.client, "PROTOBUF", messages, |number| {
            ("protobuf.orders".to_owned(), orders.payload(number))
        })
        .await;
    }

    pub(crate) async fn publish_typed(&self, messages: u64) {
        publish(&self.client, "TYPED", messages, |number| {
            ("typed.orders".to_owned(), typed::order(number).into_bytes())
        })
        .await;
    }

    /// Runs the daemon under callgrind, on the messages from stream sequence `first` on, with
    /// further settings. Returns the instructions of its process, from start to exit.
    pub(crate) async fn count_instructions(
        &self,
        contestant: Contestant,
        first: u64,
        further: &Settings,
        profile: &Path,
    ) -> u64 {
        let folder = self.begin_run(contestant, first).await;
        let mut settings = self.settings(contestant, folder.path());
        settings.merge(further);
        let daemon = Daemon::start_under(&instructions::launcher(profile), &settings, &[]);
        self.watch(contestant, daemon.id()).await;
        daemon.stop().await;
        self.end_run(contestant).await;
        instructions::read(profile)
    }

    /// Runs one contestant on the messages from stream sequence `first` on.
    pub(crate) async fn carry(&self, contestant: Contestant, first: u64) -> Figures {
        let folder = self.begin_run(contestant, first).await;
        let figures = if let Some(mut command) = self.bare_command(contestant, folder.path()) {
            let child = Bare(command.spawn().unwrap());
            self.watch(contestant, child.0.id()).await
        } else {
            let mut daemon = Daemon::start(&self.settings(contestant, folder.path()), &[]);
            let figures = self.watch(contestant, daemon.id()).await;
            assert_eq!(
                daemon.ended(),
                None,
                "the daemon works to the end:\n{}",
                daemon.log()
            );
            let metrics = daemon.metrics().await.unwrap();
            let skipped = metrics.sum("jetsink_messages_skipped_total", &[]);
            assert_eq!(skipped, 0.0, "a skip is less work than a write");
            daemon.stop().await;
            figures
        };
        self.end_run(contestant).await;
        figures
    }

    /// Creates the durable of a run, and the folder for its files.
    async fn begin_run(&self, contestant: Contestant, first: u64) -> TempDir {
        let (stream, durable) = (contestant.stream(), contestant.durable());
        let ack_policy = contestant.ack_policy();
        self.client
            .create_consumer(
                stream,
                &json!({ "durable_name": durable, "ack_policy": ack_policy, "deliver_policy": "by_start_sequence",
                         "opt_start_seq": first, "replay_policy": "instant", "max_ack_pending": MAX_ACK_PENDING }),
            )
            .await;
        TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
    }

    async fn end_run(&self, contestant: Contestant) {
        let (stream, durable) = (contestant.stream(), contestant.durable());
        self.client
            .api(&format!("CONSUMER.DELETE.{stream}.{durable}"), &Value::Null)
            .await;
    }

    /// `None` if the contestant is the daemon.
    fn bare_command(&self, contestant: Contestant, folder: &Path) -> Option<Command> {
        if contestant == Contestant::NatsBench {
            return Some(nats_bench::command(
                &self.server.url(),
                contestant.stream(),
                contestant.batch_size(),
                self.messages,
            ));
        }
        matches!(contestant, Contestant::Bare(_))
            .then(|| bare::command(contestant, &self.server.url(), &folder.join("lines")))
    }

    fn settings(&self, contestant: Contestant, folder: &Path) -> Settings {
        let mut settings = Settings::default();
        settings
            .set("nats.servers", vec![self.server.url()])
            .set("consumer.stream", contestant.stream())
            .set("consumer.durable", contestant.name())
            // A stop waits for the open pulls.
            .set("consumer.expires", "1s")
            .set("consumer.ack_policy", contestant.ack_policy())
            .set("sink.type", "file")
            .set("sink.file.directory", folder.join("sink").to_str().unwrap())
            .set(
                "sink.file.record",
                if contestant == Contestant::Payload {
                    "payload"
                } else {
                    "full"
                },
            )
            .set(
                "delivery.ack_confirmation.enabled",
                contestant == Contestant::Confirmed,
            );
        let file = |name: &str, text: &str| {
            let path = folder.join(name);
            std::fs::write(&path, text).unwrap();
            path.to_str().unwrap().to_owned()
        };
        if contestant == Contestant::SmallBatches {
            settings.set(
                "delivery.batch_size",
                i64::try_from(contestant.batch_size()).unwrap(),
            );
        }
        let checks = match contestant {
            Contestant::Schema => format!(
                "[pre_sink_policy]\nenabled = true\n[[pre_sink_policy.rules]]\njson_schema = {:?}",
                file("schema.json", SCHEMA)
            ),
            Contestant::Signed => {
                let secret = signatures::key(Algorithm::HmacSha256).secret_text();
                signatures::rule(Algorithm::HmacSha256, &file("key", secret.expose()))
            }
            Contestant::AllChecks => {
                let public = signatures::key(Algorithm::Ed25519).public_text().unwrap();
                signatures::rule(Algorithm::Ed25519, &file("key", &public))
                    + signatures::SIZE_AND_POLICY
            }
            Contestant::Filter => transforms::FILTER.to_owned(),
            Contestant::FilterMaskSet => [transforms::FILTER, transforms::MASK_AND_SET].concat(),
            Contestant::Encrypted => format!(
                "[[encryption.rules]]\nrecipients = [{{ key_id = \"bench\", public_key_file = {:?} }}]",
                file("bench.pub", PUBLIC_KEY)
            ),
            Contestant::Protobuf => {
                transforms::decode_rule(&file("order.proto", transforms::PROTO))
            }
            Contestant::Bare(_)
            | Contestant::NatsBench
            | Contestant::TypedColumns
            | Contestant::ProtobufRaw
            | Contestant::Payload
            | Contestant::Full
            | Contestant::SmallBatches
            | Contestant::Confirmed
            | Contestant::Cumulative => String::new(),
        };
        settings.merge(&Settings::parse(&checks));
        settings
    }

    /// Measures from the first delivery of the durable until everything is settled.
    async fn watch(&self, contestant: Contestant, process: u32) -> Figures {
        let durables = [contestant.durable().to_owned()];
        let mut watch = Watch::of(&self.client, contestant.stream(), &durables);
        let server = processor_time(self.server.id());
        let began = watch.until(|look| look.delivered > 0).await;
        let ended = watch.until(|look| look.left == 0).await;
        let messages = per_second(began.left, std::time::Duration::from_secs(1));
        let used = [
            processor_time(process),
            processor_time(self.server.id()) - server,
        ];
        Figures {
            messages_per_second: per_second(began.left, ended.at - began.at),
            peak_rss_kib: peak_rss_kib(process),
            microseconds: used.map(|used| used.as_secs_f64() * 1e6 / messages),
        }
    }
}

const SCHEMA: &str = r#"{
    "type": "object",
    "required": ["order", "customer", "lines"],
    "properties": {
        "order": { "type": "integer" },
        "customer": { "type": "string", "pattern": "^c-[0-9]+$" },
        "total": { "type": "number", "minimum": 0 },
        "lines": { "type": "array", "items": { "type": "object", "required": ["sku", "count"] } }
    }
}"#;

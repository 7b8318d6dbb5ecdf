//! A cluster of three nodes, streams of three replicas and two daemons; nodes, leaders, daemons and the network fail in turn.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jetsink_harness::{
    Client, Cluster, Daemon, Proxy, RigPlan, Settings, ensure, eventually, stays,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::Instant;

use crate::in_flight::InFlight;
use crate::outcome;
use crate::traffic::Traffic;

/// Longer than three missed pings.
const PARTITION: Duration = Duration::from_secs(8);
/// The pause between two messages.
const PAUSE: Duration = Duration::from_millis(5);
/// The ack wait of the test that counts duplicates. A stall of four seconds must neither hide the
/// peak from [`InFlight`] nor cause redeliveries of its own.
const LONG_ACK_WAIT_NANOS: u64 = 7_000_000_000;
const BATCH: usize = 20;
const BATCHES: usize = 4;

pub(crate) struct Setup {
    pub(crate) cluster: Cluster,
    pub(crate) client: Client,
    folder: TempDir,
    pub(crate) traffic: Traffic,
    in_flight: InFlight,
    /// How many messages are in both directories so far.
    repeated: usize,
    /// What each fault did, as it is printed.
    report: String,
}

impl Setup {
    async fn start(plan: RigPlan) -> Self {
        Self::start_with(plan, async |urls| Traffic::start(urls, PAUSE).await).await
    }

    /// Starts with a short ack wait, and traffic that contains only good messages.
    pub(crate) async fn start_good() -> Self {
        let plan = RigPlan::redelivering();
        Self::start_with(plan, async |urls| Traffic::start_good(urls, PAUSE).await).await
    }

    async fn start_with(plan: RigPlan, traffic: impl AsyncFnOnce(Vec<String>) -> Traffic) -> Self {
        let (cluster, client) = Cluster::start().await;
        let plan = plan
            .source("num_replicas", 3)
            .dead_letters("num_replicas", 3);
        plan.make(&client).await;
        for stream in ["SRC", "DLQ"] {
            client.all_replicas_current(stream).await;
        }
        let traffic = traffic(cluster.urls()).await;
        let folder = tempfile::tempdir().unwrap();
        let in_flight = InFlight::watch(cluster.urls()).await;
        Self {
            cluster,
            client,
            folder,
            traffic,
            in_flight,
            repeated: 0,
            report: String::new(),
        }
    }

    pub(crate) fn directory(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn settings(&self, urls: Vec<String>, directory: &Path) -> Settings {
        let mut settings = Settings::parse(
            r#"
            [consumer]
            stream = "SRC"
            durable = "w"
            [dead_letter]
            subject = "dlq.src"
            stream = "DLQ"
            [size_policy]
            max_payload_bytes = "1 KiB"
            [sink]
            type = "file"
            "#,
        );
        settings
            .set("nats.servers", urls)
            .set("nats.ping_interval", "1s")
            .set("delivery.batch_size", i64::try_from(BATCH).unwrap())
            .set(
                "delivery.max_in_flight_batches",
                i64::try_from(BATCHES).unwrap(),
            )
            .set("sink.file.directory", directory.to_str().unwrap());
        settings
    }

    /// Waits until one of these directories has a message that the stream has confirmed after this call. Notes how long the
    /// stream took to confirm a message, and how long it took until a daemon had written one.
    pub(crate) async fn recovers(&mut self, fault: &str, directories: &[&Path]) {
        let (began, before) = (Instant::now(), self.traffic.ledger.last());
        let mut confirmed = None;
        let found = eventually(
            &format!("new messages are written after: {fault}"),
            async || {
                if self.traffic.ledger.last() > before {
                    confirmed.get_or_insert_with(|| began.elapsed());
                }
                let written = directories
                    .iter()
                    .map(|own| outcome::newest(own))
                    .max()
                    .unwrap_or_default();
                if written > before {
                    Ok(written)
                } else {
                    Err(format!("{written} written, {before} confirmed"))
                }
            },
        )
        .await;
        let written = began.elapsed();
        let (confirmed, written) = (
            confirmed.unwrap_or(written).as_secs_f64(),
            written.as_secs_f64(),
        );
        writeln!(
            self.report,
            "{confirmed:6.1} s {written:6.1} s  {fault} (sequence {found})"
        )
        .unwrap();
    }

    /// The same. Then checks that no more messages are in both directories than were in flight.
    async fn costs_no_more_than_was_in_flight(&mut self, fault: &str, directories: &[&Path]) {
        self.recovers(fault, directories).await;
        let delivered = self.client.durable_with_leader().await["delivered"]["stream_seq"].as_u64();
        eventually(
            "every message that was delivered until now is settled",
            async || {
                let info = self
                    .client
                    .try_api("CONSUMER.INFO.SRC.w", &Value::Null)
                    .await?;
                ensure(
                    info["ack_floor"]["stream_seq"].as_u64() >= delivered,
                    info.to_string(),
                )
            },
        )
        .await;
        let before = std::mem::replace(&mut self.repeated, outcome::repeated(directories));
        let (repeated, in_flight) = (self.repeated - before, self.in_flight.take_highest());
        writeln!(
            self.report,
            "                    {in_flight} in flight, {repeated} of them in both directories"
        )
        .unwrap();
        assert!(
            repeated <= in_flight,
            "more written twice than in flight:\n{}",
            self.report
        );
    }

    /// Kills each node in turn, and starts it again.
    async fn lose_every_node(&mut self, directories: &[&Path]) {
        for number in 0..self.cluster.nodes.len() {
            self.cluster.nodes[number].kill();
            self.costs_no_more_than_was_in_flight(&format!("node {number} killed"), directories)
                .await;
            self.cluster.nodes[number].restart().await;
            for stream in ["SRC", "DLQ"] {
                self.client.all_replicas_current(stream).await;
            }
            self.costs_no_more_than_was_in_flight(
                &format!("node {number} started again"),
                directories,
            )
            .await;
        }
    }

    async fn depose(&mut self, subject: &str, directories: &[&Path]) {
        self.client.api(subject, &Value::Null).await;
        self.costs_no_more_than_was_in_flight(subject, directories)
            .await;
    }

    /// Ends the traffic and waits until the durable has nothing left.
    pub(crate) async fn quiet(self) -> (Client, Cluster, TempDir, crate::traffic::Ledger, String) {
        let ledger = self.traffic.stop().await;
        let client = self.client;
        client.drained("SRC", "w").await;
        (client, self.cluster, self.folder, ledger, self.report)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_leaders_daemons_and_the_network_fail_in_turn_and_nothing_is_lost() {
    let plan = RigPlan::unlimited_deliveries().durable("ack_wait", LONG_ACK_WAIT_NANOS);
    let mut setup = Setup::start(plan).await;
    let (one, two) = (setup.directory("one"), setup.directory("two"));
    let directories = [one.as_path(), two.as_path()];
    let mut proxies = Vec::new();
    for node in &setup.cluster.nodes {
        proxies.push(Proxy::start(node.port()).await);
    }
    let settings_one = setup.settings(setup.cluster.urls(), &one);
    let settings_two = setup.settings(proxies.iter().map(Proxy::url).collect(), &two);
    let mut first = Daemon::start(&settings_one, &[]);
    let mut second = Daemon::start(&settings_two, &[]);
    first.ready().await;
    second.ready().await;

    setup.lose_every_node(&directories).await;
    setup
        .depose("STREAM.LEADER.STEPDOWN.SRC", &directories)
        .await;
    setup
        .depose("CONSUMER.LEADER.STEPDOWN.SRC.w", &directories)
        .await;
    setup
        .depose("STREAM.LEADER.STEPDOWN.DLQ", &directories)
        .await;

    first.kill();
    setup
        .costs_no_more_than_was_in_flight("daemon one killed", &directories)
        .await;
    let mut first = Daemon::start(&settings_one, &[]);
    first.ready().await;
    setup.recovers("daemon one started again", &[&one]).await;

    proxies.iter().for_each(Proxy::silence);
    setup.recovers("daemon two cut off", &[&one]).await;
    stays(PARTITION, "the other daemon goes on", async || {
        first.readiness().await.map(drop)
    })
    .await;
    eventually("a daemon without a connection is not ready", async || {
        let seen = second.readiness().await?;
        ensure(!seen.ready, seen.body)
    })
    .await;
    proxies.iter().for_each(Proxy::open);
    setup
        .costs_no_more_than_was_in_flight("daemon two back", &directories)
        .await;

    first.ready().await;
    second.ready().await;
    let (client, _cluster, _folder, ledger, report) = setup.quiet().await;
    first.stop().await;
    second.stop().await;
    let twice = outcome::check(&client, &directories, &ledger).await;
    println!(
        "confirmed and written again after each fault:\n{report}{twice} of {} in both directories",
        ledger.last()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn two_daemons_with_one_directory_take_turns_and_store_each_message_once() {
    let mut setup = Setup::start(RigPlan::redelivering()).await;
    let shared = setup.directory("shared");
    let settings = setup.settings(setup.cluster.urls(), &shared);
    let mut active = Daemon::start(&settings, &[]);
    active.ready().await;
    let mut standby = Daemon::start(&settings, &[]);
    standby.not_ready_because("sink_locked").await;
    for round in 0..2 {
        active.kill();
        setup
            .recovers(
                &format!("round {round}: the active daemon killed"),
                &[&shared],
            )
            .await;
        standby.ready().await;
        active = std::mem::replace(&mut standby, Daemon::start(&settings, &[]));
        setup.cluster.nodes[round].kill();
        setup
            .recovers(&format!("round {round}: node {round} killed"), &[&shared])
            .await;
        setup.cluster.nodes[round].restart().await;
        setup.client.all_replicas_current("SRC").await;
        setup.client.all_replicas_current("DLQ").await;
    }
    let (client, _cluster, _folder, ledger, report) = setup.quiet().await;
    active.stop().await;
    standby.stop().await;
    outcome::check(&client, &[&shared], &ledger).await;
    println!("confirmed and written again after each fault:\n{report}");
}

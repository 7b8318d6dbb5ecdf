//! An upgrade of a cluster, and the loss of its quorum. No daemon may need a restart when every node is stopped in turn in lame
//! duck mode, or when two of three nodes are down at once.

use std::path::Path;
use std::time::Duration;

use jetsink_harness::{Daemon, ensure, eventually, eventually_promptly, stays};
use tokio::time::Instant;

use crate::cluster::Setup;
use crate::outcome;

/// The shortest outage. A leader needs ten seconds or more to notice the loss of its followers.
const OUTAGE: Duration = Duration::from_secs(14);

/// Checks that everything is settled and that each daemon still runs and is ready. Returns their logs.
async fn stop_and_verify(setup: Setup, daemons: [Daemon; 2], directories: &[&Path]) -> String {
    let (client, _cluster, _folder, ledger, report) = setup.quiet().await;
    let mut logs = String::new();
    for mut daemon in daemons {
        daemon.ready().await;
        logs.push_str(&daemon.log());
        daemon.stop().await;
    }
    // The ledger has no message that breaks the policy: not one dead letter may be there.
    let twice = outcome::check(&client, directories, &ledger).await;
    println!(
        "confirmed and written again after each fault:\n{report}{twice} of {} in both directories",
        ledger.last()
    );
    logs
}

impl Setup {
    async fn wait_for_replicas(&self) {
        for stream in ["SRC", "DLQ"] {
            self.client.all_replicas_current(stream).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_is_upgraded_in_lame_duck_mode_and_no_daemon_restarts() {
    let mut setup = Setup::start_good().await;
    let (one, two) = (setup.directory("one"), setup.directory("two"));
    let directories = [one.as_path(), two.as_path()];
    let urls = setup.cluster.urls();
    let mut daemons = directories.map(|own| Daemon::start(&setup.settings(urls.clone(), own), &[]));
    for daemon in &mut daemons {
        daemon.ready().await;
    }
    for number in 0..setup.cluster.nodes.len() {
        let led = setup.client.durable_leader().await == number;
        let began = Instant::now();
        setup.cluster.nodes[number].lame_duck().await;
        let took = began.elapsed().as_secs_f64();
        let what = format!(
            "node {number} left in {took:.1} s{}",
            if led { ", it led the durable" } else { "" }
        );
        setup.recovers(&what, &directories).await;
        setup.cluster.nodes[number].restart().await;
        setup.wait_for_replicas().await;
        setup
            .recovers(&format!("node {number} started again"), &directories)
            .await;
    }
    let logs = stop_and_verify(setup, daemons, &directories).await;
    let errors = logs
        .lines()
        .filter(|line| line.contains(" ERROR "))
        .collect::<Vec<_>>();
    assert!(
        errors.is_empty(),
        "an upgrade is no error: {}",
        errors.join("\n")
    );
}

/// Checks that the daemon responds on `/readyz` for this long, and prints each change.
async fn watch_readiness(daemon: &mut Daemon, duration: Duration) {
    let began = Instant::now();
    let mut last = String::new();
    stays(duration, "the daemon responds on /readyz", async || {
        let body = daemon.readiness().await?.body;
        let reasons = body.replace('\n', "; ");
        if reasons != last {
            println!(
                "{:6.1} s after the loss, daemon {}: {reasons}",
                began.elapsed().as_secs_f64(),
                daemon.id()
            );
            last = reasons;
        }
        Ok(())
    })
    .await;
}

async fn ensure_not_ready(daemon: &mut Daemon) -> Result<(), String> {
    let seen = daemon.readiness().await?;
    ensure(
        !seen.ready && !seen.body.trim().is_empty(),
        format!("{seen:?}"),
    )
}

/// Starts two daemons, and kills two of three nodes. One daemon can connect to every node, the
/// other only to the survivor. Returns the daemons and the numbers of the killed nodes.
async fn lose_quorum(setup: &mut Setup, leader_survives: bool) -> ([Daemon; 2], Vec<usize>) {
    let leader = setup.client.durable_leader().await;
    let count = setup.cluster.nodes.len();
    let survivor = if leader_survives {
        leader
    } else {
        (leader + 1) % count
    };
    let urls = setup.cluster.urls();
    let survivor_url = vec![urls[survivor].clone()];
    let mut daemons = [
        Daemon::start(&setup.settings(urls, &setup.directory("one")), &[]),
        Daemon::start(&setup.settings(survivor_url, &setup.directory("two")), &[]),
    ];
    for daemon in &mut daemons {
        daemon.ready().await;
    }
    eventually_promptly("messages flow", async || {
        let confirmed = setup.traffic.ledger.last();
        ensure(confirmed >= 200, format!("{confirmed} confirmed"))
    })
    .await;
    let killed: Vec<_> = (0..count).filter(|number| *number != survivor).collect();
    for number in &killed {
        setup.cluster.nodes[*number].kill();
    }
    (daemons, killed)
}

async fn check_quorum_recovery(leader_survives: bool) {
    let mut setup = Setup::start_good().await;
    let (one, two) = (setup.directory("one"), setup.directory("two"));
    let directories = [one.as_path(), two.as_path()];
    let (mut daemons, killed) = lose_quorum(&mut setup, leader_survives).await;
    let [first, second] = &mut daemons;
    tokio::join!(
        watch_readiness(first, OUTAGE),
        watch_readiness(second, OUTAGE)
    );
    for daemon in &mut daemons {
        eventually("the daemon is not ready, with a reason", async || {
            ensure_not_ready(daemon).await
        })
        .await;
    }
    for number in killed {
        setup.cluster.nodes[number].restart().await;
    }
    setup
        .recovers("two nodes started again", &directories)
        .await;
    let logs = stop_and_verify(setup, daemons, &directories).await;
    assert!(
        !logs.contains("is the sink slow"),
        "the logs blame the sink: {logs}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_quorum_with_the_leader_left_is_reported_and_costs_no_message() {
    check_quorum_recovery(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_quorum_without_the_leader_is_reported_and_costs_no_message() {
    check_quorum_recovery(false).await;
}

mod timing {
    use super::*;

    /// Readiness must report a lost quorum within this time.
    const DETECTION_LIMIT: Duration = Duration::from_secs(10);
    /// How long readiness is checked after that.
    const OBSERVATION: Duration = Duration::from_secs(4);

    async fn check_readiness(daemon: &mut Daemon) {
        // Earlier reasons do not count: the daemon can be connecting to another node.
        watch_readiness(daemon, DETECTION_LIMIT).await;
        stays(
            OBSERVATION,
            "the daemon is not ready, with a reason",
            async || ensure_not_ready(daemon).await,
        )
        .await;
    }

    async fn check_detection_time(leader_survives: bool) {
        let mut setup = Setup::start_good().await;
        let ([mut first, mut second], _) = lose_quorum(&mut setup, leader_survives).await;
        tokio::join!(check_readiness(&mut first), check_readiness(&mut second));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_lost_quorum_with_the_leader_left_is_reported_within_ten_seconds() {
        check_detection_time(true).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_lost_quorum_without_the_leader_is_reported_within_ten_seconds() {
        check_detection_time(false).await;
    }
}

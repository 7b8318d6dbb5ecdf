//! A daemon that has been idle for two minutes. One test covers everything, because of that wait.

use std::time::Duration;

use futures_util::StreamExt as _;
use jetsink_harness::shell::Shell;
use jetsink_harness::{Daemon, ServerKind, ensure, eventually};
use serde_json::json;
use tokio::time::timeout;

use super::watchers::{create_durable, has_metric, terminate};

/// Returns once the daemon has not asked about any consumer for twice the usual watch interval.
async fn becomes_quiet(shell: &Shell) {
    let mut polls = shell
        .client
        .core()
        .subscribe("$JS.API.CONSUMER.INFO.>")
        .await
        .unwrap();
    eventually("the polls back off", async || {
        while timeout(Duration::from_secs(20), polls.next()).await.is_ok() {}
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_quiet_daemon_polls_rarely_and_still_stores_and_reports_a_loss() {
    let shell = Shell::new(ServerKind::New).await;
    create_durable(&shell, "ORDERS", "billing", -1).await;
    let set_up = "jetsink init --watch '*' -o all \
        && jetsink init --stream ORDERS --subject orders.new --durable files --to files -o all/files.toml \
        && jetsink init --stream ORDERS --subject orders.rare --durable paused --to paused -o all/paused.toml \
        && jetsink dlq init -c all";
    shell.run(set_up).await.assert_success();
    let mut daemon = Daemon::start_folder(&shell.path("all"), &[]);
    daemon.ready().await;
    becomes_quiet(&shell).await;
    assert_eq!(daemon.alive().await, Ok(true));
    has_metric(&daemon, "jetsink_warning", &["no_max_deliver"], 1.0).await;

    shell.publish("orders.new", 2).await;
    shell.client.drained("ORDERS", "files").await;
    has_metric(&daemon, "jetsink_messages_committed_total", &["files"], 2.0).await;
    terminate(&shell, "billing", 1).await;
    has_metric(&daemon, "jetsink_dead_letter_depth", &["billing"], 1.0).await;

    // No delivery wakes the paused pipeline, so only its polls can notice these messages.
    let pause = json!({ "pause_until": "2200-01-01T00:00:00Z" });
    shell
        .client
        .api("CONSUMER.PAUSE.ORDERS.paused", &pause)
        .await;
    shell.publish("orders.rare", 3).await;
    eventually("a snapshot has the backlog", async || {
        let last = daemon
            .metrics()
            .await?
            .sum("jetsink_stream_last_sequence", &["paused"]);
        ensure(last == 5.0, last.to_string())
    })
    .await;
    shell.client.api("STREAM.PURGE.ORDERS", &json!({})).await;
    has_metric(
        &daemon,
        "jetsink_warning",
        &["removed_unread", "paused"],
        1.0,
    )
    .await;
    daemon.stop().await;
}

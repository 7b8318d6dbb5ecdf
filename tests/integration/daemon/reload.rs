//! SIGHUP applies the whole file or nothing: by a swap of the checks, or by a restart of the pipeline.

use std::fs;
use std::path::Path;

use jetsink_harness::shell::Shell;
use jetsink_harness::{
    Daemon, Rig, ServerKind, Settings, ensure, eventually, oversized, sequences, small,
};
use rustix::process::Signal;
use serde_json::json;

/// Writes the configuration, sends SIGHUP, and waits until `jetsink status` has this text.
async fn reload(daemon: &Daemon, settings: &Settings, told: &str) {
    daemon.configure(settings);
    daemon.signal(Signal::HUP);
    eventually(told, async || {
        let (_, status) = daemon.status(&[]).await;
        ensure(status.contains(told), status)
    })
    .await;
}

async fn holds(directory: &Path, expected: &[u64]) {
    eventually("the directory has the messages", async || {
        ensure(directory.exists(), "no directory")?;
        let stored = sequences(directory);
        ensure(stored == expected, format!("{stored:?}"))
    })
    .await;
}

async fn reloads(daemon: &Daemon, outcome: &str) -> f64 {
    let metrics = daemon.metrics().await.unwrap();
    metrics.sum("jetsink_reloads_total", &[&format!("outcome={outcome:?}")])
}

/// The same pipeline with another durable, which begins at the next message, and another directory.
fn moved(settings: &Settings, directory: &Path) -> Settings {
    let mut moved = settings.clone();
    moved
        .set("consumer.durable", "moved")
        .set("consumer.deliver_policy", "new")
        .set("sink.file.directory", directory.to_str().unwrap());
    moved
}

#[tokio::test]
async fn a_reload_replaces_the_checks_or_nothing_without_a_restart() {
    let rig = Rig::start().await;
    let mut settings = rig.settings_for_small();
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let refused = rig.client.publish_many("src.a", oversized(1)).await;
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, refused);

    settings
        .set("size_policy.max_payload_bytes", "1 MiB")
        .set("logging.filter", "debug");
    let told = "These changes need a restart: logging.filter\n";
    reload(&daemon, &settings, told).await;
    let mut accepted = rig.client.publish_many("src.a", oversized(1)).await;
    rig.sink_holds(&accepted).await;

    settings
        .set("size_policy.max_payload_bytes", 1)
        .set("delivery.batch_size", 0);
    reload(&daemon, &settings, "SIGHUP: everything stays as it was: ").await;
    accepted.extend(rig.client.publish_many("src.a", oversized(1)).await);
    rig.sink_holds(&accepted).await;
    assert_eq!(reloads(&daemon, "failed").await, 1.0);
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(
        metrics.sum("jetsink_key_reloads_total", &["outcome=\"failed\""]),
        0.0,
        "this daemon has no keys"
    );
    assert_eq!(daemon.log().matches("has bound the durable").count(), 1);
    daemon.stop().await;
}

#[tokio::test]
async fn a_reload_restarts_the_pipeline_and_keeps_its_metrics_and_its_listener() {
    let rig = Rig::start().await;
    let mut daemon = Daemon::start(&rig.settings(), &[]);
    daemon.ready().await;
    let before = rig.client.publish_many("src.a", small(3)).await;
    rig.drained().await;

    let directory = rig.folder().join("moved");
    let settings = moved(&rig.settings(), &directory);
    reload(&daemon, &settings, "the configuration was reloaded").await;
    let after = rig.client.publish_many("src.a", small(2)).await;
    holds(&directory, &after).await;
    rig.settled("SRC", "moved").await;
    assert_eq!(sequences(&rig.sink()), before);
    let (_, status) = daemon.get("/status").await;
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["pipeline"]["durable"], "moved");
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_messages_committed_total", &[]), 5.0);
    assert_eq!(reloads(&daemon, "succeeded").await, 1.0);
    daemon.stop().await;
}

#[tokio::test]
async fn a_reload_that_cannot_start_goes_back_to_the_whole_old_file() {
    let rig = Rig::start().await;
    let mut daemon = Daemon::start(&rig.settings(), &[]);
    daemon.ready().await;
    let mut published = Vec::new();
    for (key, value, cause) in [
        ("consumer.stream", "MISSING", "MISSING"),
        ("consumer.ack_wait", "77m", "ack_wait"),
    ] {
        let mut wrong = rig.settings();
        wrong
            .set(key, value)
            .set("size_policy.max_payload_bytes", 1);
        daemon.configure(&wrong);
        daemon.signal(Signal::HUP);
        daemon.warns("reload_failed", cause).await;
        published.extend(rig.client.publish_many("src.a", small(2)).await);
        rig.sink_holds(&published).await;
    }
    assert_eq!(reloads(&daemon, "failed").await, 2.0);
    assert_eq!(reloads(&daemon, "succeeded").await, 0.0);
    let metrics = daemon.metrics().await.unwrap();
    let warned = metrics.sum("jetsink_warning", &["warning=\"reload_failed\""]);
    assert_eq!(warned, 1.0);
    daemon.stop().await;
}

#[tokio::test]
async fn a_reload_works_while_the_pipeline_waits_at_its_start() {
    let rig = Rig::start().await;
    let mut owner = rig.daemon();
    owner.ready().await;
    let mut daemon = Daemon::start(&rig.settings(), &[]);
    daemon.not_ready_because("sink_locked").await;
    let directory = rig.folder().join("moved");
    let settings = moved(&rig.settings(), &directory);
    reload(&daemon, &settings, "the configuration was reloaded").await;
    daemon.ready().await;

    // A successor that waits is no failure, and can be replaced too.
    daemon.configure(&rig.settings());
    daemon.signal(Signal::HUP);
    daemon.not_ready_because("sink_locked").await;
    daemon.configure(&settings);
    daemon.signal(Signal::HUP);
    let published = rig.client.publish_many("src.a", small(2)).await;
    holds(&directory, &published).await;
    assert_eq!(reloads(&daemon, "failed").await, 0.0);
    daemon.stop().await;
}

#[tokio::test]
async fn a_reload_does_not_end_a_pipeline_that_waits_for_its_durable() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings.set("consumer.mode", "bind");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let durable = rig.client.consumer_info("SRC", "w").await["config"].clone();
    rig.client.api("CONSUMER.DELETE.SRC.w", &json!(null)).await;
    daemon.not_ready_because("consumer_gone").await;
    daemon.configure(settings.set("delivery.batch_size", 5));
    daemon.signal(Signal::HUP);
    daemon.not_ready_because("stopped").await;
    rig.client.create_consumer("SRC", &durable).await;
    let published = rig.client.publish_many("src.a", small(2)).await;
    rig.sink_holds(&published).await;
    daemon.stop().await;
}

#[cfg(feature = "sqlite")]
#[tokio::test]
async fn a_reload_opens_a_table_again_for_its_first_rule_that_deletes() {
    let rig = Rig::start().await;
    let path = rig.folder().join("rows.db");
    let with_rule = |otherwise: &str| {
        let mut settings = rig.settings();
        settings.unset("sink").merge(&Settings::parse(&format!(
            "transform.rules = [{{ keep = 'payload.shown', otherwise = '{otherwise}' }}]
             sink.type = 'sqlite'
             sink.sqlite = {{ path = {path:?}, table = 't', key = ['subject'] }}"
        )));
        settings
    };
    let mut daemon = Daemon::start(&with_rule("skip"), &[]);
    daemon.ready().await;
    for subject in ["src.a", "src.b"] {
        rig.client.publish(subject, r#"{"shown":true}"#).await;
    }
    rig.drained().await;
    let database = rusqlite::Connection::open(&path).unwrap();
    let addition = "ALTER TABLE t ADD COLUMN deleted INTEGER NOT NULL DEFAULT 0";
    database.execute(addition, []).unwrap();
    reload(&daemon, &with_rule("delete"), "was reloaded").await;
    rig.client.publish("src.a", r#"{"shown":false}"#).await;
    rig.drained().await;
    let query = "SELECT group_concat(subject) FROM t WHERE NOT deleted";
    let live: String = database.query_row(query, [], |row| row.get(0)).unwrap();
    assert_eq!(live, "src.b");
    daemon.stop().await;
}

/// A file for `jetsink run` that sends to standard output, with these further lines.
fn configure(shell: &Shell, lines: &str) {
    let text = format!(
        "consumer = {{ stream = 'ORDERS', durable = 'w', mode = 'reconcile', expires = '1s', {lines} }}\n\
         nats.servers = ['{}']\nsink.type = 'stdout'\n",
        shell.server.url()
    );
    fs::write(shell.path("jetsink.toml"), text).unwrap();
}

#[tokio::test]
async fn a_reload_keeps_what_the_command_line_has_added() {
    let shell = Shell::new(ServerKind::New).await;
    configure(&shell, "ack_wait = '10m'");
    let job = shell.start("exec jetsink run --apply --set consumer.max_ack_pending=777");
    job.logs("has bound").await;
    configure(&shell, "ack_wait = '20m', max_ack_pending = 5");
    job.signal(Signal::HUP);
    job.logs("was reloaded").await;
    let durable = shell.client.consumer_info("ORDERS", "w").await;
    assert_eq!(durable["config"]["ack_wait"], 1_200_000_000_000_u64);
    assert_eq!(durable["config"]["max_ack_pending"], 777);
}

#[tokio::test]
async fn a_backfill_refuses_a_reload_that_needs_a_restart() {
    let mut rig = Rig::start().await;
    let published = rig.client.publish_many("src.a", small(2)).await;
    let shell = Shell::new(ServerKind::New).await;
    let file = shell.path("jetsink.toml");
    fs::write(&file, rig.settings().text()).unwrap();
    rig.server.kill();
    let job = shell.start("exec jetsink run --until-end");
    job.logs("jetsink starts").await;
    let directory = rig.folder().join("moved");
    fs::write(&file, moved(&rig.settings(), &directory).text()).unwrap();
    job.signal(Signal::HUP);
    job.logs("a backfill cannot change").await;
    rig.server.restart().await;
    job.ends().await.assert_success();
    assert_eq!(sequences(&rig.sink()), published);
}

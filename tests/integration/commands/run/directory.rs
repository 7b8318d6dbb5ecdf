//! Backfills and audits of a directory.

use std::fs;

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind, sequences};
use rustix::process::Signal;
use serde_json::json;

use super::watchers::create_durable;

const BACKFILL: &str = "jetsink run -c all --until-end --dlq-init";
const AUDIT: &str = "jetsink audit -c all";

fn write_pipeline(shell: &Shell, name: &str, stream: &str, rest: &str) {
    let text = format!(
        "nats.servers = ['{}']\n\
         dead_letter = {{ subject = 'dlq.all', stream = 'ALL_DLQ' }}\n\
         consumer.stream = '{stream}'\n\
         consumer.durable = '{name}'\n\
         {rest}",
        shell.server.url()
    );
    fs::create_dir_all(shell.path("all")).unwrap();
    fs::write(shell.path(&format!("all/{name}.toml")), text).unwrap();
}

fn write_archive(shell: &Shell, name: &str, stream: &str) {
    let sink = format!(
        "sink = {{ type = 'file', file.directory = {:?} }}",
        shell.path(name)
    );
    write_pipeline(shell, name, stream, &sink);
}

#[tokio::test]
async fn a_directory_is_stored_and_audited_also_after_a_file_is_added() {
    let shell = Shell::new(ServerKind::New).await;
    shell
        .client
        .create_stream(&json!({ "name": "JOBS", "subjects": ["jobs.>"] }))
        .await;
    shell.publish("orders.new", 30).await;
    write_archive(&shell, "orders", "ORDERS");
    write_archive(&shell, "empty", "JOBS");
    assert_ended(&shell.run(BACKFILL).await, 0, "orders: complete: 30 stored");

    write_archive(&shell, "added", "ORDERS");
    let again = shell.run(BACKFILL).await;
    assert_ended(&again, 0, "orders: complete: 0 stored");
    assert!(!again.err.to_lowercase().contains("warn"), "{}", again.err);
    assert_eq!(sequences(&shell.path("added")), Vec::from_iter(1..=30));
    let names = shell.client.api("STREAM.NAMES", &json!({})).await;
    assert_eq!(
        names["streams"],
        json!(["ALL_DLQ", "JOBS", "ORDERS", "advisories-pipelines"])
    );
    let advisories = shell.client.stream_info("advisories-pipelines").await;
    assert_eq!(
        advisories["config"]["subjects"].as_array().unwrap().len(),
        6
    );

    create_durable(&shell, "ORDERS", "billing", 3).await;
    write_pipeline(&shell, "billing", "ORDERS", "consumer.mode = 'watch'");
    assert_ended(&shell.run(BACKFILL).await, 0, "billing: skipped");
    assert_eq!(
        shell.run(AUDIT).await.assert_success().text(),
        "added: clean: 30 stored\nbilling: skipped: it is a watcher\nempty: clean: 0 stored\norders: clean: 30 stored\n"
    );
    let damaged = shell
        .run(&format!(
            "sed -i 7d added/*.ndjson && {AUDIT} --format json"
        ))
        .await;
    assert_eq!(damaged.code, Some(1));
    let reports = damaged.lines();
    assert_eq!(reports[0]["pipeline"], "added");
    assert_eq!(reports[0]["counts"]["missing"], 1);
    assert_eq!(reports[3]["clean"], true);
}

#[tokio::test]
async fn a_failure_holds_no_other_pipeline_up_and_the_highest_code_wins() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 5).await;
    write_archive(&shell, "orders", "ORDERS");
    write_archive(&shell, "misspelt", "ODRERS");
    let ran = shell.run(BACKFILL).await;
    assert_ended(&ran, 69, "misspelt: failed: stream ODRERS");
    assert_ended(&ran, 69, "orders: complete: 5 stored");
    assert_eq!(shell.run(AUDIT).await.code, Some(69));

    write_pipeline(&shell, "invalid", "ORDERS", "sink.type = 'none'");
    assert_ended(&shell.run(BACKFILL).await, 78, "invalid: failed: ");
    let audit = shell.run(AUDIT).await;
    assert_eq!(audit.code, Some(78));
    assert!(
        audit.text().ends_with("orders: clean: 5 stored\n"),
        "{audit:?}"
    );

    for flags in [
        "run --until-sequence 3",
        "audit --sequence 3",
        "audit --repair 3",
        "audit --fill total",
    ] {
        assert_ended(
            &shell.run(&format!("jetsink {flags} -c all")).await,
            2,
            "name one file",
        );
    }
}

#[tokio::test]
async fn backfills_run_concurrently_and_a_signal_is_no_success() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 5).await;
    let mut endpoint = Endpoint::start();
    endpoint.kill();
    let webhook = format!(
        "consumer.mode = 'create_if_missing'\nsink = {{ type = 'http', http.url = '{}' }}",
        endpoint.url()
    );
    write_pipeline(&shell, "down", "ORDERS", &webhook);
    write_archive(&shell, "orders", "ORDERS");
    let job = shell.start(&format!("exec {BACKFILL}"));
    job.logs("pipeline=orders jetsink has stopped normally")
        .await;
    job.signal(Signal::INT);
    let ran = job.ends().await;
    assert_ended(&ran, 1, "down: incomplete: 0 stored");
    assert_ended(&ran, 1, "orders: complete: 5 stored");
}

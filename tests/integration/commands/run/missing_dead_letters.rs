//! Backfills without a dead-letter stream, and `--dlq-init`.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{DEADLINE, Endpoint, ServerKind, free_port, on_both, request, sequences};
use rustix::process::Signal;
use serde_json::{Value, json};

const BACKFILL: &str = "jetsink run --stream ORDERS --until-end --set consumer.ack_wait=2s \
    --set size_policy.max_payload_bytes=16B";

async fn publish_too_large(shell: &Shell, count: usize) {
    shell
        .client
        .publish_many("orders.new", vec![vec![b'x'; 17]; count])
        .await;
}

#[tokio::test]
async fn each_run_stores_all_good_messages_and_the_advised_flag_finishes_the_job() {
    on_both(async |kind| {
        let shell = Shell::new(kind).await;
        publish_too_large(&shell, 1).await;
        let line = format!("{BACKFILL} --to archive");
        for last in [3001, 6001] {
            shell.publish("orders.new", 3000).await;
            let ran = shell.run(&format!("{line} --dlq-init=false")).await;
            assert_ended(&ran, 1, "Only rejected messages are left");
            assert_ended(&ran, 1, "again with --dlq-init");
            assert_eq!(sequences(&shell.path("archive")), Vec::from_iter(2..=last));
        }
        let ran = shell.run(&format!("{line} --dlq-init")).await;
        assert_ended(&ran, 0, "complete: 0 stored, 0 skipped, 1 dead letter");
        assert_eq!(shell.client.messages("ORDERS_DLQ").await.len(), 1);
    })
    .await;
}

async fn stream_names(shell: &Shell) -> Value {
    shell.client.api("STREAM.NAMES", &json!({})).await["streams"].clone()
}

#[tokio::test]
async fn the_first_rejection_creates_the_stream_and_nothing_is_said_before() {
    on_both(async |kind| {
        let shell = Shell::new(kind).await;
        shell.publish("orders.new", 3).await;
        let line = format!("{BACKFILL} --to archive");
        let ran = shell.run(&line).await;
        assert_ended(&ran, 0, "3 stored");
        assert!(!ran.err.contains("dead-letter stream"), "{}", ran.err);
        assert_eq!(stream_names(&shell).await, json!(["ORDERS"]));

        publish_too_large(&shell, 40).await;
        let jobs = [line, format!("{BACKFILL} --to other")].map(|line| shell.start(&line));
        for job in jobs {
            assert_ended(&job.ends().await, 0, "40 dead letters");
        }
        assert_eq!(stream_names(&shell).await, json!(["ORDERS", "ORDERS_DLQ"]));
        assert_eq!(shell.client.messages("ORDERS_DLQ").await.len(), 80);
    })
    .await;
}

#[tokio::test]
async fn a_failed_creation_is_explained_once_and_the_messages_stay() {
    let shell = Shell::new(ServerKind::New).await;
    let namesake = json!({ "name": "ORDERS_DLQ", "subjects": ["elsewhere"] });
    shell.client.create_stream(&namesake).await;
    publish_too_large(&shell, 5).await;
    let ran = shell
        .run(&format!("{BACKFILL} --to archive --durable d"))
        .await;
    assert_ended(&ran, 1, "stream ORDERS_DLQ exists");
    let lines = ran.err.matches("cannot create the dead-letter stream");
    assert_eq!(lines.count(), 1, "{}", ran.err);
    let durable = shell.client.consumer_info("ORDERS", "d").await;
    assert_eq!(durable["num_ack_pending"], 5);
}

#[tokio::test]
async fn no_stream_is_created_for_letters_that_would_lose_the_only_copy() {
    let shell = Shell::new(ServerKind::New).await;
    let queue = json!({ "name": "JOBS", "subjects": ["jobs"], "retention": "workqueue" });
    shell.client.create_stream(&queue).await;
    shell.client.publish("jobs", vec![b'x'; 17]).await;
    let line = BACKFILL.replace("ORDERS", "JOBS");
    let flags = "--to archive --durable d --set dead_letter.include_payload=false";
    let ran = shell.run(&format!("{line} {flags}")).await;
    assert_ended(&ran, 1, "would lack the only copy");
    assert_eq!(shell.client.messages("JOBS").await.len(), 1);
}

#[tokio::test]
async fn a_backfill_ends_when_rejected_messages_prevent_further_pulls() {
    let shell = Shell::new(ServerKind::New).await;
    publish_too_large(&shell, 3).await;
    shell.publish("orders.new", 200).await;
    for (name, setting, text) in [
        ("roomy", "delivery.max_parked=3", "incomplete: 200 stored"),
        ("parking", "delivery.max_parked=2", "prevent further pulls"),
        (
            "pending",
            "consumer.max_ack_pending=1",
            "prevent further pulls",
        ),
        (
            "together",
            "consumer.ack_policy=all",
            "prevent further pulls",
        ),
    ] {
        let line = format!(
            "{BACKFILL} --dlq-init=false --to {name} --set delivery.batch_size=10 --set {setting}"
        );
        assert_ended(&shell.run(&line).await, 1, text);
    }
}

#[tokio::test]
async fn a_backfill_does_not_wait_for_ever_for_a_sink_that_refuses_everything() {
    let shell = Shell::new(ServerKind::New).await;
    let endpoint = Endpoint::start();
    endpoint.answer(|_| StatusCode::BAD_REQUEST.into_response());
    shell.publish("orders.new", 40).await;
    let ran = shell
        .run(&format!(
            "{BACKFILL} --dlq-init=false --to {}",
            endpoint.url()
        ))
        .await;
    assert_ended(&ran, 1, "there is no dead-letter stream");
}

#[tokio::test]
async fn the_flag_keeps_an_existing_stream_and_jobs_without_a_file_share_their_advisories() {
    let shell = Shell::new(ServerKind::New).await;
    let own = json!({ "name": "OWN", "subjects": ["dlq.>"], "deny_delete": true });
    shell.client.create_stream(&own).await;
    publish_too_large(&shell, 1).await;
    for directory in ["first", "second"] {
        let ran = shell
            .run(&format!("{BACKFILL} --to {directory} --dlq-init"))
            .await;
        assert_ended(&ran, 0, "1 dead letter");
        assert!(
            !ran.err.contains("Warning") && !ran.err.contains("no stream captures"),
            "{}",
            ran.err
        );
    }
    assert_eq!(
        stream_names(&shell).await,
        json!(["ORDERS", "OWN", "advisories-pipelines"])
    );
}

#[tokio::test]
async fn a_file_gets_its_stream_only_with_the_flag_and_a_subject() {
    let shell = Shell::new(ServerKind::New).await;
    let without_flag = "jetsink init --stream ORDERS --to archive && jetsink run --until-end";
    assert_ended(&shell.run(without_flag).await, 69, "no stream captures");
    let run = "jetsink run --until-end --dlq-init";
    assert_ended(&shell.run(run).await, 0, "Created stream ORDERS_DLQ");
    shell.run("jetsink check --connect").await.assert_success();
    let without_subject = format!("sed -i '/^subject/d; /^.dead_letter.$/d' jetsink.toml && {run}");
    assert_ended(
        &shell.run(&without_subject).await,
        78,
        "needs dead_letter.subject",
    );
}

#[tokio::test]
async fn jobs_that_start_together_all_get_their_dead_letters() {
    let shell = Shell::new(ServerKind::New).await;
    publish_too_large(&shell, 1).await;
    let jobs =
        ["a", "b", "c"].map(|name| shell.start(&format!("{BACKFILL} --to {name} --dlq-init")));
    for job in jobs {
        assert_ended(&job.ends().await, 0, "1 dead letter");
    }
    assert_eq!(shell.client.messages("ORDERS_DLQ").await.len(), 3);
}

#[tokio::test]
async fn probes_and_signals_work_while_the_flag_waits_for_a_silent_server() {
    let shell = Shell::new(ServerKind::New).await;
    let init = "jetsink init --stream '*' --to archive";
    shell.run(init).await.assert_success();
    shell.server.pause();
    let partitions = "JETSINK_INSTANCE=a-0 JETSINK_CONSUMER__PARTITIONS__COUNT=2 \
        JETSINK_CONSUMER__PARTITIONS__DAEMONS=1 JETSINK_SINK__FILE__DIRECTORY=$PWD/{partition}";
    for (variables, config) in [
        ("", "pipelines"),
        ("", "pipelines/ORDERS.toml"),
        (partitions, "pipelines/ORDERS.toml"),
    ] {
        let port = free_port();
        let daemon = shell.start(&format!(
            "{variables} JETSINK_NATS__CONNECT_TIMEOUT=10m JETSINK_ADMIN__LISTEN=127.0.0.1:{port} \
             exec jetsink run -c {config} --dlq-init"
        ));
        daemon.logs("(--dlq-init)").await;
        daemon.signal(Signal::HUP);
        for (probe, status) in [("GET /livez", 200), ("GET /readyz", 503)] {
            assert_eq!(request(port, probe, "", DEADLINE).await.unwrap().0, status);
        }
        daemon.signal(Signal::TERM);
        daemon.ends().await.assert_success();
    }
}

#[tokio::test]
async fn a_generated_directory_shares_new_advisories_and_keeps_its_streams() {
    let shell = Shell::new(ServerKind::New).await;
    for name in ["A", "B"] {
        shell.client.create_stream(&json!({ "name": name })).await;
    }
    let refused = shell
        .run("jetsink init --stream '*' --to archive && jetsink run -c pipelines")
        .await;
    assert_ended(&refused, 69, "jetsink dlq init with the same -c");
    let one_then_all = "jetsink dlq init -c pipelines/A.toml && jetsink dlq init -c pipelines \
        && jetsink run -c pipelines --until-end";
    shell.run(one_then_all).await.assert_success();
    let shared = shell.client.stream_info("advisories-pipelines").await;
    assert_eq!(shared["state"]["consumer_count"], 2);
}

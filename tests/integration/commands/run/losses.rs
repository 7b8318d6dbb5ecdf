//! The summary and the exit code of a backfill whose stream has removed unread messages.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind, ensure, eventually, on_both};
use rustix::process::Signal;
use serde_json::{Value, json};

const BACKFILL: &str = "jetsink run --stream ORDERS --to - --until-end";

async fn limit_stream(shell: &Shell, mut limits: Value) {
    limits["name"] = "ORDERS".into();
    limits["subjects"] = json!(["orders.>"]);
    shell.client.update_stream(&limits).await;
}

#[tokio::test]
async fn a_loss_between_two_runs_is_counted_and_fails_unless_that_is_switched_off() {
    on_both(async |kind| {
        let shell = Shell::new(kind).await;
        limit_stream(&shell, json!({ "max_msgs": 10 })).await;
        let strict = format!("{BACKFILL} --fail-on-loss");
        // Messages that were gone before the durable began, or after it read them, are no loss.
        for count in [25, 10] {
            shell.publish("orders.new", count).await;
            assert_ended(&shell.run(&strict).await, 0, "complete: 10 stored");
        }
        let lenient = format!("{BACKFILL} --fail-on-loss=false");
        for (line, code) in [(BACKFILL, 1), (&lenient, 0), (&strict, 1)] {
            shell.publish("orders.new", 17).await;
            let ran = shell.run(line).await;
            assert_ended(&ran, code, "Backfill ended with a loss: 10 stored");
            assert_ended(&ran, code, "removed 7 messages");
        }
        assert_ended(&shell.run(BACKFILL).await, 0, "complete: 0 stored");
        let daemon = "jetsink run --stream ORDERS --to - --fail-on-loss";
        assert_ended(&shell.run(daemon).await, 2, "--until-end");
    })
    .await;
}

#[tokio::test]
async fn a_range_that_has_expired_completely_is_a_loss_once_in_a_directory_too() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    let first = "mkdir all && jetsink init --stream ORDERS --to archive -o all/orders.toml && \
        jetsink run -c all --dlq-init --until-end";
    assert_ended(&shell.run(first).await, 0, "Backfill complete");
    let second = 1_000_000_000;
    let limits = json!({ "max_age": second, "duplicate_window": second });
    limit_stream(&shell, limits).await;
    for (flag, code) in [("--fail-on-loss=false", 0), ("", 1)] {
        shell.publish("orders.new", 5).await;
        eventually("the messages have expired", async || {
            let state = shell.client.stream_info("ORDERS").await["state"].clone();
            ensure(state["messages"] == 0, state.to_string())
        })
        .await;
        let line = format!("jetsink run -c all --until-end {flag}");
        let ran = shell.run(&line).await;
        assert_ended(&ran, code, "orders: ended with a loss: 0 stored");
        assert_ended(&ran, code, "removed 5 messages");
        assert_ended(&ran, code, "Backfill ended with a loss");
    }
    limit_stream(&shell, json!({})).await;
    for count in [0, 2] {
        shell.publish("orders.new", count).await;
        let ran = shell.run("jetsink run -c all --until-end").await;
        assert_ended(&ran, 0, &format!("Backfill complete: {count} stored"));
    }
}

#[tokio::test]
async fn a_small_burst_under_a_new_durable_is_a_loss_and_with_a_filter_a_possible_loss() {
    for (filter, code, closing) in [
        ("", 1, "removed 15 messages"),
        ("--subject 'orders.>'", 1, "removed 15 messages"),
        ("--subject orders.new", 0, "may have removed"),
    ] {
        let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
        limit_stream(&shell, json!({ "max_msgs": 300 })).await;
        shell.publish("orders.new", 300).await;
        let held = endpoint.hold_next();
        let job = shell.start(&format!(
            "jetsink run --stream ORDERS --to {} --until-end --fail-on-loss {filter} \
             --set consumer.max_ack_pending=1",
            endpoint.url()
        ));
        held.has_arrived().await;
        shell.publish("orders.new", 16).await;
        held.release();
        assert_ended(&job.ends().await, code, closing);
        assert_eq!(endpoint.accepted().len(), 285);
    }
}

#[tokio::test]
async fn overwritten_values_and_a_drained_work_queue_are_no_loss() {
    for stream in [
        json!({ "name": "OTHER", "subjects": ["other.>"], "max_msgs_per_subject": 1 }),
        json!({ "name": "OTHER", "subjects": ["other.>"], "retention": "workqueue" }),
        json!({ "name": "OTHER", "subjects": ["other.>"], "retention": "interest" }),
    ] {
        let shell = Shell::new(ServerKind::New).await;
        shell.client.create_stream(&stream).await;
        let line =
            "jetsink run --stream OTHER --durable w --to - --until-end --fail-on-loss --dlq-init";
        for count in [0, 20, 20, 0] {
            shell.publish("other.key", count).await;
            let ran = shell.run(line).await;
            assert_ended(&ran, 0, "Backfill complete");
            assert!(!ran.err.contains("removed"), "{stream}: {}", ran.err);
        }
    }
}

#[tokio::test]
async fn a_job_that_began_on_an_empty_stream_counts_its_first_loss() {
    on_both(async |kind| {
        let shell = Shell::new(kind).await;
        limit_stream(&shell, json!({ "max_msgs": 10 })).await;
        let strict = format!("{BACKFILL} --fail-on-loss");
        let filtered = format!("{strict} --subject orders.new");
        for line in [&strict, &filtered] {
            assert_ended(&shell.run(line).await, 0, "complete: 0 stored");
        }
        shell.publish("orders.new", 30).await;
        let ran = shell.run(&strict).await;
        assert_ended(&ran, 1, "removed 20 messages");
        assert_ended(&shell.run(&filtered).await, 0, "complete: 10 stored");
        assert_ended(&shell.run(&strict).await, 0, "complete: 0 stored");
    })
    .await;
}

#[tokio::test]
async fn a_run_that_ends_in_an_outage_warns_of_messages_that_a_limit_can_remove_unseen() {
    for (limits, is_warned) in [(json!({ "max_msgs": 10 }), true), (json!({}), false)] {
        let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
        limit_stream(&shell, limits).await;
        shell.publish("orders.new", 4).await;
        endpoint.answer(|_| StatusCode::UNAUTHORIZED.into_response());
        let job = shell.start(&format!(
            "exec jetsink run --stream ORDERS --to {} --until-end",
            endpoint.url()
        ));
        job.logs("the sink is down").await;
        job.signal(Signal::TERM);
        let ran = job.ends().await;
        assert_ended(&ran, 1, "Backfill incomplete");
        let has_warning = ran.err.contains("no later run can notice");
        assert_eq!(has_warning, is_warned, "{}", ran.err);
    }
}

//! A redrive into a sink in which the last write wins.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_base::backoff::Rng;
use jetsink_harness::audit::store;
use jetsink_harness::wait::pace;
use jetsink_harness::{
    CommandOutput, Daemon, Endpoint, Jetsink, Rig, RigPlan, Settings, ensure, eventually, jetsink,
};
use serde_json::{Value, json};

const ORDERS: [&str; 3] = [r#"{"id":1}"#, r#"{"id":2}"#, r#"{"id":1,"new":true}"#];

fn with_put(rig: &Rig, endpoint: &Endpoint) -> Settings {
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .set("sink.type", "http")
        .set("sink.http.method", "PUT")
        .set("sink.http.url", endpoint.url() + "/{payload.id}");
    settings
}

#[tokio::test]
async fn a_copy_is_checked_for_each_pipeline_of_the_directory_that_gets_it() {
    let rig = Rig::start().await;
    rig.reject(&rig.settings(), &ORDERS).await;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("own.toml"), rig.settings().text()).unwrap();
    let url = "url = 'http://127.0.0.1:1/{payload.id}'";
    let topic = "url = 'mqtt://127.0.0.1:1', topic = 'orders/{payload.id}'";
    for (sink, keys, filter, kept) in [
        ("http", format!("{url}, method = 'PATCH'"), "src.a", 1),
        ("http", format!("{url}, method = 'PATCH'"), "src.b", 0),
        (
            "http",
            format!("{url}, delete_when = 'has(payload.new)'"),
            "src.a",
            1,
        ),
        ("http", url.to_owned(), "src.a", 0),
        ("mqtt", format!("{topic}, retain = true"), "src.a", 1),
        ("mqtt", topic.to_owned(), "src.a", 0),
        (
            "nats",
            "stream = 'KV_o', subject = '$KV.o.{payload.id}'".into(),
            "src.a",
            1,
        ),
        (
            "nats",
            "stream = 'COPY', subject = 'o.{payload.id}'".into(),
            "src.a",
            0,
        ),
    ] {
        let mut other = rig.settings();
        other.merge(&Settings::parse(&format!(
            "sink = {{ type = '{sink}', {sink} = {{ {keys} }} }}"
        )));
        other
            .set("consumer.durable", "other")
            .set("consumer.filter_subjects", vec![filter]);
        std::fs::write(directory.path().join("other.toml"), other.text()).unwrap();
        let ran = Jetsink::line("dlq redrive --dry-run")
            .config(directory.path())
            .run()
            .await
            .assert_success();
        assert_eq!(
            ran.text().matches("message 3 is newer").count(),
            kept,
            "{keys}: {ran:?}"
        );
        assert_eq!(
            ran.text().matches("--through-pipeline").count(),
            kept,
            "{ran:?}"
        );
        assert!(
            ran.text().contains(&format!("keep {kept}")) && !ran.err.contains("not valid"),
            "{ran:?}"
        );
    }
}

#[tokio::test]
async fn the_copy_of_an_old_message_is_not_newer_and_overwrite_forces_a_write() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let settings = with_put(&rig, &endpoint);
    rig.reject(&settings, &ORDERS).await;
    let redrive = async |flags: &[&str]| {
        jetsink(&settings, &[&["dlq", "redrive", "--yes"], flags].concat()).await
    };
    redrive(&[
        "--original-sequence",
        "1",
        "--overwrite",
        "--keep-message-id",
    ])
    .await
    .assert_success();
    rig.reject(&settings, &[]).await;
    redrive(&["--sequence", "2..3"]).await.assert_success();
    store(&rig, &settings).await;
    assert_eq!(
        (rig.dead_letters().await, endpoint.accepted().len()),
        (vec![4], 2)
    );
    assert_eq!(redrive(&["--through-pipeline"]).await.code, Some(1));
    redrive(&["--through-pipeline", "--overwrite"])
        .await
        .assert_success();
    assert_eq!(endpoint.accepted()[2].body, ORDERS[0]);
}

/// Redrives through the pipeline, and publishes these messages during the first request.
async fn redrive_beside(
    rig: &Rig,
    endpoint: &Endpoint,
    settings: &Settings,
    newer: &[&str],
) -> CommandOutput {
    let held = endpoint.hold_next();
    let producer = async {
        held.has_arrived().await;
        for body in newer {
            rig.client.publish("src.a", *body).await;
        }
        // A retry at once could still rely on the redrive's last read of the stream.
        pace(Duration::from_millis(100)).await;
        held.release();
    };
    let words = ["dlq", "redrive", "--through-pipeline", "--yes"];
    tokio::join!(jetsink(settings, &words), producer).0
}

#[tokio::test]
async fn a_newer_message_that_arrives_during_the_write_is_named() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let settings = with_put(&rig, &endpoint);
    rig.reject(&settings, &ORDERS[..1]).await;
    let ran = redrive_beside(&rig, &endpoint, &settings, &[ORDERS[2]; 2]).await;
    assert_eq!(ran.code, Some(1), "{ran:?}");
    for part in [
        "subject src.a",
        "by now, message 3 is newer",
        "publish the value of message 3",
    ] {
        assert!(ran.err.contains(part), "{ran:?}");
    }
}

#[tokio::test]
async fn a_letter_that_becomes_outdated_behind_another_write_stays() {
    for (key, value) in [
        ("sink.http.concurrency", toml::Value::from(1)),
        ("delivery.order", "stream".into()),
        ("delivery.rate_limit", 10.into()),
    ] {
        let (rig, endpoint) = (Rig::start().await, Endpoint::start());
        let mut settings = with_put(&rig, &endpoint);
        let other = r#"{"id":3}"#;
        rig.reject(&settings, &[ORDERS[1], ORDERS[0], other]).await;
        settings.set(key, value);
        let ran = redrive_beside(&rig, &endpoint, &settings, &[ORDERS[2]]).await;
        assert!(ran.text().contains("2 safe, 1 outdated"), "{key}: {ran:?}");
        let sent = endpoint.accepted().into_iter().map(|request| request.body);
        assert_eq!(Vec::from_iter(sent), [ORDERS[1], other], "{key}");
        assert_eq!(rig.dead_letters().await, [2]);
    }
}

#[tokio::test]
async fn a_letter_that_becomes_outdated_before_its_retry_stays() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let settings = with_put(&rig, &endpoint);
    rig.reject(&settings, &ORDERS[..1]).await;
    let has_failed = AtomicBool::new(false);
    endpoint.answer(move |_| {
        if has_failed.swap(true, Ordering::Relaxed) {
            StatusCode::OK.into_response()
        } else {
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    });
    let ran = redrive_beside(&rig, &endpoint, &settings, &[ORDERS[2]]).await;
    assert!(ran.text().contains("kept 1; 0 safe, 1 outdated"), "{ran:?}");
    assert!(endpoint.accepted().is_empty());
    assert_eq!(rig.dead_letters().await, [1]);
}

async fn redrive_counts(settings: &Settings, flags: &str) -> [u64; 4] {
    let command = Jetsink::line(&format!("dlq redrive --yes --format json {flags}"));
    let ran = command.run_with(settings).await;
    let counts: Value = serde_json::from_str(&ran.text()).unwrap();
    assert!(
        counts["raced"] == 0 && !ran.err.contains("--overwrite"),
        "{ran:?}"
    );
    ["redriven", "safe", "outdated", "uncertain"].map(|name| counts[name].as_u64().unwrap())
}

#[tokio::test]
async fn include_uncertain_sends_a_letter_behind_a_gap_but_no_outdated_letter() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let settings = with_put(&rig, &endpoint);
    rig.reject(&settings, &ORDERS[..2]).await;
    rig.client.publish("src.a", ORDERS[2]).await;
    rig.client.publish("src.a", r#"{"id":3}"#).await;
    store(&rig, &settings).await;
    rig.client
        .api("STREAM.MSG.DELETE.SRC", &json!({ "seq": 4 }))
        .await;
    rig.reject(&settings, &[r#"{"id":4}"#]).await;

    let preview = jetsink(&settings, &["dlq", "redrive", "--dry-run"]).await;
    assert!(
        preview.text().contains("1 safe, 1 outdated, 1 uncertain"),
        "{preview:?}"
    );
    assert_eq!(redrive_counts(&settings, "--no-pacing").await, [1, 1, 1, 1]);
    assert_eq!(
        redrive_counts(&settings, "--include-uncertain").await,
        [1, 0, 1, 1]
    );
    assert_eq!(rig.dead_letters().await, [1]);
}

#[tokio::test]
async fn a_newer_letter_may_be_stored_if_a_try_before_its_refusal_was_unclear() {
    for (first_status, safety) in [(422, "safe"), (504, "uncertain")] {
        let (rig, endpoint) = (Rig::start().await, Endpoint::start());
        let settings = with_put(&rig, &endpoint);
        rig.reject(&settings, &ORDERS[..1]).await;
        let has_responded = AtomicBool::new(false);
        endpoint.answer(move |_| {
            let is_first = !has_responded.swap(true, Ordering::Relaxed);
            let status = if is_first { first_status } else { 422 };
            StatusCode::from_u16(status).unwrap().into_response()
        });
        rig.client.publish("src.a", ORDERS[2]).await;
        jetsink(&settings, &["run", "--until-end"])
            .await
            .assert_success();
        assert_eq!(rig.dead_letters().await, [1, 2]);
        let dry_run = Jetsink::line("dlq redrive 1 --through-pipeline --dry-run --format json");
        let ran = dry_run.run_with(&settings).await;
        assert_eq!(ran.lines()[0]["safety"], safety, "{ran:?}");
    }
}

#[tokio::test]
async fn only_a_patch_stops_behind_a_failed_or_unselected_letter() {
    for (method, flags, left) in [
        ("PATCH", "", vec![1, 3]),
        ("PATCH", "2 3", vec![1, 3]),
        ("PUT", "", vec![1]),
        ("PUT", "2 3", vec![1]),
    ] {
        let (rig, endpoint) = (Rig::start().await, Endpoint::start());
        let mut settings = with_put(&rig, &endpoint);
        settings.set("sink.http.method", method);
        rig.reject(&settings, &ORDERS).await;
        endpoint.answer(|request| {
            let is_refused = request.body == ORDERS[0];
            if is_refused {
                StatusCode::BAD_REQUEST.into_response()
            } else {
                StatusCode::OK.into_response()
            }
        });
        redrive_counts(&settings, &format!("--through-pipeline {flags}")).await;
        assert_eq!(rig.dead_letters().await, left, "{method} {flags}");
    }
}

#[tokio::test]
async fn overwrite_sends_letters_in_the_order_of_their_originals() {
    for route in ["", "--through-pipeline"] {
        let (rig, endpoint) = (Rig::start().await, Endpoint::start());
        let settings = with_put(&rig, &endpoint);
        rig.reject(&settings, &[ORDERS[0], ORDERS[2]]).await;
        // The older message fails again, so its letter becomes the newest.
        redrive_counts(&settings, "1").await;
        rig.reject(&settings, &[]).await;
        let command = Jetsink::line(&format!("dlq redrive --yes --overwrite {route}"));
        command.run_with(&settings).await.assert_success();
        store(&rig, &settings).await;
        let bodies: Vec<_> = endpoint
            .accepted()
            .into_iter()
            .map(|request| request.body)
            .collect();
        assert_eq!(bodies, [ORDERS[0], ORDERS[2]]);
    }
}

/// A few seeds of the model test in `src/operations/redrive/`, at a real server.
#[tokio::test]
async fn seeded_histories_end_with_every_safe_letter_sent_in_order() {
    let streams = [
        ("limits", -1),
        ("workqueue", -1),
        ("interest", -1),
        ("limits", 1),
    ];
    for (seed, (retention, per_subject)) in (0..8).zip(streams.into_iter().cycle()) {
        let mut rng = Rng::seeded(seed);
        let plan = RigPlan::default()
            .source("retention", retention)
            .source("max_msgs_per_subject", per_subject);
        let (rig, endpoint) = (plan.start().await, Endpoint::start());
        let is_bucket = per_subject == 1;
        let is_patch = !is_bucket && rng.below(2) == 0;
        let mut settings = with_put(&rig, &endpoint);
        settings
            .set("sink.http.url", endpoint.url() + "/{tokens[1]}")
            .set("sink.http.method", if is_patch { "PATCH" } else { "PUT" });
        endpoint.answer(|request| {
            let is_refused = request.body.ends_with(b"true]");
            if is_refused {
                StatusCode::BAD_REQUEST.into_response()
            } else {
                StatusCode::OK.into_response()
            }
        });
        let mut daemon = Daemon::start(&settings, &[]);
        daemon.ready().await;
        let mut history = Vec::new();
        for version in 1..=15_u64 {
            let target = rng.below(4);
            let is_refused = rng.below(10) < version;
            let body = format!("[{version},{is_refused}]");
            rig.client.publish(&format!("src.{target}"), body).await;
            rig.drained().await;
            history.push((version, target, is_refused));
        }
        let is_in_stream = |(version, target, _): &(u64, u64, bool)| {
            let is_replaced = history
                .iter()
                .any(|newer| newer.0 > *version && newer.1 == *target);
            retention == "limits" && !(is_bucket && is_replaced)
        };
        let kept_count = history
            .iter()
            .filter(|message| is_in_stream(message))
            .count();
        eventually("the stream has removed what is settled", async || {
            let count = rig.client.messages("SRC").await.len();
            ensure(count == kept_count, count.to_string())
        })
        .await;

        endpoint.answer(|_| StatusCode::OK.into_response());
        redrive_counts(
            &settings,
            if seed < 4 && !is_bucket {
                ""
            } else {
                "--through-pipeline"
            },
        )
        .await;
        rig.drained().await;

        let mut expected = Vec::new();
        let mut blocked_targets = Vec::new();
        for letter in history.iter().filter(|(_, _, is_refused)| *is_refused) {
            let mut stored = history
                .iter()
                .filter(|newer| newer.0 > letter.0 && !newer.2);
            let is_outdated = stored
                .clone()
                .any(|newer| newer.1 == letter.1 && is_in_stream(newer));
            let is_uncertain = !is_in_stream(letter) && stored.any(|newer| !is_in_stream(newer));
            if is_patch && is_uncertain {
                blocked_targets.push(letter.1);
            }
            if is_outdated || is_uncertain || blocked_targets.contains(&letter.1) {
                expected.push(letter.0);
            }
        }
        assert_eq!(rig.dead_letters().await, expected, "seed {seed}");
        assert_eq!(endpoint.accepted().len() + expected.len(), history.len());
        let mut newest = BTreeMap::new();
        for request in endpoint.accepted() {
            let (version, _): (u64, bool) = serde_json::from_slice(&request.body).unwrap();
            assert!(
                newest.insert(request.target, version) < Some(version),
                "seed {seed}"
            );
        }
    }
}

#[tokio::test]
async fn a_letter_that_can_never_fit_holds_up_neither_its_url_nor_other_letters() {
    let rig = RigPlan::default()
        .dead_letters("max_bytes", 8000)
        .start()
        .await;
    let endpoint = Endpoint::start();
    let mut settings = with_put(&rig, &endpoint);
    settings.set("size_policy.max_payload_bytes", 100);
    for length in [20_000, 200, 0] {
        let body = json!({ "id": 1, "note": "x".repeat(length) });
        rig.client.publish("src.a", body.to_string()).await;
    }
    let daemon = Daemon::start(&settings, &[]);
    eventually("the newest message is stored", async || {
        ensure(endpoint.accepted().len() == 1, daemon.log())
    })
    .await;
    assert_eq!(rig.dead_letters().await, [2]);
}

#[tokio::test]
async fn a_letter_from_a_work_queue_is_sent_if_the_bucket_has_never_had_its_key() {
    const DAY: u64 = 86_400_000_000_000;
    for (max_age, kept) in [(0, vec![2]), (DAY, vec![1, 2, 3])] {
        let rig = RigPlan::default()
            .source("retention", "workqueue")
            .start()
            .await;
        let bucket = json!({ "name": "KV_o", "subjects": ["$KV.o.>"], "max_msgs_per_subject": 1,
                             "discard": "new", "max_age": max_age });
        rig.client.create_stream(&bucket).await;
        let mut settings = rig.settings();
        settings.unset("sink").merge(&Settings::parse(
            "sink = { type = 'nats', nats = { stream = 'KV_o', subject = '$KV.o.{payload.id}' } }",
        ));
        rig.reject(&settings, &ORDERS).await;
        rig.client.publish("src.a", r#"{"id":2,"new":true}"#).await;
        store(&rig, &settings).await;

        let ran = jetsink(
            &settings,
            &["dlq", "redrive", "--through-pipeline", "--yes"],
        )
        .await;
        assert_eq!(
            (ran.code, rig.dead_letters().await),
            (Some(1), kept),
            "{ran:?}"
        );
        let values = rig.client.messages("KV_o").await;
        assert_eq!(values.len(), if max_age == 0 { 2 } else { 1 });
        assert!(values.iter().all(|value| value.json()["new"] == true));
    }
}

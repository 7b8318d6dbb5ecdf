//! SIGHUP with rules of encryption.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Daemon, Endpoint, Rig, RigPlan, Settings, eventually};
use rustix::process::Signal;

use super::{Keys, assert_hidden, body, json};

fn to_endpoint(rig: &Rig, url: &str) -> Settings {
    let mut settings = rig.settings_for_small();
    settings
        .unset("sink")
        .unset("delivery.max_attempts")
        .unset("delivery.crash_limit")
        .set("sink.type", "http")
        .set("sink.http.url", url)
        .set("sink.http.batch", "none");
    settings
}

async fn reload(daemon: &Daemon, settings: &Settings, logged: &str) {
    daemon.configure(settings);
    daemon.signal(Signal::HUP);
    daemon.logs(logged).await;
}

#[tokio::test]
async fn a_new_rule_covers_waiting_messages_and_keys_rotate() {
    let (rig, keys) = (
        RigPlan::unlimited_deliveries().start().await,
        Keys::new().await,
    );
    let endpoint = Endpoint::start();
    endpoint.answer(|_| StatusCode::SERVICE_UNAVAILABLE.into_response());
    let plain = to_endpoint(&rig, &endpoint.url());
    let mut daemon = Daemon::start(&plain, &[]);
    daemon.ready().await;
    let letters = rig.client.stream_info("DLQ").await["config"].clone();
    rig.client.api("STREAM.DELETE.DLQ", &json("{}")).await;
    rig.client.publish("src.a", body(1)).await;
    rig.client.publish("src.a", body(2).repeat(100)).await;
    daemon.logs("503").await;
    daemon.not_ready_because("dead_letter_unavailable").await;

    reload(
        &daemon,
        &keys.encrypting(&plain, &["a"]),
        r#"key_ids=["a"]"#,
    )
    .await;
    // A request that began before the reload must not be the one that is accepted.
    endpoint.answer(
        |request| match String::from_utf8_lossy(&request.body).contains("CANARY") {
            true => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            false => StatusCode::OK.into_response(),
        },
    );
    rig.client.create_stream(&letters).await;
    rig.drained().await;
    let letter = rig.client.messages("DLQ").await.remove(0);
    assert_hidden("the dead letter", &letter.payload);
    let first = endpoint.accepted().remove(0).body;
    assert_eq!(
        keys.decrypt("--key a.key --raw", first)
            .await
            .assert_success()
            .text(),
        body(1)
    );

    let missing = keys.encrypting(&plain, &["missing"]);
    reload(&daemon, &missing, "everything stays as it was").await;
    reload(
        &daemon,
        &keys.encrypting(&plain, &["b"]),
        r#"key_ids=["b"]"#,
    )
    .await;
    rig.client.publish("src.a", body(3)).await;
    let second = eventually("the next message is stored", async || {
        let requests = endpoint.accepted();
        requests
            .get(1)
            .map(|request| request.body.clone())
            .ok_or_else(|| daemon.log())
    })
    .await;
    let with_old_key = keys.decrypt("--key a.key", &second).await;
    assert!(
        with_old_key
            .err
            .contains("line 1: no given key opens the envelope: it needs the key b")
    );
    let with_both = keys.decrypt("--key a.key --key b.key --raw", second).await;
    assert_eq!(with_both.assert_success().text(), body(3));
    reload(&daemon, &plain, "no longer encrypted").await;
}

#[tokio::test]
async fn a_rule_comes_together_with_a_sink_that_no_longer_reads_bodies() {
    let (rig, keys) = (Rig::start().await, Keys::new().await);
    let endpoint = Endpoint::start();
    let by_body = to_endpoint(&rig, &format!("{}/{{payload.n}}", endpoint.url()));
    let mut daemon = Daemon::start(&by_body, &[]);
    daemon.ready().await;
    let contradicting = keys.encrypting(&by_body, &["a"]);
    reload(&daemon, &contradicting, "everything stays as it was").await;
    let fixed = keys.encrypting(&to_endpoint(&rig, &endpoint.url()), &["a"]);
    reload(&daemon, &fixed, "the configuration was reloaded").await;
    rig.client.publish("src.a", body(1)).await;
    rig.drained().await;
    assert_hidden("the request", &endpoint.accepted().remove(0).body);
}

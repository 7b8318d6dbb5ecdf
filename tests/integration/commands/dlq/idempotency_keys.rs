//! The `Idempotency-Key` with which the http sink sends a redriven message.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{Daemon, Endpoint, Jetsink, Rig, Settings, ensure, eventually};
use parking_lot::Mutex;

/// An endpoint that responds with the given statuses, and then with 200.
struct Webhook {
    endpoint: Endpoint,
    keys: Arc<Mutex<Vec<String>>>,
}

impl Webhook {
    fn start(statuses: &[u16]) -> Self {
        let endpoint = Endpoint::start();
        let statuses = Mutex::new(VecDeque::from(statuses.to_vec()));
        let keys = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&keys);
        endpoint.answer(move |request| {
            let key = request.headers["Idempotency-Key"].to_str().unwrap();
            seen.lock().push(key.to_owned());
            let status = statuses.lock().pop_front().unwrap_or(200);
            StatusCode::from_u16(status).unwrap().into_response()
        });
        Self { endpoint, keys }
    }

    fn settings(&self, rig: &Rig) -> Settings {
        let mut settings = rig.settings();
        settings
            .unset("sink")
            .unset("delivery.max_attempts")
            .set("delivery.crash_limit", 10)
            .set("delivery.retry.limit", 2)
            .set("delivery.retry.initial", "10ms")
            .set("sink.type", "http")
            .set("sink.http.url", self.endpoint.url());
        settings
    }

    /// Waits for a successful request. Returns a letter for each request, which is equal for equal
    /// keys.
    async fn key_pattern(&self) -> String {
        eventually("the endpoint accepts a request", async || {
            ensure(!self.endpoint.accepted().is_empty(), "it has accepted none")
        })
        .await;
        let keys = self.keys.lock();
        let mut distinct = keys.clone();
        distinct.dedup();
        let letter = |key| {
            ('a'..)
                .zip(&distinct)
                .find(|(_, known)| *known == key)
                .unwrap()
                .0
        };
        keys.iter().map(letter).collect()
    }
}

async fn await_letters(rig: &Rig, expected: &[u64]) {
    eventually("the dead letters are stored", async || {
        let letters = rig.dead_letters().await;
        ensure(letters == expected, format!("{letters:?}"))
    })
    .await;
}

/// Sends one message to a webhook with these statuses, and redrives its letters with these flags.
async fn key_pattern(statuses: &[u16], action: &str, redrives: &[&str]) -> String {
    let rig = Rig::start().await;
    let webhook = Webhook::start(statuses);
    let mut settings = webhook.settings(&rig);
    settings.set("delivery.temporary_failure_action", action);
    let _daemon = Daemon::start(&settings, &[]);
    rig.client.publish("src.a", "[1]").await;
    for (sequence, flags) in (1..).zip(redrives) {
        await_letters(&rig, &[sequence]).await;
        rig.drained().await;
        let redrive = Jetsink::line(&format!("dlq redrive {sequence} --yes {flags}"));
        redrive
            .input("[2]")
            .run_with(&settings)
            .await
            .assert_success();
    }
    webhook.key_pattern().await
}

#[tokio::test]
async fn a_copy_keeps_the_key_of_a_request_that_timed_out_through_later_refusals() {
    let redrives = ["", "--without-headers", "--through-pipeline"];
    let pattern = key_pattern(&[504, 504, 422, 422], "hold_batch", &redrives).await;
    assert_eq!(pattern, "aaaaa");
}

#[tokio::test]
async fn a_refused_message_gets_a_new_key_until_a_try_ends_unclearly() {
    for action in ["hold_batch", "nak"] {
        let pattern = key_pattern(&[422, 504, 422], action, &["", ""]).await;
        assert_eq!(pattern, "abbb", "{action}");
    }
}

#[tokio::test]
async fn an_edit_gets_a_new_key_which_later_redrives_keep() {
    for (last, expected) in [
        ("", "aabbb"),
        ("--through-pipeline", "aabbb"),
        ("--through-pipeline --payload -", "aabbc"),
    ] {
        let pattern = key_pattern(&[504; 4], "hold_batch", &["--payload -", last]).await;
        assert_eq!(pattern, expected, "{last}");
    }
}

#[tokio::test]
async fn a_copy_for_a_refusal_keeps_its_key_in_the_other_pipelines_of_the_stream() {
    let rig = Rig::start().await;
    let refusing = Webhook::start(&[422]);
    let settings = refusing.settings(&rig);
    let _daemon = Daemon::start(&settings, &[]);
    rig.client.publish("src.a", "[1]").await;
    await_letters(&rig, &[1]).await;

    let slow = Webhook::start(&[504, 504]);
    let mut other_settings = slow.settings(&rig);
    other_settings
        .set("consumer.durable", "other")
        .set("consumer.mode", "create_if_missing");
    let _other_daemon = Daemon::start(&other_settings, &[]);
    await_letters(&rig, &[1, 1]).await;

    let redrive = Jetsink::line("dlq redrive 1 --yes");
    redrive.run_with(&settings).await.assert_success();
    assert_eq!(refusing.key_pattern().await, "ab");
    assert_eq!(slow.key_pattern().await, "aaa");
}

#[tokio::test]
async fn a_new_key_is_seen_only_by_the_durable_of_the_letter() {
    let rig = Rig::start().await;
    let (failing, healthy) = (Webhook::start(&[500, 500]), Webhook::start(&[]));
    let settings = failing.settings(&rig);
    let mut other_settings = healthy.settings(&rig);
    other_settings
        .set("consumer.durable", "other")
        .set("consumer.mode", "create_if_missing");
    let _daemons = [&settings, &other_settings].map(|settings| Daemon::start(settings, &[]));
    rig.client.publish("src.a", "[1]").await;
    await_letters(&rig, &[1]).await;

    let direct = Jetsink::line("dlq redrive --new-key --through-pipeline --yes");
    let refused = direct.run_with(&settings).await;
    assert!(refused.code != Some(0) && refused.err.contains("cannot be used with"));
    let unconfirmed = Jetsink::line("dlq redrive --new-key")
        .run_with(&settings)
        .await;
    assert!(
        unconfirmed.err.contains("processes that message twice"),
        "{unconfirmed:?}"
    );

    let redrive = Jetsink::line("dlq redrive --new-key --allow-repeats --yes");
    redrive.run_with(&settings).await.assert_success();
    assert_eq!(failing.key_pattern().await, "aab");
    eventually("the healthy endpoint gets the copy", async || {
        ensure(healthy.endpoint.accepted().len() == 2, "it has not")
    })
    .await;
    assert_eq!(healthy.key_pattern().await, "aa");
}

//! Messages that fail with an unclear error, at an endpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_conformance as conformance;
use jetsink_conformance::blame::{self, Behaviour, Misbehave};
use jetsink_delivery::BoxFuture;
use jetsink_harness::{Daemon, Endpoint, RigPlan, ensure, eventually, eventually_promptly, small};
use jetsink_sinks_kit::conformance::message;
use rustix::process::Signal;

use super::{Unreliable, http_settings, only_letter};
use crate::sinks::http::{numbers, numbers_of, open};

impl Misbehave for Unreliable<'_, Endpoint> {
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()> {
        let requests = AtomicU64::new(1);
        self.0.answer(move |request| {
            let scattered = requests
                .fetch_add(1, Ordering::Relaxed)
                .wrapping_mul(0x9E37_79B9_7F4A_7C15)
                >> 40;
            let fails = behaviour == Behaviour::Fails
                || (behaviour == Behaviour::FailsAtRandom && scattered.is_multiple_of(3))
                || numbers_of(request)
                    .into_iter()
                    .any(|number| behaviour == Behaviour::FailsFor(number));
            match (fails, behaviour == Behaviour::Throttles) {
                (true, _) => StatusCode::INTERNAL_SERVER_ERROR,
                (false, true) => StatusCode::TOO_MANY_REQUESTS,
                (false, false) => StatusCode::OK,
            }
            .into_response()
        });
        Box::pin(std::future::ready(()))
    }
}

/// An endpoint that fails for bodies with the word `bad`, and quotes them.
fn fragile_endpoint() -> Endpoint {
    let endpoint = Endpoint::start();
    endpoint.answer(
        |request| match request.body.windows(3).any(|text| text == b"bad") {
            true => (StatusCode::INTERNAL_SERVER_ERROR, request.body.clone()).into_response(),
            false => StatusCode::OK.into_response(),
        },
    );
    endpoint
}

#[tokio::test]
async fn the_http_sink_follows_the_rule_of_blame() {
    for (path, batch) in [("", "none"), ("/{payload.n}", "none"), ("", "ndjson")] {
        let endpoint = Arc::new(Endpoint::start());
        let sink = open(
            &format!("{}{path}", endpoint.url()),
            &format!("batch = {batch:?}"),
        )
        .await;
        let read = Arc::clone(&endpoint);
        let stored = Box::new(move || numbers(&read));
        let rig = conformance::Rig {
            sink,
            stored,
            ordered: true,
            refused: None,
            largest: message(2),
        };
        blame::run(&rig, &Unreliable(&*endpoint)).await;
    }
}

#[tokio::test]
async fn on_a_quiet_stream_a_message_is_named_and_waits_for_the_operator() {
    let endpoint = fragile_endpoint();
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = http_settings(&rig, &endpoint.url());
    let mut daemon = Daemon::start(&settings, &[]);
    let bad = rig.client.publish("src.a", r#"{"bad":"CANARY"}"#).await;
    let named = format!(
        "messages_waiting: stream sequence {bad} waits: the endpoint responds with status 500"
    );
    daemon.not_ready_because(&named).await;
    daemon.logs("the message waits").await;
    let metrics = daemon.metrics().await.unwrap();
    assert_eq!(metrics.sum("jetsink_waiting_messages", &[]), 1.0);
    assert!(metrics.sum("jetsink_waiting_age_seconds", &[]) >= 5.0);
    assert_eq!(rig.dead_letters().await, [0; 0]);

    settings.set(
        "delivery.dead_letter_sequences",
        vec![i64::try_from(bad).unwrap()],
    );
    daemon.configure(&settings);
    daemon.signal(Signal::HUP);
    rig.drained().await;
    daemon.ready().await;
    let letter = only_letter(&rig).await;
    assert_eq!(letter["reason"], "abandoned");
    assert!(
        letter["error"]
            .as_str()
            .unwrap()
            .ends_with(r#"status 500: {"bad":"CANARY"}"#),
        "{letter}"
    );
    assert!(
        !daemon.log().contains("CANARY") && !daemon.log().contains("need a restart"),
        "{}",
        daemon.log()
    );
    daemon.stop().await;
}

#[tokio::test]
async fn a_dead_letter_without_the_body_does_not_quote_the_endpoint() {
    let endpoint = Endpoint::start();
    endpoint
        .answer(|request| (StatusCode::UNPROCESSABLE_ENTITY, request.body.clone()).into_response());
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = http_settings(&rig, &endpoint.url());
    settings
        .set("dead_letter.include_payload", false)
        .set("dead_letter.allow_body_loss", true);
    rig.client.publish("src.a", "CANARY").await;
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    assert_eq!(
        only_letter(&rig).await["error"],
        "the endpoint responds with status 422"
    );
    daemon.stop().await;
}

#[tokio::test]
async fn one_url_of_a_template_that_is_down_gets_no_dead_letters() {
    let endpoint = Endpoint::start();
    let status = |is_down| {
        if is_down {
            StatusCode::INTERNAL_SERVER_ERROR
        } else {
            StatusCode::OK
        }
    };
    endpoint.answer(move |request| status(request.target.ends_with("/down")).into_response());
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = http_settings(&rig, &format!("{}/{{tokens[1]}}", endpoint.url()));
    settings
        .set("delivery.retry.initial", "5ms")
        .set("delivery.retry.max", "20ms");
    let daemon = Daemon::start(&settings, &[]);
    rig.client.publish("src.down", "{}").await;
    let mut published = 0;
    eventually_promptly("the message fails often among stored ones", async || {
        rig.client.publish("src.up", "{}").await;
        published += 1;
        let retries = daemon.metrics().await?.sum("jetsink_retries_total", &[]);
        ensure(
            retries > 100.0 && endpoint.accepted().len() > 60,
            retries.to_string(),
        )
    })
    .await;
    endpoint.answer(move |_| status(false).into_response());
    rig.drained().await;
    assert_eq!(
        (endpoint.accepted().len(), rig.dead_letters().await),
        (published + 1, vec![])
    );
    daemon.stop().await;
}

/// One acknowledgement settles all earlier messages, so the witnesses stay unsettled and must fit into `max_ack_pending`.
#[tokio::test]
async fn with_one_acknowledgement_for_many_a_bad_message_in_a_backlog_is_decided() {
    let endpoint = fragile_endpoint();
    let rig = RigPlan::unlimited_deliveries()
        .durable("ack_policy", "all")
        .durable("max_ack_pending", 500)
        .start()
        .await;
    rig.client.publish_many("src.a", small(20)).await;
    let bad = rig.client.publish("src.a", "bad").await;
    rig.client.publish_many("src.a", small(1_500)).await;
    let mut settings = http_settings(&rig, &endpoint.url());
    settings
        .set("consumer.ack_policy", "all")
        .set("delivery.retry.max", "1s");
    let daemon = Daemon::start(&settings, &[]);
    eventually("the bad message has its dead letter", async || {
        let floor = rig.client.consumer_info("SRC", "w").await["ack_floor"]["stream_seq"]
            .as_u64()
            .unwrap();
        let letters = rig.dead_letters().await;
        assert!(
            floor < bad || letters == [bad],
            "acknowledged up to {floor} behind a waiting message"
        );
        ensure(!letters.is_empty(), floor.to_string())
    })
    .await;
    rig.drained().await;
    assert_eq!(
        (numbers(&endpoint).len(), rig.dead_letters().await),
        (1_520, vec![bad])
    );
    daemon.stop().await;
}

//! Responses after which the http sink does more than classify a status: 415, and 500
//! under a retry limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_nats::HeaderMap;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::audit::store;
use jetsink_harness::{Daemon, Endpoint, Request, Rig, ensure, eventually, jetsink};

use super::http_apis::settings;

const HOOK: &str = "sink.http.url = 'https://example.com'";

/// Returns the number of responses that are no success.
fn respond(endpoint: &Endpoint, status_of: fn(&Request) -> StatusCode) -> Arc<AtomicUsize> {
    let failures = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&failures);
    endpoint.answer(move |request| {
        let status = status_of(request);
        counter.fetch_add((!status.is_success()).into(), Ordering::SeqCst);
        status.into_response()
    });
    failures
}

async fn await_failures(failures: &AtomicUsize, count: usize) {
    eventually("jetsink keeps trying", async || {
        let seen = failures.load(Ordering::SeqCst);
        ensure(seen >= count, seen.to_string())
    })
    .await;
}

#[tokio::test]
async fn a_retry_limit_makes_a_letter_only_if_there_is_a_stream_for_it() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let failures = respond(&endpoint, |_| StatusCode::INTERNAL_SERVER_ERROR);
    let mut settings = settings(&rig, &endpoint, HOOK);
    settings.set("delivery.retry.limit", 3);
    rig.client.publish("src.a", "{}").await;
    store(&rig, &settings).await;
    assert_eq!(
        (failures.load(Ordering::SeqCst), rig.dead_letters().await),
        (3, vec![1])
    );

    settings.unset("dead_letter");
    rig.client.publish("src.a", "{}").await;
    let _daemon = Daemon::start(&settings, &[]);
    await_failures(&failures, 7).await;
    respond(&endpoint, |_| StatusCode::OK);
    rig.drained().await;
    assert_eq!(endpoint.accepted().len(), 1);
}

#[tokio::test]
async fn a_refused_type_of_json_is_replaced_unless_it_is_configured() {
    for (extra, refusals, stored) in [
        ("", 2, 6),
        (
            r#"sink.http.headers.content-type = '{headers["Content-Type"]}'"#,
            4,
            2,
        ),
    ] {
        let (rig, endpoint) = (Rig::start().await, Endpoint::start());
        let failures = respond(&endpoint, |request| {
            match request.headers["content-type"].as_bytes() {
                b"application/json" | b"application/ld+json" => StatusCode::OK,
                _ => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            }
        });
        for media_type in [
            "application/cloudevents+json",
            "application/json; charset=utf8",
            "application/ld+json",
        ]
        .repeat(2)
        {
            let mut headers = HeaderMap::new();
            headers.insert("Content-Type", media_type);
            rig.client.publish_with("src.a", headers, "{}").await;
        }
        let settings = settings(
            &rig,
            &endpoint,
            &format!("{HOOK}\ndelivery.strict = true\n{extra}"),
        );
        let ran = jetsink(&settings, &["run", "--until-end"])
            .await
            .assert_success();
        let accepted = endpoint.accepted();
        assert_eq!(
            (failures.load(Ordering::SeqCst), accepted.len()),
            (refusals, stored)
        );
        assert_eq!(
            accepted[stored - 1].headers["content-type"],
            "application/ld+json"
        );
        assert!(!ran.err.contains("+json"), "{ran:?}");
    }
}

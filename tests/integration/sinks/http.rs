//! The http sink at an endpoint.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::{Endpoint, Request};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_http::HttpSettings;
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use serde_json::Value;

pub(crate) async fn open(url: &str, settings: &str) -> Arc<dyn Sink> {
    let settings: HttpSettings = toml::from_str(&format!("url = {url:?}\n{settings}")).unwrap();
    settings
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap()
}

/// The numbers in a body: one JSON object, lines of them, or an array.
pub(crate) fn numbers_of(request: &Request) -> Vec<u64> {
    let values = serde_json::Deserializer::from_slice(&request.body)
        .into_iter::<Value>()
        .map(Result::unwrap);
    let items = values.flat_map(|value| {
        if let Value::Array(items) = value {
            items
        } else {
            vec![value]
        }
    });
    items
        .map(|item| {
            item.get("n")
                .or_else(|| item.get("number"))
                .unwrap()
                .as_u64()
                .unwrap()
        })
        .collect()
}

/// The numbers of all messages that the endpoint has, in the order in which they came.
pub(crate) fn numbers(endpoint: &Endpoint) -> Vec<u64> {
    endpoint.accepted().iter().flat_map(numbers_of).collect()
}

#[tokio::test]
async fn the_http_sink_conforms() {
    for batch in ["none", "ndjson", "json_array"] {
        conformance::run(async || {
            let endpoint = Endpoint::start();
            endpoint.answer(|request| {
                let is_bad = request.body.windows(3).any(|text| text == b"bad");
                if is_bad {
                    StatusCode::UNPROCESSABLE_ENTITY
                } else {
                    StatusCode::OK
                }
                .into_response()
            });
            Rig {
                sink: open(&endpoint.url(), &format!("batch = {batch:?}")).await,
                stored: Box::new(move || numbers(&endpoint)),
                ordered: true,
                refused: Some(Envelope {
                    payload: "{\"bad\":3}".into(),
                    ..message(3)
                }),
                largest: large_message(2, 8 << 20),
            }
        })
        .await;
    }
}

#[tokio::test]
async fn an_answer_with_a_status_for_each_message_refuses_single_ones() {
    let endpoint = Endpoint::start();
    endpoint.answer(|request| {
        let statuses: Vec<_> = numbers_of(request)
            .into_iter()
            .map(|number| if number % 2 == 0 { 200 } else { 422 })
            .collect();
        (
            StatusCode::MULTI_STATUS,
            serde_json::to_string(&statuses).unwrap(),
        )
            .into_response()
    });
    let sink = open(&endpoint.url(), "batch = \"ndjson\"").await;
    let failed = write_now(&*sink, messages(1..=4)).await;
    assert!(
        matches!(
            &failed[..],
            [(1, Fault::Refused(_)), (3, Fault::Refused(_))]
        ),
        "{failed:?}"
    );
}

#[tokio::test]
async fn requests_carry_secrets_and_an_id_that_stays_the_same() {
    let endpoint = Endpoint::start();
    let folder = tempfile::tempdir().unwrap();
    let (headers, secret) = (
        folder.path().join("headers"),
        folder.path().join("secret.key"),
    );
    std::fs::write(&headers, "Authorization: Bearer first\n").unwrap();
    std::fs::write(&secret, "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLw==\n").unwrap();
    let sink = open(
        &endpoint.url(),
        &format!("headers_file = {headers:?}\nsigning_secret_file = {secret:?}"),
    )
    .await;
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    std::fs::write(&headers, "Authorization: Bearer second\n").unwrap();
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    let [first, second] = &endpoint.accepted()[..] else {
        panic!("two requests")
    };
    assert_eq!(first.headers["authorization"], "Bearer first");
    assert_eq!(second.headers["authorization"], "Bearer second");
    assert_eq!(
        first.headers["idempotency-key"],
        second.headers["idempotency-key"]
    );
    assert_eq!(
        first.headers["webhook-id"],
        first.headers["idempotency-key"]
    );
    assert!(
        first.headers["webhook-signature"]
            .to_str()
            .unwrap()
            .starts_with("v1,")
    );
}

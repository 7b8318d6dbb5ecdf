//! A redrive through the pipeline that meets letters whose writes still fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::{CommandOutput, Endpoint, Jetsink, Rig, Settings};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::lock::reject_posts;

/// Responds with `status` to the messages with an id below `bad`. Counts the requests by body.
fn fail_first(endpoint: &Endpoint, bad: usize, status: u16) -> Arc<Mutex<BTreeMap<Bytes, u32>>> {
    let requests = Arc::new(Mutex::new(BTreeMap::new()));
    let seen = Arc::clone(&requests);
    endpoint.answer(move |request| {
        *seen.lock().entry(request.body.clone()).or_default() += 1;
        let [id]: [usize; 1] = serde_json::from_slice(&request.body).unwrap();
        let status = if id < bad { status } else { 200 };
        StatusCode::from_u16(status).unwrap().into_response()
    });
    requests
}

/// Runs a redrive that leaves letters.
async fn redrive(settings: &Settings, flags: &str) -> CommandOutput {
    let command = Jetsink::line(&format!("dlq redrive --through-pipeline --yes {flags}"));
    let ran = command.run_with(settings).await;
    assert_eq!(ran.code, Some(1), "{ran:?}");
    ran
}

#[tokio::test]
async fn one_run_delivers_the_good_letters_behind_a_thousand_that_fail() {
    for (path, status) in [("", 500), ("/{payload[0]}", 404)] {
        let (rig, endpoint) = (Rig::start().await, Endpoint::start());
        let mut settings = reject_posts(&rig, &endpoint, 1010).await;
        settings.set("sink.http.url", endpoint.url() + path);
        let requests = fail_first(&endpoint, 1000, status);
        let ran = redrive(&settings, "--format json").await;
        assert_eq!(endpoint.accepted().len(), 10, "{ran:?}");
        assert_eq!(rig.dead_letters().await, Vec::from_iter(1..=1000));
        assert_eq!(requests.lock().values().max(), Some(&2));
        let summary = &ran.lines()[0];
        assert_eq!([&summary["kept"], &summary["failed"]], [1000, 1000]);
        assert_eq!(summary["first_failures"][0]["sequence"], 1);
        let first = format!("  1: the endpoint responds with status {status}");
        assert!(ran.err.contains(&first), "{ran:?}");
        assert!(ran.err.contains("use --new-key"), "{ran:?}");
    }
}

#[tokio::test]
async fn a_fixed_url_that_refuses_connections_ends_the_run() {
    let (rig, mut endpoint) = (Rig::start().await, Endpoint::start());
    let settings = reject_posts(&rig, &endpoint, 1010).await;
    endpoint.kill();
    let ran = timeout(Duration::from_secs(60), redrive(&settings, "")).await;
    let said = ran.unwrap().err;
    assert!(
        said.contains("fails for 1 dead letter:\n  1: cannot connect"),
        "{said}"
    );
    assert_eq!(rig.dead_letters().await.len(), 1010);
}

#[tokio::test]
async fn a_destination_that_is_down_gets_no_request_in_later_batches() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let mut settings = reject_posts(&rig, &endpoint, 0).await;
    let bodies = [vec!["[0]"; 40], vec!["[1]"]].concat();
    rig.reject(&settings, &bodies).await;
    settings
        .set("sink.http.url", endpoint.url() + "/{payload[0]}")
        .set("sink.http.concurrency", 4);
    let requests = fail_first(&endpoint, 1, 403);
    let ran = redrive(&settings, "").await;
    assert!(ran.err.contains("passed over 39 further"), "{ran:?}");
    assert!(requests.lock()[&Bytes::from("[0]")] <= 5);
    assert_eq!(rig.dead_letters().await, Vec::from_iter(1..=40));
}

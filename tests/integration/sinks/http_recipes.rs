//! The guide's recipes for Loki and InfluxDB, at models of the rules by which those servers drop data.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::audit::store;
use jetsink_harness::{Endpoint, Rig, RigPlan};
use parking_lot::Mutex;
use serde_json::Value;

use super::http_apis::{recipe, settings};

/// A test cannot backdate messages, so a line's number stands for its time.
const LINES_PER_HOUR: u64 = 360;
const MAX_LINE_BYTES: usize = 256_000;
const MAX_PUSH_BYTES: usize = 4 << 20;

#[derive(Default)]
struct LokiModel {
    lines: BTreeSet<u64>,
    has_throttled: bool,
}

impl LokiModel {
    /// Drops lines that are too long or an hour behind, and reports only on the last stream.
    fn push(&mut self, request: &Value) -> StatusCode {
        if !self.lines.is_empty() && !std::mem::replace(&mut self.has_throttled, true) {
            return StatusCode::TOO_MANY_REQUESTS;
        }
        let mut status = StatusCode::NO_CONTENT;
        for stream in request["streams"].as_array().unwrap() {
            status = StatusCode::NO_CONTENT;
            for entry in stream["values"].as_array().unwrap() {
                assert_eq!(entry[0].as_str().unwrap().len(), 19);
                let line = entry[1].as_str().unwrap();
                let number: u64 = line.split(' ').nth(1).unwrap().parse().unwrap();
                let is_old = self
                    .lines
                    .last()
                    .is_some_and(|newest| number + LINES_PER_HOUR < *newest);
                if is_old || line.len() > MAX_LINE_BYTES {
                    status = StatusCode::BAD_REQUEST;
                } else {
                    self.lines.insert(number);
                }
            }
        }
        status
    }
}

#[tokio::test]
async fn loki_gets_a_whole_backlog_despite_throttling_and_an_oversized_line() {
    let rig = RigPlan::unlimited_deliveries()
        .server("max_payload: 1MB")
        .start()
        .await;
    let endpoint = Endpoint::start();
    let loki = Arc::new(Mutex::new(LokiModel::default()));
    let model = Arc::clone(&loki);
    endpoint.answer(move |request| {
        model
            .lock()
            .push(&serde_json::from_slice(&request.body).unwrap())
            .into_response()
    });
    let mut lines: Vec<Vec<u8>> = (1..=2000)
        .map(|number| format!("line {number} ").into())
        .collect();
    lines[1499].resize(MAX_LINE_BYTES + 1, b'x');
    rig.client.publish_many("src.a", lines).await;
    store(&rig, &settings(&rig, &endpoint, recipe("/loki/"))).await;
    assert_eq!(rig.dead_letters().await, [1500]);
    assert_eq!(loki.lock().lines.len(), 1999);
}

#[tokio::test]
async fn no_push_of_long_lines_exceeds_the_limit_of_loki() {
    let plan = RigPlan::unlimited_deliveries().server("max_payload: 1MB");
    let (rig, endpoint) = (plan.start().await, Endpoint::start());
    rig.client
        .publish_many("src.a", vec![vec![b'x'; 100_000]; 200])
        .await;
    let mut settings = settings(&rig, &endpoint, recipe("/loki/"));
    store(&rig, settings.unset("delivery.batch_size")).await;
    let requests = endpoint.accepted();
    let sizes: Vec<_> = requests.iter().map(|request| request.body.len()).collect();
    assert!(sizes.iter().sum::<usize>() > 200 * 100_000, "{sizes:?}");
    assert!(sizes.iter().all(|size| *size < MAX_PUSH_BYTES), "{sizes:?}");
}

#[tokio::test]
async fn each_influx_line_is_a_point_of_its_own() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let lines = (0..500).map(|number| {
        format!(
            "air,room=kitchen celsius={number}{}",
            [
                "",
                "\n",
                "\nair,room=hall celsius=1",
                "\r\nair,room=hall celsius=2\r\n"
            ][number % 4]
        )
        .into()
    });
    rig.client.publish_many("src.a", lines.collect()).await;
    store(&rig, &settings(&rig, &endpoint, recipe("/api/v2/write"))).await;
    let mut points = BTreeSet::new();
    for request in endpoint.accepted() {
        for line in str::from_utf8(&request.body).unwrap().lines() {
            let [series, _fields, time] = line.split(' ').collect::<Vec<_>>()[..] else {
                panic!("not a line with a timestamp: {line}");
            };
            points.insert((series.to_owned(), time.parse::<i64>().unwrap()));
        }
    }
    assert_eq!(points.len(), 750);
}

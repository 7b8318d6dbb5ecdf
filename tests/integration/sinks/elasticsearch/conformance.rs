//! The tests that every sink must pass.

#![expect(clippy::future_not_send, reason = "the test has a thread of its own")]

use std::cell::Cell;

use jetsink_conformance::{self as conformance, Rig, blame, destinations};
use jetsink_sinks_kit::conformance::large_message;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::api::Api;
use super::gateway::Gateway;
use super::{open, with_body};

async fn rig(api: &Api, url: &str, index: String) -> Rig {
    let keys = format!("index = {index:?}\npayload_mode = 'json_only'");
    let api = api.clone();
    Rig {
        sink: open(url, &keys).await,
        stored: Box::new(move || {
            block_in_place(|| Handle::current().block_on(api.sequences(&index)))
        }),
        ordered: false,
        refused: Some(with_body(3, "no JSON")),
        largest: large_message(2, 8 << 20),
    }
}

pub(super) async fn conforms(api: &Api) {
    let number = Cell::new(0);
    conformance::run(async || {
        number.set(number.get() + 1);
        rig(api, &api.url, format!("conformance-{}", number.get())).await
    })
    .await;
}

pub(super) async fn follows_the_rule_of_blame(api: &Api) {
    let gateway = Gateway::start(api).await;
    blame::run(&rig(api, &gateway.url(), "blame".into()).await, &gateway).await;
}

pub(super) async fn an_index_that_fails_stops_no_other(api: &Api) {
    api.send("PUT /tenant-0", Value::Null).await;
    api.send("POST /tenant-0/_close", Value::Null).await;
    let sink = open(&api.url, "index = 'tenant-{tokens[1]}'").await;
    let repair = async || drop(api.send("POST /tenant-0/_open", Value::Null).await);
    let expected = destinations::run(sink, repair).await;
    let mut stored = api.sequences("tenant-*").await;
    stored.sort_unstable();
    assert_eq!(stored, expected);
}

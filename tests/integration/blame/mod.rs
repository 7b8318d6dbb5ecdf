//! The rule of blame at real destinations: a bad message never stops the flow, and a busy destination never makes a dead letter.

mod back_pressure;
mod destinations;
mod endpoints;
pub(crate) mod nginx;
mod partial_outages;
mod refusals;
mod tables;
mod waiting;

use jetsink_harness::{Rig, Settings};
use serde_json::Value;

/// Settings with the http sink and its defaults.
fn http_settings(rig: &Rig, url: &str) -> Settings {
    let mut settings = rig.settings();
    settings
        .unset("delivery")
        .unset("sink")
        .set("sink.type", "http")
        .set("sink.http.url", url);
    settings
}

/// The only dead letter.
async fn only_letter(rig: &Rig) -> Value {
    let letters = rig.client.messages("DLQ").await;
    assert_eq!(letters.len(), 1);
    letters[0].json()
}

/// A server that misbehaves when the conformance suite tells it to.
struct Unreliable<'a, Server>(&'a Server);

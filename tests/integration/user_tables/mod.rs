//! Tables, privileges and URLs that jetsink did not make.

mod clickhouse;
mod postgres;
mod sqlite;

use jetsink::jetstream::preflight::Finding;
use jetsink::message::envelope::{Envelope, SourceNames};
use jetsink::sinks::SinkSettings;
use jetsink::testing::conformance::message;

/// What `check --connect` finds.
async fn findings(settings: &impl SinkSettings) -> Vec<Finding> {
    settings
        .check_destination(&SourceNames::shared("ORDERS", "sink"))
        .await
        .findings
}

/// The only finding, which must have these words.
async fn finding(settings: &impl SinkSettings, words: &str) -> Finding {
    let mut found = findings(settings).await;
    assert!(
        found.len() == 1 && found[0].seen.contains(words),
        "{words}: {found:?}"
    );
    found.remove(0)
}

fn order(sequence: u64, body: &[u8]) -> Envelope {
    Envelope {
        payload: body.to_vec().into(),
        ..message(sequence)
    }
}

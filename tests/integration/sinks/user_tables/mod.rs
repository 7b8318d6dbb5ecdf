//! Tables, privileges and URLs that jetsink did not make.

mod clickhouse;
mod from_stream;
mod generated;
mod keys;
mod mysql;
mod mysql_schemas;
mod postgres;
mod properties;
mod sqlite;

use std::sync::Arc;

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_diagnostics::Finding;
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_kit::conformance::message;

/// What `check --connect` finds.
async fn findings(settings: &impl SinkSettings) -> Vec<Finding> {
    settings
        .check_destination(&SourceNames::shared("ORDERS", "sink"))
        .await
        .findings
}

/// The SQL that mends the only hazard.
async fn repair(settings: &impl SinkSettings) -> String {
    let source = SourceNames::shared("ORDERS", "sink");
    match &settings.check_destination(&source).await.hazards[..] {
        [
            Hazard::Unlogged { repair, .. }
            | Hazard::UnmarkedDeletes {
                repair: Some(repair),
                ..
            },
        ] => repair.clone(),
        other => panic!("{other:?}"),
    }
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

/// Opens the sink for the stream of [`order`].
async fn open(settings: &impl SinkSettings) -> Arc<dyn Sink> {
    let sink = settings
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    sink.memory().note_stream(1, None, None).await;
    sink
}

/// Writes bodies from this sequence on. Returns why each refused one was refused.
async fn write(sink: &dyn Sink, first: u64, bodies: &[&str]) -> Vec<(u64, String)> {
    let batch = (first..)
        .zip(bodies)
        .map(|(sequence, body)| order(sequence, body.as_bytes()));
    let failed = write_now(sink, batch.collect()).await;
    let refusals = failed.into_iter().map(|(sequence, fault)| {
        assert!(matches!(fault, Fault::Refused(_)), "{sequence}: {fault:?}");
        (sequence, fault.detail().to_owned())
    });
    refusals.collect()
}

/// Asserts that exactly these messages are refused, each with these words.
#[track_caller]
fn assert_refused(refused: &[(u64, String)], expected: &[(u64, &str)]) {
    let matches = |((sequence, detail), (wanted, words)): (&(u64, String), &(u64, &str))| {
        sequence == wanted && detail.contains(words)
    };
    assert!(
        refused.len() == expected.len() && refused.iter().zip(expected).all(matches),
        "{refused:#?}"
    );
}

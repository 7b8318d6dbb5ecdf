//! The sink with the SQLite catalog in a directory. tests/integration has a REST catalog and a
//! bucket.

mod commits;
mod faulty;
mod lake;
mod reading;
mod tables;
mod upkeep;

use std::sync::Arc;

use jetsink_conformance::{self as conformance, Rig};
use jetsink_message::envelope::Envelope;
use jetsink_sinks_kit::conformance::{large_message, message};

use self::lake::Lake;

#[tokio::test]
async fn it_conforms() {
    conformance::run(async || {
        let lake = Lake::new();
        let daemon = lake.start("payload_mode = 'json_only'").await;
        Rig {
            sink: Arc::new(daemon.sink),
            stored: Box::new(move || lake.sequences()),
            ordered: false,
            refused: Some(Envelope {
                payload: "no JSON".into(),
                ..message(3)
            }),
            largest: large_message(2, 8 << 20),
        }
    })
    .await;
}

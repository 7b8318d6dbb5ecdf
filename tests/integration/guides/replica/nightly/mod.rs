//! Debezium Server runs with the guide's configuration and privileges. Only `tests/run.sh servers`
//! runs this module.

mod mysql;
mod postgres;

use jetsink_harness::servers::Debezium;
use jetsink_harness::{ensure, eventually};

use super::Replica;
use super::reload_steps::checksums;
use crate::guides::blocks;
use crate::guides::examples::guide;
use crate::guides::table_recipes::database::Database;

/// The password of the source's user `debezium`.
const SOURCE_PASSWORD: &str = "of-debezium";

fn setup_guide() -> String {
    guide("replica#Set up Debezium")
}

/// Returns the guide's common settings with those of the source at this position.
fn guide_properties(source: usize) -> String {
    let guide = setup_guide();
    let shown = blocks(&guide, "properties");
    format!("{}\n{}\n", shown[0], shown[1 + source])
}

impl Replica {
    /// Creates the guide's stream, starts Debezium, and waits for its snapshot.
    async fn start_debezium(&self, properties: &str) -> Debezium {
        let new_stream = format!(
            "nats stream rm --force CDC && {}",
            blocks(&setup_guide(), "sh")[0]
        );
        self.shell.run(&new_stream).await.assert_success();
        let debezium = Debezium::start(
            &self.with_server(properties),
            &[("SOURCE_PASSWORD", SOURCE_PASSWORD)],
        );
        self.newest_event_has("shop.>", r#""snapshot":"last""#)
            .await;
        debezium
    }

    fn with_server(&self, properties: &str) -> String {
        properties.replace("nats://127.0.0.1:4222", &self.shell.server.url())
    }

    /// Waits until the guide's comparison finds no difference.
    async fn comes_to_equal(&self, source: &Database) {
        eventually("the copy equals its source", async || {
            let (expected, copied) = (checksums(source).await, checksums(&self.database).await);
            ensure(
                copied == expected,
                format!("{copied:?}, and not {expected:?}"),
            )
        })
        .await;
    }

    /// Waits until the guide's count says that the snapshot since `sequence` has had this many rows.
    async fn has_snapshot_of(&self, table: &str, sequence: usize, rows: usize) {
        eventually("the snapshot has its rows", async || {
            let counted = self.reload_steps(table).rows_since(sequence).await;
            ensure(counted == rows, format!("{counted} of {rows}"))
        })
        .await;
    }

    /// Waits until the newest event of a subject contains this text, and returns the event.
    async fn newest_event_has(&self, subject: &str, text: &str) -> String {
        eventually(text, async || {
            let newest = self.shell.client.last_message("CDC", subject).await;
            let event = String::from_utf8(newest.ok_or("no event")?.payload).unwrap();
            ensure(event.contains(text), event.clone())?;
            Ok(event)
        })
        .await
    }
}

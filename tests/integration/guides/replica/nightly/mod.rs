//! Debezium Server runs with the guide's configuration and privileges. Only `tests/run.sh servers`
//! runs this module.

mod mariadb;
mod postgres;

use super::Replica;
use crate::guides::blocks;
use crate::guides::examples::guide;
use crate::guides::table_recipes::database::Database;
use crate::servers::Debezium;
use crate::support::{ensure, eventually};

/// The password of the source's user `debezium`.
const SOURCE_PASSWORD: &str = "of-debezium";

fn setup_guide() -> String {
    guide("replica#Set up Debezium")
}

/// Returns the result of the guide's checksum query with this index.
async fn checksums(database: &Database, index: usize) -> Vec<String> {
    let section = guide("replica#Comparing the copy");
    let query = blocks(&section, "sql")[index];
    match database {
        Database::Mysql(server) => server.last_result(query).await,
        Database::Postgres(_) | Database::Sqlite(_) | Database::Clickhouse(_) => {
            database.sql(query).await
        }
    }
}

impl Replica {
    /// Creates the guide's stream, starts Debezium, and waits for its snapshot.
    async fn start_debezium(&self, properties: &str) -> Debezium {
        let new_stream = format!(
            "nats stream rm --force CDC && {}",
            blocks(&setup_guide(), "sh")[0]
        );
        self.shell.run(&new_stream).await.assert_success();
        let properties = properties.replace("nats://127.0.0.1:4222", &self.shell.server.url());
        let debezium = Debezium::start(&properties, &[("SOURCE_PASSWORD", SOURCE_PASSWORD)]);
        self.newest_event_has("shop.>", r#""snapshot":"last""#)
            .await;
        debezium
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

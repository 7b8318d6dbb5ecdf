//! The user's statements keep the order of each subject.

use jetsink_harness::servers::Postgres;

use super::Database;
use crate::sinks::mirrors::{self, Mirror, State};

/// A sequence survives the rollback, so `attempts` lets every eleventh statement fail.
const SCHEMA: [&str; 4] = [
    "CREATE TABLE mirror (id bigint PRIMARY KEY, n bigint)",
    "CREATE TABLE outage (is_out boolean)",
    "CREATE SEQUENCE attempts",
    "CREATE FUNCTION may_fail() RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
         IF EXISTS (SELECT FROM outage WHERE is_out) OR nextval('attempts') % 11 = 0 THEN
             RAISE 'unclear' USING ERRCODE = 'out_of_memory';
         END IF;
         RETURN true;
     END $$",
];
const SINK: &str = r#"
    [sink.postgres]
    ledger = "jetsink_mirror"
    sql = ["SELECT may_fail()",
           "DELETE FROM mirror WHERE id = :id",
           "INSERT INTO mirror SELECT :id, :n WHERE NOT :gone"]
    columns.id = { from = "payload.key", type = "integer" }
    columns.n = { from = "payload.n", type = "integer" }
    columns.gone = { from = "payload.gone", type = "boolean" }"#;

impl Mirror for Database {
    async fn set_outage(&self, is_out: bool) {
        self.sql("DELETE FROM outage").await;
        self.sql(&format!("INSERT INTO outage VALUES ({is_out})"))
            .await;
    }

    async fn state(&self) -> State {
        let rows = self.sql("SELECT id || ' ' || n FROM mirror").await;
        let pairs = rows.iter().map(|row| row.split_once(' ').unwrap());
        let entries = pairs.map(|(id, n)| (id.parse().unwrap(), n.parse().unwrap()));
        entries.collect()
    }
}

#[tokio::test]
async fn own_statements_end_in_the_last_state() {
    let database = Database::Postgres(Postgres::start().await);
    for statement in SCHEMA {
        database.sql(statement).await;
    }
    let scenario = mirrors::Scenario::start(4).await;
    let settings = database.pipeline(&scenario.rig, SINK);
    Box::pin(scenario.ends_in_the_last_state(settings, &database)).await;
}

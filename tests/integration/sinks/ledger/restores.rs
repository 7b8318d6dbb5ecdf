//! "Replacing a lost stream" of docs/guides/restore.md, for tables with `key`.

use jetsink_base::clock::Timestamp;
use jetsink_harness::audit::{audit, counts, finds_and_repairs, lose_next};
use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::{Jetsink, Rig, RigPlan, Settings, jetsink};
use serde_json::{Value, json};

use super::Database;

const TABLE: &str = "[sink.postgres]\ntable = 'prices'\nkey = ['id']\n\
    columns.id = { from = 'payload.id', type = 'integer' }\n\
    columns.price = { from = 'payload.price', type = 'integer' }";
const DELETE: u64 = 0;
/// A price whose message is too large until [`Shop::redrive`].
const REJECTED: u64 = 500_000_000;

struct Shop {
    database: Database,
    rig: Rig,
    settings: Settings,
}

impl Shop {
    /// The restored messages get other sequences than their originals.
    async fn open(database: Database, recipe: &str) -> Self {
        let rig = Rig::start().await;
        rig.client.publish_many("src.a", vec![Vec::new(); 20]).await;
        rig.client.api("STREAM.PURGE.SRC", &Value::Null).await;
        let mut settings = database.pipeline(&rig, recipe);
        settings.set("size_policy.max_payload_bytes", "22 B");
        Self {
            database,
            rig,
            settings,
        }
    }

    async fn with_mirror(database: Database) -> Self {
        database
            .create("prices (id int PRIMARY KEY, price int)")
            .await;
        let recipe =
            format!("{TABLE}\nledger = 'applied'\ndelete_when = 'payload.price == {DELETE}'");
        Self::open(database, &recipe).await
    }

    /// A mirror, and a table that has neither a ledger nor timestamps.
    async fn both_in_sqlite() -> [Self; 2] {
        [
            Self::with_mirror(Database::sqlite()).await,
            Self::open(Database::sqlite(), TABLE).await,
        ]
    }

    async fn publish(&self, prices: &[(u64, u64)]) {
        for (id, price) in prices {
            self.rig
                .client
                .publish("src.a", json!({ "id": id, "price": price }).to_string())
                .await;
        }
    }

    async fn run(&self) {
        let log = jetsink(&self.settings, &["run", "--until-end"])
            .await
            .combined();
        assert!(
            log.contains("Backfill complete") && !log.contains("--repair"),
            "{log}"
        );
    }

    async fn redrive(&mut self) {
        self.settings.set("size_policy.max_payload_bytes", "1 KiB");
        jetsink(&self.settings, &["dlq", "redrive", "--yes"])
            .await
            .assert_success();
    }

    /// Runs a command that ends with the file of an archive.
    async fn with_archive(&self, command: &str, name: &str) {
        let file = self.rig.folder().join(format!("{name}.ndjson"));
        Jetsink::line(command)
            .arg(file.to_str().unwrap())
            .arg("--server")
            .arg(self.rig.server.url())
            .run()
            .await
            .assert_success();
    }

    async fn archive(&self, name: &str) {
        self.with_archive("export --stream SRC -o", name).await;
    }

    async fn lose_streams(&self) {
        for request in ["STREAM.DELETE.SRC", "STREAM.DELETE.DLQ"] {
            self.rig.client.api(request, &Value::Null).await;
        }
        RigPlan::default().make(&self.rig.client).await;
    }

    async fn restore(&self, name: &str) {
        self.with_archive(
            "restore --to SRC --allow-repeats --overwrite --yes --from",
            name,
        )
        .await;
    }

    async fn replace_stream(&self, name: &str) {
        self.archive(name).await;
        self.lose_streams().await;
        self.restore(name).await;
    }

    async fn prices(&self) -> Vec<String> {
        self.database
            .sql(&format!(
                "SELECT id, price FROM prices {} ORDER BY id",
                self.database.newest()
            ))
            .await
    }

    async fn run_and_expect(&self, prices: &[&str]) {
        self.run().await;
        assert_eq!(self.prices().await, prices);
        let report = audit(&self.settings, &[]).await;
        assert!(
            report["clean"] == true && report["counts"]["unchecked"] == 0,
            "{report}"
        );
    }
}

async fn a_restore_changes_no_row_of_a_mirror(database: Database) {
    let shop = Shop::with_mirror(database).await;
    let database = &shop.database;
    shop.publish(&[(1, 10), (1, DELETE), (1, 11), (2, 20), (3, 30), (4, 40)])
        .await;
    shop.archive("lagging").await;
    shop.publish(&[(3, 31), (4, DELETE)]).await;
    shop.run().await;
    database
        .create("notes (id int, FOREIGN KEY (id) REFERENCES prices (id) ON DELETE CASCADE)")
        .await;
    database
        .sql("INSERT INTO notes SELECT id FROM prices")
        .await;
    database.create("changes (id int)").await;
    let trigger = "CREATE TRIGGER log AFTER UPDATE ON prices FOR EACH ROW";
    let insert = "INSERT INTO changes VALUES (NEW.id);";
    let inline = format!("{trigger} BEGIN {insert} END");
    let with_function = format!(
        "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {insert} RETURN NULL; END';
         {trigger} EXECUTE FUNCTION note()"
    );
    database
        .sql(database.pick([&with_function, &inline, &inline]))
        .await;
    database
        .sql("UPDATE prices SET price = 22 WHERE id = 2")
        .await;

    shop.lose_streams().await;
    shop.restore("lagging").await;
    shop.run().await;
    assert_eq!(shop.prices().await, ["1|11", "2|22", "3|31"]);
    let report = audit(&shop.settings, &[]).await;
    assert_eq!(
        counts(&report),
        json!({ "stored": 2, "superseded": 2, "unchecked": 2 })
    );

    shop.publish(&[(3, 32)]).await;
    shop.run().await;
    shop.replace_stream("second").await;
    shop.run().await;
    assert_eq!(shop.prices().await, ["1|11", "2|22", "3|32"]);
    assert_eq!(
        database.sql("SELECT id FROM changes ORDER BY id").await,
        ["2", "3"]
    );
    assert_eq!(database.sql("SELECT count(*) FROM notes").await, ["3"]);
    assert_eq!(audit(&shop.settings, &[]).await["clean"], true);
}

#[tokio::test]
async fn on_postgres() {
    Box::pin(a_restore_changes_no_row_of_a_mirror(Database::Postgres(
        Postgres::start().await,
    )))
    .await;
}

#[tokio::test]
async fn on_mysql() {
    Box::pin(a_restore_changes_no_row_of_a_mirror(Database::Mysql(
        Mysql::start().await,
    )))
    .await;
}

#[tokio::test]
async fn on_sqlite() {
    Box::pin(a_restore_changes_no_row_of_a_mirror(Database::sqlite())).await;
}

async fn a_lagging_table_catches_up_and_new_messages_win(mut shop: Shop) {
    shop.publish(&[(1, REJECTED), (1, 12), (2, 20)]).await;
    shop.run().await;
    shop.redrive().await;
    shop.publish(&[(2, 21), (3, 30), (4, 40)]).await;
    shop.archive("all").await;
    shop.lose_streams().await;
    shop.publish(&[(3, 33)]).await;
    shop.run().await;
    shop.restore("all").await;
    shop.publish(&[(4, 44)]).await;
    shop.run_and_expect(&["1|12", "2|21", "3|33", "4|44"]).await;
}

#[tokio::test]
async fn a_lagging_table_catches_up_in_sqlite() {
    for shop in Box::pin(Shop::both_in_sqlite()).await {
        Box::pin(a_lagging_table_catches_up_and_new_messages_win(shop)).await;
    }
}

#[tokio::test]
async fn a_lagging_table_catches_up_in_clickhouse() {
    let shop = Shop::open(Database::Clickhouse(Clickhouse::start().await), TABLE).await;
    Box::pin(a_lagging_table_catches_up_and_new_messages_win(shop)).await;
}

#[tokio::test]
async fn an_empty_table_is_filled_and_repaired_and_ignores_an_old_redrive_in_sqlite() {
    for mut shop in Box::pin(Shop::both_in_sqlite()).await {
        shop.publish(&[(1, 10), (2, 20), (2, 21), (3, REJECTED), (3, 31)])
            .await;
        shop.replace_stream("all").await;
        lose_next(&shop.rig.client, "SRC").await;
        lose_next(&shop.rig.client, "SRC").await;
        shop.run().await;
        finds_and_repairs(&shop.settings, &["1"]).await;
        shop.redrive().await;
        shop.run_and_expect(&["1|10", "2|21", "3|31"]).await;
    }
}

#[tokio::test]
async fn a_table_that_has_missed_two_streams_gets_the_newest_rows_in_sqlite() {
    for shop in Box::pin(Shop::both_in_sqlite()).await {
        shop.publish(&[(1, 10), (2, 20)]).await;
        shop.replace_stream("first").await;
        shop.publish(&[(1, 11)]).await;
        shop.replace_stream("second").await;
        shop.run_and_expect(&["1|11", "2|20"]).await;
    }
}

#[tokio::test]
async fn a_restore_that_an_earlier_version_has_begun_is_completed_in_sqlite() {
    for (shop, versions) in Box::pin(Shop::both_in_sqlite())
        .await
        .iter()
        .zip(["applied", "prices"])
    {
        shop.publish(&[(1, 10), (1, 11), (2, 20)]).await;
        shop.run().await;
        shop.replace_stream("all").await;
        // Version 0.5 has stored the first restored message as a new one.
        let stream = shop.rig.client.stream_info("SRC").await;
        let time = |text: &Value| {
            Timestamp::from_rfc3339(text.as_str().unwrap())
                .unwrap()
                .strftime("%FT%T%.6fZ")
                .unwrap()
        };
        let mut changes = format!(
            "stream_sequence = 1, stream_created = '{}'",
            time(&stream["created"])
        );
        if versions == "applied" {
            changes += &format!(", timestamp = '{}'", time(&stream["state"]["first_ts"]));
        }
        shop.database
            .sql(&format!(
                "UPDATE {versions} SET {changes} WHERE stream_sequence = 22"
            ))
            .await;
        shop.database
            .sql("UPDATE prices SET price = 10 WHERE id = 1")
            .await;
        lose_next(&shop.rig.client, "SRC").await;
        shop.run_and_expect(&["1|11", "2|20"]).await;
    }
}

#[tokio::test]
async fn a_new_column_is_filled_from_restored_messages_in_sqlite() {
    let recipe = format!("{TABLE}\nadd_columns = true\ncolumns.at = 'timestamp'");
    let mut shop = Shop::open(Database::sqlite(), &recipe).await;
    shop.publish(&[(1, 10), (1, 11)]).await;
    shop.run().await;
    shop.publish(&[(2, 20)]).await;
    shop.replace_stream("all").await;
    shop.run().await;
    shop.settings
        .set("sink.sqlite.columns.copy.from", "payload.price")
        .set("sink.sqlite.columns.copy.type", "integer");
    shop.run().await;
    jetsink(&shop.settings, &["audit", "--fill", "copy", "--yes"])
        .await
        .assert_success();
    assert_eq!(
        shop.database
            .sql("SELECT copy FROM prices ORDER BY id")
            .await,
        ["11", "20"]
    );
}

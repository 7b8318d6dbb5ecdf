//! An application's table `orders` with constraints and triggers, in each database.
//!
//! A trigger refuses an order whose `kind` is `raise` or whose `id` is booked already. It refuses
//! the kind `early` only until a later order is booked, and it fails for the kind `unclear` while
//! the table `broken` has rows. Another trigger lists each inserted order in `booked`.

use crate::sinks::databases::Database;

#[derive(Clone, Copy, Debug)]
pub(super) struct Bookings {
    pub(super) has_key: bool,
    /// When the validating trigger runs: `BEFORE` or `AFTER`.
    pub(super) timing: &'static str,
    /// The foreign key is checked at the commit, where the database can do that. PostgreSQL then
    /// also refuses the kind `deferred` there.
    pub(super) is_deferred: bool,
    /// Which of the database's three ways to raise an error the trigger uses.
    pub(super) way_to_raise: usize,
}

impl Bookings {
    /// The lines for the sink's settings.
    pub(super) fn settings(self) -> String {
        let columns = ["id", "seat", "amount", "parent", "kind"];
        let columns = columns.map(|name| format!("columns.{name} = 'payload.{name}'\n"));
        columns.concat() + if self.has_key { "key = ['id']" } else { "" }
    }

    /// Creates the tables, and drops earlier ones.
    pub(super) async fn create(self, database: &Database) {
        let (serial, text, time, triggers) = match database {
            Database::Postgres(_) => ("serial", "text", "timestamptz", self.postgres_triggers()),
            Database::Mysql(_) => (
                "integer AUTO_INCREMENT",
                "varbinary(99)",
                "datetime(6)",
                self.mysql_triggers(),
            ),
            Database::Sqlite(_) => ("integer", "text", "text", self.sqlite_triggers()),
            Database::Clickhouse(_) => panic!("ClickHouse has no triggers"),
        };
        let identity = if self.has_key {
            format!("stream_created {time}, UNIQUE (id)")
        } else {
            format!("stream {text}, timestamp {time}, UNIQUE (stream, stream_sequence, timestamp)")
        };
        let can_defer = self.is_deferred && !matches!(database, Database::Mysql(_));
        let deferred = if can_defer {
            "DEFERRABLE INITIALLY DEFERRED"
        } else {
            ""
        };
        let tables = ["orders", "parents", "broken", "booked"];
        let drops = tables
            .map(|table| format!("DROP TABLE IF EXISTS {table};"))
            .concat();
        let script = format!(
            "{drops}
             CREATE TABLE parents (id integer PRIMARY KEY); INSERT INTO parents VALUES (1);
             CREATE TABLE broken (n integer); INSERT INTO broken VALUES (1), (2);
             CREATE TABLE booked (turn {serial} PRIMARY KEY, id integer);
             CREATE TABLE orders (id integer NOT NULL, seat integer UNIQUE,
                 amount integer NOT NULL CHECK (amount BETWEEN 1 AND 99), parent integer,
                 kind varchar(20), stream_sequence bigint, {identity},
                 FOREIGN KEY (parent) REFERENCES parents (id) {deferred});
             {triggers}"
        );
        database.run_script(&script).await;
    }

    fn is_refused(self) -> String {
        let mut condition = "NEW.kind = 'raise' \
            OR (NEW.kind = 'early' AND NOT EXISTS (SELECT 1 FROM booked WHERE id > NEW.id))"
            .to_owned();
        // Another AFTER trigger may have booked the row first.
        if self.timing == "BEFORE" {
            condition += " OR EXISTS (SELECT 1 FROM booked WHERE id = NEW.id)";
        }
        condition
    }

    fn postgres_triggers(self) -> String {
        let code = ["P0001", "23514", "42501"][self.way_to_raise];
        let mode = if self.is_deferred {
            "DEFERRED"
        } else {
            "IMMEDIATE"
        };
        let function = |name: &str, body: &str| {
            format!(
                "CREATE OR REPLACE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body} RETURN NEW; END $$;"
            )
        };
        let validation = format!(
            "IF {} THEN RAISE SQLSTATE '{code}'; END IF;
             IF NEW.kind = 'unclear' THEN PERFORM (SELECT n FROM broken); END IF;",
            self.is_refused()
        );
        format!(
            "{} {} {}
             CREATE TRIGGER validate {} INSERT ON orders FOR EACH ROW EXECUTE FUNCTION validate();
             CREATE TRIGGER book AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION book();
             CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON orders INITIALLY {mode} FOR EACH ROW
                 WHEN (NEW.kind = 'deferred') EXECUTE FUNCTION refuse()",
            function("validate", &validation),
            function("book", "INSERT INTO booked (id) VALUES (NEW.id);"),
            function("refuse", "RAISE 'no';"),
            self.timing
        )
    }

    fn mysql_triggers(self) -> String {
        let state = ["45000", "23000", "42000"][self.way_to_raise];
        format!(
            "CREATE TRIGGER validate {} INSERT ON orders FOR EACH ROW BEGIN
                 IF {} OR NEW.kind = 'deferred' THEN SIGNAL SQLSTATE '{state}'; END IF;
                 IF NEW.kind = 'unclear' THEN SET @n = (SELECT n FROM broken); END IF;
             END;
             CREATE TRIGGER book AFTER INSERT ON orders FOR EACH ROW INSERT INTO booked (id) VALUES (NEW.id)",
            self.timing,
            self.is_refused()
        )
    }

    fn sqlite_triggers(self) -> String {
        let action = ["ABORT", "FAIL", "ROLLBACK"][self.way_to_raise];
        format!(
            "CREATE TRIGGER validate {} INSERT ON orders BEGIN
                 SELECT RAISE({action}, 'no') WHERE {} OR NEW.kind = 'deferred';
                 SELECT json(NEW.kind) FROM broken WHERE NEW.kind = 'unclear';
             END;
             CREATE TRIGGER book AFTER INSERT ON orders BEGIN INSERT INTO booked (id) VALUES (NEW.id); END",
            self.timing,
            self.is_refused()
        )
    }
}

/// The payload of an order that the table accepts.
pub(super) fn good_order(id: u64) -> serde_json::Value {
    serde_json::json!({ "id": id, "seat": id, "amount": 1, "parent": 1, "kind": "good" })
}

/// The column `id` of the rows that the end of a query selects.
pub(super) async fn ids(database: &Database, from: &str) -> Vec<u64> {
    let rows = database
        .sql(&format!("SELECT concat(id, '') FROM {from}"))
        .await;
    rows.iter().map(|id| id.parse().unwrap()).collect()
}

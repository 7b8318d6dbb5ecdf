//! The source is a SQLite database in memory, whose triggers write events like Debezium's.

use jetsink_base::backoff::Rng;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::assert_ended;
use rusqlite::{Connection, ErrorCode};

use super::articles::{self, Articles};
use super::{Replica, random_change};
use crate::guides::table_recipes::database::Database;

const TABLES: [&str; 5] = ["teams", "users", "orders", "articles", "prices"];
const SCHEMA: [&str; 4] = [
    "CREATE TABLE teams (id int PRIMARY KEY)",
    "CREATE TABLE users (id int PRIMARY KEY, email varchar(40) NOT NULL UNIQUE, team_id int, order_count int DEFAULT 0,
        FOREIGN KEY (team_id) REFERENCES teams (id) ON DELETE SET NULL)",
    "ALTER TABLE teams ADD owner_id int REFERENCES users (id) ON DELETE SET NULL ON UPDATE CASCADE",
    "CREATE TABLE orders (id int PRIMARY KEY, user_id int NOT NULL,
        FOREIGN KEY (user_id) REFERENCES users (id) ON DELETE CASCADE ON UPDATE CASCADE)",
];
const TRIGGER: &str = "CREATE TRIGGER count_order AFTER INSERT ON orders FOR EACH ROW";
const COUNT: &str = "UPDATE users SET order_count = order_count + 1 WHERE id = NEW.user_id";

struct Source {
    connection: Connection,
    random: Rng,
    articles: Articles,
}

impl Source {
    fn new() -> Self {
        let connection = Connection::open_in_memory().unwrap();
        let sql = format!(
            "{}; {}; {TRIGGER} BEGIN {COUNT}; END; CREATE TABLE events (origin, event);",
            SCHEMA.join(";"),
            articles::SCHEMA.join(";")
        );
        connection.execute_batch(&sql).unwrap();
        let mut source = Self {
            connection,
            random: Rng::seeded(1),
            articles: Articles::default(),
        };
        TABLES.into_iter().for_each(|table| source.capture(table));
        source.run("INSERT INTO prices VALUES (100, 1)");
        for sql in source.articles.row_changes(&mut source.random) {
            source.run(&sql);
        }
        source
    }

    fn columns(&self, table: &str) -> Vec<String> {
        self.texts(&format!("SELECT name FROM pragma_table_info('{table}')"))
    }

    /// Creates the triggers that write the events of a table, with its present columns.
    fn capture(&self, table: &str) {
        let event = |operation: &str, side: &str, row: &str| {
            let field = |name: &String| match (operation, name.as_str()) {
                ("u", "body") => "'body', '__debezium_unavailable_value'".to_owned(),
                _ => format!("'{name}', {row}.{name}"),
            };
            let fields: Vec<_> = self.columns(table).iter().map(field).collect();
            format!(
                "INSERT INTO events SELECT '{table}', json_object('op', '{operation}', '{side}', json_object({}))",
                fields.join(", ")
            )
        };
        let insert = event("c", "after", "NEW");
        let update = event("u", "after", "NEW");
        let delete = event("d", "before", "OLD");
        self.run(&format!(
            "CREATE TRIGGER {table}_c AFTER INSERT ON {table} BEGIN {insert}; END;
             CREATE TRIGGER {table}_u AFTER UPDATE ON {table} BEGIN {delete} WHERE OLD.id <> NEW.id; {update}; END;
             CREATE TRIGGER {table}_d AFTER DELETE ON {table} BEGIN {delete}; END;"
        ));
    }

    /// Runs statements that write no event for their rows, and that can change the table's columns.
    fn run_uncaptured(&self, table: &str, sql: &str) {
        self.run(&format!(
            "DROP TRIGGER {table}_c; DROP TRIGGER {table}_u; DROP TRIGGER {table}_d; {sql}"
        ));
        self.capture(table);
    }

    fn run(&self, sql: &str) {
        if sql == "TRUNCATE prices" {
            let sql = r#"DELETE FROM prices; INSERT INTO events VALUES ('prices', '{"op":"t"}')"#;
            self.run_uncaptured("prices", sql);
        } else if sql.starts_with("ALTER TABLE articles") {
            self.run_uncaptured("articles", sql);
        } else if let Err(error) = self.connection.execute_batch(sql) {
            assert_eq!(
                error.sqlite_error_code(),
                Some(ErrorCode::ConstraintViolation),
                "{error}"
            );
        }
    }

    fn texts(&self, sql: &str) -> Vec<String> {
        let mut statement = self.connection.prepare(sql).unwrap();
        let rows = statement.query_map([], |row| row.get(0)).unwrap();
        rows.map(Result::unwrap).collect()
    }

    async fn publish_changes(&mut self, replica: &Replica) {
        for _ in 0..300 {
            let sql = random_change(&mut self.random);
            self.run(&sql);
        }
        for table in TABLES {
            let events = self.texts(&format!(
                "SELECT event FROM events WHERE origin = '{table}' ORDER BY rowid"
            ));
            let events = events.into_iter().map(String::into_bytes).collect();
            replica
                .shell
                .client
                .publish_many(&format!("shop.public.{table}"), events)
                .await;
        }
        self.run("DELETE FROM events");
    }

    async fn publish_round(&mut self, replica: &Replica) {
        for sql in self.articles.next_round(&mut self.random) {
            self.run(&sql);
        }
        self.publish_changes(replica).await;
    }
}

async fn copy_equals_source(database: Database) {
    let replica = Replica::new(database).await;
    for statement in SCHEMA.into_iter().chain(articles::SCHEMA) {
        replica.sql(statement).await;
    }
    let trigger = if matches!(replica.database, Database::Postgres(_)) {
        format!(
            "CREATE FUNCTION count_order() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {COUNT}; RETURN NULL; END';
             {TRIGGER} EXECUTE FUNCTION count_order()"
        )
    } else {
        format!("{TRIGGER} BEGIN {COUNT}; END")
    };
    replica.sql(&trigger).await;
    let mut source = Source::new();
    source.publish_changes(&replica).await;

    let refusal = replica.run_without_replica().await;
    assert_ended(&refusal, 78, "ON DELETE action");

    let recipe = replica.recipe().replace(" --until-end", "");
    let (init, run) = recipe.rsplit_once('\n').unwrap();
    let (variables, _) = init.rsplit_once('\n').unwrap();
    replica.shell.run(init).await.assert_success();
    if matches!(replica.database, Database::Mysql(_)) {
        let refusal = replica.command(&format!("{run} --until-end")).await;
        assert_ended(&refusal, 78, "triggers_fire");
        replica.sql("DROP TRIGGER count_order").await;
    }
    let run = format!("{variables}\nexec {run}");
    replica
        .run_with_faults(&run, 1, async || source.publish_round(&replica).await)
        .await;

    for table in TABLES {
        let values: Vec<_> = source
            .columns(table)
            .iter()
            .map(|name| format!("ifnull({name}, '')"))
            .collect();
        let expected = source.texts(&format!(
            "SELECT {} FROM {table} ORDER BY id",
            values.join(" || '|' || ")
        ));
        assert!(!expected.is_empty(), "{table}");
        assert_eq!(
            replica
                .sql(&format!("SELECT * FROM {table} ORDER BY id"))
                .await,
            expected
        );
    }
}

#[tokio::test]
async fn the_copy_equals_its_source_in_postgres() {
    Box::pin(copy_equals_source(Database::Postgres(
        Postgres::start().await,
    )))
    .await;
}

#[tokio::test]
async fn the_copy_equals_its_source_in_mysql() {
    Box::pin(copy_equals_source(Database::Mysql(Mysql::start().await))).await;
}

#[tokio::test]
async fn the_copy_equals_its_source_in_sqlite() {
    Box::pin(copy_equals_source(Database::sqlite())).await;
}

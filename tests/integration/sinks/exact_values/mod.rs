//! On each way into a table, a generated value is read back as it was sent, or its message is refused.
//! `user_tables::properties` tries more types of columns, on one of these ways.
//!
//! `JETSINK_TABLE_SEED` chooses other values.

mod generated;
mod limits;

use jetsink_base::backoff::Rng;
use jetsink_disposition::Fault;
use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_harness::shell::Shell;
use jetsink_harness::{ServerKind, number_from_env};

use self::generated::{Column, Sent};
use crate::guides::table_recipes::database::{Database, messages, write_all};

const VALUES_OF_COLUMN: usize = 40;
/// How a user's statement stores the parameter `:v` in the column `v`.
const EXPRESSIONS: [&str; 3] = [
    ":v",
    "coalesce(:v, v)",
    "CASE WHEN id < 0 THEN v ELSE :v END",
];

/// A table, and the messages for it. The id of a message's row is its index.
struct Trial<'a> {
    database: &'a Database,
    table: String,
    seed: u64,
    sent: Vec<Sent>,
}

impl<'a> Trial<'a> {
    /// `own_columns` are those that jetsink needs in a table without a ledger.
    async fn new(database: &'a Database, table: &str, own_columns: &str) -> Self {
        let (kind, id, engine) = match database {
            Database::Postgres(_) => (0, "id int PRIMARY KEY", ""),
            Database::Mysql(_) => (1, "id int PRIMARY KEY", ""),
            Database::Sqlite(_) => (2, "id int PRIMARY KEY", ""),
            Database::Clickhouse(_) => (3, "id Int32", "ENGINE = Memory"),
        };
        let columns = for_each_column(", ", |column| match column.types()[kind] {
            name if engine.is_empty() => format!("{} {name}", column.name()),
            name => format!("{} Nullable({name})", column.name()),
        });
        database
            .sql(&format!(
                "CREATE TABLE {table} ({id}, {columns}{own_columns}) {engine}"
            ))
            .await;
        let seed = number_from_env("JETSINK_TABLE_SEED", 35);
        let mut rng = Rng::seeded(seed + table.bytes().map(u64::from).sum::<u64>());
        let columns = Column::ALL.repeat(VALUES_OF_COLUMN).into_iter();
        Self {
            database,
            table: table.to_owned(),
            seed,
            sent: columns
                .map(|column| Sent::generate(column, &mut rng))
                .collect(),
        }
    }

    /// Gives each nth message a row to update.
    async fn insert_rows(&self, step: usize) {
        let ids = (0..self.sent.len()).step_by(step);
        let rows: Vec<_> = ids.map(|id| format!("({id})")).collect();
        let sql = format!("INSERT INTO {} (id) VALUES {}", self.table, rows.join(", "));
        self.database.sql(&sql).await;
    }

    fn bodies(&self) -> Vec<String> {
        let body = |(id, sent): (usize, &Sent)| {
            format!(r#"{{"id":{id},"{}":{}}}"#, sent.column.name(), sent.json)
        };
        self.sent.iter().enumerate().map(body).collect()
    }

    /// Writes the messages to a sink with these further settings, and verifies the table.
    async fn through_sink(&self, settings: &str, declares_types: bool) {
        let columns = for_each_column("\n", |column| {
            let (name, declared) = (column.name(), column.types()[4]);
            if declares_types {
                format!("columns.{name} = {{ from = 'payload.{name}', type = '{declared}' }}")
            } else {
                format!("columns.{name} = 'payload.{name}'")
            }
        });
        let recipe = format!("[sink.postgres]\n{settings}\ncolumns.id = 'payload.id'\n{columns}");
        let sink = self.database.open(&recipe, "ORDERS").await;
        let bodies = self.bodies();
        let batch = messages(1, &Vec::from_iter(bodies.iter().map(String::as_str)));
        let failed = write_all(&*sink, batch).await;
        for (sequence, fault) in &failed {
            let sent = &self.sent[usize::try_from(*sequence).unwrap() - 1];
            assert!(matches!(fault, Fault::Refused(_)), "{sent:?}: {fault:?}");
        }
        self.verify(failed.len()).await;
    }

    async fn through_merge(&self) {
        let shell = Shell::new(ServerKind::New).await;
        let bodies = self.bodies().into_iter().map(String::into_bytes);
        shell
            .client
            .publish_many("orders.a", bodies.collect())
            .await;
        let line = format!(
            "{}; jetsink init --stream ORDERS --to '{}' --table {} --propose-columns --existing-row merge \
             && jetsink run --dlq-init --until-end",
            self.database.export_password(),
            self.database.address(),
            self.table
        );
        shell.run(&line).await.assert_success();
        self.verify(shell.client.messages("ORDERS_DLQ").await.len())
            .await;
    }

    /// Asserts that no value has changed, and that each missing value has its refusal.
    async fn verify(&self, refusals: usize) {
        let mut stored = vec![String::new(); self.sent.len()];
        let names = for_each_column(", ", Column::name);
        let query = format!("SELECT id, {names} FROM {}", self.table);
        for row in self.database.sql(&query).await {
            let (id, values) = row.split_once('|').unwrap();
            stored[id.parse::<usize>().unwrap()] = values.replace('|', "");
        }
        let is_wrong = |(sent, stored): &(&Sent, &String)| match stored.as_str() {
            "" => sent.is_plain,
            stored => !sent.is_read_back_as(stored),
        };
        let wrong: Vec<_> = self.sent.iter().zip(&stored).filter(is_wrong).collect();
        let context = format!("seed {}, table {}", self.seed, self.table);
        assert!(wrong.is_empty(), "{context}: {wrong:?}");
        let missing = stored.iter().filter(|value| value.is_empty());
        assert_eq!(missing.count(), refusals, "{context}");
    }
}

fn for_each_column(separator: &str, text: impl Fn(Column) -> String) -> String {
    Column::ALL.map(text).join(separator)
}

async fn through_columns(database: &Database, own_columns: &str) {
    for (table, declares_types) in [("untyped", false), ("typed", true)] {
        let trial = Trial::new(database, table, own_columns).await;
        let settings = format!("table = '{table}'");
        trial.through_sink(&settings, declares_types).await;
    }
}

async fn through_statements(database: &Database) {
    for (number, expression) in EXPRESSIONS.into_iter().enumerate() {
        for declares_types in [false, true] {
            let table = format!("own_{number}_{declares_types}");
            let trial = Trial::new(database, &table, "").await;
            trial.insert_rows(1).await;
            let changes = for_each_column(", ", |column| {
                let name = column.name();
                format!("{name} = {}", expression.replace('v', &name))
            });
            let settings = format!(
                "ledger = '{table}_ledger'\nsql = ['UPDATE {table} SET {changes} WHERE id = :id']"
            );
            trial.through_sink(&settings, declares_types).await;
        }
    }
}

async fn on_every_way(database: &Database, stream: &str, time: &str) {
    let own_columns = format!(
        ", stream {stream}, stream_sequence bigint, timestamp {time}, UNIQUE (stream, stream_sequence, timestamp)"
    );
    through_columns(database, &own_columns).await;
    let mirror = Trial::new(database, "mirror", "").await;
    mirror.insert_rows(2).await;
    let settings = "table = 'mirror'\nledger = 'applied'\nkey = ['id']";
    mirror.through_sink(settings, false).await;
    through_statements(database).await;
    let merged = Trial::new(database, "merged", "").await;
    merged.insert_rows(2).await;
    Box::pin(merged.through_merge()).await;
    limits::a_statement_follows_its_columns(database).await;
}

#[tokio::test]
async fn postgres_changes_no_value() {
    let database = Database::Postgres(Postgres::start().await);
    Box::pin(on_every_way(&database, "text", "timestamptz")).await;
    limits::only_a_chosen_scale_rounds(&database).await;
}

#[tokio::test]
async fn mysql_changes_no_value() {
    let database = Database::Mysql(Mysql::start().await);
    Box::pin(on_every_way(&database, "varbinary(255)", "datetime(6)")).await;
    limits::only_a_chosen_scale_rounds(&database).await;
}

#[tokio::test]
async fn sqlite_changes_no_value() {
    Box::pin(on_every_way(&Database::sqlite(), "text", "text")).await;
}

#[tokio::test]
async fn clickhouse_changes_no_value() {
    let database = Database::Clickhouse(Clickhouse::start().await);
    let own_columns = ", stream String, stream_sequence UInt64, timestamp DateTime64(6)";
    through_columns(&database, own_columns).await;
    limits::only_a_chosen_scale_rounds(&database).await;
    limits::a_tuple_is_checked(&database).await;
}

//! Redrives and repairs apply messages out of order. With `merge_key`, each row still ends as if
//! they had come in order. `JETSINK_LEDGER_MESSAGES` sets the size.

use std::collections::BTreeMap;

use jetsink_base::backoff::Rng;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::Shell;
use jetsink_harness::{CommandOutput, ServerKind, ensure, eventually_promptly, number_from_env};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::Database;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Job {
    Merge,
    MergeWithNulls,
    Counter,
}

struct Scenario<'a> {
    database: &'a Database,
    shell: Shell,
    job: Job,
    table: String,
    rng: Rng,
    events_in_round: u64,
    events: Vec<Value>,
}

impl<'a> Scenario<'a> {
    async fn new(database: &'a Database, job: Job, retention: &str) -> Self {
        let shell = Shell::new(ServerKind::New).await;
        shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
        let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"], "retention": retention });
        shell.client.create_stream(&stream).await;
        let table = format!("late_{job:?}_{retention}").to_lowercase();
        let columns = "id int PRIMARY KEY, status varchar(20) NOT NULL DEFAULT 'new', total int, \
            address_city varchar(20), code varchar(20) UNIQUE";
        database.create(&format!("{table} ({columns})")).await;
        let mut scenario = Self {
            database,
            shell,
            job,
            rng: Rng::seeded(u64::try_from(table.len()).unwrap()),
            table,
            events_in_round: number_from_env::<u64>("JETSINK_LEDGER_MESSAGES", 400) / 4,
            events: Vec::new(),
        };
        scenario.publish_round().await;
        scenario.write_file().await;
        scenario
    }

    async fn write_file(&self) {
        let table = &self.table;
        let choice = match self.job {
            Job::Merge => "merge --null-clears=false",
            Job::MergeWithNulls => "merge",
            Job::Counter => {
                let counter = format!("INSERT INTO {table} (id, total) VALUES (0, 0)");
                self.database.sql(&counter).await;
                "keep"
            }
        };
        let address = self.database.address();
        self.run(&format!(
            "init --stream ORDERS --to '{address}' --table {table} --durable w \
             --propose-columns --existing-row {choice}"
        ))
        .await;
        if self.job == Job::Counter {
            let path = self.shell.path("jetsink.toml");
            let mut file: toml::Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
            let counting: toml::Table = format!(
                "sql = ['UPDATE {table} SET total = total + :n WHERE id = 0', \
                        'INSERT INTO {table} (id, code) VALUES (:n, :code)']
                 columns.n = {{ from = 'payload.number', type = 'integer' }}
                 columns.code = {{ from = 'payload.code', type = 'text' }}"
            )
            .parse()
            .unwrap();
            let name = self.database.pick(["postgres", "mysql", "sqlite"]);
            file["sink"][name].as_table_mut().unwrap().extend(counting);
            std::fs::write(path, file.to_string()).unwrap();
        }
    }

    /// Each field is absent, null or new. A row with a negative id has the `code` of some events,
    /// so the database refuses those.
    async fn publish_round(&mut self) {
        let mut payloads = Vec::new();
        let mut blockers = Vec::new();
        for _ in 0..self.events_in_round {
            let number = self.events.len() + 1;
            let id = self.rng.below(self.events_in_round / 2) + 1;
            let mut event = json!({ "id": id, "number": number });
            for (field, value) in [
                ("status", json!(format!("s{number}"))),
                ("total", json!(number)),
                ("address", json!({ "city": format!("c{number}") })),
            ] {
                match self.rng.below(5) {
                    0 | 1 => event[field] = value,
                    2 => event[field] = Value::Null,
                    _ => {}
                }
            }
            if self.rng.below(6) == 0 {
                event["code"] = json!(format!("x{number}"));
                blockers.push(format!("(-{number}, 'x{number}')"));
            }
            payloads.push(event.to_string().into_bytes());
            self.events.push(event);
        }
        let (table, blockers) = (&self.table, blockers.join(", "));
        let insert = format!("INSERT INTO {table} (id, code) VALUES {blockers}");
        self.database.sql(&insert).await;
        self.shell.client.publish_many("orders.a", payloads).await;
    }

    fn line(&self, arguments: &str) -> String {
        let password = self.database.export_password();
        format!("{password}; exec jetsink {arguments}")
    }

    async fn run(&self, arguments: &str) -> CommandOutput {
        self.shell.run(&self.line(arguments)).await.assert_success()
    }

    /// The application's table, and the tables of the ledger that change.
    fn tables(&self) -> Vec<String> {
        let file = std::fs::read_to_string(self.shell.path("jetsink.toml")).unwrap();
        let file: toml::Table = file.parse().unwrap();
        let sink = &file["sink"][self.database.pick(["postgres", "mysql", "sqlite"])];
        let ledger = sink["ledger"].as_str().unwrap();
        let mut tables = vec![self.table.clone(), ledger.to_owned()];
        tables.extend((self.job != Job::Counter).then(|| format!("{ledger}_merge")));
        tables
    }

    async fn count_entries(&self) -> Vec<String> {
        let sql = format!("SELECT count(*) FROM {}", self.tables()[1]);
        self.database.sql(&sql).await
    }

    /// Redrives some letters through the pipeline, and the others as copies for the running daemon.
    async fn redrive(&self) {
        self.shell.client.drained("ORDERS", "w").await;
        let sql = format!("DELETE FROM {} WHERE id < 0", self.table);
        self.database.sql(&sql).await;
        for flags in ["--sequence 10..30 --through-pipeline", ""] {
            let redriven = self.run(&format!("dlq redrive --yes {flags}")).await;
            assert_no_order_warning(&redriven.err);
        }
        self.shell.client.drained("ORDERS", "w").await;
        let letters = self.shell.client.stream_info("ORDERS_DLQ").await;
        assert_eq!(letters["state"]["messages"], 0);
    }

    /// The rows that the events give in their order. An empty text stands for NULL.
    fn model(&self) -> Vec<String> {
        let mut rows: BTreeMap<u64, [String; 4]> = BTreeMap::new();
        let empty = ["new", "", "", ""].map(str::to_owned);
        for event in &self.events {
            let row = rows.entry(event["id"].as_u64().unwrap());
            let row = row.or_insert_with(|| empty.clone());
            let fields = ["status", "total", "address", "code"].map(|name| event.get(name));
            for ((stored, field), cleared) in row.iter_mut().zip(fields).zip(&empty) {
                match field.map(|value| value.get("city").unwrap_or(value)) {
                    Some(Value::Null) if self.job == Job::MergeWithNulls => {
                        stored.clone_from(cleared);
                    }
                    None | Some(Value::Null) => {}
                    Some(value) => *stored = value.to_string().replace('"', ""),
                }
            }
        }
        let rows = rows.iter();
        rows.map(|(id, row)| format!("{id}|{}", row.join("|")))
            .collect()
    }

    async fn assert_equals_model(&self) {
        let table = &self.table;
        let (sql, expected) = if self.job == Job::Counter {
            let count = self.events.len();
            let sum = count * (count + 1) / 2;
            let sql = format!("SELECT count(*) - 1, max(total) FROM {table}");
            (sql, vec![format!("{count}|{sum}")])
        } else {
            (format!("SELECT * FROM {table} ORDER BY id"), self.model())
        };
        assert_eq!(self.database.sql(&sql).await, expected, "{table}");
    }
}

async fn rows_survive_a_restored_database_a_killed_repair_and_redrives(
    database: &Database,
    job: Job,
) {
    let mut scenario = Scenario::new(database, job, "limits").await;
    scenario.run("run --dlq-init --until-end").await;
    for table in scenario.tables() {
        let backup = format!("{table}_old AS SELECT * FROM {table}");
        database.create(&backup).await;
    }
    scenario.publish_round().await;
    scenario.run("run --until-end").await;
    for table in scenario.tables() {
        database.sql(&format!("DELETE FROM {table}")).await;
        let restore = format!("INSERT INTO {table} SELECT * FROM {table}_old");
        database.sql(&restore).await;
    }

    scenario.publish_round().await;
    let daemon = scenario.shell.start(&scenario.line("run"));
    daemon.logs("--repair ").await;
    let log = daemon.log();
    assert_no_order_warning(&log);
    let advice = log.split_once("--repair ").unwrap().1;
    let range = advice.split(|sign: char| !sign.is_ascii_digit() && sign != '.');
    let repair = format!("audit --yes --repair {}", range.into_iter().next().unwrap());

    let entries = scenario.count_entries().await;
    let slowly = format!("{repair} --set delivery.batch_size=1");
    let killed = scenario.shell.start(&scenario.line(&slowly));
    eventually_promptly("the repair has begun", async || {
        ensure(scenario.count_entries().await != entries, killed.log())
    })
    .await;
    killed.signal(Signal::KILL);
    assert_no_order_warning(&killed.ends().await.err);
    let repeated = scenario.shell.start(&scenario.line(&repair));
    scenario.publish_round().await;
    repeated.ends().await.assert_success();

    scenario.redrive().await;
    scenario.assert_equals_model().await;
    scenario.run("audit").await;
}

async fn rows_survive_a_redrive_from_a_work_queue(database: &Database, job: Job) {
    let mut scenario = Scenario::new(database, job, "workqueue").await;
    let daemon = scenario.shell.start(&scenario.line("run --dlq-init"));
    daemon.logs("dead letter").await;
    scenario.publish_round().await;
    scenario.redrive().await;
    scenario.assert_equals_model().await;
}

async fn run_cases(database: &Database) {
    for job in [Job::MergeWithNulls, Job::Counter] {
        Box::pin(rows_survive_a_restored_database_a_killed_repair_and_redrives(database, job))
            .await;
    }
    for job in [Job::Merge, Job::Counter] {
        Box::pin(rows_survive_a_redrive_from_a_work_queue(database, job)).await;
    }
}

#[tokio::test]
async fn on_postgres() {
    Box::pin(run_cases(&Database::Postgres(Postgres::start().await))).await;
}

#[tokio::test]
async fn on_mysql() {
    Box::pin(run_cases(&Database::Mysql(Mysql::start().await))).await;
}

#[tokio::test]
async fn on_sqlite() {
    Box::pin(run_cases(&Database::sqlite())).await;
}

#[tokio::test]
async fn a_letter_of_an_earlier_stream_sets_no_row_back() {
    let (database, shell) = (Database::sqlite(), Shell::new(ServerKind::New).await);
    database
        .create("orders (id int PRIMARY KEY, status text, total int CHECK (total < 9))")
        .await;
    let run = async |arguments: &str| {
        shell
            .run(&format!("jetsink {arguments}"))
            .await
            .assert_success()
    };
    for event in [
        json!({ "id": 1, "status": "new" }),
        json!({ "id": 1, "status": "held", "total": 9 }),
    ] {
        shell.client.publish("orders.a", event.to_string()).await;
    }
    let to = database.address();
    run(&format!(
        "run --stream ORDERS --to '{to}' --propose-columns --existing-row merge --until-end"
    ))
    .await;

    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    shell.client.create_stream(&stream).await;
    shell
        .client
        .publish("orders.a", r#"{"id":1,"status":"shipped"}"#)
        .await;
    run("run --until-end").await;
    database.sql("ALTER TABLE orders DROP COLUMN total").await;
    database
        .sql("ALTER TABLE orders ADD COLUMN total int")
        .await;
    run("dlq redrive --through-pipeline --yes").await;
    assert_eq!(database.sql("SELECT * FROM orders").await, ["1|shipped|9"]);
}

/// Neither `merge_key` nor a counter depends on the order.
fn assert_no_order_warning(text: &str) {
    assert!(!text.contains("applies messages out of order"), "{text}");
}

//! The files of `init --existing-row` do what their choice says, at each database.

use std::collections::BTreeMap;

use jetsink_base::backoff::Rng;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{ServerKind, ensure, eventually_promptly};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::Database;

const CHOICES: [&str; 4] = ["replace", "merge", "keep", "update"];
const ROUNDS: u64 = 3;
const EVENTS_IN_ROUND: u64 = 150;
/// The application has inserted the rows below this id. The events have a few further ids.
const FIRST_NEW_ID: u64 = 40;
const IDS: u64 = 46;

/// The columns that the events supply, in the order of the table.
const FIELDS: [&str; 3] = ["customer", "status", "total"];

/// What the table must hold.
struct Model {
    choice: &'static str,
    /// The values of `FIELDS` and of the column `subject`. An empty text stands for NULL.
    rows: BTreeMap<u64, [String; 4]>,
    dead_letters: u64,
}

impl Model {
    fn apply(&mut self, event: &Value) {
        let id = event["id"].as_u64().unwrap();
        let values = FIELDS.map(|field| {
            event[field]
                .to_string()
                .replace('"', "")
                .replace("null", "")
        });
        let [customer, mut status, total] = values;
        if status.is_empty() {
            status = "new".to_owned();
        }
        match (self.choice, self.rows.get_mut(&id)) {
            ("keep", Some(_)) => {}
            ("replace", Some(row)) => *row = [customer, status, total, row[3].clone()],
            // The column is NOT NULL, and has no default.
            (_, Some(_)) if event.get("customer") == Some(&Value::Null) => self.dead_letters += 1,
            (_, Some(row)) => {
                let changes = row.iter_mut().zip([customer, status, total]).zip(FIELDS);
                for ((stored, value), _) in changes.filter(|(_, name)| event.get(name).is_some()) {
                    *stored = value;
                }
            }
            ("update", None) => self.dead_letters += 1,
            ("merge" | "keep", None) if customer.is_empty() => self.dead_letters += 1,
            (_, None) => drop(
                self.rows
                    .insert(id, [customer, status, total, String::new()]),
            ),
        }
    }
}

/// A whole event, or one in which each field may be absent or null.
fn event(rng: &mut Rng, number: u64) -> Value {
    let mut event = json!({ "id": rng.below(IDS) });
    let is_whole = rng.below(3) == 0;
    let values = [
        json!(format!("c{number}")),
        json!(format!("s{number}")),
        json!(number),
    ];
    for (field, value) in FIELDS.into_iter().zip(values) {
        match rng.below(4) {
            _ if is_whole => event[field] = value,
            0 => event[field] = value,
            1 => event[field] = Value::Null,
            _ => {}
        }
    }
    event
}

fn init(database: &Database, table: &str, choice: &str) -> String {
    format!(
        "jetsink init --stream ORDERS --to '{}' --table {table} --propose-columns --existing-row {choice}",
        database.address()
    )
}

async fn a_choice_equals_its_model_through_two_kills(
    database: &Database,
    choice: &'static str,
    seed: u64,
) {
    let table = format!("tickets_{choice}");
    // A mirror would refuse most of these events for a required column.
    let required = if choice == "replace" { "" } else { "NOT NULL" };
    let definition = format!(
        "{table} (id int PRIMARY KEY, customer varchar(20) {required}, \
         status varchar(20) NOT NULL DEFAULT 'new', total int, subject varchar(20))"
    );
    database.create(&definition).await;
    let mut model = Model {
        choice,
        rows: BTreeMap::new(),
        dead_letters: 0,
    };
    let mut rows = Vec::new();
    for id in 0..FIRST_NEW_ID {
        model
            .rows
            .insert(id, ["ada", "open", "1", "own"].map(str::to_owned));
        rows.push(format!("({id}, 'ada', 'open', 1, 'own')"));
    }
    database
        .sql(&format!("INSERT INTO {table} VALUES {}", rows.join(", ")))
        .await;

    let shell = Shell::new(ServerKind::New).await;
    let mut rng = Rng::seeded(seed);
    let password = database.export_password();
    for round in 0..ROUNDS {
        let first = round * EVENTS_IN_ROUND;
        let mut payloads = Vec::new();
        for number in first..first + EVENTS_IN_ROUND {
            let event = event(&mut rng, number);
            model.apply(&event);
            payloads.push(event.to_string().into_bytes());
        }
        shell.client.publish_many("orders.changed", payloads).await;
        if round == 0 {
            let settings = "--durable w --set consumer.ack_wait=3s --set delivery.retry.max=50ms \
                --set delivery.batch_size=10 --set delivery.crash_limit=100";
            let line = format!(
                "{password}; {} {settings} && jetsink dlq init",
                init(database, &table, choice)
            );
            shell.run(&line).await.assert_success();
        }
        if round + 1 < ROUNDS {
            let job = shell.start(&format!("{password}; exec jetsink run"));
            eventually_promptly("a part of this round is settled", async || {
                let info = shell
                    .client
                    .try_api("CONSUMER.INFO.ORDERS.w", &Value::Null)
                    .await?;
                let settled = info["ack_floor"]["stream_seq"].as_u64().unwrap_or(0);
                ensure(settled > first + EVENTS_IN_ROUND / 5, job.log())
            })
            .await;
            job.signal(Signal::KILL);
            job.ends().await;
        }
    }
    let job = shell.start(&format!("{password}; exec jetsink run"));
    shell.client.drained("ORDERS", "w").await;

    let expected = model
        .rows
        .iter()
        .map(|(id, row)| format!("{id}|{}", row.join("|")));
    let stored = database
        .sql(&format!("SELECT * FROM {table} ORDER BY id"))
        .await;
    assert_eq!(stored, Vec::from_iter(expected), "{choice}: {}", job.log());
    let letters = shell.client.stream_info("ORDERS_DLQ").await;
    assert_eq!(letters["state"]["messages"], model.dead_letters, "{choice}");
}

/// The parameters have their own types, and `coalesce` mixes these with the types of the columns.
async fn statements_store_each_type_as_a_mirror_does(database: &Database) {
    let common = "small smallint, big bigint, price decimal(12,2), ratio real, flag boolean, day date, at TIME, \
        note varchar(20) DEFAULT 'it''s :a', \"order\" text, code char(3)";
    let own = database.pick([
        "uid uuid, doc jsonb, tags text[], clock time, address inet, mood mood, picture bytea",
        "uid char(36), doc json, clock time, mood enum('sad','glad'), picture blob, bits bit(4) DEFAULT b'11', born year",
        "uid uuid, doc json, clock text, picture blob, mood text DEFAULT sad",
    ]);
    if matches!(database, Database::Postgres(_)) {
        database
            .sql("CREATE TYPE mood AS ENUM ('sad', 'glad')")
            .await;
    }
    let whole = json!({
        "id": 1, "small": -3, "big": 9_007_199_254_740_993_u64, "price": 19.99, "ratio": 0.1, "flag": true,
        "day": "2026-12-24", "at": "2026-12-24T10:00:00.123+01:00", "note": "ü'\\", "order": "007", "code": "ab",
        "uid": "0a0b0c0d-0000-4000-8000-00000000000f", "doc": { "a": [1, "x"] }, "tags": ["a", "b,c"],
        "clock": "10:30:00", "address": "10.0.0.1", "mood": "glad", "picture": "abc", "bits": 5, "born": 1999,
    });
    let mut second = whole.clone();
    second["id"] = json!(2);
    // The mirror gets the state that the other events must leave.
    let states = [whole.clone(), second.clone(), json!({ "id": 3 })];
    let events = [
        whole,
        json!({ "id": 1 }),
        json!({ "id": 2 }),
        second,
        json!({ "id": 3 }),
    ];
    let mut tables = Vec::new();
    for (choice, events) in [
        ("replace", &states[..]),
        ("merge", &events[..]),
        ("merge --null-clears=false", &events[..]),
    ] {
        let table = format!("kinds_{}", tables.len());
        let columns = common.replace('"', database.pick(["\"", "`", "\""]));
        database
            .create(&format!("{table} (id int PRIMARY KEY, {columns}, {own})"))
            .await;
        let shell = Shell::new(ServerKind::New).await;
        for event in events {
            shell
                .client
                .publish("orders.changed", event.to_string())
                .await;
        }
        let line = format!(
            "{}; {} && jetsink run --dlq-init --until-end",
            database.export_password(),
            init(database, &table, choice)
        );
        assert_ended(&shell.run(&line).await, 0, " 0 dead letters");
        tables.push(
            database
                .sql(&format!("SELECT * FROM {table} ORDER BY id"))
                .await,
        );
    }
    assert_eq!(tables[0], tables[1]);
    assert_eq!(tables[0], tables[2]);
    assert!(
        tables[1][1].contains("|9007199254740993|19.99|"),
        "{tables:?}"
    );
    assert!(tables[1][2].contains("|it's :a|"), "{tables:?}");
}

async fn a_default_can_be_empty_or_read_other_columns_in_mysql(database: &Database) {
    for choice in ["replace", "merge", "keep"] {
        let table = format!("defaults_{choice}");
        let columns = "id int PRIMARY KEY, n int DEFAULT 4, unsent int DEFAULT 1, \
            twice int DEFAULT (n * 2), more int DEFAULT (twice + unsent), note varchar(9) NOT NULL DEFAULT ''";
        database.create(&format!("{table} ({columns})")).await;
        let shell = Shell::new(ServerKind::New).await;
        for event in [
            json!({ "id": 1, "n": 1, "twice": 7, "more": 9, "note": "a" }),
            json!({ "id": 2, "n": 3 }),
            json!({ "id": 3 }),
        ] {
            shell.client.publish("orders.a", event.to_string()).await;
        }
        let line = format!(
            "{}; {} && jetsink run --dlq-init --until-end",
            database.export_password(),
            init(database, &table, choice)
        );
        assert_ended(&shell.run(&line).await, 0, " 0 dead letters");
        let rows = database.sql(&format!("SELECT * FROM {table}")).await;
        assert_eq!(
            rows,
            ["1|1|1|7|9|a", "2|3|1|6|7|", "3|4|1|8|9|"],
            "{choice}"
        );
    }
}

async fn run_cases(database: &Database) {
    for (seed, choice) in (1..).zip(CHOICES) {
        Box::pin(a_choice_equals_its_model_through_two_kills(
            database, choice, seed,
        ))
        .await;
    }
    Box::pin(statements_store_each_type_as_a_mirror_does(database)).await;
}

#[tokio::test]
async fn on_postgres() {
    Box::pin(run_cases(&Database::Postgres(Postgres::start().await))).await;
}

#[tokio::test]
async fn on_mysql() {
    let database = Database::Mysql(Mysql::start().await);
    Box::pin(run_cases(&database)).await;
    Box::pin(a_default_can_be_empty_or_read_other_columns_in_mysql(
        &database,
    ))
    .await;
}

#[tokio::test]
async fn on_sqlite() {
    Box::pin(run_cases(&Database::sqlite())).await;
}

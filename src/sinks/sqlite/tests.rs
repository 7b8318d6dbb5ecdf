use jetsink_base::json;
use jetsink_conformance::blame::{self, Behaviour, Misbehave};
use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_message::record::Record;
use jetsink_sinks_contract::abilities::Tabular as _;
use jetsink_sinks_contract::{OpenError, SinkSettings as _};
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use jetsink_sinks_table::Sql;
use rusqlite::Connection;
use tempfile::TempDir;

use super::*;

fn settings(directory: &TempDir, lines: &str) -> SqliteSettings {
    let path = directory.path().join("orders.db");
    toml::from_str(&format!(
        "path = {:?}\ntable = \"orders\"\n{lines}",
        path.display().to_string()
    ))
    .unwrap()
}

async fn open(settings: &SqliteSettings) -> Arc<dyn Sink> {
    Sql(settings.clone())
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap()
}

/// The response of SQL, a line for each row.
fn ask(directory: &TempDir, sql: &str) -> Vec<String> {
    let connection = Connection::open(directory.path().join("orders.db")).unwrap();
    let mut statement = connection
        .prepare(&format!("SELECT json_array({sql}"))
        .unwrap();
    let rows = statement.query_map([], |row| row.get(0)).unwrap();
    rows.map(Result::unwrap).collect()
}

fn make(directory: &TempDir, sql: &str) {
    Connection::open(directory.path().join("orders.db"))
        .unwrap()
        .execute_batch(sql)
        .unwrap();
}

#[tokio::test]
async fn sqlite_conforms() {
    conformance::run(async || {
        let directory = tempfile::tempdir().unwrap();
        let settings = settings(&directory, "payload_mode = \"json_only\"");
        Rig {
            sink: open(&settings).await,
            stored: Box::new(move || {
                let rows = ask(&directory, "stream_sequence) FROM orders ORDER BY rowid");
                rows.iter()
                    .map(|row| row.trim_matches(['[', ']']).parse().unwrap())
                    .collect()
            }),
            ordered: true,
            refused: Some(Envelope {
                payload: "no JSON".into(),
                ..message(3)
            }),
            largest: large_message(2, 8 << 20),
        }
    })
    .await;
}

#[tokio::test]
async fn a_table_of_the_operator_gets_typed_columns_and_refuses_single_rows() {
    let directory = tempfile::tempdir().unwrap();
    let settings = settings(
        &directory,
        "[columns]\nid = \"payload.id\"\ntotal = \"payload.total\"\npaid = \"payload.paid\"\nregion = \"tokens[1]\"",
    );
    make(
        &directory,
        "CREATE TABLE orders (id INTEGER NOT NULL UNIQUE, total REAL CHECK (total > 0), paid INTEGER, region TEXT, note TEXT DEFAULT 'none') STRICT",
    );
    let Err(OpenError::Down(why)) = Sql(settings.clone())
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
    else {
        panic!("the table lacks columns")
    };
    let sql = why
        .detail
        .split_once("run this in ")
        .unwrap()
        .1
        .split_once(": ")
        .unwrap()
        .1;
    make(&directory, sql);
    let sink = open(&settings).await;
    let order = |sequence, body: &str| Envelope {
        payload: body.to_owned().into(),
        ..message(sequence)
    };
    let batch = vec![
        order(1, r#"{"id":7,"total":1.5,"paid":true}"#),
        order(2, r#"{"id":"x","total":1}"#),
        order(3, r#"{"id":8,"total":-1}"#),
        order(4, r#"{"total":1}"#),
        order(5, r#"{"id":7}"#),
        order(6, r#"{"id":9}"#),
    ];
    let failed = write_now(&*sink, batch).await;
    let reasons: Vec<_> = failed
        .iter()
        .map(|(sequence, fault)| (*sequence, fault.detail()))
        .collect();
    assert_eq!(
        reasons,
        [
            (
                2,
                "column id (INTEGER): the value is not a number; for texts, give the column the type text in the configuration, and follow jetsink check --connect"
            ),
            (3, "CHECK constraint failed: total > 0"),
            (4, "NOT NULL constraint failed: orders.id"),
            (5, "UNIQUE constraint failed: orders.id"),
        ]
    );
    assert!(
        failed
            .iter()
            .all(|(_, fault)| matches!(fault, Fault::Refused(_)))
    );
    assert_eq!(
        ask(
            &directory,
            "id, total, paid, region, note, stream_sequence) FROM orders"
        ),
        [r#"[7,1.5,1,"1","none",1]"#, r#"[9,null,null,"0","none",6]"#]
    );
}

#[tokio::test]
async fn the_newest_message_of_a_key_wins() {
    let directory = tempfile::tempdir().unwrap();
    let sink = open(&settings(&directory, "key = [\"subject\"]")).await;
    sink.memory().note_stream(1, None, None).await;
    assert_eq!(write_now(&*sink, messages(1..7)).await, []);
    assert_eq!(
        write_now(&*sink, messages([2, 4])).await,
        [],
        "old messages that come again change nothing"
    );
    let rows = "subject, stream_sequence) FROM orders ORDER BY subject";
    assert_eq!(
        ask(&directory, rows),
        [
            r#"["orders.0",6]"#,
            r#"["orders.1",4]"#,
            r#"["orders.2",5]"#
        ]
    );
    sink.memory().note_stream(2_000_000_000, None, None).await;
    assert_eq!(
        write_now(&*sink, messages([1])).await,
        [],
        "a stream that was created again"
    );
    assert_eq!(ask(&directory, rows)[1], r#"["orders.1",1]"#);
}

/// Otherwise old values would replace newer ones, or newer ones would be dropped.
#[tokio::test]
async fn a_message_whose_age_nobody_knows_replaces_no_row() {
    let directory = tempfile::tempdir().unwrap();
    let settings = settings(&directory, "key = [\"subject\"]");
    let sink = open(&settings).await;
    let failed = write_now(&*sink, messages([1])).await;
    assert!(
        matches!(&failed[..], [(1, Fault::SinkDown { detail })] if detail.contains("STREAM.INFO")),
        "{failed:?}"
    );
    let mut replayed = message(1);
    replayed.consumer_sequence = 0;
    sink.memory()
        .note_stream(replayed.stored_at.0, None, None)
        .await;
    assert_eq!(write_now(&*sink, vec![replayed.clone()]).await, []);
    sink.memory()
        .note_stream(replayed.stored_at.0 + 1, None, None)
        .await;
    let failed = write_now(&*sink, vec![replayed]).await;
    assert!(
        matches!(&failed[..], [(1, Fault::Refused(_))]),
        "{failed:?}"
    );
    make(
        &directory,
        "DROP TABLE orders; CREATE TABLE orders (subject PRIMARY KEY, stream_sequence text, stream_created, stream, timestamp, message_id, headers, payload)",
    );
    let why = super::connection::Connection::open(&settings)
        .map(drop)
        .unwrap_err();
    assert!(
        why.detail()
            .contains("stream_sequence of table \"orders\" has the type"),
        "{why:?}"
    );
}

#[tokio::test]
async fn a_dropped_table_is_a_sink_that_is_down_until_it_is_back() {
    let directory = tempfile::tempdir().unwrap();
    let sink = open(&settings(&directory, "")).await;
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    make(&directory, "ALTER TABLE orders RENAME TO away");
    make(&directory, "CREATE TABLE orders (id)");
    let failed = write_now(&*sink, messages([2])).await;
    assert!(
        matches!(failed[..], [(2, Fault::SinkDown { .. })]),
        "{failed:?}"
    );
    assert!(sink.probe().await.is_err());
    make(
        &directory,
        "DROP TABLE orders; ALTER TABLE away RENAME TO orders",
    );
    sink.probe().await.unwrap();
    assert_eq!(write_now(&*sink, messages([2])).await, []);
    assert_eq!(
        sink.memory().remembers(message(2).identity()).await,
        Some(true)
    );
    assert_eq!(
        sink.memory().remembers(message(3).identity()).await,
        Some(false)
    );
}

#[tokio::test]
async fn a_file_that_was_removed_or_replaced_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    let sink = open(&settings(&directory, "")).await;
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    let path = directory.path().join("orders.db");
    std::fs::rename(&path, directory.path().join("moved.db")).unwrap();
    let failed = write_now(&*sink, messages([2])).await;
    assert!(
        matches!(failed[..], [(2, Fault::SinkDown { .. })]),
        "{failed:?}"
    );
    assert!(sink.probe().await.is_err());
    std::fs::rename(directory.path().join("moved.db"), path).unwrap();
    sink.probe().await.unwrap();
    assert_eq!(write_now(&*sink, messages([2])).await, []);
    assert_eq!(
        ask(&directory, "stream_sequence) FROM orders"),
        ["[1]", "[2]"]
    );
}

/// SQLite deletes the log of a file that is not there, and with it rows that jetsink has
/// acknowledged.
#[tokio::test]
async fn no_new_file_begins_beside_the_log_of_an_old_one() {
    let directory = tempfile::tempdir().unwrap();
    let settings = settings(&directory, "");
    let sink = open(&settings).await;
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    let place = |name: &str| directory.path().join(name);
    // As after a crash: the log has the row, and somebody moves only the file.
    std::fs::copy(place("orders.db-wal"), place("kept")).unwrap();
    std::fs::rename(place("orders.db"), place("moved.db")).unwrap();
    drop(sink);
    std::fs::rename(place("kept"), place("orders.db-wal")).unwrap();
    let why = super::inspection::prepare(settings.clone())
        .await
        .unwrap_err();
    assert!(
        why.detail().contains("orders.db-wal has rows of it"),
        "{why:?}"
    );
    std::fs::rename(place("orders.db-wal"), place("moved.db-wal")).unwrap();
    super::inspection::prepare(settings).await.unwrap();
}

/// A table whose trigger fails with an error that jetsink does not know, and another program that
/// locks the file.
struct Triggered {
    other_program: Mutex<Connection>,
}

impl Misbehave for Triggered {
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()> {
        let connection = self.other_program.lock();
        if !connection.is_autocommit() {
            connection.execute_batch("ROLLBACK").unwrap();
        }
        let condition = match behaviour {
            Behaviour::Works | Behaviour::Throttles => "0".to_owned(),
            Behaviour::FailsFor(sequence) => format!("NEW.payload ->> 'n' = {sequence}"),
            Behaviour::Fails => "1".to_owned(),
            Behaviour::FailsAtRandom => "random() % 3 = 0".to_owned(),
        };
        let trigger = format!(
            "CREATE TRIGGER fails AFTER INSERT ON orders WHEN {condition} BEGIN SELECT json('{{'); END"
        );
        connection
            .execute_batch(&format!(
                "BEGIN IMMEDIATE; DROP TRIGGER IF EXISTS fails; {trigger}; COMMIT"
            ))
            .unwrap();
        if behaviour == Behaviour::Throttles {
            connection.execute_batch("BEGIN IMMEDIATE").unwrap();
        }
        Box::pin(std::future::ready(()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_follows_the_rule_of_blame() {
    let directory = tempfile::tempdir().unwrap();
    let sink = open(&settings(&directory, "")).await;
    let other_program = Mutex::new(Connection::open(directory.path().join("orders.db")).unwrap());
    let stored = move || {
        let rows = ask(&directory, "stream_sequence) FROM orders");
        rows.iter()
            .map(|row| row.trim_matches(['[', ']']).parse().unwrap())
            .collect()
    };
    let rig = Rig {
        sink,
        stored: Box::new(stored),
        ordered: true,
        refused: None,
        largest: message(2),
    };
    blame::run(&rig, &Triggered { other_program }).await;
}

#[tokio::test]
async fn a_rehearsal_takes_the_whole_way_of_a_new_row_and_leaves_nothing() {
    let directory = tempfile::tempdir().unwrap();
    make(
        &directory,
        "CREATE TABLE parents (id integer PRIMARY KEY); INSERT INTO parents VALUES (1);
         CREATE TABLE orders (n integer REFERENCES parents DEFERRABLE INITIALLY DEFERRED,
             stream text, stream_sequence integer, timestamp text, PRIMARY KEY (stream, stream_sequence, timestamp))",
    );
    let sink = open(&settings(&directory, "columns = { n = \"payload.n\" }")).await;
    assert_eq!(
        sink.rehearsal().unwrap().rehearse().await,
        None,
        "no row is known to be good yet"
    );
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    assert_eq!(sink.rehearsal().unwrap().rehearse().await, Some(true));
    let failed = write_now(&*sink, messages([2])).await;
    assert!(
        matches!(failed[..], [(2, Fault::MissingReference { .. })]),
        "{failed:?}"
    );
    make(&directory, "PRAGMA foreign_keys = off; DELETE FROM parents");
    assert_eq!(
        sink.rehearsal().unwrap().rehearse().await,
        Some(false),
        "a deferred constraint counts"
    );
    make(
        &directory,
        "INSERT INTO parents VALUES (1), (2); CREATE UNIQUE INDEX one_each ON orders (n)",
    );
    assert_eq!(
        sink.rehearsal().unwrap().rehearse().await,
        None,
        "a unique conflict proves nothing"
    );
    assert_eq!(write_now(&*sink, messages([2])).await, []);
    assert_eq!(
        ask(&directory, "stream_sequence) FROM orders"),
        ["[1]", "[2]"]
    );
}

#[tokio::test]
async fn a_row_that_ends_the_transaction_takes_no_other_with_it() {
    let directory = tempfile::tempdir().unwrap();
    let sink = open(&settings(&directory, "")).await;
    make(
        &directory,
        "CREATE TRIGGER t BEFORE INSERT ON orders WHEN NEW.stream_sequence = 3 BEGIN SELECT RAISE(ROLLBACK, 'no'); END",
    );
    let failed = write_now(&*sink, messages(1..=5)).await;
    assert!(matches!(failed[..], [(3, Fault::Refused(_))]), "{failed:?}");
    assert_eq!(
        ask(&directory, "stream_sequence) FROM orders ORDER BY rowid"),
        ["[1]", "[2]", "[4]", "[5]"]
    );
}

#[test]
fn field_paths_and_the_conversion_of_the_body_share_one_parse() {
    let directory = tempfile::tempdir().unwrap();
    let columns = "columns = { body = { from = 'payload', type = 'json' }, id = 'payload.id' }";
    let settings = settings(&directory, columns);
    let record = Record::new(Envelope {
        payload: r#"{"id":7}"#.into(),
        ..message(1)
    });

    let before = json::validations();
    let row = Sql(settings.clone())
        .rows(&record)
        .unwrap()
        .unwrap()
        .into_first();

    assert_eq!(json::validations() - before, 1);
    let value = |name: &str| {
        let column = row.iter().find(|column| column.column == name);
        column.unwrap().value.as_deref()
    };
    assert_eq!(value("body"), Some(r#"{"id":7}"#));
    assert_eq!(value("id"), Some("7"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_missing_stops_no_other() {
    let directory = tempfile::tempdir().unwrap();
    let mut settings = settings(&directory, "tables = ['orders_0', 'orders_1', 'orders_2']");
    settings.table.table = "orders_{tokens[1]}".into();
    let sink = open(&settings).await;
    make(&directory, "ALTER TABLE orders_0 RENAME TO gone");
    let repair = async || make(&directory, "ALTER TABLE gone RENAME TO orders_0");
    let expected = conformance::destinations::run(sink, repair).await;
    let all =
        "SELECT * FROM orders_0 UNION ALL SELECT * FROM orders_1 UNION ALL SELECT * FROM orders_2";
    let stored = ask(
        &directory,
        &format!("stream_sequence) FROM ({all}) ORDER BY stream_sequence"),
    );
    let expected: Vec<_> = expected
        .iter()
        .map(|sequence| format!("[{sequence}]"))
        .collect();
    assert_eq!(stored, expected);
}

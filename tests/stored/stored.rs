//! What the sinks of a release stored. Today's daemon gets the same messages again, and a new one: each must then be there once.

use std::fs;
use std::path::Path;
use std::process::Command;

use jetsink_harness::servers::{Bucket, Clickhouse, Postgres};
use jetsink_harness::{Rig, Settings, copy_folder, sequences, whole_records};
use serde_json::{Value, json};

use crate::program::{Program, empty_server, restored_server, save_server};
use crate::release::Release;

const SERVER: &str = "stored/server";
/// The messages that a release stores.
pub(crate) const RECORDED: u64 = 3;
/// The sequences when the new message is stored too.
pub(crate) const ALL: [u64; 4] = [1, 2, 3, 4];
const OBJECT_FORMATS: [&str; 3] = ["ndjson", "ndjson.zst", "parquet"];

/// The sinks that write into the working directory, by the name of their output.
const LOCAL_SINKS: [(&str, &str); 4] = [
    (
        "records",
        "[sink.file]\ndirectory = 'records'\ncompression = 'zstd'",
    ),
    // Only the index knows which messages these lines are.
    (
        "payloads",
        "[sink.file]\ndirectory = 'payloads'\nrecord = 'payload'",
    ),
    (
        "single-files",
        "[sink]\ntype = 'files'\n[sink.files]\ndirectory = 'single-files'",
    ),
    (
        "sqlite",
        "[sink]\ntype = 'sqlite'\n[sink.sqlite]\npath = 'sqlite/orders.db'\ntable = 'orders'",
    ),
];

#[tokio::test]
async fn folders_and_sqlite_files_are_continued() {
    for (name, sink) in LOCAL_SINKS {
        for release in releases_with(name) {
            let program = Program::today();
            copy_folder(&release.path("stored").join(name), &program.path(name));
            deliver_again(&release, &program, Settings::parse(sink)).await;
            assert_eq!(
                orders_in(name, &program.path(name)),
                ALL,
                "{}/{name}",
                release.name
            );
        }
    }
}

#[tokio::test]
async fn a_postgresql_table_is_continued() {
    for release in releases_with("postgres.sql") {
        let database = Postgres::start().await;
        database.sql(&release.read("stored/postgres.sql")).await;
        deliver_again(
            &release,
            &Program::today(),
            table_settings("postgres", &database.url()),
        )
        .await;
        let rows = database
            .sql("SELECT payload->>'order' FROM orders ORDER BY 1")
            .await;
        assert_eq!(rows, ALL.map(|order| order.to_string()), "{}", release.name);
    }
}

#[tokio::test]
async fn a_clickhouse_table_is_continued() {
    for release in releases_with("clickhouse.sql") {
        let database = Clickhouse::start().await;
        for statement in release
            .read("stored/clickhouse.sql")
            .split_terminator(";\n")
        {
            database.sql(statement).await;
        }
        deliver_again(
            &release,
            &Program::today(),
            table_settings("clickhouse", &database.url()),
        )
        .await;
        let rows = database
            .sql("SELECT JSONExtractInt(payload, 'order') FROM orders ORDER BY 1")
            .await;
        assert_eq!(rows, ALL.map(|order| order.to_string()), "{}", release.name);
    }
}

#[tokio::test]
async fn a_bucket_is_continued() {
    for release in releases_with("objects") {
        for format in OBJECT_FORMATS {
            let bucket = Bucket::start().await;
            let objects = release.path("stored/objects").join(format);
            bucket
                .edit(|files| copy_folder(&objects, &files.join("archive")))
                .await;
            deliver_again(
                &release,
                &Program::today(),
                bucket_settings(&bucket, format),
            )
            .await;
            assert_eq!(
                bucket.select("stream_sequence", format).await,
                "1\n2\n3\n4\n",
                "{}/{format}",
                release.name
            );
        }
    }
}

pub(crate) async fn record(release: &Release, program: &Program) {
    let rig = empty_server().await;
    rig.client
        .create_stream(&json!({ "name": "ORDERS", "subjects": ["orders.>"] }))
        .await;
    for order in 1..=RECORDED {
        publish(&rig, order).await;
    }
    for (name, sink) in LOCAL_SINKS {
        fs::create_dir(program.path(name)).unwrap();
        program
            .drain(&rig, "ORDERS", &mut Settings::parse(sink))
            .await;
        copy_folder(&program.path(name), &release.path("stored").join(name));
    }

    let postgres = Postgres::start().await;
    let mut settings = table_settings("postgres", &postgres.url());
    program.drain(&rig, "ORDERS", &mut settings).await;
    release.write("stored/postgres.sql", dump_postgres(&postgres));

    let clickhouse = Clickhouse::start().await;
    let mut settings = table_settings("clickhouse", &clickhouse.url());
    program.drain(&rig, "ORDERS", &mut settings).await;
    release.write("stored/clickhouse.sql", dump_clickhouse(&clickhouse).await);

    for format in OBJECT_FORMATS {
        let bucket = Bucket::start().await;
        program
            .drain(&rig, "ORDERS", &mut bucket_settings(&bucket, format))
            .await;
        copy_folder(
            &bucket.folder().join("archive"),
            &release.path("stored/objects").join(format),
        );
    }
    save_server(rig, &release.path(SERVER)).await;
}

/// The releases that had the sink with this output. Only early ones lacked a sink.
fn releases_with(output: &str) -> Vec<Release> {
    let mut releases = Release::all();
    releases.retain(|release| {
        !release.is_before_0_10() || release.path("stored").join(output).exists()
    });
    releases
}

async fn publish(rig: &Rig, order: u64) {
    rig.client
        .publish("orders.new", json!({ "order": order }).to_string())
        .await;
}

/// Lets the release's own program store the recorded messages.
pub(crate) async fn deliver(release: &Release, program: &Program, mut settings: Settings) {
    let rig = restored_server(&release.path(SERVER)).await;
    program.drain(&rig, "ORDERS", &mut settings).await;
}

/// Delivers the recorded messages, and a new one, through a new durable.
pub(crate) async fn deliver_again(release: &Release, program: &Program, mut settings: Settings) {
    let rig = restored_server(&release.path(SERVER)).await;
    publish(&rig, RECORDED + 1).await;
    program.drain(&rig, "ORDERS", &mut settings).await;
}

/// The orders in the output of a local sink, sorted, repeats included.
fn orders_in(name: &str, folder: &Path) -> Vec<u64> {
    let mut orders: Vec<u64> = match name {
        "records" => sequences(folder),
        "payloads" => whole_records(folder)
            .iter()
            .map(|line| line.json["order"].as_u64().unwrap())
            .collect(),
        "single-files" => {
            let files = fs::read_dir(folder)
                .unwrap()
                .map(|entry| entry.unwrap().path());
            let files = files
                .filter(|path| path.is_file())
                .map(|path| fs::read(path).unwrap());
            let records = files.map(|bytes| serde_json::from_slice::<Value>(&bytes).unwrap());
            records
                .map(|record| record["payload"]["order"].as_u64().unwrap())
                .collect()
        }
        _sqlite => {
            let database = rusqlite::Connection::open(folder.join("orders.db")).unwrap();
            let mut rows = database
                .prepare("SELECT payload->>'order' FROM orders")
                .unwrap();
            rows.query_map([], |row| row.get::<_, u32>(0))
                .unwrap()
                .map(|order| order.unwrap().into())
                .collect()
        }
    };
    orders.sort_unstable();
    orders
}

fn table_settings(sink: &str, url: &str) -> Settings {
    Settings::parse(&format!(
        "[sink]\ntype = '{sink}'\n[sink.{sink}]\nurl = '{url}'\ntable = 'orders'"
    ))
}

fn bucket_settings(bucket: &Bucket, format: &str) -> Settings {
    let mut settings = Settings::default();
    bucket.choose(&mut settings);
    settings.set("sink.object_store.format", format);
    settings
}

fn dump_postgres(database: &Postgres) -> String {
    let runner = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/tools/postgresql");
    let dump = Command::new(runner)
        .args(["pg_dump", "--inserts", &database.url()])
        .output()
        .unwrap();
    assert!(dump.status.success(), "{dump:?}");
    // Lines with a backslash are for psql, not for the server.
    let dump = String::from_utf8(dump.stdout).unwrap();
    dump.lines()
        .filter(|line| !line.starts_with('\\'))
        .map(|line| format!("{line}\n"))
        .collect()
}

async fn dump_clickhouse(database: &Clickhouse) -> String {
    let table = database
        .sql("SHOW CREATE TABLE orders FORMAT TSVRaw")
        .await
        .join("\n");
    let rows = database
        .sql("SELECT * FROM orders ORDER BY stream_sequence FORMAT Values")
        .await
        .join("");
    format!("{table};\nINSERT INTO orders VALUES {rows};\n")
}

//! Sends the values of `times.txt` to the six sinks that have tables.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use jetsink_harness::servers::{Bucket, IcebergReader};
use jetsink_harness::{Daemon, RigPlan, Settings};
use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};

use super::{Database, pipeline};

const TIMES: &str = include_str!("times.txt");
const MANUAL: &str = include_str!("../../../../docs/reference/tables.md");
const COLUMNS: &str = "
    columns.at = { from = 'payload.at', type = 'timestamp' }
    columns.iso = { from = 'payload.iso', format = '%Y-%m-%dT%H:%M:%S.%fZ' }
    columns.web = { from = 'payload.web', format = '%a, %d %b %Y %H:%M:%S GMT' }
    columns.american = { from = 'payload.american', format = '%m/%d/%Y %I:%M:%S %p %:z' }
    columns.nanoseconds = { from = 'payload.nanoseconds', unit = 'ns' }";
/// Each message has a value for one of the columns.
const TIME: &str = "coalesce(times.at, iso, web, american, nanoseconds)";

fn cases() -> impl Iterator<Item = Vec<&'static str>> {
    let lines = TIMES.lines().filter(|line| line.starts_with('"'));
    lines.map(|line| line.split(" | ").collect())
}

/// Returns the sequences of the dead letters.
async fn deliver(sink: &Settings) -> Vec<u64> {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let bodies = cases().map(|case| format!("{{{}}}", case[0]).into_bytes());
    rig.client.publish_many("src.a", bodies.collect()).await;
    let daemon = Daemon::start(&pipeline(&rig, sink), &[]);
    rig.drained().await;
    daemon.stop().await;
    rig.dead_letters().await
}

/// Reads RFC 3339 in UTC, or microseconds since 1970.
fn time(text: &str) -> DateTime {
    match text.parse() {
        Ok(number) => datetime(1970, 1, 1, 0, 0, 0, 0) + SignedDuration::from_micros(number),
        Err(_) => text.trim_end_matches('Z').parse().unwrap(),
    }
}

/// Describes each wrong value. A row has its sequence and its time, with `|` between them.
fn mistakes(sink: &str, rows: &[String], dead_letters: &[u64]) -> Vec<String> {
    let rows = rows.iter().map(|row| row.split_once('|').unwrap());
    let stored: BTreeMap<u64, _> = rows
        .map(|(sequence, text)| (sequence.parse().unwrap(), time(text)))
        .collect();
    let wrong = (1..).zip(cases()).filter_map(|(sequence, case)| {
        let exception = case.iter().find_map(|part| part.strip_prefix(sink));
        let expected = exception.map_or_else(|| case[1], str::trim);
        let expected = (expected != "refused").then(|| time(expected));
        let found = stored.get(&sequence).copied();
        let is_right = found == expected && found.is_none() == dead_letters.contains(&sequence);
        (!is_right).then(|| format!("{sink}: {} gives {found:?}", case[0]))
    });
    wrong.collect()
}

async fn in_database(database: &Database) -> Vec<String> {
    let (sink, value) = match database {
        Database::Postgres(_) => (
            "postgres",
            format!("(extract(epoch FROM {TIME}) * 1000000)::bigint"),
        ),
        Database::Clickhouse(_) => ("clickhouse", format!("toUnixTimestamp64Micro({TIME})")),
        Database::Mysql(_) => ("mysql", TIME.to_owned()),
        Database::Sqlite(_) => ("sqlite", TIME.to_owned()),
    };
    let settings = database.settings(&format!("[sink.postgres]\ntable = 'times'{COLUMNS}"));
    let dead_letters = deliver(&settings).await;
    let sql = format!("SELECT stream_sequence, {value} FROM times");
    mistakes(sink, &database.sql(&sql).await, &dead_letters)
}

/// `relation` is the function with which DuckDB reads the files.
async fn in_files(sink: &str, settings: &Settings, relation: &str) -> Vec<String> {
    let dead_letters = deliver(settings).await;
    let sql =
        format!("SELECT concat(stream_sequence, '|', epoch_us({TIME})) FROM {relation} times");
    let rows = IcebergReader::DuckDb.query(&[sql]).await.remove(0);
    let rows: Vec<[String; 1]> = serde_json::from_value(rows).unwrap();
    mistakes(sink, rows.as_flattened(), &dead_letters)
}

async fn in_parquet() -> Vec<String> {
    let bucket = Bucket::start().await;
    let mut settings =
        Settings::parse(&format!("[sink.object_store]\nformat = 'parquet'{COLUMNS}"));
    bucket.choose(&mut settings);
    let files = bucket.folder().join("archive/**/*.parquet");
    in_files(
        "parquet",
        &settings,
        &format!("read_parquet('{}')", files.display()),
    )
    .await
}

async fn in_iceberg() -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    let folder = directory.path().display();
    let mut settings = Settings::parse(&format!("[sink.iceberg]\ntable = 'shop.times'{COLUMNS}"));
    settings.set("sink.type", "iceberg").set(
        "sink.iceberg.catalog",
        format!("sqlite:///{folder}/catalog.db"),
    );
    in_files(
        "iceberg",
        &settings,
        &format!("iceberg_scan('{folder}/shop/times')"),
    )
    .await
}

pub(super) async fn all_sinks_agree(databases: &[Database]) {
    for difference in TIMES
        .lines()
        .filter_map(|line| line.strip_prefix("# Difference: "))
    {
        assert!(MANUAL.contains(&format!("| {difference}")), "{difference}");
    }
    let (tables, parquet, iceberg) = tokio::join!(
        join_all(databases.iter().map(in_database)),
        Box::pin(in_parquet()),
        Box::pin(in_iceberg())
    );
    let wrong = [tables.concat(), parquet, iceberg].concat();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

//! Tables with `key` in all databases: the spellings of a key, the numbers of a counter, and the
//! printed SQL, also for partitioned tables.

use jetsink_conformance::write_now;
use jetsink_diagnostics::{Finding, Level};
use jetsink_disposition::Fault;
use jetsink_harness::servers::{Clickhouse, Postgres};
use jetsink_sinks_clickhouse::ClickhouseSettings;
use jetsink_sinks_contract::SinkSettings;
use jetsink_sinks_postgres::PostgresSettings;
use jetsink_sinks_sqlite::SqliteSettings;
use jetsink_sinks_table::Sql;

use super::sqlite::lines;
use super::{assert_refused, finding, findings, open, order, repair, write};

const UUID: &str = "0a0b0c0d-0000-4000-8000-00000000000f";
const PG_VERSION: &str = "stream_created timestamptz, stream_sequence bigint";

/// The statements of a finding.
pub(super) fn sql_of(finding: &Finding) -> &str {
    let (_, sql) = finding
        .remedy
        .split_once("run: ")
        .unwrap_or_else(|| panic!("{finding:?}"));
    sql
}

async fn warnings(settings: &impl SinkSettings) -> Vec<Finding> {
    let mut found = findings(settings).await;
    found.retain(|finding| finding.level != Level::Info);
    found
}

/// The table `old` exists, with the text columns `id` and `tag` as its key, and the integer `n`.
/// `newest` follows the name of a table to show one row of each key.
#[expect(clippy::future_not_send, reason = "each test has a thread of its own")]
pub(super) async fn each_key_has_one_spelling<S: SinkSettings>(
    settings: impl Fn(&str) -> S,
    sql: impl AsyncFn(&str) -> Vec<String>,
    newest: &str,
) {
    let table = |name: &str| {
        settings(&format!(
            "table = '{name}'\nkey = ['id', 'tag']\n[columns]\nid = {{ from = 'payload.id', type = 'uuid' }}\n\
             tag = 'payload.tag'\nn = {{ from = 'payload.n', type = 'integer' }}"
        ))
    };
    let rows = async |name: &str| {
        let query = format!("SELECT concat(id, ' ', tag, ' ', n) FROM {name} {newest} ORDER BY n");
        sql(&query).await
    };
    let store = async |name: &str, first: u64, keys: &[(&str, &str)]| {
        let body = |(n, (id, tag)): (u64, &(&str, &str))| {
            format!(r#"{{"id":"{id}","tag":{tag},"n":{n}}}"#)
        };
        let bodies: Vec<_> = (first..).zip(keys).map(body).collect();
        let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
        assert_refused(
            &write(&*open(&table(name)).await, first, &bodies).await,
            &[],
        );
    };
    let upper = UUID.to_uppercase();
    let bare = UUID.replace('-', "");
    let keys = [
        (UUID, "10"),
        (&*bare, "10.0"),
        (UUID, "10.00"),
        (&*upper, "\"10\""),
        (&*upper, "-0.50"),
        (UUID, "\"v1.0\""),
    ];
    let merged = ["10 4", "-0.5 5", "v1.0 6"].map(|rest| format!("{UUID} {rest}"));

    store("fresh", 1, &keys).await;
    assert_eq!(rows("fresh").await, merged);
    store("fresh", 7, &[(UUID, "1e1"), (UUID, "\"10.0\"")]).await;
    assert_eq!(
        rows("fresh").await[2..],
        [format!("{UUID} 10 7"), format!("{UUID} 10.0 8")]
    );
    assert_eq!(warnings(&table("fresh")).await, []);

    store("old", 1, &keys).await;
    assert!(rows("old").await.contains(&format!("{UUID} 10.00 3")));
    let found = warnings(&table("old")).await;
    assert!(
        found
            .iter()
            .any(|own| own.seen.contains("such as 1 and 1.0")),
        "{found:?}"
    );
    for finding in found {
        sql(sql_of(&finding)).await;
    }
    assert_eq!(rows("old").await, merged);
    assert_eq!(warnings(&table("old")).await, []);
    store("old", 1, &keys).await;
    assert_eq!(rows("old").await, merged);
}

/// The table `name` has the counter `id`, the key `device`, and `level`.
pub(super) async fn updates_use_up_no_numbers<S: SinkSettings>(
    settings: impl Fn(&str) -> S,
    sql: impl AsyncFn(&str) -> Vec<String>,
    name: &str,
) {
    let columns = "columns = { device = 'payload.device', level = 'payload.level' }";
    let sink = open(&settings(&format!(
        "table = '{name}'\nkey = ['device']\n{columns}"
    )))
    .await;
    let body = |level: u64| {
        let device = if level == 450 { 300 } else { level % 150 };
        format!(r#"{{"device":{device},"level":{level}}}"#)
    };
    // The third batch is delivered again.
    for levels in [0..400, 400..600, 300..500, 600..601] {
        let bodies: Vec<_> = levels.clone().map(body).collect();
        let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
        assert_refused(&write(&*sink, levels.start + 1, &bodies).await, &[]);
    }
    sql(&format!(
        "INSERT INTO {name} (device, level) VALUES (999, 500)"
    ))
    .await;
    let summary = "concat(count(*), ' ', min(id), ' ', max(id), ' ', min(level), ' ', max(level))";
    let summary = sql(&format!("SELECT {summary} FROM {name}")).await;
    assert_eq!(summary, ["152 1 152 450 600"], "{name}");
}

/// The table `parted` has the partitions and the columns `id` and `n`, and nothing else.
pub(super) async fn the_printed_sql_works_on_partitions<S: SinkSettings>(
    settings: impl Fn(&str) -> S,
    sql: impl AsyncFn(&str) -> Vec<String>,
    newest: &str,
) {
    let settings = settings(
        "table = 'parted'\nkey = ['id']\ndelete_when = 'payload.n == 0'\n\
         columns = { id = 'payload.id', n = 'payload.n' }",
    );
    let found = findings(&settings).await;
    let missing = found
        .iter()
        .find(|finding| finding.seen.contains("no column stream_sequence"));
    sql(sql_of(missing.unwrap_or_else(|| panic!("{found:?}")))).await;
    let added = repair(&settings).await;
    sql(&added).await;
    let sink = open(&settings).await;
    let bodies = [r#"{"id":1,"n":0}"#, r#"{"id":2,"n":5}"#];
    assert_refused(&write(&*sink, 1, &bodies).await, &[]);
    assert_refused(&write(&*sink, 2_000_000, &[r#"{"id":3,"n":0}"#]).await, &[]);
    for finding in findings(&settings).await {
        sql(sql_of(&finding)).await;
    }
    assert_eq!(sql("SELECT id FROM parted_current").await, ["2"]);
    let rows = sql(&format!("SELECT id FROM parted {newest} ORDER BY id")).await;
    assert_eq!(rows, ["2", "3"]);
}

#[tokio::test]
async fn keys_in_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("shop.db");
    let settings = |lines: &str| {
        toml::from_str::<Sql<SqliteSettings>>(&format!("path = {path:?}\n{lines}")).unwrap()
    };
    let sql = async |sql: &str| {
        if sql.starts_with("SELECT") {
            return lines(&path, sql);
        }
        let database = rusqlite::Connection::open(&path).unwrap();
        database.execute_batch(sql).unwrap();
        Vec::new()
    };
    let version = "stream_created text, stream_sequence integer";
    sql(&format!(
        "CREATE TABLE old (id text, tag text, n integer, {version}, PRIMARY KEY (id, tag)) STRICT;
         CREATE TABLE devices (id integer PRIMARY KEY AUTOINCREMENT, device int UNIQUE, level int, {version})"
    ))
    .await;
    each_key_has_one_spelling(settings, &sql, "").await;
    updates_use_up_no_numbers(settings, &sql, "devices").await;
}

#[tokio::test]
async fn keys_and_partitions_in_postgres() {
    let server = Postgres::start().await;
    let settings = |lines: &str| {
        toml::from_str::<Sql<PostgresSettings>>(&format!("url = {:?}\n{lines}", server.url()))
            .unwrap()
    };
    let sql = async |sql: &str| server.sql(sql).await;
    let device = format!("device int UNIQUE, level int, {PG_VERSION}");
    sql(&format!(
        "CREATE TABLE old (id text, tag text, n int, {PG_VERSION}, PRIMARY KEY (id, tag)) PARTITION BY HASH (id, tag);
         CREATE TABLE old_0 PARTITION OF old FOR VALUES WITH (MODULUS 2, REMAINDER 0);
         CREATE TABLE old_1 PARTITION OF old FOR VALUES WITH (MODULUS 2, REMAINDER 1);
         CREATE TABLE with_serial (id serial PRIMARY KEY, {device});
         CREATE TABLE with_identity (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, {device});
         CREATE TABLE parted (id int, n int) PARTITION BY RANGE (id); CREATE TABLE rest PARTITION OF parted DEFAULT"
    ))
    .await;
    Box::pin(each_key_has_one_spelling(settings, &sql, "")).await;
    for name in ["with_serial", "with_identity"] {
        Box::pin(updates_use_up_no_numbers(settings, &sql, name)).await;
    }
    Box::pin(the_printed_sql_works_on_partitions(settings, &sql, "")).await;

    // A batch with a missing parent is inserted in parts.
    sql("CREATE TABLE levels AS SELECT generate_series(0, 600) AS level; ALTER TABLE levels ADD UNIQUE (level);
         ALTER TABLE with_serial ADD FOREIGN KEY (level) REFERENCES levels (level)")
    .await;
    let columns =
        "key = ['device']\ncolumns = { device = 'payload.device', level = 'payload.level' }";
    let sink = open(&settings(&format!("table = 'with_serial'\n{columns}"))).await;
    let batch = vec![
        order(701, br#"{"device":1,"level":999}"#),
        order(702, br#"{"device":2,"level":7}"#),
        order(703, br#"{"device":400,"level":7}"#),
    ];
    let failed = write_now(&*sink, batch).await;
    assert!(
        matches!(&*failed, [(701, Fault::MissingReference { .. })]),
        "{failed:?}"
    );
    let changed = sql("SELECT device FROM with_serial WHERE level = 7 ORDER BY 1").await;
    assert_eq!(changed, ["2", "400"]);

    sql("CREATE TABLE nested (id int NOT NULL, stream text, stream_sequence text, timestamp timestamptz) PARTITION BY RANGE (timestamp);
         CREATE TABLE outer_part PARTITION OF nested DEFAULT PARTITION BY LIST (id);
         CREATE UNLOGGED TABLE inner_part PARTITION OF outer_part DEFAULT;
         CREATE TABLE by_day (id int, stream text, stream_sequence bigint, timestamp date) PARTITION BY RANGE (timestamp)")
    .await;
    let nested = settings("table = 'nested'\ncolumns.id = 'payload.id'");
    let [text] = findings(&nested).await.try_into().unwrap();
    sql(&repair(&nested).await).await;
    sql(sql_of(&text)).await;
    sql(sql_of(&finding(&nested, "has no unique index").await)).await;
    assert_eq!(findings(&nested).await, []);
    let by_day = settings("table = 'by_day'\ncolumns.id = 'payload.id'");
    assert_eq!(finding(&by_day, "create the table again").await.remedy, "");

    sql("CREATE TABLE lengths (id int PRIMARY KEY, bare interval, micros interval, days interval day, clock time,
             stream_created timestamptz, stream_sequence bigint)")
    .await;
    let lengths = settings(
        "table = 'lengths'\nkey = ['id']\n[columns]\nid = 'payload.id'\nbare = 'payload.bare'\ndays = 'payload.id'\n\
         micros = { from = 'payload.us', unit = 'us' }\nclock = { from = 'payload.us', unit = 'us' }",
    );
    let bodies = [
        r#"{"id":1,"bare":900000000}"#,
        r#"{"id":2,"us":90000000000}"#,
        r#"{"id":3,"us":900000001,"bare":"PT1H"}"#,
    ];
    let refused = write(&*open(&lengths).await, 1, &bodies).await;
    assert_refused(&refused, &[(1, "set unit"), (2, "column clock")]);
    let row = sql("SELECT bare, micros, days, clock FROM lengths").await;
    assert_eq!(row, ["01:00:00|00:15:00.000001|3 days|00:15:00.000001"]);
}

#[tokio::test]
async fn keys_and_partitions_in_clickhouse() {
    let server = Clickhouse::start().await;
    let settings = |lines: &str| {
        toml::from_str::<Sql<ClickhouseSettings>>(&format!("url = {:?}\n{lines}", server.url()))
            .unwrap()
    };
    let sql = async |script: &str| {
        let mut rows = Vec::new();
        for statement in script.split_terminator(';') {
            rows = server.sql(statement).await;
        }
        rows
    };
    let durable = "SETTINGS fsync_after_insert = 1";
    sql(&format!(
        "CREATE TABLE old (id String, tag String, n Int64, stream_created DateTime64(6, 'UTC'), stream_sequence UInt64,
             jetsink_version UInt64 MATERIALIZED stream_sequence)
         ENGINE = ReplacingMergeTree(jetsink_version) PARTITION BY length(tag) ORDER BY (id, tag) {durable};
         CREATE TABLE parted (id Int32, n Nullable(Int32), jetsink_version UInt8)
         ENGINE = ReplacingMergeTree(jetsink_version) PARTITION BY id % 2 ORDER BY id;
         CREATE TABLE narrow (id FixedString(16), stream String, stream_sequence UInt32, timestamp DateTime64(6))
         ENGINE = MergeTree PARTITION BY toYYYYMM(timestamp) ORDER BY stream {durable};
         CREATE TABLE by_second (id Int32, stream String, stream_sequence UInt64, timestamp DateTime)
         ENGINE = MergeTree PARTITION BY toYYYYMM(timestamp) ORDER BY id"
    ))
    .await;
    Box::pin(each_key_has_one_spelling(settings, &sql, "FINAL")).await;
    Box::pin(the_printed_sql_works_on_partitions(settings, &sql, "FINAL")).await;

    let narrow = settings("table = 'narrow'\ncolumns.id = { from = 'payload.id', type = 'uuid' }");
    sql(sql_of(&finding(&narrow, "needs UInt64").await)).await;
    let body = format!(r#"{{"id":"{UUID}"}}"#);
    assert_refused(&write(&*open(&narrow).await, 1, &[&body]).await, &[]);
    let stored = sql("SELECT lower(hex(id)) FROM narrow").await;
    assert_eq!(stored, [UUID.replace('-', "")]);
    let by_second = settings("table = 'by_second'\ncolumns.id = 'payload.id'");
    assert_eq!(
        finding(&by_second, "create the table again").await.remedy,
        ""
    );

    let unusual = settings(
        "table = 'unusual'\nkey = ['order-id', 'a, `b`']\n\
         columns = { order-id = 'payload.id', 'a, `b`' = 'payload.id' }",
    );
    sql(sql_of(&finding(&unusual, "does not exist").await)).await;
    assert_eq!(findings(&unusual).await, []);
    assert_refused(&write(&*open(&unusual).await, 1, &[&body]).await, &[]);
}

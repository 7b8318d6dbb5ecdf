use jetsink_conformance::write_now;
use jetsink_disposition::Fault;
use jetsink_harness::servers::Postgres;
use jetsink_harness::servers::postgres::connect;
use jetsink_harness::{Daemon, Rig};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_postgres::PostgresSettings;
use jetsink_sinks_table::Sql;
use tokio::net::TcpListener;

use super::{assert_refused, finding, findings, open, order, write};

const COLUMNS: &str = "stream text, stream_sequence bigint, timestamp timestamptz";
const IDENTITY: &str = "stream, stream_sequence, timestamp";

fn settings(url: &str, table: &str, more: &str) -> Sql<PostgresSettings> {
    toml::from_str(&format!("url = {url:?}\ntable = {table:?}\n{more}")).unwrap()
}

/// Runs the printed SQL of each of these findings. Then nothing may be left to find, and a message that comes twice has one row.
async fn mend(server: &Postgres, url: &str, (table, more): (&str, &str), expected: &[&str]) {
    let settings = settings(url, table, &format!("columns.id = 'payload.id'\n{more}"));
    for words in expected {
        let remedy = finding(&settings, words).await.remedy;
        server.sql(remedy.strip_prefix("run: ").unwrap()).await;
    }
    assert_eq!(findings(&settings).await, [], "{table}");
    let sink = settings
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    sink.memory().note_stream(1, None, None).await;
    for delivery_count in [1, 2] {
        let message = Envelope {
            delivery_count,
            ..order(1, br#"{"id":7}"#)
        };
        assert_eq!(write_now(&*sink, vec![message]).await, [], "{table}");
    }
    assert_eq!(
        server.sql(&format!("SELECT id FROM {table}")).await,
        ["7"],
        "{table}"
    );
}

#[tokio::test]
async fn a_date_column_gets_a_warning_only_if_its_type_is_set_to_timestamp() {
    let server = Postgres::start().await;
    server
        .sql(&format!(
            "CREATE TABLE t (born date, {COLUMNS}, UNIQUE ({IDENTITY}))"
        ))
        .await;
    let with = |options: &str| {
        let column = format!("columns.born = {{ from = 'payload.born', {options} }}");
        settings(&server.url(), "t", &column)
    };
    assert_eq!(findings(&with("unit = 'days'")).await, []);
    finding(&with("type = 'timestamp'"), "the time of day is lost").await;
}

#[tokio::test]
async fn the_printed_sql_mends_what_would_lose_double_or_stop_rows() {
    let server = Postgres::start().await;
    let usual = format!("{COLUMNS}, UNIQUE ({IDENTITY})");
    server
        .sql(&format!(
            "CREATE TABLE parted (id int, {COLUMNS}) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF parted DEFAULT;
             CREATE TABLE not_distinct (id int, {COLUMNS}, UNIQUE NULLS NOT DISTINCT ({IDENTITY}, id));
             CREATE TABLE counted (id int GENERATED ALWAYS AS IDENTITY, {usual});
             CREATE TABLE keyed (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, stream_sequence bigint, stream_created timestamptz);
             CREATE ROLE sink LOGIN PASSWORD 'right'; CREATE SCHEMA sales; CREATE TABLE sales.t (id serial, number serial, {usual});
             GRANT SELECT, INSERT ON sales.t TO sink"
        ))
        .await;
    let url = server.url();
    mend(
        &server,
        &url,
        ("parted", ""),
        &["has no unique index", "can be NULL"],
    )
    .await;
    mend(&server, &url, ("not_distinct", ""), &[]).await;
    mend(&server, &url, ("counted", ""), &[]).await;
    mend(
        &server,
        &url,
        ("keyed", "key = ['id']"),
        &["GENERATED ALWAYS"],
    )
    .await;
    mend(
        &server,
        &url,
        ("absent.t", ""),
        &["schema absent does not exist", "does not exist"],
    )
    .await;
    let as_sink = url.replace("postgres:of-the-tests@", "sink:right@");
    mend(
        &server,
        &as_sink,
        ("sales.t", ""),
        &["may not use schema sales", "lacks a privilege"],
    )
    .await;

    server
        .sql(
            "DELETE FROM parted; REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC;
             REVOKE CREATE ON SCHEMA public FROM PUBLIC",
        )
        .await;
    mend(&server, &as_sink, ("parted", ""), &["lacks a privilege"]).await;
    let typed = "columns.n = { from = 'payload.id', type = 'integer' }";
    mend(&server, &as_sink, ("typed", typed), &["may not create it"]).await;
}

#[tokio::test]
async fn check_and_start_name_a_table_that_cannot_work() {
    let server = Postgres::start().await;
    server
        .sql(&format!(
            "CREATE TABLE t (userId text, twice int GENERATED ALWAYS AS (stream_sequence * 2) STORED, {COLUMNS}, UNIQUE ({IDENTITY}));
             CREATE VIEW v AS SELECT * FROM t; CREATE TABLE parted (id int, region text, {COLUMNS}) PARTITION BY LIST (region)"
        ))
        .await;
    for (table, column, words) in [
        ("t", "userId", "has no column userId, but userid"),
        ("t", "twice", "computes column twice"),
        ("v", "userid", "is a view"),
        ("parted", "id", "partitioned by region"),
    ] {
        let settings = settings(
            &server.url(),
            table,
            &format!("columns.{column} = 'payload.id'"),
        );
        assert_eq!(finding(&settings, words).await.remedy, "");
        let refusal = settings
            .open(&SourceNames::shared("ORDERS", "sink"))
            .await
            .unwrap_err()
            .to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[tokio::test]
async fn a_message_without_a_partition_waits_alone_whatever_the_name_of_the_column() {
    let server = Postgres::start().await;
    let create = format!(
        "CREATE TABLE t (event_timestamp date, {COLUMNS}, PRIMARY KEY ({IDENTITY}, event_timestamp))"
    );
    server
        .sql(&format!("{create} PARTITION BY RANGE (event_timestamp)"))
        .await;
    let settings = settings(&server.url(), "t", "columns.event_timestamp = 'payload.at'");
    let sink = settings
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
        .unwrap();
    let failed = write_now(&*sink, vec![order(1, br#"{"at":"1970-01-01"}"#)]).await;
    assert!(
        matches!(failed[..], [(1, Fault::PlaceDown { .. })]),
        "{failed:?}"
    );
}

#[tokio::test]
async fn a_silent_host_is_passed_over_and_the_password_comes_from_libpqs_variables() {
    let (server, rig) = (Postgres::start().await, Rig::start().await);
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hosts = format!(
        "{},localhost:{}",
        silent.local_addr().unwrap(),
        server.port()
    );
    let file = rig.folder().join("pgpass");
    std::fs::write(
        &file,
        format!(
            "localhost:1:*:*:wrong\nlocalhost:{}:*:postgres:of-the-tests\n",
            server.port()
        ),
    )
    .unwrap();
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .set("sink.type", "postgres")
        .set("sink.postgres.table", "t");
    settings.set(
        "sink.postgres.url",
        format!("postgres://postgres@{hosts}/postgres?connect_timeout=2"),
    );
    for variable in [
        ("PGPASSWORD", "of-the-tests"),
        ("PGPASSFILE", file.to_str().unwrap()),
    ] {
        rig.client.publish("src.a", "{}").await;
        let daemon = Daemon::start(&settings, &[variable]);
        rig.drained().await;
        daemon.stop().await;
    }
    assert_eq!(server.sql("SELECT count(*) FROM t").await, ["2"]);
}

async fn create(server: &Postgres, columns: &str) {
    server
        .sql(&format!(
            "CREATE TABLE t ({columns}, {COLUMNS}, UNIQUE ({IDENTITY}))"
        ))
        .await;
}

#[tokio::test]
async fn the_spellings_of_postgresql_stay_and_a_number_needs_a_unit() {
    let server = Postgres::start().await;
    create(
        &server,
        "flag boolean, tags text[], at timestamptz, day date, raw bytea, wait interval, grid int[]",
    )
    .await;
    let columns = ["flag", "tags", "at", "day", "raw", "wait", "grid"]
        .map(|name| format!("columns.{name} = 'payload.{name}'\n"));
    let sink = open(&settings(&server.url(), "t", &columns.concat())).await;
    let bodies = [
        r#"{"flag":"yes","tags":"{a,b}","at":"infinity","day":"20261226","raw":"\\x00ff","wait":"1 day","grid":[[1,null],[3,4.0]]}"#,
        r#"{"at":1798240615}"#,
        r#"{"at":"1798240615"}"#,
        r#"{"grid":[[1],[2,3]]}"#,
        r#"{"grid":[[]]}"#,
        r#"{"day":""}"#,
        r#"{"at":[32769.239]}"#,
        r#"{"at":"1798240615 UTC"}"#,
    ];
    assert_refused(
        &write(&*sink, 1, &bodies).await,
        &[
            (2, "set unit"),
            (3, "set unit"),
            (4, "column grid"),
            (5, "column grid"),
            (6, "set empty_is_null"),
            (7, "not a time"),
            (8, "not a time"),
        ],
    );
    assert_eq!(
        server
            .sql("SELECT flag, tags, at, day, raw, wait, grid FROM t")
            .await,
        ["t|{a,b}|infinity|2026-12-26|\\x00ff|1 day|{{1,NULL},{3,4}}"]
    );
}

#[tokio::test]
async fn the_long_form_reads_formats_and_handles_missing_values() {
    let server = Postgres::start().await;
    create(&server, "id serial, state varchar(9) NOT NULL DEFAULT 'new', n int, at timestamp, raw bytea, day date").await;
    let columns = r#"
        columns.id = { from = "payload.id", use_default = true }
        columns.state = { from = "payload.state", use_default = true, empty_is_null = true }
        columns.n = { from = "payload.n", required = true }
        columns.at = { from = "payload.at", format = "%d.%m.%Y %H:%M %z" }
        columns.raw = { from = "payload.raw", format = "base64" }
        columns.day = { from = "timestamp", type = "date" }"#;
    let sink = open(&settings(&server.url(), "t", columns)).await;
    let bodies = [
        r#"{"n":1,"state":"","at":"01.02.2026 10:00 +0200","raw":"AP8"}"#,
        r#"{"n":true,"id":9,"state":"paid"}"#,
        r#"{"n":null}"#,
        r#"{"n":1,"at":"01/02/2026"}"#,
    ];
    assert_refused(
        &write(&*sink, 1, &bodies).await,
        &[(3, "column n, which is required"), (4, "format")],
    );
    assert_eq!(
        server.sql("SELECT id, state, n, at, raw, day = (timestamp AT TIME ZONE 'UTC')::date FROM t ORDER BY id").await,
        ["1|new|1|2026-02-01 08:00:00|\\x00ff|t", "9|paid|1|NULL|NULL|t"]
    );
    for (column, words) in [
        (
            "n = { from = 'payload.n', unit = 's' }",
            "which is not a time type",
        ),
        (
            "n = { from = 'payload.n', use_default = true }",
            "has no default",
        ),
    ] {
        finding(
            &settings(&server.url(), "t", &format!("columns.{column}")),
            words,
        )
        .await;
    }
}

#[tokio::test]
async fn the_body_arrives_as_it_came() {
    let server = Postgres::start().await;
    create(&server, "line text, raw bytea, doc jsonb").await;
    let columns = "columns = { line = 'payload', raw = 'payload', doc = 'payload' }";
    let sink = open(&settings(&server.url(), "t", columns)).await;
    let batch = vec![
        order(1, b"17,\"paid\"\r\n"),
        order(2, b" {\"a\": 1.0}"),
        order(3, b"\x08\x96\x00"),
    ];
    assert_eq!(write_now(&*sink, batch).await, []);
    let rows = "SELECT line = convert_from(raw, 'UTF8'), raw, doc ->> 'payload' IS NULL FROM t WHERE stream_sequence < 3 ORDER BY stream_sequence";
    assert_eq!(
        server.sql(rows).await,
        [
            "t|\\x31372c2270616964220d0a|f",
            "t|\\x207b2261223a20312e307d|t"
        ]
    );
    let binary = "SELECT raw, line::jsonb ->> 'payload' FROM t WHERE stream_sequence = 3";
    assert_eq!(server.sql(binary).await, ["\\x089600|CJYA"]);
}

#[tokio::test]
async fn a_changed_type_applies_to_the_next_batch_and_a_new_column_gets_its_sql() {
    let server = Postgres::start().await;
    let columns = "columns.n = { from = 'payload.n', type = 'integer' }";
    let sink = open(&settings(&server.url(), "t", columns)).await;
    assert_refused(
        &write(&*sink, 1, &[r#"{"n":1.5}"#]).await,
        &[(1, "fraction")],
    );
    server.sql("ALTER TABLE t ALTER n TYPE numeric").await;
    assert_eq!(write(&*sink, 1, &[r#"{"n":1.5}"#]).await, []);
    server
        .sql("ALTER TABLE t ALTER n TYPE jsonb USING to_jsonb(n)")
        .await;
    assert_eq!(write(&*sink, 2, &[r#"{"n":"2"}"#]).await, []);
    assert_eq!(
        server.sql("SELECT n FROM t ORDER BY stream_sequence").await,
        ["1.5", "\"2\""]
    );

    let later = settings(
        &server.url(),
        "t",
        &format!("{columns}\ncolumns.at = {{ from = 'payload.at', unit = 'ms' }}"),
    );
    let remedy = finding(&later, "has no column at").await.remedy;
    server.sql(remedy.strip_prefix("run: ").unwrap()).await;
    assert_eq!(
        write(&*open(&later).await, 3, &[r#"{"at":1500}"#]).await,
        []
    );
    assert_eq!(
        server
            .sql("SELECT extract(epoch FROM at)::float FROM t WHERE at IS NOT NULL")
            .await,
        ["1.5"]
    );
}

#[tokio::test]
async fn check_names_the_lock_of_a_migration() {
    let server = Postgres::start().await;
    let settings = settings(&server.url(), "orders", "");
    drop(open(&settings).await);
    let migration = connect(server.port()).await.unwrap();
    migration.batch_execute("BEGIN; LOCK orders").await.unwrap();
    finding(&settings, "another session holds a lock").await;
}

#[tokio::test]
async fn a_wraparound_is_an_outage_and_a_row_that_is_too_large_is_refused() {
    let server = Postgres::start().await;
    let columns = "columns.note = { from = 'payload.note', type = 'text' }";
    let sink = open(&settings(&server.url(), "orders", columns)).await;
    server.sql("CREATE INDEX ON orders (note)").await;
    let note: String = (0..10_000).map(|number| number.to_string()).collect();
    let large = format!(r#"{{"note":"{note}"}}"#);
    let rig = Rig::start().await;
    for body in ["{}", large.as_str()].repeat(5) {
        rig.client.publish("src.a", body).await;
    }
    let mut pipeline = rig.settings_with_usual_limits();
    pipeline
        .unset("sink")
        .set("sink.type", "postgres")
        .set("sink.postgres.url", server.url())
        .set("sink.postgres.table", "orders")
        .set("sink.postgres.columns.note", "payload.note");
    let daemon = Daemon::start(&pipeline, &[]);
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(rig.dead_letters().await, [2, 4, 6, 8, 10]);

    // Makes another database look two billion transactions old. The lock keeps autovacuum out of it.
    let url = format!("{}?dbname=template1", server.url());
    let (other, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls)
        .await
        .unwrap();
    tokio::spawn(connection);
    other.batch_execute("BEGIN; LOCK pg_class").await.unwrap();
    let age = "UPDATE pg_database SET datfrozenxid = (txid_current() + 2148000000)::text::xid \
               WHERE datname = 'template1'";
    server.sql(age).await;
    server.sql("VACUUM FREEZE").await;
    let failed = write_now(&*sink, vec![order(11, b"{}")]).await;
    assert!(
        matches!(&failed[..], [(11, Fault::SinkDown { detail })] if detail.contains("wraparound")),
        "{failed:?}"
    );
}

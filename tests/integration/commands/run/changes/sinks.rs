//! Every sink meets every ordinary change of its set-up.

use std::fs;

use futures_util::future::join_all;
use jetsink::sinks::SinkTable;
use serde_json::json;

use self::Expected::{EachOnce, Refusal, Warning};
use super::{CHANGED, edit, order, record};
use crate::servers::{Bucket, Clickhouse, Mosquitto, Mysql, Postgres, SearchServer};
use crate::support::shell::{Shell, assert_ended};
use crate::support::{CommandOutput, Endpoint, ServerKind};

#[derive(Clone, Copy, Debug)]
enum Change {
    OtherDestination,
    OtherSubjects,
    DroppedMask,
    /// The flags run again, without the masks that only the file had.
    LostFile,
    LostDurable,
    /// The copy has another destination, and still the same durable.
    CopiedFile,
}

const CHANGES: [Change; 6] = [
    Change::OtherDestination,
    Change::OtherSubjects,
    Change::DroppedMask,
    Change::LostFile,
    Change::LostDurable,
    Change::CopiedFile,
];

#[derive(Clone, Copy, Debug)]
enum Expected {
    /// The destination of the run then has each message once, and nothing warns of a change.
    EachOnce,
    /// A warning with this text comes before the first write.
    Warning(&'static str),
    /// The run ends with this exit code, and writes nothing.
    Refusal(i32),
}

const AGAIN: Expected = Warning("sends messages again");
const EXISTED: Expected = Warning("has existed before");
const UNMASKED: Expected = Warning("no longer hidden: payload.card");
const MOVED: Expected = Warning("A second pipeline needs its own");

/// The outcome of each of `CHANGES`.
#[rustfmt::skip]
const TABLE: [(&str, [Expected; 6]); 15] = [
    ("file",          [EachOnce, Refusal(78), UNMASKED, UNMASKED, Refusal(69), MOVED]),
    ("files",         [EachOnce, Refusal(78), UNMASKED, UNMASKED, Refusal(69), MOVED]),
    ("object_store",  [EachOnce, EachOnce,    UNMASKED, UNMASKED, EachOnce,    MOVED]),
    ("iceberg",       [EachOnce, EachOnce,    UNMASKED, UNMASKED, EachOnce,    MOVED]),
    ("sqlite",        [EachOnce, EachOnce,    UNMASKED, UNMASKED, EachOnce,    MOVED]),
    ("postgres",      [EachOnce, EachOnce,    UNMASKED, UNMASKED, EachOnce,    MOVED]),
    ("mysql",         [EachOnce, EachOnce,    UNMASKED, UNMASKED, EachOnce,    MOVED]),
    ("clickhouse",    [EachOnce, EachOnce,    UNMASKED, UNMASKED, EachOnce,    MOVED]),
    ("elasticsearch", [EachOnce, EachOnce,    UNMASKED, UNMASKED, EachOnce,    MOVED]),
    ("stdout",        [EachOnce, EachOnce,    UNMASKED, UNMASKED, EachOnce,    MOVED]),
    ("exec",          [AGAIN,    AGAIN,       UNMASKED, UNMASKED, EXISTED,     MOVED]),
    ("http",          [AGAIN,    AGAIN,       UNMASKED, UNMASKED, EXISTED,     MOVED]),
    ("kafka",         [AGAIN,    AGAIN,       UNMASKED, UNMASKED, EXISTED,     MOVED]),
    ("mqtt",          [AGAIN,    AGAIN,       UNMASKED, UNMASKED, EXISTED,     MOVED]),
    ("nats",          [AGAIN,    AGAIN,       UNMASKED, UNMASKED, EXISTED,     MOVED]),
];

const MASKS: &str = r#"--set 'transform.rules=[{mask=["payload.email", "payload.card"]}]'"#;
const UNTIL_END: &str = "--until-end --dlq-init";

/// The names of the tables, topics or directories that [`try_row`] uses.
pub(crate) fn names() -> impl Iterator<Item = String> {
    (0..2 * CHANGES.len()).map(|number| format!("changes{number}"))
}

/// Tries the row of a sink. `to` returns the flags for the destination with one of the [`names`].
pub(crate) async fn try_row(sink: &str, to: impl Fn(&str) -> String + Send + Sync) {
    let (_, row) = TABLE.iter().find(|(name, _)| *name == sink).unwrap();
    let destinations: Vec<_> = names()
        .map(|name| format!("--stream ORDERS {}", to(&name)))
        .collect();
    for ((change, expected), pair) in CHANGES.iter().zip(row).zip(destinations.chunks(2)) {
        Box::pin(try_cell(sink, *change, *expected, [&pair[0], &pair[1]])).await;
    }
}

async fn try_cell(sink: &str, change: Change, expected: Expected, [first, other]: [&str; 2]) {
    let mut shell = Shell::new(ServerKind::New).await;
    shell.variables = vec![
        ("JETSINK_DEAD_LETTER__INCLUDE_PAYLOAD", "false"),
        ("PGPASSWORD", Postgres::PASSWORD),
        ("MYSQL_PWD", Mysql::PASSWORD),
        ("ELASTICSEARCH_PASSWORD", SearchServer::PASSWORD),
    ];
    let copies = json!({ "name": "COPIES", "subjects": ["copies.>"] });
    shell.client.create_stream(&copies).await;
    order(&shell, "orders.eu").await;
    let line = format!("{first} --subject orders.eu");
    shell
        .run(&format!("jetsink init {line} {MASKS}"))
        .await
        .assert_success();
    let ran = shell.run(&format!("jetsink run {UNTIL_END}")).await;
    assert_ended(&ran, 0, "complete: 1 stored");
    let durable = durable_in(&shell, "jetsink.toml");
    order(&shell, "orders.eu").await;

    let flags = match change {
        Change::OtherDestination => format!("{other} --subject orders.eu {MASKS}"),
        Change::OtherSubjects => format!("{first} {MASKS}"),
        Change::DroppedMask => {
            edit(&shell, "jetsink.toml", r#", "payload.card""#, "");
            String::new()
        }
        Change::LostFile => {
            fs::remove_file(shell.path("jetsink.toml")).unwrap();
            line.clone() + " " + &MASKS.replace(r#", "payload.card""#, "")
        }
        Change::LostDurable => {
            let request = format!("CONSUMER.DELETE.ORDERS.{durable}");
            shell.client.api(&request, &json!(null)).await;
            String::new()
        }
        Change::CopiedFile => {
            let other = if sink == "stdout" {
                "--stream ORDERS --to out"
            } else {
                other
            };
            let init = format!("jetsink init {other} --subject orders.eu {MASKS} -o copy.toml");
            shell.run(&init).await.assert_success();
            edit(
                &shell,
                "copy.toml",
                &durable_in(&shell, "copy.toml"),
                &durable,
            );
            "-c copy.toml".to_owned()
        }
    };
    let ran = shell.run(&format!("jetsink run {flags} {UNTIL_END}")).await;
    let cell = format!("{sink}, {change:?}: {}", ran.err);
    match expected {
        Warning(text) => {
            let (before_first_pull, _) = ran.err.split_once("has bound the durable").expect(&cell);
            assert!(before_first_pull.contains(text), "{cell}");
            assert_eq!(ran.code, Some(0), "{cell}");
        }
        Refusal(code) => {
            assert_eq!(ran.code, Some(code), "{cell}");
            assert!(!ran.err.contains("has bound the durable"), "{cell}");
        }
        EachOnce => {
            assert_eq!(ran.code, Some(0), "{cell}");
            assert!(
                !ran.err.contains(CHANGED) && !ran.err.contains(" again"),
                "{cell}"
            );
            assert_each_once(&shell, sink, &flags, &ran).await;
        }
    }
    match change {
        Change::DroppedMask => assert!(!record(&shell, &durable).await.contains("card"), "{cell}"),
        Change::LostFile => assert!(record(&shell, &durable).await.contains("card"), "{cell}"),
        Change::OtherDestination
        | Change::OtherSubjects
        | Change::LostDurable
        | Change::CopiedFile => {}
    }
}

async fn assert_each_once(shell: &Shell, sink: &str, flags: &str, ran: &CommandOutput) {
    if sink == "stdout" {
        // Each run has an output of its own, and the same subjects have the same durable.
        let sequences = Vec::from_iter(
            ran.lines()
                .iter()
                .map(|line| line["stream_sequence"].clone()),
        );
        let is_continued = ran.err.contains("continues at its position");
        assert_eq!(sequences, if is_continued { &[2][..] } else { &[1, 2] });
        return;
    }
    let audit = shell
        .run(&format!("jetsink audit {flags} --strict --json"))
        .await;
    assert_eq!(audit.code, Some(0), "{sink} {flags}: {}", audit.combined());
}

fn durable_in(shell: &Shell, file: &str) -> String {
    let file: toml::Table = fs::read_to_string(shell.path(file))
        .unwrap()
        .parse()
        .unwrap();
    file["consumer"]["durable"].as_str().unwrap().to_owned()
}

#[test]
fn each_sink_has_its_row() {
    let mut rows = TABLE.map(|(sink, _)| sink);
    let mut sinks = SinkTable::NAMES.to_vec();
    rows.sort_unstable();
    sinks.sort_unstable();
    assert_eq!(rows[..], sinks);
}

/// The rows of Kafka and Elasticsearch run with the other tests at those servers.
#[tokio::test]
async fn the_sinks_without_a_server_meet_each_change() {
    let rows = [
        ("file", "--to NAME"),
        (
            "files",
            "--to - --set sink.type=files --set sink.files.directory=NAME",
        ),
        ("iceberg", "--to iceberg:NAME"),
        ("sqlite", "--to sqlite:NAME.db"),
        ("stdout", "--to -"),
        ("exec", "--to 'command:true NAME'"),
        ("nats", "--to stream:COPIES/copies.NAME"),
    ];
    join_all(rows.map(|(sink, to)| try_row(sink, move |name| to.replace("NAME", name)))).await;
}

#[tokio::test]
async fn http_and_mqtt_meet_each_change() {
    let (endpoint, broker) = (
        Endpoint::start(),
        Mosquitto::start("allow_anonymous true").await,
    );
    let (url, port) = (endpoint.url(), broker.port());
    tokio::join!(
        try_row("http", |name| format!("--to {url}/{name}")),
        try_row("mqtt", |name| format!(
            "--to mqtt://127.0.0.1:{port} --set sink.mqtt.topic={name}"
        )),
    );
}

#[tokio::test]
async fn the_databases_meet_each_change() {
    let (postgres, mysql, clickhouse) =
        tokio::join!(Postgres::start(), Mysql::start(), Clickhouse::start());
    let rows = [
        ("postgres", postgres.url()),
        ("mysql", mysql.url()),
        (
            "clickhouse",
            clickhouse.url().replacen("http", "clickhouse", 1),
        ),
    ];
    join_all(
        rows.iter()
            .map(|(sink, url)| try_row(sink, move |name| format!("--to '{url}' --table {name}"))),
    )
    .await;
}

#[tokio::test]
async fn a_bucket_meets_each_change() {
    let bucket = Bucket::start().await;
    let login = format!(
        "--set sink.object_store.endpoint={} --set sink.object_store.access_key_id=jetsink \
         --set sink.object_store.secret_access_key_file={}",
        bucket.endpoint(),
        bucket.key().display()
    );
    try_row("object_store", |name| {
        format!("--to s3://events/{name} {login}")
    })
    .await;
}

#[tokio::test]
async fn a_forgotten_retain_gets_a_warning_and_an_added_one_gets_none() {
    let shell = super::shell_with_orders(ServerKind::New).await;
    let broker = Mosquitto::start("allow_anonymous true").await;
    let run = format!(
        "jetsink run --stream ORDERS --to mqtt://127.0.0.1:{} --until-end",
        broker.port()
    );
    for added in ["", "--set sink.mqtt.retain=true"] {
        let ran = shell.run(&format!("{run} {added}")).await.assert_success();
        assert!(!ran.err.contains("no longer set"), "{}", ran.err);
    }
    let forgotten = shell.run(&run).await;
    assert_ended(&forgotten, 0, "no longer set for the sink: retain");
}

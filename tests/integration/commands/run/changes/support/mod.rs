//! Pipelines to change, and ways to see what a change has done.

mod refusal;
mod service;
mod witness;

use std::fs;
use std::panic::AssertUnwindSafe;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use jetsink_harness::shell::Shell;
use jetsink_harness::{
    CommandOutput, DEADLINE, Endpoint, ServerKind, Settings, ensure, eventually,
};
use rusqlite::types::FromSql;
use rusqlite::{Connection, OpenFlags};
use serde_json::{Value, json};

pub(crate) use self::refusal::{
    Snapshot, accepting, accepting_by_variable, entry, refusal, refused,
};
pub(super) use self::service::Service;
pub(super) use self::witness::{Contents, Witness};

pub(super) const FILE: &str = "jetsink.toml";
pub(super) const RUN: &str = "jetsink run --until-end --dlq-init";
pub(super) const TO_TABLE: &str = "--stream ORDERS --durable d --to sqlite:a.db";
pub(super) const EMAIL: &str = "ada@example.org";
pub(super) const MASKED: &str = "***";
pub(super) const MASK: &str =
    r#"--set 'transform.rules=[{mask=["payload.email"]}]' --set dead_letter.include_payload=true"#;
pub(super) const MASK_RULES: &str = "[{ mask = ['payload.email'] }]";

pub(super) async fn shell_with_orders(kind: ServerKind) -> Shell {
    let shell = Shell::new(kind).await;
    order(&shell, "orders.eu").await;
    shell
}

/// A shell whose empty stream `ORDERS` has these settings.
pub(super) async fn shell_with_stream(mut config: Value) -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    config["name"] = json!("ORDERS");
    config["subjects"] = json!(["orders.>"]);
    shell.client.create_stream(&config).await;
    shell
}

/// A shell with a file from these flags, whose pipeline has stored the first order.
pub(super) async fn pipeline(flags: &str) -> Shell {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, flags).await;
    succeeds(&shell, RUN).await;
    shell
}

/// The file has decided what dead letters show, so that a test can add a mask to it.
pub(super) async fn init(shell: &Shell, flags: &str) {
    let line = format!(
        "jetsink init --set dead_letter.include_payload=true {flags} --set consumer.ack_wait=10m"
    );
    succeeds(shell, &line).await;
}

/// Publishes an order whose `id` is its stream sequence.
pub(super) async fn order(shell: &Shell, subject: &str) {
    let stream = shell.client.stream_info("ORDERS").await;
    let id = stream["state"]["last_seq"].as_u64().unwrap() + 1;
    let order = json!({ "id": id, "email": EMAIL, "card": "4111" });
    shell.client.publish(subject, order.to_string()).await;
}

pub(crate) async fn succeeds(shell: &Shell, line: &str) -> CommandOutput {
    let ran = shell.run(line).await;
    assert_eq!(ran.code, Some(0), "{line}: {}", ran.combined());
    ran
}

/// Publishes one more order, and runs the line.
pub(super) async fn goes_on(shell: &Shell, line: &str) -> CommandOutput {
    order(shell, "orders.eu").await;
    succeeds(shell, line).await
}

/// Runs independent cases side by side. A failure hides no other one.
pub(crate) fn concurrently(
    cases: impl IntoIterator<Item: Future<Output = ()>>,
) -> impl Future<Output = ()> {
    let cases = cases.into_iter().map(Box::pin);
    let results = join_all(cases.map(|case| AssertUnwindSafe(case).catch_unwind()));
    results.map(|results| {
        let failed = results.iter().enumerate().filter(|(_, end)| end.is_err());
        let failed = Vec::from_iter(failed.map(|(index, _)| index));
        assert!(failed.is_empty(), "the cases {failed:?} have failed");
    })
}

/// Empty if the durable has no record.
pub(super) async fn record(shell: &Shell, durable: &str) -> String {
    let info = shell.client.consumer_info("ORDERS", durable).await;
    let record = info["config"]["metadata"]["jetsink.pipeline"].as_str();
    record.unwrap_or_default().to_owned()
}

pub(super) async fn records(shell: &Shell, durable: &str, text: &str) {
    eventually("the durable has the record", async || {
        let record = record(shell, durable).await;
        ensure(record.contains(text), record)
    })
    .await;
}

pub(super) fn edit(shell: &Shell, file: &str, old: &str, new: &str) {
    let text = fs::read_to_string(shell.path(file)).unwrap();
    assert!(text.contains(old), "{old} is not in: {text}");
    fs::write(shell.path(file), text.replace(old, new)).unwrap();
}

pub(super) fn configure(shell: &Shell, file: &str, change: impl FnOnce(&mut Settings)) {
    let mut settings = Settings::parse(&fs::read_to_string(shell.path(file)).unwrap());
    change(&mut settings);
    fs::write(shell.path(file), settings.text()).unwrap();
}

/// Sets a key of [`FILE`] to a value in TOML.
pub(super) fn set(shell: &Shell, key: &str, value: &str) {
    configure(shell, FILE, |settings| {
        settings.set(key, value.parse::<toml::Value>().unwrap());
    });
}

pub(super) fn unset(shell: &Shell, key: &str) {
    configure(shell, FILE, |settings| {
        settings.unset(key);
    });
}

pub(super) fn durable_in(shell: &Shell, file: &str) -> String {
    let text = fs::read_to_string(shell.path(file)).unwrap();
    let file: toml::Table = text.parse().unwrap();
    file["consumer"]["durable"].as_str().unwrap().to_owned()
}

/// Changes `a.db`.
pub(crate) fn execute(shell: &Shell, sql: &str) {
    let database = Connection::open(shell.path("a.db")).unwrap();
    database.busy_timeout(DEADLINE).unwrap();
    database.execute_batch(sql).unwrap();
}

/// The first column of a query in an existing SQLite file.
pub(crate) fn select<T: FromSql>(shell: &Shell, file: &str, sql: &str) -> Vec<T> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE;
    let database = Connection::open_with_flags(shell.path(file), flags).unwrap();
    database.busy_timeout(DEADLINE).unwrap();
    let mut statement = database.prepare(sql).unwrap();
    let rows = statement.query_map([], |row| row.get(0)).unwrap();
    rows.map(Result::unwrap).collect()
}

/// The stream sequences in the table `orders`.
pub(super) fn stored(shell: &Shell, file: &str) -> Vec<i64> {
    select(shell, file, "SELECT stream_sequence FROM orders ORDER BY 1")
}

/// The address in each stored payload. It is empty if the payload has none, as an envelope.
pub(super) fn emails(shell: &Shell, file: &str) -> Vec<String> {
    let sql = "SELECT coalesce(payload ->> 'email', '') FROM orders ORDER BY stream_sequence";
    select(shell, file, sql)
}

/// The ids of the orders that the endpoint has got below this path, sorted, with repeats.
pub(crate) fn received(endpoint: &Endpoint, path: &str) -> Vec<i64> {
    let mut requests = endpoint.accepted();
    requests.retain(|request| request.target.contains(path));
    let orders = requests.iter().map(|request| {
        let order: Value = serde_json::from_slice(&request.body).unwrap();
        order["id"].as_i64().unwrap()
    });
    let mut ids = Vec::from_iter(orders);
    ids.sort_unstable();
    ids
}

#[track_caller]
pub(super) fn assert_quiet(ran: &CommandOutput) {
    assert_eq!(ran.code, Some(0), "{}", ran.err);
    assert!(!ran.err.to_lowercase().contains("warn"), "{}", ran.err);
}

/// The command that a run has printed with this beginning, to the end of its line.
#[track_caller]
pub(super) fn printed(text: &str, beginning: &str) -> String {
    let start = text
        .find(beginning)
        .unwrap_or_else(|| panic!("{beginning} is not in: {text}"));
    let line = text.split_at(start).1.lines().next().unwrap();
    // A log line has its line breaks and quotes as escapes, and ends with a quote.
    let command = line.split("\\n").next().unwrap().trim_end_matches('"');
    command.replace("\\\"", "\"")
}

/// The word that follows this text.
#[track_caller]
pub(crate) fn word_after<'a>(text: &'a str, beginning: &str) -> &'a str {
    let (_, rest) = text.rsplit_once(beginning).expect(text);
    rest.split_whitespace().next().unwrap()
}

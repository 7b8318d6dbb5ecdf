//! Any of the databases, for recipes that are written for PostgreSQL.

use std::sync::Arc;

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_diagnostics::Finding;
use jetsink_disposition::Fault;
use jetsink_harness::Settings;
use jetsink_harness::servers::{Clickhouse, Mysql, Postgres};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks::SinkTable;
use jetsink_sinks_contract::DestinationCheck;
use jetsink_sinks_kit::conformance::message;
use rusqlite::types::Value;
use tempfile::TempDir;

pub(crate) enum Database {
    Postgres(Postgres),
    Sqlite(TempDir),
    Clickhouse(Clickhouse),
    Mysql(Mysql),
}

impl Database {
    pub(crate) fn sqlite() -> Self {
        Self::Sqlite(tempfile::tempdir().unwrap())
    }

    /// The recipe, with this database in place of its own.
    pub(crate) fn settings(&self, recipe: &str) -> Settings {
        let (name, key, value) = match self {
            Self::Postgres(server) => ("postgres", "url", server.url()),
            Self::Sqlite(folder) => ("sqlite", "path", format!("{}/db", folder.path().display())),
            Self::Clickhouse(server) => ("clickhouse", "url", server.url()),
            Self::Mysql(server) => ("mysql", "url", server.url()),
        };
        let mut settings = Settings::parse(&recipe.replace("postgres", name));
        settings
            .unset(&format!("sink.{name}.url"))
            .set(&format!("sink.{name}.{key}"), value)
            .set("sink.type", name);
        settings
    }

    /// The value of `--to` for this database.
    pub(crate) fn address(&self) -> String {
        match self {
            Self::Postgres(server) => server.url(),
            Self::Sqlite(folder) => format!("sqlite:{}/db", folder.path().display()),
            Self::Clickhouse(server) => server.url().replace("http", "clickhouse"),
            Self::Mysql(server) => server.url(),
        }
    }

    /// A command that exports the variables from which a file of `init` reads the password.
    pub(crate) fn export_password(&self) -> String {
        let address = url::Url::parse(&self.address()).unwrap();
        let password = percent_encoding::percent_decode_str(address.password().unwrap_or_default())
            .decode_utf8_lossy();
        format!("export PGPASSWORD='{password}' MYSQL_PWD='{password}'")
    }

    /// A script that runs the manual's commands as a backfill, with this database in place of `shown`.
    pub(crate) fn backfill_script(&self, commands: &str, shown: &str) -> String {
        let address = url::Url::parse(&self.address()).unwrap();
        assert!(commands.contains(shown), "{commands}");
        let commands = commands.replace(shown, &format!("'{address}'"));
        format!("set -e\n{}\n{commands} --until-end", self.export_password())
    }

    fn sink(&self, recipe: &str) -> SinkTable {
        let mut root: toml::Table = self.settings(recipe).text().parse().unwrap();
        root.remove("sink").unwrap().try_into().unwrap()
    }

    pub(crate) async fn open(&self, recipe: &str, stream: &str) -> Arc<dyn Sink> {
        let source = SourceNames::shared(stream, "sink");
        let sink = self.sink(recipe).chosen().open(&source).await.unwrap();
        sink.memory().note_stream(1, None, None).await;
        sink
    }

    pub(crate) async fn check(&self, recipe: &str, stream: &str) -> DestinationCheck {
        let source = SourceNames::shared(stream, "sink");
        self.sink(recipe).chosen().check_destination(&source).await
    }

    /// The findings of `check --connect` about the destination.
    pub(crate) async fn findings(&self, recipe: &str, stream: &str) -> Vec<Finding> {
        self.check(recipe, stream).await.findings
    }

    /// The finding of `check --connect` that has these words.
    pub(crate) async fn finding(&self, recipe: &str, stream: &str, words: &str) -> Finding {
        let findings = self.findings(recipe, stream).await;
        let found = findings
            .iter()
            .find(|finding| finding.text().replace('`', "\"").contains(words));
        found
            .unwrap_or_else(|| panic!("{words}: {findings:#?}"))
            .clone()
    }

    /// Runs the statements that a finding has.
    pub(crate) async fn apply(&self, finding: &Finding) {
        let (_, statements) = finding.remedy.split_once(": ").unwrap();
        for statement in statements.split_terminator(';') {
            self.sql(statement).await;
        }
    }

    /// What must follow the name of a table with `key` to show only the newest rows.
    pub(crate) const fn newest(&self) -> &'static str {
        if matches!(self, Self::Clickhouse(_)) {
            "FINAL"
        } else {
            ""
        }
    }

    /// Runs one statement. Returns its rows, with `|` between the values and nothing for NULL.
    pub(crate) async fn sql(&self, sql: &str) -> Vec<String> {
        match self {
            Self::Postgres(server) => {
                let rows = server.sql(sql).await.into_iter();
                rows.map(|row| row.replace("NULL", "")).collect()
            }
            Self::Mysql(server) => {
                // A reserved word.
                let rows = server
                    .sql(&sql.replace(" lines ", " `lines` "))
                    .await
                    .into_iter();
                rows.map(|row| row.replace("NULL", "")).collect()
            }
            Self::Sqlite(folder) => {
                let connection = rusqlite::Connection::open(folder.path().join("db")).unwrap();
                let mut statement = connection.prepare(sql).unwrap();
                let columns = statement.column_count();
                let rows = statement.query_map([], |row| {
                    let values = (0..columns).map(|column| text(row.get_unwrap(column)));
                    Ok(values.collect::<Vec<_>>().join("|"))
                });
                rows.unwrap().map(Result::unwrap).collect()
            }
            Self::Clickhouse(server) => {
                let rows = server.sql(sql).await.into_iter();
                rows.map(|row| row.replace('\t', "|").replace("\\N", ""))
                    .collect()
            }
        }
    }
}

fn text(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Integer(number) => number.to_string(),
        Value::Real(number) => number.to_string(),
        Value::Text(text) => text,
        Value::Blob(bytes) => String::from_utf8(bytes).unwrap(),
    }
}

/// Messages of the stream ORDERS with these bodies, from this sequence on.
pub(crate) fn messages(first: u64, bodies: &[&str]) -> Vec<Envelope> {
    let message = |(sequence, body): (u64, &&str)| Envelope {
        payload: body.as_bytes().to_vec().into(),
        ..message(sequence)
    };
    (first..).zip(bodies).map(message).collect()
}

/// Writes a batch, and then what the sink has deferred. Returns the failures in order.
pub(crate) async fn write_all(sink: &dyn Sink, mut batch: Vec<Envelope>) -> Vec<(u64, Fault)> {
    let mut failed = Vec::new();
    while !batch.is_empty() {
        let mut results = write_now(sink, batch.clone()).await;
        let count = batch.len();
        batch.retain(|message| results.contains(&(message.stream_sequence, Fault::Deferred)));
        assert!(batch.len() < count, "the sink defers everything");
        results.retain(|(_, fault)| *fault != Fault::Deferred);
        failed.extend(results);
    }
    failed.sort_by_key(|(sequence, _)| *sequence);
    failed
}

/// Writes a batch, and asserts that exactly these messages are refused, each with these words.
pub(crate) async fn write(sink: &dyn Sink, batch: Vec<Envelope>, refused: &[(u64, &str)]) {
    let failed = write_all(sink, batch).await;
    let matches = |((sequence, fault), (wanted, words)): (&(u64, Fault), &(u64, &str))| {
        sequence == wanted && matches!(fault, Fault::Refused(_)) && fault.detail().contains(words)
    };
    assert!(
        failed.len() == refused.len() && failed.iter().zip(refused).all(matches),
        "{failed:#?}"
    );
}

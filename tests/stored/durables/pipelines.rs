//! The pipelines that a release has run on the stream `ORDERS`, and their destinations.

use std::fs;

use jetsink_harness::{CommandOutput, Rig, Settings, sequences};
use serde_json::Value;

use crate::program::Program;

/// The folder of all destinations, in the working directory.
pub(super) const DATA: &str = "data";

/// A pipeline with a configuration file. Its durable has a name, since a derived name would depend
/// on the absolute path of the destination.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pipeline {
    Table,
    Archive,
    /// Its address is the same in every directory. A command recognizes no message, so only the
    /// durable prevents a repeat.
    Command,
}

const TABLE: &str = "
    sink.type = 'sqlite'
    [sink.sqlite]
    path = 'data/orders.db'
    table = 'orders'
    key = ['id']
    delete_when = 'payload.order < 0'
    columns.id = { from = 'payload.order', type = 'integer' }
    columns.email = { from = 'coalesce(payload.email, null)', type = 'text' }
    [[transform.rules]]
    mask = ['payload.email']
";

const ARCHIVE: &str = "
    sink.file.directory = 'data/archive'
    [[encryption.rules]]
    subject = 'orders.>'
    recipients = [{ key_id = 'archive', public_key_file = 'data/archive.pub' }]
    [message_authenticity]
    enabled = true
    rules = [
        { subject = 'orders.signed', algorithm = 'ed25519', key_id = 'producer', key_file = 'data/producer.pub' },
        { subject = 'orders.new', enabled = false },
    ]
    [pre_sink_policy]
    enabled = true
    rules = [{ subject = 'orders.>', require_json = true }]
";

const COMMAND: &str = r#"
    sink.type = 'exec'
    [sink.exec]
    command = ['sh', '-c', 'echo "$(cat)" >>"$OUTPUT"']
    each_message = true
    environment.OUTPUT = 'data/command.ndjson'
    [[transform.rules]]
    subject = 'orders.old'
    when = 'payload.order > 0'
    set."payload.email" = 'size(payload.email)'
    [[transform.rules]]
    subject = 'orders.new'
    only = ['payload.order', 'payload.email']
    mask = ['payload.email']
    remove = ['headers["Authorization"]']
"#;

impl Pipeline {
    pub(super) const ALL: [Self; 3] = [Self::Table, Self::Archive, Self::Command];

    pub(super) const fn durable(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::Archive => "archive",
            Self::Command => "command",
        }
    }

    pub(super) fn settings(self, rig: &Rig) -> Settings {
        let mut settings = Settings::parse(match self {
            Self::Table => TABLE,
            Self::Archive => ARCHIVE,
            Self::Command => COMMAND,
        });
        settings
            .set("nats.servers", vec![rig.server.url()])
            .set("consumer.stream", "ORDERS")
            .set("consumer.durable", self.durable())
            .set("consumer.mode", "create_if_missing")
            .set("consumer.expires", "1s")
            .set("dead_letter.subject", "dlq.orders")
            .set("dead_letter.stream", "ORDERS_DLQ")
            .set("dead_letter.include_payload", false);
        settings
    }

    /// The orders in the destination, sorted, repeats included.
    pub(super) fn orders(self, program: &Program) -> Vec<u64> {
        match self {
            Self::Table => {
                let database = rusqlite::Connection::open(program.path("data/orders.db")).unwrap();
                let query = "SELECT id FROM orders ORDER BY id";
                let mut statement = database.prepare(query).unwrap();
                let rows = statement.query_map([], |row| row.get::<_, u32>(0)).unwrap();
                rows.map(|id| id.unwrap().into()).collect()
            }
            Self::Archive => sequences(&program.path("data/archive")),
            Self::Command => orders_in_lines(program, "data/command.ndjson"),
        }
    }
}

/// Runs a pipeline of flags to the end of the stream. Only such a pipeline has a derived durable,
/// with the hash of its filter. It skips order 2.
pub(super) async fn run_flags(program: &Program, rig: &Rig, more: &[&str]) -> CommandOutput {
    program.write("append.sh", r#"echo "$(cat)" >>data/flags.ndjson"#);
    let command = program
        .command("run --stream ORDERS --until-end --dlq-init")
        .args(["--server", &rig.server.url()])
        .args(["--to", "command:sh append.sh"])
        .args(["--where", "payload.order != 2"])
        .args(more);
    command.run().await
}

pub(super) fn orders_of_flags(program: &Program) -> Vec<u64> {
    orders_in_lines(program, "data/flags.ndjson")
}

fn orders_in_lines(program: &Program, file: &str) -> Vec<u64> {
    let text = fs::read_to_string(program.path(file)).unwrap();
    let payloads = text.lines().map(serde_json::from_str::<Value>);
    let mut orders: Vec<_> = payloads
        .map(|payload| payload.unwrap()["order"].as_u64().unwrap())
        .collect();
    orders.sort_unstable();
    orders
}

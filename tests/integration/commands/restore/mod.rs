//! `jetsink restore`.

mod continued;
mod guide;
mod interrupted;
mod lost_cluster;
mod refusals;
mod round_trip;
mod through_pipeline;

use std::fs;

use jetsink_harness::shell::Shell;
use serde_json::{Value, json};

/// Restores the folder `archive` into the stream that [`create_target`] makes.
const RESTORE: &str = "jetsink restore --from archive --to COPY --to-subject 'copy.{subject}'";

/// Creates the stream `COPY`, with these further fields.
async fn create_target(shell: &Shell, mut fields: Value) {
    fields["name"] = "COPY".into();
    fields["subjects"] = json!(["copy.>"]);
    shell.client.create_stream(&fields).await;
}

/// A full record of stream `ORDERS`, stored on this day of January 2020.
fn record(sequence: u64, day: u8, payload: &Value) -> Value {
    json!({
        "subject": "orders.new", "stream": "ORDERS", "stream_sequence": sequence,
        "timestamp": format!("2020-01-{day:02}T00:00:00.{sequence:09}Z"),
        "headers": {}, "payload": payload,
    })
}

/// Writes a file of the folder `archive`.
fn write_archive(shell: &Shell, name: &str, records: impl IntoIterator<Item = Value>) {
    fs::create_dir_all(shell.path("archive")).unwrap();
    let lines: Vec<_> = records.into_iter().map(|line| line.to_string()).collect();
    fs::write(shell.path("archive").join(name), lines.join("\n") + "\n").unwrap();
}

/// Writes a configuration for stream `ORDERS`, with these further lines.
fn write_config(shell: &Shell, durable: &str, rest: &str) {
    let text = format!(
        "nats.servers = [{:?}]\n\
         consumer = {{ stream = 'ORDERS', durable = {durable:?}, mode = 'create_if_missing' }}\n\
         {rest}",
        shell.server.url()
    );
    fs::write(shell.path(&format!("{durable}.toml")), text).unwrap();
}

/// The original sequences of the restored messages in `COPY`, in its order.
async fn restored_sequences(shell: &Shell) -> Vec<u64> {
    let messages = shell.client.messages("COPY").await;
    let sequences = messages.iter();
    sequences
        .filter_map(|message| message.header("Jetsink-Original-Stream-Sequence"))
        .map(|sequence| sequence.parse().unwrap())
        .collect()
}

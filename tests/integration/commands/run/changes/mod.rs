//! A changed set-up: the record of a pipeline in its durable, and the warnings that follow from it.

mod checks;
mod commands;
mod harmless;
mod plugins;
pub(crate) mod sinks;
mod updates;
mod webhooks;

use std::fs;

use serde_json::Value;

use crate::support::shell::Shell;
use crate::support::{CommandOutput, ServerKind, ensure, eventually};

const MASK: &str = r#"--set 'transform.rules=[{mask=["payload.email"]}]'"#;
const CHANGED: &str = "differs from what durable";

async fn shell_with_orders(kind: ServerKind) -> Shell {
    let shell = Shell::new(kind).await;
    order(&shell, "orders.eu").await;
    shell
}

async fn order(shell: &Shell, subject: &str) {
    let order = r#"{"id":1,"email":"ada@example.org","card":"4111"}"#;
    shell.client.publish(subject, order).await;
}

async fn metadata(shell: &Shell, durable: &str) -> Value {
    shell.client.consumer_info("ORDERS", durable).await["config"]["metadata"].clone()
}

/// Empty if the durable has no record.
async fn record(shell: &Shell, durable: &str) -> String {
    let metadata = metadata(shell, durable).await;
    metadata["jetsink.pipeline"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

async fn records(shell: &Shell, durable: &str, text: &str) {
    eventually("the durable has the record", async || {
        let record = record(shell, durable).await;
        ensure(record.contains(text), record)
    })
    .await;
}

fn edit(shell: &Shell, file: &str, old: &str, new: &str) {
    let text = fs::read_to_string(shell.path(file)).unwrap();
    assert!(text.contains(old), "{old} is not in: {text}");
    fs::write(shell.path(file), text.replace(old, new)).unwrap();
}

#[track_caller]
fn assert_quiet(ran: &CommandOutput) {
    assert_eq!(ran.code, Some(0), "{}", ran.err);
    assert!(!ran.err.to_lowercase().contains("warn"), "{}", ran.err);
}

/// The command that a run has printed after this word, to the end of its line.
#[track_caller]
fn printed<'a>(text: &'a str, beginning: &str) -> &'a str {
    let start = text
        .find(beginning)
        .unwrap_or_else(|| panic!("{beginning} is not in: {text}"));
    let line = text.split_at(start).1.lines().next().unwrap();
    // A log line has its line breaks as escapes, and ends with a quote.
    line.split("\\n").next().unwrap().trim_end_matches('"')
}

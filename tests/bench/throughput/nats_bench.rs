//! `nats bench js consume`, the benchmark of the NATS command-line tool. It acknowledges each
//! message and stores nothing.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use jetsink_harness::clean_command;

/// Not `nats-bench`: the tool creates a durable of that name itself, with other settings.
pub(crate) const DURABLE: &str = "nats-cli";

fn program() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("target/tools/nats")
}

/// Whether the tool is there. Prints a notice if not.
pub(crate) fn is_installed() -> bool {
    let program = program();
    let found = program.is_file();
    if !found {
        eprintln!(
            "SKIPPED: nats-bench, because {} is missing: run tests/tools.sh nats",
            program.display()
        );
    }
    found
}

/// The command that consumes a stream of this many messages, and then keeps running.
pub(crate) fn command(url: &str, stream: &str, batch: usize, messages: u64) -> Command {
    // It waits for one message more, since a process that has exited has no peak memory to read.
    let expected = (messages + 1).to_string();
    let mut command = clean_command(program());
    command
        .args(["--no-context", "--server", url, "bench", "js", "consume"])
        .args(["--stream", stream, "--consumer", DURABLE])
        .args(["--batch", &batch.to_string(), "--acks", "explicit"])
        .args(["--msgs", &expected, "--no-progress"])
        .stdin(Stdio::null());
    command
}

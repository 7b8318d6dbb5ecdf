//! The programs that tests/tools.sh and tests/nats_server.py bring.

use std::path::PathBuf;
use std::process::{Command, Output};

use tokio::time::timeout;

use super::{DEADLINE, clean_command};

pub(super) fn tools() -> PathBuf {
    crate::in_repository("target/tools")
}

/// The path of a tool of tests/tools.sh.
pub fn tool(name: &str) -> PathBuf {
    let path = tools().join(name);
    assert!(
        path.exists(),
        "{name} is missing: run tests/tools.sh {name}"
    );
    path
}

/// Runs a program that must succeed, and returns its standard output. The test's runtime is not
/// blocked meanwhile, so the timeouts of its other tasks do not run out unobserved.
pub async fn output_of(command: Command) -> String {
    let mut command = tokio::process::Command::from(command);
    let running = command.kill_on_drop(true).output();
    let Output {
        status,
        stdout,
        stderr,
    } = timeout(DEADLINE, running).await.unwrap().unwrap();
    let program = command.as_std().get_program().display();
    assert!(
        status.success(),
        "{program}: {status}: {}",
        String::from_utf8_lossy(&stderr)
    );
    String::from_utf8(stdout).unwrap()
}

/// Sends a request that needs more than [`super::request`] offers, such as credentials. Returns the
/// body of a successful response.
pub async fn curl(arguments: &[&str]) -> Result<Vec<u8>, String> {
    let mut command = tokio::process::Command::from(clean_command("curl"));
    command
        .args(["--silent", "--show-error", "--fail-with-body", "--globoff"])
        .args(arguments)
        .kill_on_drop(true);
    let output = timeout(DEADLINE, command.output()).await.unwrap().unwrap();
    if output.status.success() {
        Ok(output.stdout)
    } else {
        Err(String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned())
    }
}

//! A shell in an empty folder, beside a server with the stream `ORDERS`.

use std::path::PathBuf;

use async_nats::ConnectOptions;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tempfile::{NamedTempFile, TempDir};
use tokio::process::Child;
use tokio::time::timeout;

use super::recipe::assert_announced;
use super::terminal::Terminal;
use super::{
    Client, CommandOutput, DEADLINE, Jetsink, Server, ServerKind, ServerPlan, ensure, eventually,
};

pub struct Shell {
    pub server: Server,
    pub client: Client,
    /// Exported to every command.
    pub variables: Vec<(&'static str, &'static str)>,
    folder: TempDir,
}

/// A command that is running. It is killed when dropped.
pub struct Job {
    child: Child,
    stderr: NamedTempFile,
}

impl Shell {
    pub async fn new(kind: ServerKind) -> Self {
        let plan = ServerPlan {
            kind,
            ..ServerPlan::default()
        };
        let server = Server::start(&plan).await;
        let client = Client::connect(&server, ConnectOptions::new()).await;
        let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
        client.create_stream(&stream).await;
        Self {
            server,
            client,
            variables: Vec::new(),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// Replaces the server by one with an empty store, which has only the stream `ORDERS`.
    pub async fn lose_cluster(&mut self) {
        let new = Self::new(ServerKind::New).await;
        (self.server, self.client) = (new.server, new.client);
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub async fn publish(&self, subject: &str, count: usize) {
        let orders = vec![br#"{"order":1}"#.to_vec(); count];
        self.client.publish_many(subject, orders).await;
    }

    /// Starts a command line. Begin it with `exec` to send it signals.
    pub fn start(&self, line: &str) -> Job {
        let stderr = NamedTempFile::new().unwrap();
        let child = self.command(line).stderr(stderr.reopen().unwrap()).spawn();
        Job { child, stderr }
    }

    /// Starts a command line on a terminal without colours.
    pub fn on_terminal(&self, line: &str) -> Terminal {
        Terminal::start(self.command(line).env("TERM", "xterm").env("NO_COLOR", "1"))
    }

    fn command(&self, line: &str) -> Jetsink {
        Jetsink::shell(line)
            .dir(&self.folder)
            .env("XDG_CONFIG_HOME", self.folder.path())
            .env("NATS_URL", self.server.url())
            .envs(&self.variables)
    }

    pub async fn run(&self, line: &str) -> CommandOutput {
        self.start(line).ends().await
    }

    /// Runs commands from this page of the manual. They must succeed, and cause no warning that the page
    /// does not announce.
    pub async fn run_recipe(&self, commands: &str, page: &str) -> CommandOutput {
        let ran = self.run(commands).await.assert_success();
        assert_announced(&ran.combined(), page);
        ran
    }
}

impl Job {
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.stderr.path()).unwrap()
    }

    pub async fn logs(&self, text: &str) {
        eventually(text, async || {
            let log = self.log();
            ensure(log.contains(text), log)
        })
        .await;
    }

    pub fn signal(&self, signal: Signal) {
        let id = i32::try_from(self.child.id().unwrap()).unwrap();
        kill_process(Pid::from_raw(id).unwrap(), signal).unwrap();
    }

    pub async fn ends(self) -> CommandOutput {
        let output = timeout(DEADLINE, self.child.wait_with_output()).await;
        let err = std::fs::read_to_string(self.stderr.path()).unwrap();
        let output = output.unwrap_or_else(|_| panic!("the command does not end: {err}"));
        let output = output.unwrap();
        CommandOutput {
            code: output.status.code(),
            out: output.stdout,
            err,
        }
    }
}

/// Fails the test unless the command has this exit code and has written this to standard error.
#[track_caller]
pub fn assert_ended(ran: &CommandOutput, code: i32, text: &str) {
    assert_eq!(ran.code, Some(code), "{}", ran.err);
    assert!(ran.err.contains(text), "{text:?} is not in: {}", ran.err);
}

/// The name of the durable that a run has printed.
pub fn durable(ran: &CommandOutput) -> String {
    let (_, rest) = ran.err.split_once("Durable ").expect(&ran.err);
    rest.split(' ').next().unwrap().to_owned()
}

/// The first command of jetsink that a command has printed on a line of its own.
#[track_caller]
pub fn printed_command(ran: &CommandOutput) -> &str {
    let mut lines = ran.err.lines();
    let command = lines.find(|line| line.starts_with("  jetsink "));
    command.unwrap_or_else(|| panic!("no command is in: {}", ran.err))
}

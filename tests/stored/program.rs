//! A jetsink binary of any release, with a working directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use async_nats::ConnectOptions;
use jetsink_harness::{
    Client, CommandOutput, DEADLINE, Jetsink, Rig, Server, ServerPlan, Settings, copy_folder,
};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::Child;
use tokio::time::timeout;

#[derive(Debug)]
pub(crate) struct Program {
    binary: PathBuf,
    folder: TempDir,
}

/// `jetsink run`, killed when dropped.
#[derive(Debug)]
pub(crate) struct Running {
    child: Child,
    log: PathBuf,
}

impl Program {
    pub(crate) fn today() -> Self {
        Self::of(&Jetsink::path())
    }

    pub(crate) fn of(binary: &Path) -> Self {
        Self {
            binary: binary.into(),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// A file of the working directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    /// A command line whose words are separated by spaces.
    pub(crate) fn command(&self, line: &str) -> Jetsink {
        Jetsink::program(&self.binary)
            .args(line.split_whitespace())
            .dir(&self.folder)
    }

    /// Runs a command line, whose words are separated by spaces, to its end.
    pub(crate) async fn run(&self, line: &str) -> CommandOutput {
        self.command(line).run().await
    }

    /// Saves the settings as `jetsink.toml`, and starts the daemon.
    pub(crate) fn start(&self, settings: &Settings) -> Running {
        self.write("jetsink.toml", settings.text());
        let log = self.path("log");
        let command = self.command("run -c jetsink.toml");
        let child = command
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn();
        Running { child, log }
    }

    /// Runs the daemon until it has settled every message of the new durable `archive`.
    pub(crate) async fn settle(&self, rig: &Rig, stream: &str, settings: &mut Settings) {
        let durable = serde_json::json!({ "durable_name": "archive", "ack_policy": "explicit" });
        rig.client.create_consumer(stream, &durable).await;
        settings
            .set("nats.servers", vec![rig.server.url()])
            .set("consumer.stream", stream)
            .set("consumer.durable", "archive")
            .set("consumer.expires", "1s");
        let daemon = self.start(settings);
        rig.settled(stream, "archive").await;
        assert_eq!(daemon.stop().await, Some(0));
    }

    /// As [`settle`](Self::settle), and then deletes the durable.
    pub(crate) async fn drain(&self, rig: &Rig, stream: &str, settings: &mut Settings) {
        self.settle(rig, stream, settings).await;
        rig.client
            .api(
                &format!("CONSUMER.DELETE.{stream}.archive"),
                &serde_json::Value::Null,
            )
            .await;
    }
}

impl Running {
    /// Sends SIGTERM. Returns the exit code.
    pub(crate) async fn stop(mut self) -> Option<i32> {
        let pid = Pid::from_raw(self.child.id().unwrap().try_into().unwrap()).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        timeout(DEADLINE, self.child.wait())
            .await
            .expect("the daemon does not stop")
            .unwrap()
            .code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "--- the daemon's log ---\n{}",
                fs::read_to_string(&self.log).unwrap_or_default()
            );
        }
    }
}

/// A server without streams.
pub(crate) async fn empty_server() -> Rig {
    connected(Server::start(&ServerPlan::default()).await).await
}

/// Stops the server, and copies its store into this folder.
pub(crate) async fn save_server(mut rig: Rig, folder: &Path) {
    rig.server.stop().await;
    copy_folder(rig.server.saved("").path(), folder);
}

/// A server with a copy of a saved store.
pub(crate) async fn restored_server(folder: &Path) -> Rig {
    let mut server = Server::start(&ServerPlan::default()).await;
    server.stop().await;
    server.set_back("", folder);
    server.restart().await;
    connected(server).await
}

async fn connected(server: Server) -> Rig {
    let client = Client::connect(&server, ConnectOptions::new()).await;
    Rig::on(server, client)
}

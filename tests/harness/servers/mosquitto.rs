//! Real mosquitto processes.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::{eventually, free_port, tool};

/// One mosquitto, on a loopback port that it keeps over restarts. It stores nothing on disk.
#[derive(Debug)]
pub struct Mosquitto {
    directory: TempDir,
    port: u16,
    child: Option<Child>,
}

impl Mosquitto {
    /// Starts a broker with these lines in its configuration, and waits until it accepts connections.
    pub async fn start(settings: &str) -> Self {
        let mut broker = Self {
            directory: tempfile::tempdir().unwrap(),
            port: free_port(),
            child: None,
        };
        broker.configure(settings);
        broker.restart().await;
        broker
    }

    /// Writes the configuration file, which the broker reads at its next start.
    pub fn configure(&self, settings: &str) {
        let port = self.port;
        // Otherwise mosquitto drops messages for a subscriber that reads slowly, or cannot read files of root.
        let text =
            format!("user root\nmax_queued_messages 0\nlistener {port} 127.0.0.1\n{settings}\n");
        fs::write(self.folder().join("mosquitto.conf"), text).unwrap();
    }

    /// Kills the broker (SIGKILL) if it runs, and starts it.
    pub async fn restart(&mut self) {
        self.kill();
        let binary = tool("mosquitto");
        let log = File::create(self.folder().join("log")).unwrap();
        let mut command = Command::new(binary);
        command.arg("-c").arg(self.folder().join("mosquitto.conf"));
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.child = Some(command.spawn().unwrap());
        eventually("mosquitto accepts connections", async || {
            assert!(
                self.child.as_mut().unwrap().try_wait().unwrap().is_none(),
                "{}",
                self.log()
            );
            TcpStream::connect(("127.0.0.1", self.port))
                .await
                .map(drop)
                .map_err(|error| error.to_string())
        })
        .await;
    }

    /// Kills the broker (SIGKILL), if it runs.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// A folder for certificates and other files.
    pub fn folder(&self) -> PathBuf {
        self.directory.path().to_owned()
    }

    pub const fn port(&self) -> u16 {
        self.port
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder().join("log")).unwrap_or_default()
    }
}

impl Drop for Mosquitto {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let tail = log.lines().rev().take(15).collect::<Vec<_>>();
            eprintln!(
                "--- mosquitto's log, last lines, newest first ---\n{}",
                tail.join("\n")
            );
        }
        self.kill();
    }
}

//! A real OpenTelemetry collector.

use std::fs::{self, File};
use std::process::{Child, Stdio};

use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::{clean_command, eventually, free_port, tool};

/// A collector on a loopback port. It writes the spans that it gets into its log.
#[derive(Debug)]
pub struct Collector {
    directory: TempDir,
    port: u16,
    child: Option<Child>,
}

impl Collector {
    /// A collector that does not run yet.
    pub fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            port: free_port(),
            child: None,
        }
    }

    /// The port for OTLP over HTTP.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Starts the collector, and waits until it accepts connections.
    pub async fn start(&mut self) {
        let binary = tool("rotel");
        let log = File::create(self.directory.path().join("log")).unwrap();
        let mut command = clean_command(binary);
        command.args(["start", "--exporter", "blackhole", "--debug-log", "traces"]);
        command.args(["--debug-log-verbosity", "detailed"]);
        command
            .arg("--otlp-http-endpoint")
            .arg(format!("127.0.0.1:{}", self.port));
        command
            .arg("--otlp-grpc-endpoint")
            .arg(format!("127.0.0.1:{}", free_port()));
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.child = Some(command.spawn().unwrap());
        eventually("the collector accepts connections", async || {
            TcpStream::connect(("127.0.0.1", self.port))
                .await
                .map(drop)
                .map_err(|error| error.to_string())
        })
        .await;
    }

    /// The spans so far, as the collector writes them. Waits until there are `count`.
    pub async fn spans(&self, count: usize) -> Vec<String> {
        eventually("the collector has the spans", async || {
            let log = fs::read_to_string(self.directory.path().join("log")).unwrap();
            let spans: Vec<_> = log.split("Span #").skip(1).map(str::to_owned).collect();
            if spans.len() >= count {
                Ok(spans)
            } else {
                Err(log)
            }
        })
        .await
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }
}

//! ClickHouse with its real engine. `clickhouse.py` stands for the HTTP interface.

use std::fs::{self, File};
use std::process::{Child, Stdio};

use tempfile::TempDir;

use crate::{DEADLINE, clean_command, eventually, free_port, request, tool};

/// One server, on a loopback port that it keeps over restarts.
#[derive(Debug)]
pub struct Clickhouse {
    directory: TempDir,
    port: u16,
    time_zone: &'static str,
    child: Option<Child>,
}

impl Clickhouse {
    pub async fn start() -> Self {
        Self::start_in_zone("UTC").await
    }

    pub async fn start_in_zone(time_zone: &'static str) -> Self {
        let mut server = Self {
            directory: tempfile::tempdir().unwrap(),
            port: free_port(),
            time_zone,
            child: None,
        };
        server.restart().await;
        server
    }

    /// Kills the server (SIGKILL) if it runs, and starts it.
    pub async fn restart(&mut self) {
        self.kill();
        let runner = tool("clickhouse");
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.directory.path().join("log"))
            .unwrap();
        let mut command = clean_command(runner);
        command.arg(crate::in_repository("tests/harness/servers/clickhouse.py"));
        command
            .arg(self.port.to_string())
            .arg(self.directory.path())
            .env("TZ", self.time_zone);
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.child = Some(command.spawn().unwrap());
        eventually("ClickHouse answers", async || {
            assert!(
                self.child.as_mut().unwrap().try_wait().unwrap().is_none(),
                "{}",
                self.log()
            );
            request(self.port, "POST /?user=tests", "SELECT 1", DEADLINE)
                .await
                .map(drop)
        })
        .await;
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// From now on the user `sink` needs this password.
    pub fn set_password(&self, password: &str) {
        fs::write(self.directory.path().join("password"), password).unwrap();
    }

    /// From now on errors come as if the server had sent status 200 and its headers already.
    pub fn report_errors_late(&self) {
        fs::write(self.directory.path().join("late"), "").unwrap();
    }

    /// Runs a statement. Returns the rows, their values separated by tabs.
    pub async fn sql(&self, sql: &str) -> Vec<String> {
        let answer = request(self.port, "POST /?user=tests", sql, DEADLINE).await;
        match answer.unwrap() {
            (200, rows) => rows.lines().map(str::to_owned).collect(),
            (status, error) => panic!("{sql}: {status} {error}"),
        }
    }

    pub const fn port(&self) -> u16 {
        self.port
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Clickhouse {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- ClickHouse's log ---\n{}", self.log());
        }
        self.kill();
    }
}

//! A real Debezium Server.

use std::fs::{self, File};
use std::process::{Child, Stdio};

use tempfile::TempDir;

use crate::support::{clean_command, tool};

/// A Debezium Server that runs until it is dropped.
pub(crate) struct Debezium {
    directory: TempDir,
    child: Child,
}

impl Debezium {
    /// Starts a server with this `config/application.properties` and these environment variables.
    pub(crate) fn start(properties: &str, variables: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("config");
        fs::create_dir(&config).unwrap();
        fs::write(config.join("application.properties"), properties).unwrap();
        let log = File::create(directory.path().join("log")).unwrap();
        let child = clean_command(tool("debezium-server"))
            .current_dir(&directory)
            .envs(variables.iter().copied())
            // By default, the health endpoint listens on port 8080 of every interface.
            .env("QUARKUS_HTTP_HOST", "127.0.0.1")
            .env("QUARKUS_HTTP_PORT", "0")
            .env("QUARKUS_OTEL_SDK_DISABLED", "true")
            .env("QUARKUS_LOG_LEVEL", "WARN")
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Self { directory, child }
    }
}

impl Drop for Debezium {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
            eprintln!("--- Debezium's log ---\n{log}");
        }
    }
}

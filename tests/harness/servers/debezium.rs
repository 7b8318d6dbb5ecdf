//! A real Debezium Server.

use std::fs::{self, File};
use std::process::{Child, Stdio};

use tempfile::TempDir;

use crate::{clean_command, tool};

/// A Debezium Server that runs until it is dropped.
pub struct Debezium {
    directory: TempDir,
    variables: &'static [(&'static str, &'static str)],
    child: Option<Child>,
}

impl Debezium {
    /// Starts a server with this `config/application.properties` and these environment variables.
    pub fn start(properties: &str, variables: &'static [(&'static str, &'static str)]) -> Self {
        let mut server = Self {
            directory: tempfile::tempdir().unwrap(),
            variables,
            child: None,
        };
        fs::create_dir(server.directory.path().join("config")).unwrap();
        server.restart(properties);
        server
    }

    /// Kills the server if it runs, and starts it with these properties.
    pub fn restart(&mut self, properties: &str) {
        self.kill();
        let directory = self.directory.path();
        fs::write(directory.join("config/application.properties"), properties).unwrap();
        let log = File::options()
            .create(true)
            .append(true)
            .open(directory.join("log"))
            .unwrap();
        let child = clean_command(tool("debezium-server"))
            .current_dir(directory)
            .envs(self.variables.iter().copied())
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
        self.child = Some(child);
    }

    /// The text of a file in the server's directory, such as `log`. Empty if there is no such file.
    pub fn file(&self, name: &str) -> String {
        let bytes = fs::read(self.directory.path().join(name)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }
}

impl Drop for Debezium {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- Debezium's log ---\n{}", self.file("log"));
        }
    }
}

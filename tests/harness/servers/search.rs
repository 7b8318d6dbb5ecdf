//! One node of OpenSearch or Elasticsearch, without TLS. Only Elasticsearch has authentication.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use super::elasticsearch;
use crate::{curl, eventually, free_port, tool};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchEngine {
    /// `JETSINK_OPENSEARCH` names another program that takes settings as `NAME=VALUE`.
    OpenSearch,
    Elasticsearch,
}

/// One server, on a loopback port that it keeps over restarts.
#[derive(Debug)]
pub struct SearchServer {
    pub engine: SearchEngine,
    directory: TempDir,
    port: u16,
    transport_port: u16,
    child: Option<Child>,
}

impl SearchServer {
    /// The password of every user of Elasticsearch.
    pub const PASSWORD: &str = elasticsearch::PASSWORD;

    pub async fn opensearch() -> Self {
        Self::start(SearchEngine::OpenSearch, tempfile::tempdir().unwrap()).await
    }

    /// The server has one user for each of these lists of privileges.
    pub async fn elasticsearch(users: &[Vec<&str>]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        elasticsearch::configure(directory.path(), users);
        Self::start(SearchEngine::Elasticsearch, directory).await
    }

    async fn start(engine: SearchEngine, directory: TempDir) -> Self {
        let mut server = Self {
            engine,
            directory,
            port: free_port(),
            transport_port: free_port(),
            child: None,
        };
        server.restart().await;
        server
    }

    /// Kills the server (SIGKILL) if it runs, and starts it.
    pub async fn restart(&mut self) {
        self.kill();
        let log = File::create(self.directory.path().join("log")).unwrap();
        let mut command = self.command();
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            // Elasticsearch's launcher starts the server as a second process.
            .process_group(0);
        self.child = Some(command.spawn().unwrap());
        let health = self.url() + "/_cluster/health?wait_for_status=yellow&timeout=5s";
        eventually("the search server has its shards", async || {
            let ended = self.child.as_mut().unwrap().try_wait().unwrap();
            assert!(ended.is_none(), "{}", self.log());
            curl(&[&health]).await
        })
        .await;
    }

    fn command(&self) -> Command {
        let home = self.directory.path();
        let settings = [
            &format!("http.port={}", self.port),
            &format!("transport.port={}", self.transport_port),
            "network.host=127.0.0.1",
            "discovery.type=single-node",
            "action.destructive_requires_name=false",
            // Otherwise the tests would depend on how full the disk is.
            "cluster.routing.allocation.disk.threshold_enabled=false",
        ];
        match self.engine {
            SearchEngine::Elasticsearch => elasticsearch::command(home, &settings),
            SearchEngine::OpenSearch => {
                let program = std::env::var_os("JETSINK_OPENSEARCH")
                    .map_or_else(|| tool("opensearch"), PathBuf::from);
                let mut command = Command::new(program);
                command.arg(format!("path.home={}", home.display()));
                command.args(settings);
                command
            }
        }
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _may_have_ended = kill_process_group(Pid::from_child(&child), Signal::KILL);
            child.wait().unwrap();
        }
    }

    /// The URL for a client that may do everything.
    pub fn url(&self) -> String {
        match self.engine {
            SearchEngine::OpenSearch => format!("http://127.0.0.1:{}", self.port),
            SearchEngine::Elasticsearch => self.url_with(&[elasticsearch::SUPERUSER]),
        }
    }

    /// The URL for one of the users of [`Self::elasticsearch`].
    pub fn url_with(&self, privileges: &[&str]) -> String {
        let user = elasticsearch::user_name(privileges);
        let password = elasticsearch::PASSWORD;
        format!("http://{user}:{password}@127.0.0.1:{}", self.port)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}

impl Drop for SearchServer {
    fn drop(&mut self) {
        self.kill();
    }
}

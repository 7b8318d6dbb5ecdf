//! Real PostgreSQL servers: the version of the system, or with `JETSINK_POSTGRES=18` that version.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use super::template::create_data;
use crate::{clean_command, eventually, free_port, tool};

/// The password of the user `postgres`, as which the tests sign in.
const PASSWORD: &str = "of-the-tests";

/// One server, on a loopback port that it keeps over restarts. Users sign in with a password.
#[derive(Debug)]
pub struct Postgres {
    _directory: TempDir,
    data: PathBuf,
    port: u16,
    child: Option<Child>,
}

impl Postgres {
    pub const PASSWORD: &str = PASSWORD;

    /// Creates a new server and starts it.
    pub async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        create_data(directory.path(), initdb).await;
        let mut server = Self {
            data: directory.path().join("data"),
            _directory: directory,
            port: free_port(),
            child: None,
        };
        server.restart().await;
        server
    }

    /// Kills the server if it runs, and starts it.
    pub async fn restart(&mut self) {
        self.kill();
        eventually("PostgreSQL accepts connections", async || {
            // The processes of a killed server end a moment after it. Until then a new server refuses to start.
            if self
                .child
                .as_mut()
                .is_none_or(|child| child.try_wait().unwrap().is_some())
            {
                self.child = Some(self.spawn());
            }
            connect(self.port)
                .await
                .map(drop)
                .map_err(|error| format!("{error:?}\n{}", self.log()))
        })
        .await;
    }

    fn spawn(&self) -> Child {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.data.join("log"))
            .unwrap();
        let mut command = program("postgres");
        command.arg("-D").arg(&self.data).args([
            "-p",
            &self.port.to_string(),
            "-k",
            "",
            "-h",
            "127.0.0.1",
        ]);
        command.args([
            "-c",
            "shared_buffers=8MB",
            "-c",
            "max_wal_size=8MB",
            "-c",
            "min_wal_size=2MB",
        ]);
        command.args([
            "-c",
            "log_error_verbosity=terse",
            "-c",
            "log_min_error_statement=panic",
        ]);
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .process_group(0);
        command.spawn().unwrap()
    }

    /// Kills all its processes (SIGKILL), as a crash of the machine does.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _may_have_ended = kill_process_group(Pid::from_child(&child), Signal::KILL);
            child.wait().unwrap();
        }
    }

    /// Runs SQL as `postgres`. Returns the rows, their values joined by `|`.
    pub async fn sql(&self, sql: &str) -> Vec<String> {
        let client = connect(self.port).await.unwrap();
        let answer = client
            .simple_query(sql)
            .await
            .unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        let rows = answer.into_iter().filter_map(|message| {
            if let SimpleQueryMessage::Row(row) = message {
                Some(row)
            } else {
                None
            }
        });
        let joined = rows.map(|row| {
            let values = (0..row.len()).map(|column| row.get(column).unwrap_or("NULL"));
            values.collect::<Vec<_>>().join("|")
        });
        joined.collect()
    }

    pub const fn port(&self) -> u16 {
        self.port
    }

    /// The URL for clients that sign in as `postgres`.
    pub fn url(&self) -> String {
        format!(
            "postgres://postgres:{PASSWORD}@127.0.0.1:{}/postgres",
            self.port
        )
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.data.join("log")).unwrap_or_default()
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let tail = log.lines().rev().take(30).collect::<Vec<_>>();
            eprintln!(
                "--- PostgreSQL's log, last lines, newest first ---\n{}",
                tail.join("\n")
            );
        }
        self.kill();
    }
}

/// A pgbouncer in transaction mode, with one connection to its server.
#[derive(Debug)]
pub struct Pooler {
    directory: TempDir,
    port: u16,
    child: Child,
}

impl Pooler {
    pub async fn start(server: &Postgres) -> Self {
        Self::for_port(server.port).await
    }

    /// A pooler for the server, or its proxy, on this port.
    pub async fn for_port(server_port: u16) -> Self {
        let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
        let folder = directory.path().display();
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={server_port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n\
             unix_socket_dir =\nauth_type = scram-sha-256\nauth_file = {folder}/users\npool_mode = transaction\n\
             default_pool_size = 1\nlogfile = {folder}/log\n"
        );
        fs::write(directory.path().join("settings.ini"), settings).unwrap();
        fs::write(
            directory.path().join("users"),
            format!("\"postgres\" \"{PASSWORD}\"\n"),
        )
        .unwrap();
        let runner = tool("pgbouncer");
        let mut command = clean_command(runner);
        command
            .arg(directory.path().join("settings.ini"))
            .stdin(Stdio::null())
            .stderr(Stdio::null());
        let pooler = Self {
            directory,
            port,
            child: command.spawn().unwrap(),
        };
        eventually("pgbouncer accepts connections", async || {
            let log = fs::read_to_string(pooler.directory.path().join("log")).unwrap_or_default();
            connect(port)
                .await
                .map(drop)
                .map_err(|error| format!("{error:?} {log}"))
        })
        .await;
        pooler
    }

    pub const fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// Signs in as `postgres`.
pub async fn connect(port: u16) -> Result<Client, tokio_postgres::Error> {
    let mut config = Config::new();
    config
        .host("127.0.0.1")
        .port(port)
        .user("postgres")
        .password(PASSWORD)
        .dbname("postgres");
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// One of PostgreSQL's programs.
fn program(name: &str) -> Command {
    let runner = match std::env::var("JETSINK_POSTGRES") {
        Ok(version) => tool(&format!("postgresql-{version}")),
        Err(_) => tool("postgresql"),
    };
    let mut command = clean_command(runner);
    command.arg(name);
    command
}

fn initdb(directory: &Path) -> Command {
    let script = format!(
        "echo {PASSWORD} | initdb --pwfile=/dev/stdin --username=postgres --auth=scram-sha-256 \
         --encoding=UTF8 --locale=C --no-sync --wal-segsize=1 data"
    );
    let mut command = program("sh");
    command.args(["-c", &script]).current_dir(directory);
    command
}

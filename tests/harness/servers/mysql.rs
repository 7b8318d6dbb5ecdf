//! Real MariaDB servers, or with `JETSINK_MYSQL=mysql` those of MySQL.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, OptsBuilder, Row};
use tempfile::TempDir;

use super::template::create_data;
use crate::{clean_command, eventually, free_port, tool};

/// The password of the user `sink`, who may do everything in the database `shop`.
const PASSWORD: &str = "of-the-tests";

/// One server, on a loopback port that it keeps over restarts.
#[derive(Debug)]
pub struct Mysql {
    /// The name of the tool: `mariadb` or `mysqld`.
    program: &'static str,
    /// The value of `TZ`.
    zone: Option<&'static str>,
    directory: TempDir,
    port: u16,
    options: Vec<String>,
    child: Option<Child>,
}

impl Mysql {
    pub const PASSWORD: &str = PASSWORD;

    /// Creates a new server and starts it.
    pub async fn start() -> Self {
        let program = if Self::is_mariadb() {
            "mariadb"
        } else {
            "mysqld"
        };
        Self::start_program(program, None).await
    }

    /// As [`start`](Self::start), with this tool whatever `JETSINK_MYSQL` says, and in this time zone.
    pub async fn start_program(program: &'static str, zone: Option<&'static str>) -> Self {
        let mut server = Self {
            program,
            zone,
            directory: tempfile::tempdir().unwrap(),
            port: free_port(),
            options: Vec::new(),
            child: None,
        };
        let initialize =
            |directory: &Path| Self::command(program, directory, &["--initialize-insecure"]);
        create_data(server.directory.path(), initialize).await;
        server.restart().await;
        let set_up = format!(
            "CREATE DATABASE shop; CREATE USER sink IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON shop.* TO sink"
        );
        let mut root = server.connect(None).await.unwrap();
        root.query_drop(set_up).await.unwrap();
        server
    }

    pub fn is_mariadb() -> bool {
        match std::env::var("JETSINK_MYSQL").as_deref() {
            Ok("mysql") => false,
            Ok("mariadb") | Err(_) => true,
            Ok(other) => panic!("JETSINK_MYSQL is {other}, and must be mariadb or mysql"),
        }
    }

    /// Kills the server if it runs, and starts it.
    pub async fn restart(&mut self) {
        self.kill();
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.path("log"))
            .unwrap();
        let mut command = Self::command(self.program, self.directory.path(), &[]);
        command
            .envs(self.zone.map(|zone| ("TZ", zone)))
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .arg("--bind-address=127.0.0.1")
            .arg(format!("--port={}", self.port))
            .arg(format!("--socket={}", self.socket().display()))
            .args(&self.options);
        if self.program == "mysqld" {
            command.args(["--mysqlx=OFF", "--performance-schema=OFF"]);
        }
        self.child = Some(command.spawn().unwrap());
        eventually("the server accepts connections", async || {
            let connected = self.connect(None).await;
            connected
                .map(drop)
                .map_err(|error| format!("{error}\n{}", self.log()))
        })
        .await;
    }

    /// The same, and from now on the server has these options.
    pub async fn restart_with(&mut self, options: Vec<String>) {
        self.options = options;
        self.restart().await;
    }

    fn command(program: &str, directory: &Path, first: &[&str]) -> Command {
        let mut command = clean_command(tool(program));
        command
            .arg("--no-defaults")
            .args(first)
            .arg(format!("--datadir={}", directory.join("data").display()))
            .arg(format!("--tmpdir={}", directory.display()))
            // Only root needs to confirm that it is root.
            .args(
                rustix::process::geteuid()
                    .is_root()
                    .then_some("--user=root"),
            )
            .args(["--innodb-buffer-pool-size=64M", "--innodb-use-native-aio=0"])
            .args((program == "mariadb").then_some("--innodb-log-file-size=32M"))
            .stdin(Stdio::null());
        command
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    async fn connect(&self, database: Option<&str>) -> mysql_async::Result<Conn> {
        let options = OptsBuilder::default()
            .socket(self.socket().to_str())
            .user(Some("root"))
            .db_name(database);
        Conn::new(options).await
    }

    /// A connection of `root` to the database `shop`, with the server's own `sql_mode`.
    pub async fn root(&self) -> Conn {
        self.connect(Some("shop")).await.unwrap()
    }

    /// Runs SQL as `root`. Returns the rows of its first statement, their values joined by `|`.
    pub async fn sql(&self, sql: &str) -> Vec<String> {
        let rows = self.root().await.query::<Row, _>(sql).await;
        let rows = rows.unwrap_or_else(|error| panic!("{sql}: {error}"));
        rows.into_iter().map(line_of).collect()
    }

    /// Runs several statements in one session, and returns the rows of the last as `sql` does.
    pub async fn last_result(&self, script: &str) -> Vec<String> {
        let (preparation, last) = script.trim().rsplit_once(";\n").unwrap();
        let mut session = self.root().await;
        for statement in preparation.split(";\n") {
            session.query_drop(statement).await.unwrap();
        }
        let rows = session.query::<Row, _>(last).await.unwrap();
        rows.into_iter().map(line_of).collect()
    }

    /// Ends the connections of the user `sink`.
    pub async fn disconnect_sink(&self) {
        let sessions = "SELECT id FROM information_schema.processlist WHERE user = 'sink'";
        for id in self.sql(sessions).await {
            let _may_have_ended = self.root().await.query_drop(format!("KILL {id}")).await;
        }
    }

    /// Unlocks or locks the user `sink`. A changed password would not do: MySQL can go on accepting
    /// the old one from its cache.
    pub async fn accept_user(&self, accepted: bool) {
        let change = if accepted { "UNLOCK" } else { "LOCK" };
        self.sql(&format!("ALTER USER sink ACCOUNT {change}")).await;
        self.disconnect_sink().await;
    }

    pub const fn port(&self) -> u16 {
        self.port
    }

    pub fn socket(&self) -> PathBuf {
        self.path("socket")
    }

    /// The URL for the user `sink`.
    pub fn url(&self) -> String {
        format!("mysql://sink:{PASSWORD}@127.0.0.1:{}/shop", self.port)
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

impl Drop for Mysql {
    fn drop(&mut self) {
        self.kill();
    }
}

fn line_of(row: Row) -> String {
    let values = row.unwrap().into_iter().map(|value| {
        let text = mysql_async::from_value::<Option<String>>(value);
        text.unwrap_or_else(|| "NULL".to_owned())
    });
    values.collect::<Vec<_>>().join("|")
}

//! A real S3 server with one bucket: versitygw, or with `JETSINK_S3=seaweedfs` SeaweedFS. DuckDB
//! reads the objects as files.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::fs::{XattrFlags, setxattr};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::seaweedfs::SeaweedFs;
use crate::{Proxy, Settings, clean_command, eventually, free_port, output_of, tool};

#[derive(Debug)]
enum S3Server {
    /// Keeps each object as a file.
    Versitygw,
    SeaweedFs(SeaweedFs),
}

/// The server, on a loopback port that it keeps over restarts, behind a proxy.
#[derive(Debug)]
pub struct Bucket {
    server: S3Server,
    directory: TempDir,
    port: u16,
    secret: String,
    child: Option<Child>,
    /// Between the daemons and the server.
    pub proxy: Proxy,
}

impl Bucket {
    /// Starts the server with the bucket `events`.
    pub async fn start() -> Self {
        let (directory, secret) = (tempfile::tempdir().unwrap(), "secret-of-jetsink".to_owned());
        let port = free_port();
        let server = match std::env::var("JETSINK_S3").as_deref() {
            Err(_) | Ok("versitygw") => S3Server::Versitygw,
            Ok("seaweedfs") => S3Server::SeaweedFs(SeaweedFs::new(port)),
            Ok(other) => panic!("JETSINK_S3 is {other}, and must be versitygw or seaweedfs"),
        };
        let mut bucket = Self {
            server,
            directory,
            port,
            secret,
            child: None,
            proxy: Proxy::start(port).await,
        };
        fs::create_dir_all(bucket.object_directory()).unwrap();
        fs::write(bucket.key(), &bucket.secret).unwrap();
        bucket.restart().await;
        bucket
    }

    /// Sets the bucket policy: the access key `guest` may do only these actions.
    pub async fn allow_guest(&self, actions: &[&str]) {
        let policy = json!({ "Statement": [{ "Effect": "Allow", "Principal": "guest", "Action": actions,
                                             "Resource": ["arn:aws:s3:::events", "arn:aws:s3:::events/*"] }] });
        self.set_policy(&policy).await;
    }

    pub async fn set_policy(&self, policy: &serde_json::Value) {
        if let S3Server::SeaweedFs(server) = &self.server {
            return server.set_policy(policy, &self.secret).await;
        }
        setxattr(
            self.folder(),
            "user.policy",
            policy.to_string().as_bytes(),
            XattrFlags::empty(),
        )
        .unwrap();
    }

    /// From now on the server accepts only this secret key.
    pub async fn change_secret(&mut self, secret: &str) {
        secret.clone_into(&mut self.secret);
        self.restart().await;
    }

    /// Kills the server (SIGKILL) if it runs, and starts it.
    pub async fn restart(&mut self) {
        self.kill();
        let log = File::create(self.directory.path().join("log")).unwrap();
        let mut command = match &self.server {
            S3Server::Versitygw => self.versitygw_command(),
            S3Server::SeaweedFs(server) => server.command(self.directory.path(), &self.secret),
        };
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.child = Some(command.spawn().unwrap());
        eventually("the S3 server accepts connections", async || {
            TcpStream::connect(("127.0.0.1", self.port))
                .await
                .map(drop)
                .map_err(|error| error.to_string())
        })
        .await;
        if let S3Server::SeaweedFs(server) = &self.server {
            server.takes_uploads(&self.secret).await;
        }
    }

    /// Writes the users, and returns the command that starts versitygw.
    fn versitygw_command(&self) -> Command {
        let directory = self.directory.path();
        let guest = json!({ "access": "guest", "secret": self.secret, "role": "user" });
        let users = json!({ "accessAccounts": { "guest": guest } });
        fs::write(directory.join("users.json"), users.to_string()).unwrap();
        let mut command = clean_command(tool("versitygw"));
        command.arg("--iam-dir").arg(directory);
        command.args(["--access", "jetsink", "--secret", &self.secret, "--port"]);
        command
            .arg(format!("127.0.0.1:{}", self.port))
            .arg("posix")
            .arg(directory.join("buckets"));
        command
    }

    /// Kills the server (SIGKILL), if it runs.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Returns a directory that has the present objects as files.
    pub async fn files(&self) -> PathBuf {
        let directory = self.object_directory();
        if let S3Server::SeaweedFs(server) = &self.server {
            server.download(&directory).await;
        }
        directory
    }

    /// Adds, changes or removes objects, as the files of a directory.
    pub async fn edit(&self, change: impl FnOnce(&Path) + Send) {
        let directory = self.files().await;
        change(&directory);
        if let S3Server::SeaweedFs(server) = &self.server {
            server.upload(&directory).await;
        }
    }

    /// The directory in which the server itself keeps the objects. Only versitygw has one.
    pub fn folder(&self) -> PathBuf {
        assert!(matches!(self.server, S3Server::Versitygw));
        self.object_directory()
    }

    fn object_directory(&self) -> PathBuf {
        self.directory.path().join("buckets/events")
    }

    /// How many records the objects of this format have, and how many different messages.
    pub async fn counts(&self, format: &str) -> (u64, u64) {
        let text = self
            .select(
                "count(*), count(DISTINCT (stream_sequence, timestamp))",
                format,
            )
            .await;
        let (records, messages) = text.trim().split_once(',').unwrap();
        (records.parse().unwrap(), messages.parse().unwrap())
    }

    /// What DuckDB selects from the objects of this format, as sorted lines of CSV.
    pub async fn select(&self, columns: &str, format: &str) -> String {
        let reader = if format == "parquet" {
            "read_parquet"
        } else {
            "read_json"
        };
        let files = format!("{}/archive/**/*.{format}", self.files().await.display());
        let sql = format!("SELECT {columns} FROM {reader}('{files}') ORDER BY ALL");
        let mut duckdb = clean_command(tool("duckdb"));
        duckdb.args(["-csv", "-noheader", "-c", &sql]);
        output_of(duckdb).await
    }

    /// Where clients connect.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.proxy.port())
    }

    /// The file with the secret key.
    pub fn key(&self) -> PathBuf {
        self.directory.path().join("key")
    }

    /// Lets a daemon write into the bucket, in many small objects.
    pub fn choose(&self, settings: &mut Settings) {
        let key = self.key();
        settings
            .set("sink.type", "object_store")
            .set("sink.object_store.url", "s3://events/archive")
            .set("sink.object_store.endpoint", self.endpoint())
            .set("sink.object_store.access_key_id", "jetsink")
            .set(
                "sink.object_store.secret_access_key_file",
                key.to_str().unwrap(),
            )
            .set("delivery.linger", "0s");
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        self.kill();
    }
}

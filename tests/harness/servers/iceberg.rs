//! Iceberg's reference REST catalog, and the engines that read and write its tables.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::servers::Bucket;
use crate::{DEADLINE, Settings, clean_command, eventually, free_port, output_of, request, tool};

const QUERY_PROGRAM: &str = include_str!("iceberg_query.py");

/// The catalog, on a loopback port.
#[derive(Debug)]
pub struct IcebergCatalog {
    directory: TempDir,
    port: u16,
    child: Child,
}

impl IcebergCatalog {
    pub async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let port = free_port();
        let log_path = directory.path().join("log");
        let log = File::create(&log_path).unwrap();
        let child = Command::new(tool("iceberg-catalog"))
            .arg(port.to_string())
            .arg(directory.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut catalog = Self {
            directory,
            port,
            child,
        };
        eventually("the catalog responds", async || {
            let ended = catalog.child.try_wait().unwrap();
            assert!(ended.is_none(), "{:?}", fs::read_to_string(&log_path));
            match request(port, "GET /v1/config", "", DEADLINE).await? {
                (200, _) => Ok(()),
                (_, body) => Err(body),
            }
        })
        .await;
        catalog
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Lets a daemon write into this table, such as `shop.orders`, without waiting for more messages.
    pub fn choose(&self, settings: &mut Settings, table: &str) {
        settings
            .set("sink.type", "iceberg")
            .set("sink.iceberg.catalog", self.url())
            .set("sink.iceberg.table", table)
            .set("delivery.linger", "0s");
    }

    /// The folder of a table that has no location of its own.
    pub fn folder_of(&self, table: &str) -> PathBuf {
        let warehouse = self.directory.path().join("warehouse");
        warehouse.join(table.replace('.', "/"))
    }

    /// Lets the catalog keep tables in `s3://events` of this server.
    pub fn link(&self, bucket: &Bucket) {
        let buckets = self.directory.path().join("buckets");
        fs::create_dir_all(&buckets).unwrap();
        std::os::unix::fs::symlink(bucket.folder(), buckets.join("events")).unwrap();
    }

    /// The statement after which DuckDB knows the tables as `lake.NAMESPACE.TABLE`.
    pub fn attach(&self) -> String {
        let url = self.url();
        format!("ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{url}', AUTHORIZATION_TYPE 'none')")
    }
}

impl Drop for IcebergCatalog {
    fn drop(&mut self) {
        // The catalog can have ended by itself.
        if self.child.kill().is_ok() {
            self.child.wait().unwrap();
        }
    }
}

/// An engine that reads Iceberg tables.
#[derive(Clone, Copy, Debug)]
pub enum IcebergReader {
    /// Reads `iceberg_scan('FOLDER')` of the embedded catalog, or an attached REST catalog.
    DuckDb,
    /// Reads `icebergLocal('FOLDER')`.
    Clickhouse,
}

impl IcebergReader {
    /// Runs the statements in one process. Returns the rows of each, as an array of arrays.
    pub async fn query(self, statements: &[String]) -> Vec<Value> {
        let (program, engine) = match self {
            Self::DuckDb => ("iceberg-readers", "duckdb"),
            Self::Clickhouse => ("clickhouse", "clickhouse"),
        };
        let mut arguments = vec![QUERY_PROGRAM, engine];
        arguments.extend(statements.iter().map(String::as_str));
        serde_json::from_str(&python(program, &arguments).await).unwrap()
    }
}

/// Runs Python source that can import pyiceberg, pyarrow and duckdb. Returns what it prints.
pub async fn pyiceberg(source: &str, arguments: &[&str]) -> String {
    python("iceberg-readers", &[&[source], arguments].concat()).await
}

async fn python(program: &str, source_and_arguments: &[&str]) -> String {
    let mut command = clean_command(tool(program));
    // ClickHouse reads only tables below its working directory.
    command
        .arg("-c")
        .args(source_and_arguments)
        .current_dir("/");
    output_of(command).await
}

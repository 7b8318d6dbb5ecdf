//! A session of the application that owns the tables.

use std::sync::{Arc, Mutex};

use jetsink_harness::servers::postgres::connect;
use mysql_async::prelude::Queryable as _;

use super::Database;

pub(super) enum Application {
    Postgres(tokio_postgres::Client),
    Mysql(mysql_async::Conn),
    /// It has SQLite's usual busy handler, which waits for five seconds.
    Sqlite(Arc<Mutex<rusqlite::Connection>>),
}

impl Application {
    pub(super) async fn connect(database: &Database) -> Self {
        match database {
            Database::Postgres(server) => Self::Postgres(connect(server.port()).await.unwrap()),
            Database::Mysql(server) => Self::Mysql(server.root().await),
            Database::Sqlite(folder) => {
                let connection = rusqlite::Connection::open(folder.path().join("db")).unwrap();
                connection
                    .pragma_update(None, "journal_mode", "wal")
                    .unwrap();
                Self::Sqlite(Arc::new(Mutex::new(connection)))
            }
            Database::Clickhouse(_) => panic!("ClickHouse has no ledger"),
        }
    }

    pub(super) async fn run(&mut self, sql: &str) -> Result<(), String> {
        match self {
            Self::Postgres(client) => client
                .batch_execute(sql)
                .await
                .map_err(|error| format!("{error:?}")),
            Self::Mysql(client) => client
                .query_drop(sql)
                .await
                .map_err(|error| error.to_string()),
            Self::Sqlite(connection) => {
                let connection = Arc::clone(connection);
                let sql = sql.to_owned();
                let running = tokio::task::spawn_blocking(move || {
                    connection.lock().unwrap().execute_batch(&sql)
                });
                running.await.unwrap().map_err(|error| error.to_string())
            }
        }
    }
}

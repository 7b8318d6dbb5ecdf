//! One connection: how a transaction stores rows.

use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt as _;
use tokio_postgres::{Client, Error, SimpleQueryMessage};
use tokio_util::task::AbortOnDropHandle;

use super::PostgresSettings;
use super::connect::connect;
use super::faults::{Failure, Judge, cannot_use};
use super::schema::{Schema, create, rows};
use crate::disposition::Fault;
use crate::sinks::table::{EpochQuery, Layout, list, qualified};

/// The temporary table for rows that may be there already.
pub(super) const STAGE: &str = "jetsink_rows";

/// Begins each transaction. If jetsink or its machine dies, the server must notice, since the transaction locks its rows for all others. A
/// COMMIT must wait for the disk, also if the database says otherwise. The wait for a lock is short, since all other messages wait
/// for the connection meanwhile.
const BEGIN: &str = "BEGIN; SET LOCAL lock_timeout = '2s'; SET LOCAL tcp_keepalives_idle = 15; \
    SET LOCAL tcp_keepalives_interval = 5; SET LOCAL tcp_keepalives_count = 3; \
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";

/// How rows reach the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// With one `COPY`. A row that is there already is an error.
    Direct,
    /// Through a temporary table. Rows that are there already change nothing, and with `key` only newer messages replace rows.
    Staged,
    /// As `Staged`, with all deferred constraints checked, and then rolled back.
    Rehearsal,
}

/// A connection that has seen the table.
pub(super) struct Session {
    client: Client,
    /// After some errors of `COPY` the client takes the answers for those of other requests. A new connection works.
    is_broken: bool,
    _connection: AbortOnDropHandle<()>,
    judge: Judge,
    table: String,
    /// The statement that copies rows from the temporary table.
    insert: String,
}

impl Session {
    /// Connects, and checks the table. `creates`: a table that does not exist is created if jetsink knows its columns.
    pub(super) async fn connect(settings: &PostgresSettings, creates: bool) -> Result<Self, Fault> {
        let (client, connection) = connect(settings).await?;
        let (name, layout) = (&settings.table.table, Layout::new(&settings.table));
        let read = async || {
            Schema::read(&client, name, &layout)
                .await
                .map_err(|error| cannot_use(settings, &error))
        };
        let mut schema = read().await?;
        if creates && schema.can_create(&layout) {
            client
                .batch_execute(&create(name, &layout))
                .await
                .map_err(|error| cannot_use(settings, &error))?;
            schema = read().await?;
        }
        if let Some(missing) = schema.missing(name, &layout) {
            return Err(Fault::sink_down(missing.text()));
        }
        let table = qualified(name);
        let (columns, index) = (
            layout.columns_in_sql(),
            schema.table.as_ref().and_then(|own| own.index_for(&layout)),
        );
        let on_conflict = layout.on_conflict(&table, index.unwrap_or_default());
        let rows = if layout.key.is_empty() {
            format!("SELECT {columns} FROM {STAGE}")
        } else {
            // The newest message of each key. All writers lock the rows in the same order.
            let key = list(layout.unique());
            let newest = layout
                .version()
                .into_iter()
                .map(|own| format!("{} DESC", list([own])));
            let newest = newest.collect::<Vec<_>>().join(", ");
            format!("SELECT DISTINCT ON ({key}) {columns} FROM {STAGE} ORDER BY {key}, {newest}")
        };
        Ok(Self {
            client,
            is_broken: false,
            _connection: connection,
            insert: format!(
                "INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE {rows} {on_conflict}"
            ),
            judge: Judge {
                table: name.rsplit('.').next().unwrap_or(name).to_owned(),
                is_partitioned_by_time: schema
                    .table
                    .iter()
                    .flat_map(|table| &table.partitioned_by)
                    .any(|column| layout.timestamp() == Some(column)),
                layout,
            },
            table,
        })
    }

    /// Stores lines in one transaction.
    pub(super) async fn write(&mut self, lines: Bytes, way: Way) -> Result<(), Failure> {
        let way = if way == Way::Direct && !self.judge.layout.key.is_empty() {
            Way::Staged
        } else {
            way
        };
        let written = async {
            self.client.batch_execute(BEGIN).await?;
            if way == Way::Direct {
                self.copy(&self.table, lines).await?;
                return self.client.batch_execute("COMMIT").await.map(|()| true);
            }
            let inserted = self.insert_staged(lines).await?;
            if way == Way::Staged {
                return self.client.batch_execute("COMMIT").await.map(|()| true);
            }
            self.client
                .batch_execute("SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK")
                .await
                .map(|()| inserted > 0)
        };
        let error = match written.await {
            Ok(true) => return Ok(()),
            // A trigger or a conflict has skipped the row, so it has not taken the whole way.
            Ok(false) => return Err(Failure::Unsuited),
            Err(error) => error,
        };
        self.is_broken = self.client.batch_execute("ROLLBACK").await.is_err();
        Err(self.judge.failure(&error, way))
    }

    /// Inserts lines through the temporary table. Returns how many rows have changed.
    async fn insert_staged(&self, lines: Bytes) -> Result<u64, Error> {
        let columns = self.judge.layout.columns_in_sql();
        let stage = format!(
            "CREATE TEMP TABLE {STAGE} ON COMMIT DROP AS SELECT {columns} FROM {} WITH NO DATA",
            self.table
        );
        self.client.batch_execute(&stage).await?;
        self.copy(STAGE, lines).await?;
        let responses = self.client.simple_query(&self.insert).await?;
        let changed = responses.iter().find_map(|response| {
            if let SimpleQueryMessage::CommandComplete(rows) = response {
                Some(*rows)
            } else {
                None
            }
        });
        Ok(changed.unwrap_or_default())
    }

    /// Whether the next transaction can use this connection.
    pub(super) const fn is_usable(&self) -> bool {
        !self.is_broken
    }

    async fn copy(&self, table: &str, lines: Bytes) -> Result<(), Error> {
        let sql = format!(
            "COPY {table} ({}) FROM STDIN",
            self.judge.layout.columns_in_sql()
        );
        let mut sink = pin!(self.client.copy_in::<_, Bytes>(&sql).await?);
        sink.send(lines).await?;
        sink.finish().await.map(drop)
    }

    /// The rows of the query. A value that is no integer counts as NULL.
    pub(super) async fn epochs(
        &self,
        query: &EpochQuery,
    ) -> Result<Vec<Vec<Option<i64>>>, Failure> {
        let response = self.client.simple_query(&query.sql(&self.table)).await;
        let response = response.map_err(|error| self.judge.failure(&error, Way::Staged))?;
        let rows = response.iter().filter_map(|message| {
            let SimpleQueryMessage::Row(row) = message else {
                return None;
            };
            Some(
                (0..row.len())
                    .map(|column| row.try_get(column).ok()??.parse().ok())
                    .collect(),
            )
        });
        Ok(rows.collect())
    }

    /// How many rows match the condition.
    pub(super) async fn count(&self, condition: &str) -> Result<u64, Failure> {
        let sql = format!("SELECT count(*) FROM {} WHERE {condition}", self.table);
        let counts = rows(&self.client, &sql)
            .await
            .map_err(|error| self.judge.failure(&error, Way::Staged))?;
        let count = counts.first().and_then(|[count]| count.parse().ok());
        count.ok_or(Failure::Lost)
    }
}

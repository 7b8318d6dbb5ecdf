//! One connection: how a transaction stores rows.

use std::ops::Range;
use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt as _;
use tokio_postgres::{Client, Error, SimpleQueryMessage};
use tokio_util::task::AbortOnDropHandle;

use super::PostgresSettings;
use super::connect::connect;
use super::copy_text::Lines;
use super::faults::{Failure, Judge, cannot_use};
use super::schema::{DIALECT, Schema, create, rows, version_query};
use crate::disposition::{Fault, Refusal};
use crate::sinks::kit::table::locks::LOCK_TIMEOUT;
use crate::sinks::kit::table::{Converter, EpochQuery, Layout, Rows, list, qualified, quoted};

/// The temporary table for rows that may be there already.
pub(super) const STAGE: &str = "jetsink_rows";

/// The settings of each transaction. If jetsink or its machine dies, the server must notice, since the transaction locks its rows for all others. A
/// COMMIT must wait for the disk, also if the database says otherwise.
const SET_UP: &str = "SET LOCAL tcp_keepalives_idle = 15; \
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
    /// Sets a transaction up, locks the table against changes, and asks for its version.
    set_up: String,
    /// Whether transactions wait for the locks of other sessions.
    pub(super) waits_for_locks: bool,
    /// The version of the table for which `converter` and `insert` are made.
    version: String,
    converter: Converter,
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
            let created = client.batch_execute(&create(name, &layout)).await;
            schema = read().await?;
            // Another daemon can have been faster.
            if schema.table.is_none() {
                created.map_err(|error| cannot_use(settings, &error))?;
            }
        }
        let layout = layout.for_table(schema.table.as_ref());
        if let Some(missing) = schema.missing(name, &layout) {
            return Err(Fault::sink_down(missing.text()));
        }
        let table = qualified(name);
        let found = schema.table.unwrap_or_default();
        let columns = layout.columns_in_sql();
        let on_conflict = layout.on_conflict(&table, found.index_for(&layout).unwrap_or_default());
        let values = layout
            .names()
            .map(|name| found.value_or_default(&layout, name, &quoted(name)));
        let values = values.collect::<Vec<_>>().join(", ");
        let rows = if layout.key.is_empty() {
            format!("SELECT {values} FROM {STAGE}")
        } else {
            // The newest message of each key. All writers lock the rows in the same order.
            let key = list(layout.unique());
            let newest = layout
                .precedence()
                .into_iter()
                .map(|own| format!("{} DESC", list([own])));
            let newest = newest.collect::<Vec<_>>().join(", ");
            format!("SELECT DISTINCT ON ({key}) {values} FROM {STAGE} ORDER BY {key}, {newest}")
        };
        Ok(Self {
            client,
            is_broken: false,
            _connection: connection,
            insert: format!(
                "INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE {rows} {on_conflict}"
            ),
            waits_for_locks: true,
            set_up: format!(
                "{SET_UP}; SELECT FROM ONLY {table} LIMIT 0; {}",
                version_query(name)
            ),
            version: schema.version,
            converter: Converter::new(&layout, &found, DIALECT.text),
            judge: Judge {
                table: name.rsplit('.').next().unwrap_or(name).to_owned(),
                is_partitioned_by_time: found
                    .partitioned_by
                    .iter()
                    .any(|column| layout.timestamp() == Some(column)),
                layout,
            },
            table,
        })
    }

    /// Stores some messages in one transaction. Returns those that it has left out, since a row
    /// does not fit.
    pub(super) async fn write(
        &mut self,
        rows: &Rows,
        positions: Range<usize>,
        way: Way,
    ) -> Result<Vec<(usize, Refusal)>, Failure> {
        // `COPY` can neither replace a row nor give a named column its default.
        let layout = &self.judge.layout;
        let needs_stage = !layout.key.is_empty()
            || rows.may_need_defaults(rows.of_messages(positions.clone()), layout);
        let way = if way == Way::Direct && needs_stage {
            Way::Staged
        } else {
            way
        };
        let mut lines = Lines::new(rows, positions, &self.converter);
        let error = match self.transaction(&mut lines, way).await {
            Ok(written) => return written.map(|()| lines.refused),
            Err(error) => error,
        };
        self.is_broken = self.client.batch_execute("ROLLBACK").await.is_err();
        Err(match self.judge.failure(&error, way) {
            Failure::Row(line, fault) => match lines.written.get(line) {
                Some(row) => Failure::Row(*row, rows.fault_of(*row, fault)),
                None => Failure::Fault(fault),
            },
            failure @ (Failure::Unsuited
            | Failure::TableChanged
            | Failure::NameTaken
            | Failure::Lost
            | Failure::Fault(_)) => failure,
        })
    }

    /// The outer error is the server's, and leaves the transaction open.
    async fn transaction(
        &self,
        lines: &mut Lines<'_>,
        way: Way,
    ) -> Result<Result<(), Failure>, Error> {
        // A timeout of 0 would mean no timeout.
        let milliseconds = if self.waits_for_locks {
            LOCK_TIMEOUT.as_millis()
        } else {
            1
        };
        let begin = format!(
            "BEGIN; SET LOCAL lock_timeout = {milliseconds}; {}",
            self.set_up
        );
        let version = rows(&self.client, &begin).await?.pop();
        if version.is_none_or(|[_, version]| version != self.version) {
            self.client.batch_execute("ROLLBACK").await?;
            return Ok(Err(Failure::TableChanged));
        }
        match way {
            Way::Direct => self.copy(&self.table, lines).await?,
            Way::Staged => drop(self.insert_staged(lines).await?),
            Way::Rehearsal => {
                let inserted = self.insert_staged(lines).await?;
                self.client
                    .batch_execute("SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK")
                    .await?;
                // A trigger or a conflict has skipped the row, so it has not taken the whole way.
                return Ok(if lines.refused.is_empty() && inserted == 0 {
                    Err(Failure::Unsuited)
                } else {
                    Ok(())
                });
            }
        }
        self.client.batch_execute("COMMIT").await.map(Ok)
    }

    /// Inserts lines through the temporary table. Returns how many rows have changed.
    async fn insert_staged(&self, lines: &mut Lines<'_>) -> Result<u64, Error> {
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

    async fn copy(&self, table: &str, lines: &mut Lines<'_>) -> Result<(), Error> {
        let sql = format!(
            "COPY {table} ({}) FROM STDIN",
            self.judge.layout.columns_in_sql()
        );
        let mut sink = pin!(self.client.copy_in::<_, Bytes>(&sql).await?);
        while let Some(chunk) = lines.next_chunk() {
            sink.send(chunk).await?;
        }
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

    /// How many messages have rows that match the condition.
    pub(super) async fn count(&self, condition: &str) -> Result<u64, Failure> {
        let sql = self.judge.layout.count_messages(&self.table, condition);
        let counts = rows(&self.client, &sql)
            .await
            .map_err(|error| self.judge.failure(&error, Way::Staged))?;
        let count = counts.first().and_then(|[count]| count.parse().ok());
        count.ok_or(Failure::Lost)
    }
}

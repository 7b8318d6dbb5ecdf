//! One connection: how a transaction stores rows.

use std::ops::Range;
use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt as _;
use tokio_postgres::{Client, Error, SimpleQueryMessage};
use tokio_util::task::AbortOnDropHandle;

use super::PostgresSettings;
use super::connect::connect;
use super::copy_text::{Lines, sql_literal};
use super::error::{ErrorContext, Failure, cannot_use};
use super::schema::{DIALECT, Schema, create, rows, version_query};
use super::stage::{KEEP, STAGE, Stage, UNDO};
use crate::disposition::Fault;
use crate::sinks::kit::table::locks::LOCK_TIMEOUT;
use crate::sinks::kit::table::{
    Converter, EpochQuery, Layout, Literals, Rows, Search, Version, qualified,
};

/// How many messages the first part has when some of them lack their parents.
const FIRST_PART: usize = 8;

/// The settings of each transaction. If jetsink or its machine dies, the server must notice, since the transaction locks its rows for all others. A
/// COMMIT must wait for the disk, also if the database says otherwise.
const SET_UP: &str = "SET LOCAL tcp_keepalives_idle = 15; \
    SET LOCAL tcp_keepalives_interval = 5; SET LOCAL tcp_keepalives_count = 3; \
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";

/// How rows reach the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InsertMethod {
    /// With one `COPY`. A row that is there already is an error.
    Direct,
    /// Through a temporary table. Rows that are there already change nothing, and with `key` only newer messages replace rows.
    Staged,
    /// As `Staged`, with all deferred constraints checked, and then rolled back.
    Rehearsal,
    /// As `Staged`, a few messages at a time, to leave out those whose parent rows are missing. The
    /// server's error does not say which they are.
    InParts,
}

impl InsertMethod {
    pub(super) fn can_use_parts(rows: &Rows, positions: &Range<usize>) -> bool {
        positions.len() > 1 && rows.may_overtake()
    }
}

/// What a transaction has found.
#[derive(Default)]
pub(super) struct Written {
    /// The messages that it has left out, by their positions.
    pub(super) failed: Vec<(usize, Fault)>,
    /// With `key`: the rows of its keys, if one of them has kept a message out.
    pub(super) rivals: Vec<Version>,
}

/// A connection that has seen the table.
pub(super) struct Session {
    client: Client,
    /// After some errors of `COPY` the client takes the responses for those of other requests. A new connection works.
    is_broken: bool,
    _connection: AbortOnDropHandle<()>,
    judge: ErrorContext,
    table: String,
    pub(super) has_created_table: bool,
    stage: Stage,
    /// The last batch had rows without their parents, so the next one probably has too.
    expects_orphans: bool,
    /// Sets a transaction up, locks the table against changes, and asks for its version.
    set_up: String,
    /// Whether transactions wait for the locks of other sessions.
    pub(super) waits_for_locks: bool,
    /// The version of the table for which `converter` and `stage` are made.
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
        let mut has_created_table = false;
        if creates && schema.can_create(&layout) {
            let created = client.batch_execute(&create(name, &layout)).await;
            has_created_table = created.is_ok();
            schema = read().await?;
            // Another daemon can have been faster.
            if schema.table.is_none() {
                created.map_err(|error| cannot_use(settings, &error))?;
            }
        }
        let additions = DIALECT.additions(&qualified(name), schema.table.as_ref(), &settings.table);
        for addition in additions.iter().filter(|_| creates) {
            // While the statement waits for its lock, all readers of the table wait too.
            let milliseconds = LOCK_TIMEOUT.as_millis();
            let sql = format!("SET LOCAL lock_timeout = {milliseconds}; {}", addition.sql);
            let added = client.batch_execute(&sql).await;
            schema = read().await?;
            let added = added.map_err(|error| cannot_use(settings, &error));
            addition.conclude(added, schema.table.as_ref())?;
        }
        let layout = layout.for_table(schema.table.as_ref());
        if let Some(missing) = schema.missing(name, &layout) {
            return Err(Fault::sink_down(missing.text()));
        }
        let table = qualified(name);
        let found = schema.table.unwrap_or_default();
        Ok(Self {
            client,
            is_broken: false,
            _connection: connection,
            has_created_table,
            stage: Stage::new(&table, &found, &layout),
            expects_orphans: false,
            waits_for_locks: true,
            set_up: format!(
                "{SET_UP}; SELECT FROM ONLY {table} LIMIT 0; {}",
                version_query(name)
            ),
            version: schema.version,
            converter: Converter::new(&layout, &found, DIALECT.text),
            judge: ErrorContext {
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

    /// Stores some messages in one transaction.
    pub(super) async fn write(
        &mut self,
        rows: &Rows,
        positions: Range<usize>,
        way: InsertMethod,
    ) -> Result<Written, Failure> {
        // `COPY` can neither replace a row nor give a named column its default.
        let layout = &self.judge.layout;
        let needs_stage = !layout.key.is_empty()
            || rows.may_need_defaults(rows.of_messages(positions.clone()), layout);
        let way = if self.expects_orphans && InsertMethod::can_use_parts(rows, &positions) {
            InsertMethod::InParts
        } else if way == InsertMethod::Direct && needs_stage {
            InsertMethod::Staged
        } else {
            way
        };
        let mut lines = Lines::new(rows, positions, &self.converter);
        let error = match self.transaction(&mut lines, way).await {
            Ok(written) => {
                let mut written = written?;
                if way == InsertMethod::InParts {
                    self.expects_orphans = !written.failed.is_empty();
                }
                let refused = lines.refused.into_iter();
                let refused = refused.map(|(position, why)| (position, Fault::Refused(why)));
                written.failed.extend(refused);
                return Ok(written);
            }
            Err(error) => error,
        };
        self.is_broken = self.client.batch_execute("ROLLBACK").await.is_err();
        Err(match self.judge.failure(&error, way) {
            Failure::Row(line, fault) => match lines.written.get(line) {
                Some(row) => Failure::Row(*row, rows.fault_of(*row, fault)),
                None => Failure::Fault(fault),
            },
            failure @ (Failure::Unsuited
            | Failure::Duplicate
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
        way: InsertMethod,
    ) -> Result<Result<Written, Failure>, Error> {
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
        let mut written = Written::default();
        match way {
            InsertMethod::Direct => self.copy(&self.table, lines).await?,
            InsertMethod::Staged => {
                let changed = self.insert_staged(lines).await?;
                if changed < lines.written.len() {
                    written.rivals = self.rivals(changed).await?;
                }
            }
            InsertMethod::InParts => {
                written.failed = self.insert_in_parts(lines).await?;
                written.rivals = self.rivals(0).await?;
            }
            InsertMethod::Rehearsal => {
                let inserted = self.insert_staged(lines).await?;
                self.client
                    .batch_execute("SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK")
                    .await?;
                // A trigger or a conflict has skipped the row, so it has not taken the whole way.
                return Ok(if lines.refused.is_empty() && inserted == 0 {
                    Err(Failure::Unsuited)
                } else {
                    Ok(written)
                });
            }
        }
        self.client.batch_execute("COMMIT").await?;
        Ok(Ok(written))
    }

    /// Inserts lines through the temporary table. Returns how many rows have changed.
    async fn insert_staged(&self, lines: &mut Lines<'_>) -> Result<usize, Error> {
        self.client.batch_execute(&self.stage.create).await?;
        self.copy(STAGE, lines).await?;
        let responses = self.client.simple_query(&self.stage.insert_all()).await?;
        let changed = responses.iter().find_map(|response| {
            if let SimpleQueryMessage::CommandComplete(rows) = response {
                usize::try_from(*rows).ok()
            } else {
                None
            }
        });
        Ok(changed.unwrap_or_default())
    }

    /// Inserts the messages whose parent rows exist. Returns the others, by their positions.
    async fn insert_in_parts(&self, lines: &mut Lines<'_>) -> Result<Vec<(usize, Fault)>, Error> {
        let create = self.stage.create_for_parts();
        self.client.batch_execute(&create).await?;
        let positions = lines.pending.clone();
        self.copy(STAGE, lines).await?;
        self.client.batch_execute(KEEP).await?;
        let mut orphans = Vec::new();
        let mut search = Search::new(positions, FIRST_PART);
        while let Some(part) = search.part() {
            let insert = self.stage.insert_part(lines.of_messages(part));
            let Err(error) = self.client.batch_execute(&insert).await else {
                search.note_stored();
                continue;
            };
            let Failure::Fault(fault @ Fault::MissingReference { .. }) =
                self.judge.failure(&error, InsertMethod::InParts)
            else {
                return Err(error);
            };
            self.client.batch_execute(UNDO).await?;
            orphans.extend(search.note_failed().map(|position| (position, fault)));
        }
        Ok(orphans)
    }

    /// The rows of the staged keys, unless each of them has changed.
    async fn rivals(&self, changed: usize) -> Result<Vec<Version>, Error> {
        let Some(query) = self.stage.rivals(changed) else {
            return Ok(Vec::new());
        };
        let rows = self.integers(&query).await?;
        Ok(rows.iter().filter_map(|row| Version::read(row)).collect())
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

    pub(super) async fn epochs(
        &self,
        query: &EpochQuery,
    ) -> Result<Vec<Vec<Option<i64>>>, Failure> {
        let rows = self.integers(&query.sql(&self.table)).await;
        rows.map_err(|error| self.judge.failure(&error, InsertMethod::Staged))
    }

    /// Runs statements in one transaction. Returns their rows. After a failure the session must be
    /// dropped.
    pub(super) async fn run(&self, sql: &str) -> Result<Vec<Vec<Option<i64>>>, Failure> {
        let milliseconds = LOCK_TIMEOUT.as_millis();
        let begin = format!("BEGIN; SET LOCAL lock_timeout = {milliseconds}; {SET_UP}");
        let failure = |error| self.judge.failure(&error, InsertMethod::Staged);
        self.client.batch_execute(&begin).await.map_err(failure)?;
        let rows = self.integers(&format!("{sql}; COMMIT")).await;
        rows.map_err(failure)
    }

    pub(super) fn literals(&self, rows: &Rows) -> Literals {
        self.converter
            .literals(rows, |_, value| Ok(sql_literal(value)))
    }

    /// The rows of the query. A value that is no integer counts as NULL.
    async fn integers(&self, sql: &str) -> Result<Vec<Vec<Option<i64>>>, Error> {
        let response = self.client.simple_query(sql).await?;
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
            .map_err(|error| self.judge.failure(&error, InsertMethod::Staged))?;
        let count = counts.first().and_then(|[count]| count.parse().ok());
        count.ok_or(Failure::Lost)
    }
}

//! One connection: how a transaction stores rows.

use std::ops::Range;
use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt as _;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error, SimpleQueryMessage};
use tokio_util::task::AbortOnDropHandle;

use super::PostgresSettings;
use super::connect::connect;
use super::copy_text::{LengthLimit, Lines, sql_literal};
use super::error::{ErrorContext, Failure, RowError};
use super::inspection::Inspection;
use super::parts::{DROP_PARTS, Frequency, PARTS, Parts, Step};
use super::schema::{DIALECT, rows, version_query};
use super::screen::screen;
use super::stage::{NUMBERS, Stage, rivals};
use super::types::max_length;
use crate::disposition::Fault;
use crate::sinks::kit::table::lifecycle::{self, Inspect as _};
use crate::sinks::kit::table::locks::LOCK_TIMEOUT;
use crate::sinks::kit::table::{Converter, IntegerRows, Literals, Rows, Version, qualified};

/// It is cheaper to split fewer messages around a bad one than to search them.
const MIN_MESSAGES_TO_SEARCH: usize = 8;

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
    /// As `Staged`, without the messages that break a `NOT NULL` or a `CHECK`.
    Screened,
    /// As `Staged`, a few messages at a time, to leave out those that the server refuses or whose
    /// parent rows are missing.
    InParts,
}

/// Why a transaction must be rolled back.
enum Abort {
    /// A search can perhaps find the messages that cause this error.
    Server(Error),
    /// A [`Failure::Row`] has the number of the line here.
    Because(Failure),
}

impl From<Error> for Abort {
    fn from(error: Error) -> Self {
        Self::Server(error)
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
    /// The server's session may have the table of `stage`.
    pub(super) has_staged: bool,
    /// `None` if the user may not run PL/pgSQL. The batch is then split around its bad messages.
    parts: Option<Parts>,
    frequency: Frequency,
    /// The method that has found several bad messages in the last batch. The next one probably has some too.
    search: Option<InsertMethod>,
    /// Sets a transaction up, locks the table against changes, and asks for its version.
    set_up: String,
    /// Whether transactions wait for the locks of other sessions.
    pub(super) waits_for_locks: bool,
    /// The version of the table for which `converter` and `stage` are made.
    version: String,
    converter: Converter,
    limits: Vec<LengthLimit>,
}

impl Session {
    /// Connects, and checks the table. `creates`: a table that does not exist is created if jetsink knows its columns.
    pub(super) async fn connect(settings: &PostgresSettings, creates: bool) -> Result<Self, Fault> {
        let (client, connection) = connect(settings).await?;
        let mut inspection = Inspection::new(settings, &client);
        let has_created_table = lifecycle::prepare(&mut inspection, creates).await?;
        let layout = inspection.layout();
        let schema = inspection.schema;
        let name = &settings.table.table;
        let table = qualified(name);
        let found = schema.table.unwrap_or_default();
        let judge = ErrorContext {
            table: name.rsplit('.').next().unwrap_or(name).to_owned(),
            is_partitioned_by_time: found
                .partitioned_by
                .iter()
                .any(|column| layout.timestamp() == Some(column)),
            layout,
        };
        let layout = &judge.layout;
        let limit = |(column, name)| {
            Some(LengthLimit {
                column,
                characters: max_length(found.type_of(name)?)?,
                refusal: judge.too_long(name),
            })
        };
        let limits = layout.names().enumerate().filter_map(limit).collect();
        Ok(Self {
            client,
            is_broken: false,
            _connection: connection,
            has_created_table,
            stage: Stage::new(
                &table,
                &schema.version,
                schema.has_own_types,
                &found,
                layout,
            ),
            has_staged: false,
            parts: schema
                .may_use_plpgsql
                .then(|| Parts::new(&table, &found, layout)),
            frequency: Frequency::default(),
            search: None,
            waits_for_locks: true,
            set_up: format!(
                "{SET_UP}; SELECT FROM ONLY {table} LIMIT 0; {}",
                version_query(name)
            ),
            version: schema.version,
            converter: Converter::new(layout, &found, DIALECT.text),
            limits,
            judge,
            table,
        })
    }

    /// Stores some messages.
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
        let messages = positions.len();
        let is_worth_search = messages >= MIN_MESSAGES_TO_SEARCH;
        let way = if let Some(search) = self.search.take_if(|_| is_worth_search) {
            search
        } else if way == InsertMethod::Direct && needs_stage {
            InsertMethod::Staged
        } else {
            way
        };
        self.has_staged |= way != InsertMethod::Direct;
        let mut lines = Lines::new(rows, positions, &self.converter, &self.limits);
        lines.is_numbered = way != InsertMethod::Direct;
        let abort = match self.transaction(rows, &mut lines, way).await {
            Ok(mut written) => {
                self.frequency.note(messages, written.failed.len());
                if written.failed.len() > 1 {
                    self.search = Some(way);
                }
                let refused = lines.refused.into_iter();
                let refused = refused.map(|(position, why)| (position, Fault::Refused(why)));
                written.failed.extend(refused);
                return Ok(written);
            }
            Err(abort) => abort,
        };
        let rollback = if way == InsertMethod::InParts {
            &format!("ROLLBACK; {DROP_PARTS}")
        } else {
            "ROLLBACK"
        };
        self.is_broken = self.client.batch_execute(rollback).await.is_err();
        let (failure, search) = match abort {
            Abort::Server(error) => (
                self.judge.failure(&error, way),
                self.search_for(&error, way),
            ),
            Abort::Because(failure) => (failure, None),
        };
        if let (Failure::Row(_, fault) | Failure::Fault(fault), Some(search)) = (&failure, search)
            && messages > 1
            && can_leave_out(fault, rows)
        {
            self.frequency.note(1, 1);
            let names_row = matches!(failure, Failure::Row(..));
            if !names_row || (is_worth_search && self.frequency.is_high()) {
                return Err(Failure::Needs(search));
            }
        }
        let Failure::Row(line, fault) = failure else {
            return Err(failure);
        };
        Err(match lines.written.get(line) {
            Some(row) => Failure::Row(*row, rows.fault_of(*row, fault)),
            None => Failure::Fault(fault),
        })
    }

    /// The method that can find all messages with this error, after `tried` has failed with it.
    fn search_for(&self, error: &Error, tried: InsertMethod) -> Option<InsertMethod> {
        let can_screen =
            [SqlState::NOT_NULL_VIOLATION, SqlState::CHECK_VIOLATION].contains(error.code()?);
        match tried {
            _ if self.judge.is_unreadable(error) => None,
            InsertMethod::Direct | InsertMethod::Staged if can_screen => {
                Some(InsertMethod::Screened)
            }
            InsertMethod::Direct | InsertMethod::Staged | InsertMethod::Screened => {
                self.parts.as_ref().map(|_| InsertMethod::InParts)
            }
            InsertMethod::InParts | InsertMethod::Rehearsal => None,
        }
    }

    async fn transaction(
        &self,
        rows: &Rows,
        lines: &mut Lines<'_>,
        way: InsertMethod,
    ) -> Result<Written, Abort> {
        self.query(&self.begin()).await?;
        let mut written = Written::default();
        match (way, &self.parts) {
            (InsertMethod::Direct, _) => self.copy(&self.table, lines).await?,
            (InsertMethod::InParts, Some(parts)) => {
                written.failed = self.insert_in_parts(parts, rows, lines).await?;
                written.rivals = self.rivals(PARTS, 0).await?;
                self.client.batch_execute(DROP_PARTS).await?;
            }
            (InsertMethod::Staged | InsertMethod::Screened | InsertMethod::InParts, _) => {
                self.fill_stage(lines).await?;
                if way == InsertMethod::Screened {
                    let errors = screen(
                        &self.client,
                        &self.table,
                        &self.stage.name,
                        &self.judge.layout,
                    )
                    .await?;
                    written.failed = self.left_out(&errors, rows, lines)?;
                }
                let changed = self.insert_staged().await?;
                if changed < lines.written.len() {
                    written.rivals = self.rivals(&self.stage.name, changed).await?;
                }
            }
            (InsertMethod::Rehearsal, _) => {
                self.fill_stage(lines).await?;
                let inserted = self.insert_staged().await?;
                // A trigger or a conflict has skipped the row, so it has not taken the whole way.
                if lines.refused.is_empty() && inserted == 0 {
                    return Err(Abort::Because(Failure::Unsuited));
                }
                self.client
                    .batch_execute("SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK")
                    .await?;
                return Ok(written);
            }
        }
        match self.client.batch_execute("COMMIT").await {
            Ok(()) => Ok(written),
            Err(error) if error.code() == Some(&SqlState::FOREIGN_KEY_VIOLATION) => {
                Err(Abort::Server(error))
            }
            // No search meets the other deferred constraints.
            Err(error) => Err(Abort::Because(self.judge.failure(&error, way))),
        }
    }

    /// The statements that begin a transaction, for [`query`](Self::query).
    fn begin(&self) -> String {
        // A timeout of 0 would mean no timeout.
        let milliseconds = if self.waits_for_locks {
            LOCK_TIMEOUT.as_millis()
        } else {
            1
        };
        format!(
            "BEGIN; SET LOCAL lock_timeout = {milliseconds}; {}",
            self.set_up
        )
    }

    /// Runs statements, and checks the table's version if they ask for it. Returns the first value of
    /// the last row.
    async fn query(&self, sql: &str) -> Result<String, Abort> {
        let mut last = String::new();
        for [first, version] in rows(&self.client, sql).await? {
            if first == "version" && version != self.version {
                return Err(Abort::Because(Failure::TableChanged));
            }
            last = first;
        }
        Ok(last)
    }

    async fn fill_stage(&self, lines: &mut Lines<'_>) -> Result<(), Error> {
        self.client.batch_execute(&self.stage.create).await?;
        self.copy(&self.stage.name, lines).await
    }

    /// Returns how many rows have changed.
    async fn insert_staged(&self) -> Result<usize, Error> {
        let responses = self.client.simple_query(&self.stage.insert).await?;
        let changed = responses.iter().find_map(|response| {
            if let SimpleQueryMessage::CommandComplete(rows) = response {
                usize::try_from(*rows).ok()
            } else {
                None
            }
        });
        Ok(changed.unwrap_or_default())
    }

    /// Inserts the good messages, and commits all steps but the last. Returns the other messages, by
    /// their positions.
    async fn insert_in_parts(
        &self,
        parts: &Parts,
        rows: &Rows,
        lines: &mut Lines<'_>,
    ) -> Result<Vec<(usize, Fault)>, Abort> {
        self.client.batch_execute(&parts.create).await?;
        self.copy(PARTS, lines).await?;
        let mut frequency = self.frequency;
        let mut failed = Vec::new();
        let mut next = 0;
        while next < lines.messages {
            let mut sql = parts.step(next, frequency.part_size());
            if next > 0 {
                // Within one request, a pooler cannot give the session to another client.
                sql = format!("COMMIT; {}; {sql}", self.begin());
            }
            let step = serde_json::from_str::<Step>(&self.query(&sql).await?).ok();
            let step = step.filter(|step| step.next > next);
            let step = step.ok_or(Abort::Because(Failure::Unsuited))?;
            failed.extend(self.left_out(&step.errors, rows, lines)?);
            frequency.note(step.next - next, step.errors.len());
            next = step.next;
        }
        Ok(failed)
    }

    /// The faults of the messages that a statement has left out, by their positions.
    fn left_out(
        &self,
        errors: &[RowError],
        rows: &Rows,
        lines: &Lines<'_>,
    ) -> Result<Vec<(usize, Fault)>, Abort> {
        let of_message = |error: &RowError| match (
            self.judge.failure_of_row(error),
            lines.written.get(error.line),
        ) {
            (Failure::Row(_, fault) | Failure::Fault(fault), Some(&row))
                if error.blames_row() && can_leave_out(&fault, rows) =>
            {
                Ok((rows.message_of(row), rows.fault_of(row, fault)))
            }
            (failure, _) => Err(Abort::Because(failure)),
        };
        errors.iter().map(of_message).collect()
    }

    /// Drops the temporary table. The next batch that needs it creates it again.
    pub(super) async fn drop_stage(&mut self) -> Result<(), Error> {
        self.has_staged = false;
        let sql = format!("DROP TABLE IF EXISTS pg_temp.{}", self.stage.name);
        self.client.batch_execute(&sql).await
    }

    /// The rows of the keys in a temporary table, unless each of them has changed.
    async fn rivals(&self, source: &str, changed: usize) -> Result<Vec<Version>, Error> {
        let Some(query) = rivals(&self.table, source, &self.judge.layout, changed) else {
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
        let mut columns = self.judge.layout.columns_in_sql();
        if lines.is_numbered {
            columns = format!("{NUMBERS}, {columns}");
        }
        let sql = format!("COPY {table} ({columns}) FROM STDIN");
        let mut sink = pin!(self.client.copy_in::<_, Bytes>(&sql).await?);
        while let Some(chunk) = lines.next_chunk() {
            sink.send(chunk).await?;
        }
        sink.finish().await.map(drop)
    }

    pub(super) async fn select(&self, sql: &str) -> Result<IntegerRows, Failure> {
        let rows = self.integers(sql).await;
        rows.map_err(|error| self.judge.failure(&error, InsertMethod::Staged))
    }

    /// Runs statements in one transaction. Returns their rows. After a failure the session must be
    /// dropped.
    pub(super) async fn run(&self, sql: &str) -> Result<IntegerRows, Failure> {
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
    async fn integers(&self, sql: &str) -> Result<IntegerRows, Error> {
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
}

/// Whether the messages behind one with this fault may be stored.
const fn can_leave_out(fault: &Fault, rows: &Rows) -> bool {
    matches!(fault, Fault::Refused(_))
        || (matches!(fault, Fault::MissingReference { .. }) && rows.may_overtake())
}

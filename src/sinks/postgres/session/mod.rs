//! One connection, and the transactions with which it stores a batch.
//!
//! The fast path is one `COPY` into the table. Rows that may exist already go through a temporary
//! table, the stage. If the server refuses a row, the whole transaction fails. The caller then
//! either splits the batch, or is told to repeat it with a search method (`Screened` or `InParts`),
//! which finds all bad messages within the server.

mod optimistic;
mod steps;

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::SinkExt as _;
use futures_util::future::join;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_table::lifecycle::{self, TableInspector as _};
use jetsink_sinks_table::locks::LOCK_TIMEOUT;
use jetsink_sinks_table::optimistic::Distance;
use jetsink_sinks_table::{
    BatchRows, IntegerRows, Literals, Lookup, RowConverter, RowVersion, StoredMessage, qualified,
};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};
use tokio_util::task::AbortOnDropHandle;

pub(super) use self::steps::Progress;
use super::PostgresSettings;
use super::array_insert::ArrayInsert;
use super::connect::{Connection, connect};
use super::copy_text::{LengthLimit, Lines, sql_literal};
use super::dialect::DIALECT;
use super::error::{Classifier, Failure, RowError};
use super::inspection::Inspection;
use super::parts::{DROP_PARTS, FailureRate, PARTS_TABLE, Parts};
use super::query::{Responses, query};
use super::schema::version_query;
use super::screen::screen;
use super::stage::{NUMBER_COLUMNS, Stage, version_conflict_query};
use super::types::max_length;

/// The smallest batch for a search method. It is cheaper to split a smaller batch around its bad
/// message.
const MIN_MESSAGES_TO_SEARCH: usize = 8;

/// The settings of each transaction. If jetsink or its machine dies, the server must notice, since
/// the transaction locks its rows for all others. A pooler, or the kernel of a frozen process,
/// responds to keepalives, so an idle transaction has a timeout too. A COMMIT must wait for the disk,
/// also if the database says otherwise.
pub(super) const SET_UP: &str = "SET LOCAL idle_in_transaction_session_timeout = '60s'; \
    SET LOCAL tcp_keepalives_idle = 15; \
    SET LOCAL tcp_keepalives_interval = 5; SET LOCAL tcp_keepalives_count = 3; \
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";

/// How rows reach the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InsertMethod {
    /// With one `COPY`. A row that is there already is an error.
    Direct,
    /// Through a temporary table. Rows that are there already change nothing, and with `key` only
    /// newer messages replace rows.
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
    /// An error of the server, not yet classified. A search method can perhaps find its messages.
    Server(Error),
    /// A failure that needs no search. Here a [`Failure::Row`] counts the lines of the `COPY`.
    Classified(Failure),
}

impl From<Error> for Abort {
    fn from(error: Error) -> Self {
        Self::Server(error)
    }
}

/// A connection, with the SQL and the conversions for the table as it was when connecting.
pub(super) struct Session {
    client: Client,
    /// A rollback has failed, so the connection must be replaced. After some errors of `COPY`, the
    /// client matches responses to the wrong requests.
    is_broken: bool,
    _connection: AbortOnDropHandle<()>,
    classifier: Classifier,
    table: String,
    pub(super) has_created_table: bool,
    /// The name and the SQL of the temporary table.
    stage: Stage,
    /// The temporary table may exist at the server.
    pub(super) has_staged: bool,
    /// The SQL for [`InsertMethod::InParts`]. `None` if the user may not run PL/pgSQL; the batch is
    /// then split around its bad messages.
    parts: Option<Parts>,
    /// The SQL for a distant server. `None` if only `COPY` suits the table.
    array_insert: Option<ArrayInsert>,
    distance: Distance,
    failure_rate: FailureRate,
    /// The search method for the next batch. It is set after a batch with bad messages, since the
    /// next batch probably has some too. The slow `InParts` needs several.
    search_method: Option<InsertMethod>,
    /// The SQL that locks the table against changes, and asks for its version.
    version_sql: String,
    /// Whether transactions wait for the locks of other sessions.
    pub(super) waits_for_locks: bool,
    /// The version of the table's columns for which `converter` and `stage` are made.
    version: String,
    converter: RowConverter,
    lookup: Lookup,
    length_limits: Vec<LengthLimit>,
}

impl Session {
    pub(super) async fn reconnect(settings: Arc<PostgresSettings>) -> Result<Self, SqlFailure> {
        Self::open(&settings, connect(&settings).await?, false).await
    }

    /// Checks the table. `may_create`: a table that does not exist is created if jetsink knows its
    /// columns.
    pub(super) async fn open(
        settings: &PostgresSettings,
        (client, connection): Connection,
        may_create: bool,
    ) -> Result<Self, SqlFailure> {
        let mut inspection = Inspection::new(settings, &client);
        let has_created_table = lifecycle::prepare(&mut inspection, may_create).await?;
        let layout = inspection.layout();
        let schema = inspection.schema;
        let name = &settings.table.table;
        let table = qualified(name);
        let existing = schema.table.unwrap_or_default();
        let classifier = Classifier {
            table: name.rsplit('.').next().unwrap_or(name).to_owned(),
            is_partitioned_by_time: existing
                .partitioned_by
                .iter()
                .any(|column| layout.timestamp() == Some(column)),
            layout,
        };
        let layout = &classifier.layout;
        let limit = |(column, name)| {
            Some(LengthLimit {
                column,
                characters: max_length(existing.type_of(name)?)?,
                refusal: classifier.too_long(name),
            })
        };
        let length_limits = layout.names().enumerate().filter_map(limit).collect();
        Ok(Self {
            client,
            is_broken: false,
            _connection: connection,
            has_created_table,
            stage: Stage::new(
                &table,
                &schema.version,
                schema.has_custom_types,
                &existing,
                layout,
            ),
            has_staged: false,
            parts: schema
                .may_use_plpgsql
                .then(|| Parts::new(&table, &existing, layout)),
            array_insert: ArrayInsert::new(name, layout, &schema.casts),
            distance: Distance::default(),
            failure_rate: FailureRate::default(),
            search_method: None,
            waits_for_locks: true,
            version_sql: format!("SELECT FROM ONLY {table} LIMIT 0; {}", version_query(name)),
            version: schema.version,
            converter: RowConverter::new(layout, &existing, DIALECT.text),
            lookup: Lookup::new(&DIALECT, &table, layout, &existing),
            length_limits,
            classifier,
            table,
        })
    }

    /// Stores the messages at these positions of the batch, or rolls the last transaction back.
    ///
    /// With `key`, it returns the stored versions of the batch's keys if a message has failed to
    /// replace its row. The caller checks that those rows really are newer.
    pub(super) async fn write(
        &mut self,
        rows: &BatchRows,
        positions: Range<usize>,
        method: InsertMethod,
        progress: &mut Progress<'_>,
    ) -> Result<Vec<RowVersion>, Failure> {
        let messages = positions.len();
        let method = self.choose_method(rows, positions.clone(), method);
        self.has_staged |= method != InsertMethod::Direct;
        let mut lines = Lines::new(rows, positions, &self.converter, &self.length_limits);
        lines.is_numbered = method != InsertMethod::Direct;
        progress.failed = 0;
        let abort = match self.transaction(rows, &mut lines, method, progress).await {
            Ok(conflicting_versions) => {
                self.failure_rate.note(messages, progress.failed);
                if progress.failed > 1 || (progress.failed > 0 && method == InsertMethod::Screened)
                {
                    self.search_method = Some(method);
                }
                progress.leave_out_unsent(&mut lines);
                return Ok(conflicting_versions);
            }
            Err(abort) => abort,
        };
        self.is_broken = self.roll_back(method).await.is_err();
        let (failure, search_method) = match abort {
            Abort::Server(error) => (
                self.classifier.failure(&error, method),
                self.search_method_for(&error, method),
            ),
            Abort::Classified(failure) => (failure, None),
        };
        // Ask for a search if the server names no row, or if bad rows are frequent. A screen pays off
        // for a single row, because each failed `COPY` sends the whole rest of the batch in vain.
        if let (Failure::Row(_, fault) | Failure::Fault(fault), Some(search_method)) =
            (&failure, search_method)
            && messages > 1
            && rows.can_leave_out(fault)
        {
            self.failure_rate.note(1, 1);
            let is_worth_search = messages >= MIN_MESSAGES_TO_SEARCH;
            let names_row = matches!(failure, Failure::Row(..));
            let is_cheaper = search_method == InsertMethod::Screened || self.failure_rate.is_high();
            if !names_row || (is_worth_search && is_cheaper) {
                return Err(Failure::RetryWith(search_method));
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

    /// The requested method, unless these rows or the previous batch call for a slower method.
    fn choose_method(
        &mut self,
        rows: &BatchRows,
        positions: Range<usize>,
        requested: InsertMethod,
    ) -> InsertMethod {
        let is_worth_search = positions.len() >= MIN_MESSAGES_TO_SEARCH;
        if let Some(search_method) = self.search_method.take_if(|_| is_worth_search) {
            search_method
        } else if requested == InsertMethod::Direct && self.needs_stage(rows, positions) {
            InsertMethod::Staged
        } else {
            requested
        }
    }

    /// `COPY` can neither replace a row nor give a named column its default.
    fn needs_stage(&self, rows: &BatchRows, positions: Range<usize>) -> bool {
        let layout = &self.classifier.layout;
        !layout.key.is_empty() || rows.may_need_defaults(rows.of_messages(positions), layout)
    }

    async fn roll_back(&self, method: InsertMethod) -> Result<(), Error> {
        let rollback = if method == InsertMethod::InParts {
            &format!("ROLLBACK; {DROP_PARTS}")
        } else {
            "ROLLBACK"
        };
        self.client.batch_execute(rollback).await
    }

    /// The method that can find all messages with this error, after `failed_method` has failed with
    /// it.
    fn search_method_for(
        &self,
        error: &Error,
        failed_method: InsertMethod,
    ) -> Option<InsertMethod> {
        let can_screen =
            [SqlState::NOT_NULL_VIOLATION, SqlState::CHECK_VIOLATION].contains(error.code()?);
        match failed_method {
            _ if self.classifier.is_unreadable(error) => None,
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
        rows: &BatchRows,
        lines: &mut Lines<'_>,
        method: InsertMethod,
        progress: &mut Progress<'_>,
    ) -> Result<Vec<RowVersion>, Abort> {
        self.begin_and_copy(method, lines).await?;
        let mut screened_out = Vec::new();
        let mut conflicting_versions = Vec::new();
        match (method, &self.parts) {
            (InsertMethod::Direct, _) => {}
            (InsertMethod::InParts, Some(parts)) => {
                self.insert_in_parts(parts, rows, lines, progress).await?;
                conflicting_versions = self.conflicting_versions(PARTS_TABLE, 0).await?;
                self.client.batch_execute(DROP_PARTS).await?;
            }
            (InsertMethod::Staged | InsertMethod::Screened | InsertMethod::InParts, _) => {
                if method == InsertMethod::Screened {
                    let errors = screen(
                        &self.client,
                        &self.table,
                        &self.stage.name,
                        &self.classifier.layout,
                    )
                    .await?;
                    screened_out = self.faults_of_left_out(&errors, rows, lines)?;
                }
                let changed = self.insert_staged().await?;
                if changed < lines.written.len() {
                    conflicting_versions =
                        self.conflicting_versions(&self.stage.name, changed).await?;
                }
            }
            (InsertMethod::Rehearsal, _) => {
                let inserted = self.insert_staged().await?;
                // A trigger or a conflict has skipped the row, so it has not passed all checks.
                if lines.refused.is_empty() && inserted == 0 {
                    return Err(Abort::Classified(Failure::UnsuitableMethod));
                }
                self.client
                    .batch_execute("SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK")
                    .await?;
                return Ok(Vec::new());
            }
        }
        let committed = query(&self.client, "COMMIT").await;
        committed.map_err(|error| self.failed_commit(error, method))?;
        progress.leave_out(screened_out);
        Ok(conflicting_versions)
    }

    fn failed_commit(&self, error: Error, method: InsertMethod) -> Abort {
        if error.code() == Some(&SqlState::FOREIGN_KEY_VIOLATION) {
            return Abort::Server(error);
        }
        // No search method can find the rows that break other deferred constraints.
        let failure = self.classifier.failure(&error, method);
        if matches!(failure, Failure::ConnectionLost) {
            Abort::Classified(Failure::CommitUnknown)
        } else {
            Abort::Classified(failure)
        }
    }

    /// The statements that begin a transaction, and ask for the table's version.
    fn begin(&self) -> String {
        format!(
            "BEGIN; {}; {SET_UP}; {}",
            set_lock_timeout(self.waits_for_locks),
            self.version_sql
        )
    }

    /// Checks the table's version, if the responses have it.
    fn check_version(&self, responses: &Responses) -> Result<(), Failure> {
        for mut values in responses.rows() {
            if values.next().flatten() == Some("version")
                && values.next().flatten() != Some(&self.version)
            {
                return Err(Failure::TableChanged);
            }
        }
        Ok(())
    }

    /// Begins a transaction, and copies the lines into the table that the method fills first: the
    /// real table or a temporary table.
    async fn begin_and_copy(
        &self,
        method: InsertMethod,
        lines: &mut Lines<'_>,
    ) -> Result<(), Abort> {
        let (table, create): (&str, &str) = match (method, &self.parts) {
            (InsertMethod::Direct, _) => (&self.table, ""),
            (InsertMethod::InParts, Some(parts)) => (PARTS_TABLE, &parts.create),
            _ => (&self.stage.name, &self.stage.create),
        };
        let mut columns = self.classifier.layout.columns_in_sql();
        if lines.is_numbered {
            columns = format!("{NUMBER_COLUMNS}, {columns}");
        }
        let begin = format!("{}; {create}", self.begin());
        let copy = format!("COPY {table} ({columns}) FROM STDIN");
        // Both requests share a round trip. The client sends them in this order, so the statement
        // is prepared within the transaction, where a pooler keeps it.
        let mut responses = Responses::default();
        let requests = join(
            responses.receive(&self.client, &begin),
            self.client.prepare(&copy),
        );
        let (begun, prepared) = self.distance.measure(requests).await;
        // A changed table can be the cause of an error, so the version is checked first.
        self.check_version(&responses).map_err(Abort::Classified)?;
        begun?;
        let statement = prepared?;
        let opening = self.client.copy_in::<_, Bytes>(&statement);
        let sink = self.distance.measure(opening).await?;
        // This queues the request that closes the statement, behind the rows.
        drop(statement);
        let mut sink = pin!(sink);
        while let Some(chunk) = lines.next_chunk() {
            sink.send(chunk).await?;
        }
        sink.finish().await?;
        Ok(())
    }

    /// Inserts the rows of the temporary table. Returns how many rows have changed.
    async fn insert_staged(&self) -> Result<usize, Error> {
        let responses = query(&self.client, &self.stage.insert).await?;
        let changed = responses.row_counts().next().unwrap_or_default();
        Ok(usize::try_from(changed).unwrap_or_default())
    }

    /// The faults of the messages that a statement has left out, by their positions.
    fn faults_of_left_out(
        &self,
        errors: &[RowError],
        rows: &BatchRows,
        lines: &Lines<'_>,
    ) -> Result<Vec<(usize, Fault)>, Abort> {
        let of_message = |error: &RowError| match (
            self.classifier.failure_of_row(error),
            lines.written.get(error.line),
        ) {
            (Failure::Row(_, fault) | Failure::Fault(fault), Some(&row))
                if error.blames_row() && rows.can_leave_out(&fault) =>
            {
                Ok((rows.message_of(row), rows.fault_of(row, fault)))
            }
            (failure, _) => Err(Abort::Classified(failure)),
        };
        errors.iter().map(of_message).collect()
    }

    /// Drops the temporary table. The next batch that needs it creates it again.
    pub(super) async fn drop_stage(&mut self) -> Result<(), Error> {
        self.has_staged = false;
        let sql = format!("DROP TABLE IF EXISTS pg_temp.{}", self.stage.name);
        self.client.batch_execute(&sql).await
    }

    /// The stored versions of the keys in the temporary table `source`. Empty if the insert has
    /// changed the row of every key.
    async fn conflicting_versions(
        &self,
        source: &str,
        changed: usize,
    ) -> Result<Vec<RowVersion>, Error> {
        let Some(query) =
            version_conflict_query(&self.table, source, &self.classifier.layout, changed)
        else {
            return Ok(Vec::new());
        };
        let rows = self.integers(&query).await?;
        Ok(rows
            .iter()
            .filter_map(|row| RowVersion::read(row))
            .collect())
    }

    /// Whether the next transaction can use this connection.
    pub(super) const fn is_usable(&self) -> bool {
        !self.is_broken
    }

    /// Which of the messages at these positions the table has.
    pub(super) async fn look_up(
        &self,
        rows: &BatchRows,
        positions: &[usize],
    ) -> Result<Vec<StoredMessage>, Failure> {
        let mut queries =
            self.lookup
                .begin(rows, positions, &self.converter, |_, column, value| {
                    Some(format!("{column} = {}", sql_literal(value)))
                });
        while let Some(sql) = queries.next_query() {
            // The statements of one request are one transaction.
            let sql = format!(
                "{}; {}; {sql}",
                set_lock_timeout(self.waits_for_locks),
                self.version_sql
            );
            let mut responses = Responses::default();
            let receiving = responses.receive(&self.client, &sql);
            let result = self.distance.measure(receiving).await;
            self.check_version(&responses)?;
            match result.map_err(|error| self.classifier.failure(&error, InsertMethod::Staged)) {
                // The first row has the table's version.
                Ok(()) => queries.note_result(responses.integers().into_iter().skip(1).collect()),
                Err(Failure::Fault(Fault::Refused(_) | Fault::Transient { .. })) => {
                    queries.note_invalid_value()
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(queries.finish())
    }

    pub(super) async fn select(&self, sql: &str) -> Result<IntegerRows, Failure> {
        let rows = self.integers(sql).await;
        rows.map_err(|error| self.classifier.failure(&error, InsertMethod::Staged))
    }

    /// Runs statements in one transaction. Returns their rows. After a failure the session must be
    /// dropped.
    pub(super) async fn run(&self, sql: &str) -> Result<IntegerRows, Failure> {
        let milliseconds = LOCK_TIMEOUT.as_millis();
        let begin = format!("BEGIN; SET LOCAL lock_timeout = {milliseconds}; {SET_UP}");
        let failure = |error| self.classifier.failure(&error, InsertMethod::Staged);
        self.client.batch_execute(&begin).await.map_err(failure)?;
        let rows = self.integers(&format!("{sql}; COMMIT")).await;
        rows.map_err(failure)
    }

    pub(super) fn literals(&self, rows: &BatchRows) -> Literals {
        self.converter
            .literals(rows, |_, value| Ok(sql_literal(value)))
    }

    /// The rows of the query. A value that is no integer counts as NULL.
    async fn integers(&self, sql: &str) -> Result<IntegerRows, Error> {
        Ok(query(&self.client, sql).await?.integers())
    }
}

pub(super) fn set_lock_timeout(waits_for_locks: bool) -> String {
    // A timeout of 0 would mean no timeout.
    let milliseconds = if waits_for_locks {
        LOCK_TIMEOUT.as_millis()
    } else {
        1
    };
    format!("SET LOCAL lock_timeout = {milliseconds}")
}

//! One connection, and the transactions with which it stores a batch: `begin`, `insert`, `end`.
//! Messages that the server refuses are left out, and the transaction goes on.

mod optimistic;

use std::ops::Range;
use std::sync::Arc;

use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_table::locks::LOCK_TIMEOUT;
use jetsink_sinks_table::optimistic::Distance;
use jetsink_sinks_table::{
    BatchRows, IntegerRows, Literals, RefusalSearch, RowVersion, StoredMessage, lifecycle,
};
use mysql_async::prelude::Queryable as _;

use self::optimistic::Request;
use super::MysqlSettings;
use super::connect::{Connection, cell, fits_packet};
use super::counter::{Counter, KEYS_PER_QUERY};
use super::dialect::Flavor;
use super::error::{Classifier, Failure, Verdict};
use super::insert::{Insert, Tuples};
use super::requirements::Inspection;
use super::schema::definition;

/// The usual size of a statement. A larger statement costs more to repeat after a refused row.
pub(super) const STATEMENT_BYTES: usize = 256 << 10;
/// The size of a statement for a table without `key`. Each statement is a round trip.
const LARGE_STATEMENT_BYTES: usize = 4 << 20;

/// Takes the position of a message that is left out, and the reason.
pub(super) type LeaveOut<'a> = &'a (dyn Fn(usize, Verdict) + Sync);

/// What the inserts of a transaction have found.
#[derive(Default)]
pub(super) struct Inserted {
    pub(super) has_changed: bool,
    /// With `key`: the stored versions of a statement's keys, if one of its messages has failed to
    /// replace its row. The caller checks that those rows really are newer.
    pub(super) conflicting_versions: Vec<RowVersion>,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Commit,
    Rollback,
}

impl Ending {
    const fn sql(self) -> &'static str {
        match self {
            Self::Commit => "COMMIT AND NO CHAIN NO RELEASE",
            Self::Rollback => "ROLLBACK AND NO CHAIN NO RELEASE",
        }
    }
}

/// A connection, with the SQL for the table as it was when connecting.
pub(super) struct Session {
    connection: Connection,
    /// The SQL that begins a transaction, locks the table against changes, and asks for its
    /// definition.
    begin: String,
    /// The definition of the table for which `insert` is made.
    definition: String,
    insert: Insert,
    classifier: Classifier,
    pub(super) has_created_table: bool,
    has_key: bool,
    /// Whether the last transaction had a statement that the server refused.
    has_refused_rows: bool,
    distance: Distance,
    /// In a chain of optimistic inserts: the request that probably comes next.
    prepared: Option<Request>,
}

impl Session {
    pub(super) async fn reconnect(settings: Arc<MysqlSettings>) -> Result<Self, SqlFailure> {
        Self::open(Inspection::connect(&settings).await?, false).await
    }

    /// Checks the table. `may_create`: a table that does not exist is created if jetsink knows its
    /// columns.
    pub(super) async fn open(
        mut inspection: Inspection<'_>,
        may_create: bool,
    ) -> Result<Self, SqlFailure> {
        let has_created_table = lifecycle::prepare(&mut inspection, may_create).await?;
        let Inspection {
            settings,
            connection,
            name,
            layout,
            schema,
            ..
        } = inspection;
        let schema =
            schema.ok_or_else(|| Fault::sink_down(format!("table {name} does not exist")))?;
        let table = &settings.table.table;
        Ok(Self {
            has_key: !layout.key.is_empty(),
            has_refused_rows: false,
            distance: Distance::default(),
            prepared: None,
            // If jetsink's machine dies, the server would keep the locks of the transaction until
            // `wait_timeout`, which is eight hours by default.
            begin: format!(
                "SET SESSION wait_timeout = 60; START TRANSACTION; \
                 SELECT 1 FROM {name} LIMIT 0 FOR UPDATE; SHOW CREATE TABLE {name}"
            ),
            insert: Insert::new(&name, &layout, &schema, connection.flavor),
            classifier: Classifier::new(table, &layout, &schema),
            definition: schema.definition,
            has_created_table,
            connection,
        })
    }

    /// Begins a transaction, unless the table has changed. After a failure the session must be
    /// dropped.
    pub(super) async fn begin(&mut self, waits_for_locks: bool) -> Result<(), Failure> {
        let begin = self.begin_sql(waits_for_locks);
        let rows = self.distance.measure(self.connection.query(&begin)).await;
        let rows = rows.map_err(|error| self.classifier.failure(&error))?;
        if definition(&rows) == self.definition {
            Ok(())
        } else {
            Err(Failure::TableChanged)
        }
    }

    fn begin_sql(&self, waits_for_locks: bool) -> String {
        let lock_timeout = set_lock_timeout(self.connection.flavor, waits_for_locks);
        format!("{lock_timeout}; {}", self.begin)
    }

    pub(super) async fn end(&mut self, ending: Ending) -> Result<(), Failure> {
        self.prepared = None;
        let sql = format!("{}; SET SESSION wait_timeout = DEFAULT", ending.sql());
        let ended = self.distance.measure(self.connection.query(&sql)).await;
        ended
            .map(drop)
            .map_err(|error| self.classifier.failure(&error))
    }

    /// Inserts the messages that fit the table.
    pub(super) async fn insert(
        &mut self,
        rows: &BatchRows,
        positions: Range<usize>,
        leave_out: LeaveOut<'_>,
    ) -> Result<Inserted, Failure> {
        let mut tuples = Tuples::default();
        let mut values = Vec::new();
        let mut inserted = Inserted::default();
        let mut version_queries = Vec::new();
        let had_refused_rows = std::mem::take(&mut self.has_refused_rows);
        let statement_bytes = if !self.has_key && !had_refused_rows {
            // The last row can take a statement beyond this size.
            (self.connection.max_packet / 2).clamp(STATEMENT_BYTES, LARGE_STATEMENT_BYTES)
        } else {
            STATEMENT_BYTES
        };
        for position in positions.clone() {
            if let Err(refusal) = self.insert.add(rows, position, &mut values, &mut tuples) {
                leave_out(position, Verdict::Refused(refusal));
            }
            if tuples.bytes() >= statement_bytes || position + 1 == positions.end {
                let changed = match self.insert.counter.clone() {
                    Some(counter) => {
                        self.send_numbered(&counter, &tuples, rows, leave_out)
                            .await?
                    }
                    None => self.send(&tuples, rows, leave_out).await?,
                };
                inserted.has_changed |= changed > 0;
                if changed < tuples.rows() {
                    version_queries.extend(self.insert.version_query(&tuples));
                }
                tuples.clear();
            }
        }
        // The first query fixes the snapshot of the transaction, so all rows must be locked by
        // then.
        for query in version_queries {
            let rows = self.integers(&query).await?;
            let conflicting_versions = rows.iter().filter_map(|row| RowVersion::read(row));
            inserted.conflicting_versions.extend(conflicting_versions);
        }
        Ok(inserted)
    }

    /// As [`send`](Self::send), for a table with an `AUTO_INCREMENT` column. Existing keys are sent
    /// with their numbers, so that only new keys use up a number.
    async fn send_numbered(
        &mut self,
        counter: &Counter,
        tuples: &Tuples,
        rows: &BatchRows,
        leave_out: LeaveOut<'_>,
    ) -> Result<u64, Failure> {
        let mut plan = counter.plan(self.insert.keys(tuples));
        let mut changed = 0;
        loop {
            for keys in plan.take_unread().chunks(KEYS_PER_QUERY) {
                let found = self.connection.query(&counter.query(&plan, keys)).await;
                for row in found.map_err(|error| self.classifier.failure(&error))? {
                    if let (Ok(key), Ok(number)) = (cell(&row, 0).parse(), cell(&row, 1).parse()) {
                        plan.note_number(key, number);
                    }
                }
            }
            let Some(messages) = plan.next_statement() else {
                return Ok(changed);
            };
            let part =
                tuples.with_first_values(&messages, |message| counter.values(&plan, message));
            changed += self.send(&part, rows, leave_out).await?;
        }
    }

    /// Inserts the tuples, and returns a lower bound of the changed rows.
    ///
    /// If the server refuses a row, InnoDB undoes only that statement. Many errors name no row, so
    /// the messages are sent again in smaller parts, in order, until the bad message is alone.
    async fn send(
        &mut self,
        tuples: &Tuples,
        rows: &BatchRows,
        leave_out: LeaveOut<'_>,
    ) -> Result<u64, Failure> {
        let mut changed = 0;
        let mut search = RefusalSearch::new(0..tuples.count(), tuples.count());
        while let Some(part) = search.part() {
            let verdict = match self.execute(self.insert.statement("", tuples, part)).await {
                Ok(of_part) => {
                    changed += of_part;
                    search.note_stored();
                    continue;
                }
                Err(Verdict::Failed(failure)) => return Err(failure),
                Err(verdict) => verdict,
            };
            self.has_refused_rows = true;
            let Some(position) = search.note_failed().map(|number| tuples.position(number)) else {
                continue;
            };
            let can_leave_out = match &verdict {
                Verdict::Refused(_) | Verdict::Conflict(_) => true,
                Verdict::Waits(fault) => rows.can_leave_out(fault),
                Verdict::Failed(_) => false,
            };
            if !can_leave_out {
                return Err(Failure::Message(position, verdict.into_fault()));
            }
            leave_out(position, verdict);
        }
        Ok(changed)
    }

    /// Runs one insert, and returns a lower bound of the changed rows.
    async fn execute(&mut self, statement: Vec<u8>) -> Result<u64, Verdict> {
        let max_packet = self.connection.max_packet;
        if !fits_packet(&statement, max_packet) {
            return Err(Verdict::too_large(statement.len(), max_packet));
        }
        let client = &mut self.connection.client;
        let executed = client.query_drop(statement).await;
        executed.map_err(|error| self.classifier.verdict(&error))?;
        Ok(changed_rows(client.affected_rows(), &client.info()))
    }

    /// The rows of a query. A value that is no integer counts as NULL.
    pub(super) async fn integers(&mut self, sql: &str) -> Result<IntegerRows, Failure> {
        let rows = self.connection.query(sql).await;
        let rows = rows.map_err(|error| self.classifier.failure(&error))?;
        Ok(as_integers(rows))
    }

    /// Which of the messages at these positions the table has.
    pub(super) async fn look_up(
        &mut self,
        rows: &BatchRows,
        positions: &[usize],
    ) -> Result<Vec<StoredMessage>, Failure> {
        let mut queries = self.insert.lookup(rows, positions);
        while let Some(sql) = queries.next_query() {
            if !fits_packet(sql.as_bytes(), self.connection.max_packet) {
                queries.note_invalid_value();
                continue;
            }
            let found = self.connection.query(&sql).await;
            match found.map_err(|error| self.classifier.failure(&error)) {
                Ok(found) => queries.note_result(as_integers(found)),
                Err(Failure::Fault(Fault::Transient { .. })) => queries.note_invalid_value(),
                Err(failure) => return Err(failure),
            }
        }
        Ok(queries.finish())
    }

    pub(super) fn literals(&self, rows: &BatchRows) -> Literals {
        self.insert.literals(rows)
    }

    pub(super) async fn close(self) {
        self.connection.close().await;
    }
}

pub(super) fn set_lock_timeout(flavor: Flavor, waits_for_locks: bool) -> String {
    let seconds = match flavor {
        _ if waits_for_locks => LOCK_TIMEOUT.as_secs(),
        Flavor::Mariadb => 0,
        // The shortest timeout that MySQL has.
        Flavor::Mysql => 1,
    };
    format!("SET SESSION lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds}")
}

fn as_integers(rows: Vec<Vec<Option<String>>>) -> IntegerRows {
    let integers =
        |row: Vec<Option<String>>| row.into_iter().map(|text| text?.parse().ok()).collect();
    rows.into_iter().map(integers).collect()
}

/// A replaced row counts twice in `affected`. The server says how many there are in `info`, which
/// is like `Records: 3  Duplicates: 1  Warnings: 0`, and empty for a single row.
fn changed_rows(affected: u64, info: &str) -> u64 {
    match info.split(' ').flat_map(str::parse::<u64>).nth(1) {
        Some(replaced) => affected.saturating_sub(replaced),
        None => affected.div_ceil(2),
    }
}

//! The mysql sink: writes each message into a row of a table in MySQL or MariaDB
//! (docs/guides/databases.md#mysql-and-mariadb).
//!
//! A batch is one transaction of multi-row `INSERT … ON DUPLICATE KEY UPDATE` statements. `INSERT
//! IGNORE` and `LOAD DATA LOCAL` are no alternatives: both turn errors into changed values.

mod audit;
mod catalog;
mod connect;
mod connection_limits;
mod counter;
mod dialect;
mod error;
mod grants;
mod hazards;
mod insert;
mod ledger;
mod literal;
mod requirements;
mod schema;
mod server;
mod session;
mod settings;
mod shorthand;
mod time_zone;
mod tls;
mod types;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::TryFutureExt as _;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_kit::driver::Call;
use jetsink_sinks_table::locks::LockContention;
use jetsink_sinks_table::optimistic::{OptimisticInserts, WaitingBatches};
use jetsink_sinks_table::{
    BatchRows, Database, InsertLimit, IntegerRows, Literals, RowVersion, SessionSlot,
    StoredMessage, TableLayout, TakenSession, TestRow, qualified,
};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

use self::connect::Connection;
use self::error::{Failure, Verdict};
use self::requirements::Inspection;
use self::session::{Ending, Inserted, LeaveOut, Session};
pub use settings::MysqlSettings;

/// One connection, and the settings to open another one.
struct Mysql {
    settings: Arc<MysqlSettings>,
    slot: SessionSlot<Session>,
    locks: LockContention,
    insert_limit: InsertLimit,
    optimistic: OptimisticInserts,
    /// jetsink has just created the table.
    is_new: bool,
}

impl Mysql {
    /// Creates the table if jetsink knows its columns.
    async fn open(
        settings: MysqlSettings,
        connection: Connection,
    ) -> Result<Box<dyn Database>, SqlFailure> {
        let settings = Arc::new(settings);
        let session = Session::open(Inspection::new(&settings, connection), true).await?;
        let is_new = session.has_created_table;
        let shared = Arc::clone(&settings);
        let slot = SessionSlot::new(
            session,
            Box::new(move || Box::pin(Session::reconnect(Arc::clone(&shared)).err_into())),
        );
        Ok(Box::new(Self {
            settings,
            is_new,
            slot,
            locks: LockContention::default(),
            insert_limit: InsertLimit::default(),
            optimistic: OptimisticInserts::default(),
        }))
    }

    /// Begins a transaction in the idle session, or else in a new one.
    async fn begin(&self, may_wait_for_locks: bool) -> Result<TakenSession<'_, Session>, Failure> {
        let beginning = self.slot.run(
            |taken| {
                let waits_for_locks = may_wait_for_locks && !self.locks.are_contended();
                Box::pin(taken.session.begin(waits_for_locks))
            },
            |failure| {
                if matches!(failure, Failure::ConnectionLost) {
                    warn!("the connection to MySQL was lost; jetsink connects again");
                    return true;
                }
                matches!(
                    failure,
                    Failure::TableChanged | Failure::Fault(Fault::SinkDown { .. })
                )
            },
        );
        let (taken, begun) = beginning.await.map_err(Failure::Fault)?;
        begun.map(|()| taken)
    }

    /// Stores the messages of the call, or its first messages, and defers the others.
    async fn store_or_defer(&self, rows: &BatchRows, call: &Call<'_>) -> Result<Inserted, Failure> {
        let leave_out =
            |position, verdict: Verdict| call.report(position, Err(verdict.into_fault()));
        let earlier_results = call.result_count();
        let mut part = self.insert_limit.first_part(call.positions());
        loop {
            let (positions, may_wait) = (part.positions.clone(), part.may_wait_for_locks());
            match self
                .write(rows, positions, Ending::Commit, may_wait, &leave_out)
                .await
            {
                Ok(inserted) => {
                    self.insert_limit.note_stored(&part);
                    part.defer_others(call);
                    return Ok(inserted);
                }
                Err(Failure::TimedOut(fault)) => {
                    if !self.insert_limit.halve_after_timeout(&mut part) {
                        return Err(Failure::Message(part.positions.start, fault));
                    }
                    // The rollback has undone the rows that these messages may have conflicted with.
                    call.take_faults_after(earlier_results);
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// Inserts some messages in one transaction.
    async fn write(
        &self,
        rows: &BatchRows,
        positions: Range<usize>,
        ending: Ending,
        may_wait_for_locks: bool,
        leave_out: LeaveOut<'_>,
    ) -> Result<Inserted, Failure> {
        let mut taken = self.begin(may_wait_for_locks).await?;
        match taken.session.insert(rows, positions, leave_out).await {
            Ok(inserted) => {
                taken.session.end(ending).await?;
                taken.put_back();
                Ok(inserted)
            }
            // The next session reads the table again, so its error can name what is missing.
            Err(failure @ (Failure::ConnectionLost | Failure::Fault(Fault::SinkDown { .. }))) => {
                Err(failure)
            }
            Err(failure) => {
                let undone = taken.session.end(Ending::Rollback).await;
                taken.put_back_if(undone.is_ok());
                Err(failure)
            }
        }
    }

    async fn stored_messages(
        &self,
        rows: &BatchRows,
        positions: &[usize],
    ) -> Result<Vec<StoredMessage>, Failure> {
        let mut taken = self.begin(true).await?;
        let stored = taken.session.look_up(rows, positions).await?;
        taken.session.end(Ending::Rollback).await?;
        taken.put_back();
        Ok(stored)
    }

    /// Runs SQL in a transaction, and returns its rows. A value that is no integer counts as NULL.
    async fn integers(&self, sql: String, ending: Ending) -> Result<IntegerRows, Failure> {
        let mut taken = self.begin(true).await?;
        let rows = taken.session.integers(&sql).await?;
        taken.session.end(ending).await?;
        taken.put_back();
        Ok(rows)
    }
}

#[async_trait]
impl Database for Mysql {
    fn has_triggers(&self) -> bool {
        true
    }

    async fn store(
        &self,
        rows: &Arc<BatchRows>,
        call: &Call<'_>,
    ) -> Result<Vec<RowVersion>, Fault> {
        let is_unhindered = !self.locks.are_contended() && !self.insert_limit.is_set();
        if is_unhindered && self.optimistic.store(&self.slot, rows, call).await? {
            return Ok(Vec::new());
        }
        let began = Instant::now();
        let written = self.store_or_defer(rows, call).await;
        if let Err(Failure::Message(position, _)) = &written {
            call.aborted_by(*position);
        }
        let inserted = written
            .map_err(Failure::into_fault)
            .inspect_err(|fault| self.locks.note_failure(call, fault, began))?;
        Ok(inserted.conflicting_versions)
    }

    async fn look_up(
        &self,
        rows: &Arc<BatchRows>,
        positions: &[usize],
        call: &Call<'_>,
    ) -> Result<Vec<StoredMessage>, Fault> {
        let began = Instant::now();
        let stored = self.stored_messages(rows, positions).await;
        stored
            .map_err(Failure::into_fault)
            .inspect_err(|fault| self.locks.note_failure(call, fault, began))
    }

    fn waiting_batches(&self) -> Option<&WaitingBatches> {
        Some(&self.optimistic.waiting)
    }

    fn table(&self) -> String {
        qualified(&self.settings.table.table)
    }

    fn takes_large_batches(&self) -> bool {
        !self.insert_limit.is_set()
    }

    fn is_new(&self) -> bool {
        self.is_new
    }

    async fn test_row(&self, row: &Arc<BatchRows>) -> Option<TestRow> {
        let failed = Mutex::new(None);
        let leave_out = |_, verdict| *failed.lock() = Some(verdict);
        let written = self
            .write(row, 0..1, Ending::Rollback, true, &leave_out)
            .await;
        let written = match failed.into_inner() {
            Some(Verdict::Conflict(_)) => return Some(TestRow::Duplicate),
            Some(verdict) => Err(verdict.into_fault()),
            None => written.map_err(Failure::into_fault),
        };
        match written {
            Ok(inserted) => inserted.has_changed.then_some(TestRow::Accepted),
            Err(Fault::Refused(_)) => Some(TestRow::Refused),
            Err(fault) => fault.is_unclear().then_some(TestRow::Refused),
        }
    }

    async fn select_integers(&self, sql: String) -> Result<IntegerRows, Fault> {
        let rows = self.integers(sql, Ending::Rollback).await;
        rows.map_err(Failure::into_fault)
    }

    async fn change(&self, sql: String) -> Result<(), Fault> {
        let changed = self.integers(sql, Ending::Commit).await;
        changed.map(drop).map_err(Failure::into_fault)
    }

    async fn literals(&self, rows: &Arc<BatchRows>) -> Result<Literals, Fault> {
        let taken = self.slot.take().await?;
        let literals = taken.session.literals(rows);
        taken.put_back();
        Ok(literals)
    }

    async fn probe(&self) -> Result<(), Fault> {
        let no_rows = BatchRows::new(&TableLayout::new(&self.settings.table));
        let written = self
            .write(&no_rows, 0..0, Ending::Rollback, true, &|_, _| {})
            .await;
        written.map(drop).map_err(Failure::into_fault)
    }

    async fn close(&self) {
        if let Some(taken) = self.slot.take_idle().await {
            taken.session.close().await;
        }
    }
}

//! The postgres sink: writes each message into a row of a table
//! (docs/guides/databases.md#postgresql).
//!
//! `COPY` in text format stores a batch, and the server names the line of a row that it refuses. If
//! a row may be there already, the batch goes through a temporary table instead (`stage.rs`). A
//! batch with several bad rows is screened there (`screen.rs`), or else inserted in parts
//! (`parts.rs`). A distant server first gets the rows as arrays (`array_insert.rs`).

mod array_insert;
mod audit;
mod connect;
mod connection_limits;
mod copy_text;
mod dialect;
mod error;
mod ignored_variables;
mod inspection;
mod ledger;
mod options;
mod parts;
mod password;
mod payload;
mod query;
mod schema;
mod screen;
mod server;
mod session;
mod settings;
mod shorthand;
mod ssl_mode;
mod stage;
mod types;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::TryFutureExt as _;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_kit::driver::Call;
use jetsink_sinks_table::locks::LockContention;
use jetsink_sinks_table::optimistic::{OptimisticInserts, WaitingBatches};
use jetsink_sinks_table::{
    BatchRows, Database, InsertLimit, IntegerRows, Literals, RowVersion, SessionSlot,
    StoredMessage, TableLayout, TestRow, qualified,
};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use self::connect::Connection;
use self::error::Failure;
use self::session::{InsertMethod, Progress, Session};
pub use settings::PostgresSettings;

/// How often a write is repeated because another program behind the same pooler has used the name
/// of its prepared statement.
const MAX_NAME_COLLISIONS: usize = 1000;
const STAGE_LIFETIME: Duration = Duration::from_secs(3600);
const DROP_TIMEOUT: Duration = Duration::from_secs(5);

/// One connection, and the settings to open another one.
struct Postgres {
    settings: Arc<PostgresSettings>,
    slot: Arc<SessionSlot<Session>>,
    /// The task that drops the temporary table from time to time.
    _expiry: AbortOnDropHandle<()>,
    locks: LockContention,
    insert_limit: InsertLimit,
    optimistic: OptimisticInserts,
    /// jetsink has just created the table.
    is_new: bool,
}

impl Postgres {
    /// Creates the table if jetsink knows its columns.
    async fn open(
        settings: PostgresSettings,
        connection: Connection,
    ) -> Result<Box<dyn Database>, SqlFailure> {
        let settings = Arc::new(settings);
        let session = Session::open(&settings, connection, true).await?;
        let is_new = session.has_created_table;
        let shared = Arc::clone(&settings);
        let slot = SessionSlot::new(
            session,
            Box::new(move || Box::pin(Session::reconnect(Arc::clone(&shared)).err_into())),
        );
        let slot = Arc::new(slot);
        Ok(Box::new(Self {
            settings,
            is_new,
            _expiry: AbortOnDropHandle::new(tokio::spawn(expire_stage(Arc::clone(&slot)))),
            slot,
            locks: LockContention::default(),
            insert_limit: InsertLimit::default(),
            optimistic: OptimisticInserts::default(),
        }))
    }

    /// Runs statements that can be repeated, in one transaction. Returns their rows.
    async fn run(&self, sql: &str) -> Result<IntegerRows, Fault> {
        let is_stale = |failure: &_| matches!(failure, Failure::ConnectionLost);
        let running = self
            .slot
            .run(|taken| Box::pin(taken.session.run(sql)), is_stale);
        let (taken, rows) = running.await?;
        taken.put_back_if(rows.is_ok());
        rows.map_err(Failure::into_fault)
    }

    async fn stored_messages(
        &self,
        rows: &BatchRows,
        positions: &[usize],
    ) -> Result<Vec<StoredMessage>, Failure> {
        let lookup = self.slot.run(
            |taken| {
                taken.session.waits_for_locks = !self.locks.are_contended();
                Box::pin(taken.session.look_up(rows, positions))
            },
            |failure| matches!(failure, Failure::ConnectionLost | Failure::TableChanged),
        );
        let (taken, stored) = lookup.await.map_err(Failure::Fault)?;
        taken.put_back_if(!stored.as_ref().is_err_and(Failure::ends_session));
        stored
    }

    /// Stores the messages of the call, or its first messages, and defers the others.
    async fn store_or_defer(
        &self,
        rows: &BatchRows,
        call: &Call<'_>,
    ) -> Result<Vec<RowVersion>, Failure> {
        let method = if rows.may_be_stored() {
            InsertMethod::Staged
        } else {
            InsertMethod::Direct
        };
        let report = |position, fault| call.report(position, Err(fault));
        let mut progress = Progress::new(&report);
        let mut part = self.insert_limit.first_part(call.positions());
        let conflicting_versions = loop {
            let (positions, may_wait) = (part.positions.clone(), part.may_wait_for_locks());
            let written = self
                .write(rows, positions, method, may_wait, &mut progress)
                .await;
            match (written, progress.committed_until) {
                (Ok(conflicting_versions), _) => {
                    self.insert_limit.note_stored(&part);
                    break conflicting_versions;
                }
                // The next call meets the failure again, without the committed messages.
                (Err(_), Some(committed_until)) => {
                    part.positions.end = committed_until;
                    break Vec::new();
                }
                // The server has not named the row that lacks its partition.
                (Err(Failure::Fault(Fault::PlaceDown { .. })), None) if part.halve() => {}
                (Err(Failure::TimedOut(_)), None)
                    if self.insert_limit.halve_after_timeout(&mut part) => {}
                (
                    Err(failure @ (Failure::Fault(Fault::PlaceDown { .. }) | Failure::TimedOut(_))),
                    None,
                ) => {
                    call.aborted_by(part.positions.start);
                    return Err(failure);
                }
                (Err(failure), None) => return Err(failure),
            }
        };
        part.defer_others(call);
        Ok(conflicting_versions)
    }

    /// Stores some messages. It reconnects or changes the insert method if a failure calls for
    /// that, unless a part is committed already.
    async fn write(
        &self,
        rows: &BatchRows,
        positions: Range<usize>,
        mut method: InsertMethod,
        may_wait_for_locks: bool,
        progress: &mut Progress<'_>,
    ) -> Result<Vec<RowVersion>, Failure> {
        let mut taken = self.slot.take().await.map_err(Failure::Fault)?;
        let mut name_collisions = 0;
        let (written, is_usable) = loop {
            let session = &mut taken.session;
            session.waits_for_locks = may_wait_for_locks && !self.locks.are_contended();
            let written = session
                .write(rows, positions.clone(), method, progress)
                .await;
            let is_usable =
                session.is_usable() && !written.as_ref().is_err_and(Failure::ends_session);
            match written {
                written if progress.committed_until.is_some() => break (written, is_usable),
                // An idle connection may be dead. The next one works, or there is none.
                Err(Failure::ConnectionLost) if !taken.is_new => {
                    warn!("the connection to PostgreSQL was lost; jetsink connects again");
                }
                Err(Failure::TableChanged) if !taken.is_new => {}
                Err(Failure::UnsuitableMethod) if method == InsertMethod::Direct => {
                    method = InsertMethod::Staged
                }
                Err(Failure::RetryWith(next)) => method = next,
                Err(Failure::NameTaken) if name_collisions < MAX_NAME_COLLISIONS => {
                    name_collisions += 1
                }
                written => break (written, is_usable),
            }
            let retaken = self.slot.retake(taken, is_usable).await;
            taken = retaken.map_err(Failure::Fault)?;
        };
        taken.put_back_if(is_usable);
        written
    }
}

/// Drops the temporary table from time to time, also while no messages arrive. Autovacuum cannot
/// freeze such a table, so an old one would bring the database near a wraparound of transaction
/// ids.
async fn expire_stage(slot: Arc<SessionSlot<Session>>) {
    loop {
        sleep(STAGE_LIFETIME).await;
        if let Some(mut taken) = slot.take_idle().await {
            let session = &mut taken.session;
            let has_no_stage = !session.has_staged
                || matches!(
                    timeout(DROP_TIMEOUT, session.drop_stage()).await,
                    Ok(Ok(()))
                );
            taken.put_back_if(has_no_stage);
        }
    }
}

#[async_trait]
impl Database for Postgres {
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
        if let Err(Failure::Row(row, _)) = &written {
            call.aborted_by(rows.message_of(*row));
        }
        written
            .map_err(Failure::into_fault)
            .inspect_err(|fault| self.locks.note_failure(call, fault, began))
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
        let is_left_out = AtomicBool::new(false);
        let report = |_, _| is_left_out.store(true, Ordering::Relaxed);
        let mut progress = Progress::new(&report);
        match self
            .write(row, 0..1, InsertMethod::Rehearsal, true, &mut progress)
            .await
        {
            Ok(_) if is_left_out.load(Ordering::Relaxed) => Some(TestRow::Refused),
            Ok(_) => Some(TestRow::Accepted),
            Err(Failure::Duplicate) => Some(TestRow::Duplicate),
            Err(failure) => {
                let fault = failure.into_fault();
                let is_refused = fault.is_unclear() || matches!(fault, Fault::Refused(_));
                is_refused.then_some(TestRow::Refused)
            }
        }
    }

    async fn select_positions(&self, sql: String) -> Result<IntegerRows, Fault> {
        let taken = self.slot.take().await?;
        let rows = taken.session.select(&sql).await;
        taken.put_back_if(rows.is_ok());
        rows.map_err(Failure::into_fault)
    }

    async fn select_integers(&self, sql: String) -> Result<IntegerRows, Fault> {
        self.run(&sql).await
    }

    async fn change(&self, sql: String) -> Result<(), Fault> {
        self.run(&sql).await.map(drop)
    }

    async fn literals(&self, rows: &Arc<BatchRows>) -> Result<Literals, Fault> {
        let taken = self.slot.take().await?;
        let literals = taken.session.literals(rows);
        taken.put_back();
        Ok(literals)
    }

    async fn probe(&self) -> Result<(), Fault> {
        let no_rows = BatchRows::new(&TableLayout::new(&self.settings.table));
        let mut progress = Progress::new(&|_, _| {});
        let written = self
            .write(&no_rows, 0..0, InsertMethod::Direct, true, &mut progress)
            .await;
        written.map(drop).map_err(Failure::into_fault)
    }

    async fn close(&self) {
        drop(self.slot.take_idle().await)
    }
}

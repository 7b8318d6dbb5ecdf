//! The trait that a database implements to support a ledger.
//!
//! The *ledger* is a table in which jetsink records the applied messages, in the same transaction
//! as their statements. Those statements come from the setting `sql`, or are generated for the
//! application's table.

use std::time::Duration;

use async_trait::async_trait;
use jetsink_diagnostics::Finding;
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::sql::failure::SqlFailure;

use super::parameters::Parameter;
use super::statements::{Statement, StatementRole};
use crate::{ColumnValue, Dialect, TableLayout, TableSchema};

/// The timeout for the ledger's lock, which all daemons and partitions of a pipeline take in turn.
pub const LEDGER_LOCK_TIMEOUT: Duration = Duration::from_secs(15);

/// The result of a query. `None` is NULL.
pub type TextRows = Vec<Vec<Option<String>>>;

/// Says whether a connection only inspects the database, or also writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionPurpose {
    Check,
    Write,
}

/// A table as the catalog has it.
#[derive(Default)]
pub struct TableDescription {
    /// `None` if the table does not exist. Its defaults are SQL expressions.
    pub table: Option<TableSchema>,
    pub warnings: Vec<Finding>,
    pub hazard: Option<Hazard>,
    /// Row-level security applies to jetsink's user.
    pub has_row_security: bool,
    /// The `GRANT` that the database user needs in order to create the table, if it is known to be
    /// missing.
    pub grant_to_create: Option<String>,
    /// The user has no privilege for this name, so MySQL does not say whether the table exists.
    pub is_hidden: bool,
}

/// One statement with the values of one message.
pub struct Execution<'a> {
    /// The index of the statement among the prepared statements.
    pub number: usize,
    pub statement: &'a Statement,
    /// The value of each placeholder.
    pub arguments: Vec<(&'a Parameter, &'a ColumnValue<'a>)>,
    /// The statement may wait for a lock. In a transaction, all such statements come first.
    pub may_wait: bool,
    /// The message has no retry left, so an update and an insert that both change nothing count as
    /// success.
    pub(super) is_last_try: bool,
}

/// The kind of constraint or race behind a failure. It decides whether the message is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// Another row has the same value in a unique index.
    Conflict,
    /// A `CHECK` constraint refuses the row.
    Check,
    /// `ON DELETE RESTRICT` or `ON UPDATE RESTRICT`, if the database has a separate error for it.
    Restrict,
    /// The generated statements for a table with `key` have not changed the row.
    Unchanged,
    /// With `follow_source`: the message does not fit the table until the table is migrated.
    AwaitsMigration,
    /// With `follow_source`: an update omits a long value, and the table lacks its row.
    MissingRow,
    /// An absent field would erase a value, and the setting `existing_row` does not permit that.
    Erasure,
    Other,
}

/// The first failure among the statements that run under one savepoint.
#[derive(Debug)]
pub struct SavepointFailure {
    /// The index of the execution that has failed.
    pub execution: usize,
    pub fault: Fault,
    pub cause: FailureCause,
    /// The connection has rolled back to the savepoint, and the rest of the transaction is intact.
    pub is_undone: bool,
}

impl SavepointFailure {
    pub const fn new(execution: usize, fault: Fault) -> Self {
        Self {
            execution,
            fault,
            cause: FailureCause::Other,
            is_undone: false,
        }
    }
}

impl Statement {
    /// Returns the failure for an execution, with this index, that has found no row. `None` unless
    /// the statement always needs a row.
    pub fn failure_without_row(&self, execution: usize) -> Option<SavepointFailure> {
        let (fault, cause) = self.without_row.clone()?;
        Some(SavepointFailure {
            cause,
            ..SavepointFailure::new(execution, fault)
        })
    }
}

impl Execution<'_> {
    /// Fails if the statement has found no row although its role requires one. `rows` is the row
    /// count of this execution, which has this `index`, and `previous_rows` is the count of the
    /// preceding execution.
    pub fn check_rows(
        &self,
        index: usize,
        rows: u64,
        previous_rows: u64,
    ) -> Result<(), SavepointFailure> {
        let unchanged = |fault| SavepointFailure {
            cause: FailureCause::Unchanged,
            ..SavepointFailure::new(index, fault)
        };
        if rows == 0
            && let Some(failure) = self.statement.failure_without_row(index)
        {
            return Err(failure);
        }
        match self.statement.role {
            StatementRole::InsertAfterUpdate
                if rows == 0 && previous_rows == 0 && !self.is_last_try =>
            {
                Err(unchanged(Fault::throttled(
                    "another session has inserted the row",
                )))
            }
            StatementRole::SecurityTest if rows == 0 => {
                Err(unchanged(Fault::Refused(Refusal::by_sink(
                    "row-level security lets the user read the row, but not change it; add a policy",
                ))))
            }
            StatementRole::Plain
            | StatementRole::ErasureTest
            | StatementRole::InsertAfterUpdate
            | StatementRole::SecurityTest
            | StatementRole::LockWithoutWait => Ok(()),
        }
    }
}

/// One connection. Dropping it rolls its transaction back. Only [`run`](Self::run) and
/// [`commit`](Self::commit) may return a fault that blames a message.
#[async_trait]
pub trait LedgerConnection: Send + Sync + 'static {
    fn dialect(&self) -> Dialect<'static>;

    /// Returns whether a statement that may not wait fails at once at a lock.
    fn has_short_lock_timeout(&self) -> bool {
        true
    }

    /// Runs one of jetsink's own statements, which contains no value from a message.
    async fn query(&mut self, sql: &str) -> Result<TextRows, Fault>;

    /// Begins a transaction that changes no rows.
    async fn begin(&mut self) -> Result<(), Fault>;

    /// Begins a transaction, and locks and returns the rows of a query. Later queries see all that
    /// the previous holder of that lock has committed. `waits_for_locks` applies to other locks.
    /// With the setting `replica`, the transaction runs without triggers and foreign keys, as far
    /// as the database can turn them off.
    async fn begin_locked(
        &mut self,
        select: &str,
        waits_for_locks: bool,
    ) -> Result<TextRows, Fault>;

    /// Reads a table into which jetsink writes the columns of `layout`. Fails if that is unsafe.
    async fn describe(
        &mut self,
        name: &str,
        layout: &TableLayout,
    ) -> Result<TableDescription, SqlFailure>;

    /// Returns the `GRANT` that the user needs in order to see the triggers of a table, if any.
    async fn missing_trigger_grant(&mut self, _name: &str) -> Option<String> {
        None
    }

    /// Returns a text that changes whenever a column of the table, or its row-level security,
    /// changes.
    async fn table_version(&mut self, name: &str) -> Result<String, SqlFailure>;

    /// Prepares statements for this transaction. Returns the type names of each statement's
    /// placeholders, or nothing if the database infers none.
    async fn prepare(&mut self, statements: &[Statement]) -> Result<Vec<Vec<String>>, Fault>;

    /// Returns notes about the parameters of the prepared statements whose types can round or
    /// truncate a result.
    fn parameter_findings(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Finds the mistakes and missing privileges that [`prepare`](Self::prepare) has not found in
    /// these statements, without running them.
    async fn verify(&mut self, _prepared: &[Statement]) -> Result<(), Fault> {
        Ok(())
    }

    /// Runs the statements in order, under one savepoint, and stops at the first failure.
    async fn run(&mut self, batch: &[Execution<'_>]) -> Result<(), SavepointFailure>;

    async fn commit(&mut self) -> Result<(), Fault>;

    /// Rolls the transaction back. Also succeeds if the transaction has ended already.
    async fn roll_back(&mut self) -> Result<(), Fault>;

    async fn close(self: Box<Self>);
}

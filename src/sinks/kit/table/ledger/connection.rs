//! What a database implements to support a ledger.

use std::time::Duration;

use super::parameters::Parameter;
use super::parse::Grammar;
use super::statements::{Statement, StatementRole};
use crate::diagnostics::Finding;
use crate::disposition::{Fault, Refusal};
use crate::sinks::kit::table::{
    ColumnValue, Database, Dialect, SqlSettings, TableLayout, TableSchema,
};

/// How long a transaction waits for the ledger, at which all daemons and partitions take turns.
pub(in crate::sinks) const LEDGER_LOCK_TIMEOUT: Duration = Duration::from_secs(15);

/// The result of a query. `None` is NULL.
pub(in crate::sinks) type TextRows = Vec<Vec<Option<String>>>;

/// The settings of a database that supports a ledger.
pub(in crate::sinks) trait LedgerConnector: SqlSettings {
    const GRAMMAR: Grammar;

    /// No part of a transaction begins after this time, since the application waits for its locks.
    const MAX_TRANSACTION_DURATION: Duration = Duration::from_millis(500);

    /// The same database without a ledger, which knows its name and its SQL for times.
    type Plain: Database;
    type Connection: LedgerConnection;

    fn connect(
        &self,
        access: ConnectionPurpose,
    ) -> impl Future<Output = Result<Self::Connection, Fault>> + Send;
}

/// What a connection is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum ConnectionPurpose {
    Check,
    Write,
}

/// A table as the catalog has it.
#[derive(Default)]
pub(in crate::sinks) struct TableDescription {
    /// `None` if the table does not exist. Its defaults are SQL expressions.
    pub(in crate::sinks) table: Option<TableSchema>,
    pub(in crate::sinks) warnings: Vec<Finding>,
    /// Row-level security applies to jetsink's user.
    pub(in crate::sinks) has_row_security: bool,
    /// The statement that the user needs before it may create the table, if that is known.
    pub(in crate::sinks) grant_to_create: Option<String>,
}

/// One statement with the values of one message.
pub(in crate::sinks) struct Execution<'a> {
    /// The index of the statement among the prepared statements.
    pub(in crate::sinks) number: usize,
    pub(in crate::sinks) statement: &'a Statement,
    /// The value of each placeholder.
    pub(in crate::sinks) arguments: Vec<(&'a Parameter, &'a ColumnValue<'a>)>,
    /// The execution may wait for a lock. No execution that may wait follows one that may not.
    pub(in crate::sinks) may_wait: bool,
    /// The message is not repeated, so a mirror accepts that it has changed nothing.
    pub(super) is_last_try: bool,
}

/// What the ledger must know about a failure besides its fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum FailureCause {
    /// Another row has the same value in a unique index.
    Conflict,
    /// A `CHECK` constraint refuses the row.
    Check,
    /// `ON DELETE RESTRICT` or `ON UPDATE RESTRICT`, if the database has a separate error for it.
    Restrict,
    /// The statements of a mirror have not changed the row.
    Unchanged,
    Other,
}

/// The first failure in a part of a transaction.
#[derive(Debug)]
pub(in crate::sinks) struct SavepointFailure {
    /// The index of the execution that has failed.
    pub(in crate::sinks) execution: usize,
    pub(in crate::sinks) fault: Fault,
    pub(in crate::sinks) cause: FailureCause,
    /// The part is undone, and the rest of the transaction is intact.
    pub(in crate::sinks) is_undone: bool,
}

impl SavepointFailure {
    pub(in crate::sinks) const fn new(execution: usize, fault: Fault) -> Self {
        Self {
            execution,
            fault,
            cause: FailureCause::Other,
            is_undone: false,
        }
    }

    /// The failure of a statement with `must_match`.
    pub(in crate::sinks) fn no_match(execution: usize) -> Self {
        let detail = "no row matches, and must_match is set".to_owned();
        Self::new(execution, Fault::MissingReference { detail })
    }
}

impl Execution<'_> {
    /// Checks how many rows the execution with this index has found, and the one before it.
    pub(in crate::sinks) fn check_rows(
        &self,
        index: usize,
        rows: u64,
        previous_rows: u64,
    ) -> Result<(), SavepointFailure> {
        let unchanged = |fault| SavepointFailure {
            cause: FailureCause::Unchanged,
            ..SavepointFailure::new(index, fault)
        };
        match self.statement.role {
            StatementRole::MustMatch if rows == 0 => Err(SavepointFailure::no_match(index)),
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
            | StatementRole::MustMatch
            | StatementRole::InsertAfterUpdate
            | StatementRole::SecurityTest
            | StatementRole::LockWithoutWait => Ok(()),
        }
    }
}

/// One connection. Dropping it rolls its transaction back. Only [`run`](Self::run) and
/// [`commit`](Self::commit) may return a fault that blames a message.
pub(in crate::sinks) trait LedgerConnection: Send + Sync + 'static {
    fn dialect(&self) -> Dialect<'static>;

    /// Whether a statement that may not wait fails at once at a lock.
    fn has_short_lock_timeout(&self) -> bool {
        true
    }

    /// Runs one statement of jetsink, which has no value of a message.
    fn query(&mut self, sql: &str) -> impl Future<Output = Result<TextRows, Fault>> + Send;

    /// Begins a transaction that changes no rows.
    fn begin(&mut self) -> impl Future<Output = Result<(), Fault>> + Send;

    /// Begins a transaction, and locks and returns the rows of a query. Later queries see all that
    /// the previous holder of that lock has committed. `waits_for_locks` applies to other locks.
    fn begin_locked(
        &mut self,
        select: &str,
        waits_for_locks: bool,
    ) -> impl Future<Output = Result<TextRows, Fault>> + Send;

    /// Reads a table into which jetsink writes the columns of `layout`. Fails if that is unsafe.
    fn describe(
        &mut self,
        name: &str,
        layout: &TableLayout,
    ) -> impl Future<Output = Result<TableDescription, Fault>> + Send;

    /// The query for the names of the tables whose rows a delete in this table deletes or changes.
    fn select_cascades(name: &str) -> String;

    /// The query for each such foreign key: the bare name of its table, and the statement that
    /// removes its action, if the database has one.
    fn select_cascade_removals(name: &str) -> String {
        Self::select_cascades(name)
    }

    /// A text that changes whenever a column of the table, or its row-level security, changes.
    fn table_version(&mut self, name: &str) -> impl Future<Output = Result<String, Fault>> + Send;

    /// Prepares statements for this transaction. Returns the type names of each statement's
    /// placeholders, or nothing if the database infers none.
    fn prepare(
        &mut self,
        statements: &[Statement],
    ) -> impl Future<Output = Result<Vec<Vec<String>>, Fault>> + Send;

    /// Finds the mistakes and missing privileges that [`prepare`](Self::prepare) has not found in
    /// these statements, without running them.
    fn verify(
        &mut self,
        _prepared: &[Statement],
    ) -> impl Future<Output = Result<(), Fault>> + Send {
        std::future::ready(Ok(()))
    }

    /// Runs a part of the transaction in order, under a savepoint.
    fn run(
        &mut self,
        batch: &[Execution<'_>],
    ) -> impl Future<Output = Result<(), SavepointFailure>> + Send;

    fn commit(&mut self) -> impl Future<Output = Result<(), Fault>> + Send;

    /// Also succeeds if the transaction has ended already.
    fn roll_back(&mut self) -> impl Future<Output = Result<(), Fault>> + Send;

    fn close(self) -> impl Future<Output = ()> + Send;
}

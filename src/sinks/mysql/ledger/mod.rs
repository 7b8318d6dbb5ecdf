//! The connection for the setting `ledger`.

mod request;

use async_trait::async_trait;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_table::ledger::{
    Execution, FailureCause, LEDGER_LOCK_TIMEOUT, LedgerConnection, SavepointFailure, Statement,
    TableDescription, TextRows,
};
use jetsink_sinks_table::{Dialect, TableLayout, qualified, unfit_table};
use mysql_async::Error;

use self::request::{NumericPlaceholders, Request};
use super::connect::Connection;
use super::dialect::Flavor;
use super::error::{Classifier, Failure, NO_SUCH_TABLE, Verdict, code_of, is_denied};
use super::schema::{Schema, definition};
use super::session::{STATEMENT_BYTES, set_lock_timeout};
use super::{MysqlSettings, grants, time_zone};

pub(super) struct MysqlLedger {
    connection: Connection,
    time_zone: Option<String>,
    /// A statement calls a procedure, whose `COMMIT` or DDL would silently end an ordinary
    /// transaction. In an XA transaction they fail. Galera has no XA, so others do without.
    needs_xa: bool,
    /// The id of the open XA transaction, in SQL.
    xid: Option<String>,
    numeric: NumericPlaceholders,
    /// How many parts have begun. Each has its own savepoint, so no rollback undoes an earlier part.
    parts: u64,
    /// Whether the first message of the open transaction waits for locks.
    waits_for_locks: bool,
    is_replica: bool,
}

impl MysqlLedger {
    pub(super) async fn connect(settings: &MysqlSettings) -> Result<Self, SqlFailure> {
        Ok(Self {
            connection: Connection::open(settings).await?,
            time_zone: settings.time_zone.clone(),
            needs_xa: false,
            xid: None,
            numeric: NumericPlaceholders::default(),
            parts: 0,
            waits_for_locks: true,
            is_replica: settings.table.is_replica(),
        })
    }

    /// Returns the first failure, which can also be a wrong number of rows.
    async fn execute(
        &mut self,
        savepoint: &str,
        part: &[Execution<'_>],
    ) -> Result<(), SavepointFailure> {
        let mut row_counts = Vec::new();
        let sent = self.send_all(savepoint, part, &mut row_counts).await;
        let mut previous_rows = 0;
        for (index, (execution, rows)) in part.iter().zip(row_counts).enumerate() {
            execution.check_rows(index, rows, previous_rows)?;
            previous_rows = rows;
        }
        sent
    }

    /// Sends the executions in requests of a limited size.
    async fn send_all(
        &mut self,
        savepoint: &str,
        part: &[Execution<'_>],
        row_counts: &mut Vec<u64>,
    ) -> Result<(), SavepointFailure> {
        let max_packet = self.connection.max_packet;
        let mut request = Request::before(0, &format!("SAVEPOINT {savepoint}"));
        // A rollback does not restore the timeout, so each part sets it.
        let mut timeout_allows_wait = None;
        for (index, execution) in part.iter().enumerate() {
            let may_wait = execution.may_wait && self.waits_for_locks;
            let set_timeout =
                (timeout_allows_wait.replace(may_wait) != Some(may_wait)).then(|| {
                    Ok(Request::before(
                        index,
                        &set_lock_timeout(self.connection.flavor, may_wait),
                    ))
                });
            let execute = Request::execute(index, execution, &mut self.numeric, max_packet);
            for next in set_timeout.into_iter().chain([execute]) {
                if !next.as_ref().is_ok_and(|next| {
                    request.len() + next.len() < STATEMENT_BYTES.min(max_packet - 1)
                }) {
                    self.send(std::mem::take(&mut request), part, row_counts)
                        .await?;
                }
                request.append(next.map_err(|fault| SavepointFailure::new(index, fault))?);
            }
        }
        self.send(request, part, row_counts).await
    }

    async fn send(
        &mut self,
        request: Request,
        part: &[Execution<'_>],
        row_counts: &mut Vec<u64>,
    ) -> Result<(), SavepointFailure> {
        let Err((index, error)) = request.send(&mut self.connection.client, row_counts).await
        else {
            return Ok(());
        };
        let arguments = part
            .get(index)
            .into_iter()
            .flat_map(|execution| &execution.arguments);
        let columns = arguments.map(|(parameter, _)| parameter.column.name.clone());
        let verdict = Classifier::verdict_of_statement(columns.collect(), &error);
        let cause = match (&verdict, code_of(&error)) {
            (Verdict::Conflict(_), _) => FailureCause::Conflict,
            // The numbers of MySQL and of MariaDB.
            (_, Some(3819 | 4025)) => FailureCause::Check,
            _ => FailureCause::Other,
        };
        Err(SavepointFailure {
            cause,
            ..SavepointFailure::new(index, verdict.into_fault())
        })
    }

    async fn end(&mut self, command: &str, xa_suffix: &str) -> Result<(), Fault> {
        let sql = match self.xid.take() {
            Some(xid) => format!("XA END {xid}; XA {command} {xid}{xa_suffix}"),
            None => format!("{command} AND NO CHAIN NO RELEASE"),
        };
        // A pooler can pass the session on to another client.
        let checks = if self.is_replica {
            ", foreign_key_checks = 1"
        } else {
            ""
        };
        self.query(&format!(
            "{sql}; SET SESSION wait_timeout = DEFAULT{checks}"
        ))
        .await
        .map(drop)
    }
}

#[async_trait]
impl LedgerConnection for MysqlLedger {
    fn dialect(&self) -> Dialect<'static> {
        self.connection.flavor.dialect()
    }

    fn has_short_lock_timeout(&self) -> bool {
        self.connection.flavor == Flavor::Mariadb
    }

    async fn query(&mut self, sql: &str) -> Result<TextRows, Fault> {
        self.connection
            .query(sql)
            .await
            .map_err(|error| own_fault(&error))
    }

    async fn begin(&mut self) -> Result<(), Fault> {
        let sql = format!(
            "{}; START TRANSACTION",
            set_lock_timeout(self.connection.flavor, true)
        );
        self.query(&sql).await.map(drop)
    }

    async fn begin_locked(
        &mut self,
        select: &str,
        waits_for_locks: bool,
    ) -> Result<TextRows, Fault> {
        self.waits_for_locks = waits_for_locks;
        self.xid = self
            .needs_xa
            .then(|| format!("'jetsink-{:016x}'", getrandom::u64().unwrap_or_default()));
        let start = self.xid.as_ref().map_or_else(
            || "START TRANSACTION".to_owned(),
            |xid| format!("XA START {xid}"),
        );
        let checks = if self.is_replica {
            ", foreign_key_checks = 0"
        } else {
            ""
        };
        // `wait_timeout` frees the ledger if this process freezes. A locking read takes no
        // snapshot, so the transaction gets its snapshot after the lock.
        let sql = format!(
            "{}, wait_timeout = 60{checks}; SET SESSION innodb_lock_wait_timeout = {}; {start}; {select} FOR UPDATE; {}",
            set_lock_timeout(self.connection.flavor, true),
            LEDGER_LOCK_TIMEOUT.as_secs(),
            set_lock_timeout(self.connection.flavor, waits_for_locks)
        );
        self.query(&sql).await
    }

    async fn describe(
        &mut self,
        name: &str,
        layout: &TableLayout,
    ) -> Result<TableDescription, SqlFailure> {
        let mut description = TableDescription {
            warnings: Vec::from_iter(self.connection.durability_warning()),
            ..TableDescription::default()
        };
        let schema = Schema::read(&mut self.connection, &qualified(name)).await;
        if schema.as_ref().is_err_and(is_denied) {
            description.is_hidden = true;
            return Ok(description);
        }
        let Some(schema) = schema.map_err(|error| own_fault(&error))? else {
            return Ok(description);
        };
        if let Some(engine) = schema.engine().filter(|engine| *engine != "InnoDB") {
            let problem = format!(
                "table {name} has the engine {engine}, and jetsink needs the transactions of InnoDB"
            );
            return Err(unfit_table(name, Some(&schema.table), problem));
        }
        if let Some(conflict) =
            time_zone::conflict(self.time_zone.as_deref(), name, &schema, layout)
        {
            return Err(unfit_table(name, Some(&schema.table), conflict.description));
        }
        description.table = Some(schema.table);
        Ok(description)
    }

    async fn missing_trigger_grant(&mut self, name: &str) -> Option<String> {
        grants::missing_trigger_grant(&mut self.connection, name).await
    }

    async fn table_version(&mut self, name: &str) -> Result<String, SqlFailure> {
        match self
            .connection
            .query(&format!("SHOW CREATE TABLE {}", qualified(name)))
            .await
        {
            Ok(rows) => Ok(definition(&rows)),
            Err(error) if code_of(&error) == Some(NO_SUCH_TABLE) => Ok(String::new()),
            Err(error) => Err(own_fault(&error).into()),
        }
    }

    async fn prepare(&mut self, statements: &[Statement]) -> Result<Vec<Vec<String>>, Fault> {
        self.needs_xa |= statements.iter().any(|statement| statement.is_call);
        if let Err((index, error)) = Request::prepare(statements)
            .send(&mut self.connection.client, &mut Vec::new())
            .await
        {
            return Err(match (lasting_cause(&error), statements.get(index)) {
                (Ok(cause), Some(statement)) => statement.unusable(&cause),
                _ => own_fault(&error),
            });
        }
        Ok(Vec::new())
    }

    async fn run(&mut self, part: &[Execution<'_>]) -> Result<(), SavepointFailure> {
        self.parts += 1;
        let savepoint = format!("jetsink_{}", self.parts);
        let Err(mut failure) = self.execute(&savepoint, part).await else {
            return Ok(());
        };
        // A deadlock has ended the whole transaction, and this then fails.
        failure.is_undone = self
            .query(&format!("ROLLBACK TO SAVEPOINT {savepoint}"))
            .await
            .is_ok();
        Err(failure)
    }

    async fn commit(&mut self) -> Result<(), Fault> {
        self.end("COMMIT", " ONE PHASE").await
    }

    async fn roll_back(&mut self) -> Result<(), Fault> {
        self.end("ROLLBACK", "").await
    }

    async fn close(self: Box<Self>) {
        self.connection.close().await
    }
}

/// The server's text for an error that will not go away by itself, or else the fault. The statement
/// had no value of a message, so the text can be shown.
fn lasting_cause(error: &Error) -> Result<String, Fault> {
    match (Classifier::default().failure(error), error) {
        (Failure::Fault(fault), Error::Server(error)) if !fault.is_throttling() => {
            Ok(format!("{} (error {})", error.message, error.code))
        }
        (failure, _) => Err(failure.into_fault()),
    }
}

/// The fault for an error of jetsink's own SQL.
fn own_fault(error: &Error) -> Fault {
    match lasting_cause(error) {
        Ok(cause) => Fault::sink_down(format!("the server refuses: {cause}")),
        Err(fault) => fault,
    }
}

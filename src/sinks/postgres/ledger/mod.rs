//! The connection for the setting `ledger`. Statements are prepared within each transaction, so
//! they work behind a pooler, and the executions of a part are pipelined.

mod declared_types;
mod parameter;
pub(super) mod replica;

use std::collections::BTreeMap;

use async_trait::async_trait;
use futures_util::FutureExt as _;
use jetsink_diagnostics::Finding;
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_table::ledger::{
    Execution, FailureCause, LEDGER_LOCK_TIMEOUT, LedgerConnection, SavepointFailure, Statement,
    TableDescription, TextRows,
};
use jetsink_sinks_table::{ColumnValue, Dialect, TableLayout, qualified, unfit_table};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error};
use tokio_util::task::AbortOnDropHandle;

use self::declared_types::ChosenTypes;
use self::parameter::TextParameter;
use super::connect::connect;
use super::copy_text::text_literal;
use super::dialect::DIALECT;
use super::error::{fault_of_statement, with_long_text};
use super::query::{query, rows};
use super::schema::{Schema, version_query};
use super::session::{SET_UP, set_lock_timeout};
use super::{MAX_NAME_COLLISIONS, PostgresSettings};

/// A stricter isolation would hide the entries that the previous holder of the lock has added.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";

pub(super) struct PostgresLedger {
    client: Client,
    _connection: AbortOnDropHandle<()>,
    /// The statements of the open transaction. Dropping one closes it at the server.
    prepared: Vec<tokio_postgres::Statement>,
    /// The types for each of the user's statements, by its name. Choosing them in each transaction
    /// would fill the server's log with errors.
    chosen_types: BTreeMap<String, ChosenTypes>,
    is_replica: bool,
}

impl PostgresLedger {
    pub(super) async fn connect(settings: &PostgresSettings) -> Result<Self, SqlFailure> {
        let (client, connection) = connect(settings).await?;
        Ok(Self {
            client,
            _connection: connection,
            prepared: Vec::new(),
            chosen_types: BTreeMap::new(),
            is_replica: settings.table.is_replica(),
        })
    }

    /// Behind a pooler, another program can have left a statement with the name that the client
    /// chooses. Each try has a new name.
    async fn prepare_one(
        &self,
        sql: &str,
        types: &[Type],
    ) -> Result<tokio_postgres::Statement, Error> {
        for _ in 0..MAX_NAME_COLLISIONS {
            match self.client.prepare_typed(sql, types).await {
                Err(error) if error.code() == Some(&SqlState::DUPLICATE_PSTATEMENT) => {
                    self.client
                        .batch_execute("ROLLBACK TO jetsink_begin")
                        .await?;
                }
                prepared => return prepared,
            }
        }
        self.client.prepare_typed(sql, types).await
    }

    /// Plans a statement, which checks privileges and conflict targets. Returns the `GRANT`
    /// statements for the sequences of the plan, whose privileges only an execution would check.
    async fn explain(
        &self,
        statement: &Statement,
        prepared: &tokio_postgres::Statement,
    ) -> Result<Vec<String>, Error> {
        let null = TextParameter(&ColumnValue::Null);
        let nulls: Vec<_> = prepared
            .params()
            .iter()
            .map(|data_type| (&null as _, data_type.clone()))
            .collect();
        let plan = self
            .client
            .query_typed(&format!("EXPLAIN (VERBOSE) {}", statement.text), &nulls)
            .await?;
        let plan: String = plan
            .iter()
            .filter_map(|line| line.try_get::<_, &str>(0).ok())
            .collect();
        let mut grants = Vec::new();
        for call in plan.split("nextval('").skip(1) {
            // The sequence of an identity column has no cast, and needs no privilege.
            let Some((sequence, _)) = call
                .split_once('\'')
                .filter(|(_, rest)| rest.starts_with("::regclass"))
            else {
                continue;
            };
            let sql = format!(
                "SELECT format('GRANT USAGE ON SEQUENCE %s TO %I;', name, current_user) \
                 FROM to_regclass({}) name WHERE NOT has_sequence_privilege(name, 'USAGE, UPDATE')",
                text_literal(sequence)
            );
            grants.extend(rows::<1>(&self.client, &sql).await?.into_iter().flatten());
        }
        Ok(grants)
    }

    /// Notes the written columns whose sequence would later give the application the same numbers.
    async fn bypassed_sequences(
        &self,
        name: &str,
        layout: &TableLayout,
    ) -> Result<Vec<Finding>, Error> {
        let sql = format!(
            "SELECT attname, seqrelid::regclass {} AND seqstart = 1",
            from_sequences(name)
        );
        let mut sequences = rows::<2>(&self.client, &sql).await?;
        sequences.retain(|[column, _]| layout.names().any(|written| written == column));
        let note = |[column, sequence]: [String; 2]| {
            Finding::optional_sql(
                format!(
                    "the messages supply column {column} of table {name}, which does not advance its sequence: \
                     the application's own inserts can get numbers that are taken"
                ),
                format!(
                    "leave {column} out of columns, or give the application numbers above all others, like: \
                     ALTER SEQUENCE {sequence} START 1000000000 RESTART;"
                ),
            )
        };
        Ok(sequences.into_iter().map(note).collect())
    }

    /// Sends all executions before it reads the first response.
    async fn pipeline(&self, part: &[Execution<'_>]) -> Result<(), SavepointFailure> {
        let mut pending = Vec::new();
        let shorten_timeout = set_lock_timeout(false);
        let mut shortened_timeout = None;
        for execution in part {
            if !execution.may_wait && shortened_timeout.is_none() {
                shortened_timeout = Some(send_now(self.client.batch_execute(&shorten_timeout)));
            }
            let prepared = self.prepared.get(execution.number);
            let prepared = prepared.ok_or_else(|| {
                SavepointFailure::new(0, execution.statement.unusable("it is not prepared"))
            })?;
            let values: Vec<_> = execution
                .arguments
                .iter()
                .map(|(_, value)| TextParameter(value))
                .collect();
            pending.push(send_now(self.client.execute_raw(prepared, values)));
        }
        let mut previous_rows = 0;
        for (index, (execution, response)) in part.iter().zip(pending).enumerate() {
            if let Some(response) = shortened_timeout.take_if(|_| !execution.may_wait) {
                response
                    .await
                    .map_err(|error| SavepointFailure::new(index, own_fault(&error)))?;
            }
            let rows = response.await.map_err(|error| {
                let failure =
                    with_long_text(failure_of_execution(index, &error), &error, execution);
                if self.is_replica {
                    replica::with_unreadable_column(failure, &error, execution)
                } else {
                    failure
                }
            })?;
            execution.check_rows(index, rows, previous_rows)?;
            previous_rows = rows;
        }
        Ok(())
    }
}

#[async_trait]
impl LedgerConnection for PostgresLedger {
    fn dialect(&self) -> Dialect<'static> {
        DIALECT
    }

    async fn query(&mut self, sql: &str) -> Result<TextRows, Fault> {
        let responses = query(&self.client, sql)
            .await
            .map_err(|error| own_fault(&error))?;
        Ok(responses
            .rows()
            .map(|row| row.map(|value| value.map(str::to_owned)).collect())
            .collect())
    }

    async fn begin(&mut self) -> Result<(), Fault> {
        let sql = format!(
            "{BEGIN}; {SET_UP}; {}; SAVEPOINT jetsink_begin",
            set_lock_timeout(true)
        );
        self.query(&sql).await.map(drop)
    }

    async fn begin_locked(
        &mut self,
        select: &str,
        waits_for_locks: bool,
    ) -> Result<TextRows, Fault> {
        let set_role = if self.is_replica {
            replica::SET_ROLE
        } else {
            ""
        };
        let sql = format!(
            "{BEGIN}; {SET_UP}; {set_role}; SET LOCAL lock_timeout = {}; {select} FOR UPDATE; {}; SAVEPOINT jetsink_begin",
            LEDGER_LOCK_TIMEOUT.as_millis(),
            set_lock_timeout(waits_for_locks)
        );
        self.query(&sql).await
    }

    async fn describe(
        &mut self,
        name: &str,
        layout: &TableLayout,
    ) -> Result<TableDescription, SqlFailure> {
        let schema = Schema::read(&self.client, name, layout)
            .await
            .map_err(|error| own_fault(&error))?;
        let mut warnings = Vec::from_iter(schema.durability_warning());
        let hazard = schema.hazard();
        if let Some(missing) = schema.namespace {
            return Err(unfit_table(name, None, missing.finding("run").text()));
        }
        let sequences = if self.is_replica {
            replica::unadvanced_sequences(&self.client, name, layout).await
        } else {
            self.bypassed_sequences(name, layout).await
        };
        warnings.extend(sequences.map_err(|error| own_fault(&error))?);
        let row_security = self.query(&select_row_security(name)).await?;
        Ok(TableDescription {
            has_row_security: !row_security.is_empty(),
            table: schema.table,
            warnings,
            hazard,
            grant_to_create: Some(schema.grant_to_create).filter(|grant| !grant.is_empty()),
            is_hidden: false,
        })
    }

    async fn table_version(&mut self, name: &str) -> Result<String, SqlFailure> {
        let queries = [version_query, select_row_security, select_unique_indexes];
        let sql = queries.map(|query| query(name)).join("; ");
        match query(&self.client, &sql).await {
            Ok(responses) => Ok(responses.rows().flatten().flatten().collect()),
            // The user may not use the table's schema, so for this user there is no such table.
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                Err(unfit_table(name, None, own_fault(&error).detail()))
            }
            Err(error) => Err(own_fault(&error).into()),
        }
    }

    async fn prepare(&mut self, statements: &[Statement]) -> Result<Vec<Vec<String>>, Fault> {
        let mut types = Vec::new();
        for statement in statements {
            let (prepared, type_names) = self
                .prepare_as_declared(statement)
                .await
                .map_err(|error| unusable(statement, &error))?;
            types.push(type_names);
            self.prepared.push(prepared);
        }
        Ok(types)
    }

    fn parameter_findings(&self) -> Vec<Finding> {
        let chosen = self.chosen_types.values();
        chosen.flat_map(|types| types.findings.clone()).collect()
    }

    async fn verify(&mut self, statements: &[Statement]) -> Result<(), Fault> {
        if self.is_replica {
            replica::verify_privilege(&self.client).await?;
        }
        for (statement, prepared) in statements.iter().zip(&self.prepared) {
            if statement.is_call {
                continue;
            }
            match self.explain(statement, prepared).await {
                Ok(grants) if grants.is_empty() => {}
                Ok(grants) => {
                    return Err(statement.unusable(&format!(
                        "the user lacks a privilege; run: {}",
                        grants.join(" ")
                    )));
                }
                // A domain or a function can refuse the NULL that stands for each value.
                Err(error) if fault_of_statement(&error).is_refusal() => {
                    query(&self.client, "ROLLBACK TO jetsink_begin")
                        .await
                        .map_err(|error| own_fault(&error))?;
                }
                Err(error) => return Err(unusable(statement, &error)),
            }
        }
        Ok(())
    }

    async fn run(&mut self, part: &[Execution<'_>]) -> Result<(), SavepointFailure> {
        let savepoint = send_now(self.client.batch_execute("SAVEPOINT jetsink_part"));
        let (saved, result) = tokio::join!(savepoint, self.pipeline(part));
        // Without its own savepoint, a rollback would also undo the previous part.
        saved.map_err(|error| SavepointFailure::new(0, own_fault(&error)))?;
        let Err(mut failure) = result else {
            return Ok(());
        };
        failure.is_undone = self
            .query("ROLLBACK TO jetsink_part; RELEASE jetsink_part")
            .await
            .is_ok();
        Err(failure)
    }

    async fn commit(&mut self) -> Result<(), Fault> {
        self.prepared.clear();
        // In a failed transaction, a bare COMMIT would roll back and report no error.
        let committed = query(&self.client, "RELEASE jetsink_begin; COMMIT").await;
        committed
            .map(drop)
            .map_err(|error| fault_of_statement(&error))
    }

    async fn roll_back(&mut self) -> Result<(), Fault> {
        self.prepared.clear();
        self.query("ROLLBACK").await.map(drop)
    }

    async fn close(self: Box<Self>) {}
}

/// The `FROM` and `WHERE` clauses for the sequences of a table's serial and identity columns.
fn from_sequences(name: &str) -> String {
    format!(
        "FROM pg_sequence \
         JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = seqrelid AND refclassid = classid \
         JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid \
         WHERE attrelid = to_regclass({})",
        text_literal(&qualified(name))
    )
}

/// A query that has a row if row-level security applies to the user in this table.
fn select_row_security(name: &str) -> String {
    format!(
        "SELECT 'secured' WHERE row_security_active(to_regclass({}))",
        text_literal(&qualified(name))
    )
}

/// A query whose result changes with the table's primary key and its other unique indexes.
fn select_unique_indexes(name: &str) -> String {
    format!(
        "SELECT indexrelid FROM pg_index WHERE indrelid = to_regclass({}) AND indisunique ORDER BY 1",
        text_literal(&qualified(name))
    )
}

fn failure_of_execution(index: usize, error: &Error) -> SavepointFailure {
    let fault = fault_of_statement(error);
    let detail = fault.detail().to_owned();
    // A trigger can raise the same codes, but then names no constraint.
    let has_constraint = error
        .as_db_error()
        .is_some_and(|error| error.constraint().is_some());
    let (cause, fault) = match error.code().map(SqlState::code) {
        Some("23505" | "23P01") => (FailureCause::Conflict, fault),
        Some("23514") if has_constraint => (FailureCause::Check, fault),
        Some("23001") if has_constraint => (
            FailureCause::Restrict,
            Fault::MissingReference {
                detail: detail.into(),
            },
        ),
        // The statement has the values of one message, so no other message has a part in this.
        Some("21000") => (
            FailureCause::Other,
            Fault::Refused(Refusal::by_sink(detail)),
        ),
        _ => (FailureCause::Other, fault),
    };
    SavepointFailure {
        cause,
        ..SavepointFailure::new(index, fault)
    }
}

/// The client queues a request when its future is first polled. Polling here fixes the order of the
/// requests, which no combinator promises.
fn send_now<F: Future<Output: Send> + Send>(request: F) -> impl Future<Output = F::Output> + Send {
    let mut request = Box::pin(request);
    let early = request.as_mut().now_or_never();
    async move {
        match early {
            Some(response) => response,
            None => request.await,
        }
    }
}

/// The server's text for an error that will not go away by itself. The statement had no value of a
/// message, so the text can be shown.
fn lasting_cause(error: &Error) -> Option<String> {
    let error = error.as_db_error()?;
    let code = error.code().code();
    let is_temporary = code == "55P03" || matches!(code.get(..2), Some("08" | "40" | "57"));
    let hint = if matches!(code, "42P18" | "42725") {
        "; give the parameter a type, like :name::integer"
    } else {
        ""
    };
    (!is_temporary).then(|| format!("{} (SQLSTATE {code}){hint}", error.message()))
}

fn unusable(statement: &Statement, error: &Error) -> Fault {
    lasting_cause(error).map_or_else(
        || fault_of_statement(error),
        |cause| statement.unusable(&cause),
    )
}

/// The fault for an error of jetsink's own SQL.
fn own_fault(error: &Error) -> Fault {
    lasting_cause(error).map_or_else(
        || fault_of_statement(error),
        |cause| Fault::sink_down(format!("PostgreSQL refuses: {cause}")),
    )
}

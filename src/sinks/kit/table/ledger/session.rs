//! One connection of a sink with a ledger, and the state that all its connections share.
//!
//! The *ledger* is a table that records the applied messages. A message runs either the user's
//! statements (the setting `sql`), or statements that jetsink generates for the application's
//! table, the *target*.

use std::sync::Arc;

use super::connection::{LedgerConnection, TextRows};
use super::last_commit::CommitWatch;
use super::parameters::{ParameterTypes, StatementProgram};
use super::setup::LedgerSetup;
use super::statements::{Statement, StatementGenerator};
use super::tables::LedgerTables;
use super::target;
use crate::base::clock::Timestamp;
use crate::diagnostics::Finding;
use crate::disposition::Fault;
use crate::message::envelope::SourceNames;
use crate::sinks::kit::table::{
    LedgerDialect, SqlSettings, TableLayout, TableSchema, WarnedColumns,
};
use crate::sinks::table_features::TableFeatures;

/// The settings and the state that outlive a connection.
pub(super) struct LedgerContext {
    pub(super) settings: Arc<dyn SqlSettings>,
    pub(super) dialect: LedgerDialect,
    /// The columns of the encoded rows.
    pub(super) layout: TableLayout,
    /// The configured columns, with which each row begins.
    parameters: TableLayout,
    pub(super) tables: LedgerTables,
    warned: WarnedColumns,
    pub(super) commits: CommitWatch,
}

/// A connection, and what it has read about the target table.
pub(super) struct LedgerSession {
    pub(super) connection: Box<dyn LedgerConnection>,
    /// A fingerprint of the target's definition, and its schema. `None` with `sql`, and before the
    /// first read.
    target: Option<(String, TableSchema)>,
    /// Row-level security applies to jetsink's user in the target table.
    pub(super) has_row_security: bool,
    /// The warnings about the target table.
    pub(super) findings: Vec<Finding>,
    /// The number of messages that run under the next savepoint. It adapts to failures and speed.
    pub(super) savepoint_batch_size: usize,
}

impl LedgerContext {
    pub(super) fn new(setup: &LedgerSetup, source: &SourceNames) -> Self {
        let settings = &setup.settings;
        let layout = TableLayout::new(&settings.table().for_stream(&source.stream));
        Self {
            settings: Arc::clone(settings),
            dialect: setup.dialect,
            parameters: layout.clone().into_parameters(),
            layout,
            tables: LedgerTables::new(&**settings, setup.dialect.grammar, source),
            warned: WarnedColumns::default(),
            commits: CommitWatch::default(),
        }
    }

    fn user_statements(&self) -> Result<Vec<Statement>, Fault> {
        let settings = self.settings.table().mapping.ledger.sql.iter().enumerate();
        let statement = |(index, setting)| {
            let parsed = Statement::of_user(index, setting, &self.parameters, self.dialect.grammar);
            parsed.map_err(|error| Fault::sink_down(format!("statement {} {error}", index + 1)))
        };
        settings.map(statement).collect()
    }
}

impl LedgerSession {
    pub(super) const fn new(connection: Box<dyn LedgerConnection>) -> Self {
        Self {
            connection,
            target: None,
            has_row_security: false,
            findings: Vec::new(),
            savepoint_batch_size: 1,
        }
    }

    /// Checks that the statements for a message can run, without running them, and returns them.
    pub(super) async fn verify(
        &mut self,
        context: &LedgerContext,
    ) -> Result<StatementProgram, Fault> {
        self.connection.begin().await?;
        let program = self.prepare(context).await?;
        self.connection.verify(&program.statements).await?;
        self.connection.roll_back().await?;
        Ok(program)
    }

    /// Begins a transaction and locks the ledger. Returns the time up to which old entries have
    /// been pruned.
    pub(super) async fn lock(
        &mut self,
        tables: &LedgerTables,
        waits_for_locks: bool,
    ) -> Result<Option<Timestamp>, Fault> {
        let state = self
            .connection
            .begin_locked(&tables.select_state(), waits_for_locks)
            .await?;
        tables
            .read_state(&state)
            .map_err(|refusal| Fault::sink_down(refusal.text()))
    }

    /// Prepares the statements in the open transaction. Each transaction does so, since a pooler
    /// can change the server's session, and a migration can change the types.
    pub(super) async fn prepare(
        &mut self,
        context: &LedgerContext,
    ) -> Result<StatementProgram, Fault> {
        let settings = context.settings.table();
        if !settings.has_sql() {
            self.refresh_target(context).await?;
        }
        let target = self.target.as_ref().map(|(_, table)| table);
        let statements = match target {
            Some(table) => {
                let generator = StatementGenerator {
                    name: (self.connection.dialect().syntax.table_name)(&settings.table),
                    table,
                    layout: &context.parameters,
                    grammar: context.dialect.grammar,
                    has_row_security: self.has_row_security,
                    has_short_lock_timeout: self.connection.has_short_lock_timeout(),
                };
                generator.statements()
            }
            None => context.user_statements()?,
        };
        let inferred = self.connection.prepare(&statements).await?;
        let types = target.map_or(
            ParameterTypes::Inferred(inferred.as_slice()),
            ParameterTypes::Target,
        );
        let program = StatementProgram::new(
            statements,
            &context.parameters,
            &types,
            &self.connection.dialect(),
            &context.warned,
        );
        if settings.is_replica() {
            // Preparing waits for a migration, which can put a view in the table's place.
            self.refresh_target(context).await?;
        }
        Ok(program)
    }

    /// Reads the target's schema again if its definition has changed. Fails if jetsink cannot write
    /// the configured columns into that table.
    async fn refresh_target(&mut self, context: &LedgerContext) -> Result<(), Fault> {
        let name = &context.settings.table().table;
        let layout = &context.parameters;
        let version = self.connection.table_version(name).await?;
        if self
            .target
            .as_ref()
            .is_some_and(|(known, _)| *known == version)
        {
            return Ok(());
        }
        let description = self.connection.describe(name, layout).await?;
        let table = description.table.ok_or_else(|| {
            Fault::sink_down(format!(
                "table {name} does not exist, and with ledger jetsink does not create it"
            ))
        })?;
        let dialect = self.connection.dialect();
        if let Some(problem) = target::problem(name, &table, layout, &dialect) {
            return Err(Fault::sink_down(problem));
        }
        self.has_row_security = description.has_row_security;
        self.findings = description.warnings;
        self.findings
            .extend(target::findings(name, &table, layout, &dialect));
        if context.settings.table().is_replica() {
            self.check_replica(context).await?;
        }
        self.target = Some((version, table));
        Ok(())
    }

    /// Fails if the target needs its triggers or rules to store a row.
    async fn check_replica(&mut self, context: &LedgerContext) -> Result<(), Fault> {
        let name = &context.settings.table().table;
        let sql = (context.dialect.select_features)(name);
        let rows = self.connection.query(&sql).await?;
        let features = TableFeatures::from_rows(rows);
        self.findings
            .extend(features.unavoidable_trigger_warning(name));
        features
            .check_replica(name, &Vec::from_iter(context.parameters.names()))
            .map_err(|obstacle| Fault::sink_down(obstacle.to_string()))
    }

    /// Checks the privileges for the ledger.
    pub(super) async fn verify_ledger(&mut self, tables: &LedgerTables) -> Result<(), Fault> {
        let tests = tables.privilege_tests();
        self.connection.begin().await?;
        self.connection.prepare(&tests).await?;
        self.connection.verify(&tests).await?;
        self.connection.roll_back().await
    }

    /// Runs a query in a transaction of its own, which limits the wait for locks.
    pub(super) async fn select(&mut self, sql: &str) -> Result<TextRows, Fault> {
        self.connection.begin().await?;
        let rows = self.connection.query(sql).await?;
        self.connection.roll_back().await?;
        Ok(rows)
    }
}

//! One connection of a sink with a ledger, and the state that all its connections share.
//!
//! The *ledger* is a table that records the applied messages. A message runs either the user's
//! statements (the setting `sql`), or statements that jetsink generates for the application's
//! table, the *target*.

use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_diagnostics::Finding;
use jetsink_disposition::Fault;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::sql::features::TableFeatures;
use jetsink_sinks_sql_text::Grammar;

use super::connection::{LedgerConnection, TextRows};
use super::last_commit::CommitWatch;
use super::parameters::{ParameterTypes, StatementProgram};
use super::plan::TransactionPlan;
use super::replica::{ReplicaWarnings, SourceEvents};
use super::setup::LedgerSetup;
use super::statements::Statement;
use super::stored_columns::{WrittenTables, types_of_columns};
use super::tables::LedgerTables;
use super::target::{self, TargetTable};
use crate::{
    BatchRows, LedgerDialect, SqlSettings, TableLayout, TableSchema, WarnedColumns, unfit_table,
};

/// The settings and the state that outlive a connection.
pub(super) struct LedgerContext {
    pub(super) settings: Arc<dyn SqlSettings>,
    pub(super) dialect: LedgerDialect,
    /// The columns of the encoded rows.
    pub(super) layout: TableLayout,
    /// The configured columns, with which each row begins.
    pub(super) parameters: TableLayout,
    pub(super) tables: LedgerTables,
    pub(super) warned: WarnedColumns,
    pub(super) commits: CommitWatch,
    pub(super) replica_warnings: ReplicaWarnings,
}

/// A connection, and what it has read about the target table.
pub(super) struct LedgerSession {
    pub(super) connection: Box<dyn LedgerConnection>,
    /// A fingerprint of the target's definition, and the target. `None` with `sql`, and before the
    /// first read.
    target: Option<(String, Arc<TargetTable>)>,
    /// With `sql`: the tables in which the statements store parameters.
    pub(super) written_tables: WrittenTables,
    /// The warnings about the target table.
    pub(super) findings: Vec<Finding>,
    /// The hazards of the target table and of the ledger.
    pub(super) hazards: Vec<Hazard>,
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
            replica_warnings: ReplicaWarnings::default(),
        }
    }

    /// Reads the events of the first messages that fit one transaction, if the sink follows its
    /// source. Each message comes with its position in `rows`.
    pub(super) fn source_events<'a>(
        &self,
        rows: &BatchRows,
        messages: impl Iterator<Item = (usize, &'a Record)>,
    ) -> SourceEvents<'a> {
        if !self.layout.follows_source {
            return SourceEvents::without_shapes(messages.map(|(_, record)| record));
        }
        let is_delete = |position| self.layout.is_delete(rows, rows.of_message(position).start);
        SourceEvents::read(messages.map(|(position, record)| (record, is_delete(position))))
    }

    pub(super) fn user_statements(&self) -> Result<Vec<Statement>, Fault> {
        let settings = self.settings.table().mapping.ledger.sql.iter().enumerate();
        let statement = |(index, setting)| {
            let parsed = Statement::of_user(index, setting, &self.parameters, self.dialect.grammar);
            parsed.map_err(|error| Fault::sink_down(format!("statement {} {error}", index + 1)))
        };
        settings.map(statement).collect()
    }
}

impl LedgerSession {
    pub(super) fn new(connection: Box<dyn LedgerConnection>) -> Self {
        Self {
            connection,
            target: None,
            written_tables: WrittenTables::default(),
            findings: Vec::new(),
            hazards: Vec::new(),
            savepoint_batch_size: 1,
        }
    }

    pub(super) fn target(&self) -> Option<&Arc<TargetTable>> {
        self.target.as_ref().map(|(_, table)| table)
    }

    /// Checks that the statements for a message can run, without running them, and returns them.
    pub(super) async fn verify(
        &mut self,
        context: &LedgerContext,
    ) -> Result<TransactionPlan<'static>, SqlFailure> {
        self.connection.begin().await?;
        let mut events = SourceEvents::default();
        if !context.settings.table().has_sql() {
            // `prepare` would read the target too, but its fault does not tell the cause.
            let table = self.refresh_target(context).await?;
            if context.layout.follows_source {
                events = SourceEvents::for_all_columns(&table.schema, &context.parameters);
            }
        }
        let plan = self.prepare(context, events).await?;
        self.connection.verify(&plan.statements()).await?;
        self.connection.roll_back().await?;
        Ok(plan)
    }

    /// Reads the target again. Its fingerprint does not show every change, such as a trigger that
    /// now fires for a replica.
    pub(super) async fn read_target(
        &mut self,
        context: &LedgerContext,
    ) -> Result<Arc<TargetTable>, Fault> {
        self.target = None;
        self.connection.begin().await?;
        let table = self.refresh_target(context).await?;
        self.connection.roll_back().await?;
        Ok(table)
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
    pub(super) async fn prepare<'a>(
        &mut self,
        context: &LedgerContext,
        events: SourceEvents<'a>,
    ) -> Result<TransactionPlan<'a>, Fault> {
        let dialect = self.connection.dialect();
        let layout = &context.parameters;
        if context.settings.table().has_sql() {
            let statements = context.user_statements()?;
            let mut inferred = self.connection.prepare(&statements).await?;
            let (tables, grammar) = (&mut self.written_tables, context.dialect.grammar);
            Box::pin(tables.refresh(&mut *self.connection, &statements, grammar)).await?;
            let stored = tables.stored_parameters(&statements, grammar);
            if grammar == Grammar::Mysql {
                let merge_key = &context.settings.table().mapping.ledger.merge_key;
                inferred = types_of_columns(&statements, &stored, tables, merge_key);
            }
            let types = ParameterTypes::Inferred(inferred.as_slice());
            let mut program =
                StatementProgram::new(statements, layout, &types, &dialect, &context.warned);
            for parameter in &stored {
                program.check_against_column(parameter, layout, grammar, dialect.text);
            }
            if layout.known_fields.is_some() {
                program.unwritten = tables.unwritten_columns(&program.statements, grammar);
            }
            return Ok(TransactionPlan::of_program(program));
        }
        let table = self.refresh_target(context).await?;
        let plan = TransactionPlan::for_target(&table, layout, events, &dialect, &context.warned);
        self.connection.prepare(&plan.statements()).await?;
        // Preparing waits for a migration, which can put a view in the table's place, or give its
        // columns other names and types.
        if table.is_replica && self.refresh_target(context).await? != table && layout.follows_source
        {
            return Err(Fault::throttled(format!(
                "table {} has just been migrated",
                table.name
            )));
        }
        Ok(plan)
    }

    /// Returns the target, and reads it again if its definition has changed. Fails if jetsink cannot
    /// write the configured columns into that table.
    async fn refresh_target(
        &mut self,
        context: &LedgerContext,
    ) -> Result<Arc<TargetTable>, SqlFailure> {
        let settings = context.settings.table();
        let name = &settings.table;
        let layout = &context.parameters;
        let version = self.connection.table_version(name).await?;
        if let Some((_, table)) = self.target.as_ref().filter(|(known, _)| *known == version) {
            return Ok(Arc::clone(table));
        }
        let description = self.connection.describe(name, layout).await?;
        let schema = description.table.ok_or_else(|| {
            let problem =
                format!("table {name} does not exist, and with ledger jetsink does not create it");
            unfit_table(name, None, problem)
        })?;
        let dialect = self.connection.dialect();
        if let Some(problem) = target::problem(name, &schema, layout, &dialect) {
            return Err(unfit_table(name, Some(&schema), problem));
        }
        self.findings = description.warnings;
        self.hazards = Vec::from_iter(description.hazard);
        self.findings
            .extend(target::findings(name, &schema, layout));
        let features = if settings.is_replica() {
            self.check_replica(context, &schema).await?
        } else {
            TableFeatures::default()
        };
        let table = Arc::new(TargetTable {
            name: name.clone(),
            name_in_sql: (dialect.syntax.table_name)(name),
            schema,
            grammar: context.dialect.grammar,
            has_row_security: description.has_row_security,
            has_short_lock_timeout: self.connection.has_short_lock_timeout(),
            is_replica: settings.is_replica(),
            is_inheritable: features.is_inheritable,
            required_columns: features.required_columns,
        });
        self.target = Some((version, Arc::clone(&table)));
        Ok(table)
    }

    /// Returns the features of the target. Fails if the target needs its triggers or rules to store
    /// a row.
    async fn check_replica(
        &mut self,
        context: &LedgerContext,
        schema: &TableSchema,
    ) -> Result<TableFeatures, SqlFailure> {
        let name = &context.settings.table().table;
        let sql = (context.dialect.select_features)(name);
        let rows = self.connection.query(&sql).await?;
        let mut features = TableFeatures::from_rows(rows);
        features.missing_trigger_grant = self.connection.missing_trigger_grant(name).await;
        self.findings.extend(features.unseen_triggers_finding());
        let checked = if context.layout.follows_source {
            features.check_stores_rows(name)
        } else {
            features.check_replica(name, &Vec::from_iter(context.parameters.names()))
        };
        checked.map_err(|obstacle| unfit_table(name, Some(schema), obstacle.to_string()))?;
        Ok(features)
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

//! Checks the database of a pipeline with a ledger, and opens its sink.
//!
//! The *ledger* consists of tables that jetsink creates: the *entries* record the applied messages,
//! the single *state* row names the pipeline that owns the ledger, and `merge_key` adds a third.

use std::sync::Arc;

use jetsink_delivery::Sink;
use jetsink_diagnostics::{Code, Detail, Finding};
use jetsink_disposition::{Fault, Refusal};
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;
use jetsink_sinks_contract::sql::catalog::CascadingKey;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::sql::features::TableFeatures;
use jetsink_sinks_contract::{DestinationCheck, OpenError};

use super::connection::ConnectionPurpose;
use super::database::Ledger;
use super::merge_table::MERGE_SUFFIX;
use super::plan::TransactionPlan;
use super::replica::Misfit;
use super::session::{LedgerContext, LedgerSession};
use super::tables::{LedgerTableDefinition, LedgerTables, STATE_SUFFIX};
use super::target::{self, TargetTable};
use crate::lifecycle::in_time;
use crate::{BatchRows, Dialect, LedgerDialect, SqlSettings, TableSink};

/// Checks and opens a table sink that has the setting `ledger`, in place of the usual steps.
pub(crate) struct LedgerSetup {
    pub(super) settings: Arc<dyn SqlSettings>,
    pub(super) dialect: LedgerDialect,
}

impl LedgerSetup {
    /// Returns `None` if the database does not support a ledger.
    pub(crate) fn new(settings: Arc<dyn SqlSettings>) -> Option<Self> {
        let dialect = settings.dialect().ledger?;
        Some(Self { settings, dialect })
    }

    /// Inspects the statements and the ledger, and changes nothing. Fails if it cannot connect.
    pub(crate) async fn check(self, source: &SourceNames) -> Result<DestinationCheck, SqlFailure> {
        let context = Arc::new(LedgerContext::new(&self, source));
        let connection = self.settings.open_ledger(ConnectionPurpose::Check).await?;
        let mut session = LedgerSession::new(connection);
        let mut check = DestinationCheck::default();
        let inspected = in_time(
            self.settings.shown_table(),
            session.inspect(&context, &mut check),
        )
        .await;
        check.hazards = session.hazards;
        for finding in session.findings {
            if !check.findings.contains(&finding) {
                check.findings.push(finding);
            }
        }
        match inspected {
            Ok(()) => session.connection.close().await,
            Err(fault) => {
                check
                    .findings
                    .push(Finding::warning(Code::SinkTable, fault.detail(), ""))
            }
        }
        Ok(check)
    }

    /// Returns the foreign keys by which a delete in this table deletes or changes other rows.
    pub(crate) async fn cascades(self, table: &str) -> Result<Vec<CascadingKey>, Fault> {
        let mut session = self.open_for_catalog().await?;
        let sql = (self.dialect.select_cascade_removals)(table);
        let rows = session.select(&sql).await?;
        session.connection.close().await;
        let keys = rows.into_iter().map(|row| {
            let mut values = row.into_iter();
            CascadingKey {
                child: values.next().flatten().unwrap_or_default(),
                removal: values.next().flatten(),
            }
        });
        Ok(keys.collect())
    }

    pub(crate) async fn features(self, table: &str) -> Result<TableFeatures, Fault> {
        let mut session = self.open_for_catalog().await?;
        let sql = (self.dialect.select_features)(table);
        let mut features = TableFeatures::from_rows(session.select(&sql).await?);
        features.missing_trigger_grant = session.connection.missing_trigger_grant(table).await;
        session.connection.close().await;
        Ok(features)
    }

    /// Creates the ledger if necessary, and opens the sink.
    pub(crate) async fn open(self, source: &Arc<SourceNames>) -> Result<Arc<dyn Sink>, OpenError> {
        let context = LedgerContext::new(&self, source);
        let connection = self.settings.open_ledger(ConnectionPurpose::Write).await?;
        let mut session = LedgerSession::new(connection);
        let prepared = in_time(self.settings.shown_table(), async {
            session.verify(&context).await?;
            let is_new = session.create(&context.tables).await?;
            session.verify_ledger(&context.tables).await?;
            let state = session.select(&context.tables.select_state()).await?;
            Ok::<_, SqlFailure>((is_new, state))
        });
        let (is_new, state) = prepared.await?;
        if let Err(refusal) = context.tables.read_state(&state) {
            return Err(OpenError::Refused(refusal.text().into()));
        }
        let ledger = Ledger::new(context, session, is_new);
        Ok(Arc::new(TableSink::new(
            vec![Box::new(ledger)],
            &*self.settings,
            source,
        )))
    }

    async fn open_for_catalog(&self) -> Result<LedgerSession, Fault> {
        let connection = self.settings.open_ledger(ConnectionPurpose::Check).await?;
        Ok(LedgerSession::new(connection))
    }
}

impl LedgerSession {
    /// Verifies the statements and the ledger's tables, and adds the results to `check`.
    async fn inspect(
        &mut self,
        context: &Arc<LedgerContext>,
        check: &mut DestinationCheck,
    ) -> Result<(), Fault> {
        let plan = self.verify(context).await?;
        self.findings.extend(self.connection.parameter_findings());
        let shared = Arc::clone(context);
        let followed = self
            .target()
            .filter(|_| context.layout.follows_source)
            .cloned();
        let dialect = self.connection.dialect();
        let try_record = move |record: &Record| {
            let rows = shared.settings.table().rows(&shared.layout, record)?;
            let mut findings = plan.configured.try_row(&rows)?;
            if let Some(table) = &followed {
                findings.extend(try_event(&shared, table, &dialect, &rows, record)?);
            }
            Ok(findings)
        };
        check
            .rows
            .add(context.settings.table().shown_name(), Arc::new(try_record));

        self.add_type_findings(context).await?;
        self.add_target_findings(context).await?;

        let tables = &context.tables;
        let mut missing = Vec::new();
        for definition in tables.definitions(&self.connection.dialect()) {
            if !self.exists(&definition, tables).await? {
                missing.push(definition.name);
            }
        }
        let lacks = |suffix: &str| missing.contains(&format!("{}{suffix}", tables.name));
        if lacks("") {
            check.past = DestinationHistory::New;
            check.to_be_created.push(format!("ledger {}", tables.name));
        } else if lacks(MERGE_SUFFIX) {
            // The ledger's entries stay, so the destination is not new.
            let note = format!(
                "jetsink will create table {}{MERGE_SUFFIX} for merge_key",
                tables.name
            );
            self.findings.push(Finding::info(Code::SinkTable, note));
        } else if missing.is_empty() {
            self.verify_ledger(tables).await?;
        }
        if !lacks(STATE_SUFFIX) {
            let state = self.select(&tables.select_state()).await?;
            if !state.is_empty() {
                check.findings.extend(tables.read_state(&state).err());
            }
        }
        Ok(())
    }

    /// Notes the row-level security and the cascading deletes of the application's table. Both can
    /// change the effect of a message without an error.
    async fn add_target_findings(&mut self, context: &LedgerContext) -> Result<(), Fault> {
        let name = &context.settings.table().table;
        if self.target().is_some_and(|table| table.has_row_security) && context.tables.has_key() {
            self.findings.push(target::row_security_finding(name));
        }
        if context.layout.has_deletes && !context.settings.table().is_replica() {
            let sql = (context.dialect.select_cascades)(name);
            let children = self.select(&sql).await?;
            for child in children.iter().flatten().flatten() {
                self.findings.push(target::cascade_finding(name, child));
            }
        }
        Ok(())
    }

    /// Returns whether a table of the ledger exists. Fails if another table has its name, or if
    /// jetsink could not create it.
    async fn exists(
        &mut self,
        definition: &LedgerTableDefinition,
        tables: &LedgerTables,
    ) -> Result<bool, Fault> {
        let name = &definition.name;
        self.connection.begin().await?;
        let description = self.connection.describe(name, &tables.layout).await?;
        self.connection.roll_back().await?;
        self.findings.extend(description.warnings);
        self.hazards.extend(description.hazard);
        match (description.table, description.grant_to_create) {
            (Some(table), _) if definition.matches(&table) => Ok(true),
            (Some(_), _) => Err(Fault::sink_down(format!(
                "table {name} does not have exactly the columns of a ledger ({}): it is another table, or the \
                 setting key was added or removed",
                definition.columns.join(", ")
            ))),
            (None, Some(grant)) => {
                let sql = self.sql_for_owner(definition, tables).await;
                Err(Fault::sink_down(format!(
                    "table {name} of the ledger does not exist, and the user may not create it; let another \
                     user create the ledger with {sql} or run: {grant}"
                )))
            }
            (None, None) if description.is_hidden => {
                let sql = self.sql_for_owner(definition, tables).await;
                Err(Fault::sink_down(format!(
                    "the user has no privilege for table {name} of the ledger; let another user run this SQL, \
                     without the statements for tables that exist: {sql}"
                )))
            }
            (None, None) => Ok(false),
        }
    }

    /// Creates what the ledger lacks. Another daemon can do the same at any time. Returns whether
    /// this call has created the table of entries.
    pub(super) async fn create(&mut self, tables: &LedgerTables) -> Result<bool, Fault> {
        let mut is_new = false;
        for definition in tables.definitions(&self.connection.dialect()) {
            let has_created = self.create_table(&definition, tables).await?;
            is_new |= has_created && definition.name == tables.name;
        }
        let select_state = tables.select_state();
        if self.select(&select_state).await?.is_empty()
            && let Err(fault) = self.connection.query(&tables.insert_state()).await
            && self.select(&select_state).await?.is_empty()
        {
            return Err(fault);
        }
        Ok(is_new)
    }

    /// Creates the table unless it exists. Returns whether this call, and not another daemon, has
    /// created it.
    async fn create_table(
        &mut self,
        definition: &LedgerTableDefinition,
        tables: &LedgerTables,
    ) -> Result<bool, Fault> {
        if self.exists(definition, tables).await? {
            return Ok(false);
        }
        let Err(fault) = self.connection.query(&definition.create).await else {
            return Ok(true);
        };
        if self.exists(definition, tables).await? {
            return Ok(false);
        }
        let sql = self.sql_for_owner(definition, tables).await;
        let text = format!(
            "{}; to create the ledger as another user, run: {sql}",
            fault.detail()
        );
        Err(Fault::sink_down(Detail::new(text, fault.cause())))
    }

    /// Returns the statements with which another user creates the first missing table, and those
    /// after it, for this user.
    async fn sql_for_owner(
        &mut self,
        first: &LedgerTableDefinition,
        tables: &LedgerTables,
    ) -> String {
        let dialect = self.connection.dialect();
        let definitions = tables.definitions(&dialect).into_iter();
        let missing: Vec<_> = definitions
            .skip_while(|table| table.name != first.name)
            .collect();
        let mut statements: Vec<_> = missing.iter().map(|table| table.create.clone()).collect();
        // SQLite has no users, so the query fails there.
        let users = self.select("SELECT current_user").await.unwrap_or_default();
        if let Some(user) = users.into_iter().flatten().flatten().next() {
            statements.extend(missing.iter().map(|table| tables.grant(table, &user)));
        }
        dialect.syntax.for_operator_in_utc(&statements.join(" "))
    }
}

/// Converts the fields of a sampled event for a table that follows its source. An event that does
/// not fit is only a note, since the sample also has events from before the last migration.
fn try_event(
    context: &LedgerContext,
    table: &TargetTable,
    dialect: &Dialect<'_>,
    rows: &BatchRows,
    record: &Record,
) -> Result<Option<Finding>, Refusal> {
    let events = context.source_events(rows, [(0, record)].into_iter());
    let plan =
        TransactionPlan::for_target(table, &context.parameters, events, dialect, &context.warned);
    match plan.bind_single(Some(record), rows) {
        Ok(_) => Ok(None),
        Err(Misfit::Refused(refusal)) => Err(refusal),
        Err(Misfit::AwaitsMigration(difference)) => Ok(Some(Finding::info(
            Code::SinkTable,
            format!(
                "{difference}, so the pipeline waits at such an event, unless it has applied that event already"
            ),
        ))),
    }
}

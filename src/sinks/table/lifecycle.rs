//! The steps that inspect a table for a check, and prepare it for writing, in every SQL database.

use std::time::Duration;

use jetsink_diagnostics::Finding;
use jetsink_disposition::Fault;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_sinks_contract::DestinationCheck;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use tokio::time::timeout;

use super::{Dialect, SqlSettings, TableLayout, TableSchema, unfit_table};

/// The timeout for all statements that inspect or prepare one table. It does not include
/// connecting, which can take a timeout for each of several hosts.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(20);

/// A connection, and what it has last read about one table.
pub trait TableInspector: Send {
    fn sink(&self) -> &dyn SqlSettings;

    fn dialect(&self) -> Dialect<'static> {
        self.sink().dialect()
    }

    /// Returns the name of the table in SQL.
    fn name(&self) -> String {
        (self.dialect().syntax.table_name)(&self.sink().table().table)
    }

    /// Reads the table from the catalog.
    fn read(&mut self) -> impl Future<Output = Result<(), SqlFailure>> + Send;

    /// Returns the table as it was last read, or `None` if it does not exist.
    fn table(&self) -> Option<&TableSchema>;

    fn table_mut(&mut self) -> Option<&mut TableSchema>;

    /// Returns the columns that jetsink writes into this table.
    fn layout(&self) -> TableLayout {
        TableLayout::new(self.sink().table()).for_table(self.table())
    }

    /// Returns whether the table does not exist, and jetsink can create it.
    fn can_create(&self) -> bool {
        self.table().is_none() && self.layout().is_creatable()
    }

    fn create(&mut self) -> impl Future<Output = Result<(), SqlFailure>> + Send;

    /// Runs a statement that changes the table.
    fn alter(&mut self, sql: &str) -> impl Future<Output = Result<(), SqlFailure>> + Send;

    /// Returns whether a query gives true, or a number other than 0.
    fn is_true(&mut self, sql: &str) -> impl Future<Output = Result<bool, SqlFailure>> + Send;

    /// Returns the rows of a query for what depends on a column. `None` if the query fails.
    fn select_dependents(
        &mut self,
        sql: &str,
    ) -> impl Future<Output = Option<Vec<[String; 4]>>> + Send;

    /// Returns the problem that keeps jetsink from writing, if there is one.
    fn missing(&self) -> Option<Finding>;

    /// Tries the privileges that the catalog does not show.
    fn check_access(&mut self) -> impl Future<Output = Result<(), SqlFailure>> + Send {
        std::future::ready(Ok(()))
    }

    /// Returns this database's own warnings about a writable table that can still lose, duplicate
    /// or refuse rows.
    fn warnings(&mut self) -> impl Future<Output = Result<Vec<Finding>, SqlFailure>> + Send;

    /// Returns why this database would lose the table's acknowledged rows, if it would.
    fn hazard(&self) -> Option<Hazard> {
        None
    }
}

/// Compares the table with the settings, and changes nothing.
pub async fn inspect(
    database: &mut impl TableInspector,
    stream: &str,
) -> Result<DestinationCheck, SqlFailure> {
    in_time(database.sink().location(), compare(database, stream)).await
}

/// Reads the table, and fails unless jetsink can write to it. With `may_change`, it first creates
/// the table or adds columns. Returns whether it has created the table.
pub async fn prepare(
    database: &mut impl TableInspector,
    may_change: bool,
) -> Result<bool, SqlFailure> {
    in_time(database.sink().location(), async {
        database.read().await?;
        let is_new = may_change && create(database).await?;
        if may_change {
            add_columns(database).await?;
        }
        if let Some(missing) = database.missing() {
            let name = &database.sink().table().table;
            // An empty table that the user creates by hand would hide the loss from the pipeline's hold.
            let text = if database.can_create() {
                format!("table {name} does not exist any more; bring it back with its rows, or restart jetsink")
            } else {
                missing.text()
            };
            return Err(unfit_table(name, database.table(), text));
        }
        database.check_access().await?;
        Ok(is_new)
    })
    .await
}

/// Runs a step with [`INSPECTION_TIMEOUT`], after which the database at `location` counts as down.
pub fn in_time<T, E: From<Fault>>(
    location: String,
    step: impl Future<Output = Result<T, E>> + Send,
) -> impl Future<Output = Result<T, E>> + Send {
    let step = Box::pin(step);
    async move {
        timeout(INSPECTION_TIMEOUT, step).await.unwrap_or_else(|_| {
            let detail =
                format!("cannot use {location}: no response within {INSPECTION_TIMEOUT:?}");
            Err(Fault::sink_down(detail).into())
        })
    }
}

/// Collects the findings about the table, and whether it already has rows of this stream.
async fn compare(
    database: &mut impl TableInspector,
    stream: &str,
) -> Result<DestinationCheck, SqlFailure> {
    let dialect = database.dialect();
    let for_operator = |finding: Finding| Finding {
        remedy: (dialect.syntax.for_operator)(&finding.remedy),
        ..finding
    };
    database.read().await?;
    let name = database.name();
    let settings = database.sink().table().clone();
    let added = dialect.simulate_additions(&name, database.table_mut(), &settings);
    let layout = database.layout();
    let hazards = [
        database.hazard(),
        dialect.unmarked_deletes(&name, database.table(), &layout),
    ];
    let mut check = DestinationCheck {
        findings: database.warnings().await?,
        hazards: hazards.into_iter().flatten().collect(),
        past: DestinationHistory::New,
        ..DestinationCheck::default()
    };
    let deletes = dialect.delete_findings(&settings.table, database.table(), &layout);
    check.findings.extend(deletes.into_iter().map(for_operator));
    check.findings.extend(type_findings(database).await);
    dialect.review(&name, database.table(), &settings, &mut check);
    if database.can_create() {
        check.to_be_created.push(settings.describe());
        check.missing_tables.push(settings.table);
        return Ok(check);
    }
    if let Some(missing) = database.missing() {
        check.unfit_table = Some(missing.clone());
        check.findings.push(missing);
        return Ok(check);
    }
    // The access check names every column, so they all must exist.
    if added.is_empty() {
        database.check_access().await?;
    }
    check.findings.extend(added);
    for spelling in dialect.spelling_checks(&name, database.table(), &layout) {
        if database.is_true(&spelling.query).await.unwrap_or(false) {
            check.findings.push(for_operator(spelling.finding));
        }
    }
    if database.is_true(&layout.has_rows(&name, stream)).await? {
        check.past = DestinationHistory::Unknown;
    }
    Ok(check)
}

/// Warns of the columns that hold less than their configured types.
async fn type_findings(database: &mut impl TableInspector) -> Vec<Finding> {
    let Some(table) = database.table().cloned() else {
        return Vec::new();
    };
    let (dialect, name, layout) = (database.dialect(), database.name(), database.layout());
    let mut findings = Vec::new();
    for narrow in dialect.narrow_columns(&name, &table, &layout) {
        let query = dialect.dependents_query(&database.sink().table().table, &narrow);
        let rows = database.select_dependents(&query).await;
        findings.push(dialect.widening_finding(&name, &table, &layout, narrow, rows.as_deref()));
    }
    findings
}

/// Creates the table if it is missing and jetsink can create it. Returns whether this call has
/// created the table.
async fn create(database: &mut impl TableInspector) -> Result<bool, SqlFailure> {
    if !database.can_create() {
        return Ok(false);
    }
    let created = database.create().await;
    database.read().await?;
    match created {
        Ok(()) => Ok(true),
        // Another daemon was faster.
        Err(_) if database.table().is_some() => Ok(false),
        Err(failure) => Err(failure),
    }
}

async fn add_columns(database: &mut impl TableInspector) -> Result<(), SqlFailure> {
    let dialect = database.dialect();
    let additions = dialect.additions(&database.name(), database.table(), database.sink().table());
    for mut addition in additions {
        addition.sql = (dialect.syntax.for_operator)(&addition.sql);
        let added = database.alter(&addition.sql).await;
        database.read().await?;
        addition.report_result(added, database.table())?;
    }
    Ok(())
}

//! Tells a wrong set-up of a database, which only a person can repair, from an outage.

use std::time::Duration;

use tokio::time::timeout;

use super::check_destination;
use super::table_advice::table_advice;
use crate::config::Settings;
use crate::diagnostics::Code;

/// A database that responds more slowly counts as down.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(5);

/// The database responds, but refuses the login or has no suitable table.
pub(super) struct SetupProblem {
    /// The problem in short, with the command or the setting that repairs it.
    pub(super) advice: Option<String>,
}

/// Asks the database why the sink has failed to open with `cause`. `None` for an outage, and
/// whenever there is a doubt.
pub(super) async fn diagnose(settings: &Settings, cause: &str) -> Option<SetupProblem> {
    let inspection = Box::pin(inspect(settings, cause));
    timeout(DIAGNOSIS_TIMEOUT, inspection).await.ok()?
}

async fn inspect(settings: &Settings, cause: &str) -> Option<SetupProblem> {
    let outline = settings.sink.chosen().table_outline()?;
    let table = outline.existing_table().await;
    let server = &outline.connections.as_ref()?.server;
    if !matches!(table, Ok(Some(_))) && server.lacks_database_or_login().await {
        return Some(SetupProblem { advice: None });
    }
    let table = table.ok()?;
    // With a ledger, the check also reports a lock or a lost connection as a problem of the table.
    let has_ledger = settings.sink.chosen().has_ledger();
    if has_ledger
        && table
            .as_ref()
            .is_some_and(|table| outline.matches_columns_of(table))
    {
        return None;
    }
    // Other findings about the table are only warnings, which do not keep the sink closed.
    let findings = check_destination(settings).await.findings;
    findings
        .iter()
        .find(|finding| finding.code == Code::SinkTable && finding.text() == cause)?;
    let advice = table
        .filter(|_| !has_ledger)
        .and_then(|table| table_advice(settings, &outline, &table));
    Some(SetupProblem { advice })
}

//! Lets a pipeline open its tables on the connections that have just checked them.

use std::sync::Arc;

use futures_util::future::join_all;
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::sql::checked::CheckedSink;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::{DestinationCheck, OpenError};

use super::routing::join_checks;
use super::sql_settings::all_tables;
use super::{Database, SqlSettings, TableSink};

/// Owns the connection of a check, and opens the table on it when it is awaited.
pub type TableOpening = BoxFuture<'static, Result<Box<dyn Database>, SqlFailure>>;
pub type TableCheck<'a> = BoxFuture<'a, Result<(DestinationCheck, TableOpening), SqlFailure>>;
/// Checks all tables at once. `None` for a ledger, or a database that keeps no connection.
pub(super) async fn check_before_opening<S: SqlSettings + Clone>(
    settings: &S,
    source: &Arc<SourceNames>,
) -> Option<CheckedSink> {
    if settings.table().ledger().is_some() {
        return None;
    }
    let tables = all_tables(settings, source);
    let mut checks = Vec::new();
    for table in &tables {
        checks.push(table.check_table_before_opening(&source.stream)?);
    }
    let mut results = Vec::new();
    let mut openings = Vec::new();
    for result in join_all(checks).await {
        results.push(result.map(|(check, opening)| {
            openings.push(opening);
            check
        }));
    }
    let opening = open_tables(settings.clone(), Arc::clone(source), openings);
    Some(CheckedSink::new(summarize(results), Box::pin(opening)))
}

async fn open_tables(
    settings: impl SqlSettings,
    source: Arc<SourceNames>,
    openings: Vec<TableOpening>,
) -> Result<Arc<dyn Sink>, OpenError> {
    let mut databases = Vec::new();
    for opening in openings {
        databases.push(opening.await?);
    }
    Ok(Arc::new(TableSink::new(databases, &settings, &source)))
}

/// Joins the checks of a sink's tables.
pub(super) fn summarize(results: Vec<Result<DestinationCheck, SqlFailure>>) -> DestinationCheck {
    let mut failures = results.iter().filter_map(|result| result.as_ref().err());
    let first = failures.clone().next();
    let failure = failures.find(|failure| failure.is_connection_limit());
    let cause = failure.or(first).map(|failure| failure.cause.clone());
    let mut check = join_checks(
        results
            .into_iter()
            .map(|result| result.unwrap_or_else(|failure| DestinationCheck::down(&failure.fault))),
    );
    if let Some(outage) = &mut check.outage {
        outage.cause = cause;
    }
    check
}

//! Lets a pipeline open its tables on the connections that have just checked them.

use std::fmt;
use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::routing::join_checks;
use super::sql_failure::SqlFailure;
use super::sql_settings::all_tables;
use super::{Database, SqlSettings, TableSink};
use crate::delivery::{BoxFuture, Sink};
use crate::message::envelope::SourceNames;
use crate::sinks::{DestinationCheck, OpenError};

/// Owns the connection of a check, and opens the table on it when it is awaited.
pub(in crate::sinks) type TableOpening = BoxFuture<'static, Result<Box<dyn Database>, SqlFailure>>;
pub(in crate::sinks) type TableCheck<'a> =
    BoxFuture<'a, Result<(DestinationCheck, TableOpening), SqlFailure>>;
type SinkOpening = BoxFuture<'static, Result<Arc<dyn Sink>, OpenError>>;

/// The check of a sink's tables, with its connections. Dropping it closes them.
pub(crate) struct CheckedSink {
    pub(crate) check: DestinationCheck,
    /// The mutex only makes the future `Sync`.
    opening: Mutex<SinkOpening>,
}

impl CheckedSink {
    /// Opens the sink. Also returns the check if that is still true, because it had no finding that
    /// opening could mend.
    pub(crate) async fn open(self) -> Result<(Arc<dyn Sink>, Option<DestinationCheck>), OpenError> {
        if let Some(outage) = self.check.outage {
            return Err(OpenError::Down(outage));
        }
        let sink = self.opening.into_inner().await?;
        Ok((sink, self.check.findings.is_empty().then_some(self.check)))
    }
}

impl fmt::Debug for CheckedSink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.check.fmt(formatter)
    }
}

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
    Some(CheckedSink {
        check: summarize(results),
        opening: Mutex::new(Box::pin(opening)),
    })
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

//! The hooks that only an SQL sink has. They stay out of [`SinkSettings`](super::SinkSettings),
//! because a method of that public trait could never be removed.

use std::fmt;
use std::sync::Arc;

use super::catalog::{ExistingTable, TableCatalog, read_configured_table};
use super::connection_limits::SinkConnections;
use super::sql_failure::{SqlFailure, SqlFailureCause};
use super::{DestinationCheck, OpenError, ReadBackError, SinkTable, SinkType};
use crate::delivery::{BoxFuture, Sink};
use crate::message::envelope::SourceNames;

/// What the daemon and the commands can ask of the settings of an SQL sink.
pub(crate) trait SqlSink: Send + Sync + fmt::Debug {
    /// `None` if the sink has `sql`, and so names no table.
    fn catalog(&self) -> Option<Arc<dyn TableCatalog>>;

    fn connections(&self) -> SinkConnections;

    /// The setting `table`, or with `sql` the name of the ledger.
    fn table_name(&self) -> String;

    /// Opens the sink, and keeps the cause of a failure.
    fn open_with_cause<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenFailure>>;

    fn check_with_cause<'a>(&'a self, source: &'a SourceNames) -> BoxFuture<'a, SinkCheck>;

    /// Gives the table each configured column that it lacks, as a start with `add_columns` does.
    fn add_columns<'a>(&'a self, source: &'a SourceNames) -> BoxFuture<'a, Result<(), SqlFailure>>;

    /// The statement with which an operator sets the NULLs of `column` from the stored payloads.
    /// `None` if no column has the payload, or if SQL cannot convert the field as jetsink does.
    /// `type_name` is the column's type, unless jetsink has just added the column.
    fn update_from_payload(&self, column: &str, type_name: Option<&str>) -> Option<PayloadUpdate>;
}

/// The result of [`SqlSink::update_from_payload`].
#[derive(Debug)]
pub(crate) struct PayloadUpdate {
    pub(crate) sql: String,
    /// The values that jetsink would store, and that the statement skips or stores differently.
    pub(crate) limit: Option<&'static str>,
}

/// Why a sink has not opened.
#[derive(Debug)]
pub(crate) struct OpenFailure {
    pub(crate) error: OpenError,
    /// `None` unless an SQL sink is down.
    pub(crate) cause: Option<SqlFailureCause>,
}

/// What a sink has seen at its destination.
#[derive(Debug)]
pub(crate) struct SinkCheck {
    pub(crate) destination: DestinationCheck,
    /// `None` unless an SQL sink is down.
    pub(crate) cause: Option<SqlFailureCause>,
}

impl SinkCheck {
    /// Whether an SQL database has refused the check, because it admits no further connection.
    pub(crate) const fn has_met_connection_limit(&self) -> bool {
        matches!(self.cause, Some(SqlFailureCause::ConnectionLimit))
    }

    /// The failure that an attempt to open the sink would have met, if the destination is down.
    pub(crate) fn into_failure(self) -> Option<OpenFailure> {
        Some(OpenFailure {
            error: OpenError::Down(self.destination.outage?),
            cause: self.cause,
        })
    }
}

impl From<OpenError> for OpenFailure {
    fn from(error: OpenError) -> Self {
        Self { error, cause: None }
    }
}

impl From<SqlFailure> for OpenFailure {
    fn from(failure: SqlFailure) -> Self {
        Self {
            error: OpenError::Down(failure.detail().to_owned()),
            cause: Some(failure.cause),
        }
    }
}

impl SinkTable {
    /// Opens the chosen sink.
    pub(crate) async fn open_with_cause(
        &self,
        source: &Arc<SourceNames>,
    ) -> Result<Arc<dyn Sink>, OpenFailure> {
        match self.sql_sink() {
            Some(sink) => sink.open_with_cause(source).await,
            None => Ok(self.chosen().open(source).await?),
        }
    }

    /// Looks at the destination of the chosen sink.
    pub(crate) async fn check_with_cause(&self, source: &Arc<SourceNames>) -> SinkCheck {
        match self.sql_sink() {
            Some(sink) => sink.check_with_cause(source).await,
            None => SinkCheck {
                destination: self.chosen().check_destination(source).await,
                cause: None,
            },
        }
    }

    /// `None` unless the chosen sink writes to an SQL database.
    pub(crate) fn sql_sink(&self) -> Option<&dyn SqlSink> {
        let sql_sinks: &[(SinkType, &dyn SqlSink)] = &[
            #[cfg(feature = "clickhouse")]
            (SinkType::clickhouse, &self.clickhouse),
            #[cfg(feature = "mysql")]
            (SinkType::mysql, &self.mysql),
            #[cfg(feature = "postgres")]
            (SinkType::postgres, &self.postgres),
            #[cfg(feature = "sqlite")]
            (SinkType::sqlite, &self.sqlite),
        ];
        let (_, sink) = sql_sinks.iter().find(|(kind, _)| *kind == self.kind)?;
        (!self.is_absent).then_some(*sink)
    }

    /// `None` unless the chosen sink names a table of an SQL database.
    pub(crate) fn catalog(&self) -> Option<Arc<dyn TableCatalog>> {
        self.sql_sink()?.catalog()
    }

    /// Reads the table of the chosen sink, as [`read_configured_table`] does.
    pub(crate) async fn existing_table(&self) -> Result<Option<ExistingTable>, ReadBackError> {
        read_configured_table(self.catalog().as_deref()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sink_that_names_an_sql_table_has_its_hooks() {
        for name in SinkTable::NAMES {
            let sink: SinkTable = toml::from_str(&format!("type = '{name}'")).unwrap();
            let outline = sink.chosen().table_outline().unwrap_or_default();
            assert_eq!(sink.catalog().is_some(), outline.names_sql_table, "{name}");
        }
    }
}

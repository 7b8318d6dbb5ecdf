//! Opens and checks a sink as [`SinkSettings`](super::SinkSettings) does, but keeps the cause for
//! which an SQL sink fails.

use std::fmt;
use std::sync::Arc;

use super::sql_failure::{SqlFailure, SqlFailureCause};
use super::{DestinationCheck, OpenError, SinkTable};
use crate::delivery::{BoxFuture, Sink};
use crate::message::envelope::SourceNames;

/// The settings of an SQL sink, for callers that need the cause of a failure.
pub(crate) trait SqlSink: Send + Sync + fmt::Debug {
    fn open_with_cause<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenFailure>>;

    fn check_with_cause<'a>(&'a self, source: &'a SourceNames) -> BoxFuture<'a, SinkCheck>;

    /// Gives the table each configured column that it lacks, as a start with `add_columns` does.
    fn add_columns<'a>(&'a self, source: &'a SourceNames) -> BoxFuture<'a, Result<(), SqlFailure>>;

    /// The statement with which an operator sets the NULLs of `column` from the stored payloads.
    /// `None` if no column has the payload, or if SQL cannot convert the field as jetsink does.
    fn update_from_payload(&self, column: &str) -> Option<String>;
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
    /// An SQL database has refused the check, because it admits no further connection.
    pub(crate) met_connection_limit: bool,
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
                met_connection_limit: false,
            },
        }
    }

    fn sql_sink(&self) -> Option<Arc<dyn SqlSink>> {
        self.chosen().table_outline()?.sql_sink
    }
}

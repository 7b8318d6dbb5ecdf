//! The hooks that only an SQL sink has.

use std::fmt;
use std::sync::Arc;

use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::SourceNames;

use super::catalog::TableCatalog;
use super::checked::CheckedSink;
use super::connection_limits::SinkConnections;
use crate::sql::failure::SqlFailure;
use crate::{ColumnFill, ReadBackError, ReadScope};

/// What the daemon and the commands can ask of the settings of an SQL sink.
pub trait SqlSink: Send + Sync + fmt::Debug {
    /// `None` if the sink has `sql`, and so names no table.
    fn catalog(&self) -> Option<Arc<dyn TableCatalog>>;

    fn connections(&self) -> SinkConnections;

    /// Checks the destination, and keeps the connections to open the sink on them. `None` if the
    /// sink cannot do that; it has then checked nothing.
    fn check_before_opening<'a>(
        &'a self,
        source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Option<CheckedSink>>;

    /// Gives the table each configured column that it lacks, as a start with `add_columns` does.
    fn add_columns<'a>(&'a self, source: &'a SourceNames) -> BoxFuture<'a, Result<(), SqlFailure>>;

    /// The statement with which an operator sets the NULLs of `column` from the stored payloads.
    /// `None` if no column has the payload, or if SQL cannot convert the field as jetsink does.
    /// `type_name` is the column's type, unless jetsink has just added the column.
    fn update_from_payload(&self, column: &str, type_name: Option<&str>) -> Option<PayloadUpdate>;

    /// Prepares to give this column its values in the stored rows of `scope`. It changes nothing yet.
    fn open_fill<'a>(
        &'a self,
        source: &'a SourceNames,
        column: &'a str,
        scope: &'a ReadScope,
    ) -> BoxFuture<'a, Result<Box<dyn ColumnFill>, ReadBackError>>;

    /// What a repair can spoil, because the database removes or merges rows by itself.
    fn repair_risks(&self) -> BoxFuture<'_, Vec<String>>;
}

/// The result of [`SqlSink::update_from_payload`].
#[derive(Debug)]
pub struct PayloadUpdate {
    pub sql: String,
    /// The values that jetsink would store, and that the statement skips or stores differently.
    pub limit: Option<&'static str>,
}

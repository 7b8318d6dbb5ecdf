//! Keeps the built-in columns of an existing default table beside those of `--column`.

use std::time::Duration;

use tokio::time::timeout;

use crate::config::{Assignment, Settings};
use crate::jetstream::api::ConsumerInfo;
use crate::operations::setup::columns::has_builtin_columns;
use crate::pipeline::changes::PipelineRecord;
use crate::sinks::table::repair::BUILTIN_COLUMNS;

const TABLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns a `--column` for each built-in column that the table has and the flags leave out. While the
/// database cannot be read, the record of the `durable` says what it has.
pub(crate) async fn kept_columns(
    settings: &Settings,
    durable: Option<&ConsumerInfo>,
) -> Vec<Assignment> {
    let outline = settings.sink.table_outline().unwrap_or_default();
    if outline.values.is_empty() || !outline.names_sql_table || outline.ledger.is_some() {
        return Vec::new();
    }
    let table = timeout(TABLE_TIMEOUT, settings.sink.existing_table()).await;
    let is_default_table = match table {
        Ok(Ok(table)) => table.as_ref().is_some_and(has_builtin_columns),
        Ok(Err(_)) | Err(_) => durable
            .and_then(PipelineRecord::read)
            .is_some_and(|record| record.has_builtin_columns()),
    };
    let sink = settings.sink.name();
    let assignment =
        |name| Assignment::of_flag("--column", format!("sink.{sink}.columns.{name}"), name);
    let names = BUILTIN_COLUMNS.into_iter();
    let kept = names.filter(|name| is_default_table && !outline.configures(name));
    kept.map(assignment).collect()
}

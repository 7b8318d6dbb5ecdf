//! Keeps the built-in columns of an existing default table beside those of `--column`.

use std::time::Duration;

use jetsink_config::{Assignment, Settings};
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_pipeline::changes::PipelineRecord;
use jetsink_sinks_contract::sql::repair::BUILTIN_COLUMNS;
use tokio::time::timeout;

use crate::setup::columns::has_builtin_columns;

const TABLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns a `--column` for each built-in column that the table has and the flags leave out. While the
/// database cannot be read, the record of the `durable` says what it has.
pub async fn kept_columns(settings: &Settings, durable: Option<&ConsumerInfo>) -> Vec<Assignment> {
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

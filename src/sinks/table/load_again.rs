//! The lists of stored messages that an SQL sink can have: a ledger, or a table of parents.

use jetsink_delivery::BoxFuture;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use jetsink_sinks_contract::{ListedData, MessageList, OpenError};

use super::Sql;
use super::sql_settings::{SqlSettings, each_table, ledger};

impl<S: SqlSettings + Clone> MessageList for Sql<S> {
    fn listed_data<'a>(
        &'a self,
        source: &'a SourceNames,
    ) -> BoxFuture<'a, Result<ListedData, OpenError>> {
        Box::pin(async move {
            Ok(match ledger(&self.0) {
                Some(ledger) => Box::pin(ledger.listed_data(source)).await?,
                None => Box::pin(parents_without_items(&self.0, source)).await?,
            })
        })
    }

    fn forget<'a>(
        &'a self,
        source: &'a SourceNames,
        first: u64,
    ) -> BoxFuture<'a, Result<(), OpenError>> {
        Box::pin(async move {
            if let Some(ledger) = ledger(&self.0) {
                Box::pin(ledger.forget(source, first)).await?;
            }
            Ok(())
        })
    }
}

/// Users can query a table of parents, so jetsink does not empty it.
async fn parents_without_items<S: SqlSettings + Clone>(
    settings: &S,
    source: &SourceNames,
) -> Result<ListedData, SqlFailure> {
    for items in each_table(settings, source) {
        let Some(table) = items.table().of_parents() else {
            continue;
        };
        let mut parents = items.clone();
        *parents.table_mut() = table;
        if is_empty(&items, source).await? && !is_empty(&parents, source).await? {
            return Ok(ListedData::Obstructs(format!(
                "table {} lists the messages as stored, so a load would skip them; drop or empty it too",
                parents.table().table
            )));
        }
    }
    Ok(ListedData::NotListed)
}

async fn is_empty(table: &impl SqlSettings, source: &SourceNames) -> Result<bool, SqlFailure> {
    let check = table.check_table(&source.stream).await?;
    Ok(check.past == DestinationHistory::New)
}

//! Forgets the entries of a ledger, so that the sink applies their messages again.

use std::time::Duration;

use jetsink_disposition::Fault;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::ListedData;
use jetsink_sinks_contract::sql::failure::SqlFailure;
use tokio::time::timeout;

use super::connection::ConnectionPurpose;
use super::session::{LedgerContext, LedgerSession};
use super::setup::LedgerSetup;
use crate::lifecycle::in_time;

/// A ledger can have hundreds of millions of entries.
const FORGET_TIMEOUT: Duration = Duration::from_secs(1800);

impl LedgerSetup {
    /// Fails if the table is missing, since jetsink does not create it.
    pub(crate) async fn listed_data(self, source: &SourceNames) -> Result<ListedData, SqlFailure> {
        let context = LedgerContext::new(&self, source);
        let connection = self.settings.open_ledger(ConnectionPurpose::Check).await?;
        let mut session = LedgerSession::new(connection);
        let data = in_time(self.settings.shown_table(), session.listed_data(&context)).await?;
        session.connection.close().await;
        Ok(data)
    }

    pub(crate) async fn forget(self, source: &SourceNames, first: u64) -> Result<(), SqlFailure> {
        let context = LedgerContext::new(&self, source);
        let connection = self.settings.open_ledger(ConnectionPurpose::Write).await?;
        let mut session = LedgerSession::new(connection);
        let forgetting = Box::pin(session.forget(&context, first));
        timeout(FORGET_TIMEOUT, forgetting).await.map_err(|_| {
            let name = &context.tables.name;
            Fault::sink_down(format!(
                "ledger {name} is not empty after {FORGET_TIMEOUT:?}"
            ))
        })??;
        session.connection.close().await;
        Ok(())
    }
}

impl LedgerSession {
    async fn listed_data(&mut self, context: &LedgerContext) -> Result<ListedData, SqlFailure> {
        self.verify(context).await?;
        let Some(table) = self.target().cloned() else {
            let reason = "jetsink cannot tell what the statements in sql have changed";
            return Ok(ListedData::Unseen(reason.to_owned()));
        };
        let name = &table.name;
        let any_row = format!("SELECT 1 FROM {} LIMIT 1", table.name_in_sql);
        Ok(match self.select(&any_row).await {
            Ok(rows) if !rows.is_empty() => ListedData::Obstructs(format!(
                "table {name} has rows, and its ledger would skip their messages; a load needs the table empty. To \
                 add only the messages that the ledger lacks, run jetsink audit with this file or these flags"
            )),
            Ok(_) if table.has_row_security => {
                ListedData::Unseen(format!("row-level security can hide rows of table {name}"))
            }
            Ok(_) => ListedData::Gone,
            // A pipeline that only appends needs no privilege to read.
            Err(fault) => ListedData::Unseen(format!(
                "jetsink cannot read table {name} ({})",
                fault.detail()
            )),
        })
    }

    async fn forget(&mut self, context: &LedgerContext, first: u64) -> Result<(), Fault> {
        let tables = &context.tables;
        self.create(tables).await?;
        self.lock(tables, true).await?;
        for statement in tables.forget(first) {
            self.connection.query(&statement).await?;
        }
        self.connection.commit().await
    }
}

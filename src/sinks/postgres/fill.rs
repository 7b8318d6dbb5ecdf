//! Runs the updates of `jetsink audit --fill` on a connection of its own.

use tokio_postgres::Client;
use tokio_util::task::AbortOnDropHandle;

use super::PostgresSettings;
use super::connect::connect;
use super::copy_text::sql_literal;
use super::error::Classifier;
use super::query::query;
use super::session::InsertMethod;
use crate::delivery::BoxFuture;
use crate::disposition::Fault;
use crate::sinks::kit::table::{TableLayout, Update, Updater, qualified};

/// Limits the wait for a locked row, during which the transaction's other rows block the daemon.
const SET_UP: &str = "SET LOCAL lock_timeout = '10s'";

pub(super) struct PostgresUpdater {
    client: Client,
    _connection: AbortOnDropHandle<()>,
    table: String,
    classifier: Classifier,
}

impl PostgresUpdater {
    pub(super) async fn open(
        settings: &PostgresSettings,
        layout: &TableLayout,
    ) -> Result<Self, Fault> {
        let (client, connection) = connect(settings).await?;
        let name = &settings.table.table;
        Ok(Self {
            client,
            _connection: connection,
            table: qualified(name),
            classifier: Classifier {
                table: name.rsplit('.').next().unwrap_or(name).to_owned(),
                layout: layout.clone(),
                is_partitioned_by_time: false,
            },
        })
    }
}

impl Updater for PostgresUpdater {
    fn run<'a>(&'a mut self, updates: &'a [Update]) -> BoxFuture<'a, Result<u64, Fault>> {
        Box::pin(async move {
            // The statements of one query are one transaction.
            let mut statements = vec![SET_UP.to_owned()];
            for update in updates {
                let literals: Vec<_> = update
                    .values
                    .iter()
                    .map(|(_, value)| sql_literal(value))
                    .collect();
                statements.push(update.sql(&self.table, &literals));
            }
            let responses = query(&self.client, &statements.join("; ")).await;
            let responses = responses.map_err(|error| {
                self.classifier
                    .failure(&error, InsertMethod::Staged)
                    .into_fault()
            })?;
            Ok(responses.row_counts().sum())
        })
    }
}

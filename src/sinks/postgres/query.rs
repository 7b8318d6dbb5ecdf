//! Runs plain SQL, since poolers lose prepared statements.

use std::pin::pin;

use futures_util::StreamExt as _;
use jetsink_sinks_table::IntegerRows;
use tokio_postgres::{Client, Error, SimpleQueryMessage};

/// The responses to the statements of one request.
#[derive(Default)]
pub(super) struct Responses(Vec<SimpleQueryMessage>);

impl Responses {
    /// Runs statements, and keeps the responses that come before any error.
    ///
    /// After an error, this waits until the server is ready again. The client's own methods return
    /// earlier. If the error has ended the transaction, pgbouncer then forwards the next request on
    /// a connection that it is about to release, and drops the response.
    pub(super) async fn receive(&mut self, client: &Client, sql: &str) -> Result<(), Error> {
        let mut responses = pin!(client.simple_query_raw(sql).await?);
        while let Some(response) = responses.next().await {
            if response.as_ref().is_err_and(|error| error.code().is_some()) {
                // The stream ends at `ReadyForQuery`, or fails with the connection.
                responses.next().await;
            }
            self.0.push(response?);
        }
        Ok(())
    }

    /// The number of rows of each completed statement.
    pub(super) fn row_counts(&self) -> impl Iterator<Item = u64> {
        self.0.iter().filter_map(|response| {
            if let SimpleQueryMessage::CommandComplete(rows) = response {
                Some(*rows)
            } else {
                None
            }
        })
    }

    /// The first columns of the rows as texts; NULL is empty.
    pub(super) fn texts<const COLUMNS: usize>(&self) -> Vec<[String; COLUMNS]> {
        let rows = self.rows().map(|mut values| {
            std::array::from_fn(|_| values.next().flatten().unwrap_or_default().to_owned())
        });
        rows.collect()
    }

    /// The rows as integers. Any other value counts as NULL.
    pub(super) fn integers(&self) -> IntegerRows {
        let rows = self.rows();
        rows.map(|values| values.map(|value| value?.parse().ok()).collect())
            .collect()
    }

    /// The values of each row.
    pub(super) fn rows(&self) -> impl Iterator<Item = impl Iterator<Item = Option<&str>>> {
        self.0.iter().filter_map(|response| {
            let SimpleQueryMessage::Row(row) = response else {
                return None;
            };
            Some((0..row.len()).map(|column| row.try_get(column).ok().flatten()))
        })
    }
}

/// Runs statements in one request.
pub(super) async fn query(client: &Client, sql: &str) -> Result<Responses, Error> {
    let mut responses = Responses::default();
    responses.receive(client, sql).await?;
    Ok(responses)
}

/// The [texts](Responses::texts) that the statements return.
pub(super) async fn rows<const COLUMNS: usize>(
    client: &Client,
    sql: &str,
) -> Result<Vec<[String; COLUMNS]>, Error> {
    Ok(query(client, sql).await?.texts())
}

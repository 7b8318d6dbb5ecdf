//! Inserts optimistically at a distant server. `COPY` waits for the server twice before its first
//! row, so the rows travel as arrays, in statements that are all sent at once.

use std::pin::pin;

use futures_util::future::join;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jetsink_sinks_table::optimistic::{Chain, CommitFailure, Insertion, OptimisticSession};
use tokio::task::yield_now;
use tokio_postgres::Error;
use tokio_postgres::error::Severity;
use tokio_postgres::types::Type;

use super::{InsertMethod, Session};
use crate::array_insert::{ArrayInsert, TextArray, next_arrays};
use crate::error::Failure;
use crate::query::{Responses, query};

/// Commits with other requests behind it. A `COMMIT` that fails leaves the session outside a
/// transaction, and a pooler would then pass it on in the middle of those requests. So the deferred
/// constraints are checked by a statement, whose failure keeps the transaction open.
const COMMIT_STATEMENTS: [&str; 2] = ["SET CONSTRAINTS ALL IMMEDIATE", "COMMIT"];
/// With the size of a statement, this limits the rows that wait for the socket.
const MAX_STATEMENTS_IN_FLIGHT: usize = 64;

impl OptimisticSession for Session {
    fn suits(&self, Insertion { rows, positions }: &Insertion) -> bool {
        self.distance.is_far()
            && self.array_insert.is_some()
            && self.search_method.is_none()
            && !rows.may_be_stored()
            && !self.needs_stage(rows, positions.clone())
    }

    async fn insert_all(&mut self, insertion: &Insertion, chain: Option<Chain>) -> bool {
        self.waits_for_locks = true;
        let Some(insert) = &self.array_insert else {
            return false;
        };
        // The client sends the requests in this order.
        let (has_begun, inserted) = join(
            self.begin_arrays(insert, chain),
            self.send_arrays(insert, insertion),
        )
        .await;
        has_begun && inserted.is_ok()
    }

    async fn commit(&mut self) -> Result<(), CommitFailure> {
        let committed = query(&self.client, "COMMIT").await;
        committed
            .map(drop)
            .map_err(|error| self.commit_failure(&error))
    }

    async fn undo(&mut self) -> bool {
        self.roll_back(InsertMethod::Direct).await.is_ok()
    }
}

/// A row does not fit, or a statement has failed. The ordinary way finds out why.
struct NotInserted;

impl Session {
    /// Begins a transaction, in a `chain` after committing the open one. Returns whether the table
    /// is still the one that `insert` is made for.
    async fn begin_arrays(&self, insert: &ArrayInsert, chain: Option<Chain>) -> bool {
        let mut sql = format!("{}; {}", self.begin(), insert.enable);
        if chain.is_some() {
            sql = format!("{}; {sql}", COMMIT_STATEMENTS.join("; "));
        }
        let mut responses = Responses::default();
        let result = responses.receive(&self.client, &sql).await;
        if let Some(Chain { report, .. }) = chain {
            let has_committed = responses.row_counts().count() >= COMMIT_STATEMENTS.len();
            let _may_be_cancelled = report.send(match &result {
                Err(error) if !has_committed => Err(self.commit_failure(error)),
                Ok(()) | Err(_) => Ok(()),
            });
        }
        // The last statement returns a row if it has enabled the insert.
        result.is_ok()
            && self.check_version(&responses).is_ok()
            && responses.row_counts().last() == Some(1)
    }

    async fn send_arrays(
        &self,
        insert: &ArrayInsert,
        Insertion { rows, positions }: &Insertion,
    ) -> Result<(), NotInserted> {
        let mut pending = rows.of_messages(positions.clone());
        let statements = std::iter::from_fn(|| next_arrays(&self.converter, rows, &mut pending));
        stream::iter(statements)
            .then(async |arrays| {
                // This sends the previous statement, which the server runs while the next is made.
                yield_now().await;
                arrays
            })
            .map(async |arrays| {
                let arrays = arrays.map_err(|_| NotInserted)?;
                self.execute(insert, arrays).await.map_err(|_| NotInserted)
            })
            .buffered(MAX_STATEMENTS_IN_FLIGHT)
            .try_collect()
            .await
    }

    /// Unlike the client's `execute_typed`, this frees the arrays once they are encoded.
    async fn execute(&self, insert: &ArrayInsert, arrays: Vec<TextArray>) -> Result<(), Error> {
        let parameters = arrays.into_iter().map(|array| (array, Type::TEXT_ARRAY));
        let no_rows = self.client.query_typed_raw(&insert.sql, parameters).await?;
        pin!(no_rows).try_next().await.map(drop)
    }

    fn commit_failure(&self, error: &Error) -> CommitFailure {
        let failure = self.classifier.failure(error, InsertMethod::Direct);
        let is_fatal = error
            .as_db_error()
            .is_none_or(|error| error.parsed_severity() != Some(Severity::Error));
        if is_fatal || matches!(failure, Failure::ConnectionLost) {
            CommitFailure::Unknown(Failure::CommitUnknown.into_fault())
        } else {
            CommitFailure::RolledBack
        }
    }
}

//! Inserts optimistically at a distant server. One request has several statements, and the server
//! runs none of them after a failed one.

use jetsink_sinks_table::optimistic::{Chain, CommitFailure, Insertion, OptimisticSession};
use mysql_async::Error;
use mysql_async::prelude::Queryable as _;
use tokio::task::yield_now;

use super::{Ending, STATEMENT_BYTES, Session};
use crate::connect::{fits_packet, result_sets};
use crate::insert::{Insert, Tuples};
use crate::schema::definition;

/// Room for the rows of a batch with the default `delivery.batch_bytes`.
const REQUEST_BYTES: usize = 12 << 20;

/// The SQL for the first messages of an insertion.
pub(super) struct Request {
    insertion: Insertion,
    sql: Vec<u8>,
    /// The position of the first message that did not fit.
    end: usize,
}

impl OptimisticSession for Session {
    fn suits(&self, insertion: &Insertion) -> bool {
        self.distance.is_far()
            && !self.has_key
            && !self.has_refused_rows
            && !insertion.rows.may_be_stored()
    }

    async fn insert_all(&mut self, insertion: &Insertion, chain: Option<Chain>) -> bool {
        let max_packet = self.connection.max_packet;
        let mut before = format!("{}; ", self.begin_sql(true));
        if chain.is_some() {
            before = format!("{}; {before}", Ending::Commit.sql());
        }
        let first = (self.prepared.take())
            .filter(|prepared| chain.is_some() && prepared.insertion.is_same(insertion))
            .or_else(|| Request::new(&self.insert, max_packet, &before, insertion.clone()));
        let Some(Request { sql, mut end, .. }) = first else {
            if let Some(chain) = chain {
                let _may_be_cancelled = chain.report.send(self.commit().await);
            }
            return false;
        };
        if !matches!(self.send_first(sql, &before, chain).await, Ok(true)) {
            return false;
        }
        while end < insertion.positions.end {
            let mut rest = insertion.clone();
            rest.positions.start = end;
            let Some(request) = Request::new(&self.insert, max_packet, "", rest) else {
                return false;
            };
            end = request.end;
            if self
                .connection
                .client
                .query_drop(request.sql)
                .await
                .is_err()
            {
                return false;
            }
        }
        true
    }

    async fn commit(&mut self) -> Result<(), CommitFailure> {
        let committed = self.end(Ending::Commit).await;
        committed.map_err(|failure| CommitFailure::Unknown(failure.into_fault()))
    }

    async fn undo(&mut self) -> bool {
        self.end(Ending::Rollback).await.is_ok()
    }
}

impl Session {
    /// Sends the request that begins the transaction with the statements `before`. Returns whether
    /// the table is unchanged.
    async fn send_first(
        &mut self,
        sql: Vec<u8>,
        before: &str,
        chain: Option<Chain>,
    ) -> Result<bool, Error> {
        let max_packet = self.connection.max_packet;
        // This returns with the result of the first statement.
        let results = self.connection.client.query_iter(sql).await;
        if let Some(Chain { report, upcoming }) = chain {
            let failure =
                |error| CommitFailure::Unknown(self.classifier.failure(error).into_fault());
            let _may_be_cancelled = report.send(results.as_ref().map(drop).map_err(failure));
            // The committed batch goes on first. The next request is made while the server works.
            yield_now().await;
            self.prepared = upcoming
                .and_then(|upcoming| Request::new(&self.insert, max_packet, before, upcoming));
        }
        let rows = result_sets(results?).await?.concat();
        Ok(definition(&rows) == self.definition)
    }
}

impl Request {
    /// The request begins with the statements `before`. `None` if a message does not fit the table
    /// or the packet.
    fn new(insert: &Insert, max_packet: usize, before: &str, insertion: Insertion) -> Option<Self> {
        // The last row can take a request beyond this size.
        let request_bytes = (max_packet / 4 * 3).clamp(STATEMENT_BYTES, REQUEST_BYTES);
        let mut pending = insertion.positions.clone();
        let mut tuples = Tuples::default();
        let mut values = Vec::new();
        while tuples.bytes() < request_bytes
            && let Some(position) = pending.next()
        {
            let added = insert.add(&insertion.rows, position, &mut values, &mut tuples);
            added.ok()?;
        }
        let sql = insert.statement(before, &tuples, 0..tuples.count());
        (tuples.count() > 0 && fits_packet(&sql, max_packet)).then_some(Self {
            insertion,
            sql,
            end: pending.start,
        })
    }
}

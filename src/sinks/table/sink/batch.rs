//! Encodes the messages of one batch into rows, and stores the rows in their tables.
//!
//! The write loop that all sinks share drives this code through [`Writer`]. It groups the messages
//! by `partition`, which here means by table. For each group it calls `begin`, then `encode` for
//! each message, then `finish` and `store`. After a failure, it can call `store` again for some of
//! the messages.
//!
//! With the setting `key`, a message replaces the row of its key only if its *rank*
//! (`stream_created`, sequence) is higher. Without `key`, ranks and histories have no effect.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use jetsink_delivery::{BoxFuture, WriteBatch};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::Identity;
use jetsink_message::record::Record;
use jetsink_sinks_kit::driver::{Call, Grouping, Writer};

use super::attempt::StoreAttempt;
use super::keyed::{KeyedTable, lost_original_refusal};
use super::{BoundStream, OpenTable, TableSink};
use crate::encoder::RowEncoder;
use crate::history::TableHistory;
use crate::optimistic::{Insertion, WaitingBatch};
use crate::rows::BatchRows;
use crate::version::Rank;

/// The approximate memory limit for the rows of a batch. It applies if expressions or the setting
/// `rows` can make rows larger than their messages. Further messages wait for the next write.
const MAX_BATCH_BYTES: usize = 32 << 20;

/// Writes one batch.
pub(super) struct TableBatchWriter<'a> {
    sink: &'a TableSink,
    /// For each table, the record of lost and reused stream sequences, from which each message gets
    /// its rank.
    histories: &'a [TableHistory],
    /// The redriven dead letters to refuse. They would rank with the sequence of their original,
    /// which the stream has lost and may have reused.
    lost_originals: HashSet<Identity>,
    /// The ranks of the messages from `jetsink restore`, which are the ranks of their originals.
    restored: HashMap<Identity, Rank>,
    /// The messages must be stored in order.
    is_strict: bool,
    /// The messages of each subject must be stored in order.
    keeps_key_order: bool,
    /// The size of the rows so far. `None` if [`MAX_BATCH_BYTES`] does not apply.
    expanded_bytes: Option<AtomicUsize>,
}

/// The rows of one batch for one table.
pub(super) struct TableRequest<'a> {
    table: &'a OpenTable,
    history: &'a TableHistory,
    encoder: RowEncoder<'a>,
    rows: BatchRows,
    /// How many messages are encoded. Those beyond `MAX_BATCH_BYTES` follow without rows, and are
    /// deferred to the next write.
    encoded: usize,
    /// The finished rows. `finish` moves `rows` here, so that another thread can read them.
    shared: Option<Arc<BatchRows>>,
    /// Offers the rows to the commit of the previous batch, until `store` is called.
    waiting: Option<WaitingBatch<'a>>,
}

impl<'a> TableBatchWriter<'a> {
    /// Prepares the write. With `key`, this can query the tables and the stream to rank the
    /// messages.
    pub(super) async fn new(
        sink: &'a TableSink,
        stream: &'a BoundStream,
        batch: &WriteBatch,
    ) -> Result<Self, Fault> {
        let histories = sink.histories(stream).await?;
        Ok(Self {
            sink,
            histories,
            lost_originals: sink.lost_originals(batch, histories).await?,
            restored: Box::pin(sink.restored_ranks(batch, histories)).await?,
            is_strict: batch.stops_at_first_failure(),
            keeps_key_order: batch.keeps_key_order(),
            expanded_bytes: sink.layout.can_expand().then(AtomicUsize::default),
        })
    }
}

impl<'sink> Writer for TableBatchWriter<'sink> {
    /// `None` for messages without a table, which [`partition`](Self::partition) refuses.
    type Request = Option<TableRequest<'sink>>;

    fn grouping(&self) -> Grouping {
        match self.sink.router {
            Some(_) => Grouping::Partition,
            None => Grouping::Batch,
        }
    }

    fn concurrency(&self) -> usize {
        self.sink.profile.concurrency
    }

    fn partition(&self, record: &Record) -> Result<Arc<str>, Refusal> {
        let table = self.sink.route(record)?;
        // With `strict`, no message may overtake a message for another table. The sequence makes
        // each partition unique, and `have_same_partition` joins only consecutive messages.
        let run = if self.is_strict {
            record.stream_sequence
        } else {
            0
        };
        Ok(format!("{table}.{run}").into())
    }

    fn have_same_partition(&self, previous: &Record, next: &Record) -> bool {
        self.is_strict && self.sink.route(previous) == self.sink.route(next)
    }

    fn begin(&self, messages: &[&Record]) -> Self::Request {
        let (tables, layout) = (&self.sink.tables, &self.sink.row_layout);
        let table = self.sink.route(messages.first()?).ok()?;
        let history = self.histories.get(table)?;
        let mut rows = BatchRows::new(layout);
        rows.is_strict = self.is_strict;
        rows.keeps_key_order = self.keeps_key_order;
        if let Some(parents) = &mut rows.parents {
            parents.is_strict = self.is_strict;
        }
        Some(TableRequest {
            table: tables.get(table)?,
            history,
            encoder: RowEncoder::new(layout, self.sink.payload_mode, history.epochs()),
            rows,
            encoded: 0,
            shared: None,
            waiting: None,
        })
    }

    fn encode(&self, request: &mut Self::Request, record: &Record) -> Result<Destination, Refusal> {
        let request = request.as_mut().ok_or_else(no_table)?;
        if self
            .expanded_bytes
            .as_ref()
            .is_some_and(|size| size.load(Relaxed) >= MAX_BATCH_BYTES)
        {
            request.rows.end_message();
            return Ok(request.table.destination);
        }
        if self.lost_originals.contains(&record.identity()) {
            return Err(lost_original_refusal());
        }
        let before = request.rows.size();
        match self.restored.get(&record.identity()) {
            Some(rank) => request
                .encoder
                .write_ranked(record, *rank, &mut request.rows)?,
            None => request.encoder.write(record, &mut request.rows)?,
        }
        request.encoded += 1;
        if let Some(size) = &self.expanded_bytes {
            size.fetch_add(request.rows.size() - before, Relaxed);
        }
        Ok(request.table.destination)
    }

    fn finish(&self, request: &mut Self::Request, messages: &[&Record]) {
        let (Some(request), Some(first)) = (request, messages.first()) else {
            return;
        };
        let no_rows = BatchRows::new(&self.sink.row_layout);
        let rows = Arc::new(std::mem::replace(&mut request.rows, no_rows));
        request.shared = Some(Arc::clone(&rows));
        // With several tables, the previous batch could wait for the locks of these rows.
        if self.sink.router.is_none()
            && let Some(batches) = request.table.database.waiting_batches()
        {
            let positions = 0..messages.len();
            let insertion = Insertion { rows, positions };
            request.waiting = Some(batches.add(first.stream_sequence, insertion));
        }
    }

    fn store<'a>(
        &'a self,
        request: &'a mut Self::Request,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let Some(TableRequest {
                table,
                history,
                encoder,
                encoded,
                shared: Some(rows),
                waiting,
                ..
            }) = request
            else {
                return Err(Fault::Refused(no_table()));
            };
            *waiting = None;
            let layout = &self.sink.row_layout;
            for deferred in *encoded..call.positions().end {
                call.report(deferred, Err(Fault::Deferred));
            }
            // With `parent_key`, a message with an empty array still has a parent row to store.
            let needed = rows.parents.as_deref().unwrap_or(rows);
            if needed.of_messages(call.positions()).is_empty() {
                return Ok(());
            }
            let mut attempt = StoreAttempt::new(call, &table.earlier_attempts);
            // With `key`, the write must also watch for sequences that the stream has reused.
            match self.sink.followed_stream() {
                Some(stream) => {
                    let keyed = KeyedTable {
                        sink: self.sink,
                        target: table,
                        history,
                        stream: &*stream,
                    };
                    keyed
                        .store(rows, &encoder.epochs, &self.restored, &mut attempt)
                        .await?;
                }
                None => drop(table.store(self.sink, rows, &mut attempt).await?),
            }
            attempt.finish();
            // Keep a stored row as a sample. After later failures, inserting the sample shows
            // whether the table or the messages are at fault.
            let stored = call
                .positions()
                .zip(call.messages())
                .filter(|(position, _)| !call.has_failed(*position))
                .find_map(|(position, record)| Some((rows.of_message(position).next()?, record)));
            if let Some(row) =
                stored.and_then(|(row, record)| rows.as_test_row(row, layout, record))
            {
                *table.accepted_row.lock() = Some(Arc::new(row));
            }
            Ok(())
        })
    }
}

fn no_table() -> Refusal {
    Refusal::by_sink("the message has no table")
}

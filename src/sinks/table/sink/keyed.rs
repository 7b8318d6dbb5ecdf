//! Writes to a table with the setting `key`, where the message with the higher version
//! (`stream_created`, sequence) keeps the row of a key.
//!
//! A NATS server that has lost messages reuses their sequences: the stream *steps back*. New
//! messages then need a later `stream_created`, a new *epoch*, to replace the rows of the lost
//! messages. A [`TableHistory`] decides when an epoch begins. This file *scans* the table for its
//! epochs after a reconnect or a *bind* (attaching to the durable), and repeats a write whose
//! epochs were outdated.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{OlderStream, SinkNotice, StreamHistory, StreamUnavailable, WriteBatch};
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::envelope::Identity;
use tokio::time::timeout;
use tracing::warn;

use super::attempt::StoreAttempt;
use super::other_streams::other_stream_refusal;
use super::{BoundStream, Database, OpenTable, TableSink};
use crate::deletes::Replacement;
use crate::epochs::{Epoch, EpochQuery, Epochs};
use crate::history::{RankedMessage, TableHistory, WriteVerdict};
use crate::layout::original_of;
use crate::rows::BatchRows;
use crate::version::Rank;

/// The timeout for a scan that jetsink can do without.
const SCAN_TIMEOUT: Duration = Duration::from_secs(10);
/// The most writes of the same rows in one call. Each repetition follows a new epoch or a scan.
const MAX_WRITE_ATTEMPTS: usize = 4;

/// A table with `key`, its known epochs, and a reader of the stream.
pub(super) struct KeyedTable<'a> {
    pub(super) sink: &'a TableSink,
    pub(super) target: &'a OpenTable,
    pub(super) history: &'a TableHistory,
    pub(super) stream: &'a dyn StreamHistory,
}

impl KeyedTable<'_> {
    /// Stores the messages of the attempt, whose rows were encoded with `epochs`. If the history
    /// assigns other epochs, the rows are changed and written again.
    ///
    /// The `restored` messages come from `jetsink restore`. They have versions of an earlier
    /// stream, so the epochs of the present stream do not apply to them.
    pub(super) async fn store(
        &self,
        rows: &Arc<BatchRows>,
        epochs: &Epochs,
        restored: &HashMap<Identity, Rank>,
        attempt: &mut StoreAttempt<'_>,
    ) -> Result<(), Fault> {
        let call = attempt.call;
        let mut rows = Arc::clone(rows);
        let (mut positions, mut messages): (Vec<_>, Vec<_>) = call
            .positions()
            .zip(call.messages())
            .filter(|(_, record)| !restored.contains_key(&record.identity()))
            .map(|(position, record)| (position, RankedMessage::new(record, epochs)))
            .unzip();
        for _ in 0..MAX_WRITE_ATTEMPTS {
            self.scan_if_needed().await?;
            let prepared = self.history.prepare(&mut messages, self.stream).await;
            if prepared.map_err(unavailable)? {
                let created = messages.iter().map(|message| message.created);
                let created: Vec<_> = positions.iter().copied().zip(created).collect();
                rows = Arc::new(rows.with_stream_created(&self.sink.row_layout, &created));
            }
            let conflicting_versions = self.target.store(self.sink, &rows, attempt).await?;
            (positions, messages) = positions
                .into_iter()
                .zip(messages)
                .filter(|(position, _)| !call.has_failed(*position))
                .unzip();
            let has_skipped_rows = self.sink.dialect.replacement == Replacement::Immediate
                && !conflicting_versions.is_empty()
                && positions.len() == call.positions().len();
            let hidden =
                self.hidden_by_other_streams(&rows, &conflicting_versions, &positions, call);
            let hidden = Box::pin(hidden).await?;
            let review = self.history.review(
                &messages,
                conflicting_versions,
                has_skipped_rows,
                self.stream,
            );
            if let WriteVerdict::Done { undecided } = review.await.map_err(unavailable)? {
                for position in undecided
                    .into_iter()
                    .filter_map(|index| positions.get(index))
                    .filter(|position| !hidden.contains(position))
                {
                    call.report(*position, Err(Fault::Refused(undecided_copy_refusal())));
                }
                for position in hidden {
                    call.report(position, Err(Fault::Refused(other_stream_refusal())));
                }
                return Ok(());
            }
        }
        Err(Fault::throttled("the stream keeps reusing its sequences"))
    }

    async fn scan_if_needed(&self) -> Result<(), Fault> {
        if self.history.needs_scan(self.stream) {
            let connects = self.stream.connects();
            let in_table = self
                .sink
                .scan_if_possible(self.target.version_table())
                .await?;
            self.history.note_scan(&in_table, Some(connects));
        }
        Ok(())
    }
}

impl TableSink {
    /// Returns the reader with which to check the stream for lost messages. `None` if the sink has
    /// no `key`, or has no reader yet.
    pub(super) fn followed_stream(&self) -> Option<Arc<dyn StreamHistory>> {
        if self.layout.key.is_empty() {
            return None;
        }
        self.stream_history.lock().clone()
    }

    /// Returns the history of each table. With `key`, the first call reads the whole tables.
    pub(super) async fn histories<'a>(
        &self,
        stream: &'a BoundStream,
    ) -> Result<&'a [TableHistory], Fault> {
        let read = async || {
            let mut histories = Vec::new();
            for table in &self.tables {
                histories.push(self.read_history(table, stream).await?);
            }
            Ok::<_, Fault>(histories)
        };
        Ok(stream.histories.get_or_try_init(read).await?)
    }

    /// Scans the tables and checks their newest rows against the stream. This cannot wait for a
    /// write, since new messages soon hide that a stream has stepped back. Failures are ignored
    /// here: the first write repeats the work and reports them.
    pub(super) async fn compare_with_stream(&self) {
        let bound = self.stream();
        // If the server's creation time needs a correction, the scan has no time limit, so it must
        // not delay the bind.
        if bound.correction.is_some() {
            return;
        }
        let Some(stream) = self.followed_stream() else {
            return;
        };
        for history in bound.histories.get().into_iter().flatten() {
            history.invalidate_scan();
        }
        let histories = self.histories(&bound).await.unwrap_or_default();
        for (target, history) in self.tables.iter().zip(histories) {
            let table = KeyedTable {
                sink: self,
                target,
                history,
                stream: &*stream,
            };
            if table.scan_if_needed().await.is_ok()
                && history.verify_newest_row(&*stream).await.is_err()
            {
                return;
            }
        }
    }

    /// Builds the history of a table from a scan. If the server reports a creation time that is too
    /// late, only the rows have the right time, so the scan must succeed.
    async fn read_history(
        &self,
        target: &OpenTable,
        stream: &BoundStream,
    ) -> Result<TableHistory, Fault> {
        let database = target.version_table();
        let mut connects = self.followed_stream().map(|stream| stream.connects());
        let correction = stream.correction.as_ref();
        let mut epochs = Epochs::since(stream.created);
        let mut in_table = Vec::new();
        if let Some(OlderStream { age, end }) = correction
            && !self.layout.key.is_empty()
        {
            let scanned = self.scan(database).await;
            in_table = scanned.map_err(|fault| Fault::sink_down(&fault))?;
            let last_sequence = end.last_sequence().await.ok_or_else(|| {
                Fault::sink_down(
                    "jetsink cannot read the stream, so it cannot tell which rows are from it",
                )
            })?;
            let (reported, _) = Epoch::without_steps(&in_table, stream.created);
            epochs = Epochs::recover(reported, *age, last_sequence);
        } else if connects.is_some() {
            match self.scan_if_possible(database).await {
                Ok(scanned) => in_table = scanned,
                // A missing table must not stop the others. Its own writes repeat the scan.
                Err(_) if self.tables.len() > 1 => connects = None,
                Err(fault) => return Err(fault),
            }
            self.note_earlier_bucket(target, &in_table, &epochs).await;
        }
        let history = TableHistory::new(epochs);
        history.note_scan(&in_table, connects);
        Ok(history)
    }

    /// Reads the range of sequences for each value of `stream_created` in the table.
    pub(super) async fn scan(&self, database: &dyn Database) -> Result<Vec<Epoch>, Fault> {
        let query = EpochQuery::new(
            self.layout.of_versions(),
            &self.source.stream,
            self.dialect.microseconds,
        );
        let rows = database
            .select_positions(query.sql(&database.table()))
            .await?;
        Ok(rows.iter().filter_map(|row| Epoch::read(row)).collect())
    }

    /// Scans with a timeout, since a very large table must not stop the pipeline. Without the scan,
    /// epochs are learned from the rows that messages fail to replace.
    async fn scan_if_possible(&self, database: &dyn Database) -> Result<Vec<Epoch>, Fault> {
        let scan = async {
            match self.scan(database).await {
                // An idle connection can be dead.
                Err(fault) if fault.is_unclear() => self.scan(database).await,
                scanned => scanned,
            }
        };
        let cause = match timeout(SCAN_TIMEOUT, scan).await {
            Ok(scanned @ (Ok(_) | Err(Fault::SinkDown { .. }))) => return scanned,
            Ok(Err(fault)) => fault.detail().to_owned(),
            Err(_) => format!("the query took longer than {SCAN_TIMEOUT:?}"),
        };
        warn!(
            table = database.table(),
            cause,
            "jetsink cannot scan the versions of the rows, and continues without the scan; it will notice lost \
             writes of the server only when a message looks older than its row"
        );
        Ok(Vec::new())
    }

    /// Tells the operator of rows from an earlier key-value bucket of this name. Deleting a bucket
    /// sends no delete for its keys.
    async fn note_earlier_bucket(&self, target: &OpenTable, in_table: &[Epoch], epochs: &Epochs) {
        let created = epochs.created_before_steps(0);
        let is_earlier = |epoch: &Epoch| epoch.newest().created < created;
        if !self.layout.is_of_bucket || !in_table.iter().any(is_earlier) {
            return;
        }
        let stream = &self.source.stream;
        let table = target.database.table();
        // The rows of a restored bucket keep the time of the earlier bucket.
        if self.begins_with_restore(epochs).await == Some(true) {
            let earlier = in_table.iter().filter(|epoch| is_earlier(epoch));
            let newest = earlier.map(Epoch::newest).max_by_key(|row| row.created);
            if let Some((newest, restored)) = newest.zip(self.last_restored(epochs).await)
                && newest.sequence > restored.sequence
            {
                let detail = format!(
                    "table {table} has newer changes than the restore of stream {stream}, and keeps them, so it \
                     differs from the bucket. To roll the table back too, fill a new table"
                );
                self.notices.add(SinkNotice::NeedsAttention { detail });
            }
            return;
        }
        if self.layout.ledger.is_some() {
            let detail = format!(
                "ledger {table} has keys of an earlier bucket: stream {stream} was created again, and \
                 keys that the new bucket lacks keep their rows until you delete them"
            );
            return self.notices.add(SinkNotice::NeedsAttention { detail });
        }
        let condition = self.layout.earlier_streams_condition(
            stream,
            created,
            self.dialect.syntax.time_literal,
        );
        let tables = std::iter::once(&target.database).chain(&target.parents);
        let statements =
            tables.map(|table| format!("DELETE FROM {} WHERE {condition};", table.table()));
        let sql = self
            .dialect
            .syntax
            .for_operator_in_utc(&statements.collect::<Vec<_>>().join(" "));
        // Otherwise the statement would also delete live keys that the durable has left out.
        let history = self.stream_history.lock().clone();
        let remedy = if history.is_some_and(|history| history.reads_every_key()) {
            format!(
                "If no other stream writes to the table, and the bucket has all its keys and none of them from jetsink restore, delete those rows with: {sql}"
            )
        } else {
            "The durable does not read the bucket from its beginning, so jetsink cannot tell which keys those are; \
     a new durable without a start shows them".to_owned()
        };
        let detail = format!(
            "table {table} has rows of an earlier bucket: stream {stream} was created again, and \
     keys that the new bucket lacks keep their rows. {remedy}"
        );
        self.notices.add(SinkNotice::NeedsAttention { detail });
    }

    /// Returns the redriven dead letters of the batch whose originals the stream has lost. Such a
    /// message takes its original's sequence, which may be reused now, so it could replace a newer
    /// row.
    pub(super) async fn lost_originals(
        &self,
        batch: &WriteBatch,
        histories: &[TableHistory],
    ) -> Result<HashSet<Identity>, Fault> {
        let mut lost = HashSet::new();
        let Some(stream) = self.followed_stream() else {
            return Ok(lost);
        };
        let redriven: Vec<_> = batch
            .records()
            .filter_map(|record| Some((record, original_of(record)?)))
            .collect();
        for (table, history) in histories.iter().enumerate() {
            // The encoder refuses a message of an earlier stream.
            let began = history.epochs().began;
            let (messages, originals): (Vec<_>, Vec<_>) = redriven
                .iter()
                .filter(|(_, original)| original.stored_at >= began)
                .filter(|(record, _)| self.route(record) == Ok(table))
                .map(|(record, original)| (record.identity(), *original))
                .unzip();
            let are_lost = history.are_lost(originals.clone(), &*stream).await;
            let verdicts = originals.into_iter().zip(are_lost.map_err(unavailable)?);
            for (message, (original, is_lost)) in messages.into_iter().zip(verdicts) {
                // Without a step back, a copy has a higher sequence than its original.
                if is_lost || (original != message && original.sequence >= message.sequence) {
                    lost.insert(message);
                }
            }
        }
        Ok(lost)
    }

    /// Returns whether a row with the sequence of this message proves that the message is stored,
    /// or `None` if the table or the stream cannot be read.
    pub(super) async fn can_recognize(&self, message: Identity) -> Option<bool> {
        if self.layout.of_versions().timestamp().is_some() {
            return Some(true);
        }
        let Some(history) = self.followed_stream() else {
            return Some(true);
        };
        let stream = self.stream();
        for table in self.histories(&stream).await.ok()? {
            if table.is_ambiguous(message, &*history).await.ok()? {
                return Some(false);
            }
        }
        Some(true)
    }
}

/// Returns the refusal for a message that [`TableSink::lost_originals`] has found.
pub(super) fn lost_original_refusal() -> Refusal {
    Refusal::by_sink(
        "the stream has lost the original of this message, or may have, so jetsink cannot tell \
         whether the row of its key is newer; publish it as a new message, or write the row yourself",
    )
}

fn undecided_copy_refusal() -> Refusal {
    Refusal::by_sink(
        "the row of its key may be that of a message which the stream has lost, so jetsink cannot \
         tell which is newer; publish it as a new message, or write the row yourself",
    )
}

/// Returns the fault for an unreadable stream. It is throttling, so that it does not count against
/// the messages.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn unavailable(error: StreamUnavailable) -> Fault {
    Fault::throttled(format!(
        "jetsink cannot read the stream, so it cannot tell which message of a key is newer: {error}"
    ))
}

//! Finds the messages of a batch that `jetsink restore` has published, and ranks them.
//!
//! In a table with the setting `key`, a message replaces the row of its key only if its *rank*
//! (`stream_created`, sequence) is higher. A restored message normally takes the rank of its
//! *original* in the earlier stream, so that it replaces no newer row. Otherwise it *ranks as new*,
//! like any message of the present stream. [`RestoredRanks`] decides; this file reads the table and
//! the stream for it.

use std::collections::{BTreeSet, HashMap};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jetsink_base::clock::Timestamp;
use jetsink_delivery::WriteBatch;
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Headers, Identity};
use parking_lot::Mutex;

use super::TableSink;
use super::keyed::{KeyedTable, unavailable};
use crate::epochs::Epochs;
use crate::history::{CONCURRENCY, RestoredRanks, TableHistory};
use crate::version::Rank;

/// This many of the oldest rows, and as many of the newest, are checked for restored messages that
/// rank as new.
const SAMPLED_ROWS: usize = 32;

/// A restored message, or a redriven copy of one.
struct RestoredMessage {
    identity: Identity,
    /// The sequence that the restore has given the message in the present stream.
    restored_sequence: u64,
    original: Identity,
}

impl TableSink {
    /// Returns the rank of each message of the batch that ranks as a message of an earlier stream.
    pub(super) async fn restored_ranks(
        &self,
        batch: &WriteBatch,
        histories: &[TableHistory],
    ) -> Result<HashMap<Identity, Rank>, Fault> {
        let mut found = HashMap::new();
        let Some(stream) = self.followed_stream() else {
            return Ok(found);
        };
        for (index, (target, history)) in self.tables.iter().zip(histories).enumerate() {
            let table = KeyedTable {
                sink: self,
                target,
                history,
                stream: &*stream,
            };
            let messages = table.restored_among(batch, index).await?;
            let Some(first) = messages.first() else {
                continue;
            };
            let read = || table.read_ranks(first.restored_sequence);
            let mut ranks = history.restored.get_or_try_init(read).await?.lock();
            for message in &messages {
                let rank = ranks.rank(message.restored_sequence, message.original);
                found.extend(rank.map(|rank| (message.identity, rank)));
            }
        }
        Ok(found)
    }

    /// Returns whether the first message of the stream is a restored one; `None` if it cannot be
    /// read.
    pub(super) async fn begins_with_restore(&self, epochs: &Epochs) -> Option<bool> {
        let stream = self.followed_stream()?;
        let first = stream.first_from(1).await.ok()??;
        let headers = stream.headers(first.sequence).await.ok()??;
        Some(Identity::before_restores(&headers, &self.source.stream, epochs.began).is_some())
    }

    /// Returns the original of the stream's last message, if that is a restored one.
    pub(super) async fn last_restored(&self, epochs: &Epochs) -> Option<Identity> {
        let stream = self.followed_stream()?;
        let last = stream.last_sequence().await.ok()??;
        let headers = stream.headers(last).await.ok()??;
        Identity::before_restores(&headers, &self.source.stream, epochs.began)
    }
}

impl KeyedTable<'_> {
    /// Returns the restored messages of the batch that go to this table. `index` is the table's
    /// position among the sink's tables.
    async fn restored_among(
        &self,
        batch: &WriteBatch,
        index: usize,
    ) -> Result<Vec<RestoredMessage>, Fault> {
        let began = self.history.epochs().began;
        let mut restored = Vec::new();
        let mut redriven = Vec::new();
        for record in batch.records() {
            let identity = record.identity();
            let rejected = identity.before_redrives(&record.headers, &self.sink.source.stream);
            let original = self.original(&record.headers, began);
            let is_redriven = rejected != identity && rejected.stored_at >= began;
            if (original.is_none() && !is_redriven) || self.sink.route(record) != Ok(index) {
                continue;
            }
            match original {
                Some(original) => restored.push(RestoredMessage {
                    identity,
                    restored_sequence: identity.sequence,
                    original,
                }),
                None => redriven.push((identity, rejected.sequence)),
            }
        }
        // A redrive replaces the headers of the restore, which only the stream still has.
        let sequences = redriven.iter().map(|(_, sequence)| *sequence).collect();
        let headers = self.read_headers(sequences).await?;
        for ((identity, restored_sequence), headers) in redriven.into_iter().zip(headers) {
            if let Some(original) = headers.and_then(|headers| self.original(&headers, began)) {
                restored.push(RestoredMessage {
                    identity,
                    restored_sequence,
                    original,
                });
            }
        }
        Ok(restored)
    }

    /// Builds the table's [`RestoredRanks`] from its rows. `first` is the sequence of the first
    /// restored message that this process writes.
    async fn read_ranks(&self, first: u64) -> Result<Mutex<RestoredRanks>, Fault> {
        let epochs = self.history.epochs();
        let in_table = self.sink.scan(self.target.version_table()).await?;
        let mut new_from = None;
        if in_table
            .iter()
            .any(|epoch| epochs.contains(epoch.newest().created))
        {
            new_from = self.first_ranked_as_new(&epochs).await?;
        }
        let mut ranks = RestoredRanks::new(&in_table, &epochs, new_from);
        // `ranks` notices when the originals' sequences start over. That can happen exactly where
        // an earlier process stopped, so it must also see the preceding message.
        if first > 1
            && let Some(headers) = self.stream.headers(first - 1).await.map_err(unavailable)?
            && let Some(original) = self.original(&headers, epochs.began)
        {
            ranks.rank(first - 1, original);
        }
        Ok(Mutex::new(ranks))
    }

    /// Returns the sequence from which stored rows rank restored messages as new, as jetsink 0.5
    /// did for all of them. Later messages must then rank as new too, or they could not replace
    /// those rows.
    async fn first_ranked_as_new(&self, epochs: &Epochs) -> Result<Option<u64>, Fault> {
        let database = self.target.version_table();
        let select = self.sink.layout.of_versions().select_sequences_since(
            &database.table(),
            &self.sink.source.stream,
            epochs.created_before_steps(0),
            self.sink.dialect.syntax.time_literal,
        );
        let mut sequences = BTreeSet::new();
        for direction in ["ASC", "DESC"] {
            let sql = format!("{select} {direction} LIMIT {SAMPLED_ROWS}");
            let rows = database.select_positions(sql).await?;
            sequences.extend(rows.into_iter().flatten().flatten().map(i64::unsigned_abs));
        }
        let headers = self
            .read_headers(sequences.iter().copied().collect())
            .await?;
        if headers
            .iter()
            .flatten()
            .any(|headers| self.original(headers, epochs.began).is_some())
        {
            return Ok(sequences.first().copied());
        }
        // A message that the stream has removed may have been a restored one.
        let mut messages = sequences.into_iter().zip(headers);
        Ok(messages
            .find(|(_, headers)| headers.is_none())
            .map(|(sequence, _)| sequence))
    }

    async fn read_headers(&self, sequences: Vec<u64>) -> Result<Vec<Option<Headers>>, Fault> {
        let requests: Vec<_> = sequences
            .into_iter()
            .map(|sequence| self.stream.headers(sequence))
            .collect();
        let responses = stream::iter(requests).buffered(CONCURRENCY).boxed();
        responses.try_collect().await.map_err(unavailable)
    }

    /// Returns the original that the headers of a restored message name. `began` is when the
    /// present stream began.
    fn original(&self, headers: &Headers, began: Timestamp) -> Option<Identity> {
        Identity::before_restores(headers, &self.sink.source.stream, began)
    }
}

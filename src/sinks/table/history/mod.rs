//! Keeps a table with the setting `key` correct when its stream *steps back*: the NATS server has
//! lost its last messages, as in a crash, and gives their sequences to new messages.
//!
//! A message replaces the row of its key only if its version (`stream_created`, sequence) is
//! higher. Suppose that the table has a row with sequence 100, and the stream restarts at 90. The
//! new messages 90 to 100 would look older than that row. So from 90 on, messages get a later
//! `stream_created`, which is called a new *epoch*. A *lost row* is the row of a lost message.
//!
//! A writer calls [`TableHistory::prepare`], writes, and calls [`TableHistory::review`]. jetsink
//! asks the stream for proof of a loss after a *scan* (a query for the table's epochs), when a
//! sequence arrives out of order, and when a message has failed to replace a row. Messages that
//! arrive in order and replace their rows cost no request.

mod proof;
mod recent;
mod restored;
mod state;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jetsink_delivery::{StreamHistory, StreamUnavailable};
use jetsink_message::envelope::Identity;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tracing::warn;

use self::proof::{Presence, StreamQueries};
pub(super) use self::restored::RestoredRanks;
pub(super) use self::state::RankedMessage;
use self::state::{HistoryState, LossEvidence};
use super::epochs::{Epoch, Epochs, StepBack};
use super::version::RowVersion;

/// How many messages are read from the stream at once.
pub(super) const CONCURRENCY: usize = 16;
/// The most rows whose times are compared with the stream after one write.
const MAX_COMPARED_ROWS: usize = 16;

/// Tracks the epochs and the lost messages of the stream for one table.
#[derive(Debug)]
pub(super) struct TableHistory {
    state: Mutex<HistoryState>,
    /// The versions for messages that `jetsink restore` has published. They are read from the table
    /// when the first such message arrives.
    pub(super) restored: OnceCell<Mutex<RestoredRanks>>,
}

/// Says whether a write is final.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum WriteVerdict {
    /// The messages must be written again, since some have a later epoch now or a scan is due.
    Repeat,
    /// Each message is stored or older than its row, except the redriven dead letters at the
    /// indexes `undecided`. A lost row may have kept those out. Their sequence comes from a header,
    /// which is not trusted to start an epoch, so the caller refuses them.
    Done { undecided: Vec<usize> },
}

impl TableHistory {
    pub(super) fn new(epochs: Epochs) -> Self {
        Self {
            state: Mutex::new(HistoryState::new(epochs)),
            restored: OnceCell::new(),
        }
    }

    /// Records the epochs that a scan has found in the table. `connects` is how often the NATS
    /// client had connected before the scan.
    pub(super) fn note_scan(&self, in_table: &[Epoch], connects: Option<u64>) {
        let mut state = self.state.lock();
        state.note_scan(in_table);
        state.scanned_at_connect = connects;
    }

    /// Returns whether the table must be scanned again, as after a reconnect. The server may then
    /// have restarted, and lost messages that other daemons have stored.
    pub(super) fn needs_scan(&self, stream: &dyn StreamHistory) -> bool {
        self.state.lock().scanned_at_connect != Some(stream.connects())
    }

    pub(super) fn invalidate_scan(&self) {
        self.state.lock().scanned_at_connect = None;
    }

    pub(super) fn epochs(&self) -> Epochs {
        self.state.lock().epochs.clone()
    }

    /// Checks, once per scan, whether the stream still has the message of the table's newest row.
    /// This is urgent, since the evidence can vanish once the stream grows beyond that sequence
    /// again.
    pub(super) async fn verify_newest_row(
        &self,
        stream: &dyn StreamHistory,
    ) -> Result<(), StreamUnavailable> {
        let Some(row) = self.state.lock().unverified_row else {
            return Ok(());
        };
        let is_lost = StreamQueries::new(stream).is_row_lost(row).await?;
        let mut state = self.state.lock();
        state.unverified_row.take_if(|newest| *newest == row);
        if is_lost {
            state.lost_row = Some(row);
        }
        Ok(())
    }

    /// Returns, for each of these messages, whether the stream has lost it or may have.
    pub(super) async fn are_lost(
        &self,
        originals: Vec<Identity>,
        stream: &dyn StreamHistory,
    ) -> Result<Vec<bool>, StreamUnavailable> {
        let presences = presences(&StreamQueries::new(stream), originals.clone()).await?;
        let state = self.state.lock();
        let is_lost = |(presence, original): (Presence, Identity)| match presence {
            Presence::Present => false,
            Presence::Lost => true,
            Presence::Unknown => state.is_reused(original.sequence),
        };
        Ok(presences.into_iter().zip(originals).map(is_lost).collect())
    }

    /// Returns whether a row with the sequence of this message can be that of another message.
    pub(super) async fn is_ambiguous(
        &self,
        message: Identity,
        stream: &dyn StreamHistory,
    ) -> Result<bool, StreamUnavailable> {
        self.verify_newest_row(stream).await?;
        if self.are_lost(vec![message], stream).await? == [true] {
            return Ok(true);
        }
        let state = self.state.lock();
        let is_ahead = |step: &StepBack| step.first_sequence > message.sequence;
        let is_unreplaced = |row| !state.epochs.supersedes(row);
        Ok(state.lost_row.is_some_and(is_unreplaced)
            || state.epochs.steps().iter().any(is_ahead)
            || state.recent.with_same_sequence(message).is_some())
    }

    /// Gives each message its epoch, before a write. Returns whether any message's epoch has
    /// changed.
    pub(super) async fn prepare(
        &self,
        messages: &mut [RankedMessage],
        stream: &dyn StreamHistory,
    ) -> Result<bool, StreamUnavailable> {
        self.verify_newest_row(stream).await?;
        let queries = StreamQueries::new(stream);
        let loss_evidence = self.state.lock().loss_evidence(messages);
        let lost_message = match loss_evidence {
            Some(LossEvidence::Lost(message)) => Some(message),
            Some(LossEvidence::Overtaken(message)) => {
                (queries.presence(message).await? == Presence::Lost).then_some(message)
            }
            None => None,
        };
        let lost_message = lost_message.map(|message| self.state.lock().version_of(message));
        let lost_row = self.state.lock().lost_row;
        for row in [lost_message, lost_row].into_iter().flatten() {
            self.start_epoch_after(row, messages, &queries).await?;
        }
        self.assign_epochs(messages, &queries).await
    }

    /// Decides whether a write is final, and starts a new epoch if a lost row has kept a message
    /// out.
    ///
    /// `rows` includes the version of each stored row that a message has failed to replace.
    /// `has_skipped_rows` says that the database has certainly skipped a message; otherwise `rows`
    /// may only be the rows that these messages have just written.
    pub(super) async fn review(
        &self,
        messages: &[RankedMessage],
        rows: Vec<RowVersion>,
        has_skipped_rows: bool,
        stream: &dyn StreamHistory,
    ) -> Result<WriteVerdict, StreamUnavailable> {
        let lacks_times = rows.iter().all(|row| row.stored_at.is_none());
        let conflicting_versions = self.adopt_epochs(rows, messages);
        let queries = StreamQueries::new(stream);
        let lost = self
            .find_lost(&conflicting_versions, messages, &queries)
            .await?;
        if let Some(row) = lost {
            self.start_epoch_after(row, messages, &queries).await?;
        }
        let mut state = self.state.lock();
        let is_outdated = |message: &RankedMessage| message.created != state.created_for(message);
        if messages.iter().any(is_outdated) {
            return Ok(WriteVerdict::Repeat);
        }
        // A message was skipped because a row has its very version. Without a timestamp column,
        // only a new scan can show whether that row is lost.
        if has_skipped_rows
            && lacks_times
            && conflicting_versions.is_empty()
            && state.requests_scan(messages)
        {
            state.scanned_at_connect = None;
            return Ok(WriteVerdict::Repeat);
        }
        let mut undecided = Vec::new();
        for (index, message) in messages.iter().enumerate() {
            if message.is_redriven() && lost.is_some_and(|row| message.rank() <= row.rank()) {
                undecided.push(index);
            } else if !message.is_lost {
                state.recent.insert(message.identity);
            }
        }
        Ok(WriteVerdict::Done { undecided })
    }

    /// Learns from `rows` the epochs that other daemons have started. Returns the rows that may
    /// have kept one of the messages out, the newest first.
    fn adopt_epochs(&self, rows: Vec<RowVersion>, messages: &[RankedMessage]) -> Vec<RowVersion> {
        if rows.is_empty() {
            return rows;
        }
        let mut state = self.state.lock();
        for row in &rows {
            let step = StepBack {
                created: row.created,
                first_sequence: row.sequence,
            };
            state.add_step(step, 0);
        }
        state.conflicting_versions(rows, messages)
    }

    /// Returns the newest of these rows whose message the stream has provably lost.
    async fn find_lost(
        &self,
        conflicting_versions: &[RowVersion],
        messages: &[RankedMessage],
        queries: &StreamQueries<'_>,
    ) -> Result<Option<RowVersion>, StreamUnavailable> {
        let mut compared = 0;
        for &row in conflicting_versions {
            let is_superseded = self.state.lock().epochs.supersedes(row);
            // Without a step back, a higher sequence never has an earlier time.
            let is_inverted = |message: &RankedMessage| {
                message.identity.sequence <= row.sequence && message.is_later_than(row)
            };
            if is_superseded || queries.ends_below(row.sequence).await? {
                return Ok(Some(row));
            }
            let can_compare = compared < MAX_COMPARED_ROWS && row.stored_at.is_some();
            if can_compare && messages.iter().any(is_inverted) {
                compared += 1;
                if queries.is_row_lost(row).await? {
                    return Ok(Some(row));
                }
            }
        }
        Ok(None)
    }

    /// Starts the epoch that follows a lost row. It begins at the lowest sequence among the
    /// messages that were published after the loss.
    async fn start_epoch_after(
        &self,
        lost: RowVersion,
        messages: &[RankedMessage],
        queries: &StreamQueries<'_>,
    ) -> Result<(), StreamUnavailable> {
        let successors = self.state.lock().successors(lost, messages);
        for message in successors {
            if queries.presence(message).await? == Presence::Lost {
                continue;
            }
            let step = Epochs::step_after(lost, message.sequence);
            let mut state = self.state.lock();
            let is_first = !state.epochs.supersedes(lost);
            if state.add_step(step, lost.sequence) && is_first {
                warn!(
                    first_sequence = message.sequence,
                    "the stream has lost messages and uses their sequences again; its new messages \
                     replace the rows of the lost ones"
                );
            }
            break;
        }
        Ok(())
    }

    /// Updates `created` of each message. A message that is itself lost keeps its old epoch.
    /// Returns whether any value has changed.
    async fn assign_epochs(
        &self,
        messages: &mut [RankedMessage],
        queries: &StreamQueries<'_>,
    ) -> Result<bool, StreamUnavailable> {
        let unverified: Vec<_> = {
            let state = self.state.lock();
            let messages = messages.iter_mut();
            messages
                .filter(|message| state.needs_presence_check(message))
                .collect()
        };
        let identities = unverified.iter().map(|message| message.identity).collect();
        let presences = presences(queries, identities).await?;
        for (message, presence) in unverified.into_iter().zip(presences) {
            message.is_lost = presence == Presence::Lost;
        }
        let state = self.state.lock();
        let mut has_changed = false;
        for message in messages {
            let created = state.created_for(message);
            has_changed |= message.created != created;
            message.created = created;
        }
        Ok(has_changed)
    }
}

/// Asks the stream about each message, concurrently. Returns the answers in the same order.
async fn presences(
    queries: &StreamQueries<'_>,
    messages: Vec<Identity>,
) -> Result<Vec<Presence>, StreamUnavailable> {
    let requests: Vec<_> = messages
        .into_iter()
        .map(|message| queries.presence(message))
        .collect();
    let presences = stream::iter(requests).buffered(CONCURRENCY);
    presences.try_collect().await
}

//! Reads sets of stored messages, and shows the progress.

use jetsink_nats::{ApiError, Connection, NatsError, Scan, StreamMessage, StreamScanner};
use parking_lot::Mutex;
use roaring::RoaringTreemap;

use super::kept::KeptMessages;
use crate::progress::{PhaseGuard, ProgressReporter};

/// The progress is updated after this many messages.
const PROGRESS_STEP: u64 = 256;

/// A stream to read from.
pub(super) struct StoredMessages<'a> {
    connection: &'a Connection,
    scanner: StreamScanner<'a>,
    progress: &'a dyn ProgressReporter,
    /// `None` until [`keep_from_now`](Self::keep_from_now).
    kept: Option<Mutex<KeptMessages>>,
}

/// The messages of a set of sequences, in their order.
pub(super) struct StoredMessageScan<'a> {
    /// Reads the messages that are not kept.
    scan: Scan<'a>,
    /// The next message of the scan, while kept messages come before it.
    scanned: Option<StreamMessage>,
    kept: Option<&'a Mutex<KeptMessages>>,
    /// The sequences of the kept messages that are still to be returned.
    from_memory: RoaringTreemap,
    sequences: &'a RoaringTreemap,
    /// How many messages were returned.
    count: u64,
    phase: PhaseGuard<'a>,
}

impl<'p> StoredMessages<'p> {
    pub(super) async fn open(
        connection: &'p Connection,
        stream: &str,
        progress: &'p dyn ProgressReporter,
    ) -> Result<Self, NatsError> {
        let say = move |text: &str| progress.say(text);
        let scanner = StreamScanner::open(connection, stream, say).await?;
        Ok(Self {
            connection,
            scanner,
            progress,
            kept: None,
        })
    }

    pub(super) const fn scanner(&self) -> &StreamScanner<'p> {
        &self.scanner
    }

    /// Keeps the messages that are read from now on, as far as they fit. A later read returns them
    /// even if the stream has removed them.
    pub(super) fn keep_from_now(&mut self) {
        self.kept = Some(Mutex::default());
    }

    /// Makes the next read of these messages ask the stream.
    pub(super) fn forget(&self, sequences: &RoaringTreemap) {
        if let Some(kept) = &self.kept {
            kept.lock().retain(|sequence| !sequences.contains(sequence));
        }
    }

    /// Starts reading the messages with these sequences, and skips any that the stream no longer
    /// has. `phase` is the label of the progress display.
    pub(super) fn read<'a>(
        &'a self,
        phase: &'static str,
        sequences: &'a RoaringTreemap,
    ) -> StoredMessageScan<'a> {
        let kept = self.kept.as_ref();
        let from_memory = kept.map(|kept| kept.lock().prepare(sequences));
        let from_memory = from_memory.unwrap_or_default();
        StoredMessageScan {
            scan: self.scanner.set(sequences - &from_memory),
            scanned: None,
            kept,
            from_memory,
            sequences,
            count: 0,
            phase: PhaseGuard::begin(self.progress, phase, Some(sequences.len())),
        }
    }

    /// The sequences that the stream spans now.
    pub(super) async fn present_sequences(&self) -> Result<RoaringTreemap, ApiError> {
        let name = &self.scanner.stream().config.name;
        let state = self.connection.stream(name).await?.state;
        Ok(sequences_between(state.first_seq, state.last_seq))
    }

    /// Returns the first sequence, from `sequence` on, whose message matches one of the subject
    /// filters. Without filters, every message matches.
    pub(super) async fn first_from(
        &self,
        sequence: u64,
        filters: &[String],
    ) -> Result<Option<u64>, NatsError> {
        let all = [">".to_owned()];
        let filters = if filters.is_empty() { &all } else { filters };
        let mut found = Vec::new();
        for filter in filters {
            found.extend(self.scanner.first_matching(sequence, filter).await?);
        }
        Ok(found.into_iter().min())
    }
}

impl StoredMessageScan<'_> {
    /// The next message; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<StreamMessage>, NatsError> {
        let message = self.next_in_order().await?;
        self.count += 1;
        if let Some(message) = &message
            && self.count.is_multiple_of(PROGRESS_STEP)
        {
            self.phase.advance(self.sequences.rank(message.sequence));
        }
        Ok(message)
    }

    /// Merges the kept messages with those of the scan.
    async fn next_in_order(&mut self) -> Result<Option<StreamMessage>, NatsError> {
        if self.scanned.is_none() {
            self.scanned = self.scan.next().await?;
        }
        let Some(kept) = self.kept else {
            return Ok(self.scanned.take());
        };
        let mut kept = kept.lock();
        let scanned = self.scanned.as_ref();
        if let Some(sequence) = self.from_memory.min()
            && scanned.is_none_or(|scanned| sequence < scanned.sequence)
        {
            self.from_memory.remove(sequence);
            return Ok(kept.get(sequence));
        }
        Ok(self.scanned.take().inspect(|message| kept.insert(message)))
    }
}

/// The sequences from `first` to `last`; none if `first` is greater.
pub(super) fn sequences_between(first: u64, last: u64) -> RoaringTreemap {
    let mut sequences = RoaringTreemap::new();
    // Sequence 0 is no message, and the server refuses a request for it.
    let first = first.max(1);
    if first <= last {
        sequences.insert_range(first..=last);
    }
    sequences
}

//! Reads sets of stored messages, and shows the progress.

use roaring::RoaringTreemap;

use crate::nats::{ApiError, Connection, NatsError, Scan, StreamMessage, StreamScanner};
use crate::operations::progress::{PhaseGuard, ProgressReporter};

/// The progress is updated after this many messages.
const PROGRESS_STEP: u64 = 256;

/// A stream to read from.
pub(super) struct StoredMessages<'a> {
    connection: &'a Connection,
    scanner: StreamScanner<'a>,
    progress: &'a dyn ProgressReporter,
}

/// The messages of a set of sequences, in their order.
pub(super) struct StoredMessageScan<'a> {
    scan: Scan<'a>,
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
        })
    }

    /// Starts reading the messages with these sequences, and skips any that the stream no longer
    /// has. `phase` is the label of the progress display.
    pub(super) fn read<'a>(
        &'a self,
        phase: &'static str,
        sequences: &'a RoaringTreemap,
    ) -> StoredMessageScan<'a> {
        StoredMessageScan {
            scan: self.scanner.set(sequences),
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
        let message = self.scan.next().await?;
        self.count += 1;
        if let Some(message) = &message
            && self.count.is_multiple_of(PROGRESS_STEP)
        {
            self.phase.advance(self.sequences.rank(message.sequence));
        }
        Ok(message)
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

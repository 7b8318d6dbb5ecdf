//! Reads a set of stored messages, one request each. A consumer would be faster, but a work queue
//! refuses it, and on an interest stream it would keep messages.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use roaring::{RoaringTreemap, treemap};
use tokio::time::sleep;

use crate::delivery::BoxFuture;
use crate::nats::{ApiError, Connection, NatsError, StreamMessage, StreamPages, StreamReader};
use crate::operations::progress::{PhaseGuard, Progress};

/// After this many deleted messages in a row, one request finds the end of the gap.
const LONG_GAP: u32 = 64;
/// A long audit should survive a leader election or a reconnect.
const RETRIES: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The progress is updated after this many messages.
const PROGRESS_STEP: u64 = 256;

/// A stream to read from.
pub(super) struct StoredMessages<'a> {
    reader: StreamReader,
    concurrency: usize,
    progress: &'a dyn Progress,
}

/// The messages of a set of sequences, in their order.
pub(super) struct Messages<'a> {
    stream: &'a StoredMessages<'a>,
    sequences: &'a RoaringTreemap,
    remaining: treemap::Iter<'a>,
    in_flight: FuturesOrdered<BoxFuture<'a, Result<Option<StreamMessage>, ApiError>>>,
    last_requested: u64,
    /// How many sequences in a row had no message.
    gap: u32,
    /// How many messages were returned.
    count: u64,
    phase: PhaseGuard<'a>,
}

impl<'p> StoredMessages<'p> {
    pub(super) async fn open(
        connection: &Connection,
        stream: &str,
        progress: &'p dyn Progress,
    ) -> Result<Self, NatsError> {
        let (pages, _) = StreamPages::open(connection, stream).await?;
        Ok(Self {
            reader: StreamReader::new(connection, stream),
            concurrency: pages.concurrency(),
            progress,
        })
    }

    /// Reads those of the sequences that the stream has. `phase` is shown with the progress.
    pub(super) fn read<'a>(
        &'a self,
        phase: &'static str,
        sequences: &'a RoaringTreemap,
    ) -> Messages<'a> {
        Messages {
            stream: self,
            sequences,
            remaining: sequences.iter(),
            in_flight: FuturesOrdered::new(),
            last_requested: 0,
            gap: 0,
            count: 0,
            phase: PhaseGuard::begin(self.progress, phase, Some(sequences.len())),
        }
    }
}

impl Messages<'_> {
    /// The next message; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<StreamMessage>, ApiError> {
        loop {
            self.request_more();
            match self.in_flight.next().await.transpose()? {
                Some(Some(message)) => {
                    self.gap = 0;
                    self.count += 1;
                    if self.count.is_multiple_of(PROGRESS_STEP) {
                        self.phase.advance(self.sequences.rank(message.sequence));
                    }
                    return Ok(Some(message));
                }
                Some(None) => self.gap += 1,
                None if self.gap < LONG_GAP => return Ok(None),
                None => {
                    let (reader, from) = (&self.stream.reader, self.last_requested);
                    let Some(after_gap) = with_retries(|| reader.next(from, ">")).await? else {
                        return Ok(None);
                    };
                    self.remaining.advance_to(after_gap.sequence);
                    self.gap = 0;
                }
            }
        }
    }

    fn request_more(&mut self) {
        let stream = self.stream;
        while self.gap < LONG_GAP
            && self.in_flight.len() < stream.concurrency
            && let Some(sequence) = self.remaining.next()
        {
            self.last_requested = sequence;
            let request = with_retries(move || stream.reader.get(sequence));
            self.in_flight.push_back(Box::pin(request));
        }
    }
}

/// `None` if the stream has no such message.
async fn with_retries<F>(request: impl Fn() -> F + Send) -> Result<Option<StreamMessage>, ApiError>
where
    F: Future<Output = Result<StreamMessage, ApiError>> + Send,
{
    let mut retries = 0;
    loop {
        let response = request();
        match response.await {
            Err(ApiError::MessageNotFound) => return Ok(None),
            Err(ApiError::TimedOut(_) | ApiError::NoResponders(_) | ApiError::Server(_))
                if retries < RETRIES => {}
            result => return result.map(Some),
        }
        retries += 1;
        sleep(RETRY_DELAY).await;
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

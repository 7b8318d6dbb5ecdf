//! Reads a set of stored messages: in bulk where the stream allows it, and otherwise with one
//! request for each message.

use std::sync::atomic::{AtomicBool, Ordering};

use roaring::RoaringTreemap;

use super::single_reads::{SingleReads, with_retries};
use crate::jetstream::api::limit;
use crate::nats::{
    ApiError, BulkReader, Connection, NatsError, StreamMessage, StreamPages, StreamReader,
};
use crate::operations::progress::{PhaseGuard, Progress};

/// Fewer messages are not worth a consumer and a connection.
const MIN_BULK_MESSAGES: u64 = 1000;
/// A bulk read brings unwanted messages too. It pays off if one in this many is wanted.
const MAX_BULK_SPREAD: u64 = 16;
/// How many messages are read singly before a bulk read is considered again. They lead past the
/// malformed message that has ended a bulk read.
const SINGLE_READS_IN_A_ROW: u64 = 2000;
/// The progress is updated after this many messages.
const PROGRESS_STEP: u64 = 256;

/// A stream to read from.
pub(super) struct StoredMessages<'a> {
    connection: &'a Connection,
    stream: String,
    reader: StreamReader,
    concurrency: usize,
    allows_bulk: AtomicBool,
    progress: &'a dyn Progress,
}

/// The messages of a set of sequences, in their order.
pub(super) struct Messages<'a> {
    stream: &'a StoredMessages<'a>,
    sequences: &'a RoaringTreemap,
    /// Everything up to this sequence is read.
    position: u64,
    last: u64,
    method: Option<Method<'a>>,
    /// How many messages were returned.
    count: u64,
    phase: PhaseGuard<'a>,
}

enum Method<'a> {
    Bulk(Box<BulkReader>),
    /// With the number of messages that it may still return.
    Single(Box<SingleReads<'a>>, u64),
}

impl<'p> StoredMessages<'p> {
    pub(super) async fn open(
        connection: &'p Connection,
        stream: &str,
        progress: &'p dyn Progress,
    ) -> Result<Self, NatsError> {
        let (pages, state) = StreamPages::open(connection, stream).await?;
        let config = connection.stream(stream).await?.config;
        // With `max_consumers`, the consumer could take the place that a daemon needs.
        let allows_bulk = config.keeps_what_is_settled()
            && limit(config.max_consumers).is_none()
            && state.messages >= MIN_BULK_MESSAGES;
        Ok(Self {
            connection,
            stream: stream.to_owned(),
            reader: StreamReader::new(connection, stream),
            concurrency: pages.concurrency(),
            allows_bulk: AtomicBool::new(allows_bulk),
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
            position: 0,
            last: sequences.max().unwrap_or_default(),
            method: None,
            count: 0,
            phase: PhaseGuard::begin(self.progress, phase, Some(sequences.len())),
        }
    }

    /// The sequences that the stream spans now.
    pub(super) async fn present_sequences(&self) -> Result<RoaringTreemap, ApiError> {
        let state = self.connection.stream(&self.stream).await?.state;
        Ok(sequences_between(state.first_seq, state.last_seq))
    }

    /// The first message from this sequence on that matches one of the filters; none is all.
    pub(super) async fn first_from(
        &self,
        sequence: u64,
        filters: &[String],
    ) -> Result<Option<u64>, ApiError> {
        let all = [">".to_owned()];
        let filters = if filters.is_empty() { &all } else { filters };
        let mut found = Vec::new();
        for filter in filters {
            let message = with_retries(|| self.reader.next(sequence, filter)).await?;
            found.extend(message.map(|message| message.sequence));
        }
        Ok(found.into_iter().min())
    }

    fn give_up_bulk(&self, cause: &ApiError) {
        self.allows_bulk.store(false, Ordering::Relaxed);
        let cause = if let ApiError::Denied(_) = cause {
            "this user may not use a temporary consumer".to_owned()
        } else {
            cause.to_string()
        };
        self.progress.note(&format!(
            "reading stream {} with one request for each message, which is slow: {cause}",
            self.stream
        ));
    }
}

impl<'a> Messages<'a> {
    /// The next message; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<StreamMessage>, ApiError> {
        while self.position < self.last {
            let method = match self.method.take() {
                Some(method) => method,
                None => Box::pin(self.choose_method()).await,
            };
            let message = match method {
                Method::Bulk(reader) => self.next_in_bulk(reader).await,
                Method::Single(reads, left) => self.next_singly(reads, left).await?,
            };
            let Some(message) = message else {
                continue;
            };
            self.position = message.sequence;
            if self.sequences.contains(message.sequence) {
                self.count += 1;
                if self.count.is_multiple_of(PROGRESS_STEP) {
                    self.phase.advance(self.sequences.rank(message.sequence));
                }
                return Ok(Some(message));
            }
        }
        if let Some(Method::Bulk(reader)) = self.method.take() {
            Box::pin(reader.close()).await;
        }
        Ok(None)
    }

    async fn choose_method(&mut self) -> Method<'a> {
        let stream = self.stream;
        if stream.allows_bulk.load(Ordering::Relaxed)
            && let Some(first) = start_of_bulk(self.sequences, self.position)
        {
            match BulkReader::open(stream.connection, &stream.stream, first).await {
                Ok(reader) => return Method::Bulk(Box::new(reader)),
                Err(error) => stream.give_up_bulk(&error),
            }
        }
        self.single_reads()
    }

    fn single_reads(&self) -> Method<'a> {
        let stream = self.stream;
        let mut remaining = self.sequences.iter();
        remaining.advance_to(self.position + 1);
        let reads = SingleReads::new(&stream.reader, remaining, stream.concurrency);
        Method::Single(Box::new(reads), SINGLE_READS_IN_A_ROW)
    }

    /// Only single reads can tell that the stream has no more messages, so they follow at the end.
    async fn next_in_bulk(&mut self, mut reader: Box<BulkReader>) -> Option<StreamMessage> {
        match reader.next().await {
            Ok(Some(message)) => {
                self.method = Some(Method::Bulk(reader));
                return Some(message);
            }
            Ok(None) => {}
            Err(error) => self.stream.give_up_bulk(&error),
        }
        Box::pin(reader.close()).await;
        self.method = Some(self.single_reads());
        None
    }

    async fn next_singly(
        &mut self,
        mut reads: Box<SingleReads<'a>>,
        left: u64,
    ) -> Result<Option<StreamMessage>, ApiError> {
        let message = reads.next().await?;
        if message.is_none() {
            self.position = self.last;
        } else if !self.stream.allows_bulk.load(Ordering::Relaxed) {
            self.method = Some(Method::Single(reads, left));
        } else if left > 1 {
            self.method = Some(Method::Single(reads, left - 1));
        }
        Ok(message)
    }
}

/// The first of the sequences after `position`, if they are many and close together.
fn start_of_bulk(sequences: &RoaringTreemap, position: u64) -> Option<u64> {
    let read = sequences.rank(position);
    let first = sequences.select(read)?;
    let wanted = sequences.len() - read;
    let span = sequences.max()? - first + 1;
    (wanted >= MIN_BULK_MESSAGES && span / wanted <= MAX_BULK_SPREAD).then_some(first)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_close_sequences_are_read_in_bulk() {
        let dense = sequences_between(501, 3000);
        assert_eq!(start_of_bulk(&dense, 0), Some(501));
        assert_eq!(start_of_bulk(&dense, 2000), Some(2001));
        assert_eq!(start_of_bulk(&dense, 2001), None);
        assert_eq!(start_of_bulk(&dense, 3000), None);
        let sparse = (1..=5000).map(|number| number * 100).collect();
        assert_eq!(start_of_bulk(&sparse, 0), None);
    }
}

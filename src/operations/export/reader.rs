//! Reads a range of a stream in batches, and changes nothing in the stream.
//!
//! A page, with one request for each message, works on every stream. A bulk read is faster, and
//! needs a temporary consumer. Whatever ends a bulk read early, a page comes next: it leads past a
//! malformed message, and only a page can prove that the range has no more messages.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::ExportError;
use super::range::Range;
use super::report::Removed;
use crate::jetstream::api::{StreamInfo, StreamState, limit};
use crate::nats::{
    ApiError, BulkReader, Connection, NatsError, Page, StreamMessage, StreamPages, StreamReader,
};
use crate::operations::progress::Progress;

const BATCH_MESSAGES: usize = 500;
const BATCH_BYTES: usize = 1 << 20;
/// What fits into this many pages is not worth a consumer and a connection.
const MAX_PAGES_WITHOUT_BULK: u64 = 2;
/// After this many failed bulk reads in a row, the rest is read in pages.
const MAX_BULK_FAILURES: u32 = 3;
/// How long an export waits for a server that restarts, or for a new leader.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A server that is stopping or starting can deny for a moment that it has the stream.
const MAX_NOT_FOUND_RESPONSES: u32 = 5;
/// The server removes a consumer by itself if the request to delete it gets no response.
const DELETE_TIMEOUT: Duration = Duration::from_secs(2);

/// Messages in the order of their sequences. A page has also messages that the filter excludes.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) messages: Vec<StreamMessage>,
    /// The sequences of the messages whose subject is not UTF-8, and so not exact.
    pub(super) inexact_subjects: Vec<u64>,
}

/// How the next bulk read would be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BulkMode {
    Filtered,
    Unfiltered,
    Impossible,
}

/// Reads each message of a range once.
pub(super) struct RangeReader {
    connection: Connection,
    /// As it was at the start.
    stream: StreamInfo,
    pages: StreamPages,
    filter: Option<String>,
    sequences: RangeInclusive<u64>,
    /// Everything before this sequence is read.
    next: u64,
    /// How many messages of the recent size make a batch. A page reads its messages concurrently,
    /// and discards those that exceed its bytes.
    page_messages: usize,
    bulk: Option<Box<BulkReader>>,
    bulk_mode: BulkMode,
    bulk_failures: u32,
    /// The sequence of the first message. What the stream removed before it is not a hole.
    first_read: Option<u64>,
    messages_read: u64,
    /// The stream has removed its oldest messages up to a sequence that was not read yet.
    is_overtaken: bool,
    /// A new message can have replaced one of the range before it was read.
    may_lack_keys: bool,
}

impl RangeReader {
    /// Fixes the range by the stream as it is now. Call [`close_consumer`](Self::close_consumer)
    /// at the end.
    pub(super) async fn open(
        connection: &Connection,
        name: &str,
        range: &Range,
        filter: Option<String>,
    ) -> Result<Self, NatsError> {
        let (pages, _) = StreamPages::open(connection, name).await?;
        let stream = connection.stream(name).await?;
        let sequences = range.resolve(&pages, &stream.state).await?;
        // A work queue refuses a further consumer, and on an interest stream its deliveries remove
        // messages. With `max_consumers`, it could take the place that a daemon needs.
        let allows_consumer =
            stream.config.keeps_what_is_settled() && limit(stream.config.max_consumers).is_none();
        let bulk_mode = match (allows_consumer, &filter) {
            (false, _) => BulkMode::Impossible,
            (true, Some(_)) => BulkMode::Filtered,
            (true, None) => BulkMode::Unfiltered,
        };
        Ok(Self {
            connection: connection.clone(),
            page_messages: messages_per_batch(stream.state.bytes, stream.state.messages),
            stream,
            pages,
            filter,
            next: *sequences.start(),
            sequences,
            bulk: None,
            bulk_mode,
            bulk_failures: 0,
            first_read: None,
            messages_read: 0,
            is_overtaken: false,
            may_lack_keys: false,
        })
    }

    pub(super) const fn stream(&self) -> &StreamInfo {
        &self.stream
    }

    pub(super) fn sequences(&self) -> RangeInclusive<u64> {
        self.sequences.clone()
    }

    /// The number of sequences in the range.
    pub(super) const fn length(&self) -> u64 {
        self.end().saturating_sub(*self.sequences.start())
    }

    /// The number of sequences that are read.
    pub(super) const fn done(&self) -> u64 {
        self.next - *self.sequences.start()
    }

    /// The sequence after the range.
    const fn end(&self) -> u64 {
        self.sequences.end().saturating_add(1)
    }

    /// What the stream has removed from the part that is read, before it was read.
    pub(super) fn removed(&self) -> Removed {
        let counted = self.first_read.filter(|_| self.filter.is_none());
        let holes = counted.map_or(0, |first| self.next - first - self.messages_read);
        let new_holes = holes.saturating_sub(deleted_sequences(&self.stream.state));
        if new_holes > 0 {
            Removed::AtLeast(new_holes)
        } else if self.may_lack_keys || (self.is_overtaken && (holes > 0 || self.filter.is_some()))
        {
            Removed::Possibly
        } else {
            Removed::NoneSeen
        }
    }

    /// The next messages; `None` at the end of the range.
    pub(super) async fn next_batch(
        &mut self,
        progress: &dyn Progress,
    ) -> Result<Option<Batch>, ExportError> {
        while self.next < self.end() {
            let batch = match self.read_in_bulk(progress).await {
                Some(batch) => batch,
                None => {
                    self.close_consumer().await;
                    let page = Box::pin(self.read_page_with_retries(progress)).await?;
                    Box::pin(self.open_consumer(progress)).await;
                    page
                }
            };
            if let Some(first) = batch.messages.first() {
                self.first_read.get_or_insert(first.sequence);
                return Ok(Some(batch));
            }
        }
        if self.stream.config.max_msgs_per_subject > 0 && self.filter.is_some() {
            let state = Box::pin(self.verify_stream()).await?;
            self.may_lack_keys = state.last_seq > self.stream.state.last_seq;
        }
        Ok(None)
    }

    /// Deletes the temporary consumer, if there is one.
    pub(super) async fn close_consumer(&mut self) {
        if let Some(bulk) = self.bulk.take() {
            let _expires_anyway = timeout(DELETE_TIMEOUT, Box::pin(bulk.close())).await;
        }
    }

    /// `None` if there is no bulk read, or it has ended.
    async fn read_in_bulk(&mut self, progress: &dyn Progress) -> Option<Batch> {
        // Where every gap is a removed message, counting them needs no request.
        let has_other_gaps = self.filter.is_some() || deleted_sequences(&self.stream.state) > 0;
        if self.bulk.is_some() && has_other_gaps {
            let state = Box::pin(self.verify_stream()).await.ok()?;
            self.is_overtaken |= state.first_seq > self.next;
        }
        let end = self.end();
        let bulk = self.bulk.as_mut()?;
        let mut messages = Vec::with_capacity(BATCH_MESSAGES);
        let mut bytes = 0;
        let mut failure = None;
        while messages.len() < BATCH_MESSAGES && bytes < BATCH_BYTES && self.next < end {
            match bulk.next().await {
                Ok(Some(message)) if message.sequence >= end => self.next = end,
                Ok(Some(message)) if message.sequence >= self.next => {
                    self.next = message.sequence + 1;
                    self.messages_read += 1;
                    bytes += message.weight();
                    messages.push(message);
                }
                // A consumer can begin too early on a replica that is behind.
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
        }
        if !messages.is_empty() {
            self.bulk_failures = 0;
        }
        if let Some(error) = failure {
            self.close_consumer().await;
            self.note_bulk_failure(&error, progress);
        }
        let has_advanced = !messages.is_empty() || self.next == end;
        has_advanced.then(|| Batch {
            messages,
            inexact_subjects: Vec::new(),
        })
    }

    /// Opens a bulk read, if the stream allows it and it is worth the effort.
    pub(super) async fn open_consumer(&mut self, progress: &dyn Progress) {
        let remaining = self.end().saturating_sub(self.next);
        let filter = match self.bulk_mode {
            _ if remaining <= MAX_PAGES_WITHOUT_BULK * wide(self.page_messages) => return,
            BulkMode::Impossible => return,
            BulkMode::Filtered => self.filter.as_deref(),
            BulkMode::Unfiltered => None,
        };
        let name = &self.stream.config.name;
        let opened = BulkReader::open_filtered(&self.connection, name, self.next, filter).await;
        match opened {
            Ok(bulk) => {
                self.bulk = Some(Box::new(bulk));
                // The consumer ends with its stream, so one check covers all its messages.
                if self.verify_stream().await.is_err() {
                    self.close_consumer().await;
                }
            }
            // nats-server 2.9 refuses a filter that is wider than the subjects of the stream.
            Err(ApiError::Refused(_)) if self.bulk_mode == BulkMode::Filtered => {
                self.bulk_mode = BulkMode::Unfiltered;
            }
            Err(error) => self.note_bulk_failure(&error, progress),
        }
    }

    fn note_bulk_failure(&mut self, error: &ApiError, progress: &dyn Progress) {
        self.bulk_failures += 1;
        if is_transient(error) && self.bulk_failures < MAX_BULK_FAILURES {
            return;
        }
        self.bulk_mode = BulkMode::Impossible;
        let cause = if let ApiError::Denied(_) = error {
            "this user may not use a temporary consumer".to_owned()
        } else {
            error.to_string()
        };
        progress.say(&format!(
            "Reading with one request for each message, which is slow: {cause}."
        ));
    }

    async fn read_page_with_retries(
        &mut self,
        progress: &dyn Progress,
    ) -> Result<Batch, ExportError> {
        let began = Instant::now();
        let mut not_found_responses = 0;
        let mut has_reported = false;
        loop {
            let error = match self.read_page().await {
                Ok(Some(batch)) => return Ok(batch),
                Ok(None) if began.elapsed() < OUTAGE_TIMEOUT => continue,
                Ok(None) => {
                    let cause = "the connection is lost again and again".to_owned();
                    return Err(NatsError::Connect(cause).into());
                }
                Err(ExportError::Nats(NatsError::Api(error))) => error,
                Err(error) => return Err(error),
            };
            if let ApiError::StreamNotFound = error {
                not_found_responses += 1;
                if not_found_responses >= MAX_NOT_FOUND_RESPONSES {
                    return Err(self.replaced());
                }
            } else if !is_transient(&error) || began.elapsed() >= OUTAGE_TIMEOUT {
                return Err(NatsError::Api(error).into());
            } else if !std::mem::replace(&mut has_reported, true) {
                let seconds = OUTAGE_TIMEOUT.as_secs();
                progress.say(&format!(
                    "The server does not respond; trying again for {seconds} s."
                ));
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// `None` if the connection was lost meanwhile: a server that is stopping responds that it has
    /// no such message, and that would look like a gap.
    async fn read_page(&mut self) -> Result<Option<Batch>, ExportError> {
        let connects = self.connection.connects();
        let end = self.end();
        let filter = self.filter.as_deref().unwrap_or(">");
        let first = self.pages.first_matching(self.next, filter).await?;
        let page = match first.filter(|first| *first < end) {
            Some(first) => self.pages.read(first, end - 1, self.page_messages).await?,
            None => Page::default(),
        };
        let single_reads = StreamReader::new(&self.connection, &self.stream.config.name);
        let mut inexact_subjects = Vec::new();
        for message in &page.messages {
            let is_exact = single_reads.is_subject_exact(message).await;
            if !is_exact.map_err(NatsError::Api)? {
                inexact_subjects.push(message.sequence);
            }
        }
        let state = self.verify_stream().await?;
        if self.connection.connects() != connects {
            return Ok(None);
        }
        let has_skipped = self.first_read.is_some() && first != Some(self.next);
        self.is_overtaken |= has_skipped && state.first_seq > self.next;
        self.next = page.next.unwrap_or(end);
        let count = wide(page.messages.len());
        let bytes = wide(page.messages.iter().map(StreamMessage::weight).sum());
        self.messages_read += count;
        self.page_messages = messages_per_batch(bytes, count);
        Ok(Some(Batch {
            messages: page.messages,
            inexact_subjects,
        }))
    }

    /// The present state, if the sequences still stand for the same messages.
    async fn verify_stream(&self) -> Result<StreamState, ExportError> {
        let present = self.connection.stream(&self.stream.config.name).await;
        let present = present.map_err(NatsError::Api)?;
        let has_whole_range = present.state.last_seq >= *self.sequences.end();
        if has_whole_range && present.is_same_as(self.stream.created_at()) {
            Ok(present.state)
        } else {
            Err(self.replaced())
        }
    }

    fn replaced(&self) -> ExportError {
        ExportError::StreamReplaced(self.stream.config.name.clone())
    }
}

/// How many messages fill a batch, if `count` messages have `bytes` together.
fn messages_per_batch(bytes: u64, count: u64) -> usize {
    let average = bytes.checked_div(count).unwrap_or(0).max(1);
    let average = usize::try_from(average).unwrap_or(usize::MAX);
    (BATCH_BYTES / average).clamp(1, BATCH_MESSAGES)
}

fn wide(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// The number of sequences between the first and the last that have no message.
const fn deleted_sequences(state: &StreamState) -> u64 {
    let sequences = (state.last_seq + 1).saturating_sub(state.first_seq);
    sequences.saturating_sub(state.messages)
}

const fn is_transient(error: &ApiError) -> bool {
    matches!(
        error,
        ApiError::TimedOut(_)
            | ApiError::NoResponders(_)
            | ApiError::Server(_)
            | ApiError::NoJetStream(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_of_large_messages_has_few() {
        assert_eq!(messages_per_batch(0, 0), BATCH_MESSAGES);
        assert_eq!(messages_per_batch(5000, 10), BATCH_MESSAGES);
        assert_eq!(messages_per_batch(1_000_000, 10), 10);
        assert_eq!(messages_per_batch(64 << 20, 1), 1);
    }
}

//! Reads a range or a set of a stream's sequences in batches, and changes nothing in the stream.
//!
//! A page, with one request for each message, works on every stream. A bulk read is faster, and
//! needs a temporary consumer. Whatever ends a bulk read early, a page comes next: it leads past a
//! malformed message, and only a page can prove that there are no more messages. A message is
//! malformed if its delivery ends the connection.

use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jetsink_jetstream::api::{StreamInfo, StreamState};
use roaring::RoaringTreemap;

use super::bulk::{BulkReader, PULL_MESSAGES};
use super::outage::{Notify, Outages};
use super::pages::{PageRequest, StreamPages};
use super::stored::StreamMessage;
use super::temporary::{TemporaryConsumer, is_on_leader};
use crate::client::api::saturating_usize;
use crate::client::connect::Connection;
use crate::error::{ApiError, NatsError};

pub(super) const BATCH_MESSAGES: usize = 500;
pub(super) const BATCH_BYTES: usize = 1 << 20;
/// What fits into this many pages is not worth a consumer and a connection.
const MAX_PAGES_WITHOUT_BULK: usize = 2;
/// A consumer and its connection take about this many round trips.
const BULK_ROUND_TRIPS: usize = 8;
/// A bulk read brings unwanted messages too. It pays off if one in this many is wanted.
const MAX_BULK_SPREAD: u64 = 16;
/// After this many failed bulk reads in a row, the rest is read in pages.
const MAX_BULK_FAILURES: u32 = 3;
/// A cluster puts a consumer on a random replica of its stream. So many are created, at most, to get
/// one on the leader.
const MAX_PLACEMENTS: u32 = 20;
/// How long a scan waits for a server that restarts, or for a new leader.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Messages in the order of their sequences. A page has also messages that the filter excludes.
#[derive(Debug, Default)]
pub struct Batch {
    pub messages: Vec<StreamMessage>,
    /// The sequences of the messages whose subject is not UTF-8, and so not exact.
    pub inexact_subjects: Vec<u64>,
}

/// The messages of a range that the stream removed before the scan reached them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removed {
    NoneSeen,
    AtLeast(u64),
    /// The stream removed messages, and they may have had the selected subjects.
    Possibly,
}

/// A stream to read from. All its scans fail once it is replaced by another stream of its name.
#[derive(Clone)]
pub struct StreamScanner<'a> {
    pages: StreamPages,
    outage_timeout: Duration,
    pub(super) notify: Arc<Notify<'a>>,
}

impl<'a> StreamScanner<'a> {
    /// Opens a scanner that waits for a server that restarts. `notify` gets a sentence when reading
    /// becomes slow.
    pub async fn open(
        connection: &Connection,
        name: &str,
        notify: impl Fn(&str) + Send + Sync + 'a,
    ) -> Result<Self, NatsError> {
        let (pages, _) = StreamPages::open(connection, name).await?;
        Ok(Self {
            pages,
            outage_timeout: OUTAGE_TIMEOUT,
            notify: Arc::new(notify),
        })
    }

    /// A silent scanner without retries, for a command that can be run again at no cost.
    pub fn over(pages: StreamPages) -> Self {
        Self {
            pages,
            outage_timeout: Duration::ZERO,
            notify: Arc::new(|_: &str| {}),
        }
    }

    /// The stream as it was at the start.
    pub fn stream(&self) -> &StreamInfo {
        &self.pages.info
    }

    pub(super) fn connection(&self) -> &Connection {
        self.pages.connection()
    }

    pub const fn pages(&self) -> &StreamPages {
        &self.pages
    }

    /// Reads a range. The server leaves out most messages that do not match the filter.
    pub fn range(&self, sequences: RangeInclusive<u64>, filter: Option<String>) -> Scan<'a> {
        let state = &self.stream().state;
        Scan {
            scanner: self.clone(),
            bulk_source: BulkSource::AnyReplica,
            max_ahead: PULL_MESSAGES,
            only: None,
            filters_bulk: filter.is_some(),
            filter,
            next: *sequences.start(),
            sequences,
            page_messages: messages_per_batch(state.bytes, state.messages),
            bulk: None,
            bulk_failures: 0,
            has_begun: false,
            buffered: VecDeque::new(),
            first_read: None,
            messages_read: 0,
            is_overtaken: false,
            may_lack_keys: false,
        }
    }

    /// Reads those of the sequences that the stream has.
    pub fn set(&self, sequences: RoaringTreemap) -> Scan<'a> {
        let range = sequences.min().unwrap_or(1).max(1)..=sequences.max().unwrap_or(0);
        Scan {
            only: Some(sequences),
            ..self.range(range, None)
        }
    }

    /// The sequence of the first message from `from` on whose subject matches the filter.
    pub async fn first_matching(&self, from: u64, filter: &str) -> Result<Option<u64>, NatsError> {
        let request = || self.pages.first_matching(from, filter);
        self.outages().retry(request).await
    }

    /// Whether a temporary consumer is harmless and has not failed.
    pub(super) fn allows_bulk(&self) -> bool {
        self.stream().config.tolerates_temporary_consumers()
            && !self.pages.has_bulk_failed.load(Ordering::Relaxed)
    }

    /// The present state of the stream. Waits for a server that restarts.
    pub async fn current_state(&self) -> Result<StreamState, NatsError> {
        let request = || async { Ok(self.connection().stream(&self.stream().config.name).await?) };
        match Box::pin(self.outages().retry(request)).await {
            Ok(current) if current.is_same_as(self.stream().created_at()) => Ok(current.state),
            Ok(_) | Err(NatsError::Api(ApiError::StreamNotFound)) => Err(self.replaced()),
            Err(error) => Err(error),
        }
    }

    pub(super) fn replaced(&self) -> NatsError {
        NatsError::StreamReplaced(self.stream().config.name.clone())
    }

    /// Makes a batch of messages that were read by requests, in which a subject can be inexact.
    pub(super) async fn batch_of(&self, messages: Vec<StreamMessage>) -> Result<Batch, NatsError> {
        let reader = self.pages.reader();
        let mut inexact_subjects = Vec::new();
        for message in &messages {
            let is_exact = || async { Ok(reader.is_subject_exact(message).await?) };
            if !self.outages().retry(is_exact).await? {
                inexact_subjects.push(message.sequence);
            }
        }
        Ok(Batch {
            messages,
            inexact_subjects,
        })
    }

    pub(super) fn outages(&self) -> Outages<'_> {
        Outages::lasting(self.outage_timeout, &*self.notify)
    }

    pub(super) fn give_up_bulk(&self, error: &ApiError) {
        self.pages.has_bulk_failed.store(true, Ordering::Relaxed);
        let cause = if let ApiError::Denied(_) = error {
            "this user may not use a temporary consumer".to_owned()
        } else {
            error.to_string()
        };
        (self.notify)(&format!(
            "Reading stream {} with one request for each message, which is slow: {cause}.",
            self.stream().config.name
        ));
    }
}

/// Where the consumer of a bulk read may be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BulkSource {
    AnyReplica,
    Leader,
    Nowhere,
}

/// Reads each wanted message once. Call [`close`](Self::close) if you stop before the end.
pub struct Scan<'a> {
    scanner: StreamScanner<'a>,
    bulk_source: BulkSource,
    /// The most messages of a page or a pull.
    max_ahead: usize,
    sequences: RangeInclusive<u64>,
    /// If set, the sequences to read; the others of the range are skipped.
    only: Option<RoaringTreemap>,
    filter: Option<String>,
    /// Whether a bulk read uses the filter. False once the server has refused it.
    filters_bulk: bool,
    /// The first sequence that is not read yet.
    next: u64,
    /// How many messages of the recent size make a batch. A page reads its messages concurrently,
    /// and discards those that exceed its bytes.
    page_messages: usize,
    bulk: Option<Box<BulkReader>>,
    bulk_failures: u32,
    has_begun: bool,
    /// The rest of a batch, for [`next`](Self::next).
    buffered: VecDeque<StreamMessage>,
    /// The sequence of the first message. What the stream removed before it is not a hole.
    first_read: Option<u64>,
    messages_read: u64,
    /// Whether the stream has removed its oldest messages beyond the position of the scan.
    is_overtaken: bool,
    /// Whether a limit per subject may have replaced a message of the range before it was read.
    may_lack_keys: bool,
}

impl Scan<'_> {
    /// Reads only from the stream's leader. Another replica can still have deleted messages.
    pub const fn on_leader(mut self) -> Self {
        self.bulk_source = BulkSource::Leader;
        self
    }

    /// Uses no consumer.
    pub const fn in_pages(mut self) -> Self {
        self.bulk_source = BulkSource::Nowhere;
        self
    }

    /// Reads at most `limit` messages at a time.
    pub const fn at_most(mut self, limit: usize) -> Self {
        self.max_ahead = limit;
        self
    }

    /// The first sequence that no batch has covered; `None` after the last.
    pub fn position(&self) -> Option<u64> {
        (self.next < self.end()).then_some(self.next)
    }

    /// The number of sequences of the range that are read.
    pub const fn done(&self) -> u64 {
        self.next - *self.sequences.start()
    }

    /// The sequence after the range.
    const fn end(&self) -> u64 {
        self.sequences.end().saturating_add(1)
    }

    /// What the stream has removed from the part of a range that is read, before it was read.
    pub fn removed(&self) -> Removed {
        let counted = self.first_read.filter(|_| self.filter.is_none());
        let holes = counted.map_or(0, |first| self.next - first - self.messages_read);
        let new_holes = holes.saturating_sub(deleted_sequences(&self.scanner.stream().state));
        if new_holes > 0 {
            Removed::AtLeast(new_holes)
        } else if self.may_lack_keys || (self.is_overtaken && (holes > 0 || self.filter.is_some()))
        {
            Removed::Possibly
        } else {
            Removed::NoneSeen
        }
    }

    /// The next message; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<StreamMessage>, NatsError> {
        if self.buffered.is_empty()
            && let Some(batch) = Box::pin(self.next_batch()).await?
        {
            self.buffered = batch.messages.into();
        }
        Ok(self.buffered.pop_front())
    }

    /// The next messages; `None` at the end.
    pub async fn next_batch(&mut self) -> Result<Option<Batch>, NatsError> {
        if !std::mem::replace(&mut self.has_begun, true) {
            Box::pin(self.open_consumer()).await;
        }
        while self.next < self.end() {
            let batch = match self.read_in_bulk().await {
                Some(batch) => batch,
                None => {
                    self.close().await;
                    let page = Box::pin(self.read_page()).await?;
                    Box::pin(self.open_consumer()).await;
                    page
                }
            };
            if let Some(first) = batch.messages.first() {
                self.first_read.get_or_insert(first.sequence);
                self.messages_read += to_u64(batch.messages.len());
                return Ok(Some(batch));
            }
        }
        self.close().await;
        let stream = self.scanner.stream();
        if stream.config.max_msgs_per_subject > 0 && self.filter.is_some() {
            let state = self.scanner.current_state().await?;
            let removed = |state: &StreamState| state.last_seq.saturating_sub(state.messages);
            self.may_lack_keys =
                state.last_seq > stream.state.last_seq && removed(&state) > removed(&stream.state);
        }
        Ok(None)
    }

    /// Deletes the temporary consumer, if there is one.
    pub async fn close(&mut self) {
        if let Some(bulk) = self.bulk.take() {
            Box::pin(bulk.close()).await;
        }
    }

    /// `None` if there is no bulk read, or it has ended.
    async fn read_in_bulk(&mut self) -> Option<Batch> {
        let (mut next, end) = (self.next, self.end());
        let bulk = self.bulk.as_mut()?;
        let mut messages = Vec::with_capacity(BATCH_MESSAGES);
        let mut bytes = 0;
        let mut failure = None;
        while messages.len() < BATCH_MESSAGES && bytes < BATCH_BYTES && next < end {
            match bulk.next().await {
                Ok(Some(message)) if message.sequence >= end => next = end,
                Ok(Some(message)) if message.sequence >= next => {
                    next = message.sequence + 1;
                    if self
                        .only
                        .as_ref()
                        .is_none_or(|only| only.contains(message.sequence))
                    {
                        bytes += message.weight();
                        messages.push(message);
                    }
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
            self.close().await;
            self.note_bulk_failure(&error);
        }
        if next == self.next {
            return None;
        }
        // Where every gap is a removed message, counting them needs no request.
        let has_other_gaps =
            self.filter.is_some() || deleted_sequences(&self.scanner.stream().state) > 0;
        if has_other_gaps && let Some(gap) = self.gap_in(&messages, next) {
            // Only the state after the read shows a purge during the read. If the request fails, a
            // page reads these messages again.
            let state = Box::pin(self.current_state()).await.ok()?;
            self.check_overtaken(state.first_seq, gap, &mut messages);
        }
        self.next = next;
        Some(Batch {
            messages,
            inexact_subjects: Vec::new(),
        })
    }

    /// Notes whether the first `gap` of a batch comes from the removal of the oldest messages.
    /// `first_stored` is the stream's first sequence after the read.
    fn check_overtaken(&mut self, first_stored: u64, gap: u64, batch: &mut Vec<StreamMessage>) {
        if first_stored <= gap {
            return;
        }
        let reaches_first_stored = batch
            .last()
            .is_some_and(|last| last.sequence >= first_stored);
        if self.first_read.is_none() && reaches_first_stored {
            // A stream at its limit always removes messages during the first read. The scan then
            // begins at the new front, from where it certainly has no hole.
            batch.retain(|message| message.sequence >= first_stored);
        } else {
            self.is_overtaken = true;
        }
    }

    /// The first sequence of a range that the next batch passes over, if the scan continues at
    /// `next`.
    fn gap_in(&self, batch: &[StreamMessage], next: u64) -> Option<u64> {
        if self.only.is_some() {
            return None;
        }
        let from = match self.first_read {
            Some(_) => self.next,
            None => batch.first()?.sequence,
        };
        first_missing(from..next, batch.iter().map(|message| message.sequence))
    }

    /// Opens a bulk read, if the stream allows it and it is worth the effort.
    async fn open_consumer(&mut self) {
        if self.bulk_source == BulkSource::Nowhere
            || !self.scanner.allows_bulk()
            || !self.is_bulk_worthwhile()
        {
            return;
        }
        match self.open_bulk().await {
            Ok(bulk) => self.bulk = bulk.map(Box::new),
            // nats-server 2.9 refuses a filter that is wider than the subjects of the stream.
            Err(ApiError::Refused(_)) if self.filters_bulk => self.filters_bulk = false,
            Err(error) => self.note_bulk_failure(&error),
        }
    }

    fn is_bulk_worthwhile(&self) -> bool {
        let state = &self.scanner.stream().state;
        let last = *self.sequences.end();
        let mut span = self.end().saturating_sub(self.next);
        if last <= state.last_seq {
            span = span.min(state.messages);
        }
        let wanted = self.only.as_ref().map_or(span, |only| {
            span.min(only.len() - only.rank(self.next.saturating_sub(1)))
        });
        let concurrency = self.scanner.pages.concurrency().up_to(last);
        is_bulk_worthwhile(wanted, span, self.page_messages, concurrency)
    }

    /// `None` if a page has to come next.
    async fn open_bulk(&mut self) -> Result<Option<BulkReader>, ApiError> {
        let connection = self.scanner.connection();
        let name = self.scanner.pages.stream();
        let filter = self.filter.as_deref().filter(|_| self.filters_bulk);
        for _ in 0..MAX_PLACEMENTS {
            let consumer = TemporaryConsumer::create(connection, name, self.next, filter).await?;
            // The consumer ends with its stream, so one check covers all its messages.
            let current = connection.stream(name).await.ok();
            let Some(current) = current.filter(|current| self.is_same(current)) else {
                return Ok(None);
            };
            if self.bulk_source == BulkSource::AnyReplica || is_on_leader(&consumer.info, &current)
            {
                return BulkReader::open(consumer, self.max_ahead).await.map(Some);
            }
        }
        self.bulk_source = BulkSource::Nowhere;
        Ok(None)
    }

    fn note_bulk_failure(&mut self, error: &ApiError) {
        self.bulk_failures += 1;
        // A leaf node drops a denied request without a word.
        let connection = self.scanner.connection();
        let may_be_denied = matches!(error, ApiError::TimedOut(_))
            && connection.leaf_reads.may_cross_leaf(connection)
            && self.messages_read == 0;
        if !error.is_transient() || may_be_denied || self.bulk_failures >= MAX_BULK_FAILURES {
            self.scanner.give_up_bulk(error);
        }
    }

    async fn read_page(&mut self) -> Result<Batch, NatsError> {
        let scanner = self.scanner.clone();
        let outages = scanner.outages();
        let request = PageRequest {
            sequences: self.next..=*self.sequences.end(),
            only: self.only.as_ref(),
            filter: self.filter.as_deref(),
            limit: self.page_messages.min(self.max_ahead),
        };
        let (mut page, current) = match scanner.pages.read_verified(&request, &outages).await {
            Err(NatsError::Api(ApiError::StreamNotFound)) => return Err(scanner.replaced()),
            result => result?,
        };
        let state = self.verify(current)?;
        let next = page.next.unwrap_or_else(|| self.end());
        if let Some(gap) = self.gap_in(&page.messages, next) {
            self.check_overtaken(state.first_seq, gap, &mut page.messages);
        }
        self.next = next;
        let count = to_u64(page.messages.len());
        let bytes = to_u64(page.messages.iter().map(StreamMessage::weight).sum());
        self.page_messages = messages_per_batch(bytes, count);
        scanner.batch_of(page.messages).await
    }

    async fn current_state(&self) -> Result<StreamState, NatsError> {
        let name = &self.scanner.stream().config.name;
        self.verify(self.scanner.connection().stream(name).await?)
    }

    fn verify(&self, current: StreamInfo) -> Result<StreamState, NatsError> {
        if self.is_same(&current) {
            Ok(current.state)
        } else {
            Err(self.scanner.replaced())
        }
    }

    /// Whether the sequences still stand for the same messages.
    fn is_same(&self, current: &StreamInfo) -> bool {
        let stream = self.scanner.stream();
        let last = stream.state.last_seq.min(*self.sequences.end());
        current.state.last_seq >= last && current.is_same_as(stream.created_at())
    }
}

/// Whether so many wanted messages among `span` sequences are close together, and too many for
/// pages that read `concurrency` at a time.
fn is_bulk_worthwhile(wanted: u64, span: u64, page_messages: usize, concurrency: usize) -> bool {
    let in_pages = (MAX_PAGES_WITHOUT_BULK * page_messages).min(BULK_ROUND_TRIPS * concurrency);
    wanted > to_u64(in_pages) && span / wanted <= MAX_BULK_SPREAD
}

/// The first sequence of the range that is not among the ascending sequences that were read.
fn first_missing(mut range: Range<u64>, mut read: impl Iterator<Item = u64>) -> Option<u64> {
    range.find(|sequence| read.next() != Some(*sequence))
}

/// How many messages fill a batch, if `count` messages have `bytes` together.
fn messages_per_batch(bytes: u64, count: u64) -> usize {
    (BATCH_BYTES / saturating_usize(average_size(bytes, count))).clamp(1, BATCH_MESSAGES)
}

/// The size of one message, if `count` have `bytes` together; at least 1.
pub(super) fn average_size(bytes: u64, count: u64) -> u64 {
    bytes.checked_div(count).unwrap_or(0).max(1)
}

pub(super) fn to_u64(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// The number of sequences between the first and the last that have no message.
const fn deleted_sequences(state: &StreamState) -> u64 {
    let sequences = (state.last_seq + 1).saturating_sub(state.first_seq);
    sequences.saturating_sub(state.messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_close_sequences_are_read_in_bulk() {
        assert!(is_bulk_worthwhile(2500, 2500, BATCH_MESSAGES, 250));
        assert!(!is_bulk_worthwhile(1000, 1000, BATCH_MESSAGES, 250));
        assert!(is_bulk_worthwhile(1000, 1000, BATCH_MESSAGES, 36));
        assert!(!is_bulk_worthwhile(0, 0, BATCH_MESSAGES, 250));
        assert!(!is_bulk_worthwhile(5000, 500_000, BATCH_MESSAGES, 250));
    }

    #[test]
    fn a_gap_is_found_anywhere_in_a_batch() {
        let gap = |read: &[u64]| first_missing(5..9, read.iter().copied());
        assert_eq!(gap(&[5, 6, 7, 8]), None);
        assert_eq!(gap(&[7, 8]), Some(5));
        assert_eq!(gap(&[5, 8]), Some(6));
        assert_eq!(gap(&[5, 6, 7]), Some(8));
        assert_eq!(gap(&[]), Some(5));
    }

    #[test]
    fn a_page_of_large_messages_has_few() {
        assert_eq!(messages_per_batch(0, 0), BATCH_MESSAGES);
        assert_eq!(messages_per_batch(5000, 10), BATCH_MESSAGES);
        assert_eq!(messages_per_batch(1_000_000, 10), 10);
        assert_eq!(messages_per_batch(64 << 20, 1), 1);
    }
}

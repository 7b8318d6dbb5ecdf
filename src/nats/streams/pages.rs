//! Reads a stream without a consumer: nothing is created, nothing counts as delivered, and a work
//! queue keeps its messages.
//!
//! Each message is read by a request of its own, many at a time. The server can also send a batch
//! for one request, but a malformed message in a batch ends the client's connection.

use std::future::ready;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::StreamInfo;
use roaring::RoaringTreemap;

use super::concurrency::Concurrency;
use super::likely::unknown_stream;
use super::outage::Outages;
use super::scan::average_size;
use crate::client::api::saturating_usize;
use crate::client::connect::Connection;
use crate::error::{ApiError, NatsError};
use crate::streams::stored::{StreamMessage, StreamReader, found};

/// A page ends at about this number of bytes. A single message may be larger.
const PAGE_BYTES: usize = 2 << 20;
/// The maximum number of messages of one page.
const PAGE_MESSAGES: usize = 500;
/// Shorter ranges are faster to read than to search.
const SEARCH_TOLERANCE: u64 = 500;
/// How often a page is read, if the connection is lost each time.
const MAX_RECONNECTS: u32 = 10;

/// The contents of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamState {
    /// The number of its messages.
    pub messages: u64,
    /// The sequence of the first message.
    pub first: u64,
    /// The sequence of the last message, also if it is deleted.
    pub last: u64,
    /// The subjects that the stream captures.
    pub subjects: Vec<String>,
    /// When it was created (RFC 3339). Another time means another stream of the same name.
    pub created: String,
    /// Single messages cannot be deleted.
    pub keeps_all: bool,
}

/// Some messages in the order of their sequences.
#[derive(Debug, Default)]
pub struct Page {
    /// The messages.
    pub messages: Vec<StreamMessage>,
    /// The sequence to go on with; `None` when the range is read.
    pub next: Option<u64>,
}

/// The messages to read next.
pub(super) struct PageRequest<'a> {
    pub(super) sequences: RangeInclusive<u64>,
    /// If set, the other sequences of the range are not read.
    pub(super) only: Option<&'a RoaringTreemap>,
    /// A subject filter for the first message of the page. Later messages need not match.
    pub(super) filter: Option<&'a str>,
    /// The maximum number of messages.
    pub(super) limit: usize,
}

/// Reads one stream.
#[derive(Clone, Debug)]
pub struct StreamPages {
    stream: String,
    reader: StreamReader,
    /// The stream as it was at the last call of [`state`](Self::state).
    pub(super) info: Arc<StreamInfo>,
    /// Shared by all scanners over these pages, so that a refused consumer is not asked for again.
    pub(super) has_bulk_failed: Arc<AtomicBool>,
}

impl StreamPages {
    /// Opens a stream.
    ///
    /// # Errors
    /// The stream does not exist, or the user may not ask for it.
    pub async fn open(
        connection: &Connection,
        stream: &str,
    ) -> Result<(Self, StreamState), NatsError> {
        let reader = StreamReader::new(connection, stream);
        let mut pages = Self {
            stream: stream.to_owned(),
            reader,
            info: Arc::default(),
            has_bulk_failed: Arc::default(),
        };
        let state = pages.state().await?;
        Ok((pages, state))
    }

    /// The stream's name.
    #[must_use]
    pub fn stream(&self) -> &str {
        &self.stream
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.reader.connection
    }

    pub(super) fn reader(&self) -> StreamReader {
        self.reader.clone()
    }

    pub(super) fn concurrency(&self) -> Concurrency {
        Concurrency::of(&self.info, self.connection().max_payload())
    }

    /// How many messages of the stream's average size have these bytes together; at least one.
    pub fn messages_in(&self, bytes: usize) -> usize {
        let state = &self.info.state;
        (bytes / saturating_usize(average_size(state.bytes, state.messages))).max(1)
    }

    /// The contents of the stream now.
    ///
    /// # Errors
    /// The request fails.
    pub async fn state(&mut self) -> Result<StreamState, NatsError> {
        let info = match self.connection().api.stream(&self.stream).await {
            Err(ApiError::StreamNotFound) => {
                return Err(unknown_stream(self.connection(), &self.stream).await);
            }
            info => info?,
        };
        self.info = Arc::new(info.clone());
        Ok(StreamState {
            messages: info.state.messages,
            first: info.state.first_seq,
            last: info.state.last_seq,
            subjects: info.config.subjects,
            created: info.created,
            keeps_all: info.config.deny_delete || info.config.sealed,
        })
    }

    /// Reads at most `limit` messages from one sequence up to another. Gaps are skipped, however
    /// long they are.
    ///
    /// # Errors
    /// A request fails.
    pub async fn read(&mut self, from: u64, up_to: u64, limit: usize) -> Result<Page, NatsError> {
        let limit = limit.clamp(1, PAGE_MESSAGES);
        let concurrency = self.concurrency().up_to(up_to).min(limit);
        let concurrency = concurrency.min(self.messages_in(PAGE_BYTES));
        let messages = self.reader.range(from..=up_to, concurrency);
        Ok(fill_page(messages.boxed(), up_to, limit).await?)
    }

    /// A page whose gaps are real, and the stream as it is afterwards. A server that is stopping
    /// responds that it has no such message, so a page is read again if the connection was lost.
    pub(super) async fn read_verified(
        &self,
        request: &PageRequest<'_>,
        outages: &Outages<'_>,
    ) -> Result<(Page, StreamInfo), NatsError> {
        let read = || async {
            let connects = self.connection().connects();
            let page = self.read_page(request).await?;
            let current = self.connection().stream(&self.stream).await?;
            Ok((self.connection().connects() == connects).then_some((page, current)))
        };
        for _ in 0..MAX_RECONNECTS {
            if let Some(verified) = Box::pin(outages.retry(read)).await? {
                return Ok(verified);
            }
        }
        Err(NatsError::Connect(
            "the connection is lost again and again".into(),
        ))
    }

    async fn read_page(&self, request: &PageRequest<'_>) -> Result<Page, NatsError> {
        let (from, up_to) = request.sequences.clone().into_inner();
        let limit = request.limit.clamp(1, PAGE_MESSAGES);
        let concurrency = self.concurrency().up_to(up_to).min(limit);
        let first = match (request.filter, request.only) {
            (None, None) => Some(from),
            (filter, _) => self.first_matching(from, filter.unwrap_or(">")).await?,
        };
        let Some(first) = first.filter(|first| *first <= up_to) else {
            return Ok(Page::default());
        };
        let Some(only) = request.only else {
            let messages = self.reader.range(first..=up_to, concurrency);
            return Ok(fill_page(messages.boxed(), up_to, limit).await?);
        };
        let mut wanted = only.iter();
        wanted.advance_to(first);
        let sequences: Vec<u64> = wanted.by_ref().take(limit).collect();
        let next_wanted = wanted.next();
        let mut page = fill_page(self.read_each(sequences), up_to, limit).await?;
        page.next = page.next.or(next_wanted);
        Ok(page)
    }

    /// The messages with these sequences, in this order, as far as they exist and fit into a page.
    pub async fn get_many(&self, mut sequences: Vec<u64>) -> Result<Vec<StreamMessage>, NatsError> {
        sequences.truncate(PAGE_MESSAGES.min(self.messages_in(PAGE_BYTES)));
        let page = fill_page(self.read_each(sequences), u64::MAX, PAGE_MESSAGES).await?;
        Ok(page.messages)
    }

    fn read_each(&self, sequences: Vec<u64>) -> BoxStream<'_, Result<StreamMessage, ApiError>> {
        let concurrency = self.concurrency().among(sequences.iter().copied());
        let reads = sequences
            .into_iter()
            .map(|sequence| self.reader.get(sequence));
        let responses = stream::iter(reads.collect::<Vec<_>>()).buffered(concurrency);
        responses
            .filter_map(|response| ready(found(response).transpose()))
            .boxed()
    }

    /// The message with this sequence; `None` if there is none.
    ///
    /// # Errors
    /// A request fails.
    pub async fn get(&mut self, sequence: u64) -> Result<Option<StreamMessage>, NatsError> {
        Ok(found(self.reader.get(sequence).await)?)
    }

    /// The message with this sequence in another stream; `None` if there is none.
    ///
    /// # Errors
    /// The request fails.
    pub async fn get_from(
        &self,
        stream: &str,
        sequence: u64,
    ) -> Result<Option<StreamMessage>, NatsError> {
        Ok(found(
            StreamReader::new(self.connection(), stream)
                .get(sequence)
                .await,
        )?)
    }

    /// A sequence shortly before the first message that was stored at this time or later. Messages
    /// are in the order in which they were stored, so this halves the range until it is short, and
    /// a large stream needs only a few reads.
    ///
    /// # Errors
    /// A request fails.
    pub async fn first_since(
        &mut self,
        time: Timestamp,
        (first, last): (u64, u64),
    ) -> Result<u64, NatsError> {
        self.search(time, first..=last, SEARCH_TOLERANCE).await
    }

    /// The sequence that divides a range: the messages before it were stored before this time, and
    /// the others were not.
    pub async fn boundary(
        &self,
        time: Timestamp,
        range: RangeInclusive<u64>,
    ) -> Result<u64, NatsError> {
        self.search(time, range, 0).await
    }

    /// The sequence of the first message from `from` on whose subject matches the filter.
    pub async fn first_matching(&self, from: u64, filter: &str) -> Result<Option<u64>, NatsError> {
        let message = found(self.reader.next(from, filter).await)?;
        Ok(message.map(|message| message.sequence))
    }

    /// A sequence that is at most `tolerance` before the [boundary](Self::boundary).
    async fn search(
        &self,
        time: Timestamp,
        range: RangeInclusive<u64>,
        tolerance: u64,
    ) -> Result<u64, NatsError> {
        let mut low = *range.start();
        let mut high = range.end().saturating_add(1);
        while high.saturating_sub(low) > tolerance {
            let middle = low + (high - low) / 2;
            match found(self.reader.next(middle, ">").await)? {
                Some(message) if message.sequence < high && message.stored_at < time => {
                    low = message.sequence + 1;
                }
                Some(_) | None => high = middle,
            }
        }
        Ok(low)
    }
}

/// Takes messages until the page is full.
async fn fill_page(
    mut messages: BoxStream<'_, Result<StreamMessage, ApiError>>,
    up_to: u64,
    limit: usize,
) -> Result<Page, ApiError> {
    let mut page = Page::default();
    let mut bytes = 0;
    while let Some(message) = messages.next().await {
        let message = message?;
        bytes += message.weight();
        let next = message.sequence.checked_add(1);
        page.messages.push(message);
        if bytes >= PAGE_BYTES || page.messages.len() >= limit {
            page.next = next.filter(|next| *next <= up_to);
            break;
        }
    }
    Ok(page)
}

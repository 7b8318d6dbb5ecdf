//! Reads stored messages with one request each. That works on every stream, and changes nothing.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use roaring::treemap;
use tokio::time::sleep;

use crate::delivery::BoxFuture;
use crate::nats::{ApiError, StreamMessage, StreamReader};

/// After this many deleted messages in a row, one request finds the end of the gap.
const LONG_GAP_MESSAGES: u32 = 64;
/// A long audit should survive a leader election or a reconnect.
const MAX_RETRIES: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The messages of some sequences, in their order.
pub(super) struct SingleReads<'a> {
    reader: &'a StreamReader,
    concurrency: usize,
    remaining: treemap::Iter<'a>,
    in_flight: FuturesOrdered<BoxFuture<'a, Result<Option<StreamMessage>, ApiError>>>,
    last_requested: u64,
    /// How many sequences in a row had no message.
    gap: u32,
}

impl<'a> SingleReads<'a> {
    pub(super) fn new(
        reader: &'a StreamReader,
        sequences: treemap::Iter<'a>,
        concurrency: usize,
    ) -> Self {
        Self {
            reader,
            concurrency,
            remaining: sequences,
            in_flight: FuturesOrdered::new(),
            last_requested: 0,
            gap: 0,
        }
    }

    /// The next message; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<StreamMessage>, ApiError> {
        loop {
            self.request_more();
            match self.in_flight.next().await.transpose()? {
                Some(Some(message)) => {
                    self.gap = 0;
                    return Ok(Some(message));
                }
                Some(None) => self.gap += 1,
                None if self.gap < LONG_GAP_MESSAGES => return Ok(None),
                None => {
                    let reader = self.reader;
                    let from = self.last_requested;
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
        let reader = self.reader;
        while self.gap < LONG_GAP_MESSAGES
            && self.in_flight.len() < self.concurrency
            && let Some(sequence) = self.remaining.next()
        {
            self.last_requested = sequence;
            let request = with_retries(move || reader.get(sequence));
            self.in_flight.push_back(Box::pin(request));
        }
    }
}

/// `None` if the stream has no such message.
pub(super) async fn with_retries<F>(
    request: impl Fn() -> F + Send,
) -> Result<Option<StreamMessage>, ApiError>
where
    F: Future<Output = Result<StreamMessage, ApiError>> + Send,
{
    let mut retries = 0;
    loop {
        let response = request();
        match response.await {
            Err(ApiError::MessageNotFound) => return Ok(None),
            Err(ApiError::TimedOut(_) | ApiError::NoResponders(_) | ApiError::Server(_))
                if retries < MAX_RETRIES => {}
            result => return result.map(Some),
        }
        retries += 1;
        sleep(RETRY_DELAY).await;
    }
}

//! Reads the messages of a stream as they arrive, and changes nothing in the stream.
//!
//! The follower catches up with a scan, and then waits at a temporary consumer. Whatever ends that
//! wait, a scan from the next sequence comes after it, so no message is repeated or left out.
//! Where the scanner avoids a consumer, one scan follows another.

use std::time::Duration;

use futures_util::TryFutureExt as _;
use tokio::time::sleep;

use super::bulk::{BulkReader, PULL_MESSAGES};
use super::scan::{BATCH_BYTES, BATCH_MESSAGES, Batch, Scan, StreamScanner};
use super::temporary::TemporaryConsumer;
use crate::error::{ApiError, NatsError};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Reads each new message once. Call [`close`](Self::close) at the end.
pub struct StreamFollower<'a> {
    scanner: &'a StreamScanner<'a>,
    filter: Option<String>,
    /// The first sequence that no scan or delivery has covered yet.
    next: u64,
    /// The highest sequence that the stream is known to have reached.
    last_known: u64,
    source: FollowerSource<'a>,
}

/// Where the next messages come from.
enum FollowerSource<'a> {
    /// The next poll starts a scan.
    Poll,
    Scan(Box<Scan<'a>>),
    Consumer(Box<BulkReader>),
}

impl<'a> StreamFollower<'a> {
    /// Follows the stream from the sequence `first`. The server leaves out most messages that do
    /// not match the filter.
    pub fn new(scanner: &'a StreamScanner<'a>, first: u64, filter: Option<String>) -> Self {
        if !scanner.allows_bulk() {
            (scanner.notify)(&format!(
                "Polling stream {} without a consumer. This can miss messages that are consumed or \
                 removed between two polls.",
                scanner.stream().config.name
            ));
        }
        Self {
            scanner,
            filter,
            next: first,
            last_known: scanner.stream().state.last_seq,
            source: FollowerSource::Poll,
        }
    }

    /// Waits for the next messages.
    pub async fn next_batch(&mut self) -> Result<Batch, NatsError> {
        loop {
            let batch = match &mut self.source {
                FollowerSource::Poll => {
                    sleep(POLL_INTERVAL).await;
                    self.start_scan().await?;
                    continue;
                }
                FollowerSource::Scan(scan) => match Box::pin(scan.next_batch()).await? {
                    Some(batch) => batch,
                    None => {
                        Box::pin(self.open_consumer()).await?;
                        continue;
                    }
                },
                FollowerSource::Consumer(_) => Box::pin(self.receive()).await,
            };
            if !batch.messages.is_empty() {
                return Ok(batch);
            }
        }
    }

    /// Deletes the temporary consumer, if there is one.
    pub async fn close(&mut self) {
        match std::mem::replace(&mut self.source, FollowerSource::Poll) {
            FollowerSource::Poll => {}
            FollowerSource::Scan(mut scan) => scan.close().await,
            FollowerSource::Consumer(consumer) => Box::pin(consumer.close()).await,
        }
    }

    async fn start_scan(&mut self) -> Result<(), NatsError> {
        self.verify_stream().await?;
        let scan = self
            .scanner
            .range(self.next..=self.last_known, self.filter.clone());
        self.source = FollowerSource::Scan(Box::new(scan));
        self.next = self.next.max(self.last_known.saturating_add(1));
        Ok(())
    }

    /// Reads the stream's last sequence. Fails if sequences that were read now stand for other messages.
    async fn verify_stream(&mut self) -> Result<(), NatsError> {
        let last = self.scanner.current_state().await?.last_seq;
        if last < self.last_known {
            return Err(self.scanner.replaced());
        }
        self.last_known = last;
        Ok(())
    }

    /// Opens a consumer if the stream allows one. Otherwise a poll comes next.
    async fn open_consumer(&mut self) -> Result<(), NatsError> {
        self.source = FollowerSource::Poll;
        let scanner = self.scanner;
        if !scanner.allows_bulk() {
            return Ok(());
        }
        let stream = &scanner.stream().config.name;
        let filter = self.filter.as_deref();
        let created = TemporaryConsumer::create(scanner.connection(), stream, self.next, filter);
        let opening = created.and_then(|consumer| BulkReader::open(consumer, PULL_MESSAGES));
        match opening.await {
            Ok(consumer) => {
                self.source = FollowerSource::Consumer(Box::new(consumer));
                // The consumer ends with its stream, so one check covers all its messages.
                self.verify_stream().await?;
            }
            // nats-server 2.9 refuses a filter that is wider than the subjects of the stream.
            Err(ApiError::Refused(_)) if self.filter.is_some() => self.filter = None,
            Err(error) => self.note_failure(&error),
        }
        Ok(())
    }

    /// Returns the next deliveries, or none if a pull has expired. Closes a consumer that has failed.
    async fn receive(&mut self) -> Batch {
        let mut batch = Batch::default();
        let FollowerSource::Consumer(consumer) = &mut self.source else {
            return batch;
        };
        if !consumer.expect_more() {
            self.close().await;
            return batch;
        }
        let mut bytes = 0;
        while batch.messages.len() < BATCH_MESSAGES && bytes < BATCH_BYTES {
            match consumer.next().await {
                // A consumer can begin too early on a replica that is behind.
                Ok(Some(message)) if message.sequence < self.next => {}
                Ok(Some(message)) => {
                    self.next = message.sequence + 1;
                    self.last_known = self.last_known.max(message.sequence);
                    bytes += message.weight();
                    batch.messages.push(message);
                }
                Ok(None) => break,
                Err(error) => {
                    self.note_failure(&error);
                    self.close().await;
                    break;
                }
            }
        }
        batch
    }

    /// Changes to polling for good if the server would refuse the next consumer too.
    fn note_failure(&self, error: &ApiError) {
        if matches!(error, ApiError::Denied(_) | ApiError::Refused(_)) {
            self.scanner.give_up_bulk(error);
        }
    }
}

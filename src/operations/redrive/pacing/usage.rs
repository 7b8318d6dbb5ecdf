//! Measures how full a stream is, and how far its consumers have read. A redrive uses this to avoid
//! publishing so much that the stream's limits remove unread messages.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_jetstream::preflight::FetchResult;
use jetsink_nats::{FactsReader, NatsError, StreamPages, StreamScanner};

use super::room::{MAX_OVERHEAD_BYTES, MIN_OVERHEAD_BYTES};
use super::tail::UnreadTail;
use crate::dead_letters::session::DlqSession;
use crate::redrive::message::wire_bytes;

/// How many of a stream's oldest messages are measured.
const MEASURED_OLD_MESSAGES: usize = 256;

/// A snapshot of a stream and its consumers.
#[derive(Debug)]
pub(crate) struct StreamUsage {
    pub(crate) stream: StreamInfo,
    pub(crate) consumers: Vec<ConsumerPosition>,
    /// A lower bound for the size of the messages that no consumer needs.
    pub(crate) settled_bytes: u64,
    pub(crate) read_at: Timestamp,
}

#[derive(Debug)]
pub(crate) struct ConsumerPosition {
    pub(crate) info: ConsumerInfo,
    /// The oldest sequence that the consumer still needs, or an earlier one.
    pub(crate) first_unread: u64,
}

impl StreamUsage {
    /// Reads the stream and all its consumers. If the consumers cannot be listed, reads only
    /// `durables`.
    pub(super) async fn read(
        session: &DlqSession,
        pages: &StreamPages,
        durables: &BTreeSet<String>,
    ) -> Result<Self, NatsError> {
        let name = pages.stream();
        let reader = FactsReader::new(&session.connection, session.request_timeout);
        let mut found = Vec::new();
        if let FetchResult::Found(all) = reader.consumers(name).await {
            found = all;
        } else {
            for durable in durables {
                found.extend(reader.consumer(name, durable).await.found().cloned());
            }
        }
        let stream = session.connection.stream(name).await?;
        let mut consumers = Vec::new();
        for info in found {
            let first_unread = first_unread(pages, &info, stream.state.last_seq + 1).await;
            consumers.push(ConsumerPosition { info, first_unread });
        }
        Ok(Self {
            stream,
            consumers,
            settled_bytes: 0,
            read_at: SystemClock.now(),
        })
    }

    /// Sets `settled_bytes` from a sample of the oldest messages before `first_unread`. These may
    /// be evicted, so they can prove enough room for a small redrive without a read of all unread
    /// messages.
    pub(super) async fn measure_settled(&mut self, pages: &mut StreamPages, first_unread: u64) {
        let first = self.stream.state.first_seq.max(1);
        if first < first_unread
            && let Ok(page) = pages
                .read(first, first_unread - 1, MEASURED_OLD_MESSAGES)
                .await
        {
            let sizes = page
                .messages
                .iter()
                .map(|message| message.weight() as u64 + MIN_OVERHEAD_BYTES);
            self.settled_bytes = sizes.sum();
        }
    }
}

/// Returns the oldest sequence that the consumer may still need, or `end` if it needs no message.
async fn first_unread(pages: &StreamPages, consumer: &ConsumerInfo, end: u64) -> u64 {
    let next = consumer.done_up_to() + 1;
    if consumer.open() == 0 {
        return end;
    }
    // The position of a consumer with a filter can be far behind its next message.
    let mut matches = Vec::new();
    for filter in consumer.config.filters() {
        let found = pages.first_matching(next, &filter).await;
        matches.push(found.map_or(next, |found| found.unwrap_or(end)));
    }
    matches.into_iter().min().unwrap_or(next)
}

/// Updates `tail`, the sizes and subjects of the unread messages, to cover `sequences`. Returns
/// `None` if the messages cannot be read, or the redrive is stopped.
pub(super) async fn measure_tail(
    session: &DlqSession,
    stream: &str,
    mut tail: UnreadTail,
    sequences: RangeInclusive<u64>,
) -> Option<UnreadTail> {
    let unknown = tail.move_to(sequences);
    if unknown.is_empty() {
        return Some(tail);
    }
    let scanner = StreamScanner::open(&session.connection, stream, |_| {})
        .await
        .ok()?;
    let mut scan = scanner.range(unknown, None);
    while !session.stop.is_cancelled()
        && let Some(message) = scan.next().await.ok()?
    {
        let bytes = message.subject.len() + wire_bytes(&message.headers, &message.body);
        tail.add(
            message.sequence,
            &message.subject,
            bytes as u64 + MAX_OVERHEAD_BYTES,
        );
    }
    scan.close().await;
    (!session.stop.is_cancelled()).then_some(tail)
}

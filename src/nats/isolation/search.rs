//! Finds malformed messages, whose headers or subject make the NATS client drop its connection. It
//! reads the unsettled messages with `STREAM.MSG.GET`, whose response is always safe to receive.

use std::future::ready;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::Headers;
use tokio::time::sleep;

use super::quarantine::Quarantine;
use crate::durable::bind::BoundConsumer;
use crate::error::ApiError;
use crate::reply::{self, IN_PROGRESS};
use crate::streams::stored::{StreamMessage, StreamReader};

/// The maximum number of messages that one search reads.
const MAX_SEARCHED_MESSAGES: u64 = 10_000;
/// When more messages are unsettled, the search begins with this number of the newest ones. The
/// malformed message was nearly always delivered last, and an old message that waits for its dead
/// letter can keep the ack floor far below.
const NEWEST_MESSAGES: u64 = 2_000;
/// Messages that are read at a time.
const CONCURRENT_READS: usize = 16;
/// For a partition, the sequences that one chain of requests covers.
const CHUNK_SEQUENCES: u16 = 64;
/// The timeout for counting the malformed messages that come next. The next pull waits for it.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// A message that the client cannot read, and why it must be dead-lettered.
pub(super) type Malformed = (StreamMessage, Rejection);

/// Looks for malformed messages of one bound durable.
#[derive(Clone)]
pub(super) struct Search {
    bound: BoundConsumer,
    reader: StreamReader,
}

impl Search {
    pub(super) fn new(bound: &BoundConsumer) -> Self {
        let reader = StreamReader::new(&bound.connection, &bound.names.stream);
        Self {
            bound: bound.clone(),
            reader,
        }
    }

    /// The subject that the user must be permitted to publish to.
    pub(super) fn subject(&self) -> String {
        self.reader.subject()
    }

    /// The malformed messages above the ack floor up to the last delivery, without those that are
    /// known or have arrived. In-progress was sent for each, so that the server does not deliver it
    /// meanwhile.
    pub(super) fn unsettled(
        &self,
        floor: u64,
        delivered: u64,
    ) -> BoxStream<'static, Result<Malformed, ApiError>> {
        // The quarantine remembers which sequences were found malformed, and which arrived intact.
        let quarantine = Arc::clone(&self.bound.quarantine);
        let is_short = delivered.saturating_sub(floor) <= MAX_SEARCHED_MESSAGES;
        let middle = if is_short {
            floor
        } else {
            delivered.saturating_sub(NEWEST_MESSAGES)
        };
        let ranges = [
            middle + 1..=delivered,
            floor + 1..=middle.min(floor + MAX_SEARCHED_MESSAGES - NEWEST_MESSAGES),
        ];
        let ranges: Vec<_> = ranges
            .into_iter()
            .flat_map(|range| self.not_received(range))
            .collect();
        let read = self.check(self.read_unordered(ranges), quarantine);
        let bound = self.bound.clone();
        let leased = read
            .try_filter_map(|malformed| async move { Ok(malformed) })
            .and_then(move |malformed| {
                let (connection, reply) = (
                    bound.connection.clone(),
                    reply::rebuilt(&bound.names, malformed.0.sequence, 1),
                );
                async move {
                    connection.settle(reply, IN_PROGRESS).await;
                    Ok(malformed)
                }
            });
        leased.boxed()
    }

    /// With `ack_policy = "all"` the whole range is read: each binding resets the durable, and
    /// cannot tell whether the stream was restored since the messages arrived.
    fn not_received(&self, range: RangeInclusive<u64>) -> Vec<RangeInclusive<u64>> {
        if self.bound.info.config.settles_together() {
            vec![range]
        } else {
            self.bound.quarantine.not_received(range)
        }
    }

    /// Counts the malformed messages that the durable delivers next, up to the first good one; 0
    /// where a pull for all of them could harm others. The count can be wrong when other daemons
    /// pull too: then good messages are delivered once more.
    pub(super) async fn count_next(self, limit: usize, crash_limit: u64) -> usize {
        let Ok(before) = self.bound.guard.fetch_info().await else {
            return 0;
        };
        let next = before.delivered.stream_seq.saturating_add(1);
        let read = self
            .check(
                self.reader.range(next..=u64::MAX, CONCURRENT_READS),
                Arc::default(),
            )
            .take_until(sleep(COUNT_TIMEOUT));
        let is_malformed = |read: &Result<_, _>| ready(matches!(read, Ok(Some(_))));
        let count = read.take_while(is_malformed).take(limit).count().await;
        let Ok(after) = self.bound.guard.fetch_info().await else {
            return 0;
        };
        let is_position_unchanged = after.delivered.consumer_seq == before.delivered.consumer_seq;
        // The server delivers unsettled messages first. They would be lost with the client, and
        // count one more delivery.
        let spares_others =
            after.num_ack_pending == 0 || self.bound.quarantine.may_cost_a_delivery(crash_limit);
        if is_position_unchanged && spares_others {
            count
        } else {
            0
        }
    }

    /// The messages of the ranges. For a partition the server leaves out those of the other
    /// partitions, since a fail-over waits for the search.
    fn read_unordered(
        &self,
        ranges: Vec<RangeInclusive<u64>>,
    ) -> BoxStream<'static, Result<StreamMessage, ApiError>> {
        let reader = self.reader.clone();
        if !self.bound.is_partition() {
            let read = move |range| reader.range(range, CONCURRENT_READS);
            return stream::iter(ranges).flat_map(read).boxed();
        }
        let filters = self.bound.info.config.filters();
        let chunks: Vec<_> = ranges.into_iter().flat_map(chunks).collect();
        let read = move |chunk| reader.matching(filters.clone(), chunk).boxed();
        stream::iter(chunks)
            .flat_map_unordered(CONCURRENT_READS, read)
            .boxed()
    }

    /// Checks those of the messages that the durable delivers, except those in `quarantine`.
    /// Returns what is wrong with each malformed one, and `None` for each message that the client
    /// can read.
    fn check<Messages: Stream<Item = Result<StreamMessage, ApiError>> + Send>(
        &self,
        messages: Messages,
        quarantine: Arc<Quarantine>,
    ) -> impl Stream<Item = Result<Option<Malformed>, ApiError>> + Send + use<Messages> {
        let info = Arc::clone(&self.bound.info);
        // For these durables the server adds `Nats-Msg-Size` or `Nats-Pin-Id` to each delivery.
        let server_adds_header =
            info.config.headers_only || !info.config.priority_groups.is_empty();
        let is_wanted = move |message: &StreamMessage| {
            ready(info.config.delivers(&message.subject) && !quarantine.knows(message.sequence))
        };
        let reader = self.reader.clone();
        messages.try_filter(is_wanted).and_then(move |message| {
            let reader = reader.clone();
            async move {
                let cause = cause(&reader, &message, server_adds_header).await?;
                Ok(cause.map(|detail| (message, undeliverable(detail))))
            }
        })
    }
}

/// Divides a range, so that its pieces can be read at the same time.
fn chunks(range: RangeInclusive<u64>) -> impl Iterator<Item = RangeInclusive<u64>> {
    let last = *range.end();
    range
        .step_by(CHUNK_SEQUENCES.into())
        .map(move |from| from..=last.min(from.saturating_add(u64::from(CHUNK_SEQUENCES) - 1)))
}

/// Why the client cannot read a message, without data of the message; `None` when it can.
async fn cause(
    reader: &StreamReader,
    message: &StreamMessage,
    server_adds_header: bool,
) -> Result<Option<String>, ApiError> {
    let mut causes = Vec::new();
    if let Some(Err(error)) = message
        .headers
        .raw_block()
        .map(|block| Headers::parse_block(block))
    {
        causes.push(error.to_string());
    }
    // In a delivery with a header block, the client reads a subject with white space as two words.
    if (message.has_header_block || server_adds_header)
        && message.subject.split_whitespace().count() != 1
    {
        causes.push("the subject has white space".into());
    }
    if !reader.is_subject_exact(message).await? {
        causes.push("the subject is not UTF-8: U+FFFD stands for each malformed byte".into());
    }
    Ok((!causes.is_empty()).then(|| causes.join("; ")))
}

fn undeliverable(detail: String) -> Rejection {
    Rejection {
        stage: Stage::Delivery,
        reason: ReasonCode::UndeliverableMessage,
        error_type: ErrorType::UndeliverableMessage,
        detail,
        quote: None,
        position: None,
    }
}

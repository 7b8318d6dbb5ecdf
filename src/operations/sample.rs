//! Reads some messages of a pipeline from its stream, without consuming them.

use std::time::Duration;

use jetsink_base::subject::{partition_of, without_partition};
use jetsink_nats::{
    Connection, NatsError, SearchOrder, StreamMessage, StreamPages, StreamScanner, StreamSearch,
};
use tokio::time::timeout;

/// The messages are sorted in groups of about this size.
const SORTED_BYTES: usize = 8 << 20;

/// The messages to read.
pub(crate) struct SampleRequest<'a> {
    pub(crate) stream: &'a str,
    /// The subject filters, without a partition token. Each gets an equal share of the sample. An
    /// empty list means all subjects.
    pub(crate) filters: Vec<String>,
    /// Whether stored subjects begin with the number of a partition.
    pub(crate) is_partitioned: bool,
    pub(crate) messages: u64,
}

impl SampleRequest<'_> {
    /// The filters for the stored subjects, and the number of messages for each.
    fn shares(&self) -> (Vec<String>, u64) {
        let mut filters = self.filters.clone();
        if filters.is_empty() {
            filters.push(">".into());
        }
        if self.is_partitioned {
            filters
                .iter_mut()
                .for_each(|filter| filter.insert_str(0, "*."));
        }
        let count = filters.len().try_into().unwrap_or(u64::MAX);
        (filters, self.messages.div_ceil(count))
    }

    fn as_published(&self, mut message: StreamMessage) -> StreamMessage {
        if self.is_partitioned {
            let partition = partition_of(&message.subject);
            message.subject = without_partition(message.subject, partition);
        }
        message
    }
}

/// Calls `on_message` for each of the newest messages, with the partition token removed from its
/// subject. They come filter by filter in the order of the stream, unless the sample is large.
pub(crate) async fn read(
    connection: &Connection,
    selection: SampleRequest<'_>,
    on_message: impl FnMut(StreamMessage) + Send,
) -> Result<(), NatsError> {
    read_within(Duration::MAX, connection, selection, on_message).await?;
    Ok(())
}

/// Like [`read`], but returns false if the time runs out. The sample then lacks its older messages.
pub(crate) async fn read_within(
    time: Duration,
    connection: &Connection,
    selection: SampleRequest<'_>,
    on_message: impl FnMut(StreamMessage) + Send,
) -> Result<bool, NatsError> {
    let order = SearchOrder::NewestFirst;
    Box::pin(search(connection, selection, 1, order, time, on_message)).await
}

/// Like [`read`], but takes the first messages from the sequence `start` on.
pub(crate) async fn read_oldest(
    connection: &Connection,
    selection: SampleRequest<'_>,
    start: u64,
    on_message: impl FnMut(StreamMessage) + Send,
) -> Result<(), NatsError> {
    let order = SearchOrder::OldestFirst;
    Box::pin(search(
        connection,
        selection,
        start,
        order,
        Duration::MAX,
        on_message,
    ))
    .await?;
    Ok(())
}

/// Returns whether the search has ended within `time`.
async fn search(
    connection: &Connection,
    selection: SampleRequest<'_>,
    start: u64,
    order: SearchOrder,
    time: Duration,
    mut on_message: impl FnMut(StreamMessage) + Send,
) -> Result<bool, NatsError> {
    let (pages, _) = StreamPages::open(connection, selection.stream).await?;
    let scanner = StreamScanner::over(pages);
    let (filters, share) = selection.shares();
    let mut searches: Vec<_> = filters
        .into_iter()
        .map(|filter| StreamSearch::new(&scanner, filter, start, order, share))
        .collect();
    let mut hand_over = |searches: &mut [StreamSearch<'_>]| {
        for search in searches {
            search.found.sort_by_key(|message| message.sequence);
            for message in search.found.drain(..) {
                on_message(selection.as_published(message));
            }
        }
    };
    let reading = async {
        // The filters take turns, so that each has its newest messages if the time runs out.
        while !searches.iter().all(StreamSearch::is_finished) {
            for turn in 0..searches.len() {
                if let Some(search) = searches
                    .get_mut(turn)
                    .filter(|search| !search.is_finished())
                {
                    search.advance().await?;
                }
                let found = searches.iter().flat_map(|search| &search.found);
                if found.map(StreamMessage::weight).sum::<usize>() > SORTED_BYTES {
                    hand_over(&mut searches);
                }
            }
        }
        Ok(true)
    };
    let ended = timeout(time, reading).await;
    hand_over(&mut searches);
    ended.unwrap_or(Ok(false))
}

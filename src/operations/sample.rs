//! Reads some messages of a pipeline from its stream, without consuming them.

use crate::base::subject::{partition_of, without_partition};
use crate::nats::{ApiError, Connection, NatsError, StreamMessage, StreamPages, StreamReader};

/// If the newest sequences have too few messages, an earlier range is this many times longer.
const WIDENING_FACTOR: u64 = 8;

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

/// Like [`read`], but takes the first messages from the sequence `start` on.
pub(crate) async fn read_oldest(
    connection: &Connection,
    selection: SampleRequest<'_>,
    start: u64,
    mut on_message: impl FnMut(StreamMessage) + Send,
) -> Result<(), NatsError> {
    let reader = StreamReader::new(connection, selection.stream);
    let (filters, share) = selection.shares();
    for filter in filters {
        let mut next = start;
        for _ in 0..share {
            let message = match reader.next(next, &filter).await {
                Ok(message) => message,
                Err(ApiError::MessageNotFound) => break,
                Err(error) => return Err(error.into()),
            };
            next = message.sequence + 1;
            on_message(selection.as_published(message));
        }
    }
    Ok(())
}

/// Calls `on_message` for each sampled message, with the partition token removed from its subject.
///
/// A stream can only be searched forwards, so this steps back from its end in growing ranges. The
/// messages therefore do not arrive in stream order.
pub(crate) async fn read(
    connection: &Connection,
    selection: SampleRequest<'_>,
    mut on_message: impl FnMut(StreamMessage) + Send,
) -> Result<(), NatsError> {
    let (_, state) = StreamPages::open(connection, selection.stream).await?;
    let reader = StreamReader::new(connection, selection.stream);
    let (filters, share) = selection.shares();
    for filter in filters {
        let mut wanted = share;
        let mut length = share;
        let mut end = state.last.saturating_add(1);
        while wanted > 0 && end > state.first {
            let start = end.saturating_sub(length).max(state.first);
            let mut next = start;
            while wanted > 0 {
                let message = match reader.next(next, &filter).await {
                    Ok(message) if message.sequence < end => message,
                    Ok(_) | Err(ApiError::MessageNotFound) => break,
                    Err(error) => return Err(error.into()),
                };
                next = message.sequence + 1;
                on_message(selection.as_published(message));
                wanted -= 1;
            }
            end = start;
            length = length.saturating_mul(WIDENING_FACTOR);
        }
    }
    Ok(())
}

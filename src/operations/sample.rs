//! Reads recent messages of a pipeline from its stream, without consuming them.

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

/// Calls `on_message` for each sampled message, with the partition token removed from its subject.
///
/// A stream can only be searched forwards, so this steps back from its end in growing ranges. The
/// messages therefore do not arrive in stream order.
pub(crate) async fn read(
    connection: &Connection,
    selection: SampleRequest<'_>,
    mut on_message: impl FnMut(StreamMessage) + Send,
) -> Result<(), NatsError> {
    let SampleRequest {
        stream,
        mut filters,
        is_partitioned,
        messages,
    } = selection;
    let (_, state) = StreamPages::open(connection, stream).await?;
    let reader = StreamReader::new(connection, stream);
    if filters.is_empty() {
        filters.push(">".into());
    }
    if is_partitioned {
        filters
            .iter_mut()
            .for_each(|filter| filter.insert_str(0, "*."));
    }
    let share = messages.div_ceil(filters.len().try_into().unwrap_or(u64::MAX));
    for filter in filters {
        let mut wanted = share;
        let mut length = share;
        let mut end = state.last.saturating_add(1);
        while wanted > 0 && end > state.first {
            let start = end.saturating_sub(length).max(state.first);
            let mut next = start;
            while wanted > 0 {
                let mut message = match reader.next(next, &filter).await {
                    Ok(message) if message.sequence < end => message,
                    Ok(_) | Err(ApiError::MessageNotFound) => break,
                    Err(error) => return Err(error.into()),
                };
                next = message.sequence + 1;
                if is_partitioned {
                    let partition = partition_of(&message.subject);
                    message.subject = without_partition(message.subject, partition);
                }
                on_message(message);
                wanted -= 1;
            }
            end = start;
            length = length.saturating_mul(WIDENING_FACTOR);
        }
    }
    Ok(())
}

//! Finds the messages that a backfill has to settle.

use jetsink_message::envelope::Identity;
use jetsink_nats::{ApiError, BoundConsumer, NatsError, StreamReader};

use super::{StreamEnds, Until};

/// What a durable has not settled of the messages up to the end of a backfill.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    /// The sequence from which the durable has work.
    pub(super) first: u64,
    /// The last of these messages. `None` if there is none.
    pub(super) last: Option<Identity>,
    /// Their number, or a little more. `None` if only reading them would tell.
    pub(super) messages: Option<u64>,
}

impl Range {
    /// Reads the range from the stream as it was when the first of its backfills began.
    ///
    /// # Errors
    /// The stream cannot be read, or has not reached the end yet.
    pub(super) async fn find(
        bound: &BoundConsumer,
        until: Until,
        ends: &StreamEnds,
    ) -> Result<Self, NatsError> {
        let Some(stream) = &bound.stream else {
            return Err(NatsError::Settings(
                "a backfill must know where the stream ends, and the stream cannot be read; \
                 jetsink permissions prints what the user needs"
                    .into(),
            ));
        };
        let (name, stream_end) = (&stream.config.name, ends.end_of(stream));
        let end = match until {
            Until::Sequence(sequence) if sequence > stream_end => {
                return Err(NatsError::Settings(format!(
                    "--until-sequence is {sequence}, and stream {name} ends at {stream_end}; \
                     name an earlier sequence, or use --until-end"
                )));
            }
            Until::Sequence(sequence) => sequence,
            Until::End | Until::Time(_) => stream_end,
        };
        let is_within = |message: &Identity| match until {
            Until::Time(time) => message.sequence <= end && message.stored_at < time,
            Until::End | Until::Sequence(_) => message.sequence <= end,
        };
        let reader = StreamReader::new(bound.connection(), name);
        let filters = bound.info.config.filters();
        let first = stream.state.first_seq.max(bound.info.done_up_to() + 1);

        // A binary search: the server finds the next message of a subject, but not the previous.
        // It begins at the end, where the last message usually is.
        let (mut low, mut high, mut last) = (first, end, None);
        let mut candidate = end;
        while low <= high {
            let next = next_message(&reader, &filters, candidate).await?;
            match next.filter(is_within) {
                Some(message) => (low, last) = (message.sequence + 1, Some(message)),
                None => high = candidate - 1,
            }
            candidate = low.midpoint(high);
        }

        let sequences = last.map_or(0, |last| (last.sequence + 1).saturating_sub(first));
        let is_countable = filters.is_empty() || until == Until::End || last.is_none();
        let messages = is_countable.then(|| sequences.min(bound.info.open()));
        Ok(Self {
            first,
            last,
            messages,
        })
    }
}

/// The first message from this sequence on that matches one of the filters, or any without filters.
async fn next_message(
    reader: &StreamReader,
    filters: &[String],
    from: u64,
) -> Result<Option<Identity>, ApiError> {
    let everything = filters.is_empty().then_some(">");
    let mut found = Vec::new();
    let filters: Vec<_> = filters
        .iter()
        .map(String::as_str)
        .chain(everything)
        .collect();
    for filter in filters {
        match reader.next(from, filter).await {
            Ok(message) => found.push(message.identity()),
            Err(ApiError::MessageNotFound) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(found.into_iter().min_by_key(|message| message.sequence))
}

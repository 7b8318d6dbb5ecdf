//! Finds the sequence at which a load begins, and the first message that it must not skip.

use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::{DurableStart, StreamInfo, nanoseconds};
use jetsink_nats::StreamPages;

use super::LoadError;
use crate::changes::review::Review;

impl Review<'_> {
    pub(super) async fn first_to_load(
        &self,
        start: &DurableStart,
        stream: &StreamInfo,
    ) -> Result<u64, LoadError> {
        let name = &stream.config.name;
        let (oldest, newest) = (stream.state.first_seq, stream.state.last_seq);
        if stream.state.messages == 0 {
            return Err(LoadError::NoMessages(name.clone()));
        }
        let first = match (start.opt_start_seq, &start.opt_start_time) {
            (Some(sequence), _) => sequence.max(oldest),
            (None, Some(time)) => {
                let (pages, _) = StreamPages::open(self.connection, name).await?;
                let time = Timestamp(nanoseconds(time));
                pages.boundary(time, oldest..=newest).await?
            }
            (None, None) if start.deliver_policy == "all" => oldest,
            (None, None) => return Err(LoadError::NoFixedStart(start.deliver_policy.clone())),
        };
        if first > newest {
            return Err(LoadError::NoMessages(name.clone()));
        }
        Ok(first)
    }

    /// `None` if the durable has settled all its messages.
    pub(super) async fn first_unsettled(&self) -> Option<u64> {
        self.durable.as_ref().filter(|durable| durable.open() > 0)?;
        let message = self.first_unsettled_message().await;
        Some(message.map_or_else(
            || self.first_unsettled_sequence(),
            |message| message.sequence,
        ))
    }
}

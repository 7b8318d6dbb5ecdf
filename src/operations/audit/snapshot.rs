//! The durable and its stream when the audit begins. All that was settled then must be in the sink
//! or in a dead letter, whatever a daemon does meanwhile.

use std::time::Duration;

use super::AuditError;
use crate::base::clock::Timestamp;
use crate::base::subject::SubjectPattern;
use crate::jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use crate::message::envelope::{Identity, SourceNames};
use crate::nats::{ApiError, Connection, NatsError};

/// The server picks the first message of a durable slightly after its creation time, and the clocks
/// of a cluster differ.
const START_MARGIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) durable: ConsumerInfo,
    pub(super) stream: StreamInfo,
    pub(super) start: Start,
    /// The filters of the durable, parsed once; none for all subjects.
    filters: Vec<SubjectPattern>,
    /// The earliest time at which the stream is known to have existed.
    pub(super) existed_at: Timestamp,
}

/// Where the durable began.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    Sequence(u64),
    Time(Timestamp),
    /// At the end of the stream when the durable was created. The server does not say which
    /// sequence that was.
    Creation(Timestamp),
}

/// Where a message is, relative to the start of the durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Before,
    /// So close to the start that its time does not tell.
    Near,
    After,
}

impl Snapshot {
    pub(super) async fn take(
        connection: &Connection,
        source: &SourceNames,
    ) -> Result<Self, AuditError> {
        let SourceNames { stream, consumer } = source;
        // The durable comes first, so that its ack floor is within the stream.
        let durable = match connection.durable_info(stream, consumer).await {
            Err(ApiError::StreamNotFound) => return Err(NatsError::no_stream(stream).into()),
            Err(ApiError::ConsumerNotFound) => {
                return Err(NatsError::Missing(format!(
                    "stream {stream} has no durable {consumer}; without its ack floor an audit cannot \
                     tell which messages must be stored"
                ))
                .into());
            }
            durable => durable?,
        };
        let stream = connection.stream(stream).await?;
        let age = connection.older_than_stated(&stream, Some(&durable));
        let filters = durable.config.filters();
        let filters = filters.iter().map(|filter| SubjectPattern::parse(filter));
        let filters = filters.collect::<Result<_, _>>().map_err(|error| {
            NatsError::Settings(format!("a filter of durable {consumer}: {error}"))
        })?;
        Ok(Self {
            filters,
            start: Start::of(&durable),
            existed_at: age.map_or_else(|| Timestamp(stream.created_at()), |age| age.existed_at),
            durable,
            stream,
        })
    }

    /// Whether the durable's filters let this subject pass.
    pub(super) fn delivers(&self, subject: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| filter.matches(subject))
    }

    /// Everything up to this sequence is settled.
    pub(super) const fn ack_floor(&self) -> u64 {
        self.durable.done_up_to()
    }

    /// Messages with an earlier timestamp are from an earlier stream of this name. A mirror keeps
    /// the timestamps of its origin, so it has no such bound.
    pub(super) const fn earliest_timestamp(&self) -> Timestamp {
        if self.stream.config.mirror.is_some() {
            Timestamp(0)
        } else {
            self.existed_at
        }
    }
}

impl Start {
    fn of(durable: &ConsumerInfo) -> Self {
        let config = &durable.config;
        match (config.deliver_policy.as_str(), &config.opt_start_time) {
            ("all" | "", _) => Self::Sequence(1),
            ("by_start_sequence", _) => Self::Sequence(config.opt_start_seq.unwrap_or(1)),
            ("by_start_time", Some(time)) => Self::Time(Timestamp(nanoseconds(time))),
            _ => Self::Creation(Timestamp(nanoseconds(&durable.created))),
        }
    }

    pub(super) fn position_of(self, message: Identity) -> Position {
        match self {
            Self::Sequence(first) if message.sequence < first => Position::Before,
            Self::Time(time) | Self::Creation(time) if message.stored_at < time => Position::Before,
            Self::Creation(time) if message.stored_at < time.plus(START_MARGIN) => Position::Near,
            Self::Sequence(_) | Self::Time(_) | Self::Creation(_) => Position::After,
        }
    }
}

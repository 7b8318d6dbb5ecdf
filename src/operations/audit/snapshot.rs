//! The state of the stream and its durables at the start of an audit.
//!
//! A daemon may keep running during the audit. Comparing against this fixed state makes that safe:
//! every message that was settled then must already be in the sink or have a dead letter.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use jetsink_message::envelope::{Identity, SourceNames, bucket_of};
use jetsink_nats::{ApiError, Connection, NatsError, StreamMessage};

use super::AuditError;
use super::window::{DeliveryStatus, SequenceStatus};

/// The server picks the first message of a durable slightly after its creation time, and the clocks
/// of a cluster differ.
const START_MARGIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct AuditSnapshot {
    /// The durable of each audited partition, in order. An unpartitioned pipeline has one durable.
    pub(super) durables: Vec<AuditedDurable>,
    pub(super) stream: StreamInfo,
    /// The earliest time at which the stream is known to have existed. It can precede the reported
    /// creation time, which a server sometimes moves forward.
    pub(super) existed_at: Timestamp,
}

#[derive(Debug)]
pub(super) struct AuditedDurable {
    /// Its position in [`AuditSnapshot::durables`].
    pub(super) index: u16,
    pub(super) source: Arc<SourceNames>,
    pub(super) partition: Option<u32>,
    pub(super) info: ConsumerInfo,
    pub(super) start: DurableStart,
    /// The subject filters. An empty list matches all subjects.
    filters: Vec<SubjectPattern>,
}

/// Where the durable began.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DurableStart {
    Sequence(u64),
    Time(Timestamp),
    /// At the end of the stream when the durable was created. The server does not say which
    /// sequence that was.
    Creation(Timestamp),
}

/// Where a message is, relative to the start of the durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartRelation {
    Before,
    /// So close to the start that its time does not tell.
    Near,
    After,
}

impl AuditSnapshot {
    /// Reads the state of `stream` and of the durable of each of the `pipelines`.
    pub(super) async fn take(
        connection: &Connection,
        stream: &str,
        pipelines: &[Settings],
    ) -> Result<Self, AuditError> {
        // The durables come first, so that their positions are within the stream.
        let mut durables = Vec::new();
        for (index, pipeline) in (0..=u16::MAX).zip(pipelines) {
            durables.push(AuditedDurable::read(connection, index, pipeline).await?);
        }
        let stream = connection.stream(stream).await?;
        let ages = durables
            .iter()
            .filter_map(|durable| connection.older_than_stated(&stream, Some(&durable.info)));
        let existed_at = ages.map(|age| age.existed_at).min();
        Ok(Self {
            existed_at: existed_at.unwrap_or_else(|| Timestamp(stream.created_at())),
            durables,
            stream,
        })
    }

    pub(super) fn stream_name(&self) -> &str {
        &self.stream.config.name
    }

    /// If `jetsink restore` published this message, returns the sequence and timestamp that it had
    /// before its first restore.
    pub(super) fn before_restores(&self, message: &StreamMessage) -> Option<Identity> {
        Identity::before_restores(&message.headers, self.stream_name(), self.existed_at)
    }

    /// The durable whose filters let this subject pass.
    pub(super) fn durable_of(&self, subject: &str) -> Option<&AuditedDurable> {
        let mut durables = self.durables.iter();
        durables.find(|durable| durable.delivers(subject))
    }

    /// When the durable was created, if it reads all of a stream that makes gaps of its own.
    pub(super) fn expects_gaps_before(&self) -> Option<Timestamp> {
        let stream = self.stream_name();
        let is_bucket = bucket_of(stream).is_some() || stream.starts_with("OBJ_");
        let durable = self.unfiltered_durable()?;
        let makes_gaps = is_bucket || self.stream.config.makes_gaps();
        makes_gaps.then(|| Timestamp(nanoseconds(&durable.info.created)))
    }

    /// Returns the durable if there is only one and it has no subject filter.
    pub(super) fn unfiltered_durable(&self) -> Option<&AuditedDurable> {
        let [durable] = self.durables.as_slice() else {
            return None;
        };
        durable.filters.is_empty().then_some(durable)
    }

    /// Whether a dead letter that names this stream and durable is from the audited pipeline. Dead
    /// letters that the program nats-sinks wrote may name no durable.
    pub(super) fn owns_letter(&self, stream: Option<&str>, durable: Option<&str>) -> bool {
        let mut durables = self.durables.iter();
        stream == Some(self.stream_name())
            && durable.is_none_or(|name| durables.any(|known| known.source.consumer == name))
    }

    /// Returns whether a durable consumes the message, and how far it had got with it.
    pub(super) fn status_of(&self, message: Identity, subject: &str) -> SequenceStatus {
        let Some(durable) = self.durable_of(subject) else {
            return SequenceStatus::NotConsumed;
        };
        let position = durable.start.position_of(message);
        if position == StartRelation::Before {
            SequenceStatus::NotConsumed
        } else if message.sequence > durable.last_delivered() {
            SequenceStatus::Undelivered
        } else {
            SequenceStatus::Delivered(DeliveryStatus {
                durable: durable.index,
                is_near_start: position == StartRelation::Near,
                is_above_floor: message.sequence > durable.ack_floor(),
            })
        }
    }

    /// Returns the earliest timestamp that a message of this stream can have. Older records are
    /// from an earlier stream of the same name. A mirror keeps its origin's timestamps, so it has
    /// no bound.
    pub(super) const fn earliest_timestamp(&self) -> Timestamp {
        if self.stream.config.mirror.is_some() {
            Timestamp(0)
        } else {
            self.existed_at
        }
    }
}

impl AuditedDurable {
    async fn read(
        connection: &Connection,
        index: u16,
        pipeline: &Settings,
    ) -> Result<Self, NatsError> {
        let stream = &pipeline.consumer.stream;
        let name = &pipeline.consumer.durable;
        let info = match connection.durable_info(stream, name).await {
            Err(ApiError::StreamNotFound) => return Err(NatsError::no_stream(stream)),
            Err(ApiError::ConsumerNotFound) => {
                return Err(NatsError::Missing(format!(
                    "stream {stream} has no durable {name}; an audit needs the durable to tell \
                     which messages must be stored. Correct the name of the durable, or run the \
                     pipeline first"
                )));
            }
            info => info?,
        };
        let filters = info.config.filters();
        let filters = filters.iter().map(|filter| SubjectPattern::parse(filter));
        let filters = filters
            .collect::<Result<_, _>>()
            .map_err(|error| NatsError::Settings(format!("a filter of durable {name}: {error}")))?;
        Ok(Self {
            index,
            source: SourceNames::shared(stream, name),
            partition: pipeline.consumer.partition,
            start: DurableStart::of(&info),
            filters,
            info,
        })
    }

    fn delivers(&self, subject: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| filter.matches(subject))
    }

    /// Returns the sequence up to which every message is settled.
    pub(super) const fn ack_floor(&self) -> u64 {
        self.info.done_up_to()
    }

    /// Returns the highest delivered sequence. No later message can be settled.
    pub(super) fn last_delivered(&self) -> u64 {
        self.info.delivered.stream_seq.max(self.ack_floor())
    }
}

impl DurableStart {
    fn of(durable: &ConsumerInfo) -> Self {
        let config = &durable.config;
        match (config.deliver_policy.as_str(), &config.opt_start_time) {
            ("all" | "", _) => Self::Sequence(1),
            ("by_start_sequence", _) => Self::Sequence(config.opt_start_seq.unwrap_or(1)),
            ("by_start_time", Some(time)) => Self::Time(Timestamp(nanoseconds(time))),
            _ => Self::Creation(Timestamp(nanoseconds(&durable.created))),
        }
    }

    /// Whether the durable has certainly not delivered the message, and never will.
    pub(crate) fn is_after(durable: &ConsumerInfo, message: Identity) -> bool {
        let has_skipped =
            durable.delivered.consumer_seq == 0 && durable.delivered.stream_seq >= message.sequence;
        // These policies begin with messages from before the durable's creation.
        let looks_back = durable.config.deliver_policy.starts_with("last");
        has_skipped
            || (!looks_back && Self::of(durable).position_of(message) == StartRelation::Before)
    }

    fn position_of(self, message: Identity) -> StartRelation {
        match self {
            Self::Sequence(first) if message.sequence < first => StartRelation::Before,
            Self::Time(time) | Self::Creation(time) if message.stored_at < time => {
                StartRelation::Before
            }
            Self::Creation(time) if message.stored_at < time.plus(START_MARGIN) => {
                StartRelation::Near
            }
            Self::Sequence(_) | Self::Time(_) | Self::Creation(_) => StartRelation::After,
        }
    }
}

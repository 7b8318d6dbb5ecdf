//! Marks on a pipeline's consumers that outlast its processes.

use jetsink_base::clock::Timestamp;
use jetsink_jetstream::api::{ConsumerConfig, ConsumerInfo, StreamInfo, nanoseconds};

const STREAM_KEY: &str = "jetsink.stream_created";
const DURABLE_KEY: &str = "jetsink.durable_created";
const START_KEY: &str = "jetsink.durable_start";
/// Old servers move a durable's creation time a little at their first restart.
const MAX_SHIFT_NANOS: u64 = 50_000_000;
/// Servers before 2.10, which leave a durable ahead of its stream, keep no metadata. So the
/// description has the position.
const AHEAD: &str = "; ahead of its stream at ";

/// The entries by which a reader of advisories proves that `durable` has stored messages. The reader
/// alone proves nothing, because `dlq init` creates it beforehand.
pub(super) fn of_use(stream: &StreamInfo, durable: &ConsumerInfo) -> Vec<(&'static str, String)> {
    vec![
        (STREAM_KEY, stream.created_at().to_string()),
        (DURABLE_KEY, nanoseconds(&durable.created).to_string()),
        (START_KEY, start_of(&durable.config).to_string()),
    ]
}

/// A durable's start as one number: its start sequence, its start time in nanoseconds, or 0.
pub(super) fn start_mark(sequence: Option<u64>, time: Option<Timestamp>) -> u64 {
    let time = time.map(|time| time.0.unsigned_abs());
    sequence.or(time).unwrap_or(0)
}

pub(super) fn start_of(config: &ConsumerConfig) -> u64 {
    let time = config.opt_start_time.as_deref().map(nanoseconds);
    start_mark(config.opt_start_seq, time.map(Timestamp))
}

/// A durable that is known only from the marks on its reader of advisories.
#[derive(Debug)]
pub(super) struct UsedDurable {
    /// `None` if the marks do not have it.
    pub(super) created: Option<i64>,
    /// See [`start_mark`].
    pub(super) start: u64,
}

impl UsedDurable {
    /// `None` also if the marks are about an earlier stream of the same name.
    pub(super) fn read(reader: &ConsumerInfo, stream: &StreamInfo) -> Option<Self> {
        let entry = |key| reader.config.metadata.get(key);
        let stream_created = entry(STREAM_KEY)?.parse().ok()?;
        stream.is_same_as(stream_created).then(|| Self {
            created: entry(DURABLE_KEY).and_then(|text| text.parse().ok()),
            start: entry(START_KEY)
                .and_then(|text| text.parse().ok())
                .unwrap_or(0),
        })
    }

    /// `None` if the marks do not tell.
    pub(super) fn is(&self, durable: &ConsumerInfo) -> Option<bool> {
        Some(self.created?.abs_diff(nanoseconds(&durable.created)) <= MAX_SHIFT_NANOS)
    }
}

/// The description of `holder`, with the position at which a durable was ahead of its stream.
pub(super) fn describe_ahead(holder: &ConsumerInfo, position: u64) -> String {
    format!("{}{AHEAD}{position}", plain_description(holder))
}

/// The description without that position.
pub(super) fn plain_description(holder: &ConsumerInfo) -> &str {
    let mut parts = holder.config.description.split(AHEAD);
    parts.next().unwrap_or_default()
}

pub(super) fn ahead_at(holder: &ConsumerInfo) -> Option<u64> {
    holder.config.description.split_once(AHEAD)?.1.parse().ok()
}

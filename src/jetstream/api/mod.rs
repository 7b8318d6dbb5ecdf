//! The responses of the JetStream API: streams, consumers, accounts, publishes.
//!
//! The names are the server's. Parsing is lenient: a missing field has its default value, and an
//! unknown field is ignored. Durations are in nanoseconds, times are RFC 3339 strings.

mod account;
mod consumer;
mod response;
mod stream;
mod transform;

pub use account::AccountInfo;
pub use consumer::{
    ADVISORIES_ACK_WAIT, ADVISORIES_DESCRIPTION, DurableStart, FIRST_START_KEY, LOAD_END_KEY,
    PIPELINE_DESCRIPTION, RECORD_KEY, REDRIVE_LOCK, REPLACED_KEY, REPORTED_LOSS_KEY, STOP_NOTE_KEY,
    spare_name,
};
pub use consumer::{ConsumerConfig, ConsumerInfo, SequenceInfo, WholeConsumer};
pub use response::{ConsumerList, Failure, PubAck, StreamNames, StreamSnapshot};
pub use stream::PeerInfo;
pub use stream::{ClusterInfo, StreamConfig, StreamInfo, StreamSource, StreamState};
pub use transform::SubjectTransform;

/// The prefix of the account's own API. Domains and imported APIs have other prefixes.
pub const OWN_API: &str = "$JS.API";

/// Nanoseconds since 1970 of a time that the server wrote; 0 when the text is not a time.
#[must_use]
pub fn nanoseconds(time: &str) -> i64 {
    time.parse::<jiff::Timestamp>()
        .ok()
        .and_then(|at| i64::try_from(at.as_nanosecond()).ok())
        .unwrap_or(0)
}

/// Major, minor and patch number of a server.
pub type Version = (u32, u32, u32);

/// Reads the version of a server; `None` for a build without a number.
#[must_use]
pub fn version(text: &str) -> Option<Version> {
    let text = text.trim_start_matches('v');
    let mut parts = text
        .split(['.', '-', '+'])
        .map(|part| part.parse::<u32>().ok());
    Some((parts.next()??, parts.next()??, parts.next()??))
}

/// A limit of the server, where 0 and -1 mean that there is none.
#[must_use]
pub fn limit(value: i64) -> Option<u64> {
    u64::try_from(value).ok().filter(|value| *value > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read() {
        assert_eq!(version("2.15.1"), Some((2, 15, 1)));
        assert_eq!(version("v2.14.0-RC.1"), Some((2, 14, 0)));
        assert_eq!(version("main"), None);
    }
}

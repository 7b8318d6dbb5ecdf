//! Whether a stream can keep the copies.

use std::time::Duration;

use jetsink_base::subject::SubjectPattern;
use jetsink_diagnostics::{Code, Finding};
use jetsink_jetstream::api::StreamInfo;
use jetsink_jetstream::preflight::{DestinationHistory, loses_messages, may_forget};
use jetsink_nats::{ApiError, PublishTarget};
use jetsink_sinks_contract::DestinationCheck;
use tokio::time::Instant;

/// Findings about the stream `name`, which must capture `pattern`.
pub(super) fn check(
    name: &str,
    pattern: &str,
    found: Result<StreamInfo, ApiError>,
) -> DestinationCheck {
    let mut check = DestinationCheck::default();
    match found {
        Ok(stream) => {
            let config = &stream.config;
            if let Some((seen, remedy)) = loses_messages(config) {
                check
                    .findings
                    .push(Finding::refusal(Code::SinkStream, seen, remedy));
            } else if let Some(seen) = why_unwritable(&stream) {
                check.findings.push(Finding::warning(
                    Code::SinkStream,
                    seen,
                    "change the stream; messages wait until it accepts them",
                ));
            }
            if let Some(fault) = may_forget(config) {
                let seen = format!(
                    "stream {name} {fault}: a crash of its server can lose messages that jetsink has settled"
                );
                let remedy = "use file storage, with the default persist_mode";
                check
                    .findings
                    .push(Finding::warning(Code::SinkStream, seen, remedy));
            }
            check.remembers_for = Some(Duration::from_nanos(config.duplicate_window));
            if stream.state.last_seq == 0 {
                check.past = DestinationHistory::New;
                check.to_be_created.push(format!("stream {name}"));
            }
        }
        Err(ApiError::StreamNotFound) => {
            check.findings.push(Finding::warning(
                Code::SinkStream,
                missing(name),
                create(name, pattern),
            ));
        }
        Err(error) => {
            let seen = format!("stream {name} of the nats sink cannot be read: {error}");
            check.findings.push(Finding::warning(
                Code::NotSeen,
                seen,
                "grant the permissions that `jetsink permissions` prints",
            ));
        }
    }
    check
}

pub(super) fn missing(name: &str) -> String {
    format!("stream {name} of the nats sink does not exist")
}

fn create(name: &str, pattern: &str) -> String {
    format!(
        "jetsink waits until you create the stream: nats stream add {name} --subjects \
         '{pattern}' --defaults --dupe-window 10m"
    )
}

/// What the sink knows about its stream.
pub(super) struct Target {
    subjects: Vec<SubjectPattern>,
    pub(super) stream: PublishTarget,
    pub(super) read_at: Instant,
}

impl Target {
    pub(super) fn new(stream: &StreamInfo) -> Self {
        let subjects = stream
            .config
            .subjects
            .iter()
            .filter_map(|own| SubjectPattern::parse(own).ok());
        Self {
            subjects: subjects.collect(),
            stream: PublishTarget::of(stream),
            read_at: Instant::now(),
        }
    }

    /// Whether the stream stores messages with this subject.
    pub(super) fn captures(&self, subject: &str) -> bool {
        self.subjects.iter().any(|own| own.matches(subject))
    }

    /// Whether the stream can store a message whose subject matches the pattern.
    pub(super) fn captures_some(&self, pattern: &str) -> bool {
        SubjectPattern::parse(pattern)
            .is_ok_and(|wanted| self.subjects.iter().any(|own| own.overlaps(&wanted)))
    }
}

/// Why the stream accepts no message now.
pub(super) fn why_unwritable(stream: &StreamInfo) -> Option<String> {
    let name = &stream.config.name;
    if let Some((seen, remedy)) = loses_messages(&stream.config) {
        return Some(format!("{seen}; {remedy}"));
    }
    if stream.config.discard_new_per_subject {
        return Some(format!(
            "stream {name} refuses further messages of a subject (discard_new_per_subject): \
             turn this setting of the stream off"
        ));
    }
    stream
        .full(MIN_COPY_BYTES)
        .map(|filled| format!("stream {name} is full: {filled}; raise the limit"))
}

/// The smallest size of a copy, with its headers.
const MIN_COPY_BYTES: u64 = 200;

#[cfg(test)]
mod tests {
    use jetsink_diagnostics::Level;
    use jetsink_jetstream::api::StreamConfig;

    use super::*;

    fn stream(config: StreamConfig) -> StreamInfo {
        let subjects = vec!["archive.>".into()];
        StreamInfo {
            config: StreamConfig {
                name: "ARCHIVE".into(),
                subjects,
                ..config
            },
            ..StreamInfo::default()
        }
    }

    #[test]
    fn a_stream_that_would_lose_the_copies_is_refused() {
        let level = |config: StreamConfig| {
            let found = check("ARCHIVE", "archive.orders.>", Ok(stream(config)));
            found.findings.iter().map(|finding| finding.level).max()
        };
        assert_eq!(level(StreamConfig::default()), None);
        assert_eq!(
            level(StreamConfig {
                no_ack: true,
                ..StreamConfig::default()
            }),
            Some(Level::Refusal)
        );
        assert_eq!(
            level(StreamConfig {
                retention: "interest".into(),
                ..StreamConfig::default()
            }),
            Some(Level::Refusal)
        );
        assert_eq!(
            level(StreamConfig {
                storage: "memory".into(),
                ..StreamConfig::default()
            }),
            Some(Level::Warning)
        );
    }

    #[test]
    fn only_subjects_that_the_stream_captures_are_stored() {
        let target = Target::new(&stream(StreamConfig::default()));
        assert!(target.captures("archive.a.b") && !target.captures("archive"));
        assert!(target.captures_some(">") && !target.captures_some("copies.>"));
    }
}

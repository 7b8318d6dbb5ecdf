//! Accounts for every message of a range, and writes those that are missing (docs/guides/audit.md).
//!
//! | file | what it does |
//! |---|---|
//! | `snapshot` | the durable and the stream when the audit begins |
//! | `messages` | reads stored messages |
//! | `expectation` | what today's configuration makes of a message |
//! | `letters` | reads the dead letters of the durable |
//! | `window` | matches messages with records and dead letters |
//! | `successors` | finds redriven copies, and newer messages of the same key |
//! | `auditor` | runs these steps in an order that is safe beside a daemon |
//! | `tally`, `report` | the result |
//! | `repair` | plans a repair, and writes the missing messages |

mod auditor;
mod expectation;
mod letters;
mod messages;
mod repair;
mod report;
mod snapshot;
mod successors;
mod tally;
mod window;

use std::ops::RangeInclusive;

pub(crate) use self::auditor::Auditor;
pub(crate) use self::repair::RepairPlan;
pub(crate) use self::report::Report;
pub(crate) use self::tally::Outcome;
use crate::base::clock::Timestamp;
use crate::base::text::counted;
use crate::config::Settings;
use crate::message::envelope::SourceNames;
use crate::nats::{ApiError, NatsError};
use crate::sinks::{ReadBack, ReadBackError};
use crate::stages::GateError;

/// The messages to audit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    /// A range that begins at 0 begins at the start of the durable.
    pub(crate) sequences: Option<RangeInclusive<u64>>,
    /// The audit begins shortly before this time.
    pub(crate) since: Option<Timestamp>,
}

/// Why an audit or a repair ends without a report.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AuditError {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error(transparent)]
    ReadBack(#[from] ReadBackError),
    #[error(transparent)]
    Gate(#[from] GateError),
    #[error("the {0} sink cannot be read back; an audit needs files, a table or a bucket")]
    UnsupportedSink(&'static str),
    #[error("stream {0} was recreated during the audit; run it again")]
    StreamRecreated(String),
    #[error("sequence {sequence} is beyond the end of stream {stream}, which is at {last}")]
    BeyondEnd {
        sequence: u64,
        stream: String,
        last: u64,
    },
    #[error("{0}; stop the daemon, run the repair, then start it again")]
    SinkLocked(String),
    #[error("stopped after {}: {cause}; the command can be repeated", counted(*written, "message"))]
    RepairStopped { written: u64, cause: String },
}

impl From<ApiError> for AuditError {
    fn from(error: ApiError) -> Self {
        Self::Nats(error.into())
    }
}

/// The reader of the pipeline's sink. It needs no server, so a caller can ask before it connects.
pub(crate) fn sink_reader(settings: &Settings) -> Result<Box<dyn ReadBack>, AuditError> {
    let source = SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable);
    match settings.sink.chosen().read_back(&source) {
        Err(ReadBackError::Unsupported) => Err(AuditError::UnsupportedSink(settings.sink.name())),
        reader => Ok(reader?),
    }
}

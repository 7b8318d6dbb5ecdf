//! `jetsink audit`: checks that every message of a range has a record in the sink, a dead letter,
//! or a reason to have neither. It can also write the missing messages (docs/guides/audit.md).
//!
//! | file | what it does |
//! |---|---|
//! | `auditor` | runs the steps in an order that is safe beside a daemon |
//! | `snapshot` | the durables and the stream when the audit begins |
//! | `messages`, `kept` | read stored messages, and keep them for a repair |
//! | `expectation` | what today's configuration makes of a message |
//! | `letters`, `discarded` | read the dead letters of the pipeline, and which were discarded |
//! | `destinations` | reads the records |
//! | `window` | matches messages with records and dead letters |
//! | `in_flight` | the messages above the ack floor |
//! | `successors`, `superseded` | find redriven copies, and newer messages of the same key |
//! | `skipped_copies` | finds the redriven copies that a durable skips |
//! | `restored` | finds the rows of restored messages, which rank in an earlier stream |
//! | `tally`, `report` | the result |
//! | `repair` | plans a repair, and writes the missing messages |
//! | `lost_commits` | the short audit at the start of a pipeline with a ledger |
//! | `fill` | gives a new column its values in old rows |

mod auditor;
mod destinations;
mod discarded;
mod expectation;
mod fill;
mod in_flight;
mod kept;
mod letters;
mod lost_commits;
mod messages;
mod repair;
mod report;
mod restored;
mod skipped_copies;
mod snapshot;
mod successors;
mod superseded;
mod tally;
mod window;

use std::ops::RangeInclusive;
use std::path::PathBuf;

use jetsink_base::clock::Timestamp;
use jetsink_base::text::counted;
use jetsink_nats::{ApiError, NatsError};
use jetsink_sinks_contract::ReadBackError;
use jetsink_stages::GateError;

pub use self::auditor::Auditor;
pub use self::destinations::{OtherDaemons, SinkReaders};
pub use self::fill::{FillPlan, FillReport};
pub use self::lost_commits::find_lost_commits;
pub use self::repair::RepairPlan;
pub use self::report::AuditReport;
pub(crate) use self::snapshot::DurableStart;
pub use self::tally::{AuditOutcome, UncheckedCause};
use crate::late_writes::NewerValue;

/// The messages to audit.
#[derive(Clone, Debug, Default)]
pub struct AuditRequest {
    /// A range that begins at 0 begins at the start of the durable.
    pub sequences: Option<RangeInclusive<u64>>,
    /// The audit begins shortly before this time.
    pub since: Option<Timestamp>,
}

/// Why an audit or a repair ends without a report.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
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
    #[error("cannot read {}: {cause}", path.display())]
    DiscardFile {
        path: PathBuf,
        cause: std::io::Error,
    },
    #[error("{0}; stop the daemon, run the repair, then start it again")]
    SinkLocked(String),
    #[error(transparent)]
    WouldOverwrite(NewerValue),
    #[error("stopped after {}: {cause}; the command can be repeated", counted(*written, "message"))]
    RepairStopped { written: u64, cause: String },
    #[error("the {0} sink has no rows to fill; --fill needs PostgreSQL, MySQL or SQLite")]
    NoColumns(&'static str),
    #[error("stopped: {cause}; to continue, repeat the command with --sequence {first}..")]
    FillStopped { first: u64, cause: ReadBackError },
}

impl From<ApiError> for AuditError {
    fn from(error: ApiError) -> Self {
        Self::Nats(error.into())
    }
}

//! `jetsink audit`: accounts for every message of a range (docs/guides/audit.md).
//!
//! | file | what it does |
//! |---|---|
//! | `snapshot` | the durable and the stream when the audit begins |
//! | `messages` | reads stored messages without a consumer |
//! | `expectation` | what today's configuration makes of a message |
//! | `letters` | reads the dead letters of the durable |
//! | `window` | matches messages with records and dead letters |
//! | `successors` | finds redriven copies, and newer messages of the same key |
//! | `auditor` | runs these steps in an order that is safe beside a daemon |
//! | `tally`, `report` | the result, and how it is printed |
//! | `repair` | writes missing messages |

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
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use self::auditor::Auditor;
use self::report::Report;
use super::dlq::parse_range;
use super::flags::parse_time;
use super::output::Format;
use super::partition::PartitionFlag;
use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail};
use crate::base::clock::Timestamp;
use crate::base::error::chain;
use crate::config::Settings;
use crate::message::envelope::SourceNames;
use crate::nats::{ApiError, NatsError};
use crate::sinks::ReadBackError;
use crate::stages::GateError;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    #[command(flatten)]
    partition: PartitionFlag,
    /// Stream sequences to audit: 7, 7.., ..9 or 7..9 (both ends included)
    #[arg(long, value_name = "RANGE", value_parser = parse_range)]
    sequence: Option<RangeInclusive<u64>>,
    /// Begin shortly before this time: RFC 3339, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<Timestamp>,
    /// Write these messages through the pipeline if they are missing: sequences and ranges such as
    /// 7,10..12. Shows a preview and asks first
    #[arg(
        long,
        value_name = "SEQUENCES",
        value_delimiter = ',',
        value_parser = closed_range,
        conflicts_with_all = ["sequence", "since"]
    )]
    repair: Vec<RangeInclusive<u64>>,
    /// Repair without asking
    #[arg(long, requires = "repair")]
    yes: bool,
    /// The format of the report
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Why an audit ends without a report.
#[derive(Debug, thiserror::Error)]
enum AuditError {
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
    /// The repair was declined, or cannot go on.
    #[error("{0}")]
    NotRepaired(String),
}

impl From<ApiError> for AuditError {
    fn from(error: ApiError) -> Self {
        Self::Nats(error.into())
    }
}

impl AuditError {
    const fn exit_code(&self) -> u8 {
        match self {
            Self::Nats(error) if error.is_configuration() => EXIT_CONFIG,
            Self::Nats(_)
            | Self::ReadBack(ReadBackError::Unavailable(_))
            | Self::StreamRecreated(_)
            | Self::BeyondEnd { .. } => EXIT_UNAVAILABLE,
            Self::ReadBack(_) | Self::Gate(_) | Self::UnsupportedSink(_) => EXIT_CONFIG,
            Self::NotRepaired(_) => 1,
        }
    }
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let settings = arguments.file.load()?.settings;
    let chosen = arguments.partition.choose(settings, "an audit");
    let settings = chosen.map_err(|error| error.report())?;
    let report = block_on(Box::pin(audit(arguments, settings)))?.map_err(|error| {
        let text = format!("jetsink audit: {}", chain(&error));
        fail(error.exit_code(), &text)
    })?;
    let printed = report.print(arguments.format);
    Ok(if report.is_clean() {
        printed
    } else {
        ExitCode::FAILURE
    })
}

async fn audit(arguments: &Arguments, mut settings: Settings) -> Result<Report, AuditError> {
    let source = SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable);
    let reader = match settings.sink.chosen().read_back(&source) {
        Err(ReadBackError::Unsupported) => {
            return Err(AuditError::UnsupportedSink(settings.sink.name()));
        }
        reader => reader?,
    };
    let connection = connect(&mut settings, "audit", Arc::new(())).await?;
    let report = async {
        let mut auditor = Auditor::new(&connection, &settings, &source, reader).await?;
        if !arguments.repair.is_empty() {
            return repair::run(&mut auditor, arguments).await;
        }
        let range = auditor.range(arguments.sequence.as_ref(), arguments.since);
        let sequences = range.await?;
        let tally = auditor.audit(&sequences).await?;
        Ok(Report::new(&auditor, &sequences, tally, arguments))
    }
    .await;
    connection.close(CLOSE_TIMEOUT).await;
    report
}

/// A repair writes only what the operator has named, so a range needs both ends.
fn closed_range(text: &str) -> Result<RangeInclusive<u64>, String> {
    let range = parse_range(text.trim()).map_err(|error| error.to_string())?;
    if *range.start() == 0 || *range.end() == u64::MAX {
        return Err("name sequences from 1, and both ends of a range, such as 7 or 7..9".into());
    }
    Ok(range)
}

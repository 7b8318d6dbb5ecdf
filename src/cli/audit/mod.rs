//! `jetsink audit`: accounts for every message of a range (docs/guides/audit.md).

mod print;
mod repair;

use std::ops::RangeInclusive;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use self::print::Printer;
use super::dlq::parse_range;
use super::flags::parse_time;
use super::output::Format;
use super::partition::PartitionFlag;
use super::progress::TerminalProgress;
use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail};
use crate::base::clock::Timestamp;
use crate::base::error::chain;
use crate::config::Settings;
use crate::operations::audit::{AuditError, Auditor, Report, Request, sink_reader};
use crate::sinks::ReadBackError;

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

/// Why the command ends without a report.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The operator has not confirmed the repair.
    #[error("{0}")]
    Declined(String),
}

impl CommandError {
    const fn exit_code(&self) -> u8 {
        let Self::Audit(error) = self else {
            return 1;
        };
        match error {
            AuditError::Nats(error) if error.is_configuration() => EXIT_CONFIG,
            AuditError::Nats(_)
            | AuditError::ReadBack(ReadBackError::Unavailable(_))
            | AuditError::StreamRecreated(_)
            | AuditError::BeyondEnd { .. } => EXIT_UNAVAILABLE,
            AuditError::ReadBack(_) | AuditError::Gate(_) | AuditError::UnsupportedSink(_) => {
                EXIT_CONFIG
            }
            AuditError::SinkLocked(_) | AuditError::RepairStopped { .. } => 1,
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
    let printer = Printer {
        report: &report,
        config: arguments.file.config.display().to_string(),
    };
    let printed = printer.print(arguments.format);
    Ok(if report.is_clean() {
        printed
    } else {
        ExitCode::FAILURE
    })
}

async fn audit(arguments: &Arguments, mut settings: Settings) -> Result<Report, CommandError> {
    let reader = sink_reader(&settings)?;
    let connection = connect(&mut settings, "audit", Arc::new(())).await;
    let connection = connection.map_err(AuditError::Nats)?;
    let progress = TerminalProgress::default();
    let report = async {
        let mut auditor = Auditor::new(&connection, &settings, reader, &progress).await?;
        if arguments.repair.is_empty() {
            let request = Request {
                sequences: arguments.sequence.clone(),
                since: arguments.since,
            };
            return Ok(auditor.run(&request).await?);
        }
        let plan = auditor.plan_repair(&arguments.repair).await?;
        repair::confirm(&plan, &settings, arguments.yes)?;
        Ok(auditor.repair(plan).await?)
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

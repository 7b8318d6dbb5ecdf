//! `jetsink audit`: accounts for every message of a range (docs/guides/audit.md).

mod columns;
mod directory;
pub(super) mod fill;
mod print;
mod repair;
mod run_flags;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Arg, ArgGroup, Args};
use futures_util::future::OptionFuture;
use jetsink_base::error::chain;
use jetsink_base::text::{on_one_line, quoted};
use jetsink_config::Settings;
use jetsink_operations::arguments::parse_range;
use jetsink_operations::audit::{
    AuditError, AuditReport, AuditRequest, Auditor, OtherDaemons, SinkReaders,
};
use jetsink_pipeline::changes::{Refusal, Writer, check_writer};
use jetsink_sinks_contract::ReadBackError;

use self::print::Printer;
use self::run_flags::{FormatFlags, IgnoredFlags};
use super::flags::PipelineFlags;
use super::output::to_stderr;
use super::partition::PartitionFlag;
use super::progress::TerminalProgress;
use super::{
    ConfigFile, Done, EXIT_CONFIG, EXIT_DATA, EXIT_UNAVAILABLE, block_on, connect, fail, help,
};
use crate::flags::DraftChecks as _;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("pipeline").args(["config", "to"])))]
#[command(group(ArgGroup::new("change").args(["repair", "fill"])))]
#[command(
    mut_arg("config", super::or_directory),
    mut_arg("since", begins_the_audit),
    mut_arg("durable", names_the_durable)
)]
// The line that has stored the messages can be repeated with these flags, which an audit ignores.
#[command(mut_args(help::hide(&["from_sequence", "admin", "header"])))]
#[allow(
    clippy::duplicated_attributes,
    reason = "clap takes one `mut_arg` for each flag"
)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    #[command(flatten)]
    partition: PartitionFlag,
    /// Stream sequences to audit: 7, 7.., ..9 or 7..9 (both ends included)
    #[arg(long, value_name = "RANGE", value_parser = parse_range)]
    sequence: Option<RangeInclusive<u64>>,
    /// Exit with code 1 if some messages could not be checked, even if none is missing
    #[arg(long)]
    strict: bool,
    /// Count a message as missing if this destination lacks it, even if {instance} or
    /// consumer.partitions means that another daemon could have stored it
    #[arg(long)]
    assume_one_daemon: bool,
    /// A file that `dlq discard --audit-file` wrote, for discards that the server has no record of;
    /// can be repeated
    #[arg(long, value_name = "FILE")]
    discards: Vec<PathBuf>,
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
    /// Also repair messages that are older than all entries of the ledger. Those that were applied
    /// before the ledger began are then applied again
    #[arg(long, requires = "repair")]
    include_uncertain: bool,
    /// Repair even if the missing messages can replace newer values
    #[arg(long, requires = "repair")]
    overwrite: bool,
    /// Instead of auditing, read the stream again and set these columns where they are NULL, in the
    /// row of each message. Inserts no row, and asks first
    #[arg(
        long,
        value_name = "COLUMN",
        value_delimiter = ',',
        conflicts_with_all = ["strict", "discards", "assume_one_daemon"]
    )]
    fill: Vec<String>,
    /// Repair or fill without asking
    #[arg(long, requires = "change")]
    yes: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    _ignored: IgnoredFlags,
    #[command(flatten)]
    flags: PipelineFlags,
}

fn begins_the_audit(flag: Arg) -> Arg {
    let help = "Begin shortly before this time, such as 2026-11-30 (UTC), yesterday or 2h";
    flag.help(help).help_heading(None)
}

fn names_the_durable(flag: Arg) -> Arg {
    flag.help(
        "The durable consumer; by default the name that jetsink run derives from the same flags",
    )
}

impl Arguments {
    /// Whether the exit code is 0.
    fn is_clean(&self, report: &AuditReport) -> bool {
        report.has_succeeded() && (report.tally.is_complete() || !self.strict)
    }

    /// The command that repairs this pipeline, without its `--repair`. `None` if flags describe or
    /// change the pipeline, because flags can have secrets.
    fn repair_command(&self, settings: &Settings, has_only_file: bool) -> Option<String> {
        let path = |path: &PathBuf| quoted(&path.display().to_string());
        let mut command = format!("jetsink audit -c {}", path(&self.file.config));
        if let Some(partition) = settings.consumer.partition {
            command.push_str(&format!(" --partition {partition}"));
        }
        if self.assume_one_daemon {
            command.push_str(" --assume-one-daemon");
        }
        for file in &self.discards {
            command.push_str(&format!(" --discards {}", path(file)));
        }
        has_only_file.then_some(command)
    }
}

/// Why the command ends without a report.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The operator has not confirmed the repair or the fill.
    #[error("{0}")]
    Declined(String),
    #[error(
        "the stored Parquet files have columns that this repair would leave out: {0}. Nothing was written. Repeat the \
         flags of the pipeline, with --format parquet and each --column, or name its configuration with -c FILE"
    )]
    DropsColumns(String),
    #[error(transparent)]
    Changed(#[from] Refusal),
}

impl CommandError {
    const fn exit_code(&self) -> u8 {
        let error = match self {
            Self::Audit(error) => error,
            Self::Declined(_) => return 1,
            Self::DropsColumns(_) | Self::Changed(_) => return EXIT_CONFIG,
        };
        match error {
            AuditError::Nats(error) if error.is_configuration() => EXIT_CONFIG,
            AuditError::Nats(_)
            | AuditError::ReadBack(ReadBackError::Unavailable(_))
            | AuditError::StreamRecreated(_)
            | AuditError::FillStopped { .. }
            | AuditError::BeyondEnd { .. } => EXIT_UNAVAILABLE,
            AuditError::ReadBack(_)
            | AuditError::Gate(_)
            | AuditError::UnsupportedSink(_)
            | AuditError::NoColumns(_) => EXIT_CONFIG,
            AuditError::DiscardFile { .. } => EXIT_DATA,
            AuditError::SinkLocked(_)
            | AuditError::WouldOverwrite(_)
            | AuditError::RepairStopped { .. } => 1,
        }
    }
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let mut flags = match arguments.format.of_files() {
        Some(format) => arguments.flags.with_format(format),
        None => arguments.flags.with_stored_format(),
    };
    let request = AuditRequest {
        sequences: arguments.sequence.clone(),
        since: flags.take_since(),
    };
    let draft = flags.draft()?;
    let has_only_file = draft.is_none() && flags.assignments()?.is_empty();
    let settings = match draft {
        Some(draft) => draft.settings()?,
        None if arguments.file.is_directory() => return directory::run(arguments, &request),
        None => arguments.file.load_with(flags.assignments()?)?.settings,
    };
    settings.require_sink("an audit").map_err(super::refuse)?;
    let settings = arguments.partition.narrow(settings);
    let settings = settings.map_err(|error| error.report())?;
    let failed = |error: CommandError| {
        let text = format!("jetsink audit: {}", chain(&error));
        fail(error.exit_code(), &text)
    };
    if !arguments.fill.is_empty() {
        return block_on(Box::pin(fill::run(arguments, &request, settings)))?.map_err(failed);
    }
    let repair_command = arguments.repair_command(&settings, has_only_file);
    let report = block_on(Box::pin(audit(arguments, &request, settings)))?.map_err(failed)?;
    let is_clean = arguments.is_clean(&report);
    let printer = Printer {
        report: &report,
        is_clean,
        repair_command,
    };
    let printed = printer.print(arguments.format.of_report());
    Ok(if is_clean { printed } else { ExitCode::FAILURE })
}

async fn audit(
    arguments: &Arguments,
    request: &AuditRequest,
    mut settings: Settings,
) -> Result<AuditReport, CommandError> {
    let other_daemons = if arguments.assume_one_daemon {
        OtherDaemons::None
    } else {
        OtherDaemons::AsConfigured
    };
    let destinations = SinkReaders::open(&settings, other_daemons)?;
    let connection = connect(&mut settings, "audit", Arc::new(())).await;
    let connection = connection.map_err(AuditError::Nats)?;
    let progress = TerminalProgress::default();
    let report = async {
        let discards = arguments.discards.clone();
        let mut auditor =
            Auditor::new(&connection, &settings, destinations, discards, &progress).await?;
        if arguments.repair.is_empty() {
            return Ok(auditor.run(request).await?);
        }
        let plan = auditor
            .plan_repair(&arguments.repair, arguments.include_uncertain)
            .await?;
        if plan.writable() > 0 {
            columns::compare(&settings, arguments.flags.stream().is_some()).await?;
            Box::pin(check_writer(&connection, &settings, Writer::Repair)).await?;
            if !arguments.overwrite {
                Box::pin(auditor.refuse_overwrites(&plan)).await?;
            }
            let risks = settings.sink.abilities().sql.map(|sql| sql.repair_risks());
            for risk in OptionFuture::from(risks).await.unwrap_or_default() {
                to_stderr(&format!("warning: {}\n", on_one_line(&risk)));
            }
        }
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

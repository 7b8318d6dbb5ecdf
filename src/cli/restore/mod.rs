//! `jetsink restore`: brings archived messages back (docs/guides/restore.md).

mod preview;

use std::io::{self, IsTerminal as _};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{ArgGroup, Args};
use jetsink_base::clock::Timestamp;
use jetsink_base::error::chain;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::{counted, on_one_line};
use jetsink_base::value::Url;
use jetsink_config::Settings;
use jetsink_message::record::Template;
use jetsink_nats::{Connection, NatsError};
use jetsink_operations::arguments::{parse_range, parse_time};
use jetsink_operations::replay::ReplayError;
use jetsink_operations::restore::{
    AcceptedHarms, Archives, PipelinePlan, PipelineRequest, RestoreCounts, RestoreError,
    RestoreSelection, RestoreSource, StreamPlan, StreamRequest, is_stream_name,
};
use jetsink_sinks_contract::ReadBackError;

use super::connection::{ConnectionFlags, ConnectionFlagsError};
use super::decrypt::Keys;
use super::flags::{CommandLine, EXIT_USAGE};
use super::interrupt::Interrupts;
use super::progress::TerminalProgress;
use super::{
    ConfigFile, Done, EXIT_CONFIG, EXIT_DATA, EXIT_UNAVAILABLE, block_on, connect, fail, heading,
    output,
};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("destination").args(["to", "through_pipeline"]).required(true)))]
#[command(mut_args(heading::rename(heading::CONNECTION, "Connection (overrides --config)")))]
pub(super) struct Arguments {
    /// The archive: a directory, a file, s3://…, gs://…, az://…, or the configuration (.toml, .yaml) of
    /// the pipeline that writes it. The default is the sink of -c
    #[arg(long, value_name = "ARCHIVE")]
    from: Option<Url>,
    /// The configuration that names the NATS servers. Without --from, its sink is read as the
    /// archive. With --through-pipeline, the messages are written into its sink
    #[arg(short = 'c', long = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The stream that the archived messages came from; by default the stream that the
    /// configuration or the records name
    #[arg(long, value_name = "NAME", value_parser = parse_stream)]
    stream: Option<String>,
    /// Only messages stored at this time or later, such as 2026-11-30, 'yesterday 18:00' or 2h
    #[arg(long, value_name = "TIME", value_parser = parse_time, help_heading = heading::FILTERS)]
    since: Option<Timestamp>,
    /// Only messages stored before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    #[arg(help_heading = heading::FILTERS)]
    until: Option<Timestamp>,
    /// Only these stream sequences: 7, 7.., ..9 or 7..9 (both ends included)
    #[arg(long, value_name = "RANGE", value_parser = parse_range, help_heading = heading::FILTERS)]
    sequence: Option<RangeInclusive<u64>>,
    /// Only messages with this subject; wildcards are allowed, and the flag can be repeated
    #[arg(long, value_name = "SUBJECT", value_parser = SubjectPattern::parse)]
    #[arg(help_heading = heading::FILTERS)]
    subject: Vec<SubjectPattern>,
    /// Publish to this stream, which must exist
    #[arg(long, value_name = "STREAM", value_parser = parse_stream)]
    to: Option<String>,
    /// The subject to publish to, as a template such as 'restored.{subject}'
    #[arg(
        long,
        value_name = "TEMPLATE",
        default_value = "{subject}",
        value_parser = Template::parse,
        conflicts_with = "through_pipeline"
    )]
    to_subject: Template,
    /// Look for already restored messages only after this sequence of the target stream. Use it
    /// only if no selected message was ever restored up to that sequence
    #[arg(long, value_name = "SEQUENCE", conflicts_with = "through_pipeline")]
    ignore_up_to: Option<u64>,
    /// Publish one message at a time, so that no failure of a server can change their order
    #[arg(long, conflicts_with = "through_pipeline")]
    strict: bool,
    /// Instead of publishing, pass the messages through the pipeline of -c into its sink. They keep
    /// their original stream, sequence and time
    #[arg(long, requires = "from", conflicts_with_all = ConnectionFlags::IDS)]
    through_pipeline: bool,
    /// For a Parquet archive: whether the pipeline that wrote the archive had a transform. Parquet
    /// files do not record this
    #[arg(
        long,
        value_name = "yes|no",
        conflicts_with = "to",
        hide_possible_values = true,
        value_parser = clap::builder::BoolishValueParser::new()
    )]
    transformed: Option<bool>,
    #[command(flatten)]
    keys: Keys,
    /// Restore encrypted payloads without decrypting them
    #[arg(long, conflicts_with = "keys")]
    keep_encrypted: bool,
    /// Skip data that is damaged or cannot be restored, and exit with 1 if any was skipped
    #[arg(long)]
    partial: bool,
    /// Restore even if a durable or the destination may get messages a second time
    #[arg(long)]
    allow_repeats: bool,
    /// Restore even if old messages can replace newer values
    #[arg(long)]
    overwrite: bool,
    /// Restore at most this many messages per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Only show what would be restored
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    server: ConnectionFlags,
}

impl Arguments {
    const fn accepted(&self) -> AcceptedHarms {
        AcceptedHarms {
            repeats: self.allow_repeats,
            overwrites: self.overwrite,
        }
    }
}

/// Why the command ends without a result.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error(transparent)]
    Flags(#[from] ConnectionFlagsError),
    /// The operator has not confirmed.
    #[error("{0}")]
    Declined(String),
    #[error("cannot handle signals: {0}")]
    Signals(io::Error),
}

impl CommandError {
    fn report(&self) -> ExitCode {
        let code = match self {
            Self::Restore(error) => exit_code(error),
            Self::Flags(_) => EXIT_CONFIG,
            Self::Declined(_) | Self::Signals(_) => 1,
        };
        // A refusal has lines of its own. Other errors can quote the archive.
        let text = if let Self::Restore(RestoreError::Nats(NatsError::Settings(refusal))) = self {
            refusal.clone()
        } else {
            on_one_line(&chain(self))
        };
        fail(code, &format!("jetsink restore: {text}"))
    }
}

const fn exit_code(error: &RestoreError) -> u8 {
    match error {
        RestoreError::Nats(error) if error.is_configuration() => EXIT_CONFIG,
        RestoreError::Nats(_)
        | RestoreError::Archive(ReadBackError::Unavailable(_))
        | RestoreError::Sink(ReplayError::Unavailable(_))
        | RestoreError::Empty { .. }
        | RestoreError::Stopped { .. }
        | RestoreError::Unfinished { .. } => EXIT_UNAVAILABLE,
        RestoreError::Archive(_)
        | RestoreError::Gate(_)
        | RestoreError::Sink(ReplayError::Refused(_)) => EXIT_CONFIG,
        RestoreError::Incomplete { .. } => EXIT_DATA,
        RestoreError::Sink(ReplayError::Locked(_))
        | RestoreError::TemporaryFile(_)
        | RestoreError::Refused(_) => 1,
    }
}

pub(super) fn run(arguments: &Arguments) -> Done {
    if let Some((since, until)) = arguments.since.zip(arguments.until)
        && since >= until
    {
        return Err(fail(EXIT_USAGE, "--since must be before --until"));
    }
    // `config` is the pipeline of -c, or of the default configuration.
    let needs_config =
        arguments.config.is_some() || arguments.from.is_none() || arguments.through_pipeline;
    let config = needs_config.then(|| load(arguments.config.as_deref()));
    let config = config.transpose()?;
    let from = arguments.from.as_ref().map(Url::expose);
    // `archiver` is the pipeline that wrote the archive; `None` if --from names the data itself.
    let archiver = match from {
        Some(file) if is_configuration(file) => Some(load(Some(Path::new(file)))?),
        Some(_) => None,
        None => config.clone(),
    };
    let decryptor = arguments.keys.read().map_err(|why| fail(EXIT_DATA, &why))?;
    // The locations to read: a pipeline with partitions can have several.
    let archives = match &archiver {
        Some(settings) => Archives::of_pipeline(settings),
        None => Archives::at(from.unwrap_or_default()),
    };
    // `configured` becomes the default for --stream.
    let configured = archiver.as_ref().or(config.as_ref());
    let configured = configured.map(|settings| settings.consumer.stream.clone());
    let source = RestoreSource {
        archives: archives.map_err(|error| CommandError::from(error).report())?,
        selection: RestoreSelection {
            stream: arguments.stream.clone().or(configured),
            sequences: arguments.sequence.clone().unwrap_or(0..=u64::MAX),
            since: arguments.since,
            until: arguments.until,
            subjects: arguments.subject.clone(),
        },
        decryptor,
        keeps_encrypted: arguments.keep_encrypted,
        allows_partial: arguments.partial,
    };
    // The connection is dropped, not closed: after a failure, closing would send the queued messages
    // ahead of those that were lost. After a success everything is confirmed.
    // Without `config`, the archiver's settings name the NATS servers.
    let ended = match (&arguments.to, config.or(archiver)) {
        (Some(stream), settings) => {
            block_on(Box::pin(publish(arguments, source, stream, settings)))?
        }
        (None, Some(settings)) => block_on(Box::pin(write(arguments, source, settings)))?,
        (None, None) => return Err(fail(EXIT_USAGE, "--through-pipeline needs -c FILE")),
    };
    ended.map_err(|error| error.report())
}

fn load(file: Option<&Path>) -> Result<Settings, ExitCode> {
    Ok(ConfigFile::or_default(file).load()?.settings)
}

fn is_configuration(from: &str) -> bool {
    let mut extensions = [".toml", ".yaml", ".yml"].into_iter();
    extensions.any(|extension| from.ends_with(extension))
}

/// Also takes `stream:NAME`, as `jetsink run --to` writes a stream.
fn parse_stream(text: &str) -> Result<String, &'static str> {
    let name = text.strip_prefix("stream:").unwrap_or(text);
    if !is_stream_name(name) {
        return Err(
            "write only the name of a stream, such as ORDERS; --to-subject sets the subject",
        );
    }
    Ok(name.to_owned())
}

/// Connects by the flags if there is one, and otherwise as the configuration says.
async fn open_connection(
    flags: &ConnectionFlags,
    settings: Option<Settings>,
) -> Result<Connection, CommandError> {
    let opened = match settings.filter(|_| *flags == ConnectionFlags::default()) {
        Some(mut settings) => connect(&mut settings, "restore", Arc::new(())).await,
        None => Connection::open(&flags.settings("jetsink restore")?, Arc::new(())).await,
    };
    Ok(opened.map_err(RestoreError::Nats)?)
}

async fn publish(
    arguments: &Arguments,
    source: RestoreSource,
    stream: &str,
    settings: Option<Settings>,
) -> Result<ExitCode, CommandError> {
    let request = StreamRequest {
        stream: stream.to_owned(),
        subject: arguments.to_subject.clone(),
        ignored_up_to: arguments.ignore_up_to.unwrap_or(0),
        rate: arguments.rate,
        is_strict: arguments.strict,
        accepted: arguments.accepted(),
    };
    let connection = open_connection(&arguments.server, settings).await?;
    let progress = TerminalProgress::default();
    let mut plan = StreamPlan::new(&connection, source, request, &progress).await?;
    preview::show(&preview::of_stream(&plan, stream));
    let is_complete = plan.summary().problems.is_none();
    let messages = counted(plan.missing(), "message");
    if arguments.dry_run {
        let result = format!("would publish {messages} to stream {stream}\n");
        return Ok(conclude(output::to_stdout(&result), is_complete));
    }
    let mut published = 0;
    if plan.missing() > 0 {
        let question = format!("Publish {messages} to stream {stream}");
        output::confirm(&question, arguments.yes).map_err(CommandError::Declined)?;
        published = plan.run(&connection, &progress).await?;
    }
    let result = format!(
        "published {} to stream {stream}; it had {} already\n",
        counted(published, "message"),
        plan.present()
    );
    let printed = output::to_stdout(&result);
    if let Some(continuation) = plan.continuation(&connection, published).await {
        preview::show(&if io::stderr().is_terminal() {
            preview::of_continuation_briefly(continuation)
        } else {
            preview::of_continuation(continuation, stream)
        });
    }
    Ok(conclude(printed, is_complete))
}

async fn write(
    arguments: &Arguments,
    source: RestoreSource,
    mut settings: Settings,
) -> Result<ExitCode, CommandError> {
    let request = PipelineRequest {
        is_transformed: arguments.transformed,
        rate: arguments.rate,
        accepted: arguments.accepted(),
    };
    let connection = connect(&mut settings, "restore", Arc::new(())).await;
    let connection = connection.map_err(RestoreError::Nats)?;
    let progress = TerminalProgress::default();
    let plan = PipelinePlan::new(&connection, source, &settings, request, &progress).await?;
    preview::show(&preview::of_pipeline(&plan));
    let is_complete = plan.summary().problems.is_none();
    let messages = counted(plan.summary().messages, "message");
    let destination = plan.destination();
    if arguments.dry_run {
        let result = format!("would write {messages} {destination}\n");
        return Ok(conclude(output::to_stdout(&result), is_complete));
    }
    let question = format!("Write {messages} {destination}");
    output::confirm(&question, arguments.yes).map_err(CommandError::Declined)?;
    let interrupts = Interrupts::listen().map_err(CommandError::Signals)?;
    // After a signal, the process ends with this work, which must therefore print its own result.
    let work = Box::pin(async {
        match plan.run(&connection, &progress, &interrupts.stop).await {
            Ok(written) => report_written(written, &plan, &settings),
            Err(error) => report_unfinished(error, arguments),
        }
    });
    Ok(interrupts.with_grace(plan.write_timeout(), work).await)
}

fn report_written(written: RestoreCounts, plan: &PipelinePlan, settings: &Settings) -> ExitCode {
    let is_complete = plan.summary().problems.is_none();
    let result = preview::of_written(written, &plan.destination());
    let printed = if settings.sink_facts().writes_to_stdout() {
        output::to_stderr(&result);
        ExitCode::SUCCESS
    } else {
        output::to_stdout(&result)
    };
    conclude(printed, is_complete && written.rejected == 0)
}

/// Reports the error. If the restore has begun to write, also prints the command that continues.
fn report_unfinished(error: RestoreError, arguments: &Arguments) -> ExitCode {
    let mut advice = String::new();
    if let RestoreError::Unfinished { continue_at, .. } = &error {
        let mut command = CommandLine::of_process();
        command.fix_times(arguments.since, arguments.until);
        if let Some(first) = continue_at {
            command.begin_range("sequence", *first, arguments.sequence.as_ref());
        }
        advice = command.advice("To continue") + "\n";
    }
    let code = CommandError::from(error).report();
    output::to_stderr(&advice);
    code
}

const fn conclude(printed: ExitCode, is_complete: bool) -> ExitCode {
    if is_complete {
        printed
    } else {
        ExitCode::FAILURE
    }
}

//! `jetsink dlq init`: creates the streams for dead letters and for advisories, or prints the commands that would.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::Duration;

use clap::Args;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::duration::parse as parse_duration;
use jetsink_base::value::size::parse as parse_size;
use jetsink_config::Settings;
use jetsink_nats::FactsReader;
use jetsink_operations::dead_letters::DlqError;
use jetsink_operations::dead_letters::pipelines::KnownPipeline;
use jetsink_operations::dead_letters::provision::{ProvisionEvent, ProvisionRequest};

use super::target::Target;
use super::{CLOSE_TIMEOUT, Failure};
use crate::output;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// A subject to capture; by default dead_letter.subject of the configuration
    #[arg(long, value_name = "SUBJECT", value_parser = SubjectPattern::parse)]
    subject: Vec<SubjectPattern>,
    /// Replicas in a cluster; by default as many as the source stream of the configuration has, or 1
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=5))]
    replicas: Option<u32>,
    /// Delete dead letters that are older than this, such as 90d; by default they never expire
    #[arg(long, value_name = "AGE", value_parser = parse_duration)]
    max_age: Option<Duration>,
    /// The maximum size of the stream, such as 10 GiB; by default a tenth of the unreserved storage, up to
    /// 1 GiB; 0 for no limit. A full stream refuses new dead letters, and the rejected messages then
    /// stay on their source stream
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_bytes: Option<u64>,
    /// How long the stream recognizes a duplicate dead letter; by default twice the ack wait plus
    /// time for a restart, and at least five minutes, within the limits of the server and --max-age
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    duplicate_window: Option<Duration>,
    /// Create only the stream for dead letters, not the one for advisories about messages that exceed max_deliver
    #[arg(long)]
    without_advisories: bool,
    /// Give the pipelines of a directory one advisory stream, instead of one of 256 MiB each. A pipeline
    /// that has an advisory stream keeps it. This is the default for a directory that jetsink init wrote
    #[arg(long, conflicts_with = "without_advisories")]
    share_advisories: bool,
    /// Only print the nats commands, and do not connect
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let pipelines = arguments.target.load()?;
    let request = ProvisionRequest {
        stream: arguments.target.stream.clone(),
        subjects: arguments.subject.clone(),
        replicas: arguments.replicas,
        max_age: arguments.max_age,
        max_bytes: arguments.max_bytes,
        duplicate_window: arguments.duplicate_window,
        without_advisories: arguments.without_advisories,
        share_advisories: arguments.share_advisories || pipelines.is_generated(),
        ..ProvisionRequest::default()
    };
    if arguments.share_advisories
        && pipelines
            .all()
            .iter()
            .all(|pipeline| pipeline.name.is_none())
    {
        return Err(
            DlqError::refused("--share-advisories needs a directory: pass -c DIRECTORY").into(),
        );
    }
    if arguments.print && arguments.max_bytes.is_none() {
        output::to_stderr(
            "without a server, jetsink cannot choose a size limit for the dead letters; pass --max-bytes\n",
        );
    }
    // Pipelines that share a stream report the same about it.
    let mut reported = BTreeSet::new();
    if pipelines.is_absent() {
        return init(arguments, &request, None, &mut reported).await;
    }
    if pipelines.single().is_none() && arguments.print {
        return print_directory(&request, pipelines.all());
    }
    let mut ended = Failure::unless_none_left(pipelines.warnings.len() as u64);
    let wanted = pipelines
        .all()
        .iter()
        .filter(|pipeline| needs_streams(pipeline));
    for (pipeline, request) in request.for_each(wanted)? {
        if let Err(failure) = init(
            arguments,
            &request,
            Some(pipeline.settings().clone()),
            &mut reported,
        )
        .await
        {
            // The caller reports the last failure, which decides the exit code.
            if let Err(earlier) = &ended {
                let _exit_code = earlier.report();
            }
            ended = Err(failure);
        }
    }
    ended
}

/// In a directory, a pipeline may do without dead letters.
fn needs_streams(pipeline: &KnownPipeline) -> bool {
    pipeline.name.is_none() || (pipeline.settings().dead_letter.is_some() && !pipeline.is_stopped())
}

async fn init(
    arguments: &Arguments,
    request: &ProvisionRequest,
    settings: Option<Settings>,
    reported: &mut BTreeSet<String>,
) -> Result<(), Failure> {
    if arguments.print {
        print(request, settings.as_ref())
    } else {
        create(request, &arguments.target, settings, reported).await
    }
}

fn print_directory(request: &ProvisionRequest, pipelines: &[KnownPipeline]) -> Result<(), Failure> {
    if request.replicas.is_none() {
        output::to_stderr(
            "these commands create one replica; pass --replicas if the source streams have more\n",
        );
    }
    let pipelines = pipelines.iter().filter(|pipeline| needs_streams(pipeline));
    let commands = request.commands_for_all(pipelines)?;
    Ok(std::io::stdout().write_all(commands.as_bytes())?)
}

fn print(request: &ProvisionRequest, settings: Option<&Settings>) -> Result<(), Failure> {
    if let (Some(settings), None) = (settings, request.replicas) {
        let stream = &settings.consumer.stream;
        output::to_stderr(&format!(
            "these commands create one replica; pass --replicas if stream {stream} has more\n"
        ));
    }
    let commands = request.commands(settings)?;
    Ok(std::io::stdout().write_all(commands.as_bytes())?)
}

async fn create(
    request: &ProvisionRequest,
    target: &Target,
    mut settings: Option<Settings>,
    reported: &mut BTreeSet<String>,
) -> Result<(), Failure> {
    let (connection, request_timeout) = target.connect(settings.as_mut()).await?;
    let reader = FactsReader::new(&connection, request_timeout);
    let mut report = request.run(&connection, &reader, settings.as_ref()).await?;
    connection.close(CLOSE_TIMEOUT).await;
    for event in report.events {
        match event {
            ProvisionEvent::Created {
                stream, contents, ..
            } => writeln!(std::io::stdout(), "created stream {stream} for {contents}")?,
            ProvisionEvent::Widened => {}
            ProvisionEvent::Ready(line) | ProvisionEvent::Warning(line)
                if !reported.insert(line.clone()) => {}
            ProvisionEvent::Ready(line) => writeln!(std::io::stdout(), "{line}")?,
            ProvisionEvent::DefaultSize(line) | ProvisionEvent::Warning(line) => {
                output::to_stderr(&format!("{line}\n"))
            }
        }
    }
    let last_error = report.errors.pop();
    for error in report.errors {
        let _code_of_the_last_error = Failure::from(error).report();
    }
    last_error.map_or(Ok(()), |error| Err(error.into()))
}

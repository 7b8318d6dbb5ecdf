//! `jetsink dlq init`: creates the streams for dead letters and for advisories, or prints the commands that would.

use std::io::Write as _;
use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::Failure;
use super::creation::create;
use super::session::{Target, captured};
use super::streams::{DEAD_LETTERS_NEED, StreamPlan, command};
use crate::base::error::chain;
use crate::base::subject::SubjectPattern;
use crate::cli::output;
use crate::config::{Settings, parse_duration, parse_size};
use crate::jetstream::api::AccountInfo;
use crate::nats::{
    Connection, FactsReader, NatsError, advisory_durable, advisory_durable_configuration,
    advisory_subjects, create_advisory_durable, find_capturing_stream, stream_configuration,
};

/// How long a restart of the daemon may take.
const RESTART: Duration = Duration::from_secs(60);
/// The server's default ack wait.
const USUAL_ACK_WAIT: Duration = Duration::from_secs(30);
const LEAST_WINDOW: Duration = Duration::from_secs(300);

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    /// A subject to capture; without it dead_letter.subject of the configuration
    #[arg(long, value_name = "SUBJECT", value_parser = SubjectPattern::parse)]
    subject: Vec<SubjectPattern>,
    /// Replicas in a cluster; without it as many as the source stream of the configuration has, or 1
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=5))]
    replicas: Option<u32>,
    /// Delete dead letters that are older than this, such as 90d; without it they are kept
    #[arg(long, value_name = "AGE", value_parser = parse_duration)]
    max_age: Option<Duration>,
    /// Largest size, such as 10 GiB; a full stream refuses new dead letters, and the rejected messages wait on their own stream.
    /// Without it no limit, unless the account requires one
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_bytes: Option<u64>,
    /// How long a repeated dead letter is recognised; without it twice the ack wait and a restart, at least five minutes,
    /// as far as the server and --max-age allow
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    duplicate_window: Option<Duration>,
    /// Create only the stream for dead letters, not the one for advisories about messages that exceed max_deliver
    #[arg(long)]
    without_advisories: bool,
    /// Only print the nats commands, and do not connect
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.print {
        let settings = arguments.target.settings()?;
        let replicas = arguments.replicas.unwrap_or(1);
        if let (Some(settings), None) = (&settings, arguments.replicas) {
            let stream = &settings.consumer.stream;
            output::to_stderr(&format!(
                "one replica is printed; give --replicas if stream {stream} has more\n"
            ));
        }
        let plan = arguments.dead_letters(settings.as_ref(), None, replicas)?;
        let mut commands = command("stream", &plan.name, &plan.config());
        if let Some((source, durables, plan)) = arguments.advisories(settings.as_ref(), replicas) {
            commands.push_str(&command("stream", &plan.name, &plan.config()));
            for durable in &durables {
                let durable = advisory_durable_configuration(source, durable);
                commands.push_str(&command("consumer", &plan.name, &durable));
            }
        }
        return Ok(std::io::stdout().write_all(commands.as_bytes())?);
    }
    let (connection, settings, timeout) = arguments.target.connect().await?;
    let replicas = match (arguments.replicas, &settings) {
        (Some(replicas), _) => replicas,
        (None, Some(settings)) => replicas_of(&connection, &settings.consumer.stream).await,
        (None, None) => 1,
    };
    let existing = match &settings {
        Some(settings) if arguments.name(Some(settings)).is_none() => {
            existing(&connection, settings).await?
        }
        Some(_) | None => None,
    };
    let plan = arguments.dead_letters(settings.as_ref(), existing, replicas)?;
    let account = FactsReader::new(&connection, timeout)
        .account()
        .await
        .found()
        .cloned()
        .unwrap_or_default();
    let dead_letters = make(&connection, &plan, &account, "is suitable", "--stream").await;
    // The advisory stream is useful even if the dead-letter stream was created by hand with other settings.
    let advisories = match arguments.advisories(settings.as_ref(), replicas) {
        Some((source, durables, plan)) => {
            let letters = settings
                .as_ref()
                .and_then(|settings| settings.dead_letter.as_ref());
            let is_named = letters.is_some_and(|letters| letters.advisories.stream.is_some());
            make_advisories(&connection, (source, &durables), plan, is_named, &account).await
        }
        None => Ok(()),
    };
    connection.close(Duration::from_secs(2)).await;
    if let (Err(failure), Err(_)) = (&dead_letters, &advisories) {
        let _code_of_the_later_failure = failure.report();
    }
    advisories.and(dead_letters)
}

/// Creates the stream for the advisories of these durables, and the durables that read them. Where the configuration names no stream,
/// any stream that captures the advisories will do.
async fn make_advisories(
    connection: &Connection,
    (source, durables): (&str, &[String]),
    mut plan: StreamPlan,
    is_named: bool,
    account: &AccountInfo,
) -> Result<(), Failure> {
    if !is_named
        && let Some(subject) = plan.subjects.first()
        && let Some(stream) = find_capturing_stream(connection, subject).await?
    {
        plan.name = stream;
    }
    make(
        connection,
        &plan,
        account,
        "captures the advisories",
        "dead_letter.advisory_stream",
    )
    .await?;
    for durable in durables {
        let is_new = create_advisory_durable(connection, &plan.name, source, durable).await?;
        let (durable, stream) = (advisory_durable(source, durable), &plan.name);
        if is_new {
            say(&format!("created durable {durable} on {stream}"))?;
        } else {
            say(&format!("durable {durable} exists on {stream}"))?;
        }
    }
    Ok(())
}

fn say(line: &str) -> Result<(), Failure> {
    Ok(writeln!(std::io::stdout(), "{line}")?)
}

/// The stream that already captures the dead letters of the configuration. The daemon also finds it by their subject.
async fn existing(
    connection: &Connection,
    settings: &Settings,
) -> Result<Option<String>, NatsError> {
    let Some(subject) = settings.dead_letter.as_ref().map(captured) else {
        return Ok(None);
    };
    let found = find_capturing_stream(connection, &subject).await?;
    Ok(found.filter(|stream| *stream != settings.consumer.stream))
}

/// The replicas of the source stream. The dead-letter stream needs as many, since jetsink settles an original once that stream
/// has confirmed its dead letter.
async fn replicas_of(connection: &Connection, stream: &str) -> u32 {
    let why = match stream_configuration(connection, stream).await {
        Ok(Some(config)) => {
            let replicas = config.get("num_replicas").and_then(Value::as_u64);
            return replicas
                .and_then(|replicas| u32::try_from(replicas).ok())
                .unwrap_or(1)
                .max(1);
        }
        Ok(None) => "it does not exist".to_owned(),
        Err(error) => chain(&error),
    };
    output::to_stderr(&format!(
        "the replicas of stream {stream} are not known, so the new stream gets one; --replicas sets another number: {why}\n"
    ));
    1
}

/// Creates the stream if it is missing, and never changes an existing stream. `fits` is the text about a suitable stream.
/// `named_by` is the flag or the key that names another stream.
async fn make(
    connection: &Connection,
    plan: &StreamPlan,
    account: &AccountInfo,
    fits: &str,
    named_by: &str,
) -> Result<(), Failure> {
    let name = &plan.name;
    let Some(config) = stream_configuration(connection, name).await? else {
        let created = create(connection, plan, account).await?;
        say(&format!(
            "created stream {name} for {}",
            plan.subjects.join(", ")
        ))?;
        if let Some(bytes) = created
            .max_bytes
            .filter(|_| created.max_bytes != plan.max_bytes)
        {
            output::to_stderr(&format!(
                "stream {name} has max_bytes {bytes}, to fit the limits of server and account\n"
            ));
        }
        if created.duplicate_window != plan.duplicate_window
            && let Some(config) = stream_configuration(connection, name).await?
        {
            warn_of_short_window(plan, &config);
        }
        return Ok(());
    };
    warn_of_short_window(plan, &config);
    let differences = plan.differences(&config);
    if differences.is_empty() {
        return say(&format!("stream {name} exists and {fits}"));
    }
    Err(Failure::refused(format!(
        "stream {name} exists and is left as it is; it differs:\n  {}\nchange it, or name another one by {named_by}",
        differences.join("\n  ")
    )))
}

fn warn_of_short_window(plan: &StreamPlan, config: &Value) {
    if let Some(warning) = plan.short_window(config) {
        output::to_stderr(&format!("warning: {warning}\n"));
    }
}

impl Arguments {
    /// The source stream and the durable of the pipeline or of each partition, and the stream for their advisories.
    fn advisories<'a>(
        &self,
        settings: Option<&'a Settings>,
        replicas: u32,
    ) -> Option<(&'a str, Vec<String>, StreamPlan)> {
        let settings = settings.filter(|_| !self.without_advisories)?;
        let name = settings.dead_letter.as_ref()?.advisories.stream.clone();
        let (source, durable) = (
            settings.consumer.stream.as_str(),
            settings.consumer.durable.as_str(),
        );
        let pipelines = settings.pipelines().into_iter();
        let durables: Vec<_> = pipelines.map(|one| one.consumer.durable).collect();
        let subjects = durables
            .iter()
            .flat_map(|one| advisory_subjects(source, one));
        let plan = StreamPlan {
            subjects: subjects.collect(),
            ..StreamPlan::advisories(name, source, durable, replicas)
        };
        Some((source, durables, plan))
    }

    /// The name of the dead-letter stream in the flags or in the configuration.
    fn name(&self, settings: Option<&Settings>) -> Option<String> {
        let configured = || settings?.dead_letter.as_ref()?.stream.clone();
        self.target.stream.clone().or_else(configured)
    }

    /// The plan of the dead-letter stream. A full stream refuses new dead letters, so it never removes an older one. The rejected
    /// messages wait on the source stream.
    fn dead_letters(
        &self,
        settings: Option<&Settings>,
        existing: Option<String>,
        replicas: u32,
    ) -> Result<StreamPlan, Failure> {
        let usual = || settings.map(|settings| format!("{}_DLQ", settings.consumer.stream));
        let name = self
            .name(settings)
            .or(existing)
            .or_else(usual)
            .ok_or_else(|| {
                Failure::refused(
                    "which stream? Name it by --stream, or give the configuration by -c",
                )
            })?;
        let mut subjects: Vec<_> = self.subject.iter().map(ToString::to_string).collect();
        if subjects.is_empty() {
            subjects.extend(
                settings
                    .and_then(|settings| settings.dead_letter.as_ref())
                    .map(captured),
            );
        }
        if subjects.is_empty() {
            return Err(Failure::refused(
                "which subject? Name it by --subject, or give the configuration by -c",
            ));
        }
        let ack_wait = settings
            .and_then(|settings| settings.consumer.ack_wait)
            .unwrap_or(USUAL_ACK_WAIT);
        let max_age = self.max_age.unwrap_or_default();
        let longest = if max_age.is_zero() {
            Duration::MAX
        } else {
            max_age
        };
        let usual_window = (2 * ack_wait + RESTART).max(LEAST_WINDOW).min(longest);
        let window = self.duplicate_window.unwrap_or(usual_window);
        if window > longest {
            return Err(Failure::refused(
                "--duplicate-window must not be longer than --max-age",
            ));
        }
        Ok(StreamPlan {
            name,
            description: "Dead letters of jetsink",
            subjects,
            replicas,
            discard: "new",
            max_age,
            max_bytes: self.max_bytes,
            has_chosen_size: self.max_bytes.is_some(),
            duplicate_window: window,
            has_chosen_window: self.duplicate_window.is_some(),
            allow_direct: true,
            needed: &DEAD_LETTERS_NEED,
            instead: "make room for it, or name an existing stream by --stream",
        })
    }
}

//! `jetsink check`: checks a configuration offline, or with `--connect` also at the server.
//!
//! The command reads the JSON Schemas, since a wrong schema is a mistake in the configuration. It also reads the keys. Offline a
//! missing key is only a warning: people often check a configuration on a machine without its secrets. With `--connect` a missing
//! key is an error, as it is for the daemon.

mod connections;
mod directory;
mod partitions;
mod summary;
mod terminal;
pub(super) mod uncovered;
mod unwatched;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use jetsink_base::error::chain;
use jetsink_base::terminal::{Colours, Tone, columns};
use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_diagnostics::{Code, Finding, KnownCause, Level};
use jetsink_jetstream::preflight::{FetchResult, For, describe_partitions, inspect, needed};
use jetsink_nats::{
    Connection, FactsReader, NatsError, advisory_subjects, find_capturing_stream, likely_streams,
    try_permissions,
};
use jetsink_operations::audit::find_lost_commits;
use jetsink_operations::trial;
use jetsink_pipeline::changes::{self, DestinationState};
use jetsink_pipeline::memory::Peak;
use jetsink_pipeline::{
    adapt_remedies, check_sink, filters_in_effect, plan, reach, review_loops, review_rules,
};
use jetsink_sinks_contract::DestinationCheck;
use jetsink_stages::authenticity::{Authenticity, KeySettings};
use jetsink_stages::encryption::EncryptionSettings;
use jetsink_stages::policy::{Policy, PolicyRule, PolicySettings};
use jetsink_stages::transform::TransformSettings;
use jetsink_stages::{Gate, GateSettings};

use self::summary::{Summary, exit_code, in_lines};
use self::terminal::Screen;
use super::flags::PipelineFlags;
use super::output::{self, Format};
use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, fail};
use crate::flags::DraftChecks as _;

/// Deadline of one request. The server does not respond to a request that it denies, and the whole check should end soon.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("pipeline").args(["config", "to"])))]
#[command(mut_arg("config", super::or_directory))]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// Connect with the daemon's credentials and check the stream, the durable, the dead-letter
    /// stream, the permissions and the destination; changes nothing. docs/reference/findings.md
    /// explains the findings
    #[arg(long)]
    connect: bool,
    /// How to write the findings
    #[arg(long, value_enum, default_value_t = Format::Text, requires = "connect")]
    format: Format,
    /// Also show the routine findings, which are otherwise left out in a terminal
    #[arg(short, long, requires = "connect")]
    verbose: bool,
    #[command(flatten)]
    flags: PipelineFlags,
}

impl Arguments {
    /// `None` if the output gets a plain line for each finding.
    fn screen(&self) -> Option<Screen> {
        let is_wanted = self.format == Format::Text && !self.verbose;
        columns().filter(|_| is_wanted).map(|columns| Screen {
            columns,
            colours: Colours::of(&std::io::stdout()),
        })
    }
}

pub(super) fn check(arguments: &Arguments) -> Done {
    let settings = match arguments.flags.with_stored_format().draft()? {
        Some(draft) if arguments.connect => {
            arguments.flags.require_column_types(&draft)?;
            draft.settings()?
        }
        Some(draft) => draft.load()?.settings,
        None => {
            let assignments = arguments.flags.assignments()?;
            if arguments.file.is_directory() && assignments.is_empty() {
                return directory::check(arguments);
            }
            arguments.file.load_with(assignments)?.settings
        }
    };
    let Faults {
        rules: policy,
        keys,
    } = Faults::of(&settings, arguments.connect);
    let mut text = String::new();
    for warning in warnings(&settings, arguments.connect) {
        text.push_str(&format!("warning: {warning}\n"));
    }
    if !policy.is_empty() || !arguments.connect {
        for key in &keys {
            text.push_str(&format!(
                "warning: the daemon would not start here: {key}\n"
            ));
        }
    }
    if !policy.is_empty() {
        let (problems, faults) = (counted(policy.len(), "problem"), policy.join("\n"));
        let faults = format!("{text}{faults}\nthe configuration is not valid: {problems}");
        return Err(fail(EXIT_CONFIG, &faults));
    }
    let partitions = partitions::describe(&settings);
    let hints = hints(&settings);
    let valid = match arguments.screen() {
        Some(screen) => format!(
            "{} configuration is valid",
            screen.colours.paint(Tone::Good, "✓")
        ),
        None => "configuration is valid".into(),
    };
    let memory = Peak::of([&settings]);
    let text = format!("{valid}\n{partitions}{text}{hints}");
    // Scripts compare the output of a valid file with its single line.
    let text = match arguments.screen() {
        Some(_) => format!("{text}  plan for {memory} of memory, which only full batches need\n"),
        None => text,
    };
    if arguments.connect {
        // With `--connect`, standard output has only the findings, perhaps as JSON.
        output::to_stderr(&text);
        return connected(&settings, keys, arguments);
    }
    Ok(output::to_stdout(&text))
}

/// The warnings that need no server. With `--connect`, mistakes in the rules are findings instead.
fn warnings(settings: &Settings, connect: bool) -> Vec<String> {
    let mut warnings = settings.warnings.clone();
    warnings.extend(settings.gate.transform.hash_key_warning());
    if !connect {
        let findings = review_rules(settings, &reach(settings, None, None)).into_iter();
        let mistakes = findings.filter(|finding| finding.level == Level::Warning);
        warnings.extend(mistakes.map(|finding| output::on_one_line(&finding.text())));
    }
    warnings
}

/// Lines about settings that the file may lack.
fn hints(settings: &Settings) -> &'static str {
    let delivery = &settings.delivery;
    let lacks_limit = delivery.partial_outages.has_template
        && delivery.give_up_after.is_none()
        && !delivery.strict
        && settings.dead_letter.is_some();
    if lacks_limit {
        "hint: messages go to several destinations. If one of them stays down or busy, its messages \
         wait until they fill the memory and pause the others; set delivery.give_up_after to limit \
         that wait, or to \"never\"\n"
    } else {
        ""
    }
}

/// What is wrong with the files that the checks and the transform name.
struct Faults {
    /// Faults of rules and schemas, which make the configuration invalid.
    rules: Vec<String>,
    /// Faults of keys, which may be missing only on this machine.
    keys: Vec<String>,
}

impl Faults {
    fn of(settings: &Settings, connect: bool) -> Self {
        let gate = &settings.gate;
        let mut rules = faults_of_policy(gate);
        rules.extend(
            changes::check_file(settings)
                .err()
                .map(|refusal| refusal.on_one_line()),
        );
        if !connect && let Err(refusal) = changes::check_meaning(settings) {
            rules.push(refusal.on_one_line());
        }
        let mut keys = faults_of_keys(gate);
        let schemas = faults_of_protobuf_schemas(gate);
        if schemas.is_empty() {
            keys.extend(faults_of_transform(gate));
        }
        keys.extend(faults_of_encryption(gate));
        rules.extend(schemas);
        Self { rules, keys }
    }
}

/// What is wrong with the rules of the policy. `Gate::open` reports only the first problem, so it gets one rule at a time. Empty
/// rules stand in for the others, so that errors name the right index.
fn faults_of_policy(gate: &GateSettings) -> Vec<String> {
    let Policy::Required(policy) = &gate.policy else {
        return Vec::new();
    };
    let only = |kept_index: usize| {
        let rules = policy.rules.iter().enumerate().map(|(index, rule)| {
            if index == kept_index {
                rule.clone()
            } else {
                PolicyRule::new(rule.subject.clone())
            }
        });
        let policy = PolicySettings {
            rules: rules.collect(),
            ..policy.clone()
        };
        let authenticity = Authenticity::NotRequired;
        GateSettings {
            authenticity,
            policy: Policy::Required(policy),
            transform: TransformSettings::default(),
            encryption: EncryptionSettings::default(),
            ..gate.clone()
        }
    };
    faults((0..policy.rules.len()).map(only))
}

/// What is wrong with the signing keys. `Gate::open` reports only the first problem, so it gets one key at a time.
fn faults_of_keys(gate: &GateSettings) -> Vec<String> {
    let Authenticity::Required(asked) = &gate.authenticity else {
        return Vec::new();
    };
    let only = |kept_index: usize, key: &KeySettings| {
        let mut asked = asked.clone();
        for (index, rule) in asked.rules.iter_mut().enumerate() {
            match &mut rule.signature {
                Some(signature) if index == kept_index => signature.keys = vec![key.clone()],
                other => *other = None,
            }
        }
        let authenticity = Authenticity::Required(asked);
        GateSettings {
            authenticity,
            policy: Policy::NotRequired,
            transform: TransformSettings::default(),
            encryption: EncryptionSettings::default(),
            ..gate.clone()
        }
    };
    let keys = asked.rules.iter().enumerate().flat_map(|(index, rule)| {
        rule.signature
            .iter()
            .flat_map(|signature| &signature.keys)
            .map(move |key| (index, key))
    });
    faults(keys.map(|(index, key)| only(index, key)))
}

/// A schema is no secret, so unlike a key it must be usable wherever the configuration is checked.
fn faults_of_protobuf_schemas(gate: &GateSettings) -> Vec<String> {
    let mut without_key = gate.clone();
    without_key.transform.forget_hash_key();
    faults_of_transform(&without_key)
}

/// What is wrong with the files of the transform, such as its key.
fn faults_of_transform(gate: &GateSettings) -> Vec<String> {
    faults(std::iter::once(GateSettings {
        transform: gate.transform.clone(),
        ..GateSettings::default()
    }))
}

fn faults_of_encryption(gate: &GateSettings) -> Vec<String> {
    faults(std::iter::once(GateSettings {
        encryption: gate.encryption.clone(),
        ..GateSettings::default()
    }))
}

fn faults(gates: impl Iterator<Item = GateSettings>) -> Vec<String> {
    gates
        .filter_map(|gate| Gate::open(gate).err().map(|error| chain(&error)))
        .collect()
}

/// The result of a check at the server.
#[derive(Default)]
struct AtServer {
    findings: Vec<Finding>,
    /// Why the server could not be asked. Then the findings are only of keys and destination.
    error: Option<NatsError>,
    /// The stream is a work queue, and the durable does not exist yet.
    joins_work_queue: bool,
}

impl AtServer {
    /// Whether a server has refused the check because it has too many connections.
    fn met_connection_limit(&self) -> bool {
        let of_findings = self.findings.iter().filter_map(|finding| finding.cause);
        let mut causes = of_findings.chain(self.error.as_ref().and_then(NatsError::cause));
        causes.any(|cause| {
            matches!(
                cause,
                KnownCause::NatsConnectionLimit | KnownCause::DatabaseConnectionLimit
            )
        })
    }

    /// The exit code, if the server could not be asked.
    fn failure(&self) -> Option<u8> {
        let is_unavailable = matches!(self.error.as_ref()?, NatsError::Connect(_))
            && self
                .findings
                .iter()
                .all(|finding| finding.level == Level::Info);
        Some(if is_unavailable {
            EXIT_UNAVAILABLE
        } else {
            EXIT_CONFIG
        })
    }
}

/// Checks the configuration at the server. `keys` says what is wrong with the keys.
async fn at_server(settings: Settings, keys: Vec<String>) -> AtServer {
    let mut findings: Vec<_> = keys.into_iter().map(cannot_start).collect();
    let mut destination = check_sink(&settings).await;
    findings.append(&mut destination.findings);
    let is_table_down = settings.sink.table_outline().is_some()
        && findings
            .iter()
            .any(|finding| finding.code == Code::SinkDown);
    let inspected = Box::pin(inspect_server(settings, destination, is_table_down)).await;
    let mut result = inspected.unwrap_or_else(|error| AtServer {
        error: Some(error),
        ..AtServer::default()
    });
    result.findings.splice(..0, findings);
    result
}

fn connected(settings: &Settings, keys: Vec<String>, arguments: &Arguments) -> Done {
    let mut result = super::block_on(partitions::at_server_for_all(settings, keys))?;
    if settings.consumer.watches() && result.error.is_none() {
        let has_file = |durable: &str| durable == settings.consumer.durable;
        result
            .findings
            .extend(super::block_on(unwatched::beside(settings, has_file))?);
    }
    let Some((code, error)) = result.failure().zip(result.error.as_ref()) else {
        let summary = Summary {
            findings: &result.findings,
            of_configuration: warnings(settings, true).len(),
        };
        return Ok(print(settings, &summary, arguments));
    };
    for finding in &result.findings {
        output::to_stderr(&format!("{finding}\n"));
    }
    Err(fail(code, &chain(error)))
}

fn cannot_start(seen: String) -> Finding {
    Finding::refusal(Code::CannotStart, seen, "")
}

/// The daemon waits for its table, and then creates the durable if the table is empty.
fn postpone_missing_durable(findings: &mut [Finding]) {
    for finding in findings
        .iter_mut()
        .filter(|finding| finding.code == Code::DurableMissing)
    {
        finding.level = Level::Warning;
        finding
            .seen
            .push_str("; the daemon decides when it can read the table");
    }
}

/// Completes the findings whose advice depends on more than the pipeline's own streams.
async fn add_advice(findings: &mut [Finding], connection: &Connection, settings: &Settings) {
    for finding in findings {
        if finding.code == Code::StreamMissing
            && let Some(hint) = likely_streams(connection, Some(&settings.consumer.stream)).await
        {
            finding.remedy.push_str(&format!(". {hint}"));
        }
        if finding.code == Code::DeadLetterNotConfigured && settings.awaited_dead_letter.is_some() {
            finding.seen =
                "jetsink run creates the dead-letter stream at its first rejection".into();
        }
    }
}

async fn inspect_server(
    mut settings: Settings,
    destination: DestinationCheck,
    is_table_down: bool,
) -> Result<AtServer, NatsError> {
    let connection = super::connect(&mut settings, "check", Arc::new(())).await?;

    let mut plan = plan(&settings);
    let reader = FactsReader::new(&connection, REQUEST_TIMEOUT);
    if let Some(letters) = &mut plan.dead_letters
        && letters.stream.is_none()
    {
        // Some permissions can only be tried with the name of the stream.
        letters.stream = capturing(&connection, &letters.pattern).await;
    }
    if let Some(letters) = &mut plan.dead_letters
        && let Some((stream, _)) = &mut letters.advisories
        && stream == "*"
    {
        let [exhausted, _] = advisory_subjects(&plan.stream, &plan.durable);
        match capturing(&connection, &exhausted).await {
            Some(found) => *stream = found,
            None if plan.watches => {}
            None => letters.advisories = None,
        }
    }
    let state = DestinationState::of(&destination);
    plan.past = destination.past;
    plan.sink_memory = destination.remembers_for;
    plan.new_destinations = destination.to_be_created;
    // Requests that only `check` sends come after the trials. So a denial of such a request is not reported as a permission that
    // the daemon lacks.
    let permissions = needed(&plan, For::Daemon);
    let trials = try_permissions(&connection, &plan, permissions, REQUEST_TIMEOUT).await;
    let mut facts = reader.read(&settings.consumer, &plan, trials).await;
    facts.account = reader.account().await;
    facts.answers_once = reader.answers_once(&plan.stream).await;
    let mut findings = inspect(&plan, &facts);
    add_advice(&mut findings, &connection, &settings).await;
    adapt_remedies(&mut findings, &settings, &facts);
    // Without the durable's state, a review would only wait for the same failure again.
    if !matches!(facts.durable, FetchResult::Unseen(_)) {
        let review = changes::findings(&connection, &settings, state, find_lost_commits);
        let refusals = Box::pin(review).await;
        // A refusal says more about a new destination than the warning does.
        if !refusals.is_empty() {
            findings.retain(|finding| finding.code != Code::DestinationNew);
        }
        findings.extend(refusals);
    }
    let streams = facts.stream.found().zip(facts.dead_letters.stream.found());
    if let Some((source, _)) = streams.filter(|(_, letters)| letters.config.is_in_memory())
        && let Err(refusal) = changes::check_letters_in_memory(&settings, &source.config)
    {
        findings.retain(|finding| finding.code != refusal.code());
        findings.extend(refusal.findings());
    }
    let is_work_queue = facts
        .stream
        .found()
        .is_some_and(|stream| stream.config.is_work_queue());
    if is_table_down && plan.first_run_only && !is_work_queue {
        postpone_missing_durable(&mut findings);
    }
    // The first partition reports what concerns all.
    if let (Some(0), Some(count)) = (plan.partition, plan.partitions) {
        let outside = reader.outside_partitions(&plan.stream, count).await;
        findings.extend(describe_partitions(&plan, &facts, &outside));
    }
    let stream = facts.stream.found();
    if !plan.watches && plan.partition.is_none_or(|partition| partition == 0) {
        let durable = facts.durable.found();
        let filters = filters_in_effect(&settings, durable);
        let (copies, may_be_gateway) = (destination.copies.as_ref(), destination.may_be_gateway);
        let loops = review_loops(
            &connection,
            &settings,
            (stream, durable),
            copies,
            may_be_gateway,
        );
        findings.extend(Box::pin(loops).await);
        findings.extend(review_rules(&settings, &reach(&settings, stream, durable)));
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
        if stream.is_some() {
            findings.extend(
                Box::pin(trial::run(
                    &connection,
                    &settings,
                    filters,
                    destination.rows,
                ))
                .await,
            );
        }
    }
    connection.close(CLOSE_TIMEOUT).await;
    Ok(AtServer {
        findings,
        error: None,
        joins_work_queue: stream.is_some_and(|stream| stream.config.is_work_queue())
            && facts.durable.found().is_none()
            && !plan.watches,
    })
}

/// The stream that captures a subject; `None` also where the server does not tell it.
async fn capturing(connection: &Connection, subject: &str) -> Option<String> {
    tokio::select! {
        found = find_capturing_stream(connection, subject) => found.unwrap_or_default(),
        () = connection.any_denial() => None,
    }
}

fn print(settings: &Settings, summary: &Summary<'_>, arguments: &Arguments) -> ExitCode {
    let findings = summary.findings;
    let written = match arguments.format {
        Format::Text => {
            let lines = match arguments.screen() {
                Some(screen) => screen.report(Some(settings), findings),
                None => in_lines(findings).collect(),
            };
            output::to_stdout(&format!("{lines}{}\n", summary.totals()))
        }
        Format::Json => output::json_to_stdout(&summary.json()),
    };
    if written != ExitCode::SUCCESS {
        return written;
    }
    ExitCode::from(exit_code(findings))
}

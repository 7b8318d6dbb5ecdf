//! `jetsink run --dry-run`: shows what the sink would get for the newest matching message.
//!
//! It shares no step with a real run, so that no other flag can make it change anything. It reads
//! from NATS and from the catalog of an SQL database, and reaches no other destination.

use std::path::Path;
use std::process::ExitCode;

use jetsink_base::text::{counted, on_one_line, shell_word};
use jetsink_config::{self as config, Environment, Settings};
use jetsink_diagnostics::{Code, Finding, Level};
use jetsink_message::envelope::SourceNames;
use jetsink_operations::audit::find_lost_commits;
use jetsink_operations::preview::newest::{self, NewestMatch, SEARCH_TIMEOUT};
use jetsink_operations::preview::{PreviewKeys, PreviewStages, Previewer};
use jetsink_operations::setup::columns::{ColumnProposer, DEFAULT_SAMPLE_SIZE};
use jetsink_operations::setup::flags::Draft;
use jetsink_pipeline::changes::{self, DestinationState};
use jetsink_pipeline::{Until, check_sink, reach, review_rules};

use super::Arguments;
use super::proposal::read_table;
use crate::explain::Verdict;
use crate::flags::{DocumentChecks as _, DraftChecks as _, EXIT_USAGE, PipelineFlags};
use crate::{
    Done, EXIT_CONFIG, columns, directory, fail, output, refuse, report, unavailable,
    with_connection,
};

const JOB: &str = "a dry run";
const CLOSING: &str = "This was a dry run: nothing was sent, created or consumed. jetsink check --connect tests more.\n";

/// Succeeds if each pipeline has a message that its sink would get.
pub(super) fn run(arguments: &Arguments, until: Option<Until>) -> Done {
    let (flags, _) = arguments.pipeline_flags();
    let mut names = flags.stream().into_iter().chain(flags.table());
    if names.any(|name| name.contains('*')) {
        let text = "--dry-run takes no pattern; name one stream and one table, and choose messages with --subject";
        return Err(fail(EXIT_USAGE, text));
    }
    // A load and a first proposal remove some causes of refusals.
    let mut is_reviewed = !arguments.load.load_again;
    let settings = match flags.draft()? {
        Some(draft) if arguments.proposal.propose_columns => {
            is_reviewed &= arguments.proposal.path().exists();
            with_proposal(draft, arguments.proposal.path())?
        }
        Some(draft) => {
            draft.warn_of_destination();
            draft.for_run().load()?.settings
        }
        None if arguments.file.is_directory() => return run_directory(arguments, &flags, until),
        None => {
            let assignments = flags.assignments_without_consuming()?;
            arguments.file.load_with(assignments)?.settings
        }
    };
    settings.require_sink(JOB).map_err(refuse)?;
    let settings = arguments.partition.narrow(settings);
    let settings = settings.map_err(|error| error.report())?;
    let result = show_and_review(&settings, until, is_reviewed);
    output::to_stderr(CLOSING);
    result
}

/// Shows no message under rules that would let a hidden value pass.
fn show_and_review(settings: &Settings, until: Option<Until>, is_reviewed: bool) -> Done {
    let findings = if is_reviewed {
        review(settings)?
    } else {
        let refusal = changes::check_rules(settings).err();
        refusal.map_or_else(Vec::new, |refusal| refusal.findings())
    };
    let has_gap = (findings.iter()).any(|finding| finding.code == Code::SubjectUnmasked);
    let shown = if has_gap || changes::check_rules(settings).is_err() {
        Err(ExitCode::from(EXIT_CONFIG))
    } else {
        show(settings, until)
    };
    print_findings(findings).and(shown)
}

fn run_directory(arguments: &Arguments, flags: &PipelineFlags, until: Option<Until>) -> Done {
    directory::refuse_flags(&[
        (
            "--until-sequence",
            matches!(until, Some(Until::Sequence(_))),
        ),
        ("--partition", arguments.partition.is_given()),
        (
            "--set or --where",
            !flags.assignments_without_consuming()?.is_empty(),
        ),
    ])?;
    let directory = directory::load_usable(&arguments.file.config)?;
    directory::require_sink(&directory, JOB)?;
    let mut result = Ok(ExitCode::SUCCESS);
    for (name, file) in directory.valid() {
        let settings = &file.loaded.settings;
        if !settings.consumer.watches() {
            output::to_stdout(&format!("pipeline        {}\n", on_one_line(name)));
            let ended = show_and_review(settings, until, true);
            result = result.and(ended);
            output::to_stdout("\n");
        }
    }
    output::to_stderr(CLOSING);
    let problems = directory::problems(&directory);
    if !problems.is_empty() {
        return Err(fail(EXIT_CONFIG, &problems.join("\n")));
    }
    result
}

/// The pipeline that `--propose-columns` would run.
fn with_proposal(mut draft: Draft, path: &Path) -> Result<Settings, ExitCode> {
    draft.may_lack_columns = true;
    let settings = draft.for_run().load()?.settings;
    if path.symlink_metadata().is_ok() {
        return saved_file(&draft, &settings, path);
    }
    let proposer = ColumnProposer::open(&settings).map_err(refuse)?;
    let proposer = proposer.mirroring_buckets();
    let table = read_table(&settings)?;
    let proposal = with_connection(&settings, "columns", async |connection| {
        let proposing =
            proposer.propose_for(table.as_ref(), connection, &settings, DEFAULT_SAMPLE_SIZE);
        Box::pin(proposing).await
    })?;
    let proposal = proposal.map_err(unavailable)?;
    columns::report_notes(&proposal);
    let mut document = draft.for_run();
    document.add_proposal(settings.sink.name(), &proposal);
    Ok(document.load()?.settings)
}

/// The file of an earlier `--propose-columns`, if the flags say nothing that it could contradict.
fn saved_file(draft: &Draft, of_flags: &Settings, path: &Path) -> Result<Settings, ExitCode> {
    let name = shell_word(&path.to_string_lossy());
    let refusal = || {
        let text = format!(
            "{name} exists, and a dry run does not compare it with these flags. To preview a new proposal, name a new \
             file with --output. To preview the file:\n  jetsink run -c {name} --dry-run"
        );
        fail(EXIT_USAGE, &text)
    };
    if !draft.assignments.is_empty() || !path.is_file() {
        return Err(refusal());
    }
    let mut environment = Environment::of_process();
    environment.change(draft.variables_for_file());
    let loaded = config::load(path, &environment).map_err(|error| {
        report(&error);
        ExitCode::from(EXIT_CONFIG)
    })?;
    let job = |settings: &Settings| {
        let consumer = &settings.consumer;
        (
            consumer.stream.clone(),
            consumer.durable.clone(),
            consumer.filter_subjects.clone(),
            settings.sink_facts().destination,
        )
    };
    if job(&loaded.settings) != job(of_flags) {
        return Err(refusal());
    }
    columns::note(&format!("{name} exists, so these are its columns"));
    Ok(loaded.settings)
}

fn show(settings: &Settings, until: Option<Until>) -> Done {
    for warning in &settings.warnings {
        columns::warn(Some(warning.clone()));
    }
    let previewer = Previewer::open(settings, PreviewStages::All, PreviewKeys::ExceptEncryption);
    let previewer = previewer.map_err(refuse)?;
    let newest = with_connection(settings, "dry run", async |connection| {
        Box::pin(newest::find(connection, settings, &previewer, until)).await
    })?;
    let mut newest = newest.map_err(unavailable)?;
    let stream = &settings.consumer.stream;
    let Some(mut message) = newest.message.take() else {
        return Err(fail(1, &why_none(stream, &newest, until)));
    };
    if !newest.is_complete {
        columns::note("the search took too long, so another subject can have a newer match");
    }
    // Each partition has its own durable, and can have its own destination.
    let of_partition = newest
        .partition
        .and_then(|number| settings.of_partition(number));
    let settings = of_partition.as_ref().unwrap_or(settings);
    message.source = SourceNames::shared(stream, &settings.consumer.durable);
    let verdict = Verdict::of(settings, &message);
    let code = output::to_stdout(&format!(
        "message         {}, sequence {} of stream {stream}, stored at {}\n{}",
        on_one_line(&message.subject),
        message.stream_sequence,
        message.stored_at.rfc3339(),
        verdict.text()
    ));
    if code == ExitCode::SUCCESS && verdict.is_permitted() {
        Ok(code)
    } else {
        Err(ExitCode::FAILURE)
    }
}

/// What a run would warn of, or be refused for.
fn review(settings: &Settings) -> Result<Vec<Finding>, ExitCode> {
    let pipelines = settings.pipelines();
    let settings = pipelines.first().unwrap_or(settings);
    with_connection(settings, "dry run", async |connection| {
        let mut findings = review_rules(settings, &reach(settings, None, None));
        let mut destination = None;
        // The checks of other sinks send a request, or write a test object.
        if settings.sink.abilities().sql.is_some() {
            let check = Box::pin(check_sink(settings)).await;
            destination = DestinationState::of(&check);
            let is_unfit = |finding: &Finding| Some(finding) == check.unfit_table.as_ref();
            for mut finding in check.findings {
                if is_unfit(&finding) {
                    finding.level = Level::Refusal;
                }
                findings.push(finding);
            }
        }
        let refusals = changes::findings(connection, settings, destination, find_lost_commits);
        findings.extend(Box::pin(refusals).await);
        findings
    })
}

/// Fails if one of them is a refusal.
fn print_findings(findings: Vec<Finding>) -> Result<(), ExitCode> {
    let mut result = Ok(());
    for finding in findings {
        match finding.level {
            Level::Info => {}
            Level::Warning => columns::warn(Some(finding.text())),
            Level::Refusal => {
                let text = format!("a run would not begin: {}", finding.text());
                result = Err(fail(EXIT_CONFIG, &on_one_line(&text)));
            }
        }
    }
    result
}

fn why_none(stream: &str, newest: &NewestMatch, until: Option<Until>) -> String {
    let mut scope = format!("stream {stream}");
    if !newest.filters.is_empty() {
        scope.push_str(&format!(" on {}", newest.filters.join(" or ")));
    }
    if matches!(until, Some(Until::Sequence(_) | Until::Time(_))) {
        scope.push_str(" before the end of the backfill");
    }
    let skipped = counted(newest.skipped, "message");
    let cause = if !newest.is_complete {
        format!(
            "the search in {scope} ended after {SEARCH_TIMEOUT:?}, and the pipeline skips the {skipped} that it read"
        )
    } else if newest.skipped > 0 {
        format!("the pipeline skips the {skipped} in {scope}; check --where or keep")
    } else {
        format!("there is no message in {scope}")
    };
    format!(
        "no message matches: {cause}. To try a message of your own, use jetsink explain --subject SUBJECT --payload FILE"
    )
}

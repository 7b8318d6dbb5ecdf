//! `jetsink run -c DIRECTORY`: all pipelines as one daemon, or as concurrent backfills.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use jetsink_base::error::chain;
use jetsink_base::text::{counted, on_one_line};
use jetsink_config::Settings;
use jetsink_config::directory::ConfigDirectory;
use jetsink_daemon::directory::PipelineFailure;
use jetsink_daemon::{self as daemon, Preparation};
use jetsink_pipeline::{Backfill, StreamEnds, Until};
use jetsink_telemetry::MessageTotals;

use super::backfill::{LossFlag, describe_losses, has_succeeded, state, why_incomplete};
use super::display::{RunDisplay, list_command};
use super::{Arguments, dlq_init, load_again};
use crate::check::uncovered;
use crate::flags::EXIT_USAGE;
use crate::{Done, EXIT_CONFIG, block_on, directory, fail, output};

/// How one pipeline of a directory has ended.
struct PipelineSummary {
    code: u8,
    text: String,
}

pub(super) fn run(arguments: &Arguments, until: Option<Until>) -> Done {
    check_flags(arguments, until)?;
    let path = &arguments.file.config;
    let directory = directory::load_usable(path)?;
    if until.is_some() {
        directory::require_sink(&directory, "a backfill")?;
    }
    if arguments.load.load_again {
        let (_, start) = arguments.pipeline_flags();
        load_again::prepare_directory(&directory, start.as_ref())?;
    }
    let preparation = if arguments.dlq_init == Some(true) {
        dlq_init::for_directory(path)?
    } else {
        Preparation::default()
    };
    let pipelines: Vec<_> = directory.valid().map(|(_, file)| &file.loaded).collect();
    let display = RunDisplay::new(&pipelines, Some(list_command(path)));
    let Some(until) = until else {
        display.introduce(&describe_job(path, &directory), false);
        return Ok(display.follow_daemon(|view| {
            let (code, _logged_failures) =
                daemon::directory::run(path, directory, preparation, BTreeMap::new(), view);
            code
        }));
    };
    Ok(run_backfills(
        path,
        directory,
        preparation,
        until,
        arguments.on_loss,
        &display,
    ))
}

fn check_flags(arguments: &Arguments, until: Option<Until>) -> Result<(), ExitCode> {
    directory::refuse_flags(&[
        (
            "--until-sequence",
            matches!(until, Some(Until::Sequence(_))),
        ),
        ("--partition", arguments.partition.is_given()),
    ])?;
    if !arguments.flags.assignments()?.is_empty() {
        let text = "--set changes one pipeline, and -c names a directory; use a JETSINK_ variable";
        return Err(fail(EXIT_USAGE, text));
    }
    if arguments.apply {
        let text = "jetsink run: --apply takes one file; in a directory, set consumer.apply = true in the files that need it";
        return Err(fail(EXIT_CONFIG, text));
    }
    Ok(())
}

fn describe_job(path: &Path, directory: &ConfigDirectory) -> String {
    let pipelines = counted(directory.valid().count(), "pipeline");
    format!("Running {pipelines} of the directory {}.", path.display())
}

/// Prints a line for each pipeline, and returns the highest of their exit codes.
fn run_backfills(
    path: &Path,
    mut directory: ConfigDirectory,
    preparation: Preparation,
    until: Until,
    on_loss: LossFlag,
    display: &RunDisplay,
) -> ExitCode {
    let mut summaries = remove_unfit(&mut directory);
    display.introduce(&describe_job(path, &directory), true);
    let backfills = plan_backfills(&directory, until, display.is_attended());
    let settings: BTreeMap<_, _> = directory
        .valid()
        .map(|(name, file)| (name.clone(), file.loaded.settings.clone()))
        .collect();
    let all: Vec<_> = backfills.values().collect();
    let (code, failures) = display.follow(&all, |view| {
        daemon::directory::run(path, directory, preparation, backfills.clone(), view)
    });
    let reports: Vec<_> = backfills.values().filter_map(Backfill::report).collect();
    if code != ExitCode::SUCCESS && failures.is_empty() && reports.is_empty() {
        // The process could not start, and the last line of the log says why.
        return code;
    }
    for (name, backfill) in &backfills {
        display.print_warnings(Some(name), backfill);
        summaries.insert(name.clone(), summarize(backfill, failures.get(name)));
    }
    for (name, summary) in &summaries {
        let lines: Vec<_> = summary.text.lines().map(str::trim).collect();
        output::to_stderr(&format!("{name}: {}\n", on_one_line(&lines.join(" "))));
    }
    let mut highest = summaries
        .values()
        .map(|summary| summary.code)
        .max()
        .unwrap_or_default();
    if highest == 0
        && let Err(gap) = require_tables(&settings, path)
    {
        output::to_stderr(&gap);
        highest = 1;
    }
    let totals: MessageTotals = reports.iter().map(|report| report.totals).sum();
    output::to_stderr(&format!(
        "Backfill {}: {totals}, in {}.\n",
        state(highest == 0, reports.iter().map(|report| report.lost).sum()),
        display.elapsed()
    ));
    if let Some(remark) = totals.remark() {
        output::to_stderr(&format!("{remark}\n"));
    }
    display.point_to_dead_letters();
    let fails_on_loss = reports.iter().any(|report| on_loss.fails(report));
    ExitCode::from(highest.max(fails_on_loss.into()))
}

/// No pipeline reads a subject without a file, so none can notice that its messages are not stored.
/// The error has the lines to print.
fn require_tables(pipelines: &BTreeMap<String, Settings>, path: &Path) -> Result<(), String> {
    let pipelines = Vec::from_iter(pipelines);
    let search = block_on(Box::pin(uncovered::subjects_without_table(
        &pipelines, path,
    )));
    match search {
        Ok(Ok(subjects)) if subjects.is_empty() => Ok(()),
        Ok(Ok(subjects)) => Err(format!(
            "No table stores {}: {}. To add the tables, repeat the command with --table '*'. To leave a subject out, \
             create the empty file {}.\n",
            counted(subjects.len(), "subject"),
            uncovered::listed(subjects),
            path.join("SUBJECT.toml.off").display()
        )),
        Ok(Err(error)) => Err(format!(
            "jetsink cannot tell whether each subject has a table: {}\n",
            chain(&error)
        )),
        Err(_reported) => Err(String::new()),
    }
}

/// The backfill of each pipeline. Pipelines with the same servers share the ends of their streams.
fn plan_backfills(
    directory: &ConfigDirectory,
    until: Until,
    is_attended: bool,
) -> BTreeMap<String, Backfill> {
    let mut ends_by_servers = BTreeMap::<_, StreamEnds>::new();
    let backfills = directory.valid().map(|(name, file)| {
        let settings = &file.loaded.settings;
        let servers = (&settings.connection.servers, &settings.context);
        let ends = ends_by_servers.entry(servers).or_default();
        (
            name.clone(),
            Backfill::new(until, ends.clone(), is_attended),
        )
    });
    backfills.collect()
}

/// Takes watchers and invalid files out of the directory, and returns their summaries.
fn remove_unfit(directory: &mut ConfigDirectory) -> BTreeMap<String, PipelineSummary> {
    let mut summaries = BTreeMap::new();
    for (name, file) in &directory.pipelines {
        let (code, text) = match file {
            Ok(file) if file.loaded.settings.consumer.watches() => {
                (0, "skipped: it is a watcher".to_owned())
            }
            Ok(_) => continue,
            Err(error) => (EXIT_CONFIG, format!("failed: {}", error.brief())),
        };
        summaries.insert(name.clone(), PipelineSummary { code, text });
    }
    directory
        .pipelines
        .retain(|name, _| !summaries.contains_key(name));
    summaries
}

fn summarize(backfill: &Backfill, failure: Option<&PipelineFailure>) -> PipelineSummary {
    let report = backfill.report().unwrap_or_default();
    let totals = report.totals;
    let has_file = true;
    let mut text = match (failure, why_incomplete(backfill, has_file)) {
        (Some(failure), _) => format!("failed: {}", failure.cause),
        (None, Some([cause, remedy])) => format!("incomplete: {totals}. {cause} {remedy}"),
        (None, None) if report.has_given_up => format!("gave up on its sink: {totals}"),
        (None, None) => format!("{}: {totals}", state(true, report.lost)),
    };
    for sentence in backfill
        .describe_load()
        .into_iter()
        .chain(describe_losses(&report))
    {
        text = format!("{}. {sentence}", text.trim_end_matches('.'));
    }
    let code = failure.map_or_else(|| u8::from(!has_succeeded(&report)), |failure| failure.code);
    PipelineSummary { code, text }
}

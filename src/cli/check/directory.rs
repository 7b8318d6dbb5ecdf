//! `jetsink check -c DIRECTORY`: checks each file, and the files against each other.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use jetsink_base::error::chain;
use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_config::directory::{Checked, ConfigDirectory, reads_same_stream};
use jetsink_diagnostics::Finding;
use jetsink_jetstream::preflight::overlap_on_work_queue;
use jetsink_pipeline::memory::{Peak, in_mebibytes, of_messages, while_idle};
use serde_json::{Map, Value};
use tokio::time::sleep;

use super::summary::{Summary, exit_code, in_lines};
use super::{
    Arguments, AtServer, Faults, at_server, cannot_start, connections, uncovered, unwatched,
    warnings,
};
use crate::output::{self, Format};
use crate::{Done, EXIT_CONFIG, block_on, directory, fail};

/// How many pipelines are checked at the server at once.
pub(super) const CONCURRENCY: usize = 8;
/// The time for a server to notice that the check has closed its connections.
const RELEASE_DELAY: Duration = Duration::from_millis(100);

pub(super) fn check(arguments: &Arguments) -> Done {
    let connect = arguments.connect;
    let directory = directory::load(&arguments.file.config)?;
    let faults = directory
        .valid()
        .map(|(name, file)| (name, Faults::of(&file.loaded.settings, connect)));
    let faults: BTreeMap<_, _> = faults.collect();
    let mut text = String::new();
    for warning in &directory.warnings {
        text.push_str(&format!("warning: {warning}\n"));
    }
    let mut problems = directory::problems(&directory);
    for ((name, file), faults) in directory.valid().zip(faults.values()) {
        let lines = describe(&file.loaded.settings, faults, connect);
        text.extend(lines.iter().map(|line| format!("{name}: {line}\n")));
        problems.extend(faults.rules.iter().map(|fault| format!("{name}: {fault}")));
    }
    text.push_str(&summary(&directory, &problems));
    if connect {
        // With `--connect`, standard output has only the findings, perhaps as JSON.
        output::to_stderr(&format!("{text}\n"));
        return connected(&directory, &faults, arguments);
    }
    if !problems.is_empty() {
        return Err(fail(EXIT_CONFIG, &text));
    }
    Ok(output::to_stdout(&format!("{text}\n")))
}

/// What a pipeline does, and its warnings.
fn describe(settings: &Settings, faults: &Faults, connect: bool) -> Vec<String> {
    let job = if settings.consumer.watches() {
        "watching for failures".to_owned()
    } else {
        format!("writing {}", settings.sink_facts().destination)
    };
    let mut lines = vec![format!(
        "durable {} of stream {}, {job}; up to {} of messages in memory",
        settings.consumer.durable,
        settings.consumer.stream,
        in_mebibytes(of_messages(settings)),
    )];
    let warnings = warnings(settings, connect).into_iter();
    lines.extend(warnings.map(|warning| format!("warning: {warning}")));
    lines.extend(super::hints(settings).lines().map(str::to_owned));
    let keys = faults.keys.iter().filter(|_| !connect);
    lines.extend(keys.map(|key| format!("warning: the pipeline would not start here: {key}")));
    lines
}

fn summary(directory: &ConfigDirectory, problems: &[String]) -> String {
    if !problems.is_empty() {
        let (count, problems) = (counted(problems.len(), "problem"), problems.join("\n"));
        return format!("{problems}\nthe configuration is not valid: {count}");
    }
    let all = || directory.valid().map(|(_, file)| &file.loaded.settings);
    let watchers = all().filter(|settings| settings.consumer.watches()).count();
    let assumption = if watchers > 1 {
        ", if one application at a time fails many large messages"
    } else {
        ""
    };
    format!(
        "plan for {} of memory{assumption}; without messages, the daemon needs about {}\nconfiguration is valid: {}, with up to {} of messages in memory",
        Peak::of(all()),
        in_mebibytes(while_idle(all())),
        counted(directory.pipelines.len(), "pipeline"),
        in_mebibytes(all().map(of_messages).fold(0, usize::saturating_add)),
    )
}

/// Checks the valid pipelines at their servers. A wrong file is a refusal of its pipeline.
fn connected(
    directory: &ConfigDirectory,
    faults: &BTreeMap<&String, Faults>,
    arguments: &Arguments,
) -> Done {
    let mut results = block_on(Box::pin(check_each(directory, faults)))?;
    for (name, overlap) in overlaps_of_new_durables(directory, &results) {
        if let Some(result) = results.get_mut(name) {
            result.findings.insert(0, overlap);
        }
    }
    for (name, finding) in block_on(unwatched::in_directory(directory, &arguments.file.config))? {
        if let Some(result) = results
            .get_mut(name)
            .filter(|result| result.error.is_none())
        {
            result.findings.push(finding);
        }
    }
    let reachable: Vec<_> = directory
        .valid()
        .filter(|(name, _)| {
            results
                .get(name)
                .is_some_and(|result| result.error.is_none())
        })
        .map(|(name, file)| (name, &file.loaded.settings))
        .collect();
    let of_directory = block_on(Box::pin(async {
        let uncovered = uncovered::in_directory(&reachable, &arguments.file.config).await;
        sleep(RELEASE_DELAY).await;
        connections::assess(reachable)
            .await
            .into_iter()
            .chain(uncovered)
    }))?;
    for (name, finding) in of_directory {
        if let Some((_, result)) = results.iter_mut().find(|(other, _)| ***other == name) {
            result.findings.push(finding);
        }
    }
    Ok(print(directory, &results, arguments))
}

async fn check_each<'a>(
    directory: &'a ConfigDirectory,
    faults: &BTreeMap<&String, Faults>,
) -> BTreeMap<&'a String, AtServer> {
    let files = directory.pipelines.iter();
    let checks = files
        .clone()
        .map(|(name, file)| async move { (name, check_file(file, faults.get(name)).await) });
    let mut results: BTreeMap<_, _> = stream::iter(checks)
        .buffer_unordered(CONCURRENCY)
        .collect()
        .await;
    // The concurrent checks can have taken the last connections from each other.
    for ((name, file), result) in files.zip(results.values_mut()) {
        if result.met_connection_limit() {
            sleep(RELEASE_DELAY).await;
            *result = check_file(file, faults.get(name)).await;
        }
    }
    results
}

async fn check_file(file: &Checked, faults: Option<&Faults>) -> AtServer {
    let refused = |texts: Vec<String>| AtServer {
        findings: texts.into_iter().map(cannot_start).collect(),
        ..AtServer::default()
    };
    match (file, faults) {
        (Ok(file), Some(faults)) if faults.rules.is_empty() => {
            Box::pin(at_server(file.loaded.settings.clone(), faults.keys.clone())).await
        }
        (Ok(_), faults) => refused(faults.map(|all| all.rules.clone()).unwrap_or_default()),
        (Err(error), _) => refused(vec![error.brief()]),
    }
}

/// The check of one pipeline sees only the durables that exist, not those that others will create.
fn overlaps_of_new_durables<'a>(
    directory: &'a ConfigDirectory,
    results: &BTreeMap<&String, AtServer>,
) -> Vec<(&'a String, Finding)> {
    let joins_work_queue = |name: &String| results.get(name).is_some_and(|at| at.joins_work_queue);
    let joining = directory.valid().filter(|(name, _)| joins_work_queue(name));
    let joining: Vec<_> = joining
        .map(|(name, file)| (name, &file.loaded.settings))
        .collect();
    let first_overlap = |&(name, ours): &(&'a String, &Settings)| {
        let others = joining.iter().filter(|(other, _)| *other != name);
        let mut others = others.filter(|(_, theirs)| reads_same_stream(ours, theirs));
        let overlap = others.find_map(|(_, theirs)| {
            let (ours, theirs) = (&ours.consumer, &theirs.consumer);
            overlap_on_work_queue(
                &ours.stream,
                (&ours.durable, &ours.filter_subjects),
                (&theirs.durable, &theirs.filter_subjects),
            )
        });
        Some((name, overlap?))
    };
    joining.iter().filter_map(first_overlap).collect()
}

fn print(
    directory: &ConfigDirectory,
    results: &BTreeMap<&String, AtServer>,
    arguments: &Arguments,
) -> ExitCode {
    let all = results.values().flat_map(|result| result.findings.clone());
    let all: Vec<_> = all.collect();
    let mut text = String::new();
    let mut pipelines = Map::new();
    let mut whole = Summary {
        findings: &all,
        of_configuration: directory.warnings.len(),
    };
    for (name, result) in results {
        let file = directory
            .pipelines
            .get(*name)
            .and_then(|file| file.as_ref().ok());
        if let Some(screen) = arguments.screen() {
            let checked = file.filter(|_| result.error.is_none());
            let settings = checked.map(|file| &file.loaded.settings);
            text.push_str(&format!(
                "{name}:\n{}",
                screen.report(settings, &result.findings)
            ));
        } else {
            text.extend(in_lines(&result.findings).map(|line| format!("{name}: {line}")));
        }
        let summary = Summary {
            findings: &result.findings,
            of_configuration: file.map_or(0, |file| warnings(&file.loaded.settings, true).len()),
        };
        whole.of_configuration += summary.of_configuration;
        let mut of_pipeline = summary.json();
        if let Some(error) = &result.error {
            output::to_stderr(&format!("{name}: {}\n", chain(error)));
            of_pipeline.insert("error".into(), chain(error).into());
        }
        pipelines.insert((*name).clone(), Value::Object(of_pipeline));
    }
    let failures = results.values().filter_map(AtServer::failure);
    let unchecked = match failures.clone().count() {
        0 => String::new(),
        count => format!("; {} could not be checked", counted(count, "pipeline")),
    };
    let written = match arguments.format {
        Format::Text => output::to_stdout(&format!("{text}{}{unchecked}\n", whole.totals())),
        Format::Json => {
            let mut whole = whole.json();
            whole.remove("findings");
            whole.insert("pipelines".into(), pipelines.into());
            output::json_to_stdout(&whole)
        }
    };
    if written != ExitCode::SUCCESS {
        return written;
    }
    // The worse of these codes is the higher one.
    ExitCode::from(failures.fold(exit_code(&all), u8::max))
}

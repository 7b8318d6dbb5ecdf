//! `jetsink permissions`: prints the permissions that a configuration needs. It does not connect.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_jetstream::preflight::{For, Plan, block, needed};
use jetsink_nats::apply_context;
use jetsink_pipeline::plan;

use super::{ConfigFile, Done, EXIT_CONFIG, directory, fail, one_of, output};

#[derive(Debug, Args)]
#[command(mut_arg("config", super::or_directory))]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// The command that needs the permissions: `jetsink run` (daemon), `run --load-again` (load),
    /// `dlq`, `check --connect`, `consumer` or `audit`
    #[arg(long = "for", value_name = "COMMAND", value_parser = one_of(For::ALL, For::as_str), default_value = For::Daemon.as_str())]
    whom: For,
}

/// The settings of the file, or of each file of the directory.
fn load(file: &ConfigFile) -> Result<Vec<Settings>, ExitCode> {
    if !file.is_directory() {
        return Ok(vec![file.load()?.settings]);
    }
    let directory = directory::load(&file.config)?;
    let problems = directory::problems(&directory);
    if !problems.is_empty() {
        return Err(fail(EXIT_CONFIG, &problems.join("\n")));
    }
    Ok(directory
        .valid()
        .map(|(_, file)| file.loaded.settings.clone())
        .collect())
}

pub(super) fn print(arguments: &Arguments) -> Done {
    let mut files = load(&arguments.file)?;
    for settings in &mut files {
        if let Some(context) = settings.context.clone()
            && let Err(error) = apply_context(&context, &mut settings.connection)
        {
            // The context may set a prefix or a domain. If it is missing on this machine, the command goes on without it.
            output::to_stderr(&format!(
                "warning: without the context {context}: {}\n",
                chain(&error)
            ));
        }
    }
    let whom = arguments.whom;
    let plans: Vec<_> = files
        .iter()
        .flat_map(Settings::pipelines)
        .map(|settings| plan(&settings))
        .collect();
    let mut text = String::new();
    if whom != For::Consumer
        && files
            .iter()
            .flat_map(|settings| &settings.dead_letter)
            .any(|letters| letters.stream.is_none())
    {
        text.push_str(
            "# dead_letter.stream is not set: its name is * below; set it, and the block gets smaller\n",
        );
    }
    if whom == For::DeadLetters {
        text.push_str(&unknown_subjects(&plans));
    }
    let needed_by = |plan| needed(plan, whom);
    let mut plans = plans.iter();
    let mut permissions = plans.next().map(needed_by).unwrap_or_default();
    // A daemon can come to run any partition.
    for permission in plans.flat_map(needed_by) {
        if !permissions.contains(&permission) {
            permissions.push(permission);
        }
    }
    text.push_str(&block(&permissions));
    Ok(output::to_stdout(&text))
}

/// Returns a comment for each stream whose subjects a redrive needs, and the settings do not name.
fn unknown_subjects(plans: &[Plan]) -> String {
    let unfiltered = plans
        .iter()
        .filter(|plan| plan.dead_letters.is_some() && plan.filters.is_empty());
    let streams: BTreeSet<_> = unfiltered.map(|plan| &plan.stream).collect();
    let comment = |stream| {
        format!(
            "# consumer.filter_subjects is not set, so the subjects of stream {stream} are missing below: add them to publish, for dlq redrive\n"
        )
    };
    streams.into_iter().map(comment).collect()
}

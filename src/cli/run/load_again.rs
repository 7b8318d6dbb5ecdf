//! `jetsink run --load-again`: the flag, and the step before its backfill.

use std::process::ExitCode;

use clap::Args;
use jetsink_base::error::chain;
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_config::directory::ConfigDirectory;
use jetsink_jetstream::api::DurableStart;
use jetsink_pipeline::changes::{LoadError, LoadPlan};
use jetsink_sinks_contract::OpenError;

use crate::{EXIT_CONFIG, EXIT_UNAVAILABLE, fail, heading, output, with_connection};

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct LoadFlag {
    /// Store the messages again, as after a table was dropped: move the durable back to its start, or to
    /// --since or --from-sequence, and run a backfill. It also works on a first run, and deletes none of your data
    #[arg(long, help_heading = heading::BACKFILL)]
    pub(super) load_again: bool,
}

const HOW_TO_CONTINUE: &str =
    "If the load is interrupted, a run without --load-again continues it.\n";

/// Moves the durable back, and says what the backfill will do.
pub(super) fn prepare(settings: &Settings, start: Option<DurableStart>) -> Result<(), ExitCode> {
    let plan = find(settings, start)?.map_err(|error| report(&error))?;
    begin(plan, settings, "")?;
    output::to_stderr(HOW_TO_CONTINUE);
    Ok(())
}

/// Moves no durable unless each of them may move.
pub(super) fn prepare_directory(
    directory: &ConfigDirectory,
    start: Option<&DurableStart>,
) -> Result<(), ExitCode> {
    let mut plans = Vec::new();
    for (name, file) in directory.valid() {
        let settings = &file.loaded.settings;
        if settings.consumer.watches() {
            continue;
        }
        match find(settings, start.cloned())? {
            Ok(plan) => plans.push((name, settings, plan)),
            Err(error) => {
                output::to_stderr(&format!(
                    "Pipeline {} cannot be loaded again, so none is. To load a single one, name its file with -c.\n",
                    on_one_line(name)
                ));
                return Err(report(&error));
            }
        }
    }
    for (name, settings, plan) in plans {
        begin(plan, settings, &format!("{}: ", on_one_line(name)))?;
    }
    output::to_stderr(HOW_TO_CONTINUE);
    Ok(())
}

fn find(
    settings: &Settings,
    start: Option<DurableStart>,
) -> Result<Result<LoadPlan, LoadError>, ExitCode> {
    with_connection(settings, "load", async |connection| {
        Box::pin(LoadPlan::find(connection, settings, start)).await
    })
}

fn begin(plan: LoadPlan, settings: &Settings, label: &str) -> Result<(), ExitCode> {
    let begun = with_connection(settings, "load", async |connection| {
        Box::pin(plan.begin(connection, settings)).await
    })?;
    for sentence in begun.map_err(|error| report(&error))? {
        output::to_stderr(&format!("{label}{sentence}\n"));
    }
    Ok(())
}

fn report(error: &LoadError) -> ExitCode {
    let is_outage = matches!(
        error,
        LoadError::Interrupted(_) | LoadError::Sink(OpenError::Down(_))
    ) || matches!(error, LoadError::Server(cause) if !cause.is_configuration());
    let code = if is_outage {
        EXIT_UNAVAILABLE
    } else {
        EXIT_CONFIG
    };
    fail(code, &chain(error))
}

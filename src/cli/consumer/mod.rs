//! `jetsink consumer`: shows the durable, plans what the file asks of it, and changes it.
//!
//! Exit codes of `plan`: 0 = nothing to do, 2 = changes are pending, 78 = jetsink refuses a change. Of `apply`: 0 = the durable
//! is what the file says, 1 = the operator did not agree, the server refuses the change, or somebody else has changed the
//! durable, 78 = jetsink refuses a change, and has changed nothing. Of all: 69 = the server does not answer, or does not have the
//! stream or the durable.

mod print;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};

use self::print::{print_plan, print_standing};
use super::output::Format;
use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, output};
use crate::base::error::chain;
use crate::config::Settings;
use crate::jetstream::preflight::refused_dry_run;
use crate::nats::{ApiError, Applied, FactsReader, NatsError, Outcome, Reconciler};
use crate::pipeline::{self, wanted_ack_pending};

/// Changes are pending.
const EXIT_PENDING: u8 = 2;
/// Deadline of a request whose answer jetsink can do without. The server does not answer a request that it denies.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const CLOSE: Duration = Duration::from_secs(1);

/// What to do with the durable of a configuration.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Show the durable as the server has it, and its position
    Show(Arguments),
    /// Show field by field what has to change so that the durable is what the file says
    Plan(Arguments),
    /// Carry out the plan: create or change the durable; its position stays, and it is never deleted
    Apply {
        #[command(flatten)]
        arguments: Arguments,
        /// Do not ask
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn run(command: &Command) -> Done {
    let (Command::Show(arguments) | Command::Plan(arguments) | Command::Apply { arguments, .. }) =
        command;
    let settings = arguments.file.load()?.settings;
    super::block_on(connected(command, settings, arguments.format))?.map_err(|error| report(&error))
}

fn report(error: &NatsError) -> ExitCode {
    output::to_stderr(&format!("jetsink consumer: {}\n", chain(error)));
    match error {
        NatsError::Changed(_)
        | NatsError::Malformed { .. }
        | NatsError::Api(
            ApiError::Refused { .. } | ApiError::NoJetStream { .. } | ApiError::Server { .. },
        ) => ExitCode::FAILURE,
        NatsError::Connect(_) | NatsError::Api(_) | NatsError::Missing(_) => {
            ExitCode::from(EXIT_UNAVAILABLE)
        }
        NatsError::Settings(_)
        | NatsError::Secret(_)
        | NatsError::Drift { .. }
        | NatsError::DeadLetterStream(_) => ExitCode::from(EXIT_CONFIG),
    }
}

async fn connected(
    command: &Command,
    mut settings: Settings,
    format: Format,
) -> Result<ExitCode, NatsError> {
    let connection = super::connect(&mut settings, "consumer", Arc::new(())).await?;
    let reconciler = Reconciler::new(
        &connection,
        &settings.consumer,
        wanted_ack_pending(&settings.delivery),
    );
    let done = match command {
        Command::Show(_) => reconciler.read().await.and_then(|info| match info {
            Some(info) => Ok(print_standing(&settings.consumer, info, format)),
            None => Err(reconciler.missing("")),
        }),
        Command::Plan(_) | Command::Apply { .. } => {
            let reader = FactsReader::new(&connection, REQUEST_TIMEOUT);
            plan_and_apply(command, &reconciler, &reader, &settings, format).await
        }
    };
    connection.close(CLOSE).await;
    done
}

async fn plan_and_apply(
    command: &Command,
    reconciler: &Reconciler,
    reader: &FactsReader,
    settings: &Settings,
    format: Format,
) -> Result<ExitCode, NatsError> {
    let consumer = &settings.consumer;
    let mut plan = reconciler.plan().await?;
    if !plan.is_done() {
        let configured = pipeline::plan(settings);
        let mut refusals = reader.refusals(&configured, &plan).await;
        // `apply` needs no dry run: it gets the server's refusal itself, which has an exit code of its own.
        if matches!(command, Command::Plan(_))
            && refusals.is_empty()
            && plan.refusals().next().is_none()
        {
            let why = reader.dry_run(&configured, &plan).await;
            refusals.extend(why.map(|why| refused_dry_run(&consumer.durable, &why)));
        }
        plan = plan.refused_for(refusals);
    }
    let nothing = Outcome::from(Applied::Nothing);
    let (code, outcome) = if plan.refusals().next().is_some() {
        (ExitCode::from(EXIT_CONFIG), nothing)
    } else if plan.is_done() {
        (ExitCode::SUCCESS, nothing)
    } else if let Command::Apply { yes, .. } = command {
        if format == Format::Text {
            print_plan(consumer, &plan, format, None);
        }
        let verb = if plan.creates() { "create" } else { "change" };
        if let Err(why) = output::confirm(&format!("{verb} durable {}", consumer.durable), *yes) {
            output::to_stderr(&format!("jetsink consumer: {why}\n"));
            return Ok(ExitCode::FAILURE);
        }
        (ExitCode::SUCCESS, reconciler.carry_out(&plan).await?)
    } else {
        (ExitCode::from(EXIT_PENDING), nothing)
    };
    if let Some(text) = &outcome.passed_over {
        output::to_stderr(&format!("warning: {text}\n"));
    }
    let outcome = matches!(command, Command::Apply { .. }).then_some(&outcome);
    let written = print_plan(consumer, &plan, format, outcome);
    Ok(if written == ExitCode::SUCCESS {
        code
    } else {
        written
    })
}

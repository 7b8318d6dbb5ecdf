//! `jetsink consumer`: shows the durable, plans what the file asks of it, and changes it. With partitions it does so for all
//! their durables.
//!
//! Exit codes of `plan`: 0 = nothing to do, 2 = changes are pending, 78 = jetsink refuses a change. Of `apply`: 0 = the durable
//! is what the file says, 1 = the operator did not agree, the server refuses the change, or somebody else has changed the
//! durable, 78 = jetsink refuses a change, and has changed nothing. Of all: 69 = the server does not respond, or does not have the
//! stream or the durable.

mod pipeline;
mod print;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_jetstream::preflight::refused_dry_run;
use jetsink_nats::{
    ApiError, Applied, Connection, ConsumerPlan, FactsReader, NatsError, Outcome, Reconciler,
};
use jetsink_pipeline::{changes, wanted_ack_pending};
use serde::Deserialize as _;
use serde_json::Value;

use self::pipeline::Removal;
use self::print::Printer;
use super::flags::{EXIT_USAGE, PipelineFlags};
use super::output::{self, Format};
use super::partition::PartitionFlag;
use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, fail, help};
use crate::flags::DocumentChecks as _;

/// Changes are pending.
const EXIT_PENDING: u8 = 2;
/// Deadline of a request whose response jetsink can do without. The server does not respond to a request that it denies.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// What to do with the durable of a configuration.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Show the durable, its position and its recorded pipeline, and how to remove that pipeline
    #[command(alias = "info")]
    Show(Box<ShowArguments>),
    /// Show, field by field, how the durable must change to match the configuration
    Plan(Arguments),
    /// Create or change the durable to match the configuration; the durable keeps its position and
    /// is never deleted
    Apply {
        #[command(flatten)]
        arguments: Arguments,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    #[command(flatten)]
    partition: PartitionFlag,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("source").args(["config", "stream"])))]
// A command line of `jetsink run` can be repeated with these flags, which do not name the durable.
#[command(mut_args(help::hide(&["column", "key", "since", "from_sequence", "dead_letter", "admin", "header"])))]
pub(super) struct ShowArguments {
    #[command(flatten)]
    arguments: Arguments,
    #[command(flatten)]
    flags: PipelineFlags,
}

impl ShowArguments {
    /// Loads the file, or the pipeline that the flags describe.
    fn settings(&self) -> Result<Settings, ExitCode> {
        let flags = match self.flags.with_placeholder_destination() {
            Some(flags) if flags.names_durable() => flags,
            Some(_) => {
                let text = "a stream can have several durables; add --durable NAME, or the --to of \
                            your jetsink run, from which its durable has its name";
                return Err(fail(EXIT_USAGE, text));
            }
            None => self.flags.with_stored_format(),
        };
        let loaded = match flags.draft()? {
            Some(mut draft) => {
                draft.may_lack_columns = true;
                draft.for_run().load()?
            }
            None => self.arguments.file.load_with(flags.assignments()?)?,
        };
        Ok(loaded.settings)
    }
}

pub(super) fn run(command: &Command) -> Done {
    let (arguments, settings) = match command {
        Command::Show(show) => (&show.arguments, show.settings()?),
        Command::Plan(arguments) | Command::Apply { arguments, .. } => {
            (arguments, arguments.file.load()?.settings)
        }
    };
    if !matches!(command, Command::Show(_)) {
        settings
            .require_sink("a change of the durable")
            .map_err(super::refuse)?;
    }
    let narrowed = arguments.partition.narrow(settings);
    let settings = narrowed.map_err(|error| error.report())?;
    super::block_on(connected(command, settings, arguments.format))?.map_err(|error| report(&error))
}

fn report(error: &NatsError) -> ExitCode {
    output::to_stderr(&format!("jetsink consumer: {}\n", chain(error)));
    match error {
        NatsError::Changed(_)
        | NatsError::StreamReplaced(_)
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
    let with_reconciler = |settings: Settings| Durable {
        reconciler: Reconciler::new(
            &connection,
            &changes::with_record(&settings),
            wanted_ack_pending(&settings),
        ),
        settings,
    };
    let pipelines = settings.pipelines().into_iter();
    let durables: Vec<_> = pipelines.map(with_reconciler).collect();
    let printer = Printer::new(format, settings.partitioned.is_some());
    let reader = FactsReader::new(&connection, REQUEST_TIMEOUT);
    let done = match command {
        Command::Show(_) => Box::pin(show(&settings, &durables, &reader, printer)).await,
        Command::Plan(_) | Command::Apply { .. } => {
            Box::pin(async {
                changes::check_settings(&connection, &settings).await?;
                let code = plan_and_apply(command, &durables, &reader, printer).await?;
                if matches!(command, Command::Apply { .. }) && code == ExitCode::SUCCESS {
                    record(&connection, &durables).await;
                }
                Ok(code)
            })
            .await
        }
    };
    connection.close(CLOSE_TIMEOUT).await;
    done
}

/// The durable of the configuration, or of one of its partitions.
struct Durable {
    settings: Settings,
    reconciler: Reconciler,
}

impl Durable {
    /// What has to change, and what jetsink or the server would refuse.
    async fn plan(
        &self,
        command: &Command,
        reader: &FactsReader,
    ) -> Result<ConsumerPlan, NatsError> {
        let plan = self.reconciler.plan().await?;
        if plan.is_done() {
            return Ok(plan);
        }
        let configured = jetsink_pipeline::plan(&self.settings);
        let mut refusals = reader.refusals(&configured, &plan).await;
        // `apply` needs no dry run: it gets the server's refusal itself, which has an exit code of its own.
        if matches!(command, Command::Plan(_))
            && refusals.is_empty()
            && plan.refusals().next().is_none()
        {
            let why = reader.dry_run(&configured, &plan).await;
            refusals.extend(why.map(|why| refused_dry_run(&configured.durable, &why)));
        }
        Ok(plan.refused_for(refusals))
    }
}

async fn show(
    whole: &Settings,
    durables: &[Durable],
    reader: &FactsReader,
    mut printer: Printer,
) -> Result<ExitCode, NatsError> {
    let mut found = Vec::new();
    for Durable {
        settings,
        reconciler,
    } in durables
    {
        let info: Value = reconciler
            .read()
            .await?
            .ok_or_else(|| reconciler.missing(""))?;
        let durable = ConsumerInfo::deserialize(&info).unwrap_or_default();
        printer.consumer_info(&settings.consumer, info, &durable);
        found.push(durable);
    }
    printer.removal(&Removal::find(reader, whole, &found).await);
    Ok(printer.finish())
}

/// Records the pipeline in its durables. If that fails, the earlier record stays.
async fn record(connection: &Connection, durables: &[Durable]) {
    for Durable { settings, .. } in durables {
        let _left_to_run = Box::pin(changes::record(connection, settings)).await;
    }
}

/// If the plan of one durable is refused, none is changed.
async fn plan_and_apply(
    command: &Command,
    durables: &[Durable],
    reader: &FactsReader,
    mut printer: Printer,
) -> Result<ExitCode, NatsError> {
    let mut plans = Vec::new();
    for durable in durables {
        plans.push((durable, durable.plan(command, reader).await?));
    }
    let pending: Vec<_> = plans.iter().filter(|(_, plan)| !plan.is_done()).collect();
    let is_refused = plans
        .iter()
        .any(|(_, plan)| plan.refusals().next().is_some());
    let (code, applies) = if is_refused {
        (ExitCode::from(EXIT_CONFIG), false)
    } else if pending.is_empty() {
        (ExitCode::SUCCESS, false)
    } else if let Command::Apply { yes, .. } = command {
        for (durable, plan) in &pending {
            printer.preview(&durable.settings.consumer, plan);
        }
        if let Err(why) = output::confirm(&question(&pending), *yes) {
            output::to_stderr(&format!("jetsink consumer: {why}\n"));
            return Ok(ExitCode::FAILURE);
        }
        (ExitCode::SUCCESS, true)
    } else {
        (ExitCode::from(EXIT_PENDING), false)
    };
    for (durable, plan) in &plans {
        let outcome = if applies {
            durable.reconciler.carry_out(plan).await?
        } else {
            Outcome::from(Applied::Nothing)
        };
        if let Some(text) = &outcome.passed_over {
            output::to_stderr(&format!("warning: {text}\n"));
        }
        let outcome = matches!(command, Command::Apply { .. }).then_some(&outcome);
        printer.plan(&durable.settings.consumer, plan, outcome);
    }
    let written = printer.finish();
    Ok(if written == ExitCode::SUCCESS {
        code
    } else {
        written
    })
}

/// What `apply` asks the operator to confirm.
fn question(pending: &[&(&Durable, ConsumerPlan)]) -> String {
    let created = pending.iter().filter(|(_, plan)| plan.creates()).count();
    let verb = match created {
        0 => "change",
        all if all == pending.len() => "create",
        _ => "create or change",
    };
    match pending {
        [(durable, _)] => format!("{verb} durable {}", durable.settings.consumer.durable),
        several => format!("{verb} {} durables", several.len()),
    }
}

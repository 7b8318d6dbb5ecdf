//! `jetsink run`: with a configuration or with flags, until a signal or as a backfill.
//!
//! | file | what it does |
//! |---|---|
//! | `without_file`, `directory` | prepare the pipeline of `--to`, and run those of a directory |
//! | `proposal/` | `--propose-columns`: saves a file with proposed columns, and runs it |
//! | `dlq_init` | creates the missing streams for dead letters |
//! | `load_again` | moves the durable back before a backfill |
//! | `dry_run` | `--dry-run`: shows what the sink would get, instead of running |
//! | `backfill` | the flags, the summary and the exit code of a backfill |
//! | `display` | chooses between the log and the view for a terminal, and keeps the progress current |

mod backfill;
mod directory;
mod display;
mod dlq_init;
mod dry_run;
mod load_again;
mod proposal;
mod without_file;

use clap::{ArgGroup, Args};
use jetsink_daemon::{ConfigSource, Preparation, run_pipeline};
use jetsink_jetstream::api::DurableStart;
use jetsink_nats::BindMode;
use jetsink_pipeline::Until;

use self::backfill::{EndFlags, LossFlag};
use self::display::RunDisplay;
use self::load_again::LoadFlag;
use self::proposal::ProposalFlags;
use super::flags::{EXIT_USAGE, FormatFlag, PipelineFlags};
use super::partition::PartitionFlag;
use super::{CommandConnection, ConfigFile, Done, EXIT_CONFIG, fail, heading, refuse};

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("pipeline").args(["config", "to"])))]
#[command(mut_arg("config", super::or_directory))]
#[command(mut_arg("partition", |flag| flag.help_heading(heading::BACKFILL)))]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// With consumer.mode = "reconcile": create or change the durable at startup to match the
    /// configuration. The same as consumer.apply = true
    #[arg(long, conflicts_with = "to")]
    apply: bool,
    /// First create the streams for dead letters and advisories if they are missing, as jetsink dlq
    /// init does. Otherwise a run with --to creates its dead-letter stream at its first rejection;
    /// --dlq-init=false creates none
    #[arg(long, value_name = "BOOL", hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    dlq_init: Option<bool>,
    /// Only show what the sink would get for the newest matching message; nothing is sent, created,
    /// saved or consumed, whatever the other flags say. Exits with 1 if no message matches the subjects
    /// and the condition, or if it would be rejected, and with 78 if a run would be refused
    #[arg(long, conflicts_with = "existing_row")]
    dry_run: bool,
    /// `--propose-columns` has just saved the file, so no person stands behind what it lacks.
    #[arg(long, hide = true, requires = "config")]
    fresh_proposal: bool,
    #[command(flatten)]
    proposal: ProposalFlags,
    #[command(flatten)]
    flags: PipelineFlags,
    #[command(flatten)]
    format: FormatFlag,
    #[command(flatten)]
    end: EndFlags,
    #[command(flatten)]
    load: LoadFlag,
    #[command(flatten)]
    on_loss: LossFlag,
    #[command(flatten)]
    partition: PartitionFlag,
}

impl Arguments {
    /// The flags that describe the pipeline, and the start of `--load-again`, which does not.
    fn pipeline_flags(&self) -> (PipelineFlags, Option<DurableStart>) {
        let mut flags = self.format.add_to(&self.flags);
        let start = self.load.load_again.then(|| flags.take_start());
        (flags, start.flatten())
    }
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let is_load = arguments.load.load_again;
    let until = arguments
        .end
        .until()?
        .or_else(|| is_load.then_some(Until::End));
    // This comes first, because each later step may change something.
    if arguments.dry_run {
        return dry_run::run(arguments, until);
    }
    if arguments.partition.is_given() && until.is_none() {
        let text = "--partition is for a backfill; a daemon takes its partitions from the number in its name";
        return Err(fail(EXIT_USAGE, text));
    }
    if arguments.proposal.propose_columns {
        return proposal::run(arguments, until);
    }
    let (flags, load_start) = arguments.pipeline_flags();
    let mut preparation = Preparation::default();
    let (file, mut loaded, list_command) = match flags.draft()? {
        Some(mut draft) => {
            draft.is_backfill = until.is_some();
            let command = flags.require_column_types(&draft)?;
            let commands = command.flag_commands();
            if flags.has_only_key() {
                without_file::require_key_columns(&mut draft, &commands)?;
            }
            let server = CommandConnection::for_pipeline()?;
            let (mut loaded, list_command) = without_file::prepare(draft, arguments, &server)?;
            preparation = server.into_preparation();
            loaded.settings.location.flag_commands = Some(Box::new(commands));
            (None, loaded, list_command)
        }
        None if arguments.file.is_directory() => return directory::run(arguments, until),
        None => (
            Some(arguments.file.config.clone()),
            arguments.file.load_with(arguments.flags.assignments()?)?,
            Some(display::list_command(&arguments.file.config)),
        ),
    };
    if arguments.apply && loaded.settings.consumer.mode != BindMode::Reconcile {
        return Err(fail(
            EXIT_CONFIG,
            "jetsink run: --apply needs consumer.mode = \"reconcile\"",
        ));
    }
    loaded.settings.consumer.apply |= arguments.apply;
    loaded.settings.location.is_fresh_proposal = arguments.fresh_proposal;
    // The advisory stream must capture all partitions, even if a backfill runs only one.
    let all_partitions = loaded.settings.clone();
    if until.is_some() {
        loaded.settings.require_sink("a backfill").map_err(refuse)?;
        if is_load {
            load_again::prepare(&loaded.settings, load_start)?;
        }
        let chosen = arguments.partition.choose(loaded.settings, "a backfill");
        loaded.settings = chosen.map_err(|error| error.report())?;
    }
    let display = RunDisplay::new(&[&loaded], list_command);
    if file.is_some() {
        if arguments.dlq_init == Some(true) {
            preparation = dlq_init::for_file(all_partitions)?;
        }
        display.introduce(&display::describe_job(&loaded.settings), until.is_some());
    }
    let source = ConfigSource {
        file,
        applies: arguments.apply,
    };
    Ok(match until {
        Some(until) => backfill::run(
            &source,
            loaded,
            preparation,
            until,
            arguments.on_loss,
            &display,
        ),
        None => {
            display.follow_daemon(|view| run_pipeline(&source, loaded, preparation, None, view))
        }
    })
}

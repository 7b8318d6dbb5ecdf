//! `jetsink run --propose-columns`: `jetsink init --propose-columns`, and then `jetsink run --dlq-init`
//! with the saved file (docs/guides/tables.md#from-a-stream-to-a-typed-table).
//!
//! A repeated command runs that file, because a second sample can give other columns.
//!
//! | file | what it does |
//! |---|---|
//! | `new_file` | proposes the columns, asks, and saves the file |
//! | `question`, `editor` | show the columns, and let the user agree or edit the file |
//! | `default_table` | gives jetsink's default table typed columns instead |
//! | `launch` | replaces this process by the run of the file |

mod default_table;
mod editor;
mod launch;
mod new_file;
mod question;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use super::Arguments;
use crate::base::text::{on_one_line, shell_word};
use crate::cli::flags::EXIT_USAGE;
use crate::cli::init::{ExistingRowFlag, missing_exports};
use crate::cli::{ConfigFile, DEFAULT_CONFIG, Done, EXIT_CONFIG, columns, fail, output, report};
use crate::config::{self, Environment};
use crate::operations::setup::columns::ExistingRow;
use crate::operations::setup::flags::{Draft, SavedFile};
use crate::pipeline::Until;
use crate::pipeline::changes::lost_protection;

#[derive(Debug, Args)]
pub(super) struct ProposalFlags {
    /// Save a file with a typed column for each field, as jetsink init does, and run it with
    /// --dlq-init. A terminal shows the columns first, and lets you edit them. If the file exists, run it as it is
    #[arg(long, requires = "to")]
    pub(super) propose_columns: bool,
    #[command(flatten)]
    existing_row: ExistingRowFlag,
    /// With --propose-columns: the file to save, by default jetsink.toml
    #[arg(short, long, value_name = "FILE", requires = "propose_columns")]
    output: Option<PathBuf>,
    /// With --propose-columns: do not ask
    #[arg(long, requires = "propose_columns")]
    yes: bool,
}

impl ProposalFlags {
    fn path(&self) -> &Path {
        self.output
            .as_deref()
            .unwrap_or_else(|| Path::new(DEFAULT_CONFIG))
    }

    fn will_ask(&self) -> bool {
        !self.yes && output::can_ask()
    }
}

pub(super) fn run(arguments: &Arguments, until: Option<Until>) -> Done {
    let request = &arguments.proposal;
    request.existing_row.check()?;
    let flags = arguments.format.add_to(&arguments.flags);
    let mut names = flags.stream().into_iter().chain(flags.table());
    if names.any(|name| name.contains('*')) {
        let text = "run --propose-columns is for one stream and one table; for a pattern, use jetsink init";
        return Err(fail(EXIT_USAGE, text));
    }
    let path = request.path();
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    if path.as_os_str() == "-"
        || ["yaml", "yml", "json"]
            .iter()
            .any(|other| extension == *other)
    {
        return Err(fail(
            EXIT_USAGE,
            "--output needs the name of a TOML file, such as orders.toml",
        ));
    }
    let draft = flags.draft()?;
    let mut draft =
        draft.ok_or_else(|| fail(EXIT_USAGE, "--propose-columns needs --stream and --to"))?;
    draft.may_lack_columns = true;
    draft.is_backfill = until.is_some();
    let is_fresh = if path.symlink_metadata().is_err() {
        new_file::save(request, &flags, &mut draft)?
    } else {
        continue_with_saved_file(request, &mut draft)?;
        false
    };
    let tokens = draft.for_run().load()?.settings.consumer.accept;
    Err(launch::run_file(
        path, is_fresh, &tokens, &draft, until, arguments,
    ))
}

/// Refuses the file if it is that of another job. Otherwise says that the file decides.
fn continue_with_saved_file(request: &ProposalFlags, draft: &mut Draft) -> Result<(), ExitCode> {
    let path = request.path();
    let name = shell_word(&path.to_string_lossy());
    let Some(saved) = SavedFile::read(path) else {
        // This reports the place of the mistake, without quoting the file.
        drop(ConfigFile::or_default(Some(path)).load());
        let text =
            format!("{name} cannot be read as TOML; correct it, or name a new file with --output");
        return Err(fail(EXIT_CONFIG, &text));
    };
    let command = SavedFile::of_document(&draft.for_file());
    let (choice, null) = (
        request.existing_row.choice,
        request.existing_row.chosen_null(),
    );
    if choice == Some(ExistingRow::Replace) && saved.is_undecided() {
        let text = format!(
            "{name} exists, and runs instead of the flags. To let messages replace whole rows, change \
             existing_row to \"replace\" in that file"
        );
        return Err(fail(EXIT_CONFIG, &text));
    }
    if let Some(difference) = saved.job_difference(&command, choice, null) {
        let text = format!(
            "{name} exists, and is for {difference}. For a second pipeline, name a new file with --output. To propose \
             again, move the file away, and compare the new columns with its lines: a proposal matches an existing \
             table only by names. To run the file as it is:\n{}  jetsink run -c {name} --dlq-init",
            missing_exports(&draft.for_file().variables())
        );
        return Err(fail(EXIT_CONFIG, &text));
    }
    if command.has_rules() {
        require_protection(path, draft)?;
    }
    output::to_stderr(&format!(
        "Running {name}, which exists; its columns are not proposed again.\n"
    ));
    let unverified = saved.unverified_flags(&command, choice, null);
    if !unverified.is_empty() {
        columns::note(&format!(
            "the statements were edited, so jetsink cannot apply or verify {}; they run as they are",
            unverified.join(", ")
        ));
    }
    let mut overruled = saved.overruled_keys(&command);
    overruled.retain(|key| key != "consumer.start_time" || !draft.has_moving_start());
    overruled.retain(|key| key != "consumer.accept");
    if !overruled.is_empty() {
        columns::note(&format!(
            "the file wins over the flags in {}; to change such a setting, edit the file",
            on_one_line(&overruled.join(", "))
        ));
    }
    if !saved.has_columns() {
        default_table::continue_with(request, draft, &saved)?;
    }
    Ok(())
}

/// Refuses flags that hide or encrypt something which the saved file would store in plain text.
fn require_protection(path: &Path, draft: &Draft) -> Result<(), ExitCode> {
    let flags = draft.for_run().load()?.settings;
    let mut environment = Environment::of_process();
    environment.change(draft.variables_for_file());
    let file = config::load(path, &environment).map_err(|error| {
        report(&error);
        ExitCode::from(EXIT_CONFIG)
    })?;
    let Some(exposed) = lost_protection(&flags, &file.settings) else {
        return Ok(());
    };
    let name = shell_word(&path.to_string_lossy());
    let text = format!(
        "{name} exists, and would run instead of the flags, but it lacks their protection ({exposed}). Nothing was \
         written. Add the rules to that file. If it lacks them on purpose, remove them \
         from the flags"
    );
    Err(fail(EXIT_CONFIG, &text))
}

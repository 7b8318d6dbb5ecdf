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
//! | `saved` | honours or refuses each flag beside a file that exists |
//! | `subject_tables` | `--table '*'`, which saves a directory instead |
//! | `launch` | replaces this process by the run of the file |

mod default_table;
mod editor;
mod launch;
mod new_file;
mod question;
mod saved;
mod subject_tables;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use jetsink_base::text::shell_word;
use jetsink_operations::setup::flags::Draft;
use jetsink_operations::setup::flags::given::{FlagRecord, GivenFlags};
use jetsink_pipeline::Until;

use self::launch::Launch;
pub(super) use self::new_file::read_table;
use self::saved::ExistingPipeline;
use super::Arguments;
use crate::flags::EXIT_USAGE;
use crate::flags::{DocumentChecks as _, refuse_braces, refuse_stars};
use crate::init::{DEFAULT_DIRECTORY, ExistingRowFlag};
use crate::{DEFAULT_CONFIG, Done, fail, output};

#[derive(Debug, Args)]
pub(super) struct ProposalFlags {
    /// Save a file with a typed column for each field, as jetsink init does, and run it with
    /// --dlq-init. A terminal shows the columns first, and lets you edit them. If the file exists, run it, and refuse
    /// a changed flag that would store something else
    #[arg(long, requires = "to")]
    pub(super) propose_columns: bool,
    #[command(flatten)]
    existing_row: ExistingRowFlag,
    /// With --propose-columns: the file to save, by default jetsink.toml. With --table '*': a directory,
    /// by default `pipelines`
    #[arg(short, long, value_name = "FILE", requires = "propose_columns")]
    output: Option<PathBuf>,
    /// With --propose-columns: do not ask
    #[arg(long, requires = "propose_columns")]
    yes: bool,
}

impl ProposalFlags {
    pub(super) fn path(&self) -> &Path {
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
    let (flags, _) = arguments.pipeline_flags();
    let draft = flags.draft()?;
    let mut draft =
        draft.ok_or_else(|| fail(EXIT_USAGE, "--propose-columns needs --stream and --to"))?;
    draft.may_lack_columns = true;
    draft.is_backfill = until.is_some();
    let mut launch = Launch {
        path: request.path(),
        until,
        arguments,
    };
    let extension = launch
        .path
        .extension()
        .unwrap_or_default()
        .to_ascii_lowercase();
    let is_stdout = launch.path.as_os_str() == "-";
    let pattern = flags.table().filter(|table| table.contains('*'));
    if let Some(pattern) = pattern.filter(|_| !draft.stream.contains('*')) {
        let default = Path::new(DEFAULT_DIRECTORY);
        launch.path = request.output.as_deref().unwrap_or(default);
        if is_stdout
            || launch
                .path
                .extension()
                .is_some_and(|ending| ending == "toml")
        {
            let text = "--table '*' saves a directory, so --output needs a name such as orders";
            return Err(fail(EXIT_USAGE, text));
        }
        return subject_tables::run(request, &flags, pattern, &launch);
    }
    refuse_stars(&draft)?;
    refuse_braces(&draft)?;
    if is_stdout
        || ["yaml", "yml", "json"]
            .iter()
            .any(|other| extension == *other)
    {
        return Err(fail(
            EXIT_USAGE,
            "--output needs the name of a TOML file, such as orders.toml",
        ));
    }
    let given = request.existing_row.with_flags_of(&draft);
    if launch.path.symlink_metadata().is_ok() {
        return run_saved_file(request, &given, draft, &launch);
    }
    let is_fresh = new_file::save(arguments, &flags, &given, &mut draft)?;
    launch.run(&draft, &BTreeMap::new(), is_fresh)
}

fn run_saved_file(
    request: &ProposalFlags,
    given: &GivenFlags,
    mut draft: Draft,
    launch: &Launch<'_>,
) -> Done {
    let path = launch.path;
    draft.for_run().load()?;
    let existing = ExistingPipeline::read(path, launch, &draft)?;
    let compared = given.compare(&existing.saved, &FlagRecord::read(path));
    let agreed = existing.require(compared, given.has_rules())?;
    output::to_stderr(&format!(
        "Running {}, which exists; its columns are not proposed again.\n",
        shell_word(&path.to_string_lossy())
    ));
    saved::note_edits(&agreed);
    let file = existing.saved;
    if !file.has_columns() {
        default_table::continue_with(request, &mut draft, &file)?;
    }
    launch.run(&draft, &agreed.overrides, false)
}

//! `jetsink run --table '*' --propose-columns`: `jetsink init --table '*'`, and then the run of its
//! directory. A repeated command adds the files of new subjects.

use std::path::Path;
use std::process::ExitCode;

use jetsink_base::text::counted;
use jetsink_config::directory::SHARED_FILE;
use jetsink_operations::arguments::WrittenTime;
use jetsink_operations::setup::flags::Draft;
use jetsink_operations::setup::flags::given::{Agreed, FlagRecord, GivenFlags};
use jetsink_operations::setup::init::existing_files::{self, ExistingFile};
use jetsink_pipeline::Until;

use super::ProposalFlags;
use super::launch::Launch;
use super::saved::{self, ExistingPipeline};
use crate::flags::{DocumentChecks as _, EXIT_USAGE, PipelineFlags};
use crate::init::{self, TableRequest};
use crate::{Done, fail, output, refuse};

const NEW_SUBJECTS: &str = "A new subject gets its table when you repeat this command. Until then, its messages wait \
    in the stream, within the stream's limits.\n";

pub(super) fn run(
    request: &ProposalFlags,
    flags: &PipelineFlags,
    pattern: &str,
    launch: &Launch<'_>,
) -> Done {
    request.existing_row.refuse_for_pattern()?;
    if matches!(launch.until, Some(Until::Sequence(_))) || launch.arguments.partition.is_given() {
        let text =
            "--until-sequence and --partition apply to one pipeline, and --table '*' runs several";
        return Err(fail(EXIT_USAGE, text));
    }
    let path = launch.path;
    let draft = flags.with_stream(flags.stream().unwrap_or_default())?;
    draft.for_run().load()?;
    let given = request.existing_row.with_flags_of(&draft);
    let files = existing_files::read(path).map_err(refuse)?;
    let agreed = compare_files(&files, &given, &draft, launch)?;
    // A relative start has moved on, and would skip the first messages of a new subject.
    let first_start = first_start(&files).filter(|_| draft.has_moving_start());
    let flags = first_start.map_or_else(|| flags.clone(), |time| flags.with_since(time));
    let tables = TableRequest {
        flags: &flags,
        pattern,
        path,
        replica: None,
        given: &given,
        is_run: true,
    };
    let mut planned = tables.plan()?;
    let count = planned.count();
    if count > 0 && request.will_ask() {
        confirm(count, path)?;
    }
    planned.save()?;
    if count > 0 {
        let pipelines = counted(count, "pipeline");
        output::to_stderr(&format!("Wrote {pipelines} into {}.\n", path.display()));
    }
    if files.is_empty() {
        output::to_stderr(&init::secret_notes(&draft.for_file().variables()));
    }
    saved::note_edits(&agreed);
    if launch.until.is_none() {
        output::to_stderr(NEW_SUBJECTS);
    }
    launch.run(&draft, &agreed.overrides, false)
}

/// Every pipeline of the directory will run, so each must be one that the flags ask for.
fn compare_files(
    files: &[ExistingFile],
    given: &GivenFlags,
    draft: &Draft,
    launch: &Launch<'_>,
) -> Result<Agreed, ExitCode> {
    let record = FlagRecord::read(&launch.path.join(SHARED_FILE));
    let mut all = Agreed::default();
    for file in files.iter().filter(|file| !file.is_off) {
        let existing = ExistingPipeline::read(&file.path, launch, draft)?;
        if !existing.saved.is_pipeline() {
            continue;
        }
        let compared = given.compare_subject(&existing.saved, &record);
        let agreed = existing.require(compared, given.has_rules())?;
        all.edited.extend(agreed.edited);
        all.overrides.extend(agreed.overrides);
    }
    Ok(all)
}

fn first_start(files: &[ExistingFile]) -> Option<WrittenTime> {
    let running = files.iter().filter(|file| !file.is_off);
    let starts = running.filter_map(|file| file.text(&["consumer", "start_time"]));
    let starts = starts.filter_map(|text| WrittenTime::parse(text).ok());
    starts.min_by_key(|time| time.timestamp())
}

fn confirm(count: usize, path: &Path) -> Result<(), ExitCode> {
    output::to_stderr(
        "Each new table gets a column for each field. To edit the columns first, use jetsink init in place of run.\n",
    );
    let question = format!(
        "Save {} into {}, and start",
        counted(count, "pipeline"),
        path.display()
    );
    output::confirm(&question, false).map_err(|text| fail(1, &text))
}

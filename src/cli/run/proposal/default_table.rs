//! Hands jetsink's default table, which has each payload as JSON, to the steps of `jetsink columns --add`.
//!
//! The file gets its columns last, after the fill. Until then it is the file of the default table, and
//! the repeated command comes here again to complete the work.

use std::process::ExitCode;

use jetsink_base::input::Input;
use jetsink_base::text::shell_word;
use jetsink_config::{Location, Settings};
use jetsink_operations::setup::columns::{
    AdditionPlan, ConfigEdit, DEFAULT_SAMPLE_SIZE, has_builtin_columns,
};
use jetsink_operations::setup::flags::given::GivenFlags;
use jetsink_operations::setup::flags::{Draft, SavedFile, Survey};

use super::question::{self, FileDraft};
use super::{ProposalFlags, new_file};
use crate::columns::{self, extend_table};
use crate::flags::{DocumentChecks as _, DraftChecks as _, Report as _};
use crate::{CommandConnection, EXIT_CONFIG, fail, output};

const NO_FIELDS: &str = "the table exists and keeps each payload as JSON, and no message in the stream shows a field for a \
    column. Save the flags with jetsink init, and name the fields, as in: jetsink columns --add id:integer=payload.id";

/// Without a file: asks, saves the file of the default table, and adds the columns.
pub(super) fn begin(
    request: &ProposalFlags,
    given: &GivenFlags,
    draft: &Draft,
    settings: &Settings,
    survey: &Survey,
) -> Result<(), ExitCode> {
    let outline = settings.sink.table_outline().unwrap_or_default();
    let has_choices = !outline.values.is_empty()
        || !outline.key.is_empty()
        || request.existing_row.choice.is_some();
    if has_choices || !outline.listed_tables.is_empty() {
        let text = "the table exists, and has a row of JSON for each message. To give it typed columns, leave out --column, \
            --key and --existing-row, or use jetsink columns --add. For a table with a key, choose another --table";
        return Err(fail(EXIT_CONFIG, text));
    }
    if survey.durable.is_none() {
        let text = "the table exists, and another durable has stored JSON in it. To give it typed columns, repeat the flags of \
            that pipeline, or give its file to jetsink columns --add. For a new table, choose another --table";
        return Err(fail(EXIT_CONFIG, text));
    }
    let server = CommandConnection::new("columns")?;
    let plan = show_plan(&server, request, settings)?;
    if request.will_ask() {
        confirm(request, settings)?;
    }
    let mut document = draft.for_file();
    given.record_in(&mut document);
    new_file::write(request, &FileDraft::new(&document)?, &document)?;
    add_columns(&server, request, draft, settings, &plan)
}

/// For a saved file without columns. The steps use the settings of the flags, so they are taken only
/// if the file has the same.
pub(super) fn continue_with(
    request: &ProposalFlags,
    draft: &mut Draft,
    saved: &SavedFile,
) -> Result<(), ExitCode> {
    let server = CommandConnection::new("columns")?;
    let survey = draft.survey(&server)?.map_err(|error| error.report())?;
    let settings = draft.for_run().load()?.settings;
    let is_unedited = *saved == SavedFile::of_document(&draft.for_file());
    let table = new_file::read_table(&settings)?;
    if !(is_unedited
        && survey.durable.is_some()
        && table.is_some_and(|table| has_builtin_columns(&table)))
    {
        let name = shell_word(&request.path().to_string_lossy());
        columns::note(&format!(
            "the file has no columns; to get them, stop jetsink, and run: jetsink columns --add -c {name}"
        ));
        return Ok(());
    }
    let plan = show_plan(&server, request, &settings)?;
    if request.will_ask() {
        confirm(request, &settings)?;
    }
    add_columns(&server, request, draft, &settings, &plan)
}

fn confirm(request: &ProposalFlags, settings: &Settings) -> Result<(), ExitCode> {
    question::name_new_stream(settings)?;
    let question = format!(
        "Save {}, add and fill these columns, and start",
        request.path().display()
    );
    output::confirm(&question, false).map_err(|text| fail(1, &text))
}

fn show_plan(
    server: &CommandConnection,
    request: &ProposalFlags,
    settings: &Settings,
) -> Result<AdditionPlan, ExitCode> {
    let plan = extend_table::plan(server, settings, &[], DEFAULT_SAMPLE_SIZE)?;
    if plan.columns.is_empty() {
        return Err(fail(EXIT_CONFIG, NO_FIELDS));
    }
    extend_table::require_no_daemon(server, settings)?;
    extend_table::refuse_changes(server, settings)?;
    output::to_stderr(
        "The table has each payload as JSON, so jetsink extends it with the steps of jetsink columns --add.\n",
    );
    extend_table::show(&plan, settings, request.will_ask())?;
    Ok(plan)
}

fn add_columns(
    server: &CommandConnection,
    request: &ProposalFlags,
    draft: &Draft,
    settings: &Settings,
    plan: &AdditionPlan,
) -> Result<(), ExitCode> {
    let sink = settings.sink.name();
    let path = request.path();
    let cannot_edit = |error| {
        fail(
            1,
            &format!("{} cannot get the columns, because {error}", path.display()),
        )
    };
    let edit =
        ConfigEdit::prepare(Input::File(path), sink, &plan.new_lines).map_err(cannot_edit)?;
    let mut document = draft.for_run();
    document.set_columns(sink, &plan.new_lines);
    let mut extended = document.load()?.settings;
    extend_table::alter_table(plan, &extended)?;
    // A value that its column refuses has been reported, and stays in the payload.
    extend_table::fill_rows(server, plan, &extended)?;
    edit.save().map_err(cannot_edit)?;
    extended.location = Location::of_saved_file(path);
    extend_table::record_columns(server, &extended)
}

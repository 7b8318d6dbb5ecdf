//! The first `jetsink run --propose-columns`: proposes the columns, asks a person, and saves the file.
//! Nothing is created before that.

use std::process::ExitCode;

use jetsink_base::text::{on_one_line, shell_word};
use jetsink_config::Settings;
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_message::proposal::column::ProposedColumn;
use jetsink_message::proposal::names::parameter_name;
use jetsink_operations::setup::columns::{
    ColumnProposer, Proposal, SampleError, has_builtin_columns,
};
use jetsink_operations::setup::flags::given::GivenFlags;
use jetsink_operations::setup::flags::{Document, Draft, Survey};
use jetsink_pipeline::changes::PipelineRecord;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_contract::sql::catalog::ExistingTable;

use super::question::{self, FileDraft};
use super::{ProposalFlags, default_table};
use crate::flags::{DocumentChecks as _, DraftChecks as _, PipelineFlags, Report as _};
use crate::init::{self, ProposalRequest};
use crate::run::Arguments;
use crate::{
    CommandConnection, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, fail, output, refuse, unavailable,
};

/// Returns whether the file is as it was proposed.
pub(super) fn save(
    arguments: &Arguments,
    flags: &PipelineFlags,
    given: &GivenFlags,
    draft: &mut Draft,
) -> Result<bool, ExitCode> {
    let (request, is_load) = (&arguments.proposal, arguments.load.load_again);
    init::refuse_unfit_flags(draft)?;
    let survey = draft.survey(&CommandConnection::new("setup")?)?;
    let survey = survey.map_err(|error| error.report())?;
    let settings = draft.for_run().load()?.settings;
    ColumnProposer::open(&settings).map_err(refuse)?;
    match read_table(&settings)? {
        Some(table) if has_builtin_columns(&table) => {
            return default_table::begin(request, given, draft, &settings, &survey).map(|()| true);
        }
        None if !is_load => refuse_used_durable(&survey, &settings)?,
        Some(_) | None => {}
    }
    let command = flags.require_column_types(draft)?;
    draft.warn_of_destination();
    let proposal_request = ProposalRequest {
        existing_row: request.existing_row,
        given,
        command,
        out: request.path(),
        will_ask: request.will_ask(),
    };
    let (document, proposal) = proposal_request.propose(draft)?;
    if !request.will_ask() {
        refuse_further_columns(&proposal, &survey, &settings)?;
    }
    let proposed = FileDraft::new(&document)?;
    let agreed = if request.will_ask() {
        question::ask_until_agreed(request.path(), draft, proposed, &proposal, &settings)?
    } else {
        proposed
    };
    write(request, &agreed, &document)?;
    Ok(agreed.toml == document.toml())
}

/// `None` if the table does not exist, or the sink has no catalog.
pub(in crate::run) fn read_table(settings: &Settings) -> Result<Option<ExistingTable>, ExitCode> {
    let catalog = settings.sink.catalog();
    if let Some(directory) = catalog
        .as_ref()
        .and_then(|catalog| catalog.missing_directory())
    {
        let text = format!(
            "the directory {} of the database does not exist; create it, or correct --to",
            directory.display()
        );
        return Err(fail(EXIT_UNAVAILABLE, &text));
    }
    match block_on(settings.sink.existing_table())? {
        Err(ReadBackError::Unsupported) => Ok(None),
        table => table.map_err(|error| unavailable(SampleError::Table(error))),
    }
}

/// The earlier messages of such a durable went to columns that a new proposal can contradict, or to
/// a table that is gone.
fn refuse_used_durable(survey: &Survey, settings: &Settings) -> Result<(), ExitCode> {
    if survey.durable.as_ref().is_none_or(ConsumerInfo::is_unused) {
        return Ok(());
    }
    let text = format!(
        "durable {} has delivered messages already, but the file is missing, and jetsink finds no table that shows \
         their columns. If you have the file, name it with --output. To fill the table again with newly \
         proposed columns, add --load-again. To continue with new columns, run jetsink init \
         with these flags, check its file, and run that",
        settings.consumer.durable
    );
    Err(fail(EXIT_CONFIG, &text))
}

/// Without its file, a repeated command would let a publisher's new field choose a column.
fn refuse_further_columns(
    proposal: &Proposal,
    survey: &Survey,
    settings: &Settings,
) -> Result<(), ExitCode> {
    let Some(record) = survey.durable.as_ref().and_then(PipelineRecord::read) else {
        return Ok(());
    };
    let outline = settings.sink.table_outline().unwrap_or_default();
    let further = proposal.columns.columns().filter(|column| {
        proposal.supplied_columns.contains(&column.name)
            && record.leaves_out(&[&column.name, &parameter_name(&column.name)])
            && !outline.configures(&column.name)
    });
    let flag = |column: &ProposedColumn| {
        let value = shell_word(&format!("{}={}", column.name, column.from));
        format!("--column {value}")
    };
    let flags: Vec<_> = further.map(flag).collect();
    if flags.is_empty() {
        return Ok(());
    }
    let text = format!(
        "the file is missing, and the recent messages match columns that durable {} has not written so far. To \
         write them, add {}. To leave them as they are, name the earlier file with --output, or run jetsink init \
         with these flags, delete their lines, and run that file",
        settings.consumer.durable,
        flags.join(" ")
    );
    Err(fail(EXIT_CONFIG, &on_one_line(&text)))
}

/// Saves the file. Its `origin` knows the variables of its secrets.
pub(super) fn write(
    request: &ProposalFlags,
    file: &FileDraft,
    origin: &Document,
) -> Result<(), ExitCode> {
    init::save(request.path(), &file.toml, &file.loaded)?;
    output::to_stderr(&init::secret_notes(&origin.variables()));
    Ok(())
}

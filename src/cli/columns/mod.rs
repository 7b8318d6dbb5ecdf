//! `jetsink columns`: samples the stream without consuming it, and proposes `columns` with types.
//!
//! With `--add`, it changes the table and the file instead. `add_command` has that command,
//! `extend_table` its steps, and `by_hand` the advice where it cannot work. `overview` shows columns
//! to a person.

mod add_command;
mod by_hand;
pub(super) mod extend_table;
pub(super) mod overview;

use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::ExitCode;

use clap::{ArgGroup, Args};
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_config::draft::Draft;
use jetsink_diagnostics::LEDGER_STEPS;
use jetsink_operations::arguments::ColumnFlag;
use jetsink_operations::setup::columns::{
    ColumnProposer, DEFAULT_SAMPLE_SIZE, Proposal, ProposalTrial, UnsuitableConfiguration,
};
use jetsink_operations::setup::flags::SurveyError;

use super::flags::PipelineFlags;
use super::{
    CommandConnection, ConfigFile, Done, EXIT_CONFIG, directory, fail, help, output, refuse,
    report, unavailable, with_connection,
};
use crate::flags::{DocumentChecks as _, DraftChecks as _, Report as _};

/// Stands for the name of the sink in a proposal without a destination.
const ANY_SINK: &str = "TYPE";
const CANNOT_APPEND: &str = "these lines cannot be appended to the configuration, because it already has \
    columns, is not TOML, or has the sink in an inline table or not at all";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("pipeline").args(["config", "to"])))]
#[command(group(ArgGroup::new("source").args(["config", "stream"])))]
// A command line of `jetsink run` can be repeated with these flags, which do not affect the sample.
#[command(mut_args(help::hide(&["durable", "since", "from_sequence", "dead_letter", "admin", "header"])))]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// Give these fields columns in the table and lines in the file, and fill the existing rows. A
    /// field is written as for --column. Without any, all sampled fields that have no column
    #[arg(long, value_name = "FIELD", num_args = 0.., value_parser = ColumnFlag::parse)]
    add: Option<Vec<ColumnFlag>>,
    /// With --add and its fields: do not ask
    #[arg(long, requires = "add")]
    yes: bool,
    /// How many messages to read
    #[arg(long, value_name = "N", default_value_t = DEFAULT_SAMPLE_SIZE, value_parser = clap::value_parser!(u64).range(1..))]
    messages: u64,
    #[command(flatten)]
    flags: PipelineFlags,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    if let Some(fields) = &arguments.add {
        return add_command::run(arguments, fields);
    }
    let placeholder = arguments.flags.with_placeholder_destination();
    let Some(mut draft) = placeholder.as_ref().unwrap_or(&arguments.flags).draft()? else {
        return for_file(arguments);
    };
    draft.may_lack_columns = true;
    let survey = draft.survey(&CommandConnection::new("setup")?)?;
    match survey {
        // A sample takes nothing from a work queue.
        Ok(_) | Err(SurveyError::WorkQueue(_)) => {}
        Err(error) => return Err(error.report()),
    }
    let settings = draft.for_run().load()?.settings;
    let (proposer, sink) = match placeholder {
        Some(_) => (ColumnProposer::without_destination(&settings), ANY_SINK),
        None => (ColumnProposer::open(&settings), settings.sink.name()),
    };
    let proposal = propose(proposer, &settings, arguments.messages)?;
    report_notes(&proposal);
    proposal.own_columns_note().inspect(|text| note(text));
    if proposal.table.is_some() && proposal.misfit.is_none() {
        let mut document = draft.for_run();
        document.add_proposal(sink, &proposal);
        warn_of_trial(
            &proposal,
            &settings,
            &document.load()?.settings,
            arguments.messages,
        )?;
    }
    Ok(output::to_stdout(&proposal.text(sink)))
}

fn for_file(arguments: &Arguments) -> Done {
    let path = &arguments.file.config;
    if arguments.file.is_directory() {
        return Err(directory::refuse(path));
    }
    let environment = arguments
        .file
        .environment(arguments.flags.assignments_without_consuming()?);
    let draft = Draft::load(path, &environment).map_err(|error| {
        report(&error);
        ExitCode::from(EXIT_CONFIG)
    })?;
    let settings = &draft.loaded.settings;
    let sink = settings.sink.name();
    let proposal = propose(ColumnProposer::open(settings), settings, arguments.messages)?;
    report_notes(&proposal);
    proposal.own_columns_note().inspect(|text| note(text));
    let text = proposal.text(sink);
    if let Some(proposed) = draft.with_appended(&text) {
        warn_of_trial(&proposal, settings, &proposed.settings, arguments.messages)?;
        // In any other file, the list could land in another section.
        let known = proposal
            .known_fields(sink)
            .filter(|_| is_standard_output(path));
        let longer = known.map(|known| format!("\n{known}\n{text}"));
        let longer = longer.filter(|longer| draft.with_appended(longer).is_some());
        return Ok(output::to_stdout(&longer.unwrap_or(text)));
    }
    let (columns, left_out) = proposal.text_without_settings(sink);
    if draft.with_appended(&columns).is_some() {
        for setting in left_out {
            let setting = setting.assignment();
            note(&format!(
                "add {setting} to [sink.{sink}] by hand, because the file does not end in that section"
            ));
        }
        return Ok(output::to_stdout(&columns));
    }
    let advice = if settings.sink_facts().has_ledger() {
        format!("{CANNOT_APPEND}; to store a field, {LEDGER_STEPS}")
    } else {
        format!("{CANNOT_APPEND}; use jetsink columns --add, or add the columns by hand")
    };
    if is_standard_output(path) {
        let text = format!("{text}\nThe file is unchanged: {advice}.");
        return Err(fail(EXIT_CONFIG, &text));
    }
    note(&advice);
    Ok(output::to_stdout(&text))
}

pub(super) fn report_notes(proposal: &Proposal) {
    proposal.notes.iter().for_each(|text| note(text));
    warn(proposal.erased.as_ref().map(ToString::to_string));
    if let Some(misfit) = &proposal.misfit {
        note(&format!("{misfit}; complete the columns by hand"));
    }
}

pub(super) fn note(text: &str) {
    output::to_stderr(&format!("note: {}\n", on_one_line(text)));
}

pub(super) fn warn(text: Option<String>) {
    if let Some(text) = text {
        output::to_stderr(&format!("warning: {}\n", on_one_line(&text)));
    }
}

/// Samples the stream. A failure has been reported.
pub(super) fn propose(
    proposer: Result<ColumnProposer, UnsuitableConfiguration>,
    settings: &Settings,
    messages: u64,
) -> Result<Proposal, ExitCode> {
    let proposer = proposer.map_err(refuse)?;
    let proposal = with_connection(settings, "columns", async |connection| {
        proposer.propose(connection, settings, messages).await
    })?;
    proposal.map_err(unavailable)
}

/// Tries a proposal for an existing table. `proposed` are the `settings` with that proposal.
pub(super) fn try_proposal(
    proposal: &Proposal,
    settings: &Settings,
    proposed: &Settings,
    messages: u64,
) -> Result<ProposalTrial, ExitCode> {
    if proposal.table.is_none() {
        return Ok(ProposalTrial::default());
    }
    let proposer = ColumnProposer::open(settings).map_err(refuse)?;
    let trial = with_connection(settings, "columns", async |connection| {
        proposer
            .try_proposal(proposal, connection, proposed, messages)
            .await
    })?;
    trial.map_err(unavailable)
}

/// This command only prints lines, which the user can correct. So it only warns of refused values.
fn warn_of_trial(
    proposal: &Proposal,
    settings: &Settings,
    proposed: &Settings,
    messages: u64,
) -> Result<(), ExitCode> {
    let trial = try_proposal(proposal, settings, proposed, messages)?;
    warn(trial.describe_refusals());
    refuse_overwrites(&trial)
}

/// Stops a proposal that would overwrite rows through a generated key.
pub(super) fn refuse_overwrites(trial: &ProposalTrial) -> Result<(), ExitCode> {
    match &trial.overwritten {
        Some(rows) => Err(fail(EXIT_CONFIG, &on_one_line(&rows.to_string()))),
        None => Ok(()),
    }
}

/// Whether the shell has redirected standard output to this file.
fn is_standard_output(path: &Path) -> bool {
    let is_same = || {
        let output = std::fs::File::from(std::io::stdout().as_fd().try_clone_to_owned()?);
        let output = output.metadata()?;
        let file = path.metadata()?;
        std::io::Result::Ok(output.dev() == file.dev() && output.ino() == file.ino())
    };
    is_same().unwrap_or(false)
}

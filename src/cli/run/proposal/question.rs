//! Shows a person the proposed columns, and asks whether to save the file or to edit it first.

use std::path::Path;
use std::process::ExitCode;

use jetsink_base::text::on_one_line;
use jetsink_config::{self as config, Environment, Loaded, Settings};
use jetsink_diagnostics::Level;
use jetsink_operations::setup::columns::{ColumnProposer, DEFAULT_SAMPLE_SIZE, Proposal};
use jetsink_operations::setup::flags::{Document, Draft};

use super::{editor, new_file};
use crate::columns::overview::{self, ColumnDetail};
use crate::flags::DocumentChecks as _;
use crate::run::dlq_init;
use crate::{columns, fail, output, refuse, report, unavailable, with_connection};

/// A valid configuration that is not saved yet.
pub(super) struct FileDraft {
    pub(super) toml: String,
    pub(super) loaded: Loaded,
}

impl FileDraft {
    pub(super) fn new(document: &Document) -> Result<Self, ExitCode> {
        Ok(Self {
            toml: document.toml(),
            loaded: document.load()?,
        })
    }
}

/// Returns the file to which the user has agreed. `settings` are those of the flags.
pub(super) fn ask_until_agreed(
    path: &Path,
    draft: &Draft,
    proposed: FileDraft,
    proposal: &Proposal,
    settings: &Settings,
) -> Result<FileDraft, ExitCode> {
    show(proposal, settings)?;
    let mut toml = proposed.toml.clone();
    let mut valid = Some(proposed);
    loop {
        let prompt = match valid {
            Some(_) => format!(
                "Save {}, and start? To edit it first, answer e. [y/e/N] ",
                path.display()
            ),
            None => "The file cannot run like this. To edit it again, answer e. [e/N] ".to_owned(),
        };
        let answer = output::ask(&prompt).map_err(|text| fail(1, &text))?;
        if output::is_yes(&answer) {
            match valid {
                Some(file) => return Ok(file),
                // The user's edits must not be lost through a habit.
                None => continue,
            }
        }
        if !matches!(answer.as_str(), "e" | "E" | "edit") {
            return Err(fail(1, output::NOTHING_DONE));
        }
        match editor::edit(&toml) {
            Ok(edited) => {
                toml = edited;
                valid = check_and_show(&toml, path, draft, proposal);
            }
            Err(error) => output::error(&error.to_string()),
        }
    }
}

/// Loads an edited file as its run will, and shows its columns. `None`: the file is not valid, which
/// has been reported.
fn check_and_show(
    toml: &str,
    path: &Path,
    draft: &Draft,
    original: &Proposal,
) -> Option<FileDraft> {
    let mut environment = Environment::of_process();
    environment.change(draft.variables_for_file());
    let loaded = config::parse(toml, path, &environment);
    let loaded = loaded.inspect_err(report).ok()?;
    let with_secrets = draft.check_with_secrets(toml, path, &environment);
    let settings = with_secrets.inspect_err(report).ok()?.settings;
    if try_and_show(&settings, original).is_err() {
        output::to_stderr("The file is valid, but jetsink could not try its columns.\n");
    }
    Some(FileDraft {
        toml: toml.to_owned(),
        loaded,
    })
}

/// Tries the columns of an edited file on the sample. A failure has been reported.
fn try_and_show(settings: &Settings, original: &Proposal) -> Result<(), ExitCode> {
    let outline = settings.sink.table_outline().unwrap_or_default();
    let table = if outline.has_statements {
        original.table.clone()
    } else {
        new_file::read_table(settings)?
    };
    let edited = original.as_edited(&outline, table);
    let proposer = ColumnProposer::open(settings).map_err(refuse)?;
    let trial = with_connection(settings, "columns", async |connection| {
        proposer
            .try_proposal(&edited, connection, settings, DEFAULT_SAMPLE_SIZE)
            .await
    })?;
    let trial = trial.map_err(unavailable)?;
    show(&edited, settings)?;
    let findings = trial
        .findings
        .iter()
        .filter(|finding| finding.level != Level::Info);
    let warnings = findings
        .map(|finding| finding.text())
        .chain(settings.warnings.clone());
    warnings
        .chain(trial.describe_refusals())
        .for_each(|text| columns::warn(Some(text)));
    Ok(())
}

fn show(proposal: &Proposal, settings: &Settings) -> Result<(), ExitCode> {
    let outline = settings.sink.table_outline().unwrap_or_default();
    let columns = proposal.all_columns(&outline);
    let mut lines = overview::lines(
        &columns,
        proposal.table.as_ref(),
        ColumnDetail::Example,
        settings,
    )?;
    let comments = proposal
        .columns
        .lines()
        .iter()
        .filter(|line| line.column().is_none());
    lines.extend(comments.map(|comment| format!("  {}\n", on_one_line(&comment.to_string()))));
    let key = match [proposal.key.as_slice(), &outline.key].concat().as_slice() {
        [] => "none, so each message adds its own rows".to_owned(),
        names => on_one_line(&names.join(", ")),
    };
    let state = match (&proposal.table, outline.names_sql_table) {
        (Some(_), _) => ", which exists",
        (None, true) => ", which jetsink will create",
        (None, false) => "",
    };
    output::to_stderr(&format!(
        "Columns to write {}{state}:\n{lines}",
        settings.sink_facts().destination
    ));
    // Statements have their key in their SQL.
    if !outline.has_statements {
        output::to_stderr(&format!("Key: {key}\n"));
    }
    name_new_stream(settings)
}

/// Names the dead-letter stream, if the run will create it.
pub(super) fn name_new_stream(settings: &Settings) -> Result<(), ExitCode> {
    if let Some(stream) = dlq_init::missing_stream(settings)? {
        output::to_stderr(&format!("New stream, for rejected messages: {stream}\n"));
    }
    Ok(())
}

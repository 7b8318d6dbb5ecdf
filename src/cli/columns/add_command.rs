//! `jetsink columns --add`: gives fields their columns in the table and their lines in the file, and
//! then fills the existing rows (docs/guides/tables.md#a-new-field).
//!
//! The table changes before the file, so that the file can run at every moment.

use std::path::Path;
use std::process::ExitCode;

use jetsink_base::input::Input;
use jetsink_base::text::shell_word;
use jetsink_config::{self as config, Environment, Settings};
use jetsink_operations::arguments::ColumnFlag;
use jetsink_operations::setup::columns::{AdditionPlan, ConfigEdit};

use super::{Arguments, by_hand, extend_table, note};
use crate::flags::{CommandLine, EXIT_USAGE};
use crate::{CommandConnection, Done, EXIT_CONFIG, fail, output, refuse, report};

const NEEDS_FILE: &str =
    "--add changes a configuration; save the flags with jetsink init, and name that file with -c";
const NOTHING_TO_ADD: &str = "No sampled message has a field without a column.\n\
    - To look at older messages too, raise --messages.\n\
    - To add a field that the stream no longer has, name it with a type, as in --add coupon:text=payload.coupon. The \
    status of a running daemon lists the fields that it has seen, and a column with the payload has their values.\n\
    - To complete an interrupted fill, name its fields.\n";

pub(super) fn run(arguments: &Arguments, fields: &[ColumnFlag]) -> Done {
    if arguments.flags.stream().is_some() || arguments.flags.draft()?.is_some() {
        return Err(fail(EXIT_USAGE, NEEDS_FILE));
    }
    let path = &arguments.file.config;
    let assignments = arguments.flags.assignments_without_consuming()?;
    let settings = arguments.file.load_with(assignments.clone())?.settings;
    settings.require_sink("--add").map_err(refuse)?;
    let server = CommandConnection::new("columns")?;
    let plan = extend_table::plan(&server, &settings, fields, arguments.messages)?;
    if let Some(steps) = by_hand::steps(&settings, &extend_table::outline(&settings), &plan) {
        return Err(fail(EXIT_CONFIG, &steps));
    }
    if plan.columns.is_empty() {
        plan.notes.iter().for_each(|text| note(text));
        output::to_stderr(NOTHING_TO_ADD);
        return Ok(ExitCode::SUCCESS);
    }
    // Once the file has the lines, they have the types, which the user may change there.
    let command = command_for(path, &extend_table::field_words(&plan, &[]));
    let agreement = command_for(path, &extend_table::field_words(&plan, fields));
    if plan.new_lines.is_empty() {
        extend_table::refuse_changes(&server, &settings)?;
        confirm(arguments, fields, &plan, &settings, &agreement)?;
        extend_table::alter_table(&plan, &settings)?;
        if extend_table::durable_in_use(&server, &settings)?.is_some() {
            note(
                "if the running daemon is older than these lines, restart it, and repeat the command",
            );
        }
        return fill(&server, &plan, &settings, &command);
    }

    let environment = arguments.file.environment(assignments);
    let (edit, mut extended) = prepare_edit(path, &environment, &settings, &plan, &command)?;
    extended.location = settings.location.clone();
    extend_table::require_no_daemon(&server, &settings)?;
    extend_table::refuse_changes(&server, &extended)?;
    confirm(arguments, fields, &plan, &settings, &agreement)?;
    // The answer can take long, and a supervisor can have started the daemon again.
    if !arguments.yes {
        extend_table::require_no_daemon(&server, &settings)?;
    }
    extend_table::alter_table(&plan, &extended)?;
    let file = path.display();
    edit.save().map_err(|error| {
        output::to_stdout(&new_lines(&plan));
        let sink = settings.sink.name();
        let text = format!(
            "{file} was not changed, because {error}. Repeat the command, or add these lines to sink.{sink}.columns \
             yourself, and run:\n  {command}"
        );
        fail(1, &text)
    })?;
    extend_table::record_columns(&server, &extended)?;
    output::to_stderr(&format!(
        "Added the lines to {file}. The daemon can start again now.\n"
    ));
    if fields.is_empty() && will_fill(&plan, &extended) {
        output::to_stderr(&format!(
            "If the fill is interrupted, complete it with:\n  {command}\n"
        ));
    }
    fill(&server, &plan, &extended, &command)
}

/// Returns the command that adds these fields without a question, with the user's other flags.
fn command_for(path: &Path, fields: &str) -> String {
    let mut others = CommandLine::of_process();
    for flag in ["config", "add", "yes"] {
        others.remove(flag);
    }
    let file = shell_word(&path.to_string_lossy());
    format!("jetsink columns -c {file} --add {fields} --yes") + &others.flags_as_suffix()
}

fn new_lines(plan: &AdditionPlan) -> String {
    let lines = plan.new_lines.iter();
    lines.map(|line| format!("{line}\n")).collect()
}

/// Returns the edit and the settings that it leads to. If jetsink cannot edit the file, it prints
/// the lines instead.
fn prepare_edit(
    path: &Path,
    environment: &Environment,
    settings: &Settings,
    plan: &AdditionPlan,
    command: &str,
) -> Result<(ConfigEdit, Settings), ExitCode> {
    let sink = settings.sink.name();
    let print_lines = |cause: &str| {
        output::to_stdout(&new_lines(plan));
        let text = format!(
            "jetsink has changed nothing: it cannot edit {}, because {cause}. Stop the daemon, add these lines to \
             sink.{sink}.columns, and run:\n  {command}",
            path.display()
        );
        fail(EXIT_CONFIG, &text)
    };
    let edit = ConfigEdit::prepare(Input::argument(path), sink, &plan.new_lines)
        .map_err(|error| print_lines(&error.to_string()))?;
    let extended = config::parse(&edit.text(), path, environment).map_err(|error| {
        report(&error);
        fail(
            EXIT_CONFIG,
            "That is the file with the new columns, so jetsink has changed nothing.",
        )
    })?;
    let columns = |settings: &Settings| extend_table::outline(settings).values.len();
    if columns(&extended.settings) != columns(settings) + plan.new_lines.len() {
        return Err(print_lines("a variable or a flag overrides its columns"));
    }
    Ok((edit, extended.settings))
}

/// Shows the plan, and asks. `command` does the same without a question.
fn confirm(
    arguments: &Arguments,
    fields: &[ColumnFlag],
    plan: &AdditionPlan,
    settings: &Settings,
    command: &str,
) -> Result<(), ExitCode> {
    let will_ask = !arguments.yes && output::can_ask();
    extend_table::show(plan, settings, will_ask)?;
    if arguments.yes && fields.is_empty() {
        let text = format!(
            "--yes needs the fields, because some may have been left out on purpose. For all of these, run:\n  {command}"
        );
        return Err(fail(EXIT_USAGE, &text));
    }
    if !arguments.yes && !will_ask {
        return Err(fail(
            1,
            &format!("Without a terminal, nobody can be asked. To agree, run:\n  {command}"),
        ));
    }
    let question = if will_fill(plan, settings) {
        "Add these columns where they are missing, and replace their NULLs by the values of the messages"
    } else {
        "Add these columns where they are missing"
    };
    output::confirm(question, arguments.yes).map_err(|text| fail(1, &text))
}

fn will_fill(plan: &AdditionPlan, settings: &Settings) -> bool {
    plan.table.is_some() && extend_table::outline(settings).supports_fill
}

fn fill(
    server: &CommandConnection,
    plan: &AdditionPlan,
    extended: &Settings,
    command: &str,
) -> Done {
    if extend_table::fill_rows(server, plan, extended)? {
        return Ok(ExitCode::SUCCESS);
    }
    let text = format!(
        "some values do not fit their column, so their rows have NULL there. After you have changed the column, fill \
         them with:\n  {command}"
    );
    Err(fail(1, &text))
}

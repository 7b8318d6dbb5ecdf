//! `jetsink dlq import`.

use std::path::PathBuf;

use clap::Args;
use jetsink_base::input::Input;
use jetsink_base::text::counted;
use jetsink_operations::arguments::parse_publish_subject;
use jetsink_operations::dead_letters::import::{
    ImportReport, ImportRequest, MAX_LINE_BYTES, unreadable,
};

use super::target::Target;
use super::{Failure, Terminal, close};
use crate::output;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// A file that `dlq export` wrote; by default, or with `-`, standard input
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Publish to this subject instead of the subject that each dead letter had before the export
    #[arg(long, value_name = "SUBJECT", value_parser = parse_publish_subject)]
    to: Option<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let input = arguments
        .file
        .as_deref()
        .map_or(Input::Stdin, Input::argument);
    if input == Input::Stdin && !arguments.yes {
        return Err(Failure::refused(
            "lines from standard input need --yes, because jetsink cannot ask for confirmation",
        ));
    }
    let terminal = Terminal::shared();
    let mut session = arguments.target.open(&terminal).await?;
    let source = input.to_string();
    let lines = input
        .lines(MAX_LINE_BYTES)
        .map_err(|error| unreadable(&source, &error))?;
    let question = format!(
        "publish the dead letters of {input} to stream {}",
        session.pages.stream()
    );
    output::confirm(&question, arguments.yes).map_err(Failure::refused)?;
    let request = ImportRequest {
        lines,
        source,
        to: arguments.to.clone(),
    };
    let ImportReport { outcome, ended } = request.run(&mut session).await?;
    terminal.print(&format!(
        "imported {} ({} of them were there already), refused {}\n",
        counted(outcome.imported, "message"),
        outcome.already_there,
        outcome.refused
    ))?;
    terminal.flush()?;
    outcome.durables.report(&session);
    close(session).await;
    ended?;
    Failure::unless_none_left(outcome.refused)
}

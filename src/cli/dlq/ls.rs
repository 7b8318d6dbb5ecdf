//! `jetsink dlq ls`.

use std::io::IsTerminal as _;

use clap::Args;
use jetsink_operations::dead_letters::durables::CountsByDurable;
use jetsink_operations::dead_letters::reader::newest_first;

use super::print::Layout;
use super::selection::SelectionFlags;
use super::source_stream::refuse_source_stream;
use super::target::Target;
use super::{Failure, Terminal, close};
use crate::decrypt::Keys;
use crate::output::Format;

/// Dead letters that are listed on a terminal without `--limit`. The newest come first, and more lines would push them out of
/// sight.
const TERMINAL_LIMIT: u64 = 100;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// List only this many of the newest dead letters; by default all, or 100 on a terminal
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    selection: SelectionFlags,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    arguments
        .target
        .for_each_stream(|target| run_on(arguments, target))
        .await
}

async fn run_on(arguments: &Arguments, target: Target) -> Result<(), Failure> {
    let terminal = Terminal::shared();
    let mut session = target.open_with_keys(&terminal, &arguments.keys).await?;
    let selection = arguments.selection.selection();
    let layout = Layout::new(arguments.format);
    terminal.print(&layout.head())?;
    let is_cut =
        layout != Layout::Json && arguments.limit.is_none() && std::io::stdout().is_terminal();
    let limit = if is_cut {
        TERMINAL_LIMIT
    } else {
        arguments.limit.unwrap_or(u64::MAX)
    };
    let mut durables = CountsByDurable::default();
    let tally = newest_first(&mut session, &selection, limit, |letter| {
        durables.add(&letter.summary);
        terminal.print(&layout.line(&letter))
    })
    .await?;
    terminal.flush()?;
    if layout != Layout::Json {
        durables.report(&session);
    }
    let listed = durables.letters();
    if is_cut && listed == limit {
        session
            .reporter
            .say("these are the newest dead letters; --limit N shows more");
    }
    refuse_source_stream(&session, &tally)?;
    if listed == 0 && limit > 0 && layout != Layout::Json {
        session.reporter.say("no dead letter matches");
    }
    session.say_all(&tally.remarks(session.pages.stream()));
    close(session).await;
    Ok(())
}

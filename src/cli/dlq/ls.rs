//! `jetsink dlq ls`.

use std::io::IsTerminal as _;

use clap::Args;

use super::Failure;
use super::durables::Durables;
use super::letters::newest_first;
use super::print::Layout;
use super::selection::Selection;
use super::session::Target;
use crate::cli::output::Format;

/// Dead letters that are listed on a terminal without `--limit`. The newest come first, and more lines would push them out of
/// sight.
const ON_A_TERMINAL: u64 = 100;

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    /// How to write it
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// List only this number, the newest; without it all, and 100 on a terminal
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut session = arguments.target.open().await?;
    let layout = Layout::new(arguments.format);
    session.reporter.answer(layout.head())?;
    let is_cut =
        layout != Layout::Json && arguments.limit.is_none() && std::io::stdout().is_terminal();
    let limit = if is_cut {
        ON_A_TERMINAL
    } else {
        arguments.limit.unwrap_or(u64::MAX)
    };
    let mut durables = Durables::default();
    let tally = newest_first(
        &mut session,
        &arguments.selection,
        limit,
        |reporter, letter| {
            durables.add(&letter.summary);
            reporter.answer(&layout.line(&letter))
        },
    )
    .await?;
    session.reporter.flush()?;
    // The table has no column for the durable.
    if layout != Layout::Json {
        durables.report(&mut session);
    }
    let listed = durables.letters();
    if is_cut && listed == limit {
        session
            .reporter
            .say("these are the newest ones; --limit N shows more of them\n");
    }
    if listed == 0 && limit > 0 && layout != Layout::Json {
        session.reporter.say("no dead letter matches\n");
    }
    session.reporter.say(&tally.remarks(session.pages.stream()));
    session.close().await
}

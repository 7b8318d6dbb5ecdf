//! `jetsink dlq tail`: shows the last dead letters, then each new one. It needs no consumer.

use std::io;

use clap::Args;
use futures_util::future::try_join_all;
use jetsink_base::text::on_one_line;
use jetsink_operations::dead_letters::follow::follow;
use jetsink_operations::dead_letters::letter::Letter;
use jetsink_operations::dead_letters::reader::{newest_first, skipped_newer};

use super::print::Layout;
use super::selection::SelectionFlags;
use super::target::Target;
use super::{Failure, Terminal, close};
use crate::decrypt::Keys;
use crate::output::Format;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// How many existing dead letters to show; 0 for new ones only
    #[arg(short = 'n', long, value_name = "N", default_value_t = 10)]
    last: u64,
    /// Show only new dead letters, as -n 0 does
    #[arg(long, conflicts_with = "last")]
    new: bool,
    /// Exit after showing the existing dead letters
    #[arg(long, conflicts_with = "new")]
    no_follow: bool,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    selection: SelectionFlags,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let targets = arguments.target.per_stream().await?;
    let runs = targets.into_iter().map(|target| run_on(arguments, target));
    try_join_all(runs).await.map(drop)
}

async fn run_on(arguments: &Arguments, target: Target) -> Result<(), Failure> {
    let terminal = Terminal::shared();
    let mut session = target.open_with_keys(&terminal, &arguments.keys).await?;
    let selection = arguments.selection.selection();
    let layout = Layout::new(arguments.format);
    terminal.print(&layout.head())?;
    let mut last = Vec::new();
    let existing = if arguments.new { 0 } else { arguments.last };
    let tally = newest_first(&mut session, &selection, existing, |letter| {
        last.push(letter);
        Ok(())
    })
    .await?;
    for letter in last.iter().rev() {
        show(&terminal, layout, letter)?;
    }
    terminal.flush()?;
    if tally.newer > 0 {
        session.reporter.say(&skipped_newer(tally.newer));
    }
    session.say_all(&tally.search_remarks());
    if !arguments.no_follow {
        let on_letter = |letter: &Letter| {
            show(&terminal, layout, letter)?;
            terminal.flush()
        };
        follow(&selection, &mut session, on_letter).await?;
    }
    close(session).await;
    Ok(())
}

fn show(terminal: &Terminal, layout: Layout, letter: &Letter) -> io::Result<()> {
    terminal.print(&layout.line(letter))?;
    if layout == Layout::Json {
        return Ok(());
    }
    let durable = letter.summary.consumer.as_deref().unwrap_or("-");
    let error = letter
        .summary
        .error
        .as_ref()
        .map(|error| format!(": {error}"))
        .unwrap_or_default();
    terminal.print(&format!(
        "          {}\n",
        on_one_line(&format!("durable {durable}{error}"))
    ))
}

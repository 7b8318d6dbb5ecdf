//! `jetsink dlq export`.

use std::path::PathBuf;

use clap::Args;
use jetsink_base::text::counted;
use jetsink_operations::dead_letters::export::{export, export_to_file};

use super::selection::ChosenFlags;
use super::target::Target;
use super::{Failure, Terminal, close};
use crate::decrypt::Keys;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Write to this new file instead of standard output; the file is synced at the end
    #[arg(short = 'o', long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    chosen: ChosenFlags,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let terminal = Terminal::shared();
    let mut session = arguments
        .target
        .open_with_keys(&terminal, &arguments.keys)
        .await?;
    let chosen = arguments.chosen.chosen()?;
    let report = match &arguments.output {
        Some(path) => export_to_file(&mut session, &chosen, path).await?,
        None => export(&mut session, &chosen, |line| terminal.print(line)).await?,
    };
    terminal.flush()?;
    let stream = session.pages.stream();
    let count = counted(report.exported.letters(), "dead letter");
    session
        .reporter
        .say(&format!("exported {count} of {stream}"));
    report.exported.report(&session);
    session.say_all(&report.tally.remarks(stream));
    close(session).await;
    Failure::unless_none_left(report.tally.newer)
}

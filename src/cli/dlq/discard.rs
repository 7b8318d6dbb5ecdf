//! `jetsink dlq discard`: deletes dead letters for good. Each gets an audit line with the reason.

use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use jetsink_operations::dead_letters::discard::{DiscardCounts, DiscardReport, DiscardRequest};
use jetsink_operations::dead_letters::durables::CountsByDurable;
use tokio::signal::ctrl_c;

use super::selection::{Change, ask};
use super::target::Target;
use super::{Failure, Terminal, close};
use crate::decrypt::Keys;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The reason for discarding the dead letters; recorded in each audit line
    #[arg(long = "because", value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    because: String,
    /// Append the audit lines to this file, which is synced before each deletion; by default they go to standard error
    #[arg(long, value_name = "FILE")]
    audit_file: Option<PathBuf>,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.change.needs_one_stream() {
        return Box::pin(run_on(arguments, arguments.target.clone())).await;
    }
    arguments
        .target
        .for_each_stream(|target| run_on(arguments, target))
        .await
}

async fn run_on(arguments: &Arguments, target: Target) -> Result<(), Failure> {
    if !arguments.change.chosen.is_explicit() {
        return Err(Failure::refused(
            "which dead letters? Name their sequences, pass a filter such as --reason, or use --all",
        ));
    }
    let terminal = Terminal::shared();
    let mut session = target.open_with_keys(&terminal, &arguments.keys).await?;
    let request = DiscardRequest {
        chosen: arguments.change.chosen.chosen()?,
        limit: arguments.change.limit(),
        because: arguments.because.clone(),
        audit_file: arguments.audit_file.clone(),
    };
    let plan = request.plan(&session)?;
    if !arguments.change.yes {
        let mut durables = CountsByDurable::default();
        plan.inspect(&mut session, |letter| durables.add(&letter.summary))
            .await?;
        ask(&session, "discard", "for good", &durables)?;
    }
    let DiscardReport { outcome, ended } = plan.run(&mut session, ctrl_c()).await;
    terminal.print(&summary(&outcome))?;
    terminal.flush()?;
    // Audit lines on standard error name the durables already.
    if arguments.audit_file.is_some() {
        outcome.discarded.report(&session);
    }
    ended?;
    close(session).await;
    Failure::unless_none_left(outcome.kept + outcome.newer)
}

fn summary(outcome: &DiscardCounts) -> String {
    let gone = if outcome.gone_already > 0 {
        format!(", gone already {}", outcome.gone_already)
    } else {
        String::new()
    };
    format!(
        "discarded {}, kept {}{gone}\n",
        outcome.discarded.letters(),
        outcome.kept
    )
}

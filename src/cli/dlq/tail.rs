//! `jetsink dlq tail`: shows the last dead letters, then each new one. It needs no consumer.

use std::io;
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Failure;
use super::letters::{Letter, Letters, newest_first, skipped_newer};
use super::print::{Layout, visible};
use super::reporter::Reporter;
use super::selection::Selection;
use super::session::{Session, Target};
use crate::cli::output::Format;
use crate::jetstream::api::nanoseconds;
use crate::nats::NatsError;

const EVERY: Duration = Duration::from_millis(250);
/// How long the server may be away.
const WITHOUT_SERVER: Duration = Duration::from_secs(30);
/// How long the stream may be away: somebody may create it again.
const WITHOUT_STREAM: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(in crate::cli) struct Arguments {
    /// How many existing ones to show; 0 for new ones only
    #[arg(short = 'n', long, value_name = "N", default_value_t = 10)]
    last: u64,
    /// Show only new ones, as -n 0 does
    #[arg(long, conflicts_with = "last")]
    new: bool,
    /// End after the existing ones
    #[arg(long, conflicts_with = "new")]
    no_follow: bool,
    /// How to write it
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut session = arguments.target.open().await?;
    let layout = Layout::new(arguments.format);
    session.reporter.answer(layout.head())?;
    let mut last = Vec::new();
    let existing = if arguments.new { 0 } else { arguments.last };
    let tally = newest_first(&mut session, &arguments.selection, existing, |_, letter| {
        last.push(letter);
        Ok(())
    })
    .await?;
    for letter in last.iter().rev() {
        show(&mut session.reporter, layout, letter)?;
    }
    session.reporter.flush()?;
    if tally.newer > 0 {
        session.reporter.say(&skipped_newer(tally.newer));
    }
    if !arguments.no_follow {
        follow(&arguments.selection, &mut session, layout).await?;
    }
    session.close().await
}

/// Shows each new dead letter until the command is ended or the stream is gone.
async fn follow(
    selection: &Selection,
    session: &mut Session,
    layout: Layout,
) -> Result<(), Failure> {
    let mut letters = Letters::following(selection, session.state.last);
    let mut tick = interval(EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut read = Instant::now();
    loop {
        tick.tick().await;
        match show_new(selection, session, layout, &mut letters).await {
            Ok(()) => read = Instant::now(),
            Err(Failure::Nats(error)) if read.elapsed() < patience(&error) => {}
            Err(failure) => return Err(failure),
        }
    }
}

/// How long `tail` goes on without a successful read.
const fn patience(error: &NatsError) -> Duration {
    if matches!(error, NatsError::Missing(_)) {
        WITHOUT_STREAM
    } else {
        WITHOUT_SERVER
    }
}

async fn show_new<'a>(
    selection: &'a Selection,
    session: &mut Session,
    layout: Layout,
    letters: &mut Letters<'a>,
) -> Result<(), Failure> {
    let state = session.pages.state().await?;
    if state.created != session.state.created && is_new(session).await? {
        // The stream was created again, and begins at sequence 1.
        *letters = Letters::following(selection, 0);
    } else if state.last < letters.last {
        // The stream was restored to an earlier state.
        *letters = Letters::following(selection, state.last);
    }
    letters.go_on(state.last);
    session.state = state;
    let newer_before = letters.tally().newer;
    while let Some((letter, _)) = letters.next(session).await? {
        show(&mut session.reporter, layout, &letter)?;
        session.reporter.flush()?;
    }
    let newer = letters.tally().newer - newer_before;
    if newer > 0 {
        session.reporter.say(&skipped_newer(newer));
    }
    Ok(())
}

/// Whether the stream is another one than at the last read. Some servers change its `created` when they restart.
async fn is_new(session: &Session) -> Result<bool, NatsError> {
    let stream = session.connection.stream(session.pages.stream()).await?;
    Ok(!stream.is_same_as(nanoseconds(&session.state.created)))
}

fn show(reporter: &mut Reporter, layout: Layout, letter: &Letter) -> io::Result<()> {
    reporter.answer(&layout.line(letter))?;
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
    reporter.answer(&format!(
        "          {}\n",
        visible(&format!("durable {durable}{error}"))
    ))
}

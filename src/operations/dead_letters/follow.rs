//! `jetsink dlq tail`: polls a dead-letter stream for new letters.

use std::io;
use std::time::Duration;

use jetsink_jetstream::api::nanoseconds;
use jetsink_nats::NatsError;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::DlqError;
use super::letter::Letter;
use super::reader::{LetterReader, skipped_newer};
use super::selection::LetterSelection;
use super::session::DlqSession;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Reads may fail for this long before the command gives up.
const MAX_SERVER_OUTAGE: Duration = Duration::from_secs(30);
/// The stream may be missing for this long, in case somebody is recreating it.
const MAX_STREAM_ABSENCE: Duration = Duration::from_secs(5);

/// Calls `on_letter` for each new dead letter, until that fails or the stream is gone.
pub async fn follow(
    selection: &LetterSelection,
    session: &mut DlqSession,
    mut on_letter: impl FnMut(&Letter) -> io::Result<()>,
) -> Result<(), DlqError> {
    let mut letters = LetterReader::following(selection, session.state.last);
    let mut tick = interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_read = Instant::now();
    loop {
        tick.tick().await;
        match read_new(selection, session, &mut on_letter, &mut letters).await {
            Ok(()) => last_read = Instant::now(),
            Err(DlqError::Nats(error)) if last_read.elapsed() < max_outage(&error) => {}
            Err(failure) => return Err(failure),
        }
    }
}

/// Returns how long this error is tolerated after the last successful read.
const fn max_outage(error: &NatsError) -> Duration {
    if matches!(error, NatsError::Missing(_)) {
        MAX_STREAM_ABSENCE
    } else {
        MAX_SERVER_OUTAGE
    }
}

/// Calls `on_letter` for each selected letter that was stored since the last poll.
async fn read_new(
    selection: &LetterSelection,
    session: &mut DlqSession,
    on_letter: &mut impl FnMut(&Letter) -> io::Result<()>,
    letters: &mut LetterReader,
) -> Result<(), DlqError> {
    let state = session.pages.state().await?;
    if state.created != session.state.created && is_recreated(session).await? {
        // The stream was created again, and begins at sequence 1.
        *letters = LetterReader::following(selection, 0);
    } else if state.last < letters.last {
        // The stream was restored to an earlier state.
        *letters = LetterReader::following(selection, state.last);
    }
    letters.extend_to(state.last);
    session.state = state;
    let newer_before = letters.tally().newer;
    while let Some((letter, _)) = letters.next(session).await? {
        on_letter(&letter)?;
    }
    let newer = letters.tally().newer - newer_before;
    if newer > 0 {
        session.reporter.say(&skipped_newer(newer));
    }
    Ok(())
}

/// Whether the stream was deleted and created again since the last poll. A new creation time alone
/// does not prove that, because some servers change it when they restart.
async fn is_recreated(session: &DlqSession) -> Result<bool, NatsError> {
    let stream = session.connection.stream(session.pages.stream()).await?;
    Ok(!stream.is_same_as(nanoseconds(&session.state.created)))
}

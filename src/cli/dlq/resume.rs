//! Builds the commands that continue a redrive which failures have ended.

use crate::cli::flags::CommandLine;
use crate::operations::dead_letters::redrive::{FailedLetters, ResumePoint};
use crate::operations::dead_letters::selection::LetterSelection;
use crate::operations::dead_letters::session::DlqSession;

const AFTER_OUTAGE: &str = "when the destination takes messages again";

/// Returns the advice for a redrive of named letters, of which an outage has left these. The same
/// command would fail at the first letter that is gone.
pub(super) fn advice_for_named(remaining: &[u64]) -> String {
    let mut command = CommandLine::of_process();
    command.set_positional(remaining);
    command.advice(AFTER_OUTAGE)
}

/// Returns the advice for a redrive of this `selection`, with a command on a line of its own.
pub(super) fn advice(
    session: &DlqSession,
    selection: &LetterSelection,
    failures: &FailedLetters,
) -> Vec<String> {
    let mut command = CommandLine::of_process();
    command.fix_times(selection.since, selection.until);
    let mut advice = Vec::new();
    if failures.has_met_outage {
        advice.push(command.advice(AFTER_OUTAGE));
    }
    let (flag, first, selected) = match failures.resume {
        Some(ResumePoint::Letter(first)) => ("sequence", first, &selection.sequence),
        Some(ResumePoint::Original(first)) => {
            ("original-sequence", first, &selection.original_sequence)
        }
        None => return advice,
    };
    // The sequences are those of one dead-letter stream, and a directory can have several. Without
    // -c, this flag would make the command ignore ./jetsink.toml.
    if session.pipelines.single().is_none() {
        command.set("stream", session.pages.stream());
    }
    if command.begin_range(flag, first, selected.as_ref()) {
        advice.push(command.advice("to continue behind the failing dead letters, which stay"));
    }
    advice
}

//! Builds the commands that continue a redrive which has left letters.

use jetsink_operations::dead_letters::selection::LetterSelection;
use jetsink_operations::dead_letters::session::DlqSession;
use jetsink_operations::redrive::{DirectRedrive, FailedLetters, ResumePoint};

use crate::flags::CommandLine;

const AFTER_OUTAGE: &str = "when the destination takes messages again";
/// The flags that `--through-pipeline` does not take.
const PUBLISH_FLAGS: [&str; 7] = [
    "to",
    "to-stream",
    "allow-repeats",
    "keep-message-id",
    "without-headers",
    "max-redrives",
    "wait",
];

/// Returns the advice for letters whose copies would do harm. `named` has the letters that are left
/// of those that the operator has named.
pub(super) fn advice_for_direct(named: Option<&[u64]>, direct: DirectRedrive) -> String {
    let mut command = CommandLine::of_process();
    if let Some(named) = named {
        command.set_positional(named);
    }
    for flag in PUBLISH_FLAGS {
        command.remove(flag);
    }
    command.add("through-pipeline", None);
    command.advice(match direct {
        DirectRedrive::BesideDaemon => "to write the kept messages only into their own sinks",
        DirectRedrive::AfterStop => {
            "to write the kept messages only into their own sinks after you have stopped their pipelines"
        }
    })
}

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

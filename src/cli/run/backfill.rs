//! `jetsink run --until-…`: the flags, the summary and the exit code of a backfill.

use std::process::ExitCode;

use clap::{ArgAction, Args};
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::text::{counted, on_one_line};
use jetsink_config::Loaded;
use jetsink_daemon::{ConfigSource, Preparation, run_pipeline};
use jetsink_operations::arguments::parse_time;
use jetsink_pipeline::{Backfill, Outcome, Report, StreamEnds, Until};

use super::display::RunDisplay;
use crate::flags::EXIT_USAGE;
use crate::{fail, heading, output};

#[derive(Debug, Args)]
#[group(multiple = false)]
pub(super) struct EndFlags {
    /// Stop when the messages that the stream has now are settled
    #[arg(long, help_heading = heading::BACKFILL)]
    until_end: bool,
    /// Stop when the messages up to and including this stream sequence are settled
    #[arg(long, value_name = "SEQUENCE", value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(help_heading = heading::BACKFILL)]
    until_sequence: Option<u64>,
    /// Stop when the messages from before this time are settled, such as 2026-12-01,
    /// "2026-12-01 14:00" (UTC), today or 1h
    #[arg(long = "until", value_name = "TIME", value_parser = parse_time)]
    #[arg(help_heading = heading::BACKFILL)]
    until_time: Option<Timestamp>,
}

impl EndFlags {
    /// `None` if the run is not a backfill.
    pub(super) fn until(&self) -> Result<Option<Until>, ExitCode> {
        if self.until_time.is_some_and(|time| time > SystemClock.now()) {
            let text = "--until is in the future, and a backfill covers only what the stream \
                        has now; name an earlier time, or use --until-end";
            return Err(fail(EXIT_USAGE, text));
        }
        Ok(self
            .until_end
            .then_some(Until::End)
            .or_else(|| self.until_sequence.map(Until::Sequence))
            .or_else(|| self.until_time.map(Until::Time)))
    }
}

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct LossFlag {
    /// Exit with 1 if the stream has certainly removed messages before jetsink read them;
    /// --fail-on-loss=false exits with 0 then
    #[arg(long, requires = "EndFlags", help_heading = heading::BACKFILL, value_name = "BOOL")]
    #[arg(action = ArgAction::Set, default_value_t = true, hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) fail_on_loss: bool,
}

impl LossFlag {
    pub(super) const fn fails(self, report: &Report) -> bool {
        self.fail_on_loss && report.lost > 0
    }
}

/// Runs the daemon as a backfill.
pub(super) fn run(
    source: &ConfigSource,
    loaded: Loaded,
    preparation: Preparation,
    until: Until,
    on_loss: LossFlag,
    display: &RunDisplay,
) -> ExitCode {
    let backfill = Backfill::new(until, StreamEnds::default(), display.is_attended());
    let durable = loaded.settings.consumer.durable.clone();
    let has_file = source.file.is_some();
    let code = display.follow(&[&backfill], |view| {
        run_pipeline(source, loaded, preparation, Some(backfill.clone()), view)
    });
    let report = match backfill.report() {
        Some(report) => report,
        None if code == ExitCode::SUCCESS => Report::default(),
        // It could not start, and the last line of the log says why.
        None => return code,
    };
    let state = state(report.outcome == Outcome::Complete, report.lost);
    let mut lines = vec![format!(
        "Backfill {state}: {}, in {}.",
        report.totals,
        display.elapsed()
    )];
    lines.extend(backfill.describe_load());
    lines.extend(describe_losses(&report));
    lines.extend(report.totals.remark());
    match (why_incomplete(&backfill, has_file), report.last) {
        (Some(sentences), _) => lines.extend(sentences),
        (None, Some(last)) if display.shows_log() => lines.push(format!(
            "Durable {durable} has settled its messages up to stream sequence {last}."
        )),
        (None, Some(_)) => {}
        (None, None) => {
            lines.push(format!(
                "Durable {durable} had no message left in the range."
            ));
            lines.push("To store its messages again, add --load-again.".to_owned());
        }
    }
    if report.given_back > 0 {
        let later = counted(report.given_back, "later message");
        lines.push(format!("Gave back {later} unwritten, for the next run."));
    }
    output::to_stderr(&(lines.join("\n") + "\n"));
    display.print_warnings(None, &backfill);
    display.point_to_dead_letters();
    if code == ExitCode::SUCCESS && (!has_succeeded(&report) || on_loss.fails(&report)) {
        return ExitCode::FAILURE;
    }
    code
}

/// Whether the exit code can be 0.
pub(super) fn has_succeeded(report: &Report) -> bool {
    report.outcome == Outcome::Complete && !report.has_given_up
}

pub(super) const fn state(is_complete: bool, lost: u64) -> &'static str {
    match (is_complete, lost) {
        (true, 0) => "complete",
        (true, _) => "ended with a loss",
        (false, _) => "incomplete",
    }
}

/// Says what the stream has removed, if that is or may be a loss, and which losses will stay unseen.
pub(super) fn describe_losses(report: &Report) -> Vec<String> {
    let mut sentences = Vec::new();
    if report.lost > 0 {
        sentences.push(format!(
            "The stream removed {} that jetsink had not read. Raise the stream's limits, or run jetsink more often.",
            counted(report.lost, "message")
        ));
    } else if report.may_have_lost {
        let text = "The stream may have removed messages that jetsink had not read, so the destination may lack some, \
                    or keep a deleted key. Raise the stream's limits, or run jetsink more often.";
        sentences.push(text.to_owned());
    }
    if report.lost_in_flight > 0 {
        sentences.push(format!(
            "The stream removed {} that jetsink had read and could not store; the log has the sequences.",
            counted(report.lost_in_flight, "message")
        ));
    }
    if report.at_risk > 0 {
        sentences.push(format!(
            "Warning: jetsink has read and not stored {}. Run it again before a limit of the stream removes such a message, \
             because no later run can notice that loss.",
            counted(report.at_risk, "message")
        ));
    }
    sentences
}

/// What has happened, and what to do. `None` for a complete backfill.
pub(super) fn why_incomplete(backfill: &Backfill, has_file: bool) -> Option<[String; 2]> {
    if let Some(cause) = backfill.closed_sink() {
        let lines: Vec<_> = cause.lines().map(on_one_line).collect();
        return Some(["The sink could not be opened:".to_owned(), lines.join("\n")]);
    }
    let add_stream = if has_file {
        "Set dead_letter.subject, and run the command again with --dlq-init."
    } else {
        "Run the command again with --dlq-init."
    };
    let sentences = match backfill.report().unwrap_or_default().outcome {
        Outcome::Complete => return None,
        Outcome::Incomplete => [
            "The backfill stopped early.",
            "Run the same command to continue.",
        ],
        Outcome::Refused => [
            "The backfill stopped before a harm, which the error above names.",
            "Remove its cause, and run the command again.",
        ],
        Outcome::OnlyRejectedLeft => [
            "Only rejected messages are left, and there is no dead-letter stream.",
            add_stream,
        ],
        Outcome::BlockedByRejected => [
            "Rejected messages prevent further pulls, and there is no dead-letter stream.",
            add_stream,
        ],
        Outcome::SinkNotClosed => [
            "All messages are settled, but the sink did not close cleanly.",
            "Run the same command again to finish.",
        ],
    };
    Some(sentences.map(str::to_owned))
}

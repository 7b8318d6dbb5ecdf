//! `jetsink run --until-…`: shows the progress of a backfill, and ends with a summary.

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use clap::Args;
use tokio::time::Instant;
use tracing::info;

use crate::base::clock::{Clock as _, SystemClock, Timestamp};
use crate::base::text::counted;
use crate::cli::flags::{EXIT_USAGE, parse_time};
use crate::cli::progress::Progress;
use crate::cli::{fail, output};
use crate::config::Loaded;
use crate::pipeline::{Backfill, Outcome, Report, Until};

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// Between two log lines about the progress, where no terminal shows it.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(next_help_heading = "Backfill")]
#[group(multiple = false)]
pub(super) struct EndFlags {
    /// Stop when the messages that the stream has now are settled
    #[arg(long)]
    until_end: bool,
    /// Stop when the messages up to and including this stream sequence are settled
    #[arg(long, value_name = "SEQUENCE", value_parser = clap::value_parser!(u64).range(1..))]
    until_sequence: Option<u64>,
    /// Stop when the messages from before this time are settled, such as 2026-12-01,
    /// "2026-12-01 14:00" (UTC), today or 1h
    #[arg(long = "until", alias = "until-time", value_name = "TIME", value_parser = parse_time)]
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

/// Runs the daemon as a backfill. The exit code is 0 only if the backfill is complete, and has not
/// given up on its sink.
pub(super) fn run(file: Option<PathBuf>, loaded: Loaded, until: Until) -> ExitCode {
    let began = Instant::now();
    let backfill = Backfill::new(until);
    let durable = loaded.settings.consumer.durable.clone();
    let durable_source = file.as_ref().map_or("--durable", |_| "consumer.durable");
    let records_use_terminal =
        loaded.settings.sink.chosen().writes_to_stdout() && std::io::stdout().is_terminal();
    let has_bar = loaded.settings.logging.is_for_terminal() && !records_use_terminal;
    let code = std::thread::scope(|scope| {
        let (_running, ended) = sync_channel(0);
        let backfill = &backfill;
        let show = move || show_progress(backfill, has_bar, &ended);
        let _optional_thread = std::thread::Builder::new().spawn_scoped(scope, show);
        crate::daemon::run_pipeline(file, loaded, Some(backfill.clone()))
    });
    let report = match backfill.report() {
        Some(report) => report,
        None if code == ExitCode::SUCCESS => Report::default(),
        // It could not start, and the last line of the log says why.
        None => return code,
    };
    output::to_stderr(&summary(&report, &durable, began.elapsed()));
    if report.outcome == Outcome::Complete && report.last.is_none() {
        output::to_stderr(&format!(
            "A durable reads each message once. To read messages again, use jetsink export, or name a new durable with \
             {durable_source}.\n"
        ));
    }
    for warning in backfill.warnings() {
        output::to_stderr(&format!("Warning: {warning}\n"));
    }
    if code == ExitCode::SUCCESS && (report.outcome != Outcome::Complete || report.has_given_up) {
        return ExitCode::FAILURE;
    }
    code
}

/// Returns when the sender of `ended` is dropped.
fn show_progress(backfill: &Backfill, has_bar: bool, ended: &Receiver<()>) {
    let period = if has_bar {
        REDRAW_INTERVAL
    } else {
        LOG_INTERVAL
    };
    let mut bar = None;
    while ended.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
        let Some(report) = backfill.report() else {
            continue;
        };
        if has_bar {
            bar.get_or_insert_with(|| Progress::begin("backfill", report.expected))
                .set(report.settled());
        } else {
            info!(
                settled = report.settled(),
                of = report.expected,
                "the backfill is running"
            );
        }
    }
}

fn summary(report: &Report, durable: &str, elapsed: Duration) -> String {
    let (state, detail) = match (report.outcome, report.last) {
        (Outcome::Complete, Some(last)) => (
            "complete",
            format!("Durable {durable} has settled its messages up to stream sequence {last}."),
        ),
        (Outcome::Complete, None) => (
            "complete",
            format!("Durable {durable} had no message left in the range."),
        ),
        (Outcome::Incomplete, _) => (
            "incomplete",
            "The backfill stopped early; the log says why. Run the same command to continue."
                .into(),
        ),
        (Outcome::NeedsDeadLetters, _) => (
            "incomplete",
            "A message was rejected, and there is no dead-letter stream. Set one up (jetsink dlq \
             init), and run the same command again."
                .into(),
        ),
        (Outcome::SinkNotClosed, _) => (
            "incomplete",
            "All messages are settled, but the sink did not close cleanly; the log says why. Run the same command again to \
             finish."
                .into(),
        ),
    };
    let mut text = format!(
        "Backfill {state}: {} stored, {} skipped, {}, in {:.1} s.\n{detail}\n",
        report.stored,
        report.skipped,
        counted(report.dead_letters, "dead letter"),
        elapsed.as_secs_f64()
    );
    if report.given_back > 0 {
        let later = counted(report.given_back, "later message");
        text.push_str(&format!("Gave back {later} unwritten, for the next run.\n"));
    }
    text
}

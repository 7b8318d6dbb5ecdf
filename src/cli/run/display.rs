//! What standard error shows while `jetsink run` works: the log, or the view for a terminal.

use std::io::{IsTerminal as _, stdin, stdout};
use std::path::Path;
use std::process::ExitCode;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use jetsink_base::text::shell_word;
use jetsink_config::{Loaded, Origin, Settings};
use jetsink_pipeline::Backfill;
use jetsink_telemetry::TerminalView;
use rustix::fs::{FileType, fstat};
use tokio::time::Instant;
use tracing::info;

use crate::progress::Progress;
use crate::{DEFAULT_CONFIG, output};

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// Between two log lines about the progress, where no terminal shows it.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct RunDisplay {
    /// `None` if standard error gets the log.
    view: Option<TerminalView>,
    /// Whether the last line of a terminal is free for a count or a bar.
    may_redraw: bool,
    /// The command that lists the dead letters, on a line of its own.
    list_command: Option<String>,
    began: Instant,
}

impl RunDisplay {
    pub(super) fn new(pipelines: &[&Loaded], list_command: Option<String>) -> Self {
        let leaves_last_line = |Loaded { settings, .. }: &Loaded| {
            let prints_records = settings.sink_facts().writes_to_stdout() && may_reach_terminal();
            settings.logging.is_for_terminal() && !prints_records
        };
        let is_dumb = std::env::var_os("TERM").is_some_and(|name| name == "dumb");
        let has_only_flags = pipelines
            .iter()
            .any(|loaded| loaded.settings.location.flag_commands.is_some());
        let new_view = || {
            if has_only_flags {
                TerminalView::with_hint("Without a file, change a setting with --set KEY=VALUE.")
            } else {
                TerminalView::default()
            }
        };
        Self {
            view: pipelines.iter().copied().all(replaces_log).then(new_view),
            may_redraw: !is_dumb && pipelines.iter().copied().all(leaves_last_line),
            list_command,
            began: Instant::now(),
        }
    }

    pub(super) const fn shows_log(&self) -> bool {
        self.view.is_none()
    }

    /// Whether a person sees the progress, and has the keyboard.
    pub(super) fn is_attended(&self) -> bool {
        self.view.is_some() && stdin().is_terminal()
    }

    /// Tells a person what jetsink does, and until when.
    pub(super) fn introduce(&self, job: &str, is_backfill: bool) {
        if self.shows_log() {
            return;
        }
        let end = if is_backfill {
            "jetsink exits at the end of the range"
        } else {
            "Ctrl-C stops jetsink"
        };
        output::to_stderr(&format!(
            "{job}\n{end}, and the next run continues from there.\n"
        ));
    }

    /// Runs a daemon. A person gets a summary, unless it fails without having done anything.
    pub(super) fn follow_daemon(
        &self,
        daemon: impl FnOnce(Option<&TerminalView>) -> ExitCode,
    ) -> ExitCode {
        let Some(view) = &self.view else {
            return daemon(None);
        };
        let code = self.follow(&[], daemon);
        let totals = view.totals();
        if code == ExitCode::SUCCESS || totals.settled() > 0 {
            output::to_stderr(&format!("Stopped: {totals}, in {}.\n", self.elapsed()));
            if let Some(remark) = totals.remark() {
                output::to_stderr(&format!("{remark}\n"));
            }
            self.point_to_dead_letters();
        }
        code
    }

    /// Runs `work`, and shows its progress from another thread.
    pub(super) fn follow<T>(
        &self,
        backfills: &[&Backfill],
        work: impl FnOnce(Option<&TerminalView>) -> T,
    ) -> T {
        let period = if self.shows_log() && !self.may_redraw {
            LOG_INTERVAL
        } else {
            REDRAW_INTERVAL
        };
        let result = std::thread::scope(|scope| {
            let (_running, ended) = sync_channel::<()>(0);
            let show = move || {
                let mut bar = None;
                while ended.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                    self.show_progress(backfills, &mut bar);
                }
            };
            let _optional_thread = std::thread::Builder::new().spawn_scoped(scope, show);
            work(self.view.as_ref())
        });
        if let Some(view) = &self.view {
            view.print_changes();
            view.erase_count();
        }
        result
    }

    fn show_progress(&self, backfills: &[&Backfill], bar: &mut Option<Progress>) {
        let reports: Vec<_> = backfills
            .iter()
            .filter_map(|backfill| backfill.report())
            .collect();
        let has_begun = !reports.is_empty();
        let settled: u64 = reports.iter().map(|report| report.totals.settled()).sum();
        let expected: Option<u64> = reports.iter().map(|report| report.expected).sum();
        if let Some(view) = &self.view {
            view.print_changes();
            if self.may_redraw {
                let left = expected.map(|expected| expected.saturating_sub(settled));
                view.draw_count(left.filter(|_| has_begun));
            }
        } else if has_begun && self.may_redraw {
            // The total of a bar is fixed, so it must not come from only some of the ranges.
            let total = expected.filter(|_| reports.len() == backfills.len());
            bar.get_or_insert_with(|| Progress::begin("backfill", total))
                .set(settled);
        } else if has_begun {
            info!(settled, of = expected, "the backfill is running");
        }
    }

    /// The time since the start, for a summary.
    pub(super) fn elapsed(&self) -> String {
        format!("{:.1} s", self.began.elapsed().as_secs_f64())
    }

    /// Prints the warnings of a backfill, except those that a person has just seen, and its hint.
    pub(super) fn print_warnings(&self, pipeline: Option<&str>, backfill: &Backfill) {
        let prefix = pipeline.map(|name| format!("{name}: ")).unwrap_or_default();
        for warning in backfill.warnings() {
            if self
                .view
                .as_ref()
                .is_none_or(|view| !view.has_said(pipeline, &warning))
            {
                output::to_stderr(&format!("Warning: {prefix}{warning}\n"));
            }
        }
        if let Some(hint) = backfill.hint().filter(|_| self.view.is_some()) {
            output::to_stderr(&format!("Note: {prefix}{hint}\n"));
        }
    }

    /// Tells a person how to list the dead letters, if the run has made any.
    pub(super) fn point_to_dead_letters(&self) {
        if let (Some(view), Some(command)) = (&self.view, &self.list_command)
            && view.totals().dead_letters > 0
        {
            output::to_stderr(&format!("List the dead letters with:\n{command}"));
        }
    }
}

/// Whether a terminal gets progress in place of the log. The first process of a container often has
/// a terminal whose output is collected as a log.
pub(super) fn replaces_log(loaded: &Loaded) -> bool {
    let mut entries = loaded.effective.entries().iter();
    let asks_for_log = entries.any(|entry| {
        entry.path.starts_with("logging.") && matches!(entry.origin, Origin::Written(_))
    });
    loaded.settings.logging.is_for_terminal() && !asks_for_log && std::process::id() != 1
}

/// Whether standard output is a terminal, or a pipe to a program such as jq that may print there.
fn may_reach_terminal() -> bool {
    stdout().is_terminal()
        || fstat(stdout()).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo)
}

/// What a pipeline does, in one sentence.
pub(super) fn describe_job(settings: &Settings) -> String {
    let (stream, durable) = (&settings.consumer.stream, &settings.consumer.durable);
    let server = match &settings.context {
        Some(context) => format!("context {context}"),
        None => settings.connection.servers.join(", "),
    };
    if settings.consumer.watches() {
        return format!("Watching durable {durable} of stream {stream} ({server}).");
    }
    let destination = settings.sink_facts().destination;
    format!("Writing stream {stream} ({server}) {destination}.")
}

/// The command that lists the dead letters of a file or a directory, on a line of its own.
pub(super) fn list_command(config: &Path) -> String {
    if config == Path::new(DEFAULT_CONFIG) {
        return "  jetsink dlq ls\n".to_owned();
    }
    format!(
        "  jetsink dlq ls -c {}\n",
        shell_word(&config.to_string_lossy())
    )
}

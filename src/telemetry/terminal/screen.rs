//! Writes notices and the count to standard error. A terminal that takes no output, as after
//! Ctrl-S, loses lines and does not hold the pipelines up.

use std::io::{Stderr, stderr};
use std::sync::Arc;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::terminal::{Colours, Tone, USUAL_COLUMNS};
use jetsink_base::text::{counted, on_one_line};
use rustix::process::getpgrp;
use rustix::termios::{tcgetpgrp, tcgetwinsize};
use tokio::time::Instant;

use super::conditions::ConditionChange;
use super::notice::{Notice, NoticeKind, RecentNotices};
use crate::log_writer::{ERASE_LINE, LogWriter};

#[derive(Debug, Default)]
pub(super) struct Screen {
    /// `None` until the daemon has set its log up.
    writer: Option<LogWriter<Stderr>>,
    recent: RecentNotices,
    /// The count on the last line. It is empty if none is drawn.
    count: String,
    /// The line to add to the next warning or error.
    pub(super) hint: Option<&'static str>,
}

impl Screen {
    pub(super) fn write_to(&mut self, writer: LogWriter<Stderr>) {
        self.writer = Some(writer);
    }

    pub(super) fn has_said(&self, pipeline: Option<&str>, text: &str) -> bool {
        self.recent.contain(pipeline, text)
    }

    pub(super) fn print_unless_repeated(&mut self, notice: &Notice) {
        if self.recent.admit(notice, Instant::now()) {
            self.print(notice);
        }
    }

    pub(super) fn print_change(&mut self, pipeline: Option<Arc<str>>, change: ConditionChange) {
        let (kind, condition, details) = match change {
            ConditionChange::Began(condition, detail)
                if !self.has_said(pipeline.as_deref(), &detail) =>
            {
                (NoticeKind::Warning, condition, vec![detail])
            }
            // The log has announced these conditions itself.
            ConditionChange::Began(condition, _) if condition.reason().is_none() => return,
            ConditionChange::Began(condition, _)
                if self.has_said(pipeline.as_deref(), &condition.title().to_lowercase()) =>
            {
                return;
            }
            // The cause has had its warning. This line names the condition whose end will follow.
            ConditionChange::Began(condition, _) => (NoticeKind::Note, condition, Vec::new()),
            ConditionChange::Ended(condition) => {
                self.recent.forget(pipeline.as_deref());
                (NoticeKind::Ended, condition, Vec::new())
            }
        };
        self.print(&Notice {
            kind,
            pipeline,
            message: condition.title().to_owned(),
            details,
            ..Notice::default()
        });
    }

    fn print(&mut self, notice: &Notice) {
        self.draw_count("");
        let Some(writer) = &self.writer else {
            return;
        };
        let mut text = text_of(notice);
        let is_problem = matches!(notice.kind, NoticeKind::Error | NoticeKind::Warning);
        if let Some(hint) = self.hint.take_if(|_| is_problem) {
            text.push_str(&format!("  {hint}\n"));
        }
        if let Ok(left_out @ 1..) = writer.put(text.as_bytes()) {
            let lines = counted(left_out, "earlier line");
            writer.draw(&format!(
                "The terminal was blocked, so jetsink left out {lines}.\n"
            ));
        }
    }

    /// Replaces the last line.
    pub(super) fn draw_count(&mut self, count: &str) {
        let Some(writer) = self.writer.as_ref().filter(|_| count != self.count) else {
            return;
        };
        // A job in the background would erase the prompt of the shell.
        if tcgetpgrp(stderr()).is_ok_and(|foreground| foreground != getpgrp()) {
            return self.count.clear();
        }
        // A line that wraps cannot be erased.
        let visible: String = count.chars().take(columns() - 1).collect();
        if writer.draw(&format!("{ERASE_LINE}{visible}")) {
            count.clone_into(&mut self.count);
        }
    }
}

fn columns() -> usize {
    match tcgetwinsize(stderr()).map(|size| size.ws_col) {
        Ok(0) | Err(_) => USUAL_COLUMNS,
        Ok(columns) => columns.into(),
    }
}

/// Long lines are left to the terminal, so that a command in them can be copied.
fn text_of(notice: &Notice) -> String {
    let colours = Colours::of(&stderr());
    let label = match notice.kind {
        NoticeKind::Error => colours.paint(Tone::Bad, "error:"),
        NoticeKind::Warning => colours.paint(Tone::Warning, "warning:"),
        NoticeKind::Note => "note:".to_owned(),
        NoticeKind::Ended => colours.paint(Tone::Good, "ended:"),
    };
    let time = SystemClock.now().strftime("%H:%M:%SZ").unwrap_or_default();
    let pipeline = notice
        .pipeline
        .as_ref()
        .map(|name| format!("{name}: "))
        .unwrap_or_default();
    let fields = notice.fields.join(" ");
    let parts = [&notice.message]
        .into_iter()
        .chain(&notice.details)
        .chain([&fields]);
    let lines: Vec<_> = parts
        .flat_map(|part| part.lines())
        .map(on_one_line)
        .collect();
    format!("{time} {label} {pipeline}{}\n", lines.join("\n  "))
}

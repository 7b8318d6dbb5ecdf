//! Turns an event of the log into a short line, and recognizes repeats.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::pipeline_name;
use jetsink_diagnostics::Code;
use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tracing::{Event, Level};

/// The modules whose information a person waits for: why a message is rejected, why a backfill
/// waits, and what SIGHUP has changed.
const NOTABLE_TARGETS: [&str; 3] = [
    "jetsink_runner::dead_letters::notices",
    "jetsink_runner::backfill",
    "jetsink_daemon::reload",
];
/// This module logs the reasons for not being ready, which `conditions.rs` shows in words.
const READINESS_TARGET: &str = "jetsink_telemetry::health";
/// A warning is new again when it has not come for this long.
const REPEAT_WINDOW: Duration = Duration::from_secs(60);
const MAX_RECENT: usize = 1000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum NoticeKind {
    Error,
    #[default]
    Warning,
    Note,
    Ended,
}

/// One line above the count.
#[derive(Clone, Debug, Default)]
pub(super) struct Notice {
    pub(super) kind: NoticeKind,
    pub(super) pipeline: Option<Arc<str>>,
    pub(super) message: String,
    /// The texts that explain the message, such as its error and its remedy.
    pub(super) details: Vec<String>,
    /// The other fields. They differ between repeats, as the number of an attempt does.
    pub(super) fields: Vec<String>,
    /// The code in the field `reason`.
    pub(super) reason: Option<Code>,
}

impl Notice {
    /// `None` for an event that only a log needs.
    pub(super) fn of_event(event: &Event<'_>) -> Option<Self> {
        let target = event.metadata().target();
        let kind = match *event.metadata().level() {
            Level::ERROR => NoticeKind::Error,
            Level::WARN => NoticeKind::Warning,
            Level::INFO if NOTABLE_TARGETS.contains(&target) => NoticeKind::Note,
            _ => return None,
        };
        let mut notice = Self {
            kind,
            pipeline: pipeline_name::current(),
            ..Self::default()
        };
        event.record(&mut notice);
        Some(notice)
    }

    /// The reason for not being ready whose beginning this event of the log announces.
    pub(super) fn announced_reason(&self, event: &Event<'_>) -> Option<Code> {
        self.reason
            .filter(|_| event.metadata().target() == READINESS_TARGET)
    }

    fn repeats(&self, other: &Self) -> bool {
        self.pipeline == other.pipeline
            && self.message == other.message
            && self.details == other.details
    }
}

impl Visit for Notice {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "reason" {
            self.reason = Code::named(value);
        }
        match field.name() {
            "message" => value.clone_into(&mut self.message),
            "error" | "detail" | "remedy" => self.details.push(value.to_owned()),
            // These fields are for searches in a log.
            "code" | "stage" | "trace_id" | "left_out" | "delivery_count" => {}
            name => self.fields.push(format!("{name}={value}")),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

/// The notices of the last minute, each with the time at which it last came.
#[derive(Debug, Default)]
pub(super) struct RecentNotices(VecDeque<(Notice, Instant)>);

impl RecentNotices {
    /// Remembers the notice, and returns whether to print it. Errors are always printed.
    pub(super) fn admit(&mut self, notice: &Notice, now: Instant) -> bool {
        self.0.retain(|(_, came)| now < *came + REPEAT_WINDOW);
        if let Some((_, came)) = self.0.iter_mut().find(|(known, _)| notice.repeats(known)) {
            *came = now;
            return notice.kind == NoticeKind::Error;
        }
        if self.0.len() == MAX_RECENT {
            self.0.pop_front();
        }
        self.0.push_back((notice.clone(), now));
        true
    }

    /// Makes the warnings of a pipeline new again, for its next outage.
    pub(super) fn forget(&mut self, pipeline: Option<&str>) {
        self.0
            .retain(|(notice, _)| notice.pipeline.as_deref() != pipeline);
    }

    /// Whether the notices of this pipeline have said each clause of the text.
    pub(super) fn contain(&self, pipeline: Option<&str>, text: &str) -> bool {
        let notices = self.0.iter().map(|(notice, _)| notice);
        let said = notices
            .filter(|notice| notice.pipeline.as_deref() == pipeline)
            .flat_map(|notice| notice.details.iter().chain([&notice.message]));
        let mut clauses = text.split([';', ':']).map(str::trim);
        clauses.all(|clause| said.clone().any(|said| said.contains(clause)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(kind: NoticeKind, error: &str) -> Notice {
        Notice {
            kind,
            message: "the write has failed".into(),
            details: vec![error.into()],
            ..Notice::default()
        }
    }

    #[test]
    fn a_warning_is_printed_once_while_it_lasts_and_an_error_each_time() {
        let mut recent = RecentNotices::default();
        let start = Instant::now();
        for (kind, error, second, is_printed) in [
            (NoticeKind::Warning, "refused", 0, true),
            (NoticeKind::Warning, "refused", 50, false),
            (NoticeKind::Warning, "refused", 100, false),
            (NoticeKind::Warning, "disk full", 100, true),
            (NoticeKind::Warning, "refused", 161, true),
            (NoticeKind::Error, "lost", 161, true),
            (NoticeKind::Error, "lost", 161, true),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(
                recent.admit(&notice(kind, error), now),
                is_printed,
                "{error} at {second}"
            );
        }
        assert!(recent.contain(None, "refused; lost"));
        assert!(!recent.contain(None, "refused; timed out"));
        assert!(!recent.contain(Some("other"), "refused"));
    }
}

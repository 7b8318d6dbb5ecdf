//! The one value for a problem: its code, its level, what was seen, and the remedy.

use std::fmt;

use jetsink_base::closed_set;

use super::{Code, Detail, KnownCause};

closed_set! {
    /// How serious a finding is.
    pub enum Level {
        /// For information: nothing has to be done.
        Info = "info",
        /// The daemon works, but it can lose or repeat messages, or stop.
        Warning = "warning",
        /// The daemon must not run.
        Refusal = "refusal",
    }
}

/// A problem that a check has found, or that a running pipeline has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What it is.
    pub code: Code,
    /// How bad it is.
    pub level: Level,
    /// What was seen, with its figures.
    pub seen: String,
    /// What to do; empty where nothing is to be done.
    pub remedy: String,
    pub cause: Option<KnownCause>,
}

impl Finding {
    fn new(code: Code, level: Level, seen: &Detail, remedy: String) -> Self {
        Self {
            code,
            level,
            seen: seen.to_string(),
            remedy,
            cause: seen.cause(),
        }
    }

    /// For information: nothing has to be done.
    pub fn info(code: Code, seen: impl Into<Detail>) -> Self {
        Self::new(code, Level::Info, &seen.into(), String::new())
    }

    /// SQL that only some users of a table want.
    pub fn optional_sql(seen: String, remedy: String) -> Self {
        Self {
            remedy,
            ..Self::info(Code::OptionalSql, seen)
        }
    }

    /// The daemon works, but it can lose or repeat messages, or stop.
    pub fn warning(code: Code, seen: impl Into<Detail>, remedy: impl Into<String>) -> Self {
        Self::new(code, Level::Warning, &seen.into(), remedy.into())
    }

    /// The daemon must not run.
    pub fn refusal(code: Code, seen: impl Into<Detail>, remedy: impl Into<String>) -> Self {
        Self::new(code, Level::Refusal, &seen.into(), remedy.into())
    }

    /// Whether the daemon refuses to start. It does so where a person must change something. Where servers may return or a
    /// permission may be granted, it waits and is not ready.
    #[must_use]
    pub const fn ends_the_daemon(&self) -> bool {
        matches!(self.level, Level::Refusal)
            && !matches!(
                self.code,
                Code::JetStreamSilent | Code::PermissionMissing | Code::AckWaitUnusable
            )
    }

    /// The text and the remedy, in one line.
    #[must_use]
    pub fn text(&self) -> String {
        let joined = if self.remedy.is_empty() {
            self.seen.clone()
        } else {
            format!("{}; {}", self.seen, self.remedy)
        };
        joined.replace(":\n  ", ": ").replace('\n', "; ")
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} {}: {}",
            self.level.as_str(),
            self.code.as_str(),
            self.text()
        )
    }
}

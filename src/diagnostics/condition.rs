//! The row that describes a warning or a reason for not being ready, and the form of the table of
//! codes.

use std::time::Duration;

use super::{Code, Warning};

/// How long a warning about an event lasts.
pub const EVENT_LIFETIME: Duration = Duration::from_secs(3600);
/// A polled warning ends when this many polls in a row have not found it.
const POLLS_UNTIL_EXPIRY: u32 = 3;

/// Where on the way of a message the status page shows a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Pipeline,
    Stream,
    Consumer,
    Checks,
    Sink,
    DeadLetters,
}

/// When a condition ends by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// An hour after it last happened. Its first text stays.
    Event,
    /// A minute after it was last raised, as when its pipeline has stopped.
    Renewed,
    /// When three polls have not found it.
    Polled,
    /// Never.
    UntilEnded,
}

impl Lifetime {
    pub const fn duration(self) -> Duration {
        match self {
            Self::Event => EVENT_LIFETIME,
            Self::Renewed | Self::Polled => Duration::from_secs(60),
            Self::UntilEnded => Duration::from_secs(100 * 365 * 24 * 3600),
        }
    }
}

/// What jetsink says about a code that a running pipeline can have.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The meaning in a few words.
    pub title: &'static str,
    pub part: Part,
    pub(crate) lifetime: Lifetime,
    pub remedy: &'static str,
}

impl Code {
    /// `None` for a code of a newer daemon.
    pub fn named(text: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.as_str() == text)
    }

    /// The meaning in a few words.
    pub fn title(self) -> &'static str {
        self.row().map_or(self.as_str(), |row| row.title)
    }

    pub fn lifetime(self) -> Lifetime {
        self.row().map_or(Lifetime::UntilEnded, |row| row.lifetime)
    }
}

impl Warning {
    /// How long the warning lasts after the last poll that found it: a few polls if its lifetime is
    /// `Polled`, and otherwise an hour, like an event.
    pub fn lasts(self, poll_interval: Duration) -> Duration {
        match self.code().lifetime() {
            Lifetime::Polled => poll_interval.saturating_mul(POLLS_UNTIL_EXPIRY),
            Lifetime::Event | Lifetime::Renewed | Lifetime::UntilEnded => EVENT_LIFETIME,
        }
    }
}

/// Declares [`Code`], and its two subsets for a running pipeline.
macro_rules! codes {
    (
        [not_ready]
        $(
            $(#[doc = $reason_doc:literal])*
            $Reason:ident = $reason:literal $(, $reason_levels:literal)? { $($reason_row:tt)* }
        )*
        [warnings]
        $(
            $(#[doc = $warning_doc:literal])*
            $Warning:ident = $warning:literal $(, $warning_levels:literal)? { $($warning_row:tt)* }
        )*
        [findings]
        $($(#[doc = $finding_doc:literal])* $Finding:ident = $finding:literal, $levels:literal;)*
    ) => {
        jetsink_base::closed_set! {
            /// The kind of a problem: a closed set with stable texts.
            pub enum Code {
                $(#[doc = $reason] $Reason = $reason,)*
                $(#[doc = $warning] $Warning = $warning,)*
                $(#[doc = $finding] $Finding = $finding,)*
            }
        }
        codes!(@subset NotReady, "The codes that say why a pipeline is not ready.", $($Reason = $reason)*);
        codes!(@subset Warning, "The codes of warnings. `/status` leads with the first.", $($Warning = $warning)*);

        impl Code {
            /// `None` for a code that only checks report.
            pub const fn row(self) -> Option<super::Row> {
                match self {
                    $(Self::$Reason => Some(codes!(@row $($reason_row)*)),)*
                    $(Self::$Warning => Some(codes!(@row $($warning_row)*)),)*
                    $(Self::$Finding)|* => None,
                }
            }

            /// The reason for not being ready that has this code.
            pub const fn reason(self) -> Option<NotReady> {
                match self {
                    $(Self::$Reason => Some(NotReady::$Reason),)*
                    $(Self::$Warning)|* | $(Self::$Finding)|* => None,
                }
            }
        }
    };
    (@subset $Set:ident, $about:literal, $($Member:ident = $code:literal)*) => {
        jetsink_base::closed_set! {
            #[doc = $about]
            pub enum $Set {
                $(#[doc = $code] $Member = $code,)*
            }
        }

        impl $Set {
            pub const fn code(self) -> Code {
                match self {
                    $(Self::$Member => Code::$Member,)*
                }
            }
        }
    };
    (@row title: $title:literal, part: $part:ident, $(lifetime: $lifetime:ident,)? remedy: $remedy:literal,) => {
        super::Row {
            title: $title,
            part: super::Part::$part,
            lifetime: codes!(@lifetime $($lifetime)?),
            remedy: $remedy,
        }
    };
    (@lifetime) => { super::Lifetime::UntilEnded };
    (@lifetime $lifetime:ident) => { super::Lifetime::$lifetime };
}

pub(super) use codes;

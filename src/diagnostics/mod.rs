//! What jetsink tells an operator about a problem. Each code has one row, from which the status
//! and the logs take their words.
//!
//! | kind | when | how to report it |
//! |---|---|---|
//! | [`Finding`] | `check --connect` and each start inspect server and sink | return it from the check |
//! | [`NotReady`] | messages do not flow | `Health::not_ready`, and `Health::clear` |
//! | [`Warning`] | messages flow, but somebody should look | `Health::raise` |
//!
//! A sink has no `Health`. It adds a [`SinkNotice`](crate::delivery::SinkNotice), which the pipeline
//! raises. A new reason or warning also needs a line in docs/guides/troubleshooting.md.

mod advice;
mod code;
mod condition;
pub(crate) mod connection_limit;
mod finding;
mod flag_commands;
mod ledger_steps;
mod lost_commits;
mod not_ready;
mod remedy_context;
pub(crate) mod sink_remedy;
mod warning;
pub(crate) mod watcher_remedy;

pub(crate) use self::advice::{Advice, PipelineForm};
pub use self::code::Code;
pub(crate) use self::condition::{EVENT_LIFETIME, Lifetime, Part, Row};
pub use self::finding::{Finding, Level};
pub(crate) use self::flag_commands::{FlagCommands, FlagOrigin};
pub(crate) use self::ledger_steps::LEDGER_STEPS;
pub(crate) use self::lost_commits::{
    LEDGER_BEHIND, ROWS_SET_BACK, advise_on_lost_commits, advise_on_unexplained_gap,
};
pub use self::not_ready::NotReady;
pub(crate) use self::not_ready::PAST_LIMIT_TEXT;
pub(crate) use self::remedy_context::RemedyContext;
pub use self::warning::Warning;

/// The row of a reason or a warning. `None` for a code of a newer daemon.
pub(crate) fn row_of(code: &str) -> Option<Row> {
    let reason = NotReady::ALL.iter().find(|known| known.as_str() == code);
    let warning = Warning::ALL.iter().find(|known| known.as_str() == code);
    reason
        .map(|reason| reason.row())
        .or_else(|| warning.map(|warning| warning.row()))
}

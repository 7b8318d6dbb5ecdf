//! What jetsink tells an operator about a problem. A problem is a [`Finding`], and its [`Code`] has
//! one row in `code.rs`.
//!
//! | when | how to report it |
//! |---|---|
//! | `check --connect` and each start inspect server and sink | return a [`Finding`] from the check |
//! | messages do not flow | `Health::not_ready` with a [`NotReady`], and `Health::clear` |
//! | messages flow, but somebody should look | `Health::raise` with a [`Warning`] |
//!
//! `Health` makes findings of the last two. It chooses their remedies by the cause in their
//! [`Detail`], and never by its words.
//!
//! A sink has no `Health`. It adds a `SinkNotice`, which the pipeline
//! raises. A new reason or warning also needs a line in docs/guides/troubleshooting.md.

mod advice;
mod code;
mod condition;
mod detail;
mod finding;
mod flag_commands;
mod known_cause;
mod ledger_steps;
mod lost_commits;
mod remedy;

pub use self::advice::{Advice, PipelineForm};
pub use self::code::{Code, NotReady, Warning};
pub use self::condition::{EVENT_LIFETIME, Lifetime, Part, Row};
pub use self::detail::Detail;
pub use self::finding::{Finding, Level};
pub use self::flag_commands::{FlagCommands, FlagOrigin};
pub use self::known_cause::KnownCause;
pub use self::ledger_steps::LEDGER_STEPS;
pub use self::lost_commits::{
    LEDGER_BEHIND, ROWS_SET_BACK, advise_on_lost_commits, advise_on_unexplained_gap,
};
pub use self::remedy::RemedyContext;

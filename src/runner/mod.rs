//! The runner moves messages from a bound durable into a sink: pull → check → write → settle.
//!
//! ```text
//! pull ─▶ intake ─▶ output ── stored ───▶ settlement ─▶ ack, term, nak
//!            │         │ rejected             ▲
//!            └─────────┴──▶ dead letters ─────┘
//! ```
//!
//! Each part owns its state, and calls only those after it in this order: intake, output,
//! retry, dead letters, settlement. One task, the [`Runner`] in `event_loop/`, waits for the events
//! of all parts and never for a single message. Rounds, probes and requests run as tasks of the part that
//! starts them.
//!
//! A runner outlives its bindings. When a connection or a durable ends, the messages in memory stay
//! there and are written, and the next [`Binding`] settles them.

mod attempts;
mod backfill;
mod binding;
mod dead_letters;
mod delays;
mod delivery_count;
mod event_loop;
mod flow_control;
mod freeze;
mod intake;
mod limits;
mod monitor;
mod outcome;
mod output;
mod parts;
mod ports;
mod queues;
mod replay;
mod retry;
mod settings;
mod settlement;
mod standstill;
mod turns;
mod unacked;
mod unfinished;
mod waiting;
mod work;
mod writer;

pub use self::binding::{Binding, Durable};
pub use self::event_loop::Runner;
pub(crate) use self::limits::WAITING_ROOM;
pub use self::outcome::{Ended, RunError};
pub use self::ports::Ports;
pub(crate) use self::replay::{Added, Replay};
pub use self::settings::{
    AckConfirmation, BreakerSettings, DeliverySettings, Order, RejectionSettings,
    TemporaryFailureAction,
};
pub(crate) use self::turns::Turns;

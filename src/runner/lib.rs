//! The runner moves messages from a bound durable into a sink: pull → check → write → settle.
//!
//! ```text
//! pull ─▶ intake ─▶ output ── stored ───▶ settlement ─▶ ack, term, nak
//!            │         │ rejected             ▲
//!            └─────────┴──▶ dead letters ─────┘
//! ```
//!
//! Each part owns its state, and calls only those after it in this order: intake, output, retry,
//! dead letters, settlement. One task, the [`Runner`] in `event_loop/`, waits for the events of all
//! parts and never for a single message. Rounds, probes and requests run as tasks of the part that
//! starts them.
//!
//! A runner outlives its bindings. When a connection or a durable ends, the messages in memory stay
//! there and are written, and the next [`Binding`] settles them.
//!
//! | a part, then its files | what it does |
//! |---|---|
//! | `intake/` | pulls, acknowledges markers unless the sink takes them, and decides where each delivery goes |
//! | `crash_loop_guard.rs`, `probation_batch.rs`, `unread.rs` | pull fewer messages after crashes; form batches of them; settle a message at the crash limit without reading it |
//! | `catch_up/` | holds arrivals back while older messages are unsettled elsewhere (adr/0032) |
//! | `output/` | forms batches and starts their rounds |
//! | `round/`, `admit.rs` | one try of one batch, and its checks |
//! | `waits.rs`, `handover.rs`, `status.rs` | end the waits of failed messages; give messages to other daemons; describe the output to the other parts |
//! | `window.rs` | lets more messages wait in memory while a sink with small batches is fast |
//! | `retry/` | decides what follows from a failed write (adr/0027); `circuit.rs` times every pause, probe and trial |
//! | `queues/`, `writer/` | keep messages in their order, also for each key (adr/0034); call the sink, with timeouts and the rate limit |
//! | `dead_letters/` | `parking.rs` takes rejected messages, `publish_queue.rs` publishes their dead letters, `rejections.rs` counts them for the breaker, `notices.rs` limits their log lines |
//! | `settlement/` | acknowledges, terminates and gives back; `sender.rs` sends until the server confirms |
//! | `lease.rs`, `ownership.rs` | send in-progress for everything in memory (adr/0008); for some sinks, allow writes only while no other daemon can get the messages |
//!
//! | around the parts | what it does |
//! |---|---|
//! | `event_loop/`, `parts.rs`, `context.rs` | the loop, with its bindings, its upkeep, the handover and the graceful stop; the wiring of the parts; what they share |
//! | `modes.rs` | what the runner may do during a hold, a catch-up and the other modes |
//! | `flow_control.rs` | how large a pull the memory allows, and why the runner is not ready |
//! | `monitor.rs`, `standstill.rs` | read the state of the durable, and notice when nothing moves |
//! | `unacked.rs`, `waiting.rs` | every message in memory: how much there is, whose lease to extend, which deliveries are copies, why it waits |
//! | `binding.rs`, `limits.rs` | the durable as it is bound now, and the limits that it allows |
//! | `work.rs`, `returned_histories.rs`, `delivery_count.rs` | a message on its way to the sink, its failures so far, and what its delivery count allows |
//! | `clean_stops.rs` | keeps the deliveries before a clean stop from counting towards the crash limit |
//! | `backfill/` | limits the pulls to a range, and ends the loop when it is settled |
//! | `turns.rs` | after crashes, lets pulls and writes alternate, and the pipelines of a daemon take turns |
//! | `batch_log.rs` | logs each step of each batch at debug level |
//! | `standby.rs` | lets one daemon work at a time where the order needs that (adr/0044) |
//! | `freeze.rs` | notices that the process stood still for longer than the ack wait |
//! | `unfinished.rs` | reports what a stop could not store |
//! | `replay/` | runs the same checks and rounds for `--through-pipeline` and `audit --repair`, and gives up where the loop would wait |

mod backfill;
mod barrier;
mod batch_log;
mod binding;
mod clean_stops;
mod context;
mod dead_letters;
mod delays;
mod delivery_count;
mod event_loop;
mod flow_control;
mod freeze;
mod intake;
mod limits;
mod modes;
mod monitor;
mod outcome;
mod output;
mod parts;
mod ports;
mod queues;
mod replay;
mod retry;
mod returned_histories;
mod settings;
mod settlement;
mod standby;
mod standstill;
mod turns;
mod unacked;
mod unfinished;
mod waiting;
mod work;
mod writer;

pub use self::backfill::BackfillEnd;
pub use self::binding::{Binding, Durable};
pub use self::context::Unstored;
pub use self::event_loop::Runner;
pub use self::limits::{ack_pending_for_large_batches, max_pull_messages, wanted_waiting_room};
pub use self::outcome::{Ended, RunError};
pub use self::ports::Ports;
pub use self::replay::{Added, FailurePolicy, Flushed, Replay, WriteCheck};
pub use self::settings::AckConfirmation;
pub use self::settings::BreakerSettings;
pub use self::settings::{DeliverySettings, RejectionSettings, TemporaryFailureAction};
pub use self::turns::Turns;

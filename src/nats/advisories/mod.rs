//! Dead-letters messages that the server will not deliver again: they exceeded `max_deliver`, or
//! somebody else terminated them.
//!
//! The server sends one advisory for such a message and keeps no list. So a stream captures the
//! advisories, and a durable on that stream gives each of them to one daemon.
//!
//! 1. `reader` binds that durable and starts again after every error.
//! 2. `session` takes the advisories in. `validation` compares each with what the server says, since it can be forged or outdated.
//! 3. `given_up` makes a delivery that can only be dead-lettered. It has the reply subjects of the message and of the advisory, so the
//!    loop keeps and settles both, and does not know about advisories. If the runner drops the delivery, the advisory comes again.
//!
//! `exhausted` counts such messages on a work queue without advisories. Nothing here can stop the
//! normal deliveries (adr/0017). `watcher` has the ports for a durable from which jetsink takes
//! nothing else.

pub(super) mod advisory;
mod backlog;
mod exhausted;
mod given_up;
pub(super) mod names;
pub(super) mod reader;
mod session;
pub(super) mod setup;
mod validation;
pub(super) mod watcher;

//! jetsink moves messages from NATS JetStream into permanent storage without losing one.
//!
//! It pulls batches from a durable consumer and checks each message. It writes the messages that
//! pass into a sink and publishes a dead letter for each of the others. Only then does it
//! acknowledge them.
//!
//! ```text
//! nats ──▶ runner ──▶ stages ──▶ sinks ──────────▶ nats: ack
//!            ▲          │          │ failed
//!            │          │          ▼
//!            └── retry ─┼──── disposition
//!                       ▼          ▼
//!                       dead_letter ─────────────▶ nats: ack or term
//! ```
//!
//! # What to use
//! | for | use |
//! |---|---|
//! | running the daemon inside your program | [`app::run`] |
//! | running it with a sink of your own | [`app::main_with_sink`], with [`app::Sink`] |
//! | loading a configuration | [`config::load`], [`config::parse`] |
//! | judging a message without a server | [`stages::Gate`], with [`delivery::Gate`] |
//!
//! These items and the types that they mention are the whole API. With the feature `testing`, the
//! other modules are public for the tests in `tests/`, and can change at any time.
//! docs/internals/architecture.md maps them.
//!
//! # Example
//! Load a configuration and run two messages through its stages. Neither step needs a server.
//!
//! ```
//! use std::path::Path;
//!
//! use jetsink::base::reason::ReasonCode;
//! use jetsink::config::{self, Environment};
//! use jetsink::delivery::{Gate as _, Verdict};
//! use jetsink::message::envelope::Envelope;
//! use jetsink::stages::Gate;
//!
//! let toml = r#"
//!     nats.servers = ["nats://127.0.0.1:4222"]
//!     consumer = { stream = "ORDERS", durable = "archive" }
//!     size_policy.max_payload_bytes = "64 B"
//!     sink.type = "stdout"
//! "#;
//! let loaded = config::parse(toml, Path::new("jetsink.toml"), &Environment::with([]))?;
//! let gate = Gate::open(loaded.settings.gate)?;
//!
//! let small = Envelope::new("orders.new", r#"{"id":1}"#);
//! assert!(matches!(gate.judge(&small).verdict, Verdict::Permitted));
//!
//! let large = Envelope::new("orders.new", "x".repeat(65));
//! let Verdict::Rejected(rejection) = gate.judge(&large).verdict else {
//!     panic!("65 bytes exceed the limit");
//! };
//! assert_eq!(rejection.reason, ReasonCode::PayloadTooLarge);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Invariants
//! - A message is acknowledged only after the sink has stored it, its dead letter is confirmed, or
//!   it was skipped on purpose (docs/internals/guarantees.md).
//! - Stages check a message without I/O and without the clock. Sinks cannot settle messages.
//! - Only `nats` uses async-nats. Only its pull loop and the test model make deliveries.
//! - Every queue on the data path is bounded. `Drop` never sends.
//! - The only global mutable state is a cache of the system's CA certificates, the name of each
//!   thread's pipeline, and the function that opens a custom sink.

// The proof that a pipeline's task is `Send` can exceed the default in an incremental build.
#![recursion_limit = "256"]
#![cfg_attr(
    not(feature = "testing"),
    allow(unreachable_pub, reason = "such items are public for the tests"),
    warn(unnameable_types)
)]
#![cfg_attr(
    not(feature = "default"),
    allow(
        dead_code,
        unused_imports,
        unused_variables,
        reason = "a build with fewer sinks leaves behind what only the others use"
    )
)]

/// Re-exports items for the crate, and with the feature `testing` also for the tests in `tests/`.
macro_rules! internal {
    (use $($tree:tt)*) => {
        #[cfg(feature = "testing")]
        pub use $($tree)*
        #[cfg(not(feature = "testing"))]
        pub(crate) use $($tree)*
    };
}

pub mod app;
pub mod base;
#[doc(hidden)]
pub mod cli;
pub mod config;
pub mod delivery;
pub mod message;
pub mod stages;

mod admin;
mod console;
mod daemon;
mod operations;

// Private, except for the tests. So a build without `testing` reports code that only tests use.
#[cfg(feature = "testing")]
pub mod dead_letter;
#[cfg(not(feature = "testing"))]
mod dead_letter;
#[cfg(feature = "testing")]
pub mod diagnostics;
#[cfg(not(feature = "testing"))]
mod diagnostics;
#[cfg(feature = "testing")]
pub mod disposition;
#[cfg(not(feature = "testing"))]
mod disposition;
#[cfg(feature = "testing")]
pub mod jetstream;
#[cfg(not(feature = "testing"))]
mod jetstream;
#[cfg(feature = "testing")]
pub mod nats;
#[cfg(not(feature = "testing"))]
mod nats;
#[cfg(feature = "testing")]
pub mod pipeline;
#[cfg(not(feature = "testing"))]
mod pipeline;
#[cfg(feature = "testing")]
pub mod runner;
#[cfg(not(feature = "testing"))]
mod runner;
#[cfg(feature = "testing")]
pub mod sinks;
#[cfg(not(feature = "testing"))]
mod sinks;
#[cfg(feature = "testing")]
pub mod telemetry;
#[cfg(not(feature = "testing"))]
mod telemetry;
#[cfg(feature = "testing")]
pub mod testing;

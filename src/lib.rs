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
//! docs/internals/architecture.md maps the whole crate. These modules are meant for other programs:
//!
//! | module | for |
//! |---|---|
//! | [`app`], [`config`] | running the daemon inside your program |
//! | [`stages`] | checking and transforming messages without a server |
//! | [`sinks`], [`delivery`], [`disposition`] | writing a sink: its settings, its trait, its faults |
//! | [`message`] | the envelope that the server delivered, and the record that a sink reads |
//! | [`diagnostics`] | the findings that a sink reports about its destination |
//! | [`base`] | the types of configuration values, times, secrets and reason codes |
//!
//! The other public modules, including `pipeline`, are hidden from this documentation. They stay
//! compatible too, so programs that use them keep compiling.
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
//! use jetsink::stages::Gate;
//! use jetsink::testing::builders::envelope;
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
//! let small = envelope(1).payload(r#"{"id":1}"#).build();
//! assert!(matches!(gate.judge(&small).verdict, Verdict::Permitted));
//!
//! let large = envelope(2).payload("x".repeat(65)).build();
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
//! - The only global mutable state is a cache of the system's CA certificates, and the name of each
//!   thread's pipeline.

// The proof that a pipeline's task is `Send` can exceed the default in an incremental build.
#![recursion_limit = "256"]

#[doc(hidden)]
pub mod admin;
pub mod app;
pub mod base;
#[doc(hidden)]
pub mod cli;
mod compat;
pub mod config;
mod conformance;
mod console;
mod daemon;
#[doc(hidden)]
pub mod dead_letter;
pub mod delivery;
pub mod diagnostics;
pub mod disposition;
#[doc(hidden)]
pub mod jetstream;
pub mod message;
#[doc(hidden)]
pub mod nats;
mod operations;
#[doc(hidden)]
pub mod pipeline;
#[doc(hidden)]
pub mod runner;
pub mod sinks;
pub mod stages;
#[doc(hidden)]
pub mod telemetry;
#[cfg(feature = "testing")]
pub mod testing;

#[doc(hidden)]
pub use compat::old_paths::root::*;

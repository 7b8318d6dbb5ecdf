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
//! # Map
//! Read [`delivery`] first, then [`runner`].
//!
//! | the way of a message | |
//! |---|---|
//! | [`nats`] | Talks to the server: connects, pulls, acknowledges, publishes. |
//! | [`message`] | The envelope that the server delivered, and the record that stages and sinks read. |
//! | [`delivery`] | The states of a delivery and the only transitions between them. |
//! | [`runner`] | The loop that moves batches through these states. |
//! | [`stages`] | What comes before the sink: authenticity, size, policy, transform. |
//! | [`sinks`] | The destinations, and the [`kit`](sinks::kit) that they share. |
//! | [`disposition`] | The reaction to a failed write: retry, wait, slow down or dead-letter. |
//! | [`dead_letter`] | The format of a dead letter. |
//!
//! | around it | |
//! |---|---|
//! | `operations` | What an operator can do, without a terminal: preview, redrive, audit, import. |
//! | [`cli`] | The commands: flags, questions, text and JSON, exit codes. |
//! | `console` | The dead letters in a browser. Like `cli`, it calls `operations`. |
//! | `pipeline` | One durable, its stages and one sink, as a value with start, stop and state. |
//! | `daemon` | The process around a pipeline: signals, systemd, exit codes. [`app::run`] starts it. |
//! | [`config`] | Loads and validates the settings, which each module declares for itself. |
//! | [`jetstream`] | Assesses the stream and its consumer, at the start and while jetsink runs. |
//! | [`telemetry`] | Logs, metrics, traces and health. |
//! | [`admin`] | Serves metrics, health and status over HTTP. |
//! | [`base`] | Small building blocks: time, JSON, secrets, subjects, reason codes. |
//! | `conformance` | The cases that the tests of the sinks share with `jetsink plugin test`. |
//! | `testing` | JetStream in memory, scripted sinks and builders; only with the feature `testing`. |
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
//!   the `keep` of a transform has skipped it.
//! - Stages check a message without I/O and without the clock. Sinks cannot settle messages.
//! - Only [`nats`] uses async-nats. Only its pull loop and the test model make deliveries.
//! - Every queue on the data path is bounded. `Drop` never sends. There is no global mutable state.

pub mod admin;
pub mod app;
pub mod base;
pub mod cli;
pub mod config;
mod conformance;
mod console;
mod daemon;
pub mod dead_letter;
pub mod delivery;
pub mod diagnostics;
pub mod disposition;
pub mod jetstream;
pub mod message;
pub mod nats;
mod old_paths;
mod operations;
// Public only for the integration tests: no promise of compatibility covers it yet.
#[doc(hidden)]
pub mod pipeline;
pub mod runner;
pub mod sinks;
pub mod stages;
pub mod telemetry;
#[cfg(feature = "testing")]
pub mod testing;

#[doc(hidden)]
pub use old_paths::root::*;

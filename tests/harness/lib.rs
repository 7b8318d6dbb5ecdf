//! The harness of all tests and benchmarks that run jetsink or a NATS server.
//!
//! Every process gets a temporary directory and loopback ports, and is killed when its owner is
//! dropped. Start at [`Rig`]. [`servers`] has the servers of the destinations.
//! .github/CONTRIBUTING.md has the rules that keep tests reliable.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::print_stderr,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "the rules of tests apply"
)]

mod admin;
pub mod audit;
mod browser;
mod client;
mod command;
pub mod crashes;
pub mod daemon;
mod dlq;
mod endpoint;
mod environment;
pub mod gate;
mod mount;
mod mqtt;
mod nodes;
mod paths;
mod ports;
mod proxy;
mod raw;
pub mod recipe;
mod requests;
mod rig;
mod sandbox;
mod segments;
mod server;
pub mod servers;
mod settings;
pub mod shell;
mod subscriber;
#[cfg(target_os = "linux")]
mod terminal;
mod tools;
mod trace;
pub mod wait;

pub use admin::{Metrics, Readiness, request};
pub use browser::Browser;
pub use client::{Client, Stored};
pub use command::{CommandOutput, Jetsink, jetsink};
pub use daemon::Daemon;
pub use dlq::{dlq, dlq_command, letter, start_dlq};
pub use endpoint::{Endpoint, Request};
pub use environment::{clean_command, number_from_env};
pub use mount::Tmpfs;
pub use mqtt::{MqttClient, MqttPublish};
pub use nodes::Cluster;
pub use paths::in_repository;
pub use ports::free_port;
pub use proxy::Proxy;
pub use raw::RawClient;
pub use rig::{ACK_WAIT_NANOS, DUPLICATE_WINDOW_NANOS, Rig, RigPlan, on_both, oversized, small};
pub use sandbox::Sandbox;
pub use segments::{Record, records, sequences, whole_records};
pub use server::{Server, ServerKind, ServerPlan, copy_folder};
pub use settings::Settings;
pub use subscriber::Subscriber;
#[cfg(target_os = "linux")]
pub use terminal::Terminal;
pub use tools::{curl, output_of, tool};
pub use trace::Trace;
pub use wait::{
    DEADLINE, ensure, eventually, eventually_promptly, holds_until, pace, stays, within,
};

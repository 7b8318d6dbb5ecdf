//! The harness of all tests and benchmarks that run jetsink or a NATS server.
//!
//! Every process gets a temporary directory and loopback ports, and is killed when its owner is
//! dropped. A target that needs destination servers also declares `servers/` as a module.
//! .github/CONTRIBUTING.md has the rules that keep tests reliable.

mod admin;
pub(crate) mod audit;
mod browser;
mod client;
mod command;
pub(crate) mod crashes;
pub(crate) mod daemon;
mod dlq;
mod endpoint;
mod environment;
pub(crate) mod gate;
mod mount;
mod mqtt;
mod ports;
mod proxy;
mod raw;
pub(crate) mod recipe;
mod requests;
mod rig;
mod sandbox;
mod segments;
mod server;
mod settings;
pub(crate) mod shell;
mod subscriber;
#[cfg(target_os = "linux")]
mod terminal;
mod tools;
mod trace;
pub(crate) mod wait;

pub(crate) use admin::{Metrics, Readiness, request};
pub(crate) use browser::Browser;
pub(crate) use client::{Client, Stored};
pub(crate) use command::{CommandOutput, Jetsink, jetsink};
pub(crate) use daemon::Daemon;
pub(crate) use dlq::{dlq, dlq_command, letter, start_dlq};
pub(crate) use endpoint::{Endpoint, Request};
pub(crate) use environment::{clean_command, number_from_env};
pub(crate) use mount::Tmpfs;
pub(crate) use mqtt::{MqttClient, MqttPublish};
pub(crate) use ports::free_port;
pub(crate) use proxy::Proxy;
pub(crate) use raw::RawClient;
pub(crate) use rig::{
    ACK_WAIT_NANOS, DUPLICATE_WINDOW_NANOS, Rig, RigPlan, on_both, oversized, small,
};
pub(crate) use sandbox::Sandbox;
pub(crate) use segments::{Record, records, sequences, whole_records};
pub(crate) use server::{Server, ServerKind, ServerPlan, copy_folder};
pub(crate) use settings::Settings;
pub(crate) use subscriber::Subscriber;
#[cfg(target_os = "linux")]
pub(crate) use terminal::Terminal;
pub(crate) use tools::{curl, output_of, tool};
pub(crate) use trace::Trace;
pub(crate) use wait::{
    DEADLINE, ensure, eventually, eventually_promptly, holds_until, pace, stays, within,
};

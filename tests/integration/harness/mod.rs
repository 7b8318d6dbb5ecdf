//! Code that the integration tests share: it starts real servers and the real daemon, and reads the state of both.
//!
//! Everything lives in temp folders and on loopback ports of its own; every process is ended by its pid when its owner is
//! dropped. .github/CONTRIBUTING.md has the rules that keep tests reliable.

mod admin;
pub(crate) mod audit;
mod browser;
mod bucket;
mod clickhouse;
mod client;
mod collector;
mod command;
pub(crate) mod crashes;
pub(crate) mod daemon;
mod endpoint;
pub(crate) mod gate;
pub(crate) mod iceberg;
#[cfg(feature = "kafka")]
mod kafka;
mod mosquitto;
mod mount;
mod mqtt;
mod mysql;
mod opensearch;
mod ports;
pub(crate) mod postgres;
mod proxy;
mod raw;
mod rig;
mod segments;
mod server;
mod settings;
mod subscriber;
#[cfg(target_os = "linux")]
mod terminal;
mod tools;
mod trace;
pub(crate) mod wait;

pub(crate) use admin::{Metrics, Readiness, request};
pub(crate) use browser::Browser;
pub(crate) use bucket::Bucket;
pub(crate) use clickhouse::Clickhouse;
pub(crate) use client::{Client, Stored};
pub(crate) use collector::Collector;
pub(crate) use command::{Ran, dlq, letter, start_dlq};
pub(crate) use daemon::Daemon;
pub(crate) use endpoint::{Endpoint, Request};
pub(crate) use iceberg::{IcebergCatalog, IcebergReader};
#[cfg(feature = "kafka")]
pub(crate) use kafka::{Isolation, Kafka, KafkaClient, PLAIN_PASSWORD, stream_sequence_of};
pub(crate) use mosquitto::Mosquitto;
pub(crate) use mount::Tmpfs;
pub(crate) use mqtt::{MqttClient, MqttPublish};
pub(crate) use mysql::Mysql;
pub(crate) use opensearch::OpenSearch;
pub(crate) use ports::free_port;
pub(crate) use postgres::{Pooler, Postgres};
pub(crate) use proxy::Proxy;
pub(crate) use raw::RawClient;
pub(crate) use rig::{
    ACK_WAIT_NANOS, DUPLICATE_WINDOW_NANOS, Rig, RigPlan, on_both, oversized, small,
};
pub(crate) use segments::{Record, records, sequences, whole_records};
pub(crate) use server::{Server, ServerKind, ServerPlan, copy_folder};
pub(crate) use settings::Settings;
pub(crate) use subscriber::Subscriber;
#[cfg(target_os = "linux")]
pub(crate) use terminal::Terminal;
pub(crate) use tools::{output_of, tool};
pub(crate) use trace::Trace;
pub(crate) use wait::{SOON, eventually, stays, within};

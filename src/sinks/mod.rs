//! Sinks: where jetsink stores records.
//!
//! A sink is a folder here and one line in the list below. No other file of jetsink names it. docs/guides/writing-a-sink.md
//! builds one.

#[cfg(feature = "clickhouse")]
pub mod clickhouse;
mod disk;
mod driver;
/// The sink that docs/guides/writing-a-sink.md builds.
#[cfg(test)]
#[path = "../../tests/example_sink.rs"]
pub mod example_sink;
pub mod file;
pub mod files;
#[cfg(test)]
#[path = "../../tests/compatibility/frozen_sinks.rs"]
mod frozen_sinks;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "mqtt")]
pub mod mqtt;
pub mod nats;
#[cfg(feature = "object_store")]
pub mod object_store;
#[cfg(feature = "postgres")]
pub mod postgres;
mod registry;
mod settings;
#[cfg(feature = "sqlite")]
pub mod sqlite;
pub mod stdout;
#[cfg(any(feature = "clickhouse", feature = "postgres", feature = "sqlite"))]
pub mod table;
#[cfg(any(
    feature = "clickhouse",
    feature = "http",
    feature = "mqtt",
    feature = "object_store",
    feature = "otlp",
    feature = "postgres"
))]
pub mod tls;
#[cfg(any(
    feature = "clickhouse",
    feature = "http",
    feature = "mqtt",
    feature = "object_store",
    feature = "postgres"
))]
mod url;
mod version_0_1;
#[cfg(any(
    feature = "clickhouse",
    feature = "http",
    feature = "object_store",
    feature = "otlp"
))]
mod web;

pub use disk::Partition;
pub use settings::{BatchDefaults, DestinationCheck, OpenError, SinkSettings};
#[cfg(feature = "otlp")]
pub(crate) use web::plain_client;

// Paths of version 0.1.0.
#[doc(hidden)]
pub use crate::record::{PayloadMode, Record};

registry::sinks! {
    file: file::FileSettings,
    #[cfg(feature = "clickhouse")]
    clickhouse: clickhouse::ClickhouseSettings,
    files: files::FilesSettings,
    #[cfg(feature = "http")]
    http: http::HttpSettings,
    #[cfg(feature = "mqtt")]
    mqtt: mqtt::MqttSettings,
    nats: nats::NatsSettings,
    #[cfg(feature = "object_store")]
    object_store: object_store::ObjectStoreSettings,
    #[cfg(feature = "postgres")]
    postgres: postgres::PostgresSettings,
    #[cfg(feature = "sqlite")]
    sqlite: sqlite::SqliteSettings,
    stdout: stdout::StdoutSettings,
}

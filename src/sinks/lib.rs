//! The list of the sinks, and the `[sink]` table of the configuration that is made from it.
//!
//! A sink is a crate in a directory here, and one line in the list below. A sink with a driver of its
//! own also has a Cargo feature. No sink knows another one. docs/guides/writing-a-sink.md builds a sink.
//!
//! These crates are no sinks:
//!
//! | directory | what it holds |
//! |---|---|
//! | `contract/` | what a sink implements; the rest of jetsink knows nothing else of it |
//! | `kit/` | the write loop, directories, file formats and TLS |
//! | `web/` | HTTP, OAuth and the clients of buckets |
//! | `table/`, `sql_text/` | what the databases share; the tokenizer of SQL |
//! | `parquet/` | the writer of Parquet files |
//!
//! [`SinkTable`] gives the chosen sink's facts and abilities. [`shorthand`] finds the sink of `--to`,
//! [`setting_flags`] says what other flags mean for it, and [`archive`] opens its files for a restore.

mod absent;
pub mod archive;
mod destination;
mod registry;
pub mod setting_flags;
pub mod shorthand;
mod stored_sequences;

use jetsink_sinks_contract::SinkSettings;

pub(crate) use self::absent::NO_SINK;
pub use self::stored_sequences::{SequenceCollector, stored_sequences};

registry::sinks! {
    file: jetsink_sinks_file::FileSettings,
    #[cfg(feature = "clickhouse")]
    clickhouse: jetsink_sinks_table::Sql<jetsink_sinks_clickhouse::ClickhouseSettings>,
    custom: jetsink_sinks_custom::CustomSettings,
    #[cfg(feature = "elasticsearch")]
    elasticsearch: jetsink_sinks_elasticsearch::ElasticsearchSettings,
    exec: jetsink_sinks_exec::ExecSettings,
    files: jetsink_sinks_files::FilesSettings,
    #[cfg(feature = "http")]
    http: jetsink_sinks_http::HttpSettings,
    #[cfg(feature = "iceberg")]
    iceberg: jetsink_sinks_iceberg::IcebergSettings,
    #[cfg(feature = "kafka")]
    kafka: jetsink_sinks_kafka::KafkaSettings,
    #[cfg(feature = "mqtt")]
    mqtt: jetsink_sinks_mqtt::MqttSettings,
    #[cfg(feature = "mysql")]
    mysql: jetsink_sinks_table::Sql<jetsink_sinks_mysql::MysqlSettings>,
    nats: jetsink_sinks_nats::NatsSettings,
    #[cfg(feature = "object_store")]
    object_store: jetsink_sinks_object_store::ObjectStoreSettings,
    #[cfg(feature = "postgres")]
    postgres: jetsink_sinks_table::Sql<jetsink_sinks_postgres::PostgresSettings>,
    #[cfg(feature = "sqlite")]
    sqlite: jetsink_sinks_table::Sql<jetsink_sinks_sqlite::SqliteSettings>,
    stdout: jetsink_sinks_stdout::StdoutSettings,
}

//! Sinks: where jetsink stores records.
//!
//! A sink is a directory here and one line in the list below. A sink with a driver of its own also
//! has a Cargo feature, which enables the parts of [`kit`] that it needs. [`kit`] and [`table`] are no
//! sinks: they hold what sinks share. docs/guides/writing-a-sink.md builds a sink.
//!
//! The rest of jetsink knows a sink by three things: the [`SinkSettings`] that every sink implements,
//! the [`SinkFacts`] that it states, and the [`Abilities`] that only some have.

mod abilities;
mod absent;
mod address;
pub(crate) mod archive;
#[cfg(feature = "clickhouse")]
pub mod clickhouse;
mod copy_route;
pub mod custom;
pub(crate) mod deletes;
#[cfg(feature = "elasticsearch")]
pub mod elasticsearch;
/// The sink that docs/guides/writing-a-sink.md builds.
#[cfg(test)]
#[path = "../../tests/example_sink.rs"]
pub mod example_sink;
pub mod exec;
mod facts;
pub mod file;
mod file_destination;
pub mod files;
pub(crate) mod hazard;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "iceberg")]
pub mod iceberg;
mod input;
#[cfg(feature = "kafka")]
pub mod kafka;
pub mod kit;
mod last_write;
mod message_list;
pub(crate) mod misreading;
#[cfg(feature = "mqtt")]
pub mod mqtt;
#[cfg(feature = "mysql")]
pub mod mysql;
pub mod nats;
#[cfg(feature = "object_store")]
pub mod object_store;
#[cfg(feature = "postgres")]
pub mod postgres;
mod read_back;
mod registry;
mod rows;
pub(crate) mod setting_flags;
mod settings;
mod shorthand;
#[cfg(feature = "sqlite")]
pub mod sqlite;
pub mod stdout;
mod stored_sequences;
pub mod table;

pub(crate) use self::nats::{RestoreTarget, StreamCopy};
pub use self::table::fill::{ColumnFill, Filled};
pub use self::table::outline::TableOutline;
pub(crate) use self::table::outline::{ColumnLimits, LateMessageRisk};
pub use abilities::Abilities;
pub(crate) use absent::NO_SINK;
pub(crate) use address::SinkAddress;
pub use copy_route::CopyRoute;
pub(crate) use custom::register as register_custom_sink;
pub use custom::{CustomSink, Message, SinkError};
pub(crate) use exec::tester as plugin_tester;
pub(crate) use facts::{
    BatchDefaults, CommandFacts, DeliveryNeeds, DestinationKind, ExclusiveUse, LateWrite,
    RecordKey, Sharing, WrittenIn,
};
pub use facts::{FactsContext, SinkFacts};
pub(crate) use file_destination::{ColumnDifferences, UnrecognizedContents};
pub use input::SinkInput;
pub use kit::disk::Partition;
pub(crate) use kit::disk::refresh_state_times;
#[cfg(feature = "object_store")]
pub(crate) use kit::parquet::file::{ParquetFile, ParquetFileError};
#[cfg(feature = "otlp")]
pub(crate) use kit::web::plain_client;
pub use last_write::LastWriteWins;
pub(crate) use message_list::{ListedData, MessageList};
pub use read_back::{
    ReadBack, ReadBackError, ReadScope, RecordShape, RecordTime, RecordVisitor, RowKey,
    StoredRecord,
};
pub use rows::{RowValue, TableRows};
pub use settings::{DestinationCheck, OpenError, Outage, RowCheck, SinkSettings};
pub(crate) use shorthand::{Address, Destination, Forms, Shorthand};
pub(crate) use stored_sequences::{SequenceCollector, stored_sequences};

registry::sinks! {
    file: file::FileSettings,
    #[cfg(feature = "clickhouse")]
    clickhouse: clickhouse::ClickhouseSettings,
    custom: custom::CustomSettings,
    #[cfg(feature = "elasticsearch")]
    elasticsearch: elasticsearch::ElasticsearchSettings,
    exec: exec::ExecSettings,
    files: files::FilesSettings,
    #[cfg(feature = "http")]
    http: http::HttpSettings,
    #[cfg(feature = "iceberg")]
    iceberg: iceberg::IcebergSettings,
    #[cfg(feature = "kafka")]
    kafka: kafka::KafkaSettings,
    #[cfg(feature = "mqtt")]
    mqtt: mqtt::MqttSettings,
    #[cfg(feature = "mysql")]
    mysql: mysql::MysqlSettings,
    nats: nats::NatsSettings,
    #[cfg(feature = "object_store")]
    object_store: object_store::ObjectStoreSettings,
    #[cfg(feature = "postgres")]
    postgres: postgres::PostgresSettings,
    #[cfg(feature = "sqlite")]
    sqlite: sqlite::SqliteSettings,
    stdout: stdout::StdoutSettings,
}

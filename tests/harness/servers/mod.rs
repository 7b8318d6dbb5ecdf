//! The destination servers that tests/tools.sh installs.

mod bucket;
mod clickhouse;
mod collector;
mod debezium;
mod elasticsearch;
pub mod iceberg;
#[cfg(feature = "kafka")]
mod kafka;
mod mosquitto;
mod mysql;
pub mod postgres;
mod search;
mod seaweedfs;
mod template;

pub use bucket::Bucket;
pub use clickhouse::Clickhouse;
pub use collector::Collector;
pub use debezium::Debezium;
pub use iceberg::{IcebergCatalog, IcebergReader};
#[cfg(feature = "kafka")]
pub use kafka::{Isolation, Kafka, KafkaClient, PLAIN_PASSWORD, stream_sequence_of};
pub use mosquitto::Mosquitto;
pub use mysql::Mysql;
pub use postgres::{Pooler, Postgres};
/// Cargo has no optional dev-dependencies, so the tests get the client from here.
#[cfg(feature = "kafka")]
pub use rdkafka;
pub use search::{SearchEngine, SearchServer};

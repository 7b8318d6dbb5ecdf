//! The destination servers that tests/tools.sh installs. The default tests omit this module.

mod bucket;
mod clickhouse;
mod collector;
mod debezium;
mod elasticsearch;
pub(crate) mod iceberg;
#[cfg(feature = "kafka")]
mod kafka;
mod mosquitto;
mod mysql;
pub(crate) mod postgres;
mod search;
mod seaweedfs;
mod template;

pub(crate) use bucket::Bucket;
pub(crate) use clickhouse::Clickhouse;
pub(crate) use collector::Collector;
pub(crate) use debezium::Debezium;
pub(crate) use iceberg::{IcebergCatalog, IcebergReader};
#[cfg(feature = "kafka")]
pub(crate) use kafka::{Isolation, Kafka, KafkaClient, PLAIN_PASSWORD, stream_sequence_of};
pub(crate) use mosquitto::Mosquitto;
pub(crate) use mysql::Mysql;
pub(crate) use postgres::{Pooler, Postgres};
pub(crate) use search::{SearchEngine, SearchServer};

//! Each sink with its real destination. `databases` and `networked` test several sinks alike.

pub(crate) mod clickhouse;
mod databases;
pub(crate) mod exec;
pub(crate) mod elasticsearch;
mod file;
pub(crate) mod http;
pub(crate) mod mqtt;
pub(crate) mod mysql;
mod networked;
pub(crate) mod object_store;
pub(crate) mod postgres;

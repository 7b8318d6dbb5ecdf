//! Each sink with its real destination. `databases` and `networked` test several sinks alike.

pub(crate) mod clickhouse;
mod databases;
mod file;
pub(crate) mod http;
mod kafka;
pub(crate) mod mqtt;
mod networked;
pub(crate) mod object_store;
pub(crate) mod postgres;

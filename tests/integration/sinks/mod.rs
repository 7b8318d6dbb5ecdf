//! Each sink with its real destination. `databases` and `networked` test several sinks alike.

pub(crate) mod clickhouse;
mod column_types;
mod databases;
mod distance;
mod distant_databases;
pub(crate) mod elasticsearch;
mod exact_values;
pub(crate) mod exec;
mod file;
pub(crate) mod http;
mod http_apis;
mod http_deletes;
mod http_recipes;
mod http_responses;
pub(crate) mod iceberg;
pub(crate) mod kafka;
mod ledger;
mod mirrors;
pub(crate) mod mqtt;
pub(crate) mod mysql;
mod networked;
pub(crate) mod object_store;
pub(crate) mod postgres;
mod reused_sequences;
mod same_row;
mod statement_timeouts;
pub(crate) mod user_tables;

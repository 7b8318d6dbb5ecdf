//! `jetsink audit` against real servers and sinks.

mod buckets;
mod bulk;
mod clickhouse;
mod damage;
mod discards;
mod doubts;
mod files;
mod tables;

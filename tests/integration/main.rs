//! Integration tests: the real daemon against real servers. One file per behaviour.

#[cfg(test)]
mod ack_all;
#[cfg(test)]
mod ack_refused;
#[cfg(test)]
mod ack_wait;
#[cfg(test)]
mod advisories;
#[cfg(test)]
mod blame;
#[cfg(test)]
mod canaries;
#[cfg(test)]
mod changed_durable;
#[cfg(test)]
mod clickhouse_sink;
#[cfg(test)]
mod config_import;
#[cfg(test)]
mod consumer;
#[cfg(test)]
mod created_time;
#[cfg(test)]
mod databases;
#[cfg(test)]
mod dead_letter_commands;
#[cfg(test)]
mod dead_letter_rules;
#[cfg(test)]
mod dead_letter_size;
#[cfg(test)]
mod dead_letter_stream;
#[cfg(test)]
mod denied_under_way;
#[cfg(test)]
mod dlq_broken;
#[cfg(test)]
mod dlq_change;
#[cfg(test)]
mod dlq_harmless;
#[cfg(test)]
mod dlq_init;
#[cfg(test)]
mod dlq_newer;
#[cfg(test)]
mod dlq_night;
#[cfg(test)]
mod dlq_parts;
#[cfg(test)]
mod dlq_read;
#[cfg(test)]
mod dlq_redrive;
#[cfg(test)]
mod dlq_scale;
#[cfg(test)]
mod dlq_shared;
#[cfg(test)]
mod dlq_since;
#[cfg(test)]
mod dlq_through;
#[cfg(test)]
mod dlq_watched;
#[cfg(test)]
mod dlq_whole;
#[cfg(test)]
mod drain;
#[cfg(test)]
mod earlier_version;
#[cfg(test)]
mod existing_durable;
#[cfg(test)]
mod failures;
#[cfg(test)]
mod few_deliveries;
#[cfg(test)]
mod getting_started;
#[cfg(test)]
mod given_up;
#[cfg(test)]
mod gone;
#[cfg(test)]
mod handled_files;
#[cfg(test)]
mod harness;
#[cfg(test)]
mod harness_works;
#[cfg(test)]
mod headers_only;
#[cfg(test)]
mod http_sink;
#[cfg(test)]
mod input_files;
#[cfg(test)]
mod interest;
#[cfg(test)]
mod leaf_link;
#[cfg(test)]
mod logs_unread;
#[cfg(test)]
mod markers;
#[cfg(test)]
mod memory_kept;
#[cfg(test)]
mod monitoring;
#[cfg(test)]
mod mqtt_gateway;
#[cfg(test)]
mod mqtt_sink;
#[cfg(test)]
mod nats_bind;
#[cfg(test)]
mod nats_command;
#[cfg(test)]
mod nats_pull;
#[cfg(test)]
mod nats_settle;
#[cfg(test)]
mod nats_wire;
#[cfg(test)]
mod networked;
#[cfg(test)]
mod object_store;
#[cfg(test)]
mod object_stores;
#[cfg(test)]
mod order_of_calls;
#[cfg(test)]
mod pinned;
#[cfg(test)]
mod postgres_sink;
#[cfg(test)]
mod preflight;
#[cfg(test)]
mod pull_limits;
#[cfg(test)]
mod reason_codes;
#[cfg(test)]
mod reload;
#[cfg(test)]
mod republish;
#[cfg(test)]
mod secret_urls;
#[cfg(test)]
mod server_trouble;
#[cfg(test)]
mod sign_in;
#[cfg(test)]
mod signed_messages;
#[cfg(test)]
mod sink_down;
#[cfg(test)]
mod slow_link;
#[cfg(test)]
mod standstill;
#[cfg(test)]
mod status;
#[cfg(test)]
mod systemd;
#[cfg(test)]
mod tools;
#[cfg(test)]
mod torn_line;
#[cfg(test)]
mod traces;
#[cfg(test)]
mod unanswered;
#[cfg(test)]
mod undeliverable;
#[cfg(test)]
mod user_tables;
#[cfg(test)]
mod white_space;

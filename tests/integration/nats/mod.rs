//! The client module `nats`, and the peculiarities of servers that it must cope with.

mod bind;
mod creation_time;
pub(crate) mod fixture;
mod leaf_node;
mod mqtt_gateway;
mod pull;
mod republish;
mod settle;
mod subject_whitespace;
pub(crate) mod unreadable_messages;

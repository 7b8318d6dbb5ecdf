//! Assesses streams and consumers. Nothing here does I/O: `jetsink-nats` fetches the state
//! from the server, and these modules say what it means.
//!
//! | module | question |
//! |---|---|
//! | [`api`] | What did the server respond? |
//! | [`connection`] | How does `[nats]` say to reach the server? |
//! | [`preflight`] | Do stream, consumer and permissions fit the configuration? |
//! | [`watch`] | What has changed since the last poll, and were messages lost? |

pub mod api;
pub mod connection;
pub mod preflight;
pub mod watch;

//! The real daemon at a real nats-server: the way of a message, and what must survive a crash.
//!
//! `cargo test` runs these tests. They must pass with every server from 2.9.10 on, without root,
//! mounts or other programs. Everything else belongs in tests/integration.

#[cfg(test)]
mod audit;
#[cfg(test)]
mod checks;
#[cfg(test)]
mod crash_points;
#[cfg(test)]
mod custom_sink;
#[cfg(test)]
mod dead_letters;
#[cfg(test)]
mod debug_log;
#[cfg(test)]
mod destination;
#[cfg(test)]
mod kills;
#[cfg(test)]
mod redrive;
#[cfg(test)]
mod server_restarts;
#[cfg(test)]
mod signatures;
#[cfg(test)]
mod sink_failures;
#[cfg(test)]
mod stops;
#[cfg(test)]
mod transform;

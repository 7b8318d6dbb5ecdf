//! Integration tests: the real daemon against real servers. One folder for each subject, and one
//! file for each behaviour.

#[cfg(test)]
mod authentication;
#[cfg(test)]
mod blame;
#[cfg(test)]
mod commands;
#[cfg(test)]
mod daemon;
#[cfg(test)]
mod dead_letters;
#[cfg(test)]
mod decoding;
#[cfg(test)]
mod delivery;
#[cfg(test)]
mod earlier_version;
#[cfg(test)]
mod encryption;
#[cfg(test)]
mod guides;
#[cfg(test)]
mod harness_works;
#[cfg(test)]
mod jvm;
#[cfg(test)]
mod nats;
#[cfg(test)]
mod observability;
#[cfg(test)]
mod outages;
#[cfg(test)]
mod partitions;
#[cfg(test)]
mod poison;
#[cfg(test)]
mod security;
#[cfg(test)]
mod sinks;

//! Whole set-ups under faults: a cluster whose nodes die in turn, and a long run with a fault every few seconds.
//!
//! `tests/soak.sh SECONDS SEED` runs the soak for longer than the minute it takes among the other tests.

#[cfg(test)]
mod cluster;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod in_flight;
#[cfg(test)]
mod outage;
#[cfg(test)]
mod outcome;
#[cfg(test)]
mod partitions;
#[cfg(test)]
mod pinned;
#[cfg(test)]
mod recovery;
#[cfg(test)]
mod soak;
#[cfg(test)]
mod traffic;

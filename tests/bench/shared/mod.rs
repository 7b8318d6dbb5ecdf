//! Code that the benches with servers share: the messages, the state of the durables, and figures of processes.

mod backlog;
mod process;
pub(crate) mod typed;
mod watch;

use std::time::Duration;

pub(crate) use backlog::{payload, publish, publish_with_headers};
pub(crate) use process::{Bare, peak_rss_kib};
pub(crate) use watch::{DEADLINE, LOOK_EVERY, StreamSnapshot, Watch};

/// Messages a second.
pub(crate) fn per_second(count: u64, elapsed: Duration) -> f64 {
    f64::from(u32::try_from(count).unwrap()) / elapsed.as_secs_f64()
}

/// The median; the upper one of the two when there is an even number.
pub(crate) fn median(mut figures: Vec<f64>) -> Option<f64> {
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied()
}

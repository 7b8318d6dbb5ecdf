//! How much memory a daemon needs (docs/reference/sizing.md#memory).

use std::fmt;

use jetsink_config::Settings;

/// The program, its threads and the caches of the allocator.
const PROCESS_BYTES: usize = 96 << 20;
/// A sink holds an encoded and often a compressed copy of a batch, and the allocator keeps freed
/// memory for a while.
const COPIES_PER_MESSAGE: usize = 4;
/// A pipeline or watcher without messages (docs/internals/performance.md#idle-pipelines).
const IDLE_PIPELINE_BYTES: usize = 896 << 10;
/// The program while all of its pipelines are idle.
const IDLE_PROCESS_BYTES: usize = 48 << 20;

/// The bytes of messages that a pipeline can have in memory.
pub const fn of_messages(settings: &Settings) -> usize {
    let delivery = &settings.delivery;
    let batches = delivery
        .batch_bytes
        .saturating_mul(delivery.max_in_flight_batches);
    batches.saturating_add(delivery.parked_bytes)
}

/// The memory of a daemon while the pipelines of these configuration files have no messages.
pub fn while_idle<'a>(files: impl Iterator<Item = &'a Settings>) -> usize {
    files
        .map(|settings| pipelines_of(settings).saturating_mul(IDLE_PIPELINE_BYTES))
        .fold(IDLE_PROCESS_BYTES, usize::saturating_add)
}

/// A file with partitions has a pipeline for each partition that this daemon normally runs.
fn pipelines_of(settings: &Settings) -> usize {
    let count = settings.consumer.partitions.count.unwrap_or(1);
    let daemons = settings
        .partitioned
        .as_ref()
        .map_or(1, |partitioned| partitioned.daemons);
    usize::try_from(count.div_ceil(daemons.max(1))).unwrap_or(usize::MAX)
}

pub fn in_mebibytes(bytes: usize) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

/// The memory of a daemon while all of its pipelines catch up on large messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peak {
    pub bytes: usize,
}

impl Peak {
    /// Estimates the peak for these configuration files. Of the watchers, only one is assumed to
    /// have a flood of failures.
    pub fn of<'a>(files: impl IntoIterator<Item = &'a Settings>) -> Self {
        let mut has_watcher = false;
        let bytes_per_file = files.into_iter().map(|settings| {
            if settings.consumer.watches() && std::mem::replace(&mut has_watcher, true) {
                return IDLE_PIPELINE_BYTES;
            }
            let pipelines = pipelines_of(settings);
            of_messages(settings).saturating_mul(pipelines.saturating_mul(COPIES_PER_MESSAGE))
        });
        Self {
            bytes: bytes_per_file.fold(PROCESS_BYTES, usize::saturating_add),
        }
    }
}

impl fmt::Display for Peak {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&in_mebibytes(self.bytes))
    }
}

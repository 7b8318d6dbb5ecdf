//! `--partition`, for the commands that work on one durable or one sink.

use clap::Args;
use jetsink_config::Settings;

/// Chooses one partition of the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct PartitionFlag {
    /// With consumer.partitions: only the partition with this number
    #[arg(long, value_name = "NUMBER")]
    partition: Option<u32>,
}

/// The flag does not fit the configuration.
#[derive(Debug, thiserror::Error)]
pub(super) enum PartitionError {
    #[error("--partition needs a configuration with consumer.partitions")]
    NoPartitions,
    #[error("there is no partition {wanted}; they have the numbers 0 to {last}")]
    NoSuchPartition { wanted: u32, last: u32 },
    #[error(
        "{what} works on one durable, and each partition has its own; run it for each, with --partition 0 to --partition {last}"
    )]
    NotChosen { what: &'static str, last: u32 },
}

impl PartitionFlag {
    pub(super) const fn is_given(self) -> bool {
        self.partition.is_some()
    }

    /// The flag as a word of a command line.
    pub(super) fn word(self) -> Option<String> {
        self.partition.map(|number| format!("--partition={number}"))
    }

    /// The settings of the chosen partition. Without the flag they stay as they are.
    pub(super) fn narrow(self, settings: Settings) -> Result<Settings, PartitionError> {
        let Some(wanted) = self.partition else {
            return Ok(settings);
        };
        let last = last_partition(&settings).ok_or(PartitionError::NoPartitions)?;
        let narrowed = settings.of_partition(wanted);
        Ok(Settings {
            warnings: settings.warnings,
            ..narrowed.ok_or(PartitionError::NoSuchPartition { wanted, last })?
        })
    }

    /// As [`narrow`](Self::narrow), for something that cannot work on all partitions at once.
    pub(super) fn choose(
        self,
        settings: Settings,
        what: &'static str,
    ) -> Result<Settings, PartitionError> {
        let settings = self.narrow(settings)?;
        match last_partition(&settings) {
            Some(last) => Err(PartitionError::NotChosen { what, last }),
            None => Ok(settings),
        }
    }
}

impl PartitionError {
    /// Reports it as a wrong use of the command.
    pub(super) fn report(&self) -> std::process::ExitCode {
        super::fail(super::flags::EXIT_USAGE, &self.to_string())
    }
}

/// `None` unless the settings stand for several partitions.
fn last_partition(settings: &Settings) -> Option<u32> {
    settings.partitioned.as_ref()?;
    settings.consumer.partitions.count?.checked_sub(1)
}

//! What a durable remembers of its pipeline. Later releases read this format, so it only grows
//! (docs/reference/formats.md#the-record-of-a-pipeline).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::losses::Losses;
use crate::base::text::{digested_name, short_digest};
use crate::config::{Location, Settings};
use crate::jetstream::api::{ConsumerInfo, RECORD_KEY};
use crate::sinks::LateMessageRisk;
use crate::stages::protection::Protection;
use crate::stages::watch::ReachableSubjects;

/// A longer record has digests in place of names, since every `CONSUMER.INFO` carries it.
const MAX_BYTES_WITH_NAMES: usize = 2048;
const SOURCE_DIGEST_BYTES: usize = 3;
/// An address can have a secret. So short a digest notices a change, but confirms no guess.
const ADDRESS_DIGEST_BYTES: usize = 2;

/// What a changed set-up could lose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PipelineRecord {
    #[serde(flatten)]
    pub(crate) protection: Protection,
    /// Each configured column, with a digest of its source.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) columns: BTreeMap<String, String>,
    /// A replica that follows its source also writes the columns that are not configured.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) follows_source: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) late_messages: Option<LateMessageRisk>,
    /// Whether a late message replaces a newer value, as a PUT does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) last_write_wins: bool,
    /// The settings of the sink that decide what a message does there, such as `delete_when`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) sink_settings: BTreeSet<String>,
    /// As the log shows it. `None` if each daemon has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) destination: Option<String>,
    /// A digest of the whole address. `None` if each daemon has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) address: Option<String>,
    /// A digest of a command's variables, which can choose its destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) environment: Option<String>,
    /// The working directory of a command that has a relative path as an argument.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) directory: Option<String>,
    /// Whether only flags have described the pipeline so far.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) flags: bool,
    /// Alone no sign of a change: a file can move, and another file can take its path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) file: Option<String>,
}

/// How far a description of a pipeline may replace a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Authority {
    /// A file, standard input or variables, which a person has written.
    Deliberate,
    /// Flags or a fresh proposal, from which something is easily missing. They erase neither
    /// safeguards nor the columns of a configuration.
    Provisional,
}

impl Authority {
    pub(super) const fn of(location: &Location) -> Self {
        if location.flags.is_some() || location.is_fresh_proposal {
            Self::Provisional
        } else {
            Self::Deliberate
        }
    }
}

impl PipelineRecord {
    pub(crate) fn of(settings: &Settings) -> Self {
        let (sink, location) = (&settings.sink, &settings.location);
        let outline = sink.chosen().table_outline().unwrap_or_default();
        let columns = outline.values.iter();
        // An MQTT sink names its instance in the client id, which is not part of the destination.
        let is_shared = !settings.has_sink_per_instance || sink.as_mqtt_publisher().is_some();
        let address = is_shared.then(|| sink.secret_address()).flatten();
        let variables = sink.command_variables().filter(|_| is_shared);
        Self {
            protection: Protection::of(&settings.gate),
            columns: columns
                .map(|(name, source)| (name.clone(), source_digest(&source.to_string())))
                .collect(),
            follows_source: outline.follows_source,
            late_messages: outline.late_message_risk(),
            last_write_wins: sink.chosen().last_write_wins().is_some(),
            sink_settings: BTreeSet::from_iter(sink.decisive_settings()),
            destination: is_shared.then(|| sink.chosen().destination()),
            address: address.map(|address| short_digest(&address, ADDRESS_DIGEST_BYTES)),
            environment: variables.map(|text| short_digest(&text, ADDRESS_DIGEST_BYTES)),
            directory: None,
            flags: location.flags.is_some(),
            file: location.file().map(|file| file.display().to_string()),
        }
    }

    /// The record of a process that writes. A check often runs in another directory than the daemon,
    /// so only such a process has the working directory.
    pub(super) fn of_writer(settings: &Settings) -> Self {
        let directory = settings.sink.command_directory();
        let directory = directory.filter(|_| !settings.has_sink_per_instance);
        Self {
            directory: directory.map(|directory| directory.display().to_string()),
            ..Self::of(settings)
        }
    }

    /// `None` if the durable has no record that this release can read.
    pub(crate) fn read(durable: &ConsumerInfo) -> Option<Self> {
        serde_json::from_str(durable.config.metadata.get(RECORD_KEY)?).ok()
    }

    pub(super) fn encode(&self) -> String {
        let text = serde_json::to_string(self).unwrap_or_default();
        if text.len() <= MAX_BYTES_WITH_NAMES {
            return text;
        }
        let mut short = self.clone();
        short.protection.digest_names();
        let columns = short.columns.into_iter();
        short.columns = columns
            .map(|(name, source)| (digested_name(&name), source))
            .collect();
        serde_json::to_string(&short).unwrap_or_default()
    }

    /// The text with which this pipeline replaces the durable's record. `None` if that record stays.
    pub(super) fn replacement_for(
        mut self,
        durable: &ConsumerInfo,
        authority: Authority,
        reach: &ReachableSubjects,
    ) -> Option<String> {
        if let Some(recorded) = Self::read(durable) {
            if recorded.outlasts(&Losses::between(&recorded, &self, reach), authority) {
                return None;
            }
            if self.directory.is_none() && self.address == recorded.address {
                self.directory = recorded.directory;
            }
            if self.flags {
                // The columns of a configuration remain its columns, whoever repeats them.
                (self.flags, self.file) = (recorded.flags, recorded.file);
            }
        }
        Some(self.encode()).filter(|text| durable.config.metadata.get(RECORD_KEY) != Some(text))
    }

    pub(super) fn has_destination_of(&self, other: &Self) -> bool {
        self.address.is_some()
            && (&self.address, &self.destination) == (&other.address, &other.destination)
    }

    /// Whether this record stays when a pipeline with these `losses` runs.
    pub(super) fn outlasts(&self, losses: &Losses, authority: Authority) -> bool {
        authority == Authority::Provisional
            && (losses.has_safeguards() || (losses.has_columns() && !self.flags))
    }
}

/// The spaces of an expression do not count.
fn source_digest(source: &str) -> String {
    short_digest(
        &source.replace(char::is_whitespace, ""),
        SOURCE_DIGEST_BYTES,
    )
}

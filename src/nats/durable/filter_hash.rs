//! Notices commands that derive the same durable, although they skip different messages.

use jetsink_jetstream::api::ConsumerConfig;
use serde_json::{Map, Value};

use crate::durable::metadata;
use crate::settings::ConsumerSettings;

const METADATA_KEY: &str = "jetsink.filter_hash";

/// Adds the hash to the configuration of a new durable.
pub(super) fn record(settings: &ConsumerSettings, config: &mut Map<String, Value>) {
    if let Some(hash) = &settings.filter_hash {
        metadata::insert(config, METADATA_KEY, hash);
    }
}

/// The entry that replaces the hash of a durable. `None` if the durable has no hash.
pub fn filter_entry(durable: &ConsumerConfig, hash: String) -> Option<(&'static str, String)> {
    let has_hash = durable.metadata.contains_key(METADATA_KEY);
    has_hash.then_some((METADATA_KEY, hash))
}

impl ConsumerSettings {
    /// Whether the durable has recorded another hash.
    pub fn has_other_filter_than(&self, durable: &ConsumerConfig) -> bool {
        let recorded = durable.metadata.get(METADATA_KEY);
        let hashes = self.filter_hash.as_ref().zip(recorded);
        hashes.is_some_and(|(own, recorded)| own != recorded)
    }
}

//! Notices commands that derive the same durable, although they skip different messages.

use serde_json::{Map, Value};

use crate::jetstream::api::ConsumerConfig;
use crate::nats::durable::metadata;
use crate::nats::settings::ConsumerSettings;

const METADATA_KEY: &str = "jetsink.filter_hash";

/// Adds the hash to the configuration of a new durable.
pub(super) fn record(settings: &ConsumerSettings, config: &mut Map<String, Value>) {
    if let Some(hash) = &settings.filter_hash {
        metadata::insert(config, METADATA_KEY, hash);
    }
}

/// Returns a warning if the durable has recorded another hash.
pub(super) fn warning(settings: &ConsumerSettings, durable: &ConsumerConfig) -> Option<String> {
    if settings.filter_hash.as_ref()? == durable.metadata.get(METADATA_KEY)? {
        return None;
    }
    Some(format!(
        "durable {name} was created with another filter, and this command does not get the messages that \
         the other filter has stored or skipped. For a separate job, add --durable NEW_NAME; to continue \
         with the new filter, add --durable {name}",
        name = settings.durable
    ))
}

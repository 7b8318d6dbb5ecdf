//! Writes jetsink's own entries into the metadata or the description of a consumer.
//!
//! The server can only replace the whole configuration, and the consumer then takes on the limits
//! that its stream has got meanwhile. An inactive threshold would delete it, so an update has
//! conditions (adr/0041).

use futures_util::future::try_join;
use jetsink_jetstream::api::{ConsumerInfo, WholeConsumer};
use serde_json::{Map, Value, json};

use crate::client::connect::Connection;
use crate::durable::bind::is_before_2_10;
use crate::error::ApiError;

/// The server allows 128 KiB for all entries, the user's included.
const MAX_VALUE_BYTES: usize = 64 << 10;

/// Why the metadata of a consumer stays as it is.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    #[error("servers before 2.10 keep no metadata")]
    OldServer,
    #[error("jetsink has not created the durable")]
    ForeignConsumer,
    #[error("an update would give the durable the inactive threshold of its stream")]
    ImposedThreshold,
    #[error("the entry is too large for the server")]
    TooLarge,
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// What jetsink notes on one of its consumers.
#[derive(Debug, Default)]
pub struct ConsumerNotes {
    pub metadata: Vec<(&'static str, String)>,
    pub description: Option<String>,
}

impl Connection {
    /// Writes what `notes_for` makes of the consumer's present state, unless the consumer has that
    /// already. The request is sent once, and only on the current subject, so that a denial stays quiet.
    pub async fn annotate(
        &self,
        (stream, durable): (&str, &str),
        notes_for: impl FnOnce(&ConsumerInfo) -> ConsumerNotes,
    ) -> Result<(), MetadataError> {
        let _one_at_a_time = self.annotation_lock.lock().await;
        let info = format!("CONSUMER.INFO.{stream}.{durable}");
        let consumer = self.api.call::<WholeConsumer>(&info, &Value::Null);
        let (source, WholeConsumer { facts, mut config }) =
            try_join(self.api.stream(stream), consumer).await?;
        let mut notes = notes_for(&facts);
        let present = &facts.config;
        notes
            .metadata
            .retain(|(key, value)| present.metadata.get(*key) != Some(value));
        if notes.metadata.is_empty() && notes.description.is_none() {
            return Ok(());
        }
        if !notes.metadata.is_empty() && is_before_2_10(&self.server_version()) {
            return Err(MetadataError::OldServer);
        }
        if !(present.is_of_pipeline() || present.reads_advisories_of_pipeline()) {
            return Err(MetadataError::ForeignConsumer);
        }
        if source.config.consumer_limits.inactive_threshold > 0 {
            return Err(MetadataError::ImposedThreshold);
        }
        for (key, value) in &notes.metadata {
            if !self.has_room_for(value) {
                return Err(MetadataError::TooLarge);
            }
            insert(&mut config, key, value);
        }
        if let Some(description) = notes.description {
            config.insert("description".to_owned(), json!(description));
        }
        let request = json!({ "stream_name": stream, "config": config, "action": "update" });
        let update = format!("CONSUMER.CREATE.{stream}.{durable}");
        self.api.call::<Value>(&update, &request).await?;
        Ok(())
    }

    /// Whether requests and responses with this value stay well within the server's limits.
    pub(super) fn has_room_for(&self, value: &str) -> bool {
        value.len() <= MAX_VALUE_BYTES.min(self.max_payload() / 8)
    }
}

/// Adds an entry to the configuration of a consumer. Servers before 2.10 ignore metadata.
pub(super) fn insert(config: &mut Map<String, Value>, key: &str, value: &str) {
    if let Value::Object(metadata) = config.entry("metadata").or_insert_with(|| json!({})) {
        metadata.insert(key.to_owned(), json!(value));
    }
}

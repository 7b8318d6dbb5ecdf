//! Moves a durable back, by replacing it with one of the same name and settings.
//!
//! `CONSUMER.RESET` would need server 2.14, and cannot go below the start with which the durable was
//! created. While the durable is gone, a *spare* consumer has its configuration, so that the next
//! start can finish the work of a process that was killed in between.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_jetstream::api::{
    ConsumerInfo, DurableStart, FIRST_START_KEY, LOAD_END_KEY, REPLACED_KEY, STOP_NOTE_KEY,
    StreamInfo, WholeConsumer, spare_name,
};
use roaring::RoaringTreemap;
use serde_json::{Map, Value, json};

use crate::client::connect::Connection;
use crate::durable::bind::{check_configuration, is_before_2_10, refuse_imposed_threshold};
use crate::durable::create::send_configuration;
use crate::durable::metadata;
use crate::error::{ApiError, NatsError};
use crate::settings::ConsumerSettings;

/// The spare consumer of a durable. Nothing has happened to the durable yet.
#[derive(Debug)]
pub struct Spare<'a> {
    connection: &'a Connection,
    settings: &'a ConsumerSettings,
    config: Map<String, Value>,
}

/// What the successor of a durable has of its own.
#[derive(Debug)]
pub struct Successor {
    pub start: DurableStart,
    pub description: String,
    /// The sequences that the pipeline is to skip.
    pub replaced: RoaringTreemap,
}

impl Successor {
    /// Whether the server can store the list of sequences.
    pub fn fits(&self, connection: &Connection) -> bool {
        self.replaced_entry().is_none_or(|entry| {
            connection.has_room_for(&entry) && !is_before_2_10(&connection.server_version())
        })
    }

    fn replaced_entry(&self) -> Option<String> {
        let mut bytes = Vec::new();
        self.replaced.serialize_into(&mut bytes).ok()?;
        (!self.replaced.is_empty()).then(|| STANDARD.encode(bytes))
    }
}

impl<'a> Spare<'a> {
    /// Creates the spare, with the configuration that the durable's successor will have.
    ///
    /// # Errors
    /// The durable differs from `settings`, or the server refuses a request that the move needs.
    pub async fn create(
        connection: &'a Connection,
        settings: &'a ConsumerSettings,
        stream: &StreamInfo,
        successor: &Successor,
    ) -> Result<Self, NatsError> {
        let durable = read(connection, settings, &settings.durable).await?;
        check_configuration(settings, &durable.facts)?;
        refuse_imposed_threshold(Some(stream))?;
        let mut config = durable.config;
        config.insert("description".to_owned(), json!(successor.description));
        if !is_before_2_10(&connection.server_version()) {
            move_start(&mut config, &durable.facts, successor);
        } else if successor.start != durable.facts.config.start() {
            return Err(NatsError::Settings(
                "with another start, the durable would differ from its settings, which only \
                 nats-server 2.10 or later can record; leave --since and --from-sequence out"
                    .to_owned(),
            ));
        }
        let spare = Self {
            connection,
            settings,
            config,
        };
        let name = spare_name(&settings.durable);
        // This removes an outdated spare, and shows that the user may delete consumers.
        spare.delete(&name).await?;
        spare.create_as(&name).await?;
        Ok(spare)
    }

    /// Finishes a move that was interrupted while the durable was gone.
    ///
    /// # Errors
    /// [`ApiError::ConsumerNotFound`] if the durable has no spare.
    pub async fn restore_durable(
        connection: &'a Connection,
        settings: &'a ConsumerSettings,
    ) -> Result<(), ApiError> {
        let found = read(connection, settings, &spare_name(&settings.durable)).await?;
        let spare = Self {
            connection,
            settings,
            config: found.config,
        };
        spare.become_durable().await.map(drop)
    }

    /// Returns the new durable.
    pub async fn replace_durable(self) -> Result<ConsumerInfo, ApiError> {
        self.delete(&self.settings.durable).await?;
        self.become_durable().await
    }

    /// Leaves the durable as it is.
    pub async fn discard(self) -> Result<(), ApiError> {
        self.delete(&spare_name(&self.settings.durable)).await
    }

    async fn become_durable(self) -> Result<ConsumerInfo, ApiError> {
        let durable = self.create_as(&self.settings.durable).await?;
        self.discard().await?;
        Ok(durable)
    }

    async fn create_as(&self, name: &str) -> Result<ConsumerInfo, ApiError> {
        let mut config = self.config.clone();
        config.insert("name".to_owned(), json!(name));
        config.insert("durable_name".to_owned(), json!(name));
        let names = (self.settings.stream.as_str(), name);
        send_configuration(&self.connection.api, names, config.into(), "create").await
    }

    async fn delete(&self, name: &str) -> Result<(), ApiError> {
        let operation = format!("CONSUMER.DELETE.{}.{name}", self.settings.stream);
        match self.connection.api.call(&operation, &Value::Null).await {
            Ok::<Value, _>(_) | Err(ApiError::ConsumerNotFound) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

async fn read(
    connection: &Connection,
    settings: &ConsumerSettings,
    name: &str,
) -> Result<WholeConsumer, ApiError> {
    let operation = format!("CONSUMER.INFO.{}.{name}", settings.stream);
    connection.api.call(&operation, &Value::Null).await
}

/// Turns the configuration of `durable` into that of its successor.
fn move_start(config: &mut Map<String, Value>, durable: &ConsumerInfo, successor: &Successor) {
    let start = &successor.start;
    config.insert("deliver_policy".to_owned(), json!(start.deliver_policy));
    config.insert("opt_start_seq".to_owned(), json!(start.opt_start_seq));
    config.insert("opt_start_time".to_owned(), json!(start.opt_start_time));
    config.retain(|_, value| !value.is_null());
    // The settings still describe the first start.
    let first_start = json!(durable.config.first_start()).to_string();
    metadata::insert(config, FIRST_START_KEY, &first_start);
    metadata::insert(config, LOAD_END_KEY, &durable.furthest().to_string());
    // The delivery counts begin again.
    if let Some(Value::Object(entries)) = config.get_mut("metadata") {
        entries.remove(STOP_NOTE_KEY);
        entries.remove(REPLACED_KEY);
    }
    if let Some(entry) = successor.replaced_entry() {
        metadata::insert(config, REPLACED_KEY, &entry);
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize as _;

    use super::*;

    fn durable(config: &Value, position: u64) -> WholeConsumer {
        let position = json!({ "consumer_seq": 0, "stream_seq": position });
        let response = json!({ "created": "", "config": config, "delivered": position, "ack_floor": position });
        WholeConsumer::deserialize(response).unwrap()
    }

    fn moved(mut old: WholeConsumer, sequence: u64) -> WholeConsumer {
        let successor = Successor {
            start: DurableStart::at_sequence(sequence),
            description: String::new(),
            replaced: RoaringTreemap::from([sequence + 1]),
        };
        move_start(&mut old.config, &old.facts, &successor);
        durable(&old.config.into(), sequence - 1)
    }

    #[test]
    fn a_moved_durable_keeps_its_settings_its_first_start_and_its_furthest_position() {
        let config = json!({
            "deliver_policy": "by_start_time", "opt_start_time": "2026-01-01T00:00:00Z", "future": 1,
            "metadata": { "owner": "billing", STOP_NOTE_KEY: "{}" },
        });
        let first = durable(&config, 90);
        let third = moved(moved(first.clone(), 20), 5);
        assert_eq!(third.facts.config.start(), DurableStart::at_sequence(5));
        assert_eq!(third.facts.config.first_start(), first.facts.config.start());
        assert_eq!(third.facts.load_end(), Some(90));
        assert!(!third.facts.is_unused());
        assert_eq!(Vec::from_iter(third.facts.config.replaced_sequences()), [6]);
        assert_eq!(third.config["future"], 1);
        assert_eq!(third.facts.config.metadata["owner"], "billing");
        assert!(!third.facts.config.metadata.contains_key(STOP_NOTE_KEY));
    }
}

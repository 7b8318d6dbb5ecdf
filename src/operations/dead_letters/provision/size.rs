//! Gives a new dead-letter stream a size limit, so that an incident cannot fill the server and stop
//! every producer.

use super::creation::{DEFAULT_BYTES, STORAGE_DIVISOR, create};
use super::streams::StreamPlan;
use super::{Event, Provision};
use crate::base::error::chain;
use crate::jetstream::api::{AccountInfo, StreamConfig};
use crate::jetstream::preflight::resize_command;
use crate::nats::{NatsError, stream_configuration, update_stream};
use crate::operations::dead_letters::DlqError;

/// What a dead letter needs beside its payload in Base64.
const LETTER_OVERHEAD_BYTES: u64 = 128 << 10;

impl Provision<'_> {
    /// Returns the plan that the server has accepted.
    pub(super) async fn create_with_default_size(
        &mut self,
        wanted: &StreamPlan,
    ) -> Result<StreamPlan, DlqError> {
        let largest_letter = self.connection.max_payload() as u64 * 4 / 3 + LETTER_OVERHEAD_BYTES;
        let share = |storage: u64| {
            (storage / STORAGE_DIVISOR)
                .min(DEFAULT_BYTES)
                .max(largest_letter)
        };
        let stated = unreserved(&self.account, wanted.replicas);
        // A server does not state its own limit, but refuses a reservation beyond it.
        let first_size = stated.map_or(DEFAULT_BYTES * STORAGE_DIVISOR, share);
        let plan = StreamPlan {
            max_bytes: Some(first_size),
            min_default_bytes: largest_letter,
            ..wanted.clone()
        };
        let name = &wanted.name;
        let mut created = match create(self.connection, &plan, &AccountInfo::default()).await {
            Err(DlqError::NotCreated { .. }) => {
                let created = create(self.connection, wanted, &self.account).await?;
                self.events.push(Event::Warning(format!(
                    "warning: no storage is left to reserve for stream {name}; free some, then run: {}",
                    resize_command(name, "max_bytes", largest_letter)
                )));
                return Ok(created);
            }
            created => created?,
        };
        let reserved = created.max_bytes.unwrap_or(first_size);
        let size = share(reserved);
        if stated.is_none() && size < reserved {
            match self.resize(name, size).await {
                Ok(()) => created.max_bytes = Some(size),
                Err(error) => self.events.push(Event::Warning(format!(
                    "warning: stream {name} still reserves {reserved} bytes ({}); run: {}",
                    chain(&error),
                    resize_command(name, "max_bytes", size)
                ))),
            }
        }
        Ok(created)
    }

    async fn resize(&self, name: &str, bytes: u64) -> Result<(), NatsError> {
        let mut config = stream_configuration(self.connection, name)
            .await?
            .unwrap_or_default();
        if let Some(max_bytes) = config.get_mut("max_bytes") {
            *max_bytes = bytes.into();
        }
        update_stream(self.connection, name, &config).await
    }
}

/// The storage that the account has left for each replica. `None`: it states no limit.
fn unreserved(account: &AccountInfo, replicas: u32) -> Option<u64> {
    let stream = StreamConfig {
        num_replicas: usize::try_from(replicas).unwrap_or(1),
        ..StreamConfig::default()
    };
    let (_, limit, used) = account.fill_for(&stream);
    let tier = account
        .tiers
        .get(&format!("R{replicas}"))
        .unwrap_or(account);
    let replicas = u64::from(replicas);
    // The server reports reservations without their replicas, and usage with them.
    let reserved = tier.reserved_storage.saturating_mul(replicas);
    Some(limit?.saturating_sub(used.max(reserved)) / replicas)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_unreserved_storage_counts_replicas() {
        let limited =
            json!({ "storage": 30, "reserved_storage": 100, "limits": { "max_storage": 900 } });
        for (account, replicas, expected) in [
            (json!({ "limits": { "max_storage": -1 } }), 1, None),
            (json!({ "tiers": { "R3": limited } }), 3, Some(800)),
            (limited.clone(), 1, Some(800)),
            (limited, 3, Some(200)),
        ] {
            assert_eq!(
                unreserved(&from_value(account).unwrap(), replicas),
                expected
            );
        }
    }
}

//! Chooses the default `max_bytes` of a new stream: a tenth of the available storage, within
//! bounds. The limit keeps a flood of dead letters from filling the server. It is only a share,
//! because the server reserves all of `max_bytes`.
//!
//! If the account states no storage limit, the stream is created small, enlarged to find out how
//! much the server allows, and then resized to its share.

use jetsink_base::error::chain;
use jetsink_jetstream::api::{AccountInfo, StreamConfig};
use jetsink_jetstream::preflight::resize_command;
use jetsink_nats::{ApiError, Connection, NatsError, stream_configuration, update_stream};
use serde_json::Value;

use super::creation::{DEFAULT_BYTES, MAX_BYTES_TOO_LARGE, STORAGE_DIVISOR, create, lacks_storage};
use super::streams::StreamPlan;
use super::{ProvisionEvent, StreamProvisioner};
use crate::dead_letters::DlqError;

/// The room that a dead letter needs in addition to its payload in Base64.
const LETTER_OVERHEAD_BYTES: u64 = 128 << 10;
/// The size of a stream whose share is not known yet. It stays if the user may not update streams.
const INITIAL_BYTES: u64 = 64 << 20;

/// The bounds of a stream's default size.
#[derive(Clone, Copy)]
struct SizeBounds {
    min: u64,
    max: u64,
}

impl SizeBounds {
    fn share_of(self, storage: u64) -> u64 {
        (storage / STORAGE_DIVISOR).min(self.max).max(self.min)
    }
}

impl StreamProvisioner<'_> {
    /// Creates a stream whose size no flag has set. Returns the plan that the server has accepted.
    pub(super) async fn create_with_default_size(
        &mut self,
        wanted: &StreamPlan,
    ) -> Result<StreamPlan, DlqError> {
        let bounds = match wanted.max_bytes {
            Some(max) => SizeBounds {
                min: wanted.min_default_bytes,
                max,
            },
            // A dead-letter stream must have room for the largest letter.
            None => SizeBounds {
                min: self.connection.max_payload() as u64 * 4 / 3 + LETTER_OVERHEAD_BYTES,
                max: DEFAULT_BYTES,
            },
        };
        let quota = unreserved(&self.account, wanted.replicas);
        let first_size = match quota {
            Some(storage) => bounds.share_of(storage),
            None => INITIAL_BYTES.max(bounds.min),
        };
        let plan = StreamPlan {
            max_bytes: Some(first_size),
            min_default_bytes: bounds.min,
            ..wanted.clone()
        };
        let name = &wanted.name;
        let (mut created, config) = match create(self.connection, &plan, &AccountInfo::default())
            .await
        {
            Err(DlqError::NotCreated { .. }) if wanted.max_bytes.is_none() => {
                // Not even the minimum can be reserved, so try without a size.
                let (created, _) = create(self.connection, wanted, &self.account).await?;
                self.events.push(ProvisionEvent::Warning(format!(
                    "warning: no storage is left to reserve for stream {name}; free some, then run: {}",
                    resize_command(name, "max_bytes", bounds.min)
                )));
                return Ok(created);
            }
            created => created?,
        };
        if quota.is_none() {
            let reserved = created.max_bytes.unwrap_or(first_size);
            let stream = ResizedStream {
                connection: self.connection,
                name,
                config,
            };
            created.max_bytes = Some(self.resize_to_share(stream, reserved, bounds).await);
        }
        Ok(created)
    }

    /// Probes the server's free storage, and resizes the stream to its share. Returns the resulting
    /// size. A failure only causes a warning.
    async fn resize_to_share(
        &mut self,
        mut stream: ResizedStream<'_>,
        initial: u64,
        bounds: SizeBounds,
    ) -> u64 {
        let name = stream.name;
        let (reserved, last_refusal) = match stream.reserve_most(initial, bounds).await {
            Ok(found) => found,
            Err(error) => {
                let advised = if initial < INITIAL_BYTES {
                    bounds.share_of(initial)
                } else {
                    bounds.max
                };
                self.warn_of_size(name, &error, advised);
                return initial;
            }
        };
        let mut share = bounds.share_of(reserved);
        if last_refusal == Some(MAX_BYTES_TOO_LARGE) {
            // A limit for each stream does not mean that storage is scarce.
            share = share.max(initial);
        }
        if share != reserved
            && let Err(error) = stream.resize(share).await
        {
            self.warn_of_size(name, &error, share);
            return reserved;
        }
        share
    }

    fn warn_of_size(&mut self, name: &str, error: &NatsError, advised_bytes: u64) {
        self.events.push(ProvisionEvent::Warning(format!(
            "warning: stream {name} cannot be resized ({}); if the server can spare the storage, \
             run this before the stream fills: {}",
            chain(error),
            resize_command(name, "max_bytes", advised_bytes)
        )));
    }
}

/// A new stream whose size is being chosen.
struct ResizedStream<'a> {
    connection: &'a Connection,
    name: &'a str,
    /// Only from the latest response, since another job can add its subjects at any time.
    config: Option<Value>,
}

impl ResizedStream<'_> {
    /// A server does not state its own limit, but refuses a reservation beyond it. So this function
    /// enlarges the stream as far as the server allows. It returns that size, and the error code
    /// for the next larger size.
    async fn reserve_most(
        &mut self,
        initial: u64,
        bounds: SizeBounds,
    ) -> Result<(u64, Option<u64>), NatsError> {
        let mut size = bounds.max * STORAGE_DIVISOR;
        let mut last_refusal = None;
        while size > initial {
            match self.resize(size).await {
                Ok(()) => return Ok((size, last_refusal)),
                Err(NatsError::Api(ApiError::Refused(refusal) | ApiError::Server(refusal)))
                    if lacks_storage(refusal.err_code) =>
                {
                    last_refusal = Some(refusal.err_code);
                    size /= 2;
                }
                Err(error) => return Err(error),
            }
        }
        Ok((initial, last_refusal))
    }

    async fn resize(&mut self, bytes: u64) -> Result<(), NatsError> {
        let config = match self.config.take() {
            Some(config) => Some(config),
            None => stream_configuration(self.connection, self.name).await?,
        };
        let mut config = config.unwrap_or_default();
        if let Some(max_bytes) = config.get_mut("max_bytes") {
            *max_bytes = bytes.into();
        }
        self.config = update_stream(self.connection, self.name, &config).await?;
        Ok(())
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

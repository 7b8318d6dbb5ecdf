//! A consumer that serves as the lock of a stream. It delivers nothing, and the server deletes it
//! when its owner stops pulling. The lock allows for this behaviour of the server:
//!
//! - A second creation of a named consumer succeeds as an update on server 2.9, unless it has
//!   another start sequence.
//! - A 2.9 cluster can confirm two simultaneous creations, of which the later one remains. After a
//!   consumer has expired, it also deletes each successor, until it finds none in a check that it
//!   repeats every second.
//! - Pulls restart the `inactive_threshold`, even if they get no message. `CONSUMER.INFO` and
//!   updates do not.

use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_jetstream::api::{ConsumerInfo, REDRIVE_LOCK, StreamInfo};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::bulk::{DELETE_TIMEOUT, nanoseconds};
use crate::client::api::Api;
use crate::client::connect::Connection;
use crate::error::ApiError;

/// The server deletes the consumer after this time without a pull.
pub const LOCK_LIFETIME: Duration = Duration::from_secs(15);
/// Tokens are at least this large, which is beyond the end of any stream. They are less than twice
/// as large, so that every JSON parser keeps them exact.
const MIN_TOKEN: u64 = 1 << 52;
/// An old cluster can confirm two simultaneous creations. After this time, one has replaced the
/// other.
const CLUSTER_SETTLE_TIME: Duration = Duration::from_millis(250);
/// An old cluster repeats the deletion of an expired consumer each second, until it finds none of
/// that name. It would delete a successor that is created within this time.
const CLUSTER_CLEANUP_TIME: Duration = Duration::from_secs(2);

/// Who has created the consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockOwner {
    Nobody,
    This,
    /// With the token of the other client.
    Other(u64),
}

/// One client's requests for the lock of one stream.
#[derive(Clone, Debug)]
pub struct LockConsumer {
    api: Api,
    stream: String,
    replicas: usize,
    is_in_old_cluster: bool,
    /// Identifies this client. It is the consumer's start sequence, which no server lets a second
    /// creation change.
    token: u64,
}

impl LockConsumer {
    pub fn new(connection: &Connection, stream: &StreamInfo) -> Self {
        Self {
            api: connection.api.clone(),
            stream: stream.config.name.clone(),
            replicas: stream.config.num_replicas,
            // Servers tell their time since version 2.10.
            is_in_old_cluster: stream.cluster.is_some() && stream.ts.is_empty(),
            token: MIN_TOKEN + Rng::random().below(MIN_TOKEN),
        }
    }

    pub async fn owner(&self) -> Result<LockOwner, ApiError> {
        let info = match self.api.consumer(&self.stream, REDRIVE_LOCK).await {
            Err(ApiError::ConsumerNotFound) => return Ok(LockOwner::Nobody),
            info => info?,
        };
        let token = info.config.opt_start_seq.unwrap_or(0);
        Ok(if token == self.token {
            LockOwner::This
        } else {
            LockOwner::Other(token)
        })
    }

    /// Returns the description that the present owner has given the consumer.
    pub async fn description(&self) -> Result<String, ApiError> {
        let info = self.api.consumer(&self.stream, REDRIVE_LOCK).await?;
        Ok(info.config.description)
    }

    /// Waits until the consumer of another client, which is gone now, can have a successor.
    pub async fn await_cleanup(&self) {
        if self.is_in_old_cluster {
            sleep(CLUSTER_CLEANUP_TIME).await;
        }
    }

    /// Asks the server to create the consumer. Only [`owner`](Self::owner) proves who has the lock.
    pub async fn create(&self, description: &str) -> Result<(), ApiError> {
        let config = json!({
            "name": REDRIVE_LOCK,
            "description": description,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": self.token,
            "ack_policy": "none",
            "inactive_threshold": nanoseconds(LOCK_LIFETIME),
            "mem_storage": true,
            // A single replica could neither be renewed nor expire while its server is down.
            "num_replicas": self.replicas,
        });
        let request = json!({ "stream_name": self.stream, "config": config, "action": "create" });
        let created: ConsumerInfo = self.api.call(&self.operation("CREATE"), &request).await?;
        if created.cluster.is_some() {
            sleep(CLUSTER_SETTLE_TIME).await;
        }
        Ok(())
    }

    /// Restarts the lifetime of the consumer, whoever owns it.
    pub async fn renew(&self) -> Result<(), ApiError> {
        // Old servers move the start to the end of the stream, so the pull has room for no message.
        let pull = json!({ "batch": 1, "max_bytes": 1, "no_wait": true });
        match self.api.call_raw(&self.operation("MSG.NEXT"), &pull).await {
            Err(ApiError::NoResponders(_)) => Err(ApiError::ConsumerNotFound),
            status => status.map(drop),
        }
    }

    /// Deletes the consumer, unless another client owns it.
    pub async fn release(&self) {
        let release = async {
            if self.owner().await? == LockOwner::This {
                let operation = self.operation("DELETE");
                self.api.call_raw(&operation, &Value::Null).await?;
            }
            Ok::<_, ApiError>(())
        };
        let _expires_anyway = timeout(DELETE_TIMEOUT, release).await;
    }

    fn operation(&self, verb: &str) -> String {
        format!("CONSUMER.{verb}.{}.{REDRIVE_LOCK}", self.stream)
    }
}

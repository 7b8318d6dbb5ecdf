//! Whether any client uses the durable of a partition. One connection serves all partitions of a
//! daemon.
//!
//! Each partition has a durable with a priority group: the server pins one client, which gets all
//! messages.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use jetsink_base::error::chain;
use jetsink_diagnostics::Detail;
use jetsink_jetstream::api::{ClusterInfo, SequenceInfo};
use jetsink_jetstream::connection::ConnectionSettings;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::client::connect::Connection;
use crate::error::{ApiError, NatsError};
use crate::settings::ConsumerSettings;

/// A durable without a leader does not respond, and the next request should follow soon.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// After a failed attempt to connect, the requests of this time fail without another one.
const CONNECT_DELAY: Duration = Duration::from_secs(1);
/// How long the pull of [`OccupancyReader::announce`] waits at the server.
const ANNOUNCEMENT_LIFETIME: Duration = Duration::from_secs(4);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The part of `CONSUMER.INFO` that shows whether a durable is in use.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Occupancy {
    /// The pulls that wait, of all clients.
    pub num_waiting: usize,
    /// The messages that are not delivered yet.
    pub num_pending: u64,
    delivered: SequenceInfo,
    priority_groups: Vec<PriorityGroup>,
    cluster: Option<ClusterInfo>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct PriorityGroup {
    pinned_client_id: String,
}

impl Occupancy {
    /// Whether some client has the pin. The server gives it with a delivery, so an idle durable
    /// can have none.
    pub fn is_pinned(&self) -> bool {
        let mut groups = self.priority_groups.iter();
        groups.any(|group| !group.pinned_client_id.is_empty())
    }

    /// Whether no client has the pin or waits for a message.
    pub fn is_vacant(&self) -> bool {
        !self.is_pinned() && self.num_waiting == 0
    }

    pub const fn has_delivered(&self) -> bool {
        self.delivered.consumer_seq > 0
    }

    /// The server that leads the durable; empty outside a cluster.
    pub fn leader(&self) -> &str {
        self.cluster.as_ref().map_or("", |cluster| &cluster.leader)
    }
}

/// Reads the [`Occupancy`] of durables. It connects when it has to.
#[derive(Debug)]
pub struct OccupancyReader {
    settings: ConnectionSettings,
    state: Mutex<State>,
}

#[derive(Debug)]
enum State {
    Closed,
    Open(Box<Connection>),
    Failed { detail: Detail, at: Instant },
}

impl OccupancyReader {
    pub fn new(settings: ConnectionSettings) -> Self {
        Self {
            settings,
            state: Mutex::new(State::Closed),
        }
    }

    /// The connection, if it works now.
    pub async fn connection(&self) -> Result<Connection, NatsError> {
        let mut state = self.state.lock().await;
        match &*state {
            State::Open(connection) if connection.is_connected() => {
                return Ok(Connection::clone(connection));
            }
            State::Failed { detail, at } if at.elapsed() < CONNECT_DELAY => {
                return Err(NatsError::Connect(detail.clone()));
            }
            // A client that has lost its server is replaced: it does not tell whether it still
            // tries to reconnect.
            State::Closed | State::Open(_) | State::Failed { .. } => *state = State::Closed,
        }
        let opened = Box::pin(Connection::open(&self.settings, Arc::new(()))).await;
        *state = match &opened {
            Ok(connection) => State::Open(Box::new(connection.clone())),
            Err(error) => State::Failed {
                detail: match error {
                    NatsError::Connect(detail) => detail.clone(),
                    error @ (NatsError::Secret(_)
                    | NatsError::Settings(_)
                    | NatsError::Api(_)
                    | NatsError::Missing(_)
                    | NatsError::Drift { .. }
                    | NatsError::Changed(_)
                    | NatsError::StreamReplaced(_)
                    | NatsError::Malformed { .. }
                    | NatsError::DeadLetterStream(_)) => chain(error).into(),
                },
                at: Instant::now(),
            },
        };
        opened
    }

    /// `None`: the durable does not exist.
    pub async fn read(&self, consumer: &ConsumerSettings) -> Result<Option<Occupancy>, NatsError> {
        let api = self.connection().await?.api;
        let operation = format!("CONSUMER.INFO.{}.{}", consumer.stream, consumer.durable);
        let response = timeout(REQUEST_TIMEOUT, api.call(&operation, &Value::Null)).await;
        match response.unwrap_or_else(|_| Err(ApiError::TimedOut(api.subject(&operation)))) {
            Ok(occupancy) => Ok(Some(occupancy)),
            Err(ApiError::ConsumerNotFound) => Ok(None),
            Err(ApiError::StreamNotFound) => Err(NatsError::no_stream(&consumer.stream)),
            Err(ApiError::Dead) => {
                *self.state.lock().await = State::Closed;
                Err(ApiError::Dead.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Lets one pull wait at the durable, so that its clients see that another one wants it. The
    /// pull asks for one byte, so it gets neither a message nor the pin (measured with 2.15).
    /// Returns when the pull has ended.
    pub async fn announce(&self, consumer: &ConsumerSettings) {
        let pull = async {
            let Connection { client, api, .. } = self.connection().await.ok()?;
            let inbox = client.new_inbox();
            let mut responses = client.subscribe(inbox.clone()).await.ok()?;
            let operation = format!("CONSUMER.MSG.NEXT.{}.{}", consumer.stream, consumer.durable);
            let request = json!({
                "batch": 1,
                "max_bytes": 1,
                "expires": ANNOUNCEMENT_LIFETIME.as_nanos(),
                "group": consumer.priority_group,
            });
            let request = request.to_string().into();
            let sent = client.publish_with_reply(api.subject(&operation), inbox, request);
            sent.await.ok()?;
            responses.next().await
        };
        let _is_repeated_anyway =
            timeout(ANNOUNCEMENT_LIFETIME + REQUEST_TIMEOUT, Box::pin(pull)).await;
    }

    pub async fn close(self) {
        if let State::Open(connection) = self.state.into_inner() {
            connection.close(CLOSE_TIMEOUT).await;
        }
    }
}

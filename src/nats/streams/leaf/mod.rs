//! Reads stored messages over a leaf link (adr/0014).
//!
//! A leaf node closes its link, for all its clients, at a message above `max_payload`. The response
//! to `STREAM.MSG.GET` is a third larger than the stored message. So jetsink finds out the size of
//! a message first, and uses this request only for small ones.
//!
//! The other ways to read bring the headers as they are stored, and malformed ones end the client's
//! connection. So they have connections of their own.

pub(super) mod consumer;
mod direct;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_nats::Message;
use jetsink_jetstream::api::{Failure, StreamConfig, limit};
use jetsink_jetstream::connection::{ConnectionSettings, JetStreamApi};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::stored::{Query, StreamMessage};
use crate::client::api::saturating_usize;
use crate::client::connect::Connection;
use crate::error::ApiError;

/// The configuration of a stream is read again after this time.
const STREAM_CACHE_LIFETIME: Duration = Duration::from_secs(5);
/// Room in a response for the subject and the other facts about the message.
const RESPONSE_OVERHEAD_BYTES: usize = 2048;

/// How a read goes on.
pub(super) enum Read {
    /// The response to `STREAM.MSG.GET` will fit.
    UseMsgGet,
    Done(StreamMessage),
}

/// What `STREAM.INFO` says about the ways to read a stream.
#[derive(Debug, Deserialize)]
struct Stream {
    config: StreamConfig,
    #[serde(default)]
    cluster: Cluster,
}

#[derive(Debug, Default, Deserialize)]
struct Cluster {
    name: Option<String>,
}

/// The state of such reads, shared by all readers of one connection.
#[derive(Debug)]
pub(crate) struct LeafReads {
    settings: ConnectionSettings,
    streams: Mutex<BTreeMap<String, (Instant, Arc<Stream>)>>,
    for_direct_gets: Mutex<Option<Connection>>,
    /// The connection for temporary consumers. It stays locked for a whole read, so that its loss
    /// can be attributed to that message.
    for_consumers: Mutex<Option<Connection>>,
}

impl LeafReads {
    pub(crate) fn new(settings: &ConnectionSettings) -> Self {
        Self {
            settings: ConnectionSettings {
                name: format!("{} reader", settings.name),
                ..settings.clone()
            },
            streams: Mutex::default(),
            for_direct_gets: Mutex::default(),
            for_consumers: Mutex::default(),
        }
    }

    /// Whether JetStream's responses can cross a leaf link. No server reports that directly, so it
    /// is assumed unless the connected server itself provides the configured JetStream.
    pub(crate) fn may_cross_leaf(&self, connection: &Connection) -> bool {
        let server = connection.client.server_info();
        let is_elsewhere = matches!(&self.settings.api, JetStreamApi::Domain(domain) if server.domain.as_ref() != Some(domain));
        is_elsewhere || !server.jetstream
    }

    /// Reads the message, or finds out that `STREAM.MSG.GET` may.
    pub(super) async fn read(
        &self,
        main: &Connection,
        name: &str,
        query: Query<'_>,
    ) -> Result<Read, ApiError> {
        let stream = self.stream(main, name).await?;
        let is_in_this_cluster = stream.cluster.name.is_some()
            && stream.cluster.name == main.client.server_info().cluster;
        let largest = limit(stream.config.max_msg_size).map_or(usize::MAX, saturating_usize);
        if is_in_this_cluster || largest <= max_msg_get_bytes(main) {
            return Ok(Read::UseMsgGet);
        }
        if stream.config.allow_direct {
            let connection = self
                .connection(&mut *self.for_direct_gets.lock().await)
                .await?;
            if let Some(read) = direct::read(&connection, name, query).await? {
                return Ok(read);
            }
        }
        // On other streams a further consumer is refused, or changes which messages are kept.
        if stream.config.keeps_what_is_settled() {
            let mut slot = self.for_consumers.lock().await;
            let connection = self.connection(&mut slot).await?;
            if let Some(read) = consumer::read(&connection, name, query).await? {
                return Ok(read);
            }
        }
        Err(refusal(main, &stream.config))
    }

    async fn stream(&self, main: &Connection, name: &str) -> Result<Arc<Stream>, ApiError> {
        let mut streams = self.streams.lock().await;
        streams.retain(|_, (read_at, _)| read_at.elapsed() < STREAM_CACHE_LIFETIME);
        if let Some((_, stream)) = streams.get(name) {
            return Ok(Arc::clone(stream));
        }
        let stream = Arc::new(
            main.api
                .call(&format!("STREAM.INFO.{name}"), &Value::Null)
                .await?,
        );
        streams.insert(name.to_owned(), (Instant::now(), Arc::clone(&stream)));
        Ok(stream)
    }

    /// Another connection with the same settings, which a malformed message may end.
    pub(super) async fn new_connection(&self) -> Result<Connection, ApiError> {
        self.connection(&mut None).await
    }

    /// The connection in this slot. One that was lost is replaced, which is sooner than its
    /// reconnect.
    async fn connection(&self, slot: &mut Option<Connection>) -> Result<Connection, ApiError> {
        if let Some(connection) = slot
            .as_ref()
            .filter(|connection| *connection.losses().borrow() == 0)
        {
            return Ok(connection.clone());
        }
        let opened = Box::pin(Connection::open(&self.settings, Arc::new(()))).await;
        let opened = opened.map_err(|error| {
            let description =
                format!("a second connection is needed to read over a leaf link: {error}");
            ApiError::Server(Failure {
                code: 503,
                err_code: 0,
                description,
            })
        })?;
        Ok(slot.insert(opened).clone())
    }
}

/// The largest message, with its headers, that `STREAM.MSG.GET` can bring over a leaf link.
fn max_msg_get_bytes(connection: &Connection) -> usize {
    connection
        .max_payload()
        .saturating_sub(RESPONSE_OVERHEAD_BYTES)
        / 4
        * 3
}

/// The response to a request, or why there is none.
enum Response {
    Message(Box<Message>),
    Denied,
    ConnectionLost,
}

/// Sends a request whose response can be a stored message.
async fn request(
    connection: &Connection,
    operation: &str,
    arguments: &Value,
) -> Result<Response, ApiError> {
    if connection
        .denied
        .has_since(0, &[&connection.api.subject(operation)])
    {
        return Ok(Response::Denied);
    }
    let mut losses = connection.losses();
    tokio::select! {
        response = connection.api.request(operation, arguments, Some(connection.client.new_inbox())) => match response {
            Ok(message) => Ok(Response::Message(Box::new(message))),
            Err(ApiError::Denied(_)) => Ok(Response::Denied),
            Err(error) => Err(error),
        },
        _lost = losses.wait_for(|losses| *losses > 0) => Ok(Response::ConnectionLost),
    }
}

fn refusal(main: &Connection, stream: &StreamConfig) -> ApiError {
    let name = &stream.name;
    let direct = main.api.subject(&format!("DIRECT.GET.{name}"));
    let remedy = if stream.allow_direct {
        format!(
            "permit publishing to {direct}; if the message nearly fills max_payload or is malformed, connect"
        )
    } else {
        format!("allow direct gets (nats stream edit {name} --allow-direct), or connect")
    };
    ApiError::LeafLink(format!(
        "jetsink does not read this message of stream {name}, since a response above max_payload would close the leaf link: {remedy} \
         to a server that has the stream"
    ))
}

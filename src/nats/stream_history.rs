//! Reads the end of a stream and the times of its messages, for sinks that order rows by sequence.

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{BoxFuture, StreamHistory, StreamUnavailable};
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_message::envelope::{Headers, Identity};

use super::{ApiError, Connection, StreamReader};

/// A stream on a server.
pub(super) struct ServerHistory {
    connection: Connection,
    stream: String,
    reader: StreamReader,
    /// Whether the durable starts early enough to deliver the latest message of every subject.
    reads_every_key: bool,
}

impl ServerHistory {
    pub(super) fn new(
        connection: &Connection,
        stream: &str,
        durable: Option<&ConsumerInfo>,
    ) -> Self {
        let covers_every_key = |durable: &ConsumerInfo| {
            let config = &durable.config;
            let is_first =
                config.deliver_policy == "by_start_sequence" && config.opt_start_seq == Some(1);
            is_first || matches!(config.deliver_policy.as_str(), "all" | "last_per_subject")
        };
        Self {
            reads_every_key: durable.is_some_and(covers_every_key),
            connection: connection.clone(),
            stream: stream.to_owned(),
            reader: StreamReader::new(connection, stream),
        }
    }
}

impl StreamHistory for ServerHistory {
    fn reads_every_key(&self) -> bool {
        self.reads_every_key
    }

    fn connects(&self) -> u64 {
        self.connection.connects()
    }

    fn last_sequence(&self) -> BoxFuture<'_, Result<Option<u64>, StreamUnavailable>> {
        Box::pin(async {
            let Some(info) = if_readable(self.connection.stream(&self.stream).await)? else {
                return Ok(None);
            };
            // Without a leader any replica responds, even one that is behind.
            let is_leaderless = info.cluster.is_some_and(|group| group.leader.is_empty());
            if is_leaderless && info.config.num_replicas > 1 {
                return Err(StreamUnavailable::new("the stream has no leader"));
            }
            Ok(Some(info.state.last_seq))
        })
    }

    fn headers(&self, sequence: u64) -> BoxFuture<'_, Result<Option<Headers>, StreamUnavailable>> {
        Box::pin(async move {
            let message = if_readable(self.reader.get(sequence).await)?;
            Ok(message.map(|message| message.headers))
        })
    }

    fn first_from(
        &self,
        sequence: u64,
    ) -> BoxFuture<'_, Result<Option<Identity>, StreamUnavailable>> {
        Box::pin(async move {
            match self.reader.next(sequence, ">").await {
                Ok(message) => Ok(Some(message.identity())),
                Err(ApiError::MessageNotFound) => Ok(None),
                Err(error) => Err(StreamUnavailable::new(error.to_string())),
            }
        })
    }

    fn stored_at(
        &self,
        sequence: u64,
    ) -> BoxFuture<'_, Result<Option<Timestamp>, StreamUnavailable>> {
        Box::pin(async move {
            let message = if_readable(self.reader.get(sequence).await)?;
            let time = message.map(|message| message.stored_at);
            Ok(time.filter(|time| *time != Timestamp(0)))
        })
    }
}

/// `None` if the same request would fail again.
fn if_readable<T>(response: Result<T, ApiError>) -> Result<Option<T>, StreamUnavailable> {
    match response {
        Ok(value) => Ok(Some(value)),
        Err(
            ApiError::StreamNotFound
            | ApiError::MessageNotFound
            | ApiError::Refused(_)
            | ApiError::Denied(_)
            | ApiError::LeafLink(_)
            | ApiError::Malformed { .. },
        ) => Ok(None),
        Err(error) => Err(StreamUnavailable::new(error.to_string())),
    }
}

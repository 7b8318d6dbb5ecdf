//! Tells a sink when its stream was created. Servers before August 2026 can move that time forward:
//! after a restart, an edit of the stream and another restart, or in a cluster when a client
//! creates the existing stream again.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{BoxFuture, OlderStream, Sink, StreamAge, StreamEnd};
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};

use super::Connection;
use super::stream_history::ServerHistory;

/// The clocks of the servers of a cluster can differ by this time.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2);

impl Connection {
    /// Tells the sink about the stream of this durable.
    pub async fn describe_stream(
        &self,
        sink: &dyn Sink,
        stream: &StreamInfo,
        durable: Option<&ConsumerInfo>,
    ) {
        let name = &stream.config.name;
        let age = self.older_than_stated(stream, durable);
        let older = age.map(|age| OlderStream {
            age,
            end: Arc::new(ServerStreamEnd {
                connection: self.clone(),
                stream: name.clone(),
            }),
        });
        let history = Arc::new(ServerHistory::new(self, name, durable));
        sink.memory()
            .note_stream(stream.created_at(), older, Some(history))
            .await;
    }

    /// The same for a command that has not bound the durable.
    pub async fn read_and_describe_stream(&self, sink: &dyn Sink, stream: &str, durable: &str) {
        if let Ok(info) = self.stream(stream).await {
            let durable = self.api.consumer(stream, durable).await.ok();
            self.describe_stream(sink, &info, durable.as_ref()).await;
        }
    }

    /// The proof that the stream is older than the server says; `None` if there is none.
    pub fn older_than_stated(
        &self,
        stream: &StreamInfo,
        durable: Option<&ConsumerInfo>,
    ) -> Option<StreamAge> {
        let created = Timestamp(stream.created_at());
        let is_earlier = |time: &Timestamp| self.is_before(*time, created);
        let by_durable = durable
            .map(|durable| Timestamp(nanoseconds(&durable.created)))
            .filter(is_earlier);
        let by_message = stream.first_received_at().map(Timestamp).filter(is_earlier);
        Some(StreamAge {
            created,
            existed_at: by_durable.into_iter().chain(by_message).min()?,
            is_proof_lasting: by_durable.is_some(),
        })
    }

    /// Whether one server time is certainly before another. A time of 0 is unknown, and never is.
    fn is_before(&self, time: Timestamp, other: Timestamp) -> bool {
        let (_, is_clustered) = self.server();
        time.0 > 0
            && time.plus(if is_clustered {
                MAX_CLOCK_SKEW
            } else {
                Duration::ZERO
            }) < other
    }
}

struct ServerStreamEnd {
    connection: Connection,
    stream: String,
}

impl StreamEnd for ServerStreamEnd {
    fn last_sequence(&self) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async {
            Some(
                self.connection
                    .stream(&self.stream)
                    .await
                    .ok()?
                    .state
                    .last_seq,
            )
        })
    }
}

//! Creates and deletes the consumer of a bulk read.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use serde_json::{Value, json};
use tokio::task::unconstrained;
use tokio::time::timeout;

use super::bulk::{DELETE_TIMEOUT, nanoseconds};
use crate::client::connect::Connection;
use crate::error::ApiError;

/// The server deletes the consumer after this time if jetsink does not.
const INACTIVE_THRESHOLD: Duration = Duration::from_secs(30);

/// A consumer that acknowledges nothing. Dropping it sends the request to delete it.
#[derive(Debug)]
pub(super) struct TemporaryConsumer {
    /// The caller's connection, which creates and deletes the consumer.
    pub(super) connection: Connection,
    /// The stream and the consumer's name as `STREAM.NAME`, for the subjects of the API.
    pub(super) path: String,
    /// The server's response to the creation.
    pub(super) info: ConsumerInfo,
    may_exist: bool,
}

impl TemporaryConsumer {
    pub(super) async fn create(
        connection: &Connection,
        stream: &str,
        first: u64,
        filter: Option<&str>,
    ) -> Result<Self, ApiError> {
        let inbox = connection.client.new_inbox();
        let unique = inbox.rsplit('.').next().unwrap_or_default();
        let name = format!("jetsink_read_{unique}");
        let config = json!({
            "name": name,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": first.max(1),
            "filter_subject": filter.unwrap_or_default(),
            "ack_policy": "none",
            "inactive_threshold": nanoseconds(INACTIVE_THRESHOLD),
            "mem_storage": true,
            "num_replicas": 1,
        });
        // The value exists before the request, so that a cancelled creation is undone too.
        let mut consumer = Self {
            connection: connection.clone(),
            path: format!("{stream}.{name}"),
            info: ConsumerInfo::default(),
            may_exist: true,
        };
        let operation = format!("CONSUMER.CREATE.{}", consumer.path);
        let request = json!({ "stream_name": stream, "config": config });
        let created = connection.api.call(&operation, &request).await;
        consumer.may_exist = created.is_ok();
        consumer.info = created?;
        Ok(consumer)
    }

    /// Deletes the consumer, and waits briefly for the response.
    pub(super) async fn delete(mut self) {
        let operation = self.deletion();
        let request = self.connection.api.call_raw(&operation, &Value::Null);
        let _expires_anyway = timeout(DELETE_TIMEOUT, request).await;
        self.may_exist = false;
    }

    fn deletion(&self) -> String {
        format!("CONSUMER.DELETE.{}", self.path)
    }
}

/// Whether the consumer reads the leader's copy of the stream. Another replica can be behind.
pub(super) fn is_on_leader(consumer: &ConsumerInfo, stream: &StreamInfo) -> bool {
    let server = consumer.cluster.as_ref().map(|cluster| &cluster.leader);
    let leader = stream.cluster.as_ref().map(|cluster| &cluster.leader);
    stream.config.num_replicas <= 1 || (leader.is_some() && server == leader)
}

impl Drop for TemporaryConsumer {
    fn drop(&mut self) {
        if self.may_exist {
            let client = &self.connection.client;
            let subject = self.connection.api.subject(&self.deletion());
            let request = client.publish_with_reply(subject, client.new_inbox(), Bytes::new());
            let _expires_anyway = unconstrained(request).now_or_never();
        }
    }
}

#[cfg(test)]
mod tests {
    use jetsink_jetstream::api::ClusterInfo;

    use super::*;

    #[test]
    fn a_consumer_of_a_replicated_stream_must_name_the_leader() {
        let on = |server: &str| ClusterInfo {
            leader: server.to_owned(),
            ..ClusterInfo::default()
        };
        let mut consumer = ConsumerInfo::default();
        let mut stream = StreamInfo::default();
        assert!(is_on_leader(&consumer, &stream));
        stream.config.num_replicas = 3;
        assert!(!is_on_leader(&consumer, &stream));
        stream.cluster = Some(on("one"));
        consumer.cluster = Some(on("two"));
        assert!(!is_on_leader(&consumer, &stream));
        consumer.cluster = Some(on("one"));
        assert!(is_on_leader(&consumer, &stream));
    }
}

//! Proves that a durable's position is beyond the last sequence of its stream, as after a restore.
//! Such a durable skips new messages.

use std::time::Duration;

use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_jetstream::preflight::{FetchResult, is_ahead};
use tokio::time::{sleep, timeout};

use crate::client::connect::Connection;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The leader of a replicated stream can lag behind the server that leads the durable. So such a
/// stream must stay behind for this many reads.
const READS_WITH_REPLICAS: u32 = 5;
const READ_INTERVAL: Duration = Duration::from_millis(500);

impl Connection {
    /// The state of the stream, if it is proven to end before the position of the durable.
    /// [`FetchResult::Missing`] if it does not. `stream` may have been read before `durable`.
    pub async fn stream_behind(
        &self,
        durable: &ConsumerInfo,
        stream: &StreamInfo,
    ) -> FetchResult<StreamInfo> {
        if !is_ahead(durable, stream) {
            return FetchResult::Missing;
        }
        let is_replicated = stream.config.num_replicas > 1;
        let mut reads = 0;
        loop {
            let request = self.api.stream(&stream.config.name);
            let Ok(Ok(later)) = timeout(REQUEST_TIMEOUT, request).await else {
                return FetchResult::Unseen("the stream cannot be read".into());
            };
            reads += 1;
            // The durable of a stream that was created again is gone, which the runner reports.
            if !is_ahead(durable, &later) || !later.is_same_as(stream.created_at()) {
                return FetchResult::Missing;
            }
            let cluster = later.cluster.as_ref();
            if is_replicated && cluster.is_some_and(|cluster| cluster.leader.is_empty()) {
                return FetchResult::Unseen("the stream has no leader".into());
            }
            if !is_replicated || reads == READS_WITH_REPLICAS {
                return FetchResult::Found(later);
            }
            sleep(READ_INTERVAL).await;
        }
    }
}

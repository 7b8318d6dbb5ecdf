//! Reads the originals of redriven copies, to compare the two.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use jetsink_message::envelope::{ContentDigest, Identity};
use tokio::time::timeout;

use super::stored::{StreamMessage, StreamReader, found};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Each response has a whole message.
const CONCURRENT_READS: usize = 16;

impl StreamMessage {
    pub const fn identity(&self) -> Identity {
        Identity {
            sequence: self.sequence,
            stored_at: self.stored_at,
        }
    }

    pub fn digest(&self) -> ContentDigest {
        ContentDigest::of(&self.subject, &self.headers, &self.body)
    }
}

impl StreamReader {
    /// Returns what `examine` finds in each of the `messages`, in their order. The result is `None` for
    /// a message that the stream lacks, and for all from the first read that fails.
    pub async fn examine_each<T: Send>(
        &self,
        messages: Vec<Identity>,
        examine: impl Fn(StreamMessage) -> Option<T> + Sync,
    ) -> Vec<Option<T>> {
        let count = messages.len();
        let examine = &examine;
        let reads = stream::iter(messages).map(|message| async move {
            let response = timeout(RESPONSE_TIMEOUT, self.get(message.sequence)).await;
            let stored = found(response.ok()?).ok()?;
            let same = stored.filter(|stored| stored.stored_at == message.stored_at);
            Some(same.and_then(examine))
        });
        let mut reads = reads.buffered(CONCURRENT_READS);
        let mut results = Vec::with_capacity(count);
        while let Some(Some(result)) = reads.next().await {
            results.push(result);
        }
        results.resize_with(count, || None);
        results
    }
}

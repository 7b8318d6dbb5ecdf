//! Marks the durable that reads a pipeline's advisories, as proof that the pipeline's own durable
//! has existed. The reader alone proves nothing, because `dlq init` creates it beforehand.
//!
//! The mark is the creation time of the source stream, since a recreated stream has new messages.

use tracing::debug;

use crate::jetstream::api::{ConsumerInfo, StreamInfo};
use crate::nats::advisories::reader::AdvisoryReader;
use crate::nats::durable::bind::BoundConsumer;

const MARK_KEY: &str = "jetsink.stream_created";

/// Whether this reader of advisories shows that its pipeline had a durable on `source`.
pub(crate) fn is_marked_for(reader: &ConsumerInfo, source: &StreamInfo) -> bool {
    let mark = reader.config.metadata.get(MARK_KEY);
    let created = mark.and_then(|mark| mark.parse().ok());
    created.is_some_and(|created| source.is_same_as(created))
}

impl AdvisoryReader {
    /// A failure only costs a later warning.
    pub(super) async fn mark(&self, reader: &BoundConsumer) {
        let may_update = self.is_marking && self.may_create && reader.stream.is_some();
        let Some(source) = self.bound.stream.as_ref().filter(|_| may_update) else {
            return;
        };
        let mark = source.created_at().to_string();
        if reader.info.config.metadata.get(MARK_KEY) == Some(&mark) {
            return;
        }
        let names = (&*reader.names.stream, &*reader.names.consumer);
        let update = reader
            .connection
            .update_metadata(names, MARK_KEY, |_, _| Some(mark));
        if let Err(error) = Box::pin(update).await {
            debug!(%error, "the reader of advisories is not marked");
        }
    }
}

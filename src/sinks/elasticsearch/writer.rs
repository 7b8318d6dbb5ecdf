//! Stores one batch: prepares its indices, and sends one bulk request.

use futures_util::{StreamExt as _, stream};

use super::bulk::Bulk;
use super::cluster::Cluster;
use super::error::RequestError;
use super::{ElasticsearchSink, document, lookup, response};
use crate::delivery::BoxFuture;
use crate::disposition::{Destination, Fault, Refusal};
use crate::message::record::Record;
use crate::sinks::kit::driver::{Call, Grouping, Writer};

/// How many indices of a batch are prepared at once.
const CONCURRENT_INDICES: usize = 8;

/// The sink with the credentials for one batch.
pub(super) struct BulkWriter<'a> {
    sink: &'a ElasticsearchSink,
    cluster: Cluster,
}

impl<'a> BulkWriter<'a> {
    pub(super) const fn new(sink: &'a ElasticsearchSink, cluster: Cluster) -> Self {
        Self { sink, cluster }
    }

    async fn send(&self, bulk: &mut Bulk, call: &Call<'_>) -> Result<(), Fault> {
        let settings = &self.sink.settings;
        let positions = self.positions_to_send(bulk, call).await?;
        if positions.is_empty() {
            return Ok(());
        }
        let body = bulk.body_of(&positions);
        let pipeline = settings.ingest_pipeline.as_deref();
        let response = self.cluster.bulk(body, positions.len(), pipeline).await;
        let response = response.map_err(RequestError::into_cluster_fault)?;
        let items = response::items(&response, positions.len())?;
        self.sink.diverted.count(&items);
        for (position, item) in positions.into_iter().zip(items) {
            let (index, document) = (bulk.index_at(position), bulk.document_at(position));
            if let Some(fault) = item.fault(&settings.index, index, document) {
                call.report(position, Err(fault));
            }
        }
        Ok(())
    }

    /// Reports the messages that need no request: their index cannot be used, or an older index
    /// behind the same name has them. Returns the positions of the others.
    async fn positions_to_send(&self, bulk: &Bulk, call: &Call<'_>) -> Result<Vec<usize>, Fault> {
        let mut positions = Vec::with_capacity(call.positions().len());
        let preparations: Vec<_> = bulk
            .indices()
            .map(|(name, positions)| self.prepare(name, positions, call))
            .collect();
        let mut prepared = stream::iter(preparations).buffer_unordered(CONCURRENT_INDICES);
        while let Some(unsent) = prepared.next().await {
            positions.extend(unsent?);
        }
        positions.sort_unstable();
        Ok(positions)
    }

    /// As [`positions_to_send`](Self::positions_to_send), for the messages of one index.
    async fn prepare(
        &self,
        name: &str,
        positions: &[usize],
        call: &Call<'_>,
    ) -> Result<Vec<usize>, Fault> {
        let error = match self.find_stored(name, positions, call).await {
            Ok(stored) => {
                let mut unsent = positions.to_vec();
                unsent.retain(|position| stored.binary_search(position).is_err());
                for position in stored {
                    call.report(position, Ok(()));
                }
                return Ok(unsent);
            }
            Err(error) => error,
        };
        let fault = error.into_fault(&self.sink.settings.index, name);
        if !matches!(fault, Fault::PlaceDown { .. }) {
            return Err(fault);
        }
        for position in positions {
            call.report(*position, Err(fault.clone()));
        }
        Ok(Vec::new())
    }

    /// The sorted positions of the messages that were stored before a rollover.
    async fn find_stored(
        &self,
        name: &str,
        positions: &[usize],
        call: &Call<'_>,
    ) -> Result<Vec<usize>, RequestError> {
        let ElasticsearchSink {
            settings, indices, ..
        } = self.sink;
        let members = indices.prepare(&self.cluster, settings, name).await?;
        if members.len() < 2 || settings.id.is_some() {
            return Ok(Vec::new());
        }
        let mut messages = Vec::with_capacity(positions.len());
        for position in positions {
            if let Some(record) = call.messages().get(*position) {
                let id = document::message_id(&record.source.stream, record.identity());
                messages.push(lookup::Wanted {
                    position: *position,
                    id,
                    stored_at: record.stored_at,
                });
            }
        }
        lookup::stored_before_rollover(&self.cluster, &members, &messages).await
    }
}

impl Writer for BulkWriter<'_> {
    type Request = Bulk;

    fn grouping(&self) -> Grouping {
        Grouping::Batch
    }

    /// `delivery.max_in_flight_batches` is the limit.
    fn concurrency(&self) -> usize {
        usize::MAX
    }

    fn begin(&self, messages: &[&Record]) -> Bulk {
        Bulk::new(&self.sink.settings, messages)
    }

    fn encode(&self, bulk: &mut Bulk, record: &Record) -> Result<Destination, Refusal> {
        bulk.add(&self.sink.settings, record)
    }

    fn store<'a>(
        &'a self,
        bulk: &'a mut Bulk,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(self.send(bulk, call))
    }
}

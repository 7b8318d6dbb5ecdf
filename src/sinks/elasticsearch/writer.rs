//! Stores one batch: prepares its indices, and sends the bulk request.

use futures_util::{StreamExt as _, stream};
use jetsink_delivery::BoxFuture;
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::record::Record;
use jetsink_sinks_kit::driver::{Call, Grouping, Writer};

use super::bulk::{Bulk, Unsent};
use super::cluster::Cluster;
use super::error::RequestError;
use super::members::Member;
use super::{ElasticsearchSink, document, lookup, response};

/// How many indices of a batch are prepared at once.
const CONCURRENT_INDICES: usize = 8;
/// Two batches can bring a new field at once, such as 10 and 10.5, and the cluster refuses the second
/// guess of its type. The type that has won may well take the document, so it is sent again. The
/// first resend can arrive before the shard knows that type, and fails only once it does.
const MAX_RESENDS: usize = 3;

/// The sink with the credentials for one batch.
pub(super) struct BulkWriter<'a> {
    sink: &'a ElasticsearchSink,
    cluster: Cluster,
}

/// A document that the cluster has not stored.
struct Failure {
    message: Unsent,
    fault: Fault,
    is_mapping_conflict: bool,
}

impl<'a> BulkWriter<'a> {
    pub(super) const fn new(sink: &'a ElasticsearchSink, cluster: Cluster) -> Self {
        Self { sink, cluster }
    }

    async fn send(&self, bulk: &mut Bulk, call: &Call<'_>) -> Result<(), Fault> {
        let mut unsent = self.messages_to_send(bulk, call).await?;
        for resends in 0..=MAX_RESENDS {
            let failures = self
                .request(bulk, std::mem::take(&mut unsent), call)
                .await?;
            for failure in failures {
                if failure.is_mapping_conflict && resends < MAX_RESENDS {
                    unsent.push(failure.message);
                } else {
                    call.report(failure.message.position, Err(failure.fault));
                }
            }
        }
        Ok(())
    }

    /// Sends one bulk request, unless there are no messages. The stored documents are reported at
    /// once, since a later request can fail.
    async fn request(
        &self,
        bulk: &mut Bulk,
        messages: Vec<Unsent>,
        call: &Call<'_>,
    ) -> Result<Vec<Failure>, Fault> {
        let mut failures = Vec::new();
        if messages.is_empty() {
            return Ok(failures);
        }
        let settings = &self.sink.settings;
        let body = bulk.body_of(&messages);
        let response = self.cluster.bulk(settings, body, messages.len()).await;
        let response = response.map_err(RequestError::into_cluster_fault)?;
        let items = response::items(&response, messages.len())?;
        self.sink.diverted.count(&items);
        for (message, item) in messages.into_iter().zip(items) {
            let index = bulk.index_at(message.position);
            let document = bulk.document_at(message.position);
            let is_mapping_conflict = item.is_mapping_conflict();
            if let Some(fault) = item.fault(&settings.index, index, document) {
                failures.push(Failure {
                    message,
                    fault,
                    is_mapping_conflict,
                });
            } else {
                call.report(message.position, Ok(()));
            }
        }
        Ok(failures)
    }

    /// Reports the messages that need no request: their index cannot be used, or an older index
    /// behind the same name has them. Returns the others.
    async fn messages_to_send(&self, bulk: &Bulk, call: &Call<'_>) -> Result<Vec<Unsent>, Fault> {
        let mut messages = Vec::with_capacity(call.positions().len());
        let preparations: Vec<_> = bulk
            .indices()
            .map(|(name, positions)| self.prepare(bulk, name, positions, call))
            .collect();
        let mut prepared = stream::iter(preparations).buffer_unordered(CONCURRENT_INDICES);
        while let Some(unsent) = prepared.next().await {
            messages.extend(unsent?);
        }
        messages.sort_unstable_by_key(|message| message.position);
        Ok(messages)
    }

    /// As [`messages_to_send`](Self::messages_to_send), for the messages of one index.
    async fn prepare(
        &self,
        bulk: &Bulk,
        name: &str,
        positions: &[usize],
        call: &Call<'_>,
    ) -> Result<Vec<Unsent>, Fault> {
        let fault = match self.try_prepare(bulk, name, positions, call).await {
            Ok(unsent) => return Ok(unsent),
            Err(error) => error.into_fault(&self.sink.settings.index, name),
        };
        if !matches!(fault, Fault::PlaceDown { .. }) {
            return Err(fault);
        }
        for position in positions {
            call.report(*position, Err(fault.clone()));
        }
        Ok(Vec::new())
    }

    async fn try_prepare(
        &self,
        bulk: &Bulk,
        name: &str,
        positions: &[usize],
        call: &Call<'_>,
    ) -> Result<Vec<Unsent>, RequestError> {
        let ElasticsearchSink {
            settings, indices, ..
        } = self.sink;
        let prepared = indices.prepare(&self.cluster, settings, name).await?;
        if let Some(large_integers) = &prepared.large_integers {
            let document = |position: &usize| bulk.document_at(*position);
            let documents: Vec<_> = positions.iter().map(document).collect();
            large_integers
                .map_new_fields(&self.cluster, name, &documents)
                .await?;
        }
        let stored = self.find_stored(&prepared.members, positions, call).await?;
        let mut unsent = Vec::with_capacity(positions.len());
        for &position in positions {
            if stored.binary_search(&position).is_ok() {
                call.report(position, Ok(()));
            } else {
                unsent.push(Unsent {
                    position,
                    has_payload_text: prepared.has_payload_text,
                });
            }
        }
        Ok(unsent)
    }

    /// The sorted positions of the messages that were stored before a rollover.
    async fn find_stored(
        &self,
        members: &[Member],
        positions: &[usize],
        call: &Call<'_>,
    ) -> Result<Vec<usize>, RequestError> {
        let settings = &self.sink.settings;
        let has_rolled_over = members.len() > 1;
        if !has_rolled_over || settings.id.is_some() {
            return Ok(Vec::new());
        }
        let mut messages = Vec::with_capacity(positions.len());
        for position in positions {
            if let Some(record) = call.messages().get(*position) {
                messages.push(lookup::Wanted {
                    position: *position,
                    id: document::message_id(&record.source.stream, record.identity()),
                    // A message without a valid routing was refused before it got here.
                    routing: document::routing(settings, record).unwrap_or_default(),
                    stored_at: record.stored_at,
                });
            }
        }
        lookup::stored_before_rollover(&self.cluster, members, &messages).await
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

//! The elasticsearch sink, also for OpenSearch: indexes each message as a document
//! (docs/guides/elasticsearch-sink.md).
//!
//! The `_id` of a document identifies its message, so the cluster itself rejects a second copy.
//! That holds only within one index: `lookup.rs` covers rollovers.

mod additions;
mod bulk;
mod check;
mod cloud_id;
mod cluster;
mod credentials;
mod document;
mod error;
mod expired;
mod field;
mod index_name;
mod indices;
mod large_integers;
mod lookup;
mod mapping;
mod members;
mod mongo_id;
mod nodes;
mod own_indices;
mod payload_text;
mod plain_mapping;
mod preview;
mod read_back;
mod response;
mod settings;
mod shorthand;
mod time;
mod writer;

use std::ops::RangeInclusive;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    BoxFuture, ExpiredMessages, Guarantee, Memory, Sink, SinkNotice, SinkProfile, Turn, WriteBatch,
    WriteReport,
};
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_sinks_kit::driver;

use self::cluster::{Cluster, Connection};
use self::error::RequestError;
use self::indices::Indices;
use self::response::DivertedDocuments;
use self::writer::BulkWriter;
pub use settings::ElasticsearchSettings;

struct ElasticsearchSink {
    settings: ElasticsearchSettings,
    source: Arc<SourceNames>,
    connection: Connection,
    indices: Indices,
    diverted: DivertedDocuments,
}

impl ElasticsearchSink {
    /// Connects, and creates the index if all messages have the same.
    async fn open(
        settings: &ElasticsearchSettings,
        source: &Arc<SourceNames>,
    ) -> Result<Self, Fault> {
        let sink = Self {
            settings: settings.clone(),
            source: Arc::clone(source),
            connection: Connection::new(settings)?,
            indices: Indices::default(),
            diverted: DivertedDocuments::default(),
        };
        if settings.index.is_fixed() {
            let name = index_name::pattern(&settings.index);
            let cluster = sink.cluster()?;
            let prepared = sink.indices.prepare(&cluster, settings, &name).await;
            prepared.map_err(|error| error.into_fault(&settings.index, &name))?;
        } else {
            sink.probe().await?;
        }
        Ok(sink)
    }

    /// Reads the URL and the credentials again, so that new ones need no restart.
    fn cluster(&self) -> Result<Cluster, Fault> {
        Cluster::new(&self.settings, self.connection.clone())
    }
}

impl Sink for ElasticsearchSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            takes_markers: self.settings.has_deletes_by_subject(&self.source.stream),
            ..SinkProfile::new("elasticsearch", Guarantee::EffectivelyOnce)
        }
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move {
            match self.cluster() {
                Ok(cluster) => driver::write(&BulkWriter::new(self, cluster), batch, turn).await,
                Err(fault) => WriteReport::all(batch, &fault),
            }
        })
    }

    /// Needs no privilege: a 403 shows that the cluster is up and knows the credentials.
    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(self.connection.client.probe(async move {
            let pattern = index_name::pattern(&self.settings.index);
            match members::describe(&self.cluster()?, &pattern).await {
                Err(error) if !error.is_forbidden() => Err(error.into_cluster_fault()),
                Ok(_) | Err(_) => Ok(()),
            }
        }))
    }

    fn take_notices(&self) -> Vec<SinkNotice> {
        let mut notices = self.indices.notices.take();
        notices.extend(self.diverted.dropped.take_notice());
        notices
    }

    fn memory(&self) -> &dyn Memory {
        self
    }
}

impl Memory for ElasticsearchSink {
    fn remembers(&self, identity: Identity) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move {
            let cluster = self.cluster().ok()?;
            let found = lookup::has(&cluster, &self.settings, &self.source.stream, identity).await;
            lookup::empty_if_unreadable(found).ok()
        })
    }

    fn count_remembered(
        &self,
        sequences: RangeInclusive<u64>,
        stored_at: RangeInclusive<Timestamp>,
    ) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async move {
            let (cluster, stream) = (self.cluster().ok()?, &self.source.stream);
            let count = lookup::count(&cluster, &self.settings, stream, sequences, stored_at).await;
            lookup::empty_if_unreadable(count).ok()
        })
    }

    fn delete_expired(&self, messages: ExpiredMessages) -> BoxFuture<'_, Result<u64, Fault>> {
        Box::pin(async move {
            let (cluster, stream) = (self.cluster()?, &self.source.stream);
            let deleted = expired::delete(&cluster, &self.settings, stream, messages).await;
            deleted.map_err(RequestError::into_cluster_fault)
        })
    }
}

//! The kafka sink: one Kafka record for each message, through librdkafka
//! (docs/guides/kafka-sink.md).
//!
//! By default a message is stored when the broker has confirmed its record, and a redelivery is
//! stored again (`idempotent.rs`). With `transactional`, each batch commits together with a list of
//! its messages, by which redeliveries are left out (`transactions.rs`, `journal/`).
//!
//! The runner keeps the order of each key between writes. Within a write, a transaction or a gapless
//! producer keeps it (adr/0034).

mod addresses;
mod check;
mod clients;
mod compaction;
mod context;
mod deleted;
mod error;
mod idempotent;
mod journal;
mod limits;
mod oauth;
mod producer;
mod properties;
mod record;
mod request;
mod settings;
mod shorthand;
#[cfg(test)]
mod tests;
mod topic;
mod transaction_size;
mod transactions;
mod warm_up;

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_delivery::{
    BoxFuture, Guarantee, Memory, Sink, SinkNotice, SinkNotices, SinkProfile, Turn, WriteBatch,
    WriteReport,
};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::{Identity, SourceNames};
use jetsink_message::record::Record;
use jetsink_sinks_kit::driver::{self, Call, Grouping, Writer};

use self::clients::{Clients, Role};
use self::deleted::DeletedTopics;
use self::error::KafkaSinkError;
use self::limits::TopicLimits;
use self::producer::{Producer, SharedProducer};
use self::record::{Encoder, Route};
use self::request::{Request, Shared};
use self::transactions::Transactions;
pub use settings::KafkaSettings;

struct KafkaSink {
    shared: Shared,
    /// Reads metadata, and without transactions also produces the records.
    producer: SharedProducer,
    /// Produces the records instead where their order must survive a failure.
    gapless_producer: SharedProducer,
    transactions: Option<Transactions>,
    takes_markers: bool,
    /// Whether the only topic was unusable since jetsink last checked that it has records.
    may_be_new: AtomicBool,
    notices: Arc<SinkNotices>,
}

impl KafkaSink {
    async fn open(settings: &KafkaSettings, source: &SourceNames) -> Result<Self, KafkaSinkError> {
        let clients = Arc::new(Clients::new(settings));
        let notices = Arc::<SinkNotices>::default();
        let sink = Self {
            producer: SharedProducer::new(Arc::clone(&clients), Role::Plain),
            gapless_producer: SharedProducer::new(Arc::clone(&clients), Role::Gapless),
            transactions: settings.transactional.then(|| {
                Transactions::new(settings, source, Arc::clone(&clients), Arc::clone(&notices))
            }),
            takes_markers: settings.takes_markers(&source.stream),
            may_be_new: AtomicBool::new(true),
            notices,
            shared: Shared {
                encoder: Encoder::new(settings),
                deleted: DeletedTopics::new(Arc::clone(&clients)),
                limits: TopicLimits::new(Arc::clone(&clients)),
                clients,
            },
        };
        if let Err(error) = sink.reach_brokers().await {
            sink.disconnect(clients::CLOSE_TIMEOUT).await;
            return Err(addresses::explain(error, settings).await);
        }
        Ok(sink)
    }

    /// Asks for the topic, if all messages have the same one, and otherwise for the brokers only.
    async fn reach_brokers(&self) -> Result<(), KafkaSinkError> {
        let lease = self.producer.lease().await?;
        let producer = Arc::clone(lease.producer());
        let is_first_contact = producer.advertised().is_empty();
        match self.shared.encoder.topics().fixed() {
            Some(topic) => self.reach_topic(producer, Arc::clone(topic)).await?,
            None => _ = clients::off_runtime(move || producer.brokers()).await?,
        }
        if is_first_contact {
            addresses::reach_advertised(&lease.producer().advertised()).await?;
        }
        lease.keep();
        Ok(())
    }

    /// Asks for the only topic, and adds a notice if it is new.
    async fn reach_topic(
        &self,
        producer: Arc<Producer>,
        topic: Arc<str>,
    ) -> Result<(), KafkaSinkError> {
        let name = format!("topic {topic}");
        let may_be_new = self.may_be_new.load(Ordering::Relaxed);
        let is_new = clients::off_runtime(move || {
            producer.replicas(&topic)?;
            Ok(may_be_new && producer.is_new(&topic))
        })
        .await;
        self.may_be_new.store(is_new.is_err(), Ordering::Relaxed);
        if is_new? {
            self.notices.add(SinkNotice::NewDestination { name });
        }
        Ok(())
    }

    async fn disconnect(&self, deadline: Duration) {
        self.producer.discard();
        self.gapless_producer.discard();
        self.shared.deleted.disconnect();
        if let Some(transactions) = &self.transactions {
            transactions.disconnect();
        }
        self.shared.clients.wait_until_destroyed(deadline).await;
    }
}

/// One write, as the driver uses the sink.
struct BatchWriter<'a> {
    sink: &'a KafkaSink,
    batch: &'a WriteBatch,
}

impl Writer for BatchWriter<'_> {
    type Request = Vec<Route>;

    fn grouping(&self) -> Grouping {
        match self.sink.transactions {
            Some(_) => Grouping::Batch,
            None => Grouping::Pipeline,
        }
    }

    /// Only the sequence numbers of an idempotent producer keep a broker from storing a batch
    /// behind a failed one.
    fn is_pipeline_ordered(&self) -> bool {
        let settings = self.sink.shared.clients.settings();
        let has_key_order = settings.key.is_some() && self.batch.keeps_order();
        (has_key_order || self.batch.stops_at_first_failure())
            && !settings.properties.is_idempotence_disabled()
    }

    fn concurrency(&self) -> usize {
        match self.sink.transactions {
            Some(_) => 1,
            None => usize::MAX,
        }
    }

    fn begin(&self, messages: &[&Record]) -> Self::Request {
        Vec::with_capacity(messages.len())
    }

    fn encode(&self, routes: &mut Self::Request, record: &Record) -> Result<Destination, Refusal> {
        let route = self.sink.shared.encoder.route(record)?;
        let destination = self.sink.shared.encoder.topics().destination(&route.topic);
        routes.push(route);
        Ok(destination)
    }

    fn store<'a>(
        &'a self,
        routes: &'a mut Self::Request,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let sink = self.sink;
            let mut request = Request::new(&sink.shared, routes, call, self.batch);
            let is_gapless = sink.transactions.is_none() && self.is_pipeline_ordered();
            let producer = if is_gapless {
                &sink.gapless_producer
            } else {
                &sink.producer
            };
            let lease = request.prepare(producer).await?;
            let stored = match &sink.transactions {
                Some(transactions) => transactions.store(&mut request).await,
                None if is_gapless => {
                    idempotent::store_in_order(&mut request, lease.producer()).await
                }
                None => idempotent::store(&mut request, lease.producer()).await,
            };
            if request.has_lost_topic {
                sink.may_be_new.store(true, Ordering::Relaxed);
            }
            let is_broken = match &stored {
                Ok(()) => false,
                Err(fault) => is_gapless || matches!(fault, Fault::SinkDown { .. }),
            };
            // The producer still takes a deleted topic for known, and can have records for it.
            if !request.has_lost_topic && !is_broken {
                lease.keep();
            }
            stored
        })
    }
}

impl Sink for KafkaSink {
    fn profile(&self) -> SinkProfile {
        let guarantee = match self.transactions {
            Some(_) => Guarantee::EffectivelyOnce,
            None => Guarantee::AtLeastOnce,
        };
        SinkProfile {
            takes_markers: self.takes_markers,
            ..SinkProfile::new("kafka", guarantee)
        }
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        self.shared.encoder.order_key(record)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        let writer = BatchWriter { sink: self, batch };
        Box::pin(async move { driver::write(&writer, batch, turn).await })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move { Ok(self.reach_brokers().await?) })
    }

    fn take_notices(&self) -> Vec<SinkNotice> {
        self.notices.take()
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            // Returns before the caller's own deadline: nothing is lost if a client is slow to end.
            let deadline = (deadline / 2).min(clients::CLOSE_TIMEOUT);
            self.disconnect(deadline).await;
            Ok(())
        })
    }

    fn memory(&self) -> &dyn Memory {
        self
    }
}

impl Memory for KafkaSink {
    fn remembers(&self, identity: Identity) -> BoxFuture<'_, Option<bool>> {
        let Identity {
            sequence,
            stored_at,
        } = identity;
        let count = self.count_remembered(sequence..=sequence, stored_at..=stored_at);
        Box::pin(async move { Some(count.await? > 0) })
    }

    fn count_remembered(
        &self,
        sequences: RangeInclusive<u64>,
        stored_at: RangeInclusive<Timestamp>,
    ) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async move {
            match &self.transactions {
                Some(transactions) => transactions.count(sequences, stored_at).await.ok(),
                None => Some(0),
            }
        })
    }

    fn note_ack_floor(&self, sequence: u64) -> BoxFuture<'_, ()> {
        if let Some(transactions) = &self.transactions {
            transactions.note_ack_floor(sequence);
        }
        Box::pin(std::future::ready(()))
    }
}

impl fmt::Debug for KafkaSink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("KafkaSink").finish_non_exhaustive()
    }
}

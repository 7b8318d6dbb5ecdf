//! The kafka sink: one Kafka record for each message, through librdkafka
//! (docs/guides/kafka-sink.md).
//!
//! By default a message is stored when the broker has confirmed its record, and a redelivery is
//! stored again (`idempotent.rs`). With `transactional`, each batch commits together with a list of
//! its messages, by which redeliveries are left out (`transactions.rs`, `journal/`).

mod check;
mod clients;
mod context;
mod deleted;
mod error;
mod idempotent;
mod journal;
mod producer;
mod properties;
mod record;
mod request;
mod settings;
mod shorthand;
mod topic;
mod transactions;

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use settings::KafkaSettings;

use self::clients::Clients;
use self::deleted::DeletedTopics;
use self::error::KafkaSinkError;
use self::producer::{Producer, SharedProducer};
use self::record::{Encoder, Route};
use self::request::Request;
use self::transactions::Transactions;
use crate::base::clock::Timestamp;
use crate::delivery::{
    BoxFuture, Guarantee, Sink, SinkLimits, SinkNotice, SinkNotices, Turn, WriteBatch, WriteReport,
};
use crate::disposition::{Destination, Fault, Refusal};
use crate::message::envelope::{Identity, SourceNames};
use crate::message::record::Record;
use crate::sinks::kit::driver::{self, Call, Grouping, Writer};

/// Produces messages to Kafka.
struct KafkaSink {
    encoder: Encoder,
    clients: Arc<Clients>,
    /// Reads metadata, and without transactions also produces the records.
    producer: SharedProducer,
    transactions: Option<Transactions>,
    deleted: DeletedTopics,
    /// Whether the only topic was unusable since jetsink last checked that it has records.
    may_be_new: AtomicBool,
    notices: Arc<SinkNotices>,
}

impl KafkaSink {
    async fn open(settings: &KafkaSettings, source: &SourceNames) -> Result<Self, KafkaSinkError> {
        let clients = Arc::new(Clients::new(settings));
        let notices = Arc::<SinkNotices>::default();
        let sink = Self {
            encoder: Encoder::new(settings),
            producer: SharedProducer::new(Arc::clone(&clients)),
            transactions: settings.transactional.then(|| {
                Transactions::new(settings, source, Arc::clone(&clients), Arc::clone(&notices))
            }),
            deleted: DeletedTopics::new(Arc::clone(&clients)),
            may_be_new: AtomicBool::new(true),
            notices,
            clients,
        };
        if let Err(error) = sink.reach_brokers().await {
            sink.disconnect(clients::CLOSE_TIMEOUT).await;
            return Err(error);
        }
        Ok(sink)
    }

    /// Asks for the topic, if all messages have the same one, and otherwise for the brokers only.
    async fn reach_brokers(&self) -> Result<(), KafkaSinkError> {
        let lease = self.producer.lease().await?;
        let producer = Arc::clone(lease.producer());
        match self.encoder.topics().fixed() {
            Some(topic) => self.reach_topic(producer, Arc::clone(topic)).await?,
            None => _ = clients::off_runtime(move || producer.brokers()).await?,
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
        self.deleted.disconnect();
        if let Some(transactions) = &self.transactions {
            transactions.disconnect();
        }
        self.clients.wait_until_destroyed(deadline).await;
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
        let route = self.sink.encoder.route(record)?;
        let destination = self.sink.encoder.topics().destination(&route.topic);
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
            let mut request = Request::new(&sink.encoder, &sink.deleted, routes, call, self.batch);
            let lease = request.leave_out_missing_topics(&sink.producer).await?;
            let stored = match &sink.transactions {
                None => idempotent::store(&mut request, lease.producer()).await,
                Some(transactions) => transactions.store(&mut request).await,
            };
            if request.has_lost_topic {
                sink.may_be_new.store(true, Ordering::Relaxed);
            }
            // The producer still takes a deleted topic for known, and can have records for it.
            if !request.has_lost_topic && !matches!(stored, Err(Fault::SinkDown { .. })) {
                lease.keep();
            }
            stored
        })
    }
}

impl Sink for KafkaSink {
    fn name(&self) -> &'static str {
        "kafka"
    }

    fn limits(&self) -> SinkLimits {
        driver::LIMITS
    }

    fn guarantee(&self) -> Guarantee {
        match self.transactions {
            Some(_) => Guarantee::EffectivelyOnce,
            None => Guarantee::AtLeastOnce,
        }
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        let writer = BatchWriter { sink: self, batch };
        Box::pin(async move { driver::write(&writer, batch, turn).await })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move { Ok(self.reach_brokers().await?) })
    }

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
}

impl fmt::Debug for KafkaSink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("KafkaSink").finish_non_exhaustive()
    }
}

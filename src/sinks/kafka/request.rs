//! The messages of one call of the driver, and the faults that Kafka's errors mean for them.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_delivery::WriteBatch;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::Record;
use jetsink_sinks_kit::driver::Call;
use rdkafka::error::RDKafkaErrorCode as Code;
use tokio::time::timeout;

use super::clients::{Clients, DEFAULT_BATCH_SIZE, off_runtime};
use super::context::{Reports, Stored};
use super::deleted::DeletedTopics;
use super::error::{Cause, KafkaSinkError, is_fenced, is_missing_topic};
use super::limits::{Limits, TopicLimits};
use super::producer::{Lease, Producer, SharedProducer, Until};
use super::record::{Encoder, Route, Scratch};

/// What the requests of a sink share.
pub(super) struct Shared {
    pub(super) encoder: Encoder,
    pub(super) clients: Arc<Clients>,
    pub(super) deleted: DeletedTopics,
    pub(super) limits: TopicLimits,
}

/// The messages of one call of the write loop. Each is identified by its position.
pub(super) struct Request<'a> {
    shared: &'a Shared,
    routes: &'a [Route],
    call: &'a Call<'a>,
    batch: &'a WriteBatch,
    /// The positions that have no result yet, in order.
    pending: Vec<usize>,
    /// The limits of their topics.
    limits: BTreeMap<Arc<str>, Limits>,
    /// Records were sent to a topic that no longer exists.
    pub(super) has_lost_topic: bool,
    /// The deadline of each wait. It is shorter than the driver's, whose timeout could count against
    /// a message, although only Kafka can cause one.
    pub(super) timeout: Duration,
}

impl<'a> Request<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        routes: &'a [Route],
        call: &'a Call<'a>,
        batch: &'a WriteBatch,
    ) -> Self {
        Self {
            shared,
            routes,
            call,
            batch,
            pending: call.positions().collect(),
            limits: BTreeMap::new(),
            has_lost_topic: false,
            timeout: batch.pacing().request_timeout / 4 * 3,
        }
    }

    /// After this time the request should leave its remaining messages to another write.
    pub(super) fn time_slice(&self) -> Option<Duration> {
        self.batch.pacing().slice
    }

    pub(super) fn pending(&self) -> &[usize] {
        &self.pending
    }

    pub(super) fn message(&self, position: usize) -> Option<&'a Record> {
        let index = position.checked_sub(self.call.positions().start)?;
        self.call.messages().get(index).copied()
    }

    pub(super) fn route(&self, position: usize) -> Option<&'a Route> {
        self.routes.get(position)
    }

    pub(super) fn pending_routes(&self) -> impl Iterator<Item = &'a Route> {
        let positions = self.pending.iter();
        positions.filter_map(|position| self.route(*position))
    }

    fn topic(&self, position: usize) -> Option<&'a Arc<str>> {
        self.route(position).map(|route| &route.topic)
    }

    fn pending_topics(&self) -> BTreeSet<Arc<str>> {
        match self.shared.encoder.topics().fixed() {
            Some(topic) => BTreeSet::from([Arc::clone(topic)]),
            None => {
                let topics = self.pending_routes().map(|route| &route.topic);
                topics.cloned().collect()
            }
        }
    }

    /// Whether only the broker can tell if this record fits into its topic.
    pub(super) fn may_be_too_large(&self, position: usize) -> bool {
        let limits = self
            .topic(position)
            .and_then(|topic| self.limits.get(topic));
        let limit = limits.and_then(|limits| limits.batch_bytes);
        let weight = self.message(position).map_or(0, |message| message.weight());
        weight > limit.unwrap_or(DEFAULT_BATCH_SIZE)
    }

    /// Gives the messages their faults that Kafka would certainly not store. Returns a producer that
    /// knows the topics of the others, and respects their limits.
    pub(super) async fn prepare<'p>(
        &mut self,
        producer: &'p SharedProducer,
    ) -> Result<Lease<'p>, Fault> {
        let lease = self.report_missing_topics(producer).await?;
        self.report_limit_violations().await;
        if !lease.producer().is_outdated(&self.shared.clients) {
            return Ok(lease);
        }
        drop(lease);
        self.report_missing_topics(producer).await
    }

    /// Gives the messages for missing topics their fault. In librdkafka they would wait for half a
    /// minute, and all other messages with them.
    async fn report_missing_topics<'p>(
        &mut self,
        shared: &'p SharedProducer,
    ) -> Result<Lease<'p>, Fault> {
        let lease = shared.lease().await?;
        let mut unknown = self.pending_topics();
        unknown.retain(|topic| !lease.producer().knows(topic));
        if unknown.is_empty() {
            return Ok(lease);
        }
        let producer = Arc::clone(lease.producer());
        let lookup = off_runtime(move || producer.unusable_topics(unknown));
        let missing = timeout(self.timeout, lookup).await;
        for (topic, code) in missing.map_err(|_| KafkaSinkError::TimedOut(self.timeout))?? {
            self.report_unusable_topic(&topic, code)?;
        }
        Ok(lease)
    }

    /// A record that the broker refuses costs its batch, and a transaction or a gapless producer.
    async fn report_limit_violations(&mut self) {
        let limits = &self.shared.limits;
        let topics = self.pending_topics();
        self.limits = limits.of(&topics).await;
        let faults = self.limit_violations();
        if faults.is_empty() {
            return;
        }
        for topic in faults.keys().filter_map(|position| self.topic(*position)) {
            limits.forget_stale(topic);
        }
        self.limits = limits.of(&topics).await;
        self.report_faults(self.limit_violations());
    }

    fn limit_violations(&self) -> BTreeMap<usize, Fault> {
        let now = SystemClock.now();
        let fault_of = |position: &usize| {
            let route = self.route(*position)?;
            let limits = *self.limits.get(&route.topic)?;
            let message = self.message(*position)?;
            let encoder = &self.shared.encoder;
            let message = encoder.content.message(message);
            let fault = encoder.limit_violation(limits, &message, route, now)?;
            Some((*position, fault))
        };
        self.pending.iter().filter_map(fault_of).collect()
    }

    /// Gives each pending message for this topic its fault.
    ///
    /// # Errors
    /// The sink has no other topic.
    fn report_unusable_topic(&mut self, topic: &str, code: Code) -> Result<(), Fault> {
        let fault = self.shared.encoder.topics().unavailable(topic, code);
        if matches!(fault, Fault::SinkDown { .. }) {
            return Err(fault);
        }
        let positions = self.pending.iter().copied();
        let of_topic =
            positions.filter(|position| self.topic(*position).is_some_and(|name| **name == *topic));
        let faults = of_topic.map(|position| (position, fault.clone())).collect();
        self.report_faults(faults);
        Ok(())
    }

    /// Gives these pending messages their faults, and defers those that must not overtake them.
    fn report_faults(&mut self, mut faults: BTreeMap<usize, Fault>) {
        let is_strict = self.batch.stops_at_first_failure();
        let mut is_stopped = false;
        // A refusal stops its key too: jetsink keeps the message if it suspects the sink.
        let mut stopped_keys: HashSet<&Route> = HashSet::new();
        for position in std::mem::take(&mut self.pending) {
            let keyed = self.route(position).filter(|route| route.key.is_some());
            if let Some(fault) = faults.remove(&position) {
                if is_strict {
                    is_stopped |= !matches!(fault, Fault::Refused(_));
                } else if self.batch.keeps_order() {
                    stopped_keys.extend(keyed);
                }
                self.call.report(position, Err(fault));
            } else if is_stopped || keyed.is_some_and(|route| stopped_keys.contains(route)) {
                self.call.report(position, Err(Fault::Deferred));
            } else {
                self.pending.push(position);
            }
        }
    }

    /// Queues the record of this position. Returns whether librdkafka has taken it.
    pub(super) fn send(
        &self,
        position: usize,
        producer: &Producer,
        reports: &Arc<Reports>,
        scratch: &mut Scratch,
    ) -> bool {
        let ticket = reports.ticket(position);
        let Some((message, route)) = self.message(position).zip(self.route(position)) else {
            ticket.report(Err(Code::InvalidArgument));
            return false;
        };
        let message = self.shared.encoder.content.message(message);
        let limits = self.limits.get(&route.topic).copied().unwrap_or_default();
        let encoder = &self.shared.encoder;
        producer.send(encoder.record(&message, route, limits, ticket, scratch))
    }

    /// Queues the records of these positions.
    pub(super) fn send_all(
        &self,
        positions: &[usize],
        producer: &Producer,
        reports: &Arc<Reports>,
    ) {
        let mut scratch = Scratch::default();
        for &position in positions {
            self.send(position, producer, reports, &mut scratch);
        }
    }

    /// As [`Producer::wait_for`], but the records of a deleted topic fail after about a second.
    pub(super) async fn wait_for(
        &self,
        producer: &Producer,
        reports: &Reports,
        until: Until,
        stored: impl FnMut(usize, Stored) + Send,
    ) -> Result<Vec<(usize, Code)>, KafkaSinkError> {
        let topic_of = |position| self.topic(position);
        tokio::select! {
            failures = producer.wait_for(reports, until, self.timeout, stored) => failures,
            never = self.shared.deleted.fail_their_records(reports, topic_of) => match never {},
        }
    }

    pub(super) fn report_stored(&self, position: usize) {
        self.call.report(position, Ok(()));
    }

    pub(super) fn set_pending(&mut self, positions: Vec<usize>) {
        self.pending = positions;
    }

    pub(super) fn remove_first_pending(&mut self, count: usize) {
        self.pending.drain(..count.min(self.pending.len()));
    }

    /// Gives a fault to each message that the failures name for certain: a refused record, and the
    /// messages for a topic that is down. They are no longer pending.
    ///
    /// # Errors
    /// The sink's only topic is down.
    pub(super) fn report_culprits(&mut self, failures: &[(usize, Code)]) -> Result<(), Fault> {
        let with_cause = |cause| {
            let failures = failures.iter().copied();
            failures.filter(move |(_, code)| Cause::of(*code) == cause)
        };
        // The limits of the topic may have changed.
        let refused = with_cause(Cause::Record).chain(with_cause(Cause::Topic));
        for topic in refused.filter_map(|(position, _)| self.topic(position)) {
            self.shared.limits.forget_stale(topic);
        }
        // All records of a Kafka batch can get the code of a bad one. So a code proves something
        // only about a record that is alone with it.
        if let [(position, code)] = *with_cause(Cause::Record).collect::<Vec<_>>() {
            let fault = Fault::Refused(Refusal::by_sink(refused_because(code)));
            self.report_faults(BTreeMap::from([(position, fault)]));
        }
        let mut reported_topics = BTreeSet::new();
        for (position, code) in with_cause(Cause::Topic) {
            self.has_lost_topic |= is_missing_topic(code) || code == Code::UnknownPartition;
            if let Some(topic) = self.topic(position)
                && reported_topics.insert(topic)
            {
                self.report_unusable_topic(topic, code)?;
            }
        }
        Ok(())
    }
}

fn refused_because(code: Code) -> String {
    if code == Code::InvalidRecord {
        "Kafka refuses the record as invalid; likely causes are a missing key in a compacted \
         topic, a timestamp outside the topic's limits, or the broker's schema validation"
            .into()
    } else {
        "the record is larger than the topic's max.message.bytes, or than message.max.bytes in \
         sink.kafka.properties"
            .into()
    }
}

/// The fault of all messages that `failures` keep from being stored.
pub(super) fn shared_fault(failures: &[(usize, Code)], producer: &Producer) -> Fault {
    let codes = || failures.iter().map(|(_, code)| *code);
    let with_cause = |cause| codes().filter(move |code| Cause::of(*code) == cause);
    // A gap is only the result of a failure, whose cause is among the codes.
    let fatal = producer.fatal_error();
    let fatal = fatal.filter(|(code, _)| *code != Code::GaplessGuarantee);
    // With at least two suspects, jetsink splits the batch and gives up on nobody yet.
    if let Some(code) = with_cause(Cause::Record).nth(1) {
        Fault::RefusedSomewhere(Refusal::by_sink(refused_because(code)))
    } else if let Some((code, reason)) = fatal {
        if is_fenced(code) {
            KafkaSinkError::Fenced.into()
        } else if code == Code::ClusterAuthorizationFailed {
            KafkaSinkError::WriteDenied.into()
        } else {
            KafkaSinkError::Unconfirmed(producer.context().redact(&reason)).into()
        }
    } else if let Some(code) = with_cause(Cause::Throttling).next() {
        Fault::throttled(format!("Kafka asks to slow down: {code}"))
    } else if let Some(code) = with_cause(Cause::Unknown).next() {
        Fault::transient(format!("Kafka has not stored the record: {code}"))
    } else {
        let code = with_cause(Cause::Producer).chain(codes()).next();
        let cause = code.unwrap_or(Code::Fail).to_string();
        // A failed transaction drops its records, and tells the cause separately.
        let cause = producer.context().with_last_error(cause);
        KafkaSinkError::Unconfirmed(cause).into()
    }
}

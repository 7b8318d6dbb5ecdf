//! The messages of one call of the driver, and the faults that Kafka's errors mean for them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::producer::Producer as _;
use tokio::time::timeout;

use super::clients::off_runtime;
use super::context::Reports;
use super::deleted::DeletedTopics;
use super::error::{Cause, KafkaSinkError, is_fenced, is_missing_topic};
use super::producer::{Lease, Producer, SharedProducer, Until};
use super::record::{Encoder, Route, Scratch, refusal};
use crate::delivery::WriteBatch;
use crate::disposition::Fault;
use crate::message::record::Record;
use crate::sinks::kit::driver::Call;

/// One call.
pub(super) struct Request<'a> {
    encoder: &'a Encoder,
    deleted: &'a DeletedTopics,
    routes: &'a [Route],
    call: &'a Call<'a>,
    /// The positions that have no result yet, in order.
    pending: Vec<usize>,
    stops_at_first_failure: bool,
    /// Records were sent to a topic that no longer exists.
    pub(super) has_lost_topic: bool,
    /// The deadline of each wait. It is shorter than the driver's, whose timeout could count against
    /// a message, although only Kafka can cause one.
    pub(super) limit: Duration,
}

impl<'a> Request<'a> {
    pub(super) fn new(
        encoder: &'a Encoder,
        deleted: &'a DeletedTopics,
        routes: &'a [Route],
        call: &'a Call<'a>,
        batch: &WriteBatch,
    ) -> Self {
        Self {
            encoder,
            deleted,
            routes,
            call,
            pending: call.positions().collect(),
            stops_at_first_failure: batch.stops_at_first_failure(),
            has_lost_topic: false,
            limit: batch.pacing().request_timeout / 4 * 3,
        }
    }

    pub(super) fn pending(&self) -> &[usize] {
        &self.pending
    }

    pub(super) fn message(&self, position: usize) -> Option<&'a Record> {
        let index = position.checked_sub(self.call.positions().start)?;
        self.call.messages().get(index).copied()
    }

    fn topic(&self, position: usize) -> Option<&'a Arc<str>> {
        self.routes.get(position).map(|route| &route.topic)
    }

    /// Gives the messages for missing topics their fault. In librdkafka they would wait for half a
    /// minute, and all other messages with them.
    pub(super) async fn leave_out_missing_topics<'p>(
        &mut self,
        shared: &'p SharedProducer,
    ) -> Result<Lease<'p>, Fault> {
        let lease = shared.lease().await?;
        let mut unknown: BTreeSet<Arc<str>> = match self.encoder.topics().fixed() {
            Some(topic) => BTreeSet::from([Arc::clone(topic)]),
            None => {
                let positions = self.pending.iter();
                let topics = positions.filter_map(|position| self.topic(*position));
                topics.cloned().collect()
            }
        };
        unknown.retain(|topic| !lease.producer().knows(topic));
        if unknown.is_empty() {
            return Ok(lease);
        }
        let producer = Arc::clone(lease.producer());
        let lookup = off_runtime(move || producer.unusable_topics(unknown));
        let missing = timeout(self.limit, lookup).await;
        for (topic, code) in missing.map_err(|_| KafkaSinkError::TimedOut(self.limit))?? {
            self.leave_out_topic(&topic, code)?;
        }
        Ok(lease)
    }

    /// Gives each pending message for this topic its fault.
    ///
    /// # Errors
    /// The sink has no other topic.
    fn leave_out_topic(&mut self, topic: &str, code: Code) -> Result<(), Fault> {
        let fault = self.encoder.topics().unavailable(topic, code);
        if matches!(fault, Fault::SinkDown { .. }) {
            return Err(fault);
        }
        let mut has_failed = false;
        for position in std::mem::take(&mut self.pending) {
            if self.topic(position).is_some_and(|name| **name == *topic) {
                self.call.report(position, Err(fault.clone()));
                has_failed = true;
            } else if has_failed && self.stops_at_first_failure {
                self.call.report(position, Err(Fault::Deferred));
            } else {
                self.pending.push(position);
            }
        }
        Ok(())
    }

    /// Queues the records of these positions.
    pub(super) fn send(&self, positions: &[usize], producer: &Producer, reports: &Arc<Reports>) {
        let mut scratch = Scratch::default();
        for &position in positions {
            let ticket = reports.ticket(position);
            match (self.message(position), self.routes.get(position)) {
                (Some(message), Some(route)) => {
                    producer.send(self.encoder.record(message, route, ticket, &mut scratch));
                }
                (None, _) | (_, None) => ticket.report(Err(Code::InvalidArgument)),
            }
        }
    }

    /// As [`Producer::wait_for`], but the records of a deleted topic fail after about a second.
    pub(super) async fn wait_for(
        &self,
        producer: &Producer,
        reports: &Reports,
        until: Until,
        stored: impl FnMut(usize, i64) + Send,
    ) -> Result<Vec<(usize, Code)>, KafkaSinkError> {
        let topic_of = |position| self.topic(position);
        tokio::select! {
            failures = producer.wait_for(reports, until, self.limit, stored) => failures,
            never = self.deleted.fail_their_records(reports, topic_of) => match never {},
        }
    }

    pub(super) fn report_stored(&self, position: usize) {
        self.call.report(position, Ok(()));
    }

    /// Makes these the only pending positions.
    pub(super) fn retain(&mut self, positions: Vec<usize>) {
        self.pending = positions;
    }

    /// Gives a fault to each message that the failures name for certain: a refused record, and the
    /// messages for a topic that is down. They are no longer pending.
    ///
    /// # Errors
    /// The sink's only topic is down.
    pub(super) fn leave_out_culprits(&mut self, failures: &[(usize, Code)]) -> Result<(), Fault> {
        let with_cause = |cause| {
            let failures = failures.iter().copied();
            failures.filter(move |(_, code)| Cause::of(*code) == cause)
        };
        // All records of a Kafka batch can get the code of a bad one. So a code proves something
        // only about a record that is alone with it.
        if let [(position, code)] = *with_cause(Cause::Record).collect::<Vec<_>>() {
            let fault = Fault::Refused(refusal(refused_because(code)));
            self.call.report(position, Err(fault));
            self.pending.retain(|pending| *pending != position);
        }
        let mut seen = BTreeSet::new();
        for (position, code) in with_cause(Cause::Topic) {
            self.has_lost_topic |= is_missing_topic(code) || code == Code::UnknownPartition;
            if let Some(topic) = self.topic(position).filter(|topic| seen.insert(*topic)) {
                self.leave_out_topic(topic, code)?;
            }
        }
        Ok(())
    }
}

fn refused_because(code: Code) -> String {
    if code == Code::InvalidRecord {
        "Kafka refuses the record as invalid: a compacted topic needs a key, and a broker can \
         validate schemas"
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
    let fatal = producer.client().client().fatal_error();
    // With at least two suspects, jetsink splits the batch and gives up on nobody yet.
    if let Some(code) = with_cause(Cause::Record).nth(1) {
        Fault::RefusedSomewhere(refusal(refused_because(code)))
    } else if let Some((code, reason)) = fatal {
        if is_fenced(code) {
            KafkaSinkError::Fenced.into()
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

//! The MQTT sink: publishes the body of each message to an MQTT broker.
//!
//! A message counts as stored when the broker has acknowledged this very message: PUBACK with QoS 1, PUBCOMP with QoS 2. The broker
//! does not acknowledge messages of QoS 0. They count as stored when the broker has read them.
//!
//! Start at `settings.rs`; `session.rs` is the connection to the broker, and `packet.rs` the protocol.

mod connector;
mod copies;
mod error;
mod fields;
mod gateway;
mod link;
mod packet;
mod properties;
mod publishing;
mod reason;
mod reconnects;
mod session;
mod settings;
mod shorthand;
mod suspects;
mod topic;
mod transport;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{
    BoxFuture, Guarantee, Sink, SinkNotice, SinkProfile, Turn, WriteBatch, WriteReport,
};
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::{Envelope, Headers, SourceNames};
use jetsink_message::record::{BrokerRecord, Record};
use jetsink_sinks_kit::discarded::DiscardedMessages;
use jetsink_sinks_kit::driver::{self, Call, Grouping, Writer};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use self::connector::Connector;
use self::publishing::Publishing;
use self::session::{BrokerFacts, Session};
use self::topic::{Target, Topics};
pub use settings::MqttSettings;

struct MqttSink {
    topics: Topics,
    record: BrokerRecord,
    takes_markers: bool,
    session: Arc<Mutex<Session>>,
    facts: watch::Receiver<BrokerFacts>,
    discarded: Arc<DiscardedMessages>,
    keep_alive: AbortOnDropHandle<()>,
}

impl MqttSink {
    /// Connects to the broker.
    async fn open(
        settings: &MqttSettings,
        topics: Topics,
        source: &SourceNames,
    ) -> Result<Self, Fault> {
        let mut session = Session::new(Connector::new(settings, source));
        session.probe().await?;
        let facts = session.facts();
        let discarded = Arc::clone(&session.discarded);
        let session = Arc::new(Mutex::new(session));
        let keep_alive = AbortOnDropHandle::new(tokio::spawn(keep_alive(
            Arc::clone(&session),
            facts.clone(),
        )));
        Ok(Self {
            topics,
            record: settings.record,
            takes_markers: settings.takes_markers(&source.stream),
            session,
            facts,
            discarded,
            keep_alive,
        })
    }

    fn envelope_of<'a>(&self, record: &'a Record, target: &Target) -> Cow<'a, Envelope> {
        if target.fields.is_empty() {
            return self.record.message(record);
        }
        // A content type, a signature or a message id would be wrong for a single field.
        Cow::Owned(Envelope {
            headers: Headers::new(),
            ..record.envelope().clone()
        })
    }
}

/// Keeps the connection alive while there is nothing to write.
async fn keep_alive(session: Arc<Mutex<Session>>, mut facts: watch::Receiver<BrokerFacts>) {
    let mut worked = true;
    loop {
        let interval = facts.borrow_and_update().ping_interval;
        // A new connection can have a shorter interval.
        let _elapsed_or_changed = timeout(interval, facts.changed()).await;
        let probed = session.lock().await.probe().await;
        if let Err(fault) = &probed
            && worked
        {
            warn!(
                detail = fault.detail(),
                "the idle connection to the MQTT broker is lost: jetsink reconnects"
            );
        }
        worked = probed.is_ok();
    }
}

impl Writer for MqttSink {
    /// The target of each message. The packets depend on the connection, so they are encoded when they are sent.
    type Request = Vec<Target>;

    fn grouping(&self) -> Grouping {
        Grouping::Pipeline
    }

    fn begin(&self, messages: &[&Record]) -> Vec<Target> {
        Vec::with_capacity(messages.len())
    }

    fn encode(&self, targets: &mut Vec<Target>, record: &Record) -> Result<Destination, Refusal> {
        let target = self.topics.target_of(record)?;
        // nats-server's gateway would publish the message to the subject that it came from.
        if !record.headers.is_empty()
            && self.facts.borrow().refused_mqtt_5
            && record
                .mqtt_from_gateway()
                .and_then(|mqtt| mqtt.topic())
                .is_some_and(|original| target.publishes_to(&original))
        {
            return Err(Refusal::by_sink(
                "the message came from an MQTT gateway with this topic, and the broker may be \
                 that gateway, so the message could loop for ever. Set sink.mqtt.topic to a \
                 different topic. If the broker is not that gateway, and no bridge leads back \
                 to it, set sink.mqtt.version = \"3.1.1\"",
            ));
        }
        let destination = self.topics.destination(&target.topic);
        targets.push(target);
        Ok(destination)
    }

    fn store<'a>(
        &'a self,
        targets: &'a mut Vec<Target>,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let session = &mut *self.session.lock().await;
            // The copy of an old message could replace a newer retained value.
            let copies = if session.retains() {
                Vec::new()
            } else {
                let copies = &mut session.copies;
                copies.select_for_write(call.messages(), &session.suspects)
            };
            let targets = targets.get(call.positions()).unwrap_or_default();
            let records = call.messages().iter().zip(targets);
            let envelopes: Vec<_> = records
                .map(|(record, target)| self.envelope_of(record, target))
                .collect();
            Publishing::new(session, call, &envelopes, targets, &copies)
                .run()
                .await
        })
    }
}

impl Sink for MqttSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile {
            takes_markers: self.takes_markers,
            ..SinkProfile::new("mqtt", Guarantee::AtLeastOnce)
        }
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        Destination::named(&self.topics.target_of(record).ok()?.topic).as_order_key()
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(driver::write(self, batch, turn))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            match self.session.lock().await.probe().await {
                // A busy broker is not down.
                Err(fault) if fault.is_throttling() => Ok(()),
                probed => probed,
            }
        })
    }

    fn take_notices(&self) -> Vec<SinkNotice> {
        Vec::from_iter(self.discarded.take_notice())
    }

    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            self.keep_alive.abort();
            self.session.lock().await.close().await;
            Ok(())
        })
    }
}

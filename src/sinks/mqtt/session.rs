//! One client of the broker over all its connections: it connects, and decides what a lost connection means.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use jetsink_disposition::{Destination, Fault};
use jetsink_sinks_contract::url::UrlSettings as _;
use jetsink_sinks_kit::discarded::DiscardedMessages;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::info;

use super::connector::Connector;
use super::copies::Copies;
use super::error::LinkError;
use super::link::{Link, PING_INTERVAL};
use super::packet::Protocol;
use super::reason::{Cause, Reason};
use super::reconnects::Reconnects;
use super::settings::MqttVersion;
use super::suspects::Suspects;

const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// After a lost connection one message is in flight, and one more for each so many that are stored. The next hang-up then repeats
/// few messages.
const STORED_PER_STEP: usize = 8;
/// The most topics that are remembered for having ended a connection.
const MAX_RISKY_TOPICS: usize = 1024;

/// What others need to know about the broker while a write holds the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerFacts {
    pub(super) ping_interval: Duration,
    /// The broker refused MQTT 5, as nats-server's gateway does.
    pub(super) refused_mqtt_5: bool,
}

pub(super) struct Session {
    connector: Connector,
    /// A write takes the connection out and puts it back when nothing is in flight. So a write that jetsink gives up closes its
    /// connection, and nothing of it can arrive after a later write.
    idle_link: Option<Link>,
    /// The version of the last connection. Forgotten when connecting fails: the broker may have been replaced.
    protocol: Option<Protocol>,
    facts: watch::Sender<BrokerFacts>,
    reconnects: Reconnects,
    /// A fault that only other settings can end. Each further try would publish the same messages again.
    permanent_fault: Option<Fault>,
    /// Messages that were stored since the last lost connection.
    stored_since_loss: usize,
    /// After a hang-up: so many messages are still sent alone. If none of them ends the connection, it was lost by chance.
    left_to_send_alone: usize,
    /// The last message for each of these topics ended the connection, so the next one is sent alone.
    risky_topics: HashSet<Destination>,
    pub(super) suspects: Suspects,
    pub(super) copies: Copies,
    /// Messages to store before suspects are tried again.
    pub(super) gap: usize,
    /// The messages that the broker has confirmed with "no matching subscribers".
    pub(super) discarded: Arc<DiscardedMessages>,
}

impl Session {
    pub(super) fn new(connector: Connector) -> Self {
        Self {
            connector,
            idle_link: None,
            protocol: None,
            facts: watch::Sender::new(BrokerFacts {
                ping_interval: PING_INTERVAL,
                refused_mqtt_5: false,
            }),
            reconnects: Reconnects::new(),
            permanent_fault: None,
            stored_since_loss: usize::MAX,
            left_to_send_alone: 0,
            risky_topics: HashSet::new(),
            suspects: Suspects::default(),
            copies: Copies::default(),
            gap: 0,
            discarded: Arc::default(),
        }
    }

    pub(super) fn facts(&self) -> watch::Receiver<BrokerFacts> {
        self.facts.subscribe()
    }

    /// Takes the connection out, if one is open.
    pub(super) fn take_link(&mut self) -> Result<Option<Link>, Fault> {
        let Some(mut link) = self.idle_link.take() else {
            return Ok(None);
        };
        match link.check_open() {
            Ok(()) => Ok(Some(link)),
            Err(_) if link.has_just_failed() => Ok(None),
            Err(error) => self.note_connection_error(&error).map(|()| None),
        }
    }

    pub(super) fn put_back(&mut self, link: Link) {
        self.idle_link = Some(link);
    }

    pub(super) async fn connect(&mut self) -> Result<Link, Fault> {
        if let Some(fault) = &self.permanent_fault {
            return Err(fault.clone());
        }
        self.reconnects.admit().await?;
        let previous = self.protocol.take();
        let link = self
            .connector
            .connect(previous)
            .await
            .map_err(|error| self.note_failed_connect(&error))?;
        let settings = self.connector.settings();
        if previous.is_none() {
            info!(
                broker = %settings.shown_url(),
                client_id = self.connector.client_id(),
                version = ?link.protocol(),
                "jetsink is connected to the MQTT broker"
            );
        }
        self.protocol = Some(link.protocol());
        let new = BrokerFacts {
            ping_interval: link.ping_interval(),
            refused_mqtt_5: settings.version == MqttVersion::Auto
                && link.protocol() == Protocol::V311,
        };
        self.facts
            .send_if_modified(|facts| std::mem::replace(facts, new) != new);
        Ok(link)
    }

    fn note_failed_connect(&mut self, error: &LinkError) -> Fault {
        // The outage explains the hang-up before it.
        self.left_to_send_alone = 0;
        let detail = self.connector.describe(error);
        // In a CONNACK, "implementation specific" can be any refusal, and is no full queue.
        let is_busy = error.refusal().is_some_and(|reason| {
            reason.cause() == Cause::Load && reason != Reason::IMPLEMENTATION_SPECIFIC
        });
        self.pause(if is_busy {
            Fault::throttled(detail)
        } else {
            Fault::sink_down(detail)
        })
    }

    /// Connects no sooner than after a backoff. Returns the fault to report.
    pub(super) fn pause(&mut self, fault: Fault) -> Fault {
        self.suspects.discard_unconfirmed_hang_ups();
        self.reconnects.pause_after_failure(fault)
    }

    /// The connection has ended, and no single message is the cause.
    ///
    /// # Errors
    /// jetsink must not connect again now.
    pub(super) fn note_connection_error(&mut self, error: &LinkError) -> Result<(), Fault> {
        if matches!(error, LinkError::QosDowngraded) {
            let fault = Fault::sink_down(error.to_string());
            self.permanent_fault = Some(fault.clone());
            return Err(fault);
        }
        if matches!(error, LinkError::Malformed | LinkError::UnexpectedAck) {
            return Err(self.pause(Fault::sink_down(error.to_string())));
        }
        let reason = if let LinkError::Disconnected(response) = error {
            response.reason
        } else {
            Reason::SUCCESS
        };
        match reason.cause() {
            Cause::Load => Err(self.pause(Fault::throttled(error.to_string()))),
            Cause::Settings => Err(self.pause(Fault::sink_down(format!(
                "{error}; {}",
                reason.remedy().unwrap_or_default()
            )))),
            cause @ (Cause::TakenOver
            | Cause::Connection
            | Cause::Message
            | Cause::Permission
            | Cause::Unknown) => {
                let must_pause = cause == Cause::TakenOver || self.reconnects.is_unstable();
                self.reconnects.note_loss();
                self.suspects.discard_unconfirmed_hang_ups();
                if must_pause {
                    Err(self.pause_after_loss(error, cause))
                } else {
                    Ok(())
                }
            }
        }
    }

    /// The broker hung up while so many messages were in flight. One of them may be the cause.
    ///
    /// # Errors
    /// jetsink must not connect again now.
    pub(super) fn note_unclear_loss(
        &mut self,
        error: &LinkError,
        in_flight: usize,
    ) -> Result<(), Fault> {
        self.left_to_send_alone = in_flight;
        self.suspects.discard_unconfirmed_hang_ups();
        if self.reconnects.is_unstable() {
            Err(self.pause_after_loss(error, Cause::Unknown))
        } else {
            Ok(())
        }
    }

    fn pause_after_loss(&mut self, error: &LinkError, cause: Cause) -> Fault {
        let repeated = if cause == Cause::TakenOver {
            ""
        } else {
            "the connection is lost again and again: "
        };
        let detail = if cause == Cause::Connection {
            format!("{repeated}{error}")
        } else {
            format!(
                "{repeated}{error}. Does another client use the client id {:?}? Each daemon needs its own \
                 JETSINK_INSTANCE or sink.mqtt.client_id. If no other client does, the broker's log may say more",
                self.connector.client_id()
            )
        };
        self.reconnects.pause_after_loss(Fault::sink_down(detail))
    }

    /// Messages that were in flight at a hang-up have passed since, so they were not its cause.
    pub(super) fn note_chance_loss(&mut self) {
        self.reconnects.note_loss();
        self.suspects.note_chance_loss();
    }

    /// The broker has responded to a message.
    pub(super) fn note_response(&mut self, topic: &str, is_stored: bool) {
        if is_stored {
            self.reconnects.note_success();
            self.stored_since_loss = self.stored_since_loss.saturating_add(1);
            if !self.risky_topics.is_empty() {
                self.risky_topics.remove(&Destination::named(topic));
            }
        }
        if self.left_to_send_alone > 0 {
            self.left_to_send_alone -= 1;
            if self.left_to_send_alone == 0 {
                self.note_chance_loss();
            }
        }
    }

    /// A message for this topic has ended the connection alone, which explains the hang-up before it.
    pub(super) fn note_culprit(&mut self, topic: &str) {
        self.left_to_send_alone = 0;
        if self.risky_topics.len() >= MAX_RISKY_TOPICS {
            self.risky_topics.clear();
        }
        self.risky_topics.insert(Destination::named(topic));
    }

    /// Whether the next message for this topic must be the only one in flight.
    pub(super) fn must_send_alone(&self, topic: &str) -> bool {
        self.left_to_send_alone > 0
            || (!self.risky_topics.is_empty()
                && self.risky_topics.contains(&Destination::named(topic)))
    }

    /// The most messages in flight, besides the limit of the broker.
    pub(super) const fn window(&self) -> usize {
        1 + self.stored_since_loss / STORED_PER_STEP
    }

    pub(super) const fn shrink_window(&mut self) {
        self.stored_since_loss = 0;
    }

    /// Tests the connection, and connects again if it is lost.
    pub(super) async fn probe(&mut self) -> Result<(), Fault> {
        self.copies.drop_expired();
        if let Some(mut link) = self.take_link()? {
            match timeout(PING_TIMEOUT, link.ping())
                .await
                .unwrap_or(Err(LinkError::Timeout(PING_TIMEOUT)))
            {
                Ok(()) => {
                    self.put_back(link);
                    return Ok(());
                }
                Err(error) => self.note_connection_error(&error)?,
            }
        }
        self.idle_link = Some(self.connect().await?);
        Ok(())
    }

    /// After a hang-up the status topic says `offline` until jetsink connects again.
    pub(super) async fn restore_status(&mut self) {
        if self.idle_link.is_none() && self.connector.settings().status_topic.is_some() {
            self.idle_link = self.connect().await.ok();
        }
    }

    /// Whether the broker keeps a message that has no subscriber.
    pub(super) const fn retains(&self) -> bool {
        self.connector.settings().retain
    }

    /// Ends the connection. With a status topic the broker must publish the will, so there jetsink sends no DISCONNECT.
    pub(super) async fn close(&mut self) {
        if let Some(link) = self.idle_link.take()
            && self.connector.settings().status_topic.is_none()
        {
            link.disconnect().await;
        }
    }
}

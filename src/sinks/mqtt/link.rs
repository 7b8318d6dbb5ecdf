//! One connection to a broker. It matches each response to its message.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt as _;
use jetsink_base::error::chain;
use jetsink_message::envelope::Envelope;
use tokio::time::timeout;

use super::error::LinkError;
use super::packet::{self, Connect, Incoming, Limits, Protocol, Publish, Response};
use super::properties::Properties;
use super::reason::Reason;
use super::settings::MqttSettings;
use super::transport::Transport;

/// How long a connection may be silent before jetsink sends a ping, unless the broker demands less.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The most messages in flight. More make the sink hardly faster.
const MAX_IN_FLIGHT: u16 = 100;
/// The most QoS 2 messages in flight, where the broker cannot tell its limit. mosquitto disconnects at the 21st.
const MAX_IN_FLIGHT_QOS_2: u16 = 20;
/// The most pings while jetsink waits for the response to one message. More pings do not make a slow broker faster.
const MAX_PINGS: u32 = 20;
const FLUSH_THRESHOLD_BYTES: usize = 256 << 10;
/// How long jetsink waits for the broker to close the connection after a DISCONNECT.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The connection. Dropping it closes it, and the broker publishes the will.
pub(super) struct Link {
    transport: Transport,
    protocol: Protocol,
    qos: u8,
    retain: bool,
    properties: Properties,
    largest_packet: u32,
    ping_interval: Duration,
    /// The message at each packet identifier. MQTT has no identifier 0, so that slot stays empty.
    in_flight: Vec<Option<InFlight>>,
    free_ids: VecDeque<u16>,
    incoming: BytesMut,
    outgoing: BytesMut,
    pings_in_flight: u32,
    /// Reads in a row that brought no response to a message.
    idle_reads: u32,
    last_reason: Reason,
}

#[derive(Clone, Copy)]
struct InFlight {
    /// The caller's number for the message.
    number: usize,
    /// With QoS 2: the code of its PUBREC, which can say that nobody subscribes.
    received: Reason,
}

/// The packet would exceed the broker's Maximum Packet Size, which this is.
#[derive(Debug)]
pub(super) struct TooLarge(pub(super) u32);

impl Link {
    /// Connects and authenticates. The caller sets the deadline.
    pub(super) async fn open(
        settings: &MqttSettings,
        protocol: Protocol,
        client_id: &str,
    ) -> Result<Self, LinkError> {
        let password = settings
            .password
            .source()
            .map(|source| source.read())
            .transpose();
        let password = password.map_err(|error| {
            LinkError::Setup(format!("the password for sink.mqtt.user: {}", chain(&error)).into())
        })?;
        let mut link = Self {
            transport: Transport::open(settings).await?,
            protocol,
            qos: settings.qos,
            retain: settings.retain,
            properties: Properties::new(settings),
            largest_packet: u32::MAX,
            ping_interval: PING_INTERVAL,
            in_flight: Vec::new(),
            free_ids: VecDeque::new(),
            incoming: BytesMut::new(),
            outgoing: BytesMut::new(),
            pings_in_flight: 0,
            idle_reads: 0,
            last_reason: Reason::SUCCESS,
        };
        let password = password.as_ref().map(|secret| secret.expose());
        let status_topic = settings.status_topic.as_deref();
        Connect {
            client_id,
            user: settings.user.as_deref(),
            password,
            status_topic,
        }
        .write(protocol, &mut link.outgoing);
        link.flush().await;
        match link
            .receive()
            .await
            .map_err(|error| LinkError::NoConnack(Box::new(error)))?
        {
            Incoming::Connected { response, limits } if response.reason == Reason::SUCCESS => {
                link.accept(&limits)?;
            }
            Incoming::Connected { response, .. } => {
                return Err(LinkError::Refused(response.without(password)));
            }
            Incoming::Ack { .. } | Incoming::Pong | Incoming::Disconnect(_) => {
                return Err(LinkError::Malformed);
            }
        }
        if let Some(topic) = status_topic {
            link.publish_online(topic).await?;
        }
        Ok(link)
    }

    fn accept(&mut self, limits: &Limits) -> Result<(), LinkError> {
        if u32::from(self.qos) > limits.qos {
            return Err(LinkError::QosUnsupported(limits.qos));
        }
        if self.retain && !limits.retains {
            return Err(LinkError::RetainUnsupported);
        }
        let assumed = if self.protocol == Protocol::V311 && self.qos == 2 {
            MAX_IN_FLIGHT_QOS_2
        } else {
            MAX_IN_FLIGHT
        };
        let stated = limits
            .in_flight
            .map(|most| u16::try_from(most).unwrap_or(u16::MAX));
        let window = stated.unwrap_or(assumed).clamp(1, MAX_IN_FLIGHT);
        self.free_ids = (1..=window).collect();
        self.in_flight = vec![None; usize::from(window) + 1];
        self.largest_packet = limits.packet;
        if let Some(seconds) = limits.keep_alive.filter(|seconds| *seconds > 0) {
            self.ping_interval = PING_INTERVAL.min(Duration::from_secs(seconds.into()) / 2);
        }
        Ok(())
    }

    async fn publish_online(&mut self, topic: &str) -> Result<(), LinkError> {
        let properties = (self.protocol == Protocol::V5).then_some(&[][..]);
        let payload = packet::ONLINE.as_bytes();
        Publish {
            topic,
            qos: 1,
            retain: true,
            id: 1,
            properties,
            payload,
        }
        .write(&mut self.outgoing);
        self.flush().await;
        loop {
            match self
                .receive()
                .await
                .map_err(|error| LinkError::StatusTopic(error.to_string()))?
            {
                Incoming::Ack { response, .. } if response.reason.is_failure() => {
                    return Err(LinkError::StatusTopic(response.reason.to_string()));
                }
                Incoming::Ack { .. } => return Ok(()),
                Incoming::Pong | Incoming::Connected { .. } | Incoming::Disconnect(_) => {}
            }
        }
    }

    pub(super) const fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub(super) const fn ping_interval(&self) -> Duration {
        self.ping_interval
    }

    /// Whether the last response was a failure. Some brokers close the connection after one.
    pub(super) const fn has_just_failed(&self) -> bool {
        self.last_reason.is_failure()
    }

    /// Reads what arrived while the connection was idle: perhaps its end, and the reason.
    pub(super) fn check_open(&mut self) -> Result<(), LinkError> {
        while let Some(arrived) = self.receive().now_or_never() {
            let _pong = arrived?;
        }
        Ok(())
    }

    /// Tests whether the broker still responds.
    pub(super) async fn ping(&mut self) -> Result<(), LinkError> {
        self.put_ping();
        self.flush().await;
        while self.pings_in_flight > 0 {
            let _pong = self.receive().await?;
        }
        Ok(())
    }

    /// How many messages have no response yet.
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.len().saturating_sub(1 + self.free_ids.len())
    }

    /// Whether the broker allows another message in flight.
    pub(super) fn has_room(&self) -> bool {
        !self.free_ids.is_empty()
    }

    /// The numbers of the messages without a response, in ascending order. The broker has perhaps stored them.
    pub(super) fn into_unacknowledged(self) -> Vec<usize> {
        let mut numbers: Vec<usize> = self
            .in_flight
            .into_iter()
            .flatten()
            .map(|sent| sent.number)
            .collect();
        numbers.sort_unstable();
        numbers
    }

    /// Queues a message, which [`exchange`](Self::exchange) will call by this number. There must be [room](Self::has_room).
    pub(super) async fn publish(
        &mut self,
        number: usize,
        topic: &str,
        envelope: &Envelope,
        payload: &[u8],
    ) -> Result<(), TooLarge> {
        let id = self.free_ids.front().copied().unwrap_or_default();
        let start = self.outgoing.len();
        let properties = (self.protocol == Protocol::V5).then(|| self.properties.encode(envelope));
        Publish {
            topic,
            qos: self.qos,
            retain: self.retain,
            id,
            properties,
            payload,
        }
        .write(&mut self.outgoing);
        if !u32::try_from(self.outgoing.len() - start).is_ok_and(|size| size <= self.largest_packet)
        {
            self.outgoing.truncate(start);
            return Err(TooLarge(self.largest_packet));
        }
        self.free_ids.pop_front();
        if let Some(slot) = self.in_flight.get_mut(usize::from(id)) {
            *slot = Some(InFlight {
                number,
                received: Reason::SUCCESS,
            });
        }
        if self.outgoing.len() > FLUSH_THRESHOLD_BYTES {
            self.flush().await;
        }
        Ok(())
    }

    /// Sends what is queued, waits for the broker, and passes on each final response with the number of its message.
    pub(super) async fn exchange(
        &mut self,
        mut on_response: impl FnMut(usize, Response),
    ) -> Result<(), LinkError> {
        // The broker does not acknowledge messages of QoS 0. When it responds to a ping, it has read them. With QoS 1 and 2 a
        // ping saves 40 ms: mosquitto's TCP holds responses back until it receives something.
        let needs_ping = if self.qos == 0 {
            self.pings_in_flight == 0 || !self.outgoing.is_empty()
        } else {
            self.outgoing.is_empty() && self.idle_reads < MAX_PINGS
        };
        if needs_ping {
            self.put_ping();
        }
        self.flush().await;
        let mut arrived = Some(self.receive().await?);
        self.idle_reads = self.idle_reads.saturating_add(1);
        while let Some(incoming) = arrived {
            self.dispatch(incoming, &mut on_response)?;
            arrived = self.next_packet()?;
        }
        Ok(())
    }

    fn dispatch(
        &mut self,
        incoming: Incoming,
        on_response: &mut impl FnMut(usize, Response),
    ) -> Result<(), LinkError> {
        match incoming {
            Incoming::Ack { kind, id, response } => {
                self.idle_reads = 0;
                let slot = self
                    .in_flight
                    .get_mut(usize::from(id))
                    .ok_or(LinkError::UnexpectedAck)?;
                let InFlight { number, received } = slot.ok_or(LinkError::UnexpectedAck)?;
                match (self.qos, kind) {
                    (2, packet::PUBREC) if !response.reason.is_failure() => {
                        packet::put_release(&mut self.outgoing, id);
                        *slot = Some(InFlight {
                            number,
                            received: response.reason,
                        });
                        return Ok(());
                    }
                    (1, packet::PUBACK) | (2, packet::PUBREC | packet::PUBCOMP) => {}
                    (2, _) => return Err(LinkError::QosDowngraded),
                    _ => return Err(LinkError::UnexpectedAck),
                }
                *slot = None;
                self.free_ids.push_back(id);
                self.last_reason = response.reason;
                on_response(
                    number,
                    if response.reason == Reason::SUCCESS {
                        Response::of(received)
                    } else {
                        response
                    },
                );
            }
            Incoming::Pong if self.qos == 0 && self.pings_in_flight == 0 => {
                for (id, slot) in (0..).zip(&mut self.in_flight) {
                    if let Some(InFlight { number, .. }) = slot.take() {
                        self.free_ids.push_back(id);
                        on_response(number, Response::of(Reason::SUCCESS));
                    }
                }
            }
            Incoming::Pong | Incoming::Connected { .. } | Incoming::Disconnect(_) => {}
        }
        Ok(())
    }

    /// Ends the connection in good order: the broker publishes no will. It waits until the broker has closed its side, since
    /// nats-server penalizes a client id that connects again before that.
    pub(super) async fn disconnect(mut self) {
        self.outgoing.extend_from_slice(packet::DISCONNECT);
        let closed = async {
            self.flush().await;
            while self.transport.receive(&mut self.incoming).await.is_ok() {
                self.incoming.clear();
            }
        };
        let _closed_by_drop = timeout(CLOSE_TIMEOUT, closed).await;
    }

    fn put_ping(&mut self) {
        self.outgoing.extend_from_slice(packet::PINGREQ);
        self.pings_in_flight += 1;
    }

    async fn flush(&mut self) {
        self.transport.send(&mut self.outgoing).await;
    }

    async fn receive(&mut self) -> Result<Incoming, LinkError> {
        loop {
            if let Some(incoming) = self.next_packet()? {
                return Ok(incoming);
            }
            match timeout(
                self.ping_interval,
                self.transport.receive(&mut self.incoming),
            )
            .await
            {
                Ok(received) => received?,
                // A slow response is no failure. But brokers disconnect clients that are silent.
                Err(_elapsed) => {
                    self.put_ping();
                    self.flush().await;
                }
            }
        }
    }

    /// The next packet that has arrived completely.
    fn next_packet(&mut self) -> Result<Option<Incoming>, LinkError> {
        match packet::read(&mut self.incoming).map_err(|_| LinkError::Malformed)? {
            Some(Incoming::Disconnect(response)) => Err(LinkError::Disconnected(response)),
            Some(Incoming::Pong) => {
                self.pings_in_flight = self.pings_in_flight.saturating_sub(1);
                Ok(Some(Incoming::Pong))
            }
            other @ (Some(Incoming::Connected { .. } | Incoming::Ack { .. }) | None) => Ok(other),
        }
    }
}

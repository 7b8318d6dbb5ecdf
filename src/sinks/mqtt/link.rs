//! One connection to a broker. It matches each answer to its message.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::packet::{self, Connect, Incoming, Limits, Protocol, Publish};
use super::settings::MqttSettings;
use super::tls;
use crate::envelope::Envelope;

/// How long a connection may be silent before jetsink sends a ping.
pub(super) const PING_EVERY: Duration = Duration::from_secs(10);
/// The most messages without an answer. More make the sink hardly faster.
const IN_FLIGHT: u16 = 100;
/// The most QoS 2 messages without an answer, where the broker cannot tell its limit. mosquitto disconnects at the 21st.
const IN_FLIGHT_QOS_2: u16 = 20;
/// The most pings while jetsink waits for the answer to one message. More pings do not make a slow broker faster.
const QUIET: u32 = 20;
/// jetsink sends so many bytes at once.
const CHUNK: usize = 256 << 10;

/// A message on its way to the broker.
pub(super) struct Message<'a> {
    /// The place of the record in its batch.
    pub(super) index: usize,
    pub(super) topic: String,
    pub(super) envelope: &'a Envelope,
    pub(super) state: State,
}

/// What has happened to a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It must be sent, perhaps again.
    Waiting,
    /// It was sent, and has no answer.
    Sent,
    /// The broker's answer, a reason code.
    Answered(u8),
    /// The broker has closed the connection each time when it got this message alone. The text says how.
    Blamed(String),
}

/// Why there is no connection, or none any more.
#[derive(Debug)]
pub(super) struct Lost {
    pub(super) text: String,
    /// The broker's reason code; 0 = it gave none.
    pub(super) reason: u8,
}

impl<T: Into<String>> From<T> for Lost {
    fn from(text: T) -> Self {
        Self { text: text.into(), reason: 0 }
    }
}

/// TCP, with or without TLS.
trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

/// The connection. Dropping it closes it, and the broker publishes the will.
pub(super) struct Link {
    wire: Box<dyn Wire>,
    protocol: Protocol,
    qos: u8,
    retain: bool,
    expiry: Option<Duration>,
    /// Messages without an answer that the broker allows.
    window: u16,
    largest_packet: u32,
    incoming: BytesMut,
    outgoing: BytesMut,
    unanswered_pings: u32,
}

impl Link {
    /// Connects and signs in. The caller sets the deadline.
    pub(super) async fn open(
        settings: &MqttSettings,
        protocol: Protocol,
        client_id: &str,
        status_topic: Option<&str>,
    ) -> Result<Self, Lost> {
        let broker = settings.broker()?;
        let stream =
            TcpStream::connect((&*broker.host, broker.port)).await.map_err(|error| error.to_string())?;
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let wire: Box<dyn Wire> = if broker.has_tls {
            Box::new(tls::secure(settings, &broker.host, stream).await?)
        } else {
            Box::new(stream)
        };
        let password = settings.password.source().map(|source| source.read()).transpose();
        let password = password.map_err(|error| format!("the password for sink.mqtt.user: {error}"))?;
        let mut link = Self {
            wire,
            protocol,
            qos: settings.qos,
            retain: settings.retain,
            expiry: settings.expiry.map(Duration::from),
            window: 1,
            largest_packet: u32::MAX,
            incoming: BytesMut::new(),
            outgoing: BytesMut::new(),
            unanswered_pings: 0,
        };
        let password = password.as_ref().map(|secret| secret.expose());
        Connect { client_id, user: settings.user.as_deref(), password, status_topic }
            .write(protocol, &mut link.outgoing);
        link.flush().await;
        match link.receive().await {
            Ok(Incoming::Connected { reason: 0, limits }) => link.accept(&limits)?,
            Ok(Incoming::Connected { reason, .. }) => {
                let why = packet::in_words(reason);
                let text = format!(
                    "the broker refuses the client: {why}; check the sign-in and sink.mqtt.client_id"
                );
                return Err(Lost { text, reason });
            }
            Ok(Incoming::Answer { .. } | Incoming::Pong | Incoming::Disconnect { .. }) => {
                return Err("the first answer is not that of an MQTT broker".into());
            }
            Err(lost) => return Err(Lost { reason: packet::HUNG_UP, ..lost }),
        }
        if let Some(topic) = status_topic {
            let said = link.say_online(topic).await;
            said.map_err(|lost| format!("cannot publish to sink.mqtt.status_topic: {}", lost.text))?;
        }
        Ok(link)
    }

    fn accept(&mut self, limits: &Limits) -> Result<(), String> {
        if u32::from(self.qos) > limits.qos {
            return Err(format!(
                "the broker takes messages up to QoS {0}: set sink.mqtt.qos = {0}",
                limits.qos
            ));
        }
        if self.retain && !limits.retains {
            return Err("the broker keeps no retained messages: set sink.mqtt.retain = false".into());
        }
        let untold =
            if self.protocol == Protocol::V311 && self.qos == 2 { IN_FLIGHT_QOS_2 } else { IN_FLIGHT };
        let told = limits.in_flight.map(|most| u16::try_from(most).unwrap_or(u16::MAX));
        self.window = told.unwrap_or(untold).clamp(1, IN_FLIGHT);
        self.largest_packet = limits.packet;
        Ok(())
    }

    async fn say_online(&mut self, topic: &str) -> Result<(), Lost> {
        let properties = (self.protocol == Protocol::V5).then_some(&[][..]);
        let payload = packet::ONLINE.as_bytes();
        Publish { topic, qos: 1, retain: true, id: 1, properties, payload }.write(&mut self.outgoing);
        self.flush().await;
        let answer = self.receive().await?;
        if let Incoming::Answer { reason: reason @ packet::FAILURE.., .. } = answer {
            return Err(packet::in_words(reason).into());
        }
        Ok(())
    }

    pub(super) const fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Takes what the broker has said while nobody listened: perhaps that it closes the connection, and why.
    pub(super) fn listen(&mut self) -> Result<(), Lost> {
        while let Some(arrived) = self.receive().now_or_never() {
            let _pong = arrived?;
        }
        Ok(())
    }

    /// Tests whether the broker still answers.
    pub(super) async fn ping(&mut self) -> Result<(), Lost> {
        self.put_ping();
        self.flush().await;
        while self.unanswered_pings > 0 {
            let _pong = self.receive().await?;
        }
        Ok(())
    }

    /// Publishes the messages that wait, and awaits the broker's answer to each.
    ///
    /// # Errors
    /// The connection is lost. The broker has perhaps stored messages that are still [`State::Sent`].
    pub(super) async fn publish(&mut self, messages: &mut [Message<'_>]) -> Result<(), Lost> {
        let mut waiting = messages.iter_mut().filter(|message| message.state == State::Waiting);
        let mut free: VecDeque<u16> = (1..=self.window).collect();
        let mut sent = HashMap::new();
        // Packets of the broker in a row without an answer to a message.
        let mut quiet = 0;
        loop {
            while let Some(id) = free.pop_front()
                && let Some(message) = waiting.next()
            {
                if self.write(message, id) {
                    message.state = State::Sent;
                    sent.insert(id, message);
                } else {
                    message.state = State::Answered(packet::TOO_LARGE);
                    free.push_front(id);
                }
                if self.outgoing.len() > CHUNK {
                    self.flush().await;
                }
            }
            if sent.is_empty() {
                return Ok(());
            }
            // The broker does not answer messages of QoS 0. When it answers a ping, it has read them. With QoS 1 and 2 a ping
            // saves 40 ms: mosquitto's TCP holds answers back until it hears from this side.
            let needs_ping = if self.qos == 0 {
                self.unanswered_pings == 0
            } else {
                self.outgoing.is_empty() && quiet < QUIET
            };
            if needs_ping {
                self.put_ping();
            }
            self.flush().await;
            let mut arrived = Some(self.receive().await?);
            quiet += 1;
            while let Some(incoming) = arrived {
                if matches!(incoming, Incoming::Answer { .. }) {
                    quiet = 0;
                }
                self.take_answer(incoming, &mut sent, &mut free)?;
                arrived = self.next_packet()?;
            }
        }
    }

    /// Appends a message to the outgoing bytes. Returns false if the broker takes no message of this size.
    fn write(&mut self, message: &Message<'_>, id: u16) -> bool {
        let before = self.outgoing.len();
        let Message { topic, envelope, .. } = message;
        let properties = (self.protocol == Protocol::V5).then(|| packet::properties(envelope, self.expiry));
        let (qos, retain, payload) = (self.qos, self.retain, &envelope.payload);
        Publish { topic, qos, retain, id, properties: properties.as_deref(), payload }
            .write(&mut self.outgoing);
        let fits = u32::try_from(self.outgoing.len() - before).is_ok_and(|size| size <= self.largest_packet);
        if !fits {
            self.outgoing.truncate(before);
        }
        fits
    }

    fn take_answer(
        &mut self,
        incoming: Incoming,
        sent: &mut HashMap<u16, &mut Message<'_>>,
        free: &mut VecDeque<u16>,
    ) -> Result<(), Lost> {
        match incoming {
            Incoming::Answer { kind: packet::PUBREC, id, reason }
                if self.qos == 2 && reason < packet::FAILURE && sent.contains_key(&id) =>
            {
                packet::put_release(&mut self.outgoing, id);
            }
            Incoming::Answer { kind, id, reason } => {
                let is_last = (kind == packet::PUBACK) == (self.qos == 1);
                let Some(message) = sent.remove(&id).filter(|_| is_last) else {
                    return Err("the broker answers a message that jetsink has not sent".into());
                };
                message.state = State::Answered(reason);
                free.push_back(id);
            }
            Incoming::Pong if self.qos == 0 && self.unanswered_pings == 0 => {
                for (id, message) in sent.drain() {
                    message.state = State::Answered(0);
                    free.push_back(id);
                }
            }
            Incoming::Pong | Incoming::Connected { .. } | Incoming::Disconnect { .. } => {}
        }
        Ok(())
    }

    /// Ends the connection in good order: the broker publishes no will.
    pub(super) async fn end(mut self) {
        self.outgoing.extend_from_slice(packet::DISCONNECT);
        self.flush().await;
    }

    fn put_ping(&mut self) {
        self.outgoing.extend_from_slice(packet::PINGREQ);
        self.unanswered_pings += 1;
    }

    /// Sends the outgoing bytes. An error is not reported here: the next read ends too, perhaps after more answers.
    async fn flush(&mut self) {
        if self.wire.write_all(&self.outgoing).await.is_ok() {
            let _read_tells_more = self.wire.flush().await;
        }
        self.outgoing.clear();
    }

    async fn receive(&mut self) -> Result<Incoming, Lost> {
        loop {
            if let Some(incoming) = self.next_packet()? {
                return Ok(incoming);
            }
            self.incoming.reserve(4096);
            match timeout(PING_EVERY, self.wire.read_buf(&mut self.incoming)).await {
                Ok(Ok(0)) => return Err("the broker closed the connection".into()),
                Ok(Ok(_)) => {}
                Ok(Err(error)) => return Err(format!("the connection broke: {error}").into()),
                // A slow answer is no failure. But brokers hang up on clients that are silent.
                Err(_elapsed) => {
                    self.put_ping();
                    self.flush().await;
                }
            }
        }
    }

    /// The next packet that has arrived completely.
    fn next_packet(&mut self) -> Result<Option<Incoming>, Lost> {
        let found = packet::read(&mut self.incoming).map_err(|_| Lost::from("the answer is not MQTT"))?;
        match found {
            Some(Incoming::Disconnect { reason }) => Err(Lost {
                text: format!("the broker closed the connection: {}", packet::in_words(reason)),
                reason,
            }),
            Some(Incoming::Pong) => {
                self.unanswered_pings = self.unanswered_pings.saturating_sub(1);
                Ok(found)
            }
            Some(Incoming::Connected { .. } | Incoming::Answer { .. }) | None => Ok(found),
        }
    }
}

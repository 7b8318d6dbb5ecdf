//! The MQTT packets of a publisher: those that jetsink writes, and the broker's responses.
//!
//! MQTT 5 has properties and reason codes, MQTT 3.1.1 has not.

use bytes::{Buf as _, BufMut, BytesMut};
use jetsink_disposition::Quote;

use super::reason::Reason;

const CONNECT: u8 = 0x10;
const CONNACK: u8 = 0x20;
const PUBLISH: u8 = 0x30;
/// The only response of QoS 1.
pub(super) const PUBACK: u8 = 0x40;
/// The first and the last response of QoS 2.
pub(super) const PUBREC: u8 = 0x50;
pub(super) const PUBCOMP: u8 = 0x70;
const PUBREL: u8 = 0x62;
const PINGRESP: u8 = 0xd0;
const DISCONNECT_KIND: u8 = 0xe0;
pub(super) const PINGREQ: &[u8] = &[0xc0, 0];
pub(super) const DISCONNECT: &[u8] = &[DISCONNECT_KIND, 0];

/// Seconds without a packet after which the broker may give up the client. jetsink sends a ping much earlier.
const KEEP_ALIVE: u16 = 30;
/// The largest packet that jetsink reads. A publisher gets short responses only.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

const SERVER_KEEP_ALIVE: u8 = 0x13;
const RECEIVE_MAXIMUM: u8 = 0x21;
const MAXIMUM_QOS: u8 = 0x24;
const RETAIN_AVAILABLE: u8 = 0x25;
const USER_PROPERTY: u8 = 0x26;
const MAXIMUM_PACKET_SIZE: u8 = 0x27;
const SERVER_REFERENCE: u8 = 0x1c;
const REASON_STRING: u8 = 0x1f;

/// The payloads of the status topic.
pub(super) const ONLINE: &str = "online";
const OFFLINE: &str = "offline";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    V5,
    V311,
}

/// The first packet of a client.
pub(super) struct Connect<'a> {
    pub(super) client_id: &'a str,
    pub(super) user: Option<&'a str>,
    pub(super) password: Option<&'a str>,
    /// Here the broker publishes `offline` when the connection ends without a DISCONNECT.
    pub(super) status_topic: Option<&'a str>,
}

impl Connect<'_> {
    pub(super) fn write(&self, protocol: Protocol, out: &mut BytesMut) {
        let (level, no_properties) = match protocol {
            Protocol::V5 => (5, &[0][..]),
            Protocol::V311 => (4, &[][..]),
        };
        let clean_session = 0x02;
        let retained_will_with_qos_1 = 0x20 | 0x08 | 0x04;
        let flags = clean_session
            | self.status_topic.map_or(0, |_| retained_will_with_qos_1)
            | self.password.map_or(0, |_| 0x40)
            | self.user.map_or(0, |_| 0x80);
        let mut content = Vec::new();
        put_text(&mut content, "MQTT");
        content.put_slice(&[level, flags]);
        content.put_u16(KEEP_ALIVE);
        content.put_slice(no_properties);
        put_text(&mut content, self.client_id);
        if let Some(topic) = self.status_topic {
            content.put_slice(no_properties);
            put_text(&mut content, topic);
            put_text(&mut content, OFFLINE);
        }
        for text in [self.user, self.password].into_iter().flatten() {
            put_text(&mut content, text);
        }
        out.put_u8(CONNECT);
        put_length(out, content.len());
        out.put_slice(&content);
    }
}

pub(super) struct Publish<'a> {
    pub(super) topic: &'a str,
    pub(super) qos: u8,
    pub(super) retain: bool,
    /// The packet identifier; not sent with QoS 0.
    pub(super) id: u16,
    /// `None` for MQTT 3.1.1.
    pub(super) properties: Option<&'a [u8]>,
    pub(super) payload: &'a [u8],
}

impl Publish<'_> {
    pub(super) fn write(&self, out: &mut BytesMut) {
        let id_length = if self.qos > 0 { 2 } else { 0 };
        let properties_length = self.properties.map_or(0, |properties| {
            length_of_length(properties.len()) + properties.len()
        });
        out.put_u8(PUBLISH | self.qos << 1 | u8::from(self.retain));
        put_length(
            out,
            2 + self.topic.len().min(u16::MAX.into())
                + id_length
                + properties_length
                + self.payload.len(),
        );
        put_text(out, self.topic);
        if self.qos > 0 {
            out.put_u16(self.id);
        }
        if let Some(properties) = self.properties {
            put_length(out, properties.len());
            out.put_slice(properties);
        }
        out.put_slice(self.payload);
    }
}

/// The second step of QoS 2: the broker may pass the message on.
pub(super) fn put_release(out: &mut BytesMut, id: u16) {
    out.put_slice(&[PUBREL, 2]);
    out.put_u16(id);
}

/// A text with its length in front. No text of MQTT is longer than 65,535 bytes.
pub(super) fn put_text(out: &mut impl BufMut, text: &str) {
    let length = u16::try_from(text.len()).unwrap_or(u16::MAX);
    out.put_u16(length);
    out.put_slice(text.as_bytes().get(..length.into()).unwrap_or_default());
}

/// A length of one to four bytes, seven bits in each.
fn put_length(out: &mut impl BufMut, mut length: usize) {
    loop {
        let seven = u8::try_from(length & 0x7f).unwrap_or_default();
        length >>= 7;
        out.put_u8(if length > 0 { seven | 0x80 } else { seven });
        if length == 0 {
            return;
        }
    }
}

/// How many bytes [`put_length`] writes.
const fn length_of_length(length: usize) -> usize {
    match length {
        0..0x80 => 1,
        0x80..0x4000 => 2,
        0x4000..0x20_0000 => 3,
        _ => 4,
    }
}

/// A packet of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Incoming {
    /// CONNACK.
    Connected { response: Response, limits: Limits },
    /// PUBACK, PUBREC or PUBCOMP.
    Ack {
        kind: u8,
        id: u16,
        response: Response,
    },
    /// PINGRESP.
    Pong,
    /// DISCONNECT, which only brokers of MQTT 5 send.
    Disconnect(Response),
}

/// A reason code, and the broker's explanation of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Response {
    pub(super) reason: Reason,
    explanation: Option<Box<Explanation>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Explanation {
    text: Option<Quote>,
    server: Option<Quote>,
}

impl Response {
    pub(super) const fn of(reason: Reason) -> Self {
        Self {
            reason,
            explanation: None,
        }
    }

    /// Properties that cannot be read are ignored: the code is what counts.
    fn read(reason: Reason, content: &[u8]) -> Self {
        if !reason.is_failure() {
            return Self::of(reason);
        }
        let mut explanation = Explanation::default();
        let mut properties = properties_in(content).unwrap_or_default();
        while let Some(property) = take_property(&mut properties) {
            match property {
                (REASON_STRING, Value::Text(text)) => explanation.text = Quote::new(text),
                (SERVER_REFERENCE, Value::Text(server)) => explanation.server = Quote::new(server),
                _ => {}
            }
        }
        let is_explained = explanation != Explanation::default();
        Self {
            reason,
            explanation: is_explained.then(|| Box::new(explanation)),
        }
    }

    /// The Reason String. After the first message on a connection it can quote a payload.
    pub(super) fn text(&self) -> Option<&Quote> {
        self.explanation.as_ref()?.text.as_ref()
    }

    /// The Server Reference: the broker that the client should use instead.
    pub(super) fn server(&self) -> Option<&Quote> {
        self.explanation.as_ref()?.server.as_ref()
    }

    /// Drops a Reason String that quotes the password.
    pub(super) fn without(mut self, password: Option<&str>) -> Self {
        if let (Some(explanation), Some(password)) = (&mut self.explanation, password) {
            explanation
                .text
                .take_if(|text| text.expose().contains(password));
        }
        self
    }
}

/// What the broker takes. A broker of MQTT 3.1.1 cannot tell it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    /// Messages of QoS 1 and 2 without a response.
    pub(super) in_flight: Option<u32>,
    pub(super) qos: u32,
    /// Whether it keeps retained messages.
    pub(super) retains: bool,
    /// Bytes of one packet.
    pub(super) packet: u32,
    /// Server Keep Alive: the seconds that replace those of the CONNECT.
    pub(super) keep_alive: Option<u32>,
}

/// The bytes are not MQTT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Malformed;

/// Takes the next packet out of the received bytes. `None`: it has not arrived completely.
pub(super) fn read(bytes: &mut BytesMut) -> Result<Option<Incoming>, Malformed> {
    let mut ahead = &bytes[..];
    let Ok(first) = ahead.try_get_u8() else {
        return Ok(None);
    };
    let Some(length) = take_length(&mut ahead) else {
        return Ok(None);
    };
    if length > MAX_RESPONSE_BYTES {
        return Err(Malformed);
    }
    if ahead.len() < length {
        return Ok(None);
    }
    let head = bytes.len() - ahead.len();
    let packet = bytes.split_to(head + length);
    let content = packet.get(head..).unwrap_or_default();
    decode(first, content).map(Some).ok_or(Malformed)
}

fn decode(kind: u8, mut content: &[u8]) -> Option<Incoming> {
    Some(match kind {
        CONNACK => {
            let _session_present = content.try_get_u8().ok()?;
            // The codes of MQTT 3.1.1, and those of MQTT 5 with the same meaning.
            let reason = match content.try_get_u8().ok()? {
                1 => Reason::UNSUPPORTED_VERSION,
                2 => Reason::CLIENT_ID_INVALID,
                3 => Reason::SERVER_UNAVAILABLE,
                4 => Reason::BAD_CREDENTIALS,
                5 => Reason::NOT_AUTHORIZED,
                code => Reason(code),
            };
            Incoming::Connected {
                response: Response::read(reason, content),
                limits: Limits::read(content)?,
            }
        }
        PUBACK | PUBREC | PUBCOMP => {
            let id = content.try_get_u16().ok()?;
            let reason = Reason(content.try_get_u8().unwrap_or_default());
            Incoming::Ack {
                kind,
                id,
                response: Response::read(reason, content),
            }
        }
        PINGRESP => Incoming::Pong,
        DISCONNECT_KIND => {
            let reason = Reason(content.try_get_u8().unwrap_or_default());
            Incoming::Disconnect(Response::read(reason, content))
        }
        _ => return None,
    })
}

/// `None`: bytes are missing.
fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    let mut length = 0;
    for shift in [0, 7, 14, 21] {
        let byte = bytes.try_get_u8().ok()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(length);
        }
    }
    Some(usize::MAX)
}

impl Limits {
    const UNSTATED: Self = Self {
        in_flight: None,
        qos: 2,
        retains: true,
        packet: u32::MAX,
        keep_alive: None,
    };

    /// Reads the properties of a CONNACK. MQTT 3.1.1 has none.
    fn read(content: &[u8]) -> Option<Self> {
        let mut limits = Self::UNSTATED;
        let mut properties = properties_in(content)?;
        while !properties.is_empty() {
            match take_property(&mut properties)? {
                (SERVER_KEEP_ALIVE, Value::Number(seconds)) => limits.keep_alive = Some(seconds),
                (RECEIVE_MAXIMUM, Value::Number(maximum)) => limits.in_flight = Some(maximum),
                (MAXIMUM_QOS, Value::Number(maximum)) => limits.qos = maximum,
                (RETAIN_AVAILABLE, Value::Number(retains)) => limits.retains = retains != 0,
                (MAXIMUM_PACKET_SIZE, Value::Number(maximum)) => limits.packet = maximum,
                _ => {}
            }
        }
        Some(limits)
    }
}

/// The properties at the end of a packet, without their length.
fn properties_in(mut content: &[u8]) -> Option<&[u8]> {
    let length = if content.is_empty() {
        0
    } else {
        take_length(&mut content)?
    };
    content.get(..length)
}

enum Value<'a> {
    Number(u32),
    Text(&'a [u8]),
}

/// The identifier and the value of a property. A user property gives only its value.
fn take_property<'a>(bytes: &mut &'a [u8]) -> Option<(u8, Value<'a>)> {
    let identifier = bytes.try_get_u8().ok()?;
    // The bare numbers are properties that jetsink only skips.
    let value = match identifier {
        MAXIMUM_QOS | RETAIN_AVAILABLE | 0x28..=0x2a => {
            Value::Number(bytes.try_get_u8().ok()?.into())
        }
        SERVER_KEEP_ALIVE | RECEIVE_MAXIMUM | 0x22 => {
            Value::Number(bytes.try_get_u16().ok()?.into())
        }
        0x11 | MAXIMUM_PACKET_SIZE => Value::Number(bytes.try_get_u32().ok()?),
        0x12 | 0x15 | 0x16 | 0x1a | SERVER_REFERENCE | REASON_STRING => {
            Value::Text(take_text(bytes)?)
        }
        USER_PROPERTY => {
            let _name = take_text(bytes)?;
            Value::Text(take_text(bytes)?)
        }
        _ => return None,
    };
    Some((identifier, value))
}

fn take_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = bytes.try_get_u16().ok()?;
    let (text, rest) = bytes.split_at_checked(length.into())?;
    *bytes = rest;
    Some(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, proptest};

    use super::*;

    fn read_all(bytes: &[u8]) -> Vec<Incoming> {
        let mut bytes = BytesMut::from(bytes);
        std::iter::from_fn(|| read(&mut bytes).unwrap()).collect()
    }

    #[test]
    fn a_broker_tells_its_limits() {
        // Receive maximum 20, QoS 1 at most, no retained messages, packets of 300 bytes; among others that do not matter.
        let properties = [
            &[
                0x21, 0, 20, 0x22, 0, 10, 0x24, 1, 0x25, 0, 0x27, 0, 0, 1, 44, 0x2a, 1,
            ][..],
            &[
                0x26, 0, 1, b'a', 0, 2, b'b', b'c', 0x12, 0, 1, b'x', 0x11, 0, 0, 0, 9, 0x13, 0, 60,
            ],
        ]
        .concat();
        let length = u8::try_from(properties.len()).unwrap();
        let packet = [&[0x20, length + 3, 0, 0, length][..], &properties].concat();
        let limits = Limits {
            in_flight: Some(20),
            qos: 1,
            retains: false,
            packet: 300,
            keep_alive: Some(60),
        };
        assert_eq!(
            read_all(&packet),
            [Incoming::Connected {
                response: Response::of(Reason::SUCCESS),
                limits
            }]
        );
        // A CONNACK of MQTT 3.1.1: the version is not supported.
        let (response, limits) = (Response::of(Reason::UNSUPPORTED_VERSION), Limits::UNSTATED);
        assert_eq!(
            read_all(&[0x20, 2, 0, 1]),
            [Incoming::Connected { response, limits }]
        );
    }

    #[test]
    fn responses_are_read_one_after_the_other() {
        let ack = |kind, code| Incoming::Ack {
            kind,
            id: 258,
            response: Response::of(Reason(code)),
        };
        assert_eq!(
            read_all(&[
                0x40, 2, 1, 2, 0x50, 3, 1, 2, 0x97, 0x70, 4, 1, 2, 0, 0, 0xd0, 0, 0xe0, 1, 0x8e,
                0x40, 2, 1
            ]),
            [
                ack(PUBACK, 0),
                ack(PUBREC, 0x97),
                ack(PUBCOMP, 0),
                Incoming::Pong,
                Incoming::Disconnect(Response::of(Reason(0x8e))),
            ]
        );
        for bytes in [
            &b"HTTP/1.1 400"[..],
            b"INFO {\"server_id\":",
            &[0x40, 1, 1],
            &[0x40, 0xff, 0xff, 0xff, 0xff],
        ] {
            let mut bytes = BytesMut::from(bytes);
            bytes.resize(200, b' ');
            assert_eq!(read(&mut bytes), Err(Malformed));
        }
    }

    #[test]
    fn a_disconnect_has_its_reason_string_and_its_server_reference() {
        let packet = [
            &[0xe0, 14, 0x9d, 12, 0x1f, 0, 5][..],
            b"moved",
            &[0x1c, 0, 1, b'b'],
        ]
        .concat();
        let [Incoming::Disconnect(response)] = &read_all(&packet)[..] else {
            panic!("no DISCONNECT")
        };
        assert_eq!(response.text().map(Quote::expose), Some("moved"));
        assert_eq!(response.server().map(Quote::expose), Some("b"));
        assert_eq!(response.clone().without(Some("move")).text(), None);
    }

    #[test]
    fn the_length_of_a_length_is_known_in_advance() {
        for length in [0, 0x7f, 0x80, 0x3fff, 0x4000, 0x1f_ffff, 0x20_0000] {
            let mut out = Vec::new();
            put_length(&mut out, length);
            assert_eq!(out.len(), length_of_length(length));
        }
    }

    #[test]
    fn a_message_is_one_publish_packet() {
        let mut out = BytesMut::new();
        let publish = Publish {
            topic: "a/b",
            qos: 1,
            retain: true,
            id: 258,
            properties: None,
            payload: &[b'x'; 200],
        };
        publish.write(&mut out);
        assert_eq!(
            &out[..11],
            [0x33, 0xcf, 1, 0, 3, b'a', b'/', b'b', 1, 2, b'x']
        );
        assert_eq!(out.len(), 3 + 5 + 2 + 200);
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_fail(bytes in any::<Vec<u8>>()) {
            let mut bytes = BytesMut::from(&*bytes);
            let mut before = bytes.len();
            while let Ok(Some(_)) = read(&mut bytes) {
                prop_assert!(bytes.len() < before);
                before = bytes.len();
            }
        }
    }
}

//! The reason codes of MQTT 5: their names, and what each means for jetsink.

use std::fmt;

/// A reason code. MQTT 3.1.1 has codes only in CONNACK; they are translated to these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reason(pub(super) u8);

/// What a code in the response to a message, or in a DISCONNECT, is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The topic, size or payload of a message.
    Message,
    /// The permission for a topic.
    Permission,
    /// A quota, a rate limit or a full queue.
    Load,
    /// Another client has the same client id.
    TakenOver,
    /// The settings of the sink do not suit this broker.
    Settings,
    /// The broker ends the connection regardless of messages.
    Connection,
    /// The code does not tell.
    Unknown,
}

impl Reason {
    pub(super) const SUCCESS: Self = Self(0);
    pub(super) const NO_SUBSCRIBERS: Self = Self(0x10);
    pub(super) const IMPLEMENTATION_SPECIFIC: Self = Self(0x83);
    pub(super) const UNSUPPORTED_VERSION: Self = Self(0x84);
    pub(super) const CLIENT_ID_INVALID: Self = Self(0x85);
    pub(super) const BAD_CREDENTIALS: Self = Self(0x86);
    pub(super) const NOT_AUTHORIZED: Self = Self(0x87);
    pub(super) const SERVER_UNAVAILABLE: Self = Self(0x88);

    pub(super) const fn is_failure(self) -> bool {
        self.0 >= 0x80
    }

    /// [`meaning`](Self::meaning) below names each code.
    pub(super) const fn cause(self) -> Cause {
        match self.0 {
            0x90 | 0x95 | 0x99 => Cause::Message,
            0x87 => Cause::Permission,
            // RabbitMQ responds with 0x83 while a queue is full.
            0x83 | 0x89 | 0x93 | 0x96 | 0x97 | 0x9f => Cause::Load,
            0x8e => Cause::TakenOver,
            0x9a..=0x9d => Cause::Settings,
            0x88 | 0x8a | 0x8b | 0x8d | 0x98 | 0xa0 => Cause::Connection,
            _ => Cause::Unknown,
        }
    }

    /// What the operator can do when the broker refuses or ends the connection with this code.
    pub(super) const fn remedy(self) -> Option<&'static str> {
        Some(match self.0 {
            0x84 => "check sink.mqtt.version",
            0x85 => "set sink.mqtt.client_id to an id that the broker accepts",
            0x86 | 0x8c => "check sink.mqtt.user, its password and the client certificate",
            0x87 => {
                "check sink.mqtt.user, its password, the client certificate and sink.mqtt.client_id"
            }
            0x90 => "check sink.mqtt.status_topic",
            0x9a => {
                "check sink.mqtt.retain and sink.mqtt.status_topic, which both need retained messages"
            }
            0x9b => "lower sink.mqtt.qos; sink.mqtt.status_topic needs QoS 1",
            0x9c | 0x9d => "jetsink does not follow redirects, so change sink.mqtt.url",
            _ => return None,
        })
    }

    const fn meaning(self) -> &'static str {
        match self.0 {
            0x00 => "normal disconnection",
            0x80 => "unspecified error",
            0x81 => "malformed packet",
            0x82 => "protocol error",
            0x83 => "implementation specific error",
            0x84 => "unsupported protocol version",
            0x85 => "client id not valid",
            0x86 => "bad user name or password",
            0x87 => "not authorized",
            0x88 => "server unavailable",
            0x89 => "server busy",
            0x8a => "banned",
            0x8b => "server shutting down",
            0x8c => "bad authentication method",
            0x8d => "keep alive timeout",
            0x8e => "session taken over",
            0x90 => "topic name invalid",
            0x91 => "packet identifier in use",
            0x92 => "packet identifier not found",
            0x93 => "receive maximum exceeded",
            0x94 => "topic alias invalid",
            0x95 => "packet too large",
            0x96 => "message rate too high",
            0x97 => "quota exceeded",
            0x98 => "administrative action",
            0x99 => "payload format invalid",
            0x9a => "retain not supported",
            0x9b => "QoS not supported",
            0x9c => "use another server",
            0x9d => "server moved",
            0x9f => "connection rate exceeded",
            0xa0 => "maximum connect time",
            _ => "unknown error",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} (reason {:#04x})", self.meaning(), self.0)
    }
}

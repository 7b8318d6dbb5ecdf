//! Why a connection to the broker cannot be opened, or has ended.

use std::time::Duration;

use jetsink_diagnostics::{Detail, KnownCause};

use super::packet::Response;
use super::reason::Reason;

/// No text of these errors contains what the broker says about a message, since that can quote the payload.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    /// The URL, a file, TCP, TLS or the WebSocket handshake.
    #[error("{0}")]
    Setup(Detail),
    #[error("the broker does not respond within {0:?}")]
    Timeout(Duration),
    #[error("the broker closed the connection")]
    Closed,
    #[error("the connection broke: {0}")]
    Broken(Detail),
    /// The connection ended between CONNECT and CONNACK.
    #[error(transparent)]
    NoConnack(Box<Self>),
    #[error("the broker refuses the connection: {}{}{}", .0.reason, broker_says(.0), advice(.0))]
    Refused(Response),
    #[error("the broker closed the connection: {}{}", .0.reason, reference(.0))]
    Disconnected(Response),
    #[error("the response is not MQTT: check the scheme and port of sink.mqtt.url")]
    Malformed,
    #[error("the broker acknowledges a message that jetsink has not sent")]
    UnexpectedAck,
    #[error("the broker supports only QoS {0}: set sink.mqtt.qos = {0}")]
    QosUnsupported(u32),
    #[error(
        "the broker responds to a QoS 2 message with PUBACK, so it supports only QoS 1: set sink.mqtt.qos = 1 and \
         restart jetsink"
    )]
    QosDowngraded,
    #[error("the broker does not support retained messages: set sink.mqtt.retain = false")]
    RetainUnsupported,
    #[error("cannot publish to sink.mqtt.status_topic: {0}")]
    StatusTopic(String),
}

impl LinkError {
    pub(super) fn known_cause(&self) -> Option<KnownCause> {
        if let Self::Setup(detail) | Self::Broken(detail) = self {
            detail.cause()
        } else if let Self::NoConnack(error) = self {
            error.known_cause()
        } else {
            None
        }
    }

    /// The reason code of a CONNACK that refuses the connection.
    pub(super) const fn refusal(&self) -> Option<Reason> {
        if let Self::Refused(response) = self {
            Some(response.reason)
        } else {
            None
        }
    }
}

fn broker_says(response: &Response) -> String {
    response
        .text()
        .map(|text| format!("; it says {:?}", text.expose()))
        .unwrap_or_default()
}

fn reference(response: &Response) -> String {
    response
        .server()
        .map(|server| format!("; it refers to {:?}", server.expose()))
        .unwrap_or_default()
}

fn advice(response: &Response) -> String {
    let remedy = response.reason.remedy().map(|remedy| format!("; {remedy}"));
    reference(response) + &remedy.unwrap_or_default()
}

//! Sends many requests one after the other without waiting for the responses.
//!
//! A redrive must keep the order of the dead letters. The client's own requests run side by side
//! and have no order.

use std::collections::BTreeMap;
use std::time::Duration;

use async_nats::{
    HeaderMap, HeaderName, HeaderValue, PublishErrorKind, StatusCode, Subject, Subscriber,
};
use bytes::Bytes;
use futures_util::StreamExt as _;
use jetsink_jetstream::api::PubAck;
use jetsink_message::envelope::Headers;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::client::connect::Connection;
use crate::error::NatsError;

/// The number of a request.
pub type Ticket = u64;

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Publish,
    Delete,
}

/// A response.
#[derive(Debug)]
pub enum Answer {
    /// To a publish: where the message is stored.
    Published(Result<Stored, Refused>),
    /// To a deletion: whether the message was there. Servers report some missing messages as a
    /// failure.
    Deleted(Result<bool, Refused>),
}

impl Answer {
    /// The stream and sequence of the message that already had the id of the published one.
    pub fn duplicate_of(&self) -> Option<(&str, u64)> {
        match self {
            Self::Published(Ok(stored)) if stored.duplicate => {
                Some((&stored.stream, stored.sequence))
            }
            Self::Published(_) | Self::Deleted(_) => None,
        }
    }
}

/// Where a published message is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The stream.
    pub stream: String,
    /// Its sequence. For a duplicate, the sequence of the first message.
    pub sequence: u64,
    /// The stream already had a message with this id.
    pub(crate) duplicate: bool,
    /// The domain of the stream.
    pub(crate) domain: Option<String>,
}

/// Why a request failed after jetsink had sent it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// Nothing listens on the subject.
    #[error("no stream captures the subject, or nothing responds on it")]
    NobodyAnswers,
    /// An error of the server.
    #[error("{description} (error {code})")]
    Server {
        /// Its `err_code`.
        code: u64,
        /// Its text.
        description: String,
    },
    /// The user has no permission for the subject.
    #[error("publishing is denied; grant the user that permission")]
    Denied,
    /// The response cannot be read.
    #[error("the response cannot be parsed")]
    Malformed,
}

/// Why a request was not sent.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// Headers and payload exceed the `max_payload` of the server.
    #[error("headers and payload together are above the server's max_payload")]
    TooLarge,
    /// The client cannot write a header.
    #[error("header {0:?} cannot be sent: its name or its value is not valid text")]
    Header(String),
    /// The connection is dead.
    #[error("there is no connection")]
    Dead,
}

/// Requests, and the inbox for their responses.
#[derive(Debug)]
pub struct Requests {
    connection: Connection,
    inbox: String,
    responses: Subscriber,
    next: Ticket,
    waiting: BTreeMap<Ticket, (Kind, Subject)>,
    /// Changes when the connection is lost.
    losses: watch::Receiver<u64>,
    /// The number of permission denials on the connection that do not concern the open requests.
    earlier_denials: u64,
}

impl Requests {
    /// Opens the inbox.
    ///
    /// # Errors
    /// The connection is dead.
    pub async fn open(connection: &Connection) -> Result<Self, NatsError> {
        let inbox = connection.client.new_inbox();
        let responses = connection
            .client
            .subscribe(format!("{inbox}.*"))
            .await
            .map_err(|error| NatsError::Connect(error.to_string().into()))?;
        Ok(Self {
            connection: connection.clone(),
            inbox,
            responses,
            next: 1,
            waiting: BTreeMap::new(),
            losses: connection.losses(),
            earlier_denials: connection.denied.count(),
        })
    }

    /// Ignores the responses that are still to come.
    pub fn forget(&mut self) {
        self.waiting.clear();
    }

    /// The number of responses that are still to come.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Whether the connection is down, or was lost since the open requests were sent. The client
    /// would send a further request after it has reconnected, ahead of those that were lost.
    pub fn is_interrupted(&self) -> bool {
        let was_lost = !self.waiting.is_empty() && self.losses.has_changed().unwrap_or(true);
        was_lost || !self.connection.is_connected()
    }

    /// Checks whether the client can send these headers.
    ///
    /// # Errors
    /// [`SendError::Header`].
    pub fn check(headers: &Headers) -> Result<(), SendError> {
        header_map(headers).map(drop)
    }

    /// Publishes a message.
    ///
    /// # Errors
    /// See [`SendError`]. Nothing was sent.
    pub async fn publish(
        &mut self,
        subject: &str,
        headers: &Headers,
        payload: Bytes,
    ) -> Result<Ticket, SendError> {
        let headers = header_map(headers)?;
        self.send(Kind::Publish, subject.to_owned(), headers, payload)
            .await
    }

    /// Deletes one message of a stream. The server does not overwrite its bytes.
    ///
    /// # Errors
    /// See [`SendError`].
    pub async fn delete(&mut self, stream: &str, sequence: u64) -> Result<Ticket, SendError> {
        let subject = self
            .connection
            .api
            .subject(&format!("STREAM.MSG.DELETE.{stream}"));
        let payload = json!({ "seq": sequence, "no_erase": true });
        self.send(Kind::Delete, subject, None, payload.to_string().into())
            .await
    }

    async fn send(
        &mut self,
        kind: Kind,
        subject: String,
        headers: Option<HeaderMap>,
        payload: Bytes,
    ) -> Result<Ticket, SendError> {
        if self.waiting.is_empty() {
            // A loss before this request does not concern its response.
            self.losses.mark_unchanged();
        }
        let ticket = self.next;
        let reply = format!("{}.{ticket}", self.inbox);
        let subject = Subject::from(subject);
        let client = &self.connection.client;
        let sent = match headers {
            Some(headers) => {
                client
                    .publish_with_reply_and_headers(subject.clone(), reply, headers, payload)
                    .await
            }
            None => {
                client
                    .publish_with_reply(subject.clone(), reply, payload)
                    .await
            }
        };
        sent.map_err(|error| match error.kind() {
            PublishErrorKind::MaxPayloadExceeded => SendError::TooLarge,
            PublishErrorKind::Send | PublishErrorKind::InvalidSubject => SendError::Dead,
        })?;
        self.next += 1;
        self.waiting.insert(ticket, (kind, subject));
        Ok(ticket)
    }

    /// Waits for the next response, in any order; `None` when no request is open.
    ///
    /// # Errors
    /// No response came in time, or the connection was lost. The server may have done what was
    /// asked.
    pub async fn next(
        &mut self,
        deadline: Duration,
    ) -> Result<Option<(Ticket, Answer)>, NatsError> {
        let end = Instant::now() + deadline;
        while !self.waiting.is_empty() {
            let message = tokio::select! {
                biased;
                message = timeout_at(end, self.responses.next()) => message,
                _lost = self.losses.changed() => {
                    return Err(NatsError::Connect("the connection was lost before all responses arrived".into()));
                }
                () = self.connection.denied.wait_for(self.earlier_denials, &[""]) => match self.take_denied() {
                    Some(denied) => return Ok(Some(denied)),
                    None => continue,
                },
            };
            let message = message
                .map_err(|_| self.timeout_error(deadline))?
                .ok_or_else(|| NatsError::Connect("the connection is dead".into()))?;
            let ticket = message
                .subject
                .rsplit_once('.')
                .and_then(|(_, ticket)| ticket.parse().ok());
            let Some((ticket, (kind, _))) =
                ticket.and_then(|ticket| Some((ticket, self.waiting.remove(&ticket)?)))
            else {
                continue;
            };
            let has_no_responders = message.status == Some(StatusCode::NO_RESPONDERS);
            return Ok(Some((
                ticket,
                parse_response(kind, has_no_responders, &message.payload),
            )));
        }
        Ok(None)
    }

    /// A request that is sent after a loss waits in the client, so it fails only by its deadline.
    fn timeout_error(&self, deadline: Duration) -> NatsError {
        if !self.connection.is_connected() {
            return NatsError::Connect("the connection to the server is lost".into());
        }
        NatsError::Missing(format!(
            "no response within {deadline:?}, although the connection is up; check that publishing is permitted and that the \
             stream confirms messages"
        ))
    }

    /// The first open request that the server has denied. It will get no response.
    fn take_denied(&mut self) -> Option<(Ticket, Answer)> {
        let denied = &self.connection.denied;
        let denial_count = denied.count();
        let is_denied = |subject: &Subject| denied.has_since(self.earlier_denials, &[subject]);
        let Some(ticket) = self
            .waiting
            .iter()
            .find(|(_, (_, subject))| is_denied(subject))
            .map(|(ticket, _)| *ticket)
        else {
            // The denials were for other requests of this connection.
            self.earlier_denials = denial_count;
            return None;
        };
        let (kind, _) = self.waiting.remove(&ticket)?;
        let response = match kind {
            Kind::Publish => Answer::Published(Err(Refused::Denied)),
            Kind::Delete => Answer::Deleted(Err(Refused::Denied)),
        };
        Some((ticket, response))
    }
}

fn parse_response(kind: Kind, has_no_responders: bool, payload: &[u8]) -> Answer {
    let ack = if has_no_responders {
        Err(Refused::NobodyAnswers)
    } else {
        serde_json::from_slice::<PubAck>(payload).map_err(|_| Refused::Malformed)
    };
    let ack = ack.and_then(|ack| match ack.error {
        Some(failure) => Err(Refused::Server {
            code: failure.err_code,
            description: failure.description,
        }),
        None => Ok(ack),
    });
    match kind {
        Kind::Publish => Answer::Published(ack.and_then(|ack| {
            let PubAck {
                stream,
                seq: sequence,
                duplicate,
                domain,
                error: _,
            } = ack;
            let stored = Stored {
                stream,
                sequence,
                duplicate,
                domain,
            };
            if stored.sequence == 0 {
                Err(Refused::Malformed)
            } else {
                Ok(stored)
            }
        })),
        // 10043: there is no such message. 10057 can mean that too, but stands for every failed
        // deletion.
        Kind::Delete => Answer::Deleted(match ack {
            Ok(_) => Ok(true),
            Err(Refused::Server { code: 10043, .. }) => Ok(false),
            Err(refused) => Err(refused),
        }),
    }
}

/// The headers for the client; `None` for a message without headers.
fn header_map(headers: &Headers) -> Result<Option<HeaderMap>, SendError> {
    let mut map = HeaderMap::new();
    for (name, value) in headers.iter() {
        let invalid_header = || SendError::Header(name.to_owned());
        let value = std::str::from_utf8(value).map_err(|_| invalid_header())?;
        let value: HeaderValue = value.parse().map_err(|_| invalid_header())?;
        map.append(
            name.parse::<HeaderName>().map_err(|_| invalid_header())?,
            value,
        );
    }
    Ok((!headers.is_empty()).then_some(map))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_read_by_meaning() {
        let published = parse_response(
            Kind::Publish,
            false,
            br#"{"stream":"S","seq":7,"duplicate":true}"#,
        );
        let stored = Stored {
            stream: "S".into(),
            sequence: 7,
            duplicate: true,
            domain: None,
        };
        assert!(matches!(published, Answer::Published(Ok(found)) if found == stored));
        for response in [&b"{}"[..], b"", b"+OK"] {
            let response = parse_response(Kind::Publish, false, response);
            assert!(
                matches!(response, Answer::Published(Err(Refused::Malformed))),
                "{response:?}"
            );
        }
        let has_no_responders = parse_response(Kind::Publish, true, b"");
        assert!(matches!(
            has_no_responders,
            Answer::Published(Err(Refused::NobodyAnswers))
        ));
        let gone = parse_response(
            Kind::Delete,
            false,
            br#"{"error":{"code":400,"err_code":10043,"description":"x"}}"#,
        );
        assert!(matches!(gone, Answer::Deleted(Ok(false))));
        let failed = parse_response(
            Kind::Delete,
            false,
            br#"{"error":{"code":500,"err_code":10057,"description":"x"}}"#,
        );
        assert!(matches!(
            failed,
            Answer::Deleted(Err(Refused::Server { code: 10057, .. }))
        ));
    }

    #[test]
    fn a_header_that_is_no_text_is_not_sent() {
        let mut headers = Headers::new();
        assert!(header_map(&headers).unwrap().is_none());
        headers.append("A", "b");
        assert!(header_map(&headers).unwrap().is_some());
        for (name, value) in [("B", &b"\xff"[..]), ("C", b"a\r\nD: e"), ("A B:", b"x")] {
            let mut headers = headers.clone();
            headers.append(name, Bytes::from_static(value));
            assert!(matches!(header_map(&headers), Err(SendError::Header(found)) if found == name));
        }
    }
}

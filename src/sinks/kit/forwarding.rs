//! Which headers of a message a sink passes on to a broker, and the names under which it adds the
//! message's identity.

use bytes::Bytes;

use crate::base::secret::names_credential;
use crate::message::envelope::{Envelope, is_command};

pub(in crate::sinks) const STREAM: &str = "Jetsink-Stream";
pub(in crate::sinks) const SEQUENCE: &str = "Jetsink-Stream-Sequence";
pub(in crate::sinks) const TIMESTAMP: &str = "Jetsink-Timestamp";
pub(in crate::sinks) const MESSAGE_ID: &str = "Jetsink-Message-Id";

/// The settings `forward_headers` and `omit_headers`.
pub(in crate::sinks) struct Forwarding {
    is_enabled: bool,
    omitted: Vec<String>,
}

impl Forwarding {
    /// `reserved`: a further header that the sink writes itself. A publisher must not forge these.
    pub(in crate::sinks) fn new(is_enabled: bool, omitted: &[String], reserved: &str) -> Self {
        let reserved = [STREAM, SEQUENCE, TIMESTAMP, MESSAGE_ID, reserved].map(str::to_owned);
        Self {
            is_enabled,
            omitted: [omitted, &reserved].concat(),
        }
    }

    /// The value of [`MESSAGE_ID`].
    pub(in crate::sinks) fn message_id<'a>(&self, envelope: &'a Envelope) -> Option<&'a str> {
        if !self.is_enabled || envelope.headers.is_empty() || self.is_omitted("Nats-Msg-Id") {
            return None;
        }
        envelope.message_id()
    }

    /// The headers without credentials, commands to nats-server, and omitted or reserved names.
    pub(in crate::sinks) fn headers<'a>(
        &'a self,
        envelope: &'a Envelope,
    ) -> impl Iterator<Item = (&'a str, &'a Bytes)> {
        envelope.headers.iter().filter(|(name, _)| {
            self.is_enabled
                && !(is_command(name) || names_credential(name) || self.is_omitted(name))
        })
    }

    fn is_omitted(&self, name: &str) -> bool {
        self.omitted
            .iter()
            .any(|omitted| omitted.eq_ignore_ascii_case(name))
    }
}

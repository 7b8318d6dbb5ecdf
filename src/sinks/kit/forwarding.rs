//! Selects the headers that a sink forwards to a broker, and names the headers in which the sink
//! adds the message's identity.

use bytes::Bytes;
use jetsink_message::envelope::{Envelope, is_command};
use jetsink_message::record::HeaderFilter;

pub const STREAM: &str = "Jetsink-Stream";
pub const SEQUENCE: &str = "Jetsink-Stream-Sequence";
pub const TIMESTAMP: &str = "Jetsink-Timestamp";
pub const MESSAGE_ID: &str = "Jetsink-Message-Id";

/// The settings `forward_headers`, `omit_headers` and `keep_headers`.
pub struct Forwarding {
    is_enabled: bool,
    omitted: Vec<String>,
    credentials: HeaderFilter,
}

impl Forwarding {
    /// Creates the filter. Besides the `omitted` headers, it drops those that the sink writes
    /// itself, so that a publisher cannot forge them: the identity headers above, and `reserved`.
    pub fn new(is_enabled: bool, omitted: &[String], reserved: &str) -> Self {
        let reserved = [STREAM, SEQUENCE, TIMESTAMP, MESSAGE_ID, reserved].map(str::to_owned);
        Self {
            is_enabled,
            omitted: [omitted, &reserved].concat(),
            credentials: HeaderFilter::keeping(&[]),
        }
    }

    /// Forwards these headers although their names look like those of credentials.
    pub fn with_kept_headers(mut self, names: &[String]) -> Self {
        self.credentials = HeaderFilter::keeping(names);
        self
    }

    /// Returns the value for the header [`MESSAGE_ID`], unless the id is not to be forwarded.
    pub fn message_id<'a>(&self, envelope: &'a Envelope) -> Option<&'a str> {
        if !self.is_enabled || envelope.headers.is_empty() || self.is_omitted("Nats-Msg-Id") {
            return None;
        }
        envelope.message_id()
    }

    /// The headers without credentials, commands to nats-server, and omitted or reserved names.
    pub fn headers<'a>(
        &'a self,
        envelope: &'a Envelope,
    ) -> impl Iterator<Item = (&'a str, &'a Bytes)> {
        envelope.headers.iter().filter(|(name, _)| {
            self.is_enabled
                && !(is_command(name) || self.is_omitted(name) || self.credentials.omits(name))
        })
    }

    fn is_omitted(&self, name: &str) -> bool {
        self.omitted
            .iter()
            .any(|omitted| omitted.eq_ignore_ascii_case(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conformance::message;

    #[test]
    fn only_a_name_that_looks_like_a_credential_can_be_kept() {
        let mut envelope = message(1);
        for name in ["Token-Count", "Auth-Token", "Nats-Rollup", STREAM, "Tag"] {
            envelope.headers.append(name, "1");
        }
        let kept = ["token-count", "Nats-Rollup", STREAM].map(str::to_owned);
        let forwarding = Forwarding::new(true, &[], "Reserved").with_kept_headers(&kept);
        let names: Vec<_> = forwarding
            .headers(&envelope)
            .map(|(name, _)| name)
            .collect();
        assert_eq!(names, ["Token-Count", "Tag"]);
    }
}

//! The settlement of one delivery, and the lease that keeps the server from redelivering it until
//! then.

use std::time::Duration;

use bytes::Bytes;
use jetsink_base::reason::ReasonCode;
use jetsink_message::envelope::{Identity, Incarnation};

/// The single-use right to settle one delivery. Neither `Clone` nor `Default`; dropping it sends
/// nothing.
#[derive(Debug)]
#[must_use = "dropping a handle means redelivery after the ack wait"]
pub(super) struct Handle {
    pub(super) reply: Bytes,
    pub(super) identity: Identity,
    pub(super) incarnation: Incarnation,
}

impl Handle {
    pub(super) fn settle(self, kind: SettlementKind) -> Settlement {
        Settlement { handle: self, kind }
    }

    pub(super) fn lease(&self) -> Lease {
        Lease {
            reply: self.reply.clone(),
            incarnation: self.incarnation,
        }
    }
}

/// The right to extend one delivery's ack wait. It can be copied, and it can never settle.
#[derive(Clone, Debug)]
pub struct Lease {
    reply: Bytes,
    incarnation: Incarnation,
}

impl Lease {
    /// The reply subject of the delivery.
    #[must_use]
    pub const fn reply(&self) -> &Bytes {
        &self.reply
    }

    /// Tells the durable that made this delivery from others of the same name.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }
}

/// An ack, nak or term for one delivery. Only the states that allow a settlement make it, and only
/// an [`Acker`](super::Acker) sends it.
#[derive(Debug)]
#[must_use = "a settlement that is not sent means redelivery"]
pub struct Settlement {
    handle: Handle,
    kind: SettlementKind,
}

/// The kinds of settlement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettlementKind {
    /// The message is committed, or its dead letter is confirmed.
    Ack,
    /// The server must deliver the message again, after the delay if there is one.
    Nak {
        /// How long the server waits.
        delay: Option<Duration>,
    },
    /// The server must never deliver the message again. Its dead letter is confirmed. The server
    /// gets the reason too.
    Term {
        /// The reason code of the dead letter.
        reason: ReasonCode,
    },
}

impl Settlement {
    /// The reply subject of the delivery.
    #[must_use]
    pub const fn reply(&self) -> &Bytes {
        &self.handle.reply
    }

    /// The message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.handle.identity
    }

    /// Tells the durable that made this delivery from others of the same name.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.handle.incarnation
    }

    /// Ack, nak or term.
    #[must_use]
    pub const fn kind(&self) -> SettlementKind {
        self.kind
    }
}

//! A delivery that the configuration does not want stored.

use jetsink_message::envelope::Identity;

use super::received::Received;
use super::settlement::{Handle, Settlement, SettlementKind};

/// A delivery that passed the checks, and for which the `keep` of a transform is false. Or a
/// redriven copy whose original the durable gets too.
#[derive(Debug)]
#[must_use = "a delivery that is dropped comes back after the ack wait"]
pub struct Skipped {
    handle: Handle,
}

impl Skipped {
    /// Only [`Received::screen`] calls this, for what the gate or the stream has shown.
    pub(super) const fn new(handle: Handle) -> Self {
        Self { handle }
    }

    /// Acknowledges the message: there is nothing to store.
    pub fn acknowledge(self) -> Settlement {
        self.handle.settle(SettlementKind::Ack)
    }

    /// A proof that the message is skipped, for later deliveries of it.
    pub const fn proof(&self) -> SkipProof {
        SkipProof {
            identity: self.handle.identity,
        }
    }
}

/// Proves that the gate has skipped one message. Only a [`Skipped`] delivery of it makes this.
#[derive(Debug)]
pub struct SkipProof {
    identity: Identity,
}

impl SkipProof {
    /// Skips another delivery of the same message. Drops a delivery of any other.
    pub fn share(&self, other: Received) -> Option<Skipped> {
        (other.identity() == self.identity).then(|| Skipped {
            handle: other.into_handle(),
        })
    }

    pub const fn identity(&self) -> Identity {
        self.identity
    }
}

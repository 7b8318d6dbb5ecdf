//! A delivery that passed the gate, and the proof that its record is stored.

use std::time::Duration;

use tokio::time::sleep;

use super::batch::{BatchOrder, Slot, WriteBatch, WriteReport};
use super::ports::Sink;
use super::received::Received;
use super::rejected::{Rejected, Rejection};
use super::settlement::{Handle, Settlement, SettlementKind};
use super::turn::Turn;
use crate::disposition::{Fault, Refusal};
use crate::envelope::{Envelope, Identity};

/// A delivery that passed the gate and can be written.
#[derive(Debug)]
#[must_use = "a delivery that is dropped comes back after the ack wait"]
pub struct Admitted {
    envelope: Box<Envelope>,
    handle: Handle,
    warning: Option<Box<Rejection>>,
}

impl Admitted {
    pub(super) const fn new(
        envelope: Box<Envelope>,
        handle: Handle,
        warning: Option<Box<Rejection>>,
    ) -> Self {
        Self { envelope, handle, warning }
    }

    /// The reason why the policy would reject the message, if it did not only warn.
    #[must_use]
    pub fn warning(&self) -> Option<&Rejection> {
        self.warning.as_deref()
    }

    /// What is known about the message.
    #[must_use]
    pub const fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// The identity of the message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.handle.identity
    }

    /// Rejects the record: the sink refused it, or its attempts are used up.
    pub fn reject(self, rejection: Rejection) -> Rejected {
        Rejected::new(self.envelope, self.handle, rejection)
    }

    /// Rejects a record that the sink refused.
    pub fn refuse(self, refusal: Refusal) -> Rejected {
        self.reject(refusal.into())
    }

    /// Gives the delivery back for redelivery after `delay`.
    pub fn release(self, delay: Option<Duration>) -> Settlement {
        self.handle.settle(SettlementKind::Nak { delay })
    }
}

/// A delivery whose record the sink has stored.
#[derive(Debug)]
#[must_use = "an unacknowledged delivery comes back after the ack wait"]
pub struct Committed {
    handle: Handle,
}

impl Committed {
    /// Only [`Received::recall`] calls this, right after the sink has answered that it has the record.
    pub(super) const fn remembered(handle: Handle) -> Self {
        Self { handle }
    }

    /// Acknowledges the message.
    pub fn acknowledge(self) -> Settlement {
        self.handle.settle(SettlementKind::Ack)
    }

    /// The identity of the message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.handle.identity
    }

    /// A proof that the message is stored. Later deliveries of the same message can use it.
    #[must_use]
    pub const fn proof(&self) -> CommitProof {
        CommitProof { identity: self.handle.identity }
    }
}

/// Proves that the sink has stored one message. Only a [`Committed`] delivery of this message makes it.
#[derive(Debug)]
pub struct CommitProof {
    identity: Identity,
}

impl CommitProof {
    /// Uses the commit for another delivery of the same message.
    ///
    /// # Errors
    /// Returns `other`, if it is a delivery of another message.
    pub fn share(&self, other: Received) -> Result<Committed, Box<Received>> {
        if other.identity() == self.identity {
            Ok(Committed { handle: other.into_handle() })
        } else {
            Err(Box::new(other))
        }
    }

    /// The message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.identity
    }
}

/// The result of a write. Every delivery is in exactly one of the two lists.
#[derive(Debug)]
pub struct WriteOutcome {
    /// The deliveries whose records are stored.
    pub committed: Vec<Committed>,
    /// The records that failed, each with its fault. A record without an answer has a transient fault.
    pub failed: Vec<(Admitted, Fault)>,
}

/// Writes the deliveries as one batch, and matches the report of the sink to them by index.
///
/// The sink awaits `turn` before it stores anything. So it can encode a batch while an earlier one is synced.
/// If `deadline` passes first, the result is unknown, and every record is written again.
pub async fn write(
    records: Vec<Admitted>,
    sink: &dyn Sink,
    turn: Turn,
    deadline: Duration,
    order: BatchOrder,
) -> WriteOutcome {
    let end = async {
        sleep(deadline).await;
        format!("the write did not end within {deadline:?}")
    };
    write_until(records, sink, turn, end, order).await
}

/// Writes the records until the future `end` gives a reason to stop.
pub async fn write_until(
    records: Vec<Admitted>,
    sink: &dyn Sink,
    turn: Turn,
    end: impl Future<Output = String> + Send,
    order: BatchOrder,
) -> WriteOutcome {
    let batch = WriteBatch::new(records, order);
    let report = tokio::select! {
        biased;
        report = sink.write(&batch, turn) => report,
        why = end => WriteReport::all(&batch, &Fault::transient(format!("{why}; its outcome is unknown"))),
    };
    let slots = report.into_slots(batch.len());
    let mut outcome = WriteOutcome { committed: Vec::with_capacity(batch.len()), failed: Vec::new() };
    for (record, slot) in batch.into_records().into_iter().zip(slots) {
        match slot {
            Slot::Committed => outcome.committed.push(Committed { handle: record.handle }),
            Slot::Failed(fault) => outcome.failed.push((record, fault)),
        }
    }
    outcome
}

//! A delivery that must not be written, and the proof that its dead letter is stored.

use jetsink_base::clock::Timestamp;
use jetsink_base::position::Position;
use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_disposition::{Quote, Refusal};
use jetsink_message::envelope::{Envelope, Identity};
use jetsink_message::record::Record;

use super::admitted::Admitted;
use super::key_claim::{KeyClaim, WeakKeyClaim};
use super::ports::{DeadLetterError, DeadLetterPublisher, Effect, Gate, PublishReceipt, Verdict};
use super::received::Received;
use super::settlement::{Handle, Settlement, SettlementKind};

/// Why a message was rejected, as its dead letter says it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The check or step that rejected the message.
    pub stage: Stage,
    /// Why, as a code.
    pub reason: ReasonCode,
    /// The class of the failure.
    pub error_type: ErrorType,
    /// Why, in words; no payload value, no header value, no secret. Cut to 512 bytes in the dead
    /// letter.
    pub detail: String,
    /// How the destination explains it. Only a dead letter that carries the payload shows this.
    pub quote: Option<Quote>,
    /// Where in the message the cause is, if a stage knows that.
    pub position: Option<Position>,
}

impl Rejection {
    pub fn at(mut self: Box<Self>, position: impl Into<Option<Position>>) -> Box<Self> {
        self.position = position.into();
        self
    }

    /// The rejection of a record that the sink refuses.
    pub fn of_refusal(Refusal { reason, detail }: Refusal) -> Self {
        let error_type = if reason == ReasonCode::PayloadNotJson {
            ErrorType::Serialization
        } else {
            ErrorType::PermanentSink
        };
        Self {
            stage: Stage::Sink,
            reason,
            error_type,
            detail,
            quote: None,
            position: None,
        }
    }
}

/// A delivery that waits for its dead letter. It can be neither acknowledged, nor terminated, nor
/// released.
#[derive(Debug)]
#[must_use = "a delivery that is dropped comes back after the ack wait"]
pub struct Rejected {
    envelope: Box<Envelope>,
    handle: Handle,
    rejection: Rejection,
    /// Makes newer records of the same key wait until the dead letter is confirmed.
    pub(super) key_claim: Option<KeyClaim>,
    /// Whether the delivery was rejected before, and then readmitted.
    pub(super) is_repeat: bool,
    /// Whether a write has failed with an unclear error, so that the destination may have the
    /// message.
    pub(super) had_unclear_try: bool,
}

impl Rejected {
    pub(super) fn new(envelope: Envelope, handle: Handle, rejection: Rejection) -> Self {
        Self {
            envelope: Box::new(envelope),
            handle,
            rejection,
            key_claim: None,
            is_repeat: false,
            had_unclear_try: false,
        }
    }

    /// As [`Admitted::claim_key`].
    pub fn claim_key(&mut self, key: u64) -> WeakKeyClaim {
        self.key_claim
            .get_or_insert_with(|| KeyClaim::new(key))
            .downgrade()
    }

    pub fn claimed_key(&self) -> Option<u64> {
        self.key_claim.as_ref().map(KeyClaim::key_hash)
    }

    /// Lets newer records of the key pass, although the message has no dead letter yet.
    pub fn release_key(&mut self) {
        self.key_claim = None;
    }

    /// Whether the delivery was rejected before, and then [readmitted](Self::readmit).
    pub const fn is_repeat(&self) -> bool {
        self.is_repeat
    }

    /// The message as it arrived, before any transform.
    pub fn to_record(&self) -> Record {
        Record::new(Envelope::clone(&self.envelope))
    }

    /// Runs the checks and the transform again, for another write. Returns the delivery unchanged
    /// if the gate no longer lets it pass.
    pub fn readmit(self: Box<Self>, gate: &dyn Gate) -> Result<Admitted, Box<Self>> {
        let mut record = Box::new(self.to_record());
        let judgement = gate.check_record(&record);
        let content = match (judgement.verdict, judgement.effect) {
            (Verdict::Rejected(_), _) | (_, Effect::Skipped) => return Err(self),
            (_, Effect::Unchanged) => None,
            (_, Effect::Changed(content)) => Some(content),
        };
        record.set_metadata(judgement.metadata);
        let mut admitted = Admitted::new(record, content, self.handle, None);
        admitted.key_claim = self.key_claim;
        admitted.was_rejected = true;
        admitted.had_unclear_try = self.had_unclear_try;
        Ok(admitted)
    }

    /// What is known about the message.
    #[must_use]
    pub const fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    /// Why it was rejected.
    #[must_use]
    pub const fn rejection(&self) -> &Rejection {
        &self.rejection
    }

    /// The identity of the message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.handle.identity
    }

    /// Copies the payload, which otherwise keeps a larger receive buffer in memory. For a delivery
    /// that will wait long.
    pub fn detach_payload(&mut self) {
        self.envelope.payload = bytes::Bytes::copy_from_slice(&self.envelope.payload);
    }

    /// Publishes the dead letter and awaits its confirmation.
    ///
    /// # Errors
    /// The rejected delivery and the cause. Nothing was settled.
    pub async fn dead_letter(
        self,
        publisher: &dyn DeadLetterPublisher,
        failed_at: Timestamp,
    ) -> Result<DeadLettered, (Box<Self>, DeadLetterError)> {
        let published = publisher.publish(
            &self.envelope,
            &self.rejection,
            self.had_unclear_try,
            failed_at,
        );
        match published.await {
            Ok(receipt) => Ok(DeadLettered {
                handle: self.handle,
                reason: self.rejection.reason,
                receipt,
                key_claim: self.key_claim,
            }),
            Err(error) => Err((Box::new(self), error)),
        }
    }
}

/// A delivery whose dead letter is confirmed by the stream that keeps it.
#[derive(Debug)]
#[must_use = "an unsettled delivery comes back after the ack wait"]
pub struct DeadLettered {
    handle: Handle,
    reason: ReasonCode,
    receipt: PublishReceipt,
    key_claim: Option<KeyClaim>,
}

impl DeadLettered {
    /// A guard that keeps newer messages of the key waiting beyond the life of this state.
    pub fn claim_guard(&self) -> Option<KeyClaim> {
        self.key_claim.clone()
    }

    /// Acknowledges the original.
    pub fn acknowledge(self) -> Settlement {
        self.handle.settle(SettlementKind::Ack)
    }

    /// Terminates the original, with the reason code.
    pub fn terminate(self) -> Settlement {
        self.handle.settle(SettlementKind::Term {
            reason: self.reason,
        })
    }

    /// The identity of the message.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.handle.identity
    }

    /// Where the dead-letter stream stored the dead letter.
    #[must_use]
    pub const fn receipt(&self) -> &PublishReceipt {
        &self.receipt
    }

    /// A proof that the dead letter is stored. Later deliveries of the same message can use it.
    #[must_use]
    pub fn proof(&self) -> DeadLetterProof {
        DeadLetterProof {
            identity: self.handle.identity,
            reason: self.reason,
            receipt: self.receipt.clone(),
        }
    }
}

/// Proves that the dead letter of one message is confirmed. Only a [`DeadLettered`] delivery of
/// this message makes it.
#[derive(Debug)]
pub struct DeadLetterProof {
    identity: Identity,
    reason: ReasonCode,
    receipt: PublishReceipt,
}

impl DeadLetterProof {
    /// Uses the dead letter for another delivery of the same message.
    ///
    /// # Errors
    /// Returns `other`, if it is a delivery of another message.
    pub fn share(&self, other: Received) -> Result<DeadLettered, Box<Received>> {
        if other.identity() == self.identity {
            Ok(DeadLettered {
                handle: other.into_handle(),
                reason: self.reason,
                receipt: self.receipt.clone(),
                key_claim: None,
            })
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

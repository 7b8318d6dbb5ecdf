//! Settles deliveries: acknowledges them, gives them back, or terminates them
//! (docs/internals/architecture.md#acknowledgements).
//!
//! A confirmed settlement is a request to the reply subject. The client's own confirmed ack also
//! reports success for `503 No Responders`, and opens a subscription for each call.
//!
//! A reply subject names its message only by a sequence, which a recreated or restored durable uses
//! again. So nothing is sent until the binding's guard has verified the durable on this connection.
//!
//! An *advisory* is the server's notice that it has given up on a message. jetsink reads advisories
//! from a stream, so they need settling too. The `reply` of such a message holds two subjects: its
//! own (`of_message`), which can be empty (`!has_message`), and the advisory's (`of_advisory`).
//!
//! The *quarantine* tracks malformed messages, whose delivery breaks the connection. Pulls wait
//! until it learns that these messages are settled.
//!
//! Under `ack_policy = "all"` an ack is *cumulative*: it also settles all earlier deliveries. The
//! *ack floor* is the position up to which the server considers everything settled.

use std::time::Duration;

use async_nats::{Request, RequestErrorKind, Subject};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use jetsink_delivery::{Acker, BoxFuture, Confirm, Lease, Settled, Settlement, SettlementKind};
use tracing::debug;

use super::advisories::advisory::term_reason;
use super::durable::bind::BoundConsumer;
use super::durable::cumulative::{Cumulative, Next, Position};
use super::durable::guard::Lost;
use super::reply::{self, ACK, IN_PROGRESS, nak};

const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);
/// If the durable is not verified within this time, the settlements count as unconfirmed.
const VERIFICATION_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of open requests when jetsink asks for a confirmation of every settlement.
const MAX_REQUESTS_IN_FLIGHT: usize = 256;
/// Settlements that share one deadline for sending. Each deadline costs a reading of the clock.
const SETTLEMENTS_PER_CHUNK: usize = 64;

/// Settles the deliveries of one bound durable.
#[derive(Debug)]
pub struct NatsAcker {
    bound: BoundConsumer,
    supports_term_reasons: bool,
}

enum AckResponse {
    Confirmed,
    Unconfirmed,
    /// Nothing listens on the reply subject: the durable is gone, or has no leader at the moment.
    NoResponders,
}

enum CumulativeAck {
    Confirmed,
    Unconfirmed,
    BindingEnded,
}

impl NatsAcker {
    /// The acker of a bound durable.
    #[must_use]
    pub fn new(bound: &BoundConsumer) -> Self {
        Self {
            bound: bound.clone(),
            supports_term_reasons: supports_term_reasons(&bound.connection.server_version()),
        }
    }

    /// Verifies the durable if necessary. Fails when jetsink must not settle anything. `link`
    /// extends the timeout while deliveries can be queued ahead of the response.
    async fn ensure_verified(&self) -> Result<(), Lost> {
        if self.bound.guard.is_verified() {
            return Ok(());
        }
        self.bound
            .connection
            .link
            .timeout(VERIFICATION_TIMEOUT, self.bound.guard.verify())
            .await
            .unwrap_or(Err(Lost::Unknown))
    }

    async fn settle_all(&self, settlements: Vec<Settlement>, confirm: Confirm) -> Settled {
        match self.ensure_verified().await {
            Ok(()) => {}
            Err(Lost::Gone | Lost::RolledBack) => return Settled::Gone(settlements),
            Err(Lost::Unknown) => return Settled::Unconfirmed(settlements),
        }
        // A delivery from before the durable was recreated or restored could settle a new message.
        if settlements
            .iter()
            .any(|settlement| settlement.incarnation() != self.bound.guard.incarnation())
        {
            return Settled::Gone(settlements);
        }
        // The sequences of acks and terms, among which the quarantine later finds its messages.
        let final_sequences = self.bound.quarantine.final_sequences(&settlements);
        // Remembers acks and terms, so that a late advisory about them causes no dead letter.
        self.bound.guard.settled.note(&settlements);
        if let Some(cumulative) = &self.bound.guard.cumulative {
            // The quarantine awaits nothing here: under `ack_policy = "all"` a malformed message is
            // never settled, but stops the pipeline until it is deleted.
            return self.settle_cumulatively(cumulative, settlements).await;
        }
        let outcome = self.settle_individually(settlements, confirm).await;
        if matches!(outcome, Settled::Done) {
            self.bound.quarantine.settled(final_sequences);
        }
        outcome
    }

    /// Sends each settlement to its own reply subject, after settling any advisories.
    async fn settle_individually(&self, settlements: Vec<Settlement>, confirm: Confirm) -> Settled {
        for settlement in &settlements {
            self.settle_advisory(settlement).await;
        }
        // Without a reply subject the message is gone, or jetsink must not settle it. Its dead
        // letter is enough.
        let settlements: Vec<_> = settlements
            .into_iter()
            .filter(|settlement| reply::has_message(settlement.reply()))
            .collect();
        match confirm {
            Confirm::Every => self.confirm_every(settlements).await,
            Confirm::Last => self.confirm_last(settlements).await,
            Confirm::Nothing if self.send_each(&settlements).await => Settled::Done,
            Confirm::Nothing => Settled::Unconfirmed(settlements),
        }
    }

    /// Settles under `ack_policy = "all"`: waits until all earlier messages are settled too, and
    /// the server has confirmed one acknowledgement for all of them.
    async fn settle_cumulatively(
        &self,
        cumulative: &Cumulative,
        settlements: Vec<Settlement>,
    ) -> Settled {
        // Marks the deliveries as settled in memory. Nothing is sent yet.
        let last_sequence = cumulative.settled(&settlements);
        loop {
            // Subscribes before `next` reads the state, so that no change is missed. The lock lets
            // only one task at a time choose and send an ack.
            let mut changes = cumulative.changes();
            let sending = cumulative.sending.lock().await;
            match cumulative.next(last_sequence) {
                Next::Done => return Settled::Done,
                Next::Ended => return Settled::Gone(settlements),
                Next::Wait => {
                    drop(sending);
                    // The sender lives as long as `cumulative`.
                    let _changed = changes.changed().await;
                }
                Next::Acknowledge(position) => {
                    match self.acknowledge_up_to(cumulative, position).await {
                        CumulativeAck::Confirmed => cumulative.acknowledged(position),
                        CumulativeAck::BindingEnded => return Settled::Gone(settlements),
                        CumulativeAck::Unconfirmed => return Settled::Unconfirmed(settlements),
                    }
                }
            }
        }
    }

    /// Sends one acknowledgement for all deliveries up to `position`.
    async fn acknowledge_up_to(
        &self,
        cumulative: &Cumulative,
        position: Position,
    ) -> CumulativeAck {
        let info = self
            .bound
            .connection
            .link
            .timeout(VERIFICATION_TIMEOUT, self.bound.guard.fetch_info());
        let Some(Ok(info)) = info.await else {
            return CumulativeAck::Unconfirmed;
        };
        // The floor is accepted if it is the last acknowledged delivery, or a later one that this
        // binding received. Otherwise another client has interfered, and the ack could settle that
        // client's messages.
        if !self.bound.guard.is_same(&info) || !cumulative.accept_ack_floor(&info.ack_floor) {
            cumulative.end();
            return CumulativeAck::BindingEnded;
        }
        if info.ack_floor.stream_seq >= position.message {
            return CumulativeAck::Confirmed;
        }
        let reply = reply::rebuilt(&self.bound.names, position.message, position.delivery);
        match self.request(&reply, ACK).await {
            AckResponse::Confirmed => CumulativeAck::Confirmed,
            AckResponse::NoResponders if self.has_binding_ended().await => {
                CumulativeAck::BindingEnded
            }
            AckResponse::Unconfirmed | AckResponse::NoResponders => CumulativeAck::Unconfirmed,
        }
    }

    /// Settles the message's advisory, if any. A nak gives the advisory back. An ack or a term goes
    /// to the message, and the advisory's ack follows at once: after a kill between the two, the
    /// message would be gone from a work queue, and its advisory would look like a loss.
    ///
    /// Nothing is confirmed here. The caller settles the message again for that, which is harmless.
    /// An advisory whose ack is lost is redelivered and validated again.
    async fn settle_advisory(&self, settlement: &Settlement) {
        let Some(advisory) = reply::of_advisory(settlement.reply()) else {
            return;
        };
        let (message, payload) = (
            reply::of_message(settlement.reply()),
            self.payload(settlement),
        );
        let is_final = !matches!(settlement.kind(), SettlementKind::Nak { .. });
        if is_final && !message.is_empty() {
            self.bound.connection.settle(message, payload.clone()).await;
        }
        self.bound
            .connection
            .settle(advisory, if is_final { ACK } else { payload })
            .await;
    }

    /// Sends all settlements in order. Returns false if the client did not take them.
    async fn send_each(&self, settlements: &[Settlement]) -> bool {
        for chunk in settlements.chunks(SETTLEMENTS_PER_CHUNK) {
            let chunk = chunk
                .iter()
                .map(|settlement| {
                    (
                        reply::of_message(settlement.reply()),
                        self.payload(settlement),
                    )
                })
                .collect();
            if !self.bound.connection.settle_each(chunk).await {
                return false;
            }
        }
        true
    }

    /// Sends all settlements, and requests a confirmation only for the last. The server handles
    /// them in order, so that confirmation covers the others.
    async fn confirm_last(&self, settlements: Vec<Settlement>) -> Settled {
        let Some((last, others)) = settlements.split_last() else {
            return Settled::Done;
        };
        // Connections are numbered from 1, and `connects()` is the current number. The guard
        // returns 0 if the durable must be verified again, which matches no connection.
        let verified_connection = self.bound.guard.verified_connection();
        if !self.send_each(others).await {
            return Settled::Unconfirmed(settlements);
        }
        let response = self.request(last.reply(), self.payload(last)).await;
        // On a new connection the settlements before the last one may be lost, although the last
        // one is confirmed.
        if self.bound.connection.connects() != verified_connection {
            return Settled::Unconfirmed(settlements);
        }
        match response {
            AckResponse::Confirmed => Settled::Done,
            AckResponse::NoResponders if self.has_binding_ended().await => {
                Settled::Gone(settlements)
            }
            AckResponse::Unconfirmed | AckResponse::NoResponders => {
                Settled::Unconfirmed(settlements)
            }
        }
    }

    /// Requests a confirmation for each settlement.
    async fn confirm_every(&self, settlements: Vec<Settlement>) -> Settled {
        // A request needs much memory, so jetsink makes it only when it can send it.
        let payloads: Vec<_> = settlements
            .iter()
            .map(|settlement| (settlement.reply().clone(), self.payload(settlement)))
            .collect();
        let requests = stream::iter(payloads)
            .map(|(reply, payload)| async move { self.request(&reply, payload).await });
        let responses: Vec<AckResponse> = requests.buffered(MAX_REQUESTS_IN_FLIGHT).collect().await;
        if responses
            .iter()
            .any(|response| matches!(response, AckResponse::NoResponders))
            && self.has_binding_ended().await
        {
            return Settled::Gone(settlements);
        }
        let unconfirmed = settlements
            .into_iter()
            .zip(responses)
            .filter(|(_, response)| !matches!(response, AckResponse::Confirmed));
        let unconfirmed: Vec<Settlement> = unconfirmed.map(|(settlement, _)| settlement).collect();
        if unconfirmed.is_empty() {
            Settled::Done
        } else {
            Settled::Unconfirmed(unconfirmed)
        }
    }

    async fn request(&self, reply: &Bytes, payload: Bytes) -> AckResponse {
        let Ok(subject) = Subject::try_from(reply::of_message(reply)) else {
            return AckResponse::Unconfirmed;
        };
        let request = Request::new().payload(payload).timeout(None);
        let connection = &self.bound.connection;
        match connection
            .link
            .timeout(
                CONFIRMATION_TIMEOUT,
                connection.client.send_request(subject, request),
            )
            .await
        {
            Some(Ok(response)) if response.status.is_none() && response.payload.is_empty() => {
                AckResponse::Confirmed
            }
            Some(Err(error)) if error.kind() == RequestErrorKind::NoResponders => {
                AckResponse::NoResponders
            }
            Some(Ok(_) | Err(_)) | None => AckResponse::Unconfirmed,
        }
    }

    /// Asks the server whether the durable is gone or was restored to an earlier state.
    async fn has_binding_ended(&self) -> bool {
        self.bound.guard.require_verification();
        matches!(
            self.ensure_verified().await,
            Err(Lost::Gone | Lost::RolledBack)
        )
    }

    fn payload(&self, settlement: &Settlement) -> Bytes {
        match settlement.kind() {
            SettlementKind::Ack => ACK,
            SettlementKind::Nak { delay: None } => Bytes::from_static(b"-NAK"),
            SettlementKind::Nak { delay: Some(delay) } => nak(compensate_for_backoff(
                delay,
                &self.bound.info.config.backoff,
                settlement.reply(),
            )),
            SettlementKind::Term { reason } if self.supports_term_reasons => {
                Bytes::from(format!("+TERM {}", term_reason(reason)))
            }
            SettlementKind::Term { .. } => Bytes::from_static(b"+TERM"),
        }
    }
}

/// The number to send so that the server waits for `delay`. With a back-off list the server adds
/// the step of the next delivery and subtracts the first step. A shorter wait than this difference
/// is not possible: then one nanosecond is sent, since 0 means a redelivery at once.
fn compensate_for_backoff(delay: Duration, backoff: &[u64], reply: &Bytes) -> Duration {
    let Some((first, last)) = backoff.first().zip(backoff.last()) else {
        return delay;
    };
    let delivered = std::str::from_utf8(reply)
        .ok()
        .and_then(reply::parse)
        .map_or(1, |facts| facts.delivered);
    let index = usize::try_from(delivered.saturating_sub(1)).unwrap_or(usize::MAX);
    let step = backoff.get(index).unwrap_or(last);
    let delay = delay
        .saturating_add(Duration::from_nanos(*first))
        .saturating_sub(Duration::from_nanos(*step));
    delay.max(Duration::from_nanos(1))
}

/// Servers below 2.10.4 confirm a term with a reason and ignore it (measured with 2.9).
fn supports_term_reasons(version: &str) -> bool {
    jetsink_jetstream::api::version(version).is_none_or(|version| version >= (2, 10, 4))
}

impl Acker for NatsAcker {
    fn settle(&self, settlements: Vec<Settlement>, confirm: Confirm) -> BoxFuture<'_, Settled> {
        Box::pin(self.settle_all(settlements, confirm))
    }

    /// Restarts the ack wait of deliveries. A lease has a delivery's reply, but cannot settle it.
    fn extend(&self, leases: Vec<Lease>, confirm: Confirm) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if self.ensure_verified().await.is_err() {
                return false;
            }
            let verified_connection = self.bound.guard.verified_connection();
            let current_leases = leases
                .iter()
                .filter(|lease| lease.incarnation() == self.bound.guard.incarnation());
            let mut last = None;
            for lease in current_leases {
                let (message, advisory) = (
                    reply::of_message(lease.reply()),
                    reply::of_advisory(lease.reply()),
                );
                for subject in advisory
                    .into_iter()
                    .chain([message])
                    .filter(|subject| !subject.is_empty())
                {
                    if !self.bound.connection.settle(subject, IN_PROGRESS).await {
                        debug!(
                            "jetsink could not send in-progress: the NATS client accepts no data"
                        );
                        return false;
                    }
                }
                last = Some(lease.reply())
                    .filter(|reply| reply::has_message(reply))
                    .or(last);
            }
            // The server handles them in order, so this confirmation covers all of them if the
            // connection is still the same.
            match last.filter(|_| confirm != Confirm::Nothing) {
                Some(last) => {
                    matches!(
                        self.request(last, IN_PROGRESS).await,
                        AckResponse::Confirmed
                    ) && self.bound.connection.connects() == verified_connection
                }
                None => true,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_servers_get_a_term_that_they_understand() {
        for version in ["2.9.10", "2.10.3", "v2.8.0", "2.10.0-beta"] {
            assert!(!supports_term_reasons(version), "{version}");
        }
        for version in ["2.10.4", "2.15.1", "v3.0.0", "2.10.4-RC.1", "dev"] {
            assert!(supports_term_reasons(version), "{version}");
        }
    }

    #[test]
    fn a_nak_delay_is_computed_around_the_back_off() {
        let backoff = [1, 3, 6].map(|seconds| seconds * 1_000_000_000);
        let reply = |delivered: u32| Bytes::from(format!("$JS.ACK.S.C.{delivered}.1.1.1.0"));
        let half = Duration::from_millis(500);
        assert_eq!(compensate_for_backoff(half, &backoff, &reply(1)), half);
        assert_eq!(
            compensate_for_backoff(Duration::from_secs(4), &backoff, &reply(2)),
            Duration::from_secs(2)
        );
        assert_eq!(
            compensate_for_backoff(half, &backoff, &reply(3)),
            Duration::from_nanos(1)
        );
        assert_eq!(
            compensate_for_backoff(Duration::from_secs(9), &backoff, &reply(7)),
            Duration::from_secs(4)
        );
        assert_eq!(compensate_for_backoff(half, &[], &reply(3)), half);
    }
}

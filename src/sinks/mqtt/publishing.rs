//! Publishes the messages of one call, and reports each. When the broker hangs up, the messages that were in flight are sent again
//! one at a time. One that ends the connection alone is set aside as a [suspect](super::suspects), and tried again between the
//! other messages, which serve as its witnesses.
//!
//! The *gap* is the number of messages to store before suspects are tried again. A *copy* is a
//! suspect of an earlier call, which is tried here because this call has witnesses.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::envelope::{Envelope, Identity};
use jetsink_sinks_kit::driver::Call;

use super::copies::SuspectCopy;
use super::error::LinkError;
use super::fields::FieldResults;
use super::link::{Link, TooLarge};
use super::packet::Response;
use super::reason::{Cause, Reason};
use super::session::Session;
use super::suspects::MessageKey;
use super::topic::Target;

/// The most suspects that are tried before the next witness.
const SUSPECTS_PER_ROUND: usize = 16;
/// The most messages between two rounds of suspects. The more there are, the surer a flaky broker shows itself on one of them.
const MAX_GAP: usize = 32;
/// The queue should last for this many gaps.
const GAPS_PER_QUEUE: usize = 4;
/// After so many hang-ups without a stored message between them, the broker counts as down.
const MAX_HANG_UPS: usize = 32;
/// After so many throttled messages without a stored one between them, the rest is deferred.
const MAX_THROTTLED: usize = 32;

/// Messages are known by their index: first those of the call, then the [copies](super::copies).
pub(super) struct Publishing<'a> {
    session: &'a mut Session,
    call: &'a Call<'a>,
    messages: Vec<Message<'a>>,
    /// The messages to send, in order.
    queue: VecDeque<usize>,
    /// Suspects from earlier calls that this call has not tried yet.
    untried_suspects: VecDeque<usize>,
    /// Suspects that hung up in this call, each with how the connection ended.
    set_aside: VecDeque<(usize, LinkError)>,
    /// Copies of suspects that belong to other calls.
    copies: VecDeque<usize>,
    /// The broker closed the connection because these topics are forbidden.
    forbidden_topics: HashSet<&'a str>,
    /// For retained topics: the first message that has failed or was set aside. The later messages of
    /// its topic get no result, so that they are sent after it.
    held_topics: HashMap<&'a str, usize>,
    /// The messages that this call has proven to close the connection.
    culprits: HashMap<Identity, Refusal>,
    hang_ups_in_a_row: usize,
    throttled_in_a_row: usize,
    field_results: FieldResults,
    reported: usize,
}

/// An MQTT message: a whole payload, or one field with `topic_per_field`.
#[derive(Clone, Copy)]
struct Message<'a> {
    key: MessageKey,
    /// The position in the request; `None` for a copy.
    position: Option<usize>,
    topic: &'a str,
    envelope: &'a Envelope,
    payload: &'a Bytes,
}

impl<'a> Publishing<'a> {
    /// `envelopes` and `targets` have one entry for each position of the call.
    pub(super) fn new(
        session: &'a mut Session,
        call: &'a Call<'a>,
        envelopes: &'a [Cow<'a, Envelope>],
        targets: &'a [Target],
        copies: &'a [Arc<SuspectCopy>],
    ) -> Self {
        let mut messages = Vec::with_capacity(targets.len() + copies.len());
        let mut field_results = FieldResults::default();
        for ((position, target), envelope) in call.positions().zip(targets).zip(envelopes) {
            let identity = envelope.identity();
            let whole = Message {
                key: MessageKey {
                    identity,
                    field: None,
                },
                position: Some(position),
                topic: &target.topic,
                envelope,
                payload: &envelope.payload,
            };
            if target.fields.is_empty() {
                messages.push(whole);
                continue;
            }
            field_results.begin(position, target.fields.len());
            for (index, field) in target.fields.iter().enumerate() {
                messages.push(Message {
                    key: MessageKey {
                        identity,
                        field: Some(index),
                    },
                    topic: &field.topic,
                    payload: &field.payload,
                    ..whole
                });
            }
        }
        let first_copy = messages.len();
        messages.extend(copies.iter().map(|copy| Message {
            key: copy.key,
            position: None,
            topic: &copy.topic,
            envelope: &copy.envelope,
            payload: &copy.envelope.payload,
        }));
        Self {
            session,
            call,
            messages,
            queue: VecDeque::with_capacity(first_copy),
            untried_suspects: VecDeque::new(),
            set_aside: VecDeque::new(),
            copies: (first_copy..first_copy + copies.len()).collect(),
            forbidden_topics: HashSet::new(),
            held_topics: HashMap::new(),
            culprits: HashMap::new(),
            hang_ups_in_a_row: 0,
            throttled_in_a_row: 0,
            field_results,
            reported: 0,
        }
    }

    /// # Errors
    /// The fault of all messages that have no result of their own.
    pub(super) async fn run(mut self) -> Result<(), Fault> {
        self.fill_queues();
        let sent = self.send_all().await;
        for (index, error) in std::mem::take(&mut self.set_aside) {
            if let Some(refusal) = self.shared_refusal(index) {
                self.report(index, Err(Fault::Refused(refusal)));
                continue;
            }
            if let Some(message) = self.message(index) {
                self.session.copies.keep(
                    message.key,
                    message.topic,
                    message.envelope,
                    message.payload,
                );
            }
            self.quote(index, &error);
            self.report(
                index,
                Err(Fault::transient(format!(
                    "with only this message in flight, {error}"
                ))),
            );
        }
        sent?;
        self.session.restore_status().await;
        if self.reported == self.call.messages().len() {
            Ok(())
        } else {
            Err(Fault::Deferred)
        }
    }

    fn fill_queues(&mut self) {
        for index in 0..self.messages.len() - self.copies.len() {
            let Some(Message { key, .. }) = self.message(index) else {
                continue;
            };
            if self.session.copies.take_stored(key) {
                self.report(index, Ok(()));
            } else if !self.session.suspects.is_empty() && self.session.suspects.contains(key) {
                self.untried_suspects.push_back(index);
            } else {
                self.queue.push_back(index);
            }
        }
        for index in self.untried_suspects.clone() {
            self.hold_topic(index);
        }
    }

    /// Keeps the later messages of a retained topic behind this message, which is not stored yet.
    fn hold_topic(&mut self, index: usize) {
        let Some(message) = self.message(index).filter(|_| self.session.retains()) else {
            return;
        };
        let first = self.held_topics.entry(message.topic).or_insert(index);
        *first = index.min(*first);
        let messages = &self.messages;
        self.queue.retain(|other| {
            let topic = messages.get(*other).map(|other| other.topic);
            *other < index || topic != Some(message.topic)
        });
    }

    async fn send_all(&mut self) -> Result<(), Fault> {
        if !self.untried_suspects.is_empty() && self.session.gap > 0 {
            // The broker may accept them by now, and they are older than the rest.
            self.try_suspects(self.untried_suspects.len()).await?;
        }
        loop {
            if self.suspect_count() > 0 && self.session.gap == 0 {
                self.try_suspects(self.suspect_count()).await?;
            }
            if self.queue.is_empty() || self.throttled_in_a_row >= MAX_THROTTLED {
                break;
            }
            self.send_from_queue().await?;
        }
        while let Some(index) = self.untried_suspects.pop_front() {
            self.try_suspect(index).await?;
        }
        Ok(())
    }

    fn suspect_count(&self) -> usize {
        self.untried_suspects.len() + self.set_aside.len() + self.copies.len()
    }

    /// One round of so many suspects.
    async fn try_suspects(&mut self, count: usize) -> Result<(), Fault> {
        let mut round = Vec::new();
        while round.len() < count.min(SUSPECTS_PER_ROUND)
            && let Some(index) = self.next_suspect()
        {
            round.push(index);
        }
        self.begin_gap();
        for index in round {
            self.try_suspect(index).await?;
        }
        Ok(())
    }

    fn next_suspect(&mut self) -> Option<usize> {
        let of_call = self
            .untried_suspects
            .pop_front()
            .or_else(|| Some(self.set_aside.pop_front()?.0));
        of_call.or_else(|| {
            std::iter::from_fn(|| self.copies.pop_front()).find(|index| {
                let copy = self.messages.get(*index);
                copy.is_some_and(|copy| self.session.suspects.needs_evidence(copy.key))
            })
        })
    }

    /// The gap leaves enough of the queue for the later rounds.
    fn begin_gap(&mut self) {
        let suspects = &self.session.suspects;
        let spare = if suspects.is_broker_flaky() {
            0
        } else {
            MAX_GAP.min(self.queue.len() / GAPS_PER_QUEUE)
        };
        self.session.gap = spare.max(suspects.witnesses_needed());
    }

    /// Sends a suspect alone on a fresh connection.
    async fn try_suspect(&mut self, index: usize) -> Result<(), Fault> {
        if let Some(refusal) = self.shared_refusal(index) {
            self.report(index, Err(Fault::Refused(refusal)));
            return Ok(());
        }
        if let Some(link) = self.session.take_link()? {
            link.disconnect().await;
        }
        let mut link = self.session.connect().await?;
        let result = self.send_alone(&mut link, index).await;
        let is_isolated = true;
        self.finish_with(link, result, is_isolated)
    }

    /// Once a field is proven to close the connection, the other suspects of its message share its
    /// refusal. Separate proofs might never complete in the same call.
    fn shared_refusal(&self, index: usize) -> Option<Refusal> {
        let identity = self.message(index)?.key.identity;
        self.culprits.get(&identity).cloned()
    }

    /// Sends the next message alone, or as many as possible in a pipeline.
    async fn send_from_queue(&mut self) -> Result<(), Fault> {
        let Some(first) = self.queue.pop_front() else {
            return Ok(());
        };
        let Some(message) = self.message(first) else {
            return Ok(());
        };
        if self.forbidden_topics.contains(message.topic) {
            self.report(first, Err(forbidden(message.envelope)));
            return Ok(());
        }
        let (mut link, is_fresh) = match self.session.take_link()? {
            Some(link) => (link, false),
            None => (self.session.connect().await?, true),
        };
        let is_alone = self.session.must_send_alone(message.topic);
        let result = if is_alone {
            self.send_alone(&mut link, first).await
        } else {
            self.publish(&mut link, first).await;
            self.send_pipelined(&mut link).await
        };
        self.finish_with(link, result, is_fresh && is_alone)
    }

    async fn send_alone(&mut self, link: &mut Link, index: usize) -> Result<(), LinkError> {
        self.publish(link, index).await;
        while link.in_flight() > 0 {
            link.exchange(|index, response| self.take_response(index, &response))
                .await?;
        }
        Ok(())
    }

    /// Keeps the window full until the queue is empty, or something else is due.
    async fn send_pipelined(&mut self, link: &mut Link) -> Result<(), LinkError> {
        loop {
            while self.may_send_more(link)
                && let Some(index) = self.queue.pop_front()
            {
                self.publish(link, index).await;
            }
            if link.in_flight() == 0 {
                return Ok(());
            }
            link.exchange(|index, response| self.take_response(index, &response))
                .await?;
        }
    }

    fn may_send_more(&self, link: &Link) -> bool {
        let window = self.session.window().min(if self.suspect_count() > 0 {
            self.session.gap
        } else {
            usize::MAX
        });
        let next = self.queue.front().and_then(|index| self.message(*index));
        link.has_room()
            && link.in_flight() < window
            && self.throttled_in_a_row < MAX_THROTTLED
            && next.is_some_and(|message| !self.session.must_send_alone(message.topic))
    }

    async fn publish(&mut self, link: &mut Link, index: usize) {
        let Some(message) = self.message(index) else {
            return;
        };
        let publish = link.publish(index, message.topic, message.envelope, message.payload);
        if let Err(TooLarge(limit)) = publish.await {
            let detail = format!(
                "the message is too large: with its topic and its properties it exceeds the {limit} bytes that the \
                 broker accepts"
            );
            self.report(index, Err(Fault::Refused(Refusal::by_sink(detail))));
        }
    }

    fn take_response(&mut self, index: usize, response: &Response) {
        let Some(Message {
            key,
            topic,
            envelope,
            ..
        }) = self.message(index)
        else {
            return;
        };
        let is_stored = !response.reason.is_failure();
        let suspects = &mut self.session.suspects;
        let was_suspect = !suspects.is_empty() && suspects.forget(key);
        if was_suspect {
            self.session.note_chance_loss();
        } else if is_stored {
            self.session.suspects.note_witness();
        } else if response.reason.cause() == Cause::Load {
            self.session.suspects.discard_unconfirmed_hang_ups();
        }
        self.session.note_response(topic, is_stored);
        if !is_stored {
            return self.report_failure(index, envelope, response);
        }
        if response.reason == Reason::NO_SUBSCRIBERS && !self.session.retains() {
            self.session.discarded.add(1);
        }
        self.session.gap = self.session.gap.saturating_sub(1);
        self.hang_ups_in_a_row = 0;
        self.throttled_in_a_row = 0;
        self.report(index, Ok(()));
    }

    fn report_failure(&mut self, index: usize, envelope: &Envelope, response: &Response) {
        let detail = format!("the broker refuses the message: {}", response.reason);
        let fault = match response.reason.cause() {
            Cause::Message => Fault::Refused(Refusal::by_sink(detail)),
            Cause::Permission => forbidden(envelope),
            Cause::Load => {
                self.throttled_in_a_row += 1;
                Fault::throttled(format!(
                    "the broker is busy, or a queue is full: {}",
                    response.reason
                ))
            }
            Cause::TakenOver | Cause::Settings | Cause::Connection | Cause::Unknown => {
                Fault::transient(detail)
            }
        };
        self.quote_response(index, response);
        self.report(index, Err(fault));
    }

    /// Keeps a connection that works, or deals with its end. `is_isolated`: it was opened for a single message.
    fn finish_with(
        &mut self,
        link: Link,
        result: Result<(), LinkError>,
        is_isolated: bool,
    ) -> Result<(), Fault> {
        let Err(error) = result else {
            self.session.put_back(link);
            return Ok(());
        };
        let follows_failure = link.has_just_failed();
        let in_flight = link.into_unacknowledged();
        self.session.shrink_window();
        match (&in_flight[..], cause_of(&error)) {
            (&[index], Cause::Message | Cause::Permission) if is_isolated => {
                self.report_disconnect_reason(index, &error)
            }
            (&[index], Cause::Unknown) if is_isolated => self.note_suspect(index, error),
            (_, cause) => self.requeue(&in_flight, &error, cause, follows_failure)?,
        }
        self.hang_ups_in_a_row += 1;
        if self.hang_ups_in_a_row >= MAX_HANG_UPS {
            return Err(self.session.pause(Fault::sink_down(
                "the broker closes the connection at every message: check the broker's log and \
                 the publish permissions of sink.mqtt.user",
            )));
        }
        Ok(())
    }

    /// The DISCONNECT names what is wrong with the only message of the connection.
    fn report_disconnect_reason(&mut self, index: usize, error: &LinkError) {
        let (Some(message), LinkError::Disconnected(response)) = (self.message(index), error)
        else {
            return;
        };
        self.session.suspects.forget(message.key);
        self.session.note_culprit(message.topic);
        if response.reason.cause() == Cause::Permission {
            self.forbidden_topics.insert(message.topic);
        }
        self.report_failure(index, message.envelope, response);
    }

    fn note_suspect(&mut self, index: usize, error: LinkError) {
        let Some(message) = self.message(index) else {
            return;
        };
        self.session.note_culprit(message.topic);
        if let Some(count) = self.session.suspects.note_hang_up(message.key) {
            let detail = format!(
                "the broker does not accept the message: {count} attempts to send it alone \
                 failed ({error}), while the broker stored other messages in between"
            );
            let refusal = Refusal::by_sink(detail);
            self.culprits.insert(message.key.identity, refusal.clone());
            self.quote(index, &error);
            return self.report(index, Err(Fault::Refused(refusal)));
        }
        if self.suspect_count() > 0 {
            self.session.gap = self
                .session
                .gap
                .max(self.session.suspects.witnesses_needed());
        } else {
            self.begin_gap();
        }
        if self.is_copy(index) {
            self.copies.push_back(index);
        } else {
            self.hold_topic(index);
            self.set_aside.push_back((index, error));
        }
    }

    /// Queues the messages again whose responses were lost with the connection.
    fn requeue(
        &mut self,
        in_flight: &[usize],
        error: &LinkError,
        cause: Cause,
        follows_failure: bool,
    ) -> Result<(), Fault> {
        if cause == Cause::Load {
            // Only the messages in flight were throttled.
            for index in std::mem::take(&mut self.queue) {
                self.report(index, Err(Fault::Deferred));
            }
        }
        for &index in in_flight.iter().rev() {
            if !self.is_copy(index) {
                self.queue.push_front(index);
            }
        }
        match cause {
            Cause::Message | Cause::Permission | Cause::Unknown if follows_failure => Ok(()),
            Cause::Message | Cause::Permission | Cause::Unknown => {
                self.session.note_unclear_loss(error, in_flight.len())
            }
            Cause::Load | Cause::TakenOver | Cause::Settings | Cause::Connection => {
                self.session.note_connection_error(error)
            }
        }
    }

    fn message(&self, index: usize) -> Option<Message<'a>> {
        self.messages.get(index).copied()
    }

    fn position(&self, index: usize) -> Option<usize> {
        self.message(index)?.position
    }

    fn is_copy(&self, index: usize) -> bool {
        self.position(index).is_none()
    }

    fn quote(&self, index: usize, error: &LinkError) {
        if let LinkError::Disconnected(response) = error {
            self.quote_response(index, response);
        }
    }

    fn quote_response(&self, index: usize, response: &Response) {
        if let (Some(position), Some(text)) = (self.position(index), response.text()) {
            self.call.quote_for(position, text.clone());
        }
    }

    fn report(&mut self, index: usize, result: Result<(), Fault>) {
        let Some(message) = self.message(index) else {
            return;
        };
        let Some(position) = message.position else {
            if result.is_ok() {
                self.session.copies.note_stored(message.key);
            }
            return;
        };
        let first_held = self.held_topics.get(message.topic);
        match &result {
            // The broker has this value, but the older message is about to replace it.
            Ok(()) if first_held.is_some_and(|first| *first < index) => return,
            Ok(()) | Err(Fault::Refused(_) | Fault::Deferred) => {}
            Err(_) => self.hold_topic(index),
        }
        let decided = match message.key.field {
            Some(_) => self.field_results.note(position, result),
            None => Some(result),
        };
        if let Some(result) = decided {
            if message.key.field.is_some() && matches!(result, Err(Fault::Refused(_))) {
                self.session.suspects.forget_fields(message.key.identity);
            }
            self.reported += 1;
            self.call.report(position, result);
        }
    }
}

/// What the end of a connection is about.
const fn cause_of(error: &LinkError) -> Cause {
    if let LinkError::Disconnected(response) = error {
        response.reason.cause()
    } else if matches!(error, LinkError::Closed | LinkError::Broken(_)) {
        Cause::Unknown
    } else {
        Cause::Connection
    }
}

fn forbidden(envelope: &Envelope) -> Fault {
    Fault::PlaceDown {
        place: format!("subject {}", envelope.subject),
        detail: "sink.mqtt.user may not publish to the topic: grant the permission at the broker"
            .into(),
    }
}

//! Pulls advisories, validates each one, and passes the message that it names to the runner for
//! dead-lettering.
//!
//! Two durables are involved: `self.bound` is the durable that gave up on the original messages,
//! and `advisories` is the durable on the stream that captures the advisories.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::clock::Timestamp;
use jetsink_base::log_throttle::LogThrottle;
use jetsink_delivery::{Budget, Received, Source, SourceError};
use jetsink_jetstream::api::nanoseconds;
use jetsink_telemetry::AdvisoryOutcome;
use tokio::time::{Instant, interval, timeout, timeout_at};
use tracing::{debug, info, warn};

use crate::advisories::advisory::{Advisory, Kind, ParseError};
use crate::advisories::given_up::{given_up, lost};
use crate::advisories::reader::AdvisoryReader;
use crate::advisories::validation::{
    AdvisoryValidity, Facts, validate_advisory, validate_against_message,
};
use crate::durable::bind::BoundConsumer;
use crate::error::ApiError;
use crate::reply::{self, ACK, IN_PROGRESS, nak};
use crate::streams::read_ahead::ReadAhead;
use crate::streams::stored::StreamMessage;

/// An advisory that could not be validated is delivered again after this time.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// An advisory is delivered again after this time when jetsink cannot read its message from the
/// stream.
const UNREADABLE_RETRY_DELAY: Duration = Duration::from_secs(60);
/// How long one response about the durable serves the advisories of a pull.
const FACTS_LIFETIME: Duration = Duration::from_millis(250);
/// How long the sink has to say whether it has a message.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long jetsink waits for the rest of a pull that the server can fill.
const PULL_COMPLETION_TIMEOUT: Duration = Duration::from_millis(100);
/// The queue to the runner has at most one message above this size.
const LARGE_MESSAGE_BYTES: usize = 32 << 10;
/// The queue to the runner has this size at most, if its messages are of one size.
const QUEUE_BYTES: usize = 1 << 20;

/// What follows from an advisory.
enum Validated {
    /// The runner has the message, and settles the advisory with it.
    HandedOver(AdvisoryOutcome),
    /// Nothing has to be dead-lettered.
    Done(AdvisoryOutcome),
    /// The advisory looks forged.
    Forged(AdvisoryOutcome, String),
    /// jetsink cannot validate the advisory yet. The server delivers it again after this time.
    Postponed(Duration),
}

impl AdvisoryReader {
    /// Reads until the stream of advisories, its durable or the connection is gone, and returns the
    /// reason.
    pub(super) async fn read_all(
        &self,
        advisories: &BoundConsumer,
        mut source: impl Source,
        budget: Budget,
    ) -> String {
        let mut in_progress_ticks =
            interval(Duration::from_nanos(advisories.info.config.shortest_wait()) / 3);
        let log_throttle = LogThrottle::<10>::default();
        let overwrite_throttle = LogThrottle::<60>::default();
        let mut originals = ReadAhead::new(&self.bound.connection);
        loop {
            let mut waiting = match pull_whole(&mut source, budget).await {
                Ok(received) => VecDeque::from(received),
                Err(SourceError::Again { detail }) => {
                    debug!(detail, "no advisories pulled");
                    continue;
                }
                Err(error) => return error.to_string(),
            };
            if !waiting.is_empty() {
                self.bound.connection.activity.wake();
            }
            originals.plan(waiting.iter().filter_map(|captured| {
                let advisory = self.parse(captured).ok()?;
                let location = (self.bound.names.stream.as_str(), advisory.stream_sequence);
                let is_overwrite = advisory.kind == Kind::Deleted && self.expects_overwrites();
                (advisory.kind != Kind::TerminatedByUs && !is_overwrite).then_some(location)
            }));
            // The state of the durable must be newer than the advisories, and still recent.
            let mut cached_facts = None;
            while let Some(captured) = waiting.pop_front() {
                cached_facts.take_if(|(_, read_at): &mut (Facts, Instant)| {
                    read_at.elapsed() > FACTS_LIFETIME
                });
                let mut validating =
                    Box::pin(self.validate(&captured, &mut cached_facts, &mut originals));
                let validated = loop {
                    tokio::select! {
                        biased;
                        validated = &mut validating => break validated,
                        // Validation waits until the runner takes the message, which can exceed the
                        // ack wait.
                        _ = in_progress_ticks.tick() => {
                            for unsettled in std::iter::once(&captured).chain(&waiting) {
                                advisories.connection.settle(unsettled.lease().reply().clone(), IN_PROGRESS).await;
                            }
                        }
                    }
                };
                drop(validating);
                let (outcome, response) = match validated {
                    Validated::HandedOver(outcome) => (outcome, None),
                    Validated::Done(outcome) => (outcome, Some(ACK)),
                    Validated::Forged(outcome, why) => {
                        if log_throttle.is_due() {
                            let advisory_sequence = captured.identity().sequence;
                            warn!(
                                advisory_sequence,
                                why,
                                "ignored an advisory that may be forged; check who may publish to $JS.EVENT.>"
                            );
                        }
                        (outcome, Some(ACK))
                    }
                    Validated::Postponed(delay) => (AdvisoryOutcome::Postponed, Some(nak(delay))),
                };
                if outcome == AdvisoryOutcome::KeysOverwritten && overwrite_throttle.is_due() {
                    info!(
                        code = outcome.as_str(),
                        "stream {} has replaced values of keys with newer ones before jetsink settled them",
                        self.bound.names.stream
                    );
                }
                self.bound
                    .connection
                    .observer
                    .count(&|metrics| metrics.advisories.increment(outcome));
                // If this response is lost, the server delivers the advisory again, and jetsink
                // validates it again.
                if let Some(response) = response.filter(|_| advisories.guard.is_verified()) {
                    advisories
                        .connection
                        .settle(captured.lease().reply().clone(), response)
                        .await;
                }
            }
        }
    }

    fn parse(&self, captured: &Received) -> Result<Advisory, ParseError> {
        let envelope = captured.envelope();
        // A verdict is a rejection that the source has attached, as to a malformed message.
        match captured.verdict() {
            Some(_) => Err(ParseError::Malformed("no client can receive it")),
            None => Advisory::read(
                &envelope.subject,
                &envelope.payload,
                envelope.stored_at,
                &self.bound.names,
            ),
        }
    }

    /// Checks one advisory against the state of the durable and the stream, and acts on the result.
    async fn validate(
        &self,
        captured: &Received,
        cached_facts: &mut Option<(Facts, Instant)>,
        originals: &mut ReadAhead,
    ) -> Validated {
        let envelope = captured.envelope();
        let advisory = match self.parse(captured) {
            Ok(advisory) => advisory,
            Err(ParseError::Other) => return Validated::Done(AdvisoryOutcome::Ignored),
            Err(error) => return Validated::Forged(AdvisoryOutcome::Malformed, error.to_string()),
        };
        let facts = match *cached_facts {
            Some((facts, _)) => facts,
            None => match self.facts().await {
                Ok(facts) => cached_facts.insert((facts, Instant::now())).0,
                Err(postponed) => return postponed,
            },
        };
        let (sequence, settled) = (advisory.stream_sequence, &self.bound.guard.settled);
        // After a reset, an application can fail a message again that this watcher has settled.
        let is_settled = settled.has(sequence);
        let mut validity = validate_advisory(&advisory, &facts, is_settled && !self.watches);
        let mut original = None;
        if matches!(validity, AdvisoryValidity::Read { .. }) {
            let stored = match originals.get(&self.bound.names.stream, sequence).await {
                Err(ApiError::StreamNotFound) if self.bound.is_absent() => {
                    Err(ApiError::MessageNotFound)
                }
                stored => stored,
            };
            let failure = stored
                .as_ref()
                .err()
                .filter(|error| !matches!(error, ApiError::MessageNotFound));
            self.note_problem(
                failure
                    .map(|error| format!("a failed message cannot be read: {error}"))
                    .as_deref(),
            );
            match stored {
                Ok(message) => {
                    validity = validate_against_message(&advisory, &facts, message.stored_at)
                        .unwrap_or(validity);
                    original = Some(message);
                }
                Err(ApiError::MessageNotFound) if is_settled => {
                    validity = AdvisoryValidity::Settled
                }
                // The application's term has deleted the message, so no wait can bring it back.
                Err(ApiError::MessageNotFound)
                    if self.watches && matches!(advisory.kind, Kind::Terminated { .. }) =>
                {
                    validity = AdvisoryValidity::Lost
                }
                Err(ApiError::MessageNotFound) => match self.is_in_sink(&advisory, &facts).await {
                    Some(true) => validity = AdvisoryValidity::Settled,
                    // The runner can still have the message in memory, or has settled it a moment
                    // ago.
                    Some(false) if envelope.delivery_count > 1 => validity = AdvisoryValidity::Lost,
                    Some(false) | None => return Validated::Postponed(RETRY_DELAY),
                },
                Err(error) => {
                    warn!(
                        stream_sequence = sequence,
                        %error,
                        "jetsink cannot read a message that exceeded max_deliver, so its dead letter waits; check that jetsink's \
                         user may publish to {}",
                        self.stream_reader.subject()
                    );
                    return Validated::Postponed(UNREADABLE_RETRY_DELAY);
                }
            }
        }
        self.dispatch(captured, &advisory, validity, original).await
    }

    /// Passes the original message, or a record of its loss, to the runner if it needs a dead
    /// letter.
    async fn dispatch(
        &self,
        captured: &Received,
        advisory: &Advisory,
        validity: AdvisoryValidity,
        original: Option<StreamMessage>,
    ) -> Validated {
        let names = &self.bound.names;
        let incarnation = self.bound.incarnation();
        let reply = |message: Bytes| reply::with_advisory(&message, captured.lease().reply());
        match (validity, original) {
            (AdvisoryValidity::Read { may_settle }, Some(mut message)) => {
                message.subject = self.bound.as_published(message.subject);
                let may_settle = may_settle && self.settings.remove_exhausted;
                let message_reply = if may_settle {
                    reply::rebuilt(names, advisory.stream_sequence, 1)
                } else {
                    Bytes::new()
                };
                let received =
                    given_up(advisory, message, names, incarnation, reply(message_reply));
                if !self.bound.is_absent() {
                    self.bound.guard.note_read(received.identity());
                }
                self.hand_over(received, AdvisoryOutcome::HandedOver).await
            }
            (AdvisoryValidity::Lost, _) => {
                let filters = self.bound.info.config.filters().into_iter();
                let filters: Vec<_> = filters
                    .map(|filter| self.bound.as_published(filter))
                    .collect();
                let received = lost(
                    advisory,
                    only_subject(&filters),
                    names,
                    incarnation,
                    reply(Bytes::new()),
                );
                self.hand_over(received, AdvisoryOutcome::Lost).await
            }
            (AdvisoryValidity::Overwritten, _) => Validated::Done(AdvisoryOutcome::KeysOverwritten),
            (AdvisoryValidity::Settled, _) => Validated::Done(AdvisoryOutcome::Settled),
            (AdvisoryValidity::Superseded, _) => Validated::Done(AdvisoryOutcome::Superseded),
            (AdvisoryValidity::NotBelieved, _) => Validated::Forged(
                AdvisoryOutcome::NotBelieved,
                "it contradicts the state of the stream or the durable".into(),
            ),
            (AdvisoryValidity::Read { .. }, None) => Validated::Postponed(RETRY_DELAY),
        }
    }

    /// Whether the sink has the message; `None` if the sink does not say it in time. A server that
    /// is killed forgets acknowledgements, and reports the messages later. The advisory does not
    /// say when the message was stored: it was after the stream was created, and before the
    /// advisory.
    async fn is_in_sink(&self, advisory: &Advisory, facts: &Facts) -> Option<bool> {
        let Some(created) = facts.stream_created else {
            return Some(false);
        };
        let sequence = advisory.stream_sequence;
        let response = self
            .sink
            .memory()
            .count_remembered(sequence..=sequence, created..=advisory.at);
        let is_stored = timeout(LOOKUP_TIMEOUT, response).await.ok().flatten()? > 0;
        if is_stored {
            info!(
                stream_sequence = sequence,
                "the server reports a removed message as not settled, but the sink has it: nothing is lost"
            );
        }
        Some(is_stored)
    }

    /// Asks the server about the durable, and adds what is known about the stream since the bind.
    async fn facts(&self) -> Result<Facts, Validated> {
        let info = match self.bound.guard.fetch_info().await {
            Ok(info) if self.bound.guard.is_same(&info) => info,
            // Another durable can have its name now. The runner will notice it too.
            Ok(_) | Err(_) => return Err(Validated::Postponed(RETRY_DELAY)),
        };
        let stream = self.bound.stream.as_deref();
        Ok(Facts {
            stream_created: self.bound.stream_exists_since().map(Timestamp),
            durable_created: (!self.bound.is_absent())
                .then(|| Timestamp(nanoseconds(&info.created))),
            delivered: info.delivered.stream_seq,
            is_work_queue: stream.is_some_and(|stream| stream.config.is_work_queue()),
            is_clustered: self.bound.connection.server().1,
            only_overwrites: self.only_overwrites().await,
        })
    }

    /// Whether the stream only overwrote values at the bind. A watcher records every deletion,
    /// since its application may need each value.
    fn expects_overwrites(&self) -> bool {
        let stream = self.bound.stream.as_deref();
        !self.watches && stream.is_some_and(|stream| stream.config.only_overwrites())
    }

    /// Reads the stream again, because a limit that was added since the bind causes real losses.
    async fn only_overwrites(&self) -> bool {
        if !self.expects_overwrites() {
            return false;
        }
        let stream = self
            .bound
            .connection
            .api
            .stream(&self.bound.names.stream)
            .await;
        stream.is_ok_and(|stream| stream.config.only_overwrites())
    }

    /// Waits until the queue to the runner has room for the message.
    async fn hand_over(&self, received: Received, outcome: AdvisoryOutcome) -> Validated {
        let ahead = max_queued_ahead(received.envelope().weight());
        let free = self.to_runner.max_capacity().saturating_sub(ahead);
        if free > 1 {
            drop(self.to_runner.reserve_many(free).await);
        }
        match self.to_runner.send(received).await {
            Ok(()) => Validated::HandedOver(outcome),
            // The runner has ended.
            Err(_) => Validated::Postponed(RETRY_DELAY),
        }
    }
}

/// How many messages may be in the queue to the runner when one of this size joins them.
fn max_queued_ahead(bytes: usize) -> usize {
    if bytes > LARGE_MESSAGE_BYTES {
        0
    } else {
        QUEUE_BYTES / bytes.max(1)
    }
}

/// Pulls advisories, and waits briefly for the remainder of the pull. Each separate group costs
/// round trips. Also, if the remainder were read late, the source would assume a slow link and
/// shrink its pulls.
async fn pull_whole(
    source: &mut impl Source,
    budget: Budget,
) -> Result<Vec<Received>, SourceError> {
    let mut received = source.pull(budget).await?;
    let deadline = Instant::now() + PULL_COMPLETION_TIMEOUT;
    let no_new_pull = Budget {
        messages: 0,
        bytes: 0,
    };
    while source.open_pulls() > 0
        && received
            .last()
            .is_some_and(|last| last.envelope().pending > 0)
    {
        match timeout_at(deadline, source.pull(no_new_pull)).await {
            Ok(Ok(more)) if !more.is_empty() => received.extend(more),
            Ok(Ok(_) | Err(SourceError::Again { .. })) | Err(_) => break,
            Ok(Err(error)) => return Err(error),
        }
    }
    Ok(received)
}

/// The subject of all messages, if the durable filters one subject without wildcards.
fn only_subject(filters: &[String]) -> Option<&str> {
    match filters {
        [filter] if !filter.split('.').any(|token| matches!(token, "*" | ">")) => Some(filter),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_to_the_runner_is_shorter_for_larger_messages() {
        let sizes = [512, 32 << 10, 33 << 10];
        assert_eq!(sizes.map(max_queued_ahead), [2048, 32, 0]);
    }
}

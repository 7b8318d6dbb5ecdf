//! Redrives dead letters by publishing a *copy* of each *original*, the rejected message.
//!
//! Many copies are in flight at once. Then `confirm` awaits their confirmations, and deletes their
//! dead letters. If several pipelines have rejected one original, their letters *share* one copy.

mod confirm;
mod receivers;
mod safeguards;
mod unselected;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::subject::SubjectPattern;
use jetsink_dead_letter::{Recovered, Summary};
use jetsink_message::envelope::{Origin, RequestKey};
use jetsink_nats::{Confirmed, ReadAhead, Requests, Ticket};
use roaring::RoaringTreemap;

use super::audience::Audience;
use super::copies::{KnownCopy, OriginalId, PublishedCopies};
use super::destinations::{AddressedMessage, Captured, DestinationStreams};
use super::forecast::Forecasts;
use super::message::{
    COUNT_HEADER, CopyContext, PublishOptions, original_id, rebuild, request_key,
};
use super::overwrites::OverwriteVerdict;
use super::pacing::Pacing;
use super::pass::{PendingLetter, RedrivePass, RedrivenLetter};
use super::recipients::Recipients;
use super::skips::SkipPredictor;
use super::verdicts::Verdicts;
use super::{Prediction, RedriveDestination, edit};
use crate::dead_letters::DlqError;
use crate::dead_letters::letter::{FoundLetter, Letter};
use crate::dead_letters::original::original_in_letter;
use crate::dead_letters::selection::ChosenLetters;
use crate::dead_letters::session::DlqSession;
use crate::message::OperationMessage;

/// How many dead letters may be published and not yet deleted.
const MAX_IN_FLIGHT: usize = 500;
/// The same limit for a stream whose consumers remove messages. Such a stream does not show after a
/// crash whether it had a message, so a person has to check each of these.
const MAX_IN_FLIGHT_TO_CONSUMERS: usize = 16;
/// Bytes of bodies in flight at once. A single body may be larger.
const MAX_BYTES_IN_FLIGHT: usize = 8 << 20;
const BODY_ONLY: &str = "; --without-headers sends the payload only";

/// Checks and publishes the copies of one redrive.
pub(super) struct CopyPublisher {
    options: PublishOptions,
    /// The subjects of the dead-letter stream. A message sent there would come back as a dead
    /// letter.
    forbidden: Vec<SubjectPattern>,
    /// Reads the messages for which a stream has dropped a copy as a duplicate.
    earlier_copies: ReadAhead,
    destinations: DestinationStreams,
    /// By stream; `None` for a stream that needs no pacing.
    pacings: BTreeMap<String, Option<Pacing>>,
    /// Finds the other durables that get the copies too.
    audience: Audience,
    /// Checks that the letter's own durable gets the copy.
    recipients: Recipients,
    /// The streams whose durables were searched for pipelines in which the last write wins.
    searched_streams: BTreeSet<String>,
    skips: SkipPredictor,
    /// Predicts whether the pipelines accept the copies.
    forecasts: Forecasts,
    copies: PublishedCopies,
    /// The sequences of the copied originals, in whatever stream. They rule out most unselected
    /// letters cheaply.
    copied_sequences: RoaringTreemap,
    sent: Vec<UnconfirmedCopy>,
    /// Dead letters whose copy was confirmed for another letter. They are not deleted yet.
    sharing: Vec<RedrivenLetter>,
    /// The payload bytes in `sent`.
    bytes: usize,
    /// The number of consecutive publishes that the server has refused.
    refusals: u32,
    /// With `--wait`: follows the copies until the pipelines accept or reject them.
    verdicts: Option<Verdicts>,
}

/// A message that is published and not yet confirmed.
struct UnconfirmedCopy {
    ticket: Ticket,
    pending: PendingLetter,
    addressed: AddressedMessage,
    original: Option<OriginalId>,
}

impl CopyPublisher {
    /// `replaced` has the letters that are deleted if their durables get a copy.
    pub(super) async fn open(
        session: &DlqSession,
        options: PublishOptions,
        wait: Option<Duration>,
        replaced: ChosenLetters,
    ) -> Result<Self, DlqError> {
        let mut destinations =
            DestinationStreams::new(&session.connection, session.request_timeout);
        if let Some(stream) = &options.to_stream
            && destinations.is_missing(stream).await
        {
            return Err(DlqError::refused(format!(
                "--to-stream: there is no stream {stream}"
            )));
        }
        let skips = if options.names_destination() {
            SkipPredictor::default()
        } else {
            SkipPredictor::open(&session.pipelines)?
        };
        let subjects = session.state.subjects.iter();
        Ok(Self {
            audience: Audience::new(session, replaced),
            options,
            forbidden: subjects
                .filter_map(|subject| SubjectPattern::parse(subject).ok())
                .collect(),
            earlier_copies: ReadAhead::new(&session.connection),
            destinations,
            recipients: Recipients::new(session),
            pacings: BTreeMap::new(),
            searched_streams: BTreeSet::new(),
            skips,
            forecasts: Forecasts::default(),
            copies: PublishedCopies::default(),
            copied_sequences: RoaringTreemap::new(),
            sent: Vec::new(),
            sharing: Vec::new(),
            bytes: 0,
            refusals: 0,
            verdicts: match wait {
                Some(timeout) => Some(Verdicts::open(session, timeout).await?),
                None => None,
            },
        })
    }

    /// Notes the other durables that the message of a dead letter would reach, before the operator
    /// is asked.
    pub(super) async fn preview(
        &mut self,
        session: &mut DlqSession,
        letter: &Summary,
    ) -> Result<(), DlqError> {
        let subject = self.options.to.as_ref().unwrap_or(&letter.subject);
        let expected = self.destinations.expected(letter, subject, &self.options);
        let stream = expected.await;
        let route = self.destinations.route(letter, stream.as_deref(), subject);
        self.audience.add(session, letter, &route.await).await?;
        Ok(())
    }

    /// Names the durables that would get messages a second time, before the operator is asked.
    pub(super) fn end_preview(&mut self, session: &DlqSession) {
        let consequence = if self.options.accepts_repeats() {
            ""
        } else {
            "; without --allow-repeats or --through-pipeline, those dead letters stay. If it \
             recognizes a repeat by its Nats-Msg-Id, use --keep-message-id after the duplicate window"
        };
        self.audience.warn_of_repeats(session, consequence);
        self.audience.forget();
    }

    /// Names the durables that get messages a second time, as the operator has allowed.
    pub(super) fn report_repeats(&mut self, session: &DlqSession) {
        if self.options.accepts_repeats() {
            self.audience.warn_of_repeats(session, "");
        }
    }

    /// Builds the copy for a dead letter, checks it, and publishes it unless another letter's copy
    /// can be shared. A dry run only predicts the result.
    pub(super) async fn redrive(
        &mut self,
        pass: &mut RedrivePass<'_>,
        (letter, stored): FoundLetter,
    ) -> Result<RedriveDestination, DlqError> {
        let recovered = pass.recover(&letter, stored).await?;
        let original = self.original(pass, &recovered).await?;
        let summary = &recovered.summary;
        self.skips
            .check(&pass.session.pipelines, summary, &original)?;
        let original_id =
            origin(summary).map(|origin| original_id(origin, &original, &self.options));
        let copy = self.copy_of(pass, original_id).await?;
        let message = self.message(pass, &letter, summary, original, copy.is_some())?;
        self.skips
            .check_copy(&pass.session.pipelines, summary, &message)?;
        if pass.request.edit.is_some() {
            let prediction = Forecasts::default().predict(pass.session, summary, &message);
            edit::require_accepted(pass.session, summary, &prediction)?;
        }
        let mut addressed = match &copy {
            Some(copy) => AddressedMessage {
                message,
                stream: copy.stream().map(str::to_owned),
            },
            None => {
                self.destinations
                    .check(summary, message, &self.options)
                    .await?
            }
        };
        let subject = &addressed.message.subject;
        if pass.is_dry_run && self.destinations.capturing(subject).await == Captured::ByNone {
            return Err(DlqError::kept(format!(
                "{subject}: no stream of this account captures the subject"
            )));
        }
        let stream = addressed.stream.as_deref();
        let route = self.destinations.route(summary, stream, subject).await;
        let message = &addressed.message;
        Box::pin(self.check_own_durable(pass, summary, &route, message)).await?;
        if copy.is_none() {
            Box::pin(self.check_other_durables(pass, summary, &route, message)).await?;
            Box::pin(self.check_durables_without_file(pass, summary, &route, stream)).await?;
        }
        if !pass.is_dry_run && copy.is_none() {
            // This comes before the check, so that no checked copy waits for others.
            self.make_room(pass, &addressed.message).await?;
        }
        let mut verdict = OverwriteVerdict::default();
        if let Some(stream) = &addressed.stream
            && copy.is_none()
        {
            verdict =
                Box::pin(self.await_safe(pass, summary, stream, &mut addressed.message)).await?;
        }
        let subject = &addressed.message.subject;
        let first = Origin::of(&addressed.message.headers).or_else(|| origin(summary));
        self.copied_sequences
            .extend(first.map(|first| first.sequence));
        let from_source_stream =
            original_in_letter(&recovered, self.options.without_headers).is_err();
        let mut destination = RedriveDestination {
            subject: Some(subject.clone()),
            stream: addressed.stream.clone(),
            from_source_stream,
            shares_copy: copy.is_some(),
            prediction: Prediction::Unchecked,
        };
        let pending = PendingLetter {
            letter,
            from_source_stream,
            verdict,
        };
        if pass.is_dry_run {
            pass.overwrites.note_confirmed(&pending.verdict);
            if !self.options.names_destination() {
                destination.prediction =
                    self.forecasts
                        .predict(pass.session, summary, &addressed.message);
            }
            if let Some(original) = original_id {
                self.copies
                    .insert(original, KnownCopy::Planned(addressed.stream.clone()));
            }
        } else if let Some(KnownCopy::Confirmed(stored)) = copy {
            self.share(pass, pending, subject, &stored).await?;
        } else {
            pass.overwrites.note_sent(&pending.verdict);
            self.send(pass, pending, addressed, original_id).await?;
        }
        Ok(destination)
    }

    /// The complete message of a dead letter, after the operator's edit.
    async fn original(
        &self,
        pass: &mut RedrivePass<'_>,
        recovered: &Recovered,
    ) -> Result<OperationMessage, DlqError> {
        let original = pass
            .originals
            .find_complete(recovered, self.options.without_headers)
            .await;
        let body_only = if recovered.body.is_some() {
            BODY_ONLY
        } else {
            ""
        };
        let mut original = original.map_err(|why| DlqError::kept(format!("{why}{body_only}")))?;
        if let Some(edit) = &pass.request.edit {
            edit.apply(&mut original.headers, &mut original.payload);
        }
        Ok(original)
    }

    fn pacing(&mut self, stream: &str) -> Option<&mut Pacing> {
        self.pacings.get_mut(stream)?.as_mut()
    }

    /// Returns the copy that this redrive has already made of the original. A copy in flight is
    /// awaited first.
    async fn copy_of(
        &mut self,
        pass: &mut RedrivePass<'_>,
        original: Option<OriginalId>,
    ) -> Result<Option<KnownCopy>, DlqError> {
        let Some(original) = original else {
            return Ok(None);
        };
        if self.sent.iter().any(|sent| sent.original == Some(original)) {
            self.confirm(pass).await?;
        }
        Ok(self.copies.find(original).cloned())
    }

    /// Queues a dead letter for deletion, because a copy of its original is confirmed already.
    async fn share(
        &mut self,
        pass: &mut RedrivePass<'_>,
        pending: PendingLetter,
        subject: &str,
        stored: &Confirmed,
    ) -> Result<(), DlqError> {
        if let Some(verdicts) = &mut self.verdicts {
            verdicts
                .sent(pass.session, &pending.letter, subject, stored, true)
                .await;
        }
        self.sharing
            .push(RedrivenLetter::with_shared_copy(pending, stored));
        if self.sharing.len() >= MAX_IN_FLIGHT {
            self.confirm(pass).await?;
        }
        Ok(())
    }

    /// Builds the copy, and checks that it can be published. With `has_copy`, the letter shares an
    /// earlier copy.
    fn message(
        &self,
        pass: &RedrivePass<'_>,
        letter: &Letter,
        summary: &Summary,
        original: OperationMessage,
        has_copy: bool,
    ) -> Result<OperationMessage, DlqError> {
        let source = CopyContext {
            stream: pass.session.pages.stream(),
            sequence: letter.sequence,
            stored_at: letter.stored_at,
            origin: origin(summary),
            request_key: if pass.request.edit.is_some() {
                Some(RequestKey::Own)
            } else {
                request_key(summary, &original.headers, self.options.has_new_key)
            },
            now: SystemClock.now(),
            max_payload: pass.session.connection.max_payload(),
        };
        let mut options = self.options.clone();
        if has_copy {
            // Nothing is sent for this letter, so it cannot cause a loop.
            options.max_redrives = u64::MAX;
        }
        let message = rebuild(original, source, &options)?;
        if self
            .forbidden
            .iter()
            .any(|pattern| pattern.matches(&message.subject))
        {
            let subject = &message.subject;
            return Err(DlqError::kept(format!(
                "{subject} is captured by the dead-letter stream itself"
            )));
        }
        Requests::check(&message.headers)
            .map_err(|error| DlqError::kept(format!("{error}{BODY_ONLY}")))?;
        Ok(message)
    }

    /// Awaits the earlier confirmations if too much is in flight for this copy.
    async fn make_room(
        &mut self,
        pass: &mut RedrivePass<'_>,
        message: &OperationMessage,
    ) -> Result<(), DlqError> {
        let max_in_flight = if self.destinations.any_removes_settled() {
            MAX_IN_FLIGHT_TO_CONSUMERS
        } else {
            MAX_IN_FLIGHT
        };
        if must_go_alone(message)
            || pass.requests.is_interrupted()
            || self.sent.len() >= max_in_flight
            || self.bytes + message.payload.len() > MAX_BYTES_IN_FLIGHT
        {
            self.confirm(pass).await?;
        }
        Ok(())
    }

    /// Publishes a copy.
    async fn send(
        &mut self,
        pass: &mut RedrivePass<'_>,
        pending: PendingLetter,
        addressed: AddressedMessage,
        original: Option<OriginalId>,
    ) -> Result<(), DlqError> {
        pass.lock.permit_write().await?;
        if pass.session.stop.is_cancelled() {
            return Err(DlqError::kept("the redrive was stopped"));
        }
        let message = &addressed.message;
        let alone = must_go_alone(message);
        if message.is_bare() {
            let sequence = pending.letter.sequence;
            pass.session.note(
                sequence,
                format!(
                    "it fills max_payload, so it is sent without a message id and without {COUNT_HEADER}"
                ),
            );
        }
        let ticket = pass
            .requests
            .publish(&message.subject, &message.headers, message.payload.clone())
            .await?;
        self.bytes += message.payload.len();
        self.sent.push(UnconfirmedCopy {
            ticket,
            pending,
            addressed,
            original,
        });
        if alone {
            self.confirm(pass).await
        } else {
            Ok(())
        }
    }
}

/// Whether the server may not recognise a repeat of this message. It is then sent alone, so that a
/// crash can repeat only one.
fn must_go_alone(message: &OperationMessage) -> bool {
    message.is_bare() || message.hides_id()
}

/// Where the original was stored, if the dead letter says it.
fn origin(letter: &Summary) -> Option<Origin<'_>> {
    Some(Origin {
        stream: letter.stream.as_deref()?,
        sequence: letter.stream_sequence?,
        stored_at: letter.stored_at?,
    })
}

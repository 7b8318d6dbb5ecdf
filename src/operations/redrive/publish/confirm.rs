//! Awaits the confirmations of published copies, and decides which dead letters may be deleted.
//!
//! A *copy* is a rejected message that a redrive publishes again. Its dead letter may be deleted if
//! the expected stream has stored the copy. If the stream reports a duplicate instead, the earlier
//! message must prove to be the same copy.

use std::collections::BTreeMap;

use jetsink_base::text::on_one_line;
use jetsink_dead_letter::Summary;
use jetsink_nats::{Answer, Confirmed, Refused, Stored, Ticket, WrongStream};
use tokio::time::Instant;

use super::{CopyPublisher, UnconfirmedCopy, must_go_alone};
use crate::dead_letters::DlqError;
use crate::message::OperationMessage;
use crate::redrive::copies::KnownCopy;
use crate::redrive::destinations::{AddressedMessage, InvalidConfirmation};
use crate::redrive::message::COUNT_HEADER;
use crate::redrive::pass::{RedrivePass, RedrivenLetter};
use crate::redrive::verdicts::Verdicts;

/// After this many refusals in a row jetsink stops: the cause is not a single dead letter.
const MAX_REFUSALS_IN_A_ROW: u32 = 20;
/// Errors of the server where the newest message of the subject is not the expected one.
const WRONG_LAST_SEQUENCE: u64 = 10071;
const WRONG_LAST_SEQUENCE_CONSTANT: u64 = 10164;

/// Why a message is not confirmed.
enum PublishFailure {
    /// The cause is this dead letter or its subject. jetsink goes on with the others.
    OfThisLetter(String),
    /// The cause may concern all dead letters. jetsink stops after `MAX_REFUSALS_IN_A_ROW` of
    /// these.
    Other(String),
}

impl UnconfirmedCopy {
    /// A repeat needs an id that the server recognizes. It would also come too late for the check
    /// that it replaces no newer value.
    fn may_be_repeated(&self) -> bool {
        !must_go_alone(&self.addressed.message) && !self.pending.verdict.can_overwrite()
    }
}

impl CopyPublisher {
    /// Awaits all confirmations, and deletes the dead letters whose messages are confirmed.
    pub(in crate::redrive) async fn confirm(
        &mut self,
        pass: &mut RedrivePass<'_>,
    ) -> Result<(), DlqError> {
        let (mut responses, ended) = pass.session.responses(&mut pass.requests).await;
        let may_repeat = self.sent.iter().all(UnconfirmedCopy::may_be_repeated);
        let mut ended = if may_repeat && Box::pin(pass.session.has_reconnected(&ended)).await {
            Box::pin(self.repeat_unconfirmed(pass, &mut responses)).await
        } else {
            ended.map_err(DlqError::from)
        };
        // Begin with the letters whose copy was already confirmed for another letter.
        let mut confirmed = std::mem::take(&mut self.sharing);
        self.bytes = 0;
        self.earlier_copies
            .plan(responses.values().filter_map(Answer::duplicate_of));
        for sent in std::mem::take(&mut self.sent) {
            let UnconfirmedCopy {
                ticket,
                pending,
                addressed: AddressedMessage { message, stream },
                original,
            } = sent;
            let Some(Answer::Published(response)) = responses.remove(&ticket) else {
                pass.outcome.kept += 1;
                continue;
            };
            match self
                .classify(
                    pass,
                    &pending.letter.summary,
                    &message,
                    stream.as_deref(),
                    response,
                )
                .await
            {
                Ok(stored) => {
                    if let Some(verdicts) = &mut self.verdicts {
                        verdicts
                            .sent(
                                pass.session,
                                &pending.letter,
                                &message.subject,
                                &stored,
                                false,
                            )
                            .await;
                    }
                    // Later letters of this original can share a new copy. A duplicate is not
                    // remembered, because each letter's durable may have missed that earlier copy.
                    if let Some(original) = original
                        && !stored.is_duplicate()
                    {
                        self.copies
                            .insert(original, KnownCopy::Confirmed(stored.clone()));
                    }
                    pass.overwrites.note_copy(&stored);
                    confirmed.push(RedrivenLetter::published(pending, &stored));
                }
                Err(PublishFailure::OfThisLetter(why)) => pass.keep(&pending.letter, &why),
                Err(PublishFailure::Other(why)) => {
                    pass.keep(&pending.letter, &format!("{}: {why}", message.subject));
                    self.refusals += 1;
                    if self.refusals >= MAX_REFUSALS_IN_A_ROW {
                        ended = Err(DlqError::refused(format!(
                            "stopped: {MAX_REFUSALS_IN_A_ROW} publishes in a row were refused, the last one with: {why}"
                        )));
                    }
                }
            }
        }
        pass.report_races(&confirmed).await;
        ended.and(pass.delete(&confirmed).await)?;
        pass.confirmed_at = Instant::now();
        if self.verdicts.as_ref().is_some_and(Verdicts::is_full) {
            self.await_verdicts(pass).await
        } else {
            Ok(())
        }
    }

    /// Publishes the copies again whose responses a lost connection has taken. The stream still
    /// recognizes those that it has stored, which a later redrive cannot count on.
    async fn repeat_unconfirmed(
        &mut self,
        pass: &mut RedrivePass<'_>,
        responses: &mut BTreeMap<Ticket, Answer>,
    ) -> Result<(), DlqError> {
        for sent in &mut self.sent {
            if !responses.contains_key(&sent.ticket) {
                pass.lock.permit_write().await?;
                let message = &sent.addressed.message;
                let payload = message.payload.clone();
                let requests = &mut pass.requests;
                sent.ticket = requests
                    .publish(&message.subject, &message.headers, payload)
                    .await?;
            }
        }
        let (mut repeated, ended) = pass.session.responses(&mut pass.requests).await;
        responses.append(&mut repeated);
        Ok(ended?)
    }

    /// With `--wait`: waits until the pipeline has accepted or rejected what was sent.
    pub(in crate::redrive) async fn await_verdicts(
        &mut self,
        pass: &mut RedrivePass<'_>,
    ) -> Result<(), DlqError> {
        let Some(verdicts) = &mut self.verdicts else {
            return Ok(());
        };
        let decided = verdicts.await_verdicts(pass.session).await;
        pass.outcome.verdicts = Some(verdicts.counts());
        decided
    }

    /// Checks the server's response to one publish. Returns where the copy is stored if the dead
    /// letter may be deleted. `expected` is the stream that has to confirm.
    async fn classify(
        &mut self,
        pass: &RedrivePass<'_>,
        letter: &Summary,
        message: &OperationMessage,
        expected: Option<&str>,
        response: Result<Stored, Refused>,
    ) -> Result<Confirmed, PublishFailure> {
        let stored = match response {
            Ok(stored) => stored,
            Err(refused @ Refused::NobodyAnswers) => {
                return Err(PublishFailure::OfThisLetter(format!(
                    "{}: {refused}",
                    on_one_line(&message.subject)
                )));
            }
            Err(Refused::Server {
                code: WRONG_LAST_SEQUENCE | WRONG_LAST_SEQUENCE_CONSTANT,
                ..
            }) => {
                return Err(PublishFailure::OfThisLetter(
                    "a newer message of its subject was stored meanwhile; see --dry-run".into(),
                ));
            }
            Err(refused) => return Err(PublishFailure::Other(refused.to_string())),
        };
        let verified = self
            .destinations
            .verify(expected, &message.subject, stored)
            .await;
        let stored = verified.map_err(|why| {
            PublishFailure::Other(match why {
                InvalidConfirmation::Elsewhere(WrongStream::Name { .. }) => format!(
                    "{}; discard the dead letter if that is intended",
                    on_one_line(&why.to_string())
                ),
                InvalidConfirmation::Elsewhere(_) | InvalidConfirmation::Forgotten(_) => {
                    why.to_string()
                }
            })
        })?;
        self.refusals = 0;
        if !stored.is_duplicate() {
            return Ok(stored);
        }
        // Anybody who can read the dead letter can guess the id of its message, and may have used
        // the id for another message.
        let why = match self.earlier_copies.get(stored.stream(), stored.sequence())
            .await
        {
            Ok(found)
                if found.body == message.payload
                    && found.headers.get(COUNT_HEADER) == message.headers.get(COUNT_HEADER) =>
            {
                let doubt = self.audience.doubts_earlier_copy(
                    pass.session,
                    letter,
                    stored.stream(),
                    found.stored_at,
                );
                let Some(doubt) = doubt else {
                    return Ok(stored);
                };
                format!(
                    "an earlier redrive has sent it, and {doubt}; if the destination has the message, \
                     discard the dead letter, otherwise use --through-pipeline or redrive it after the window"
                )
            }
            Ok(found) if found.body == message.payload => {
                "that is the original or a copy of it; redrive without --keep-message-id, or after the window".to_owned()
            }
            Ok(_) => "that is a different message; redrive again after the window".to_owned(),
            Err(_) => {
                "that message cannot be read, so jetsink cannot tell whether it was an earlier copy; if the destination has the message, \
                 discard the dead letter, otherwise redrive it after the window".to_owned()
            }
        };
        let (stream, sequence) = (stored.stream(), stored.sequence());
        Err(PublishFailure::OfThisLetter(format!(
            "{stream} did not store it: message {sequence} has its Nats-Msg-Id (duplicate window); {why}"
        )))
    }
}

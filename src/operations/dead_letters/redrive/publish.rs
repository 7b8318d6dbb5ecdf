//! Redrives by publishing, in the order of the dead letters. Many messages are in flight at once. Then all confirmations are
//! awaited, and the letters of the confirmed messages are deleted.

use std::time::Duration;

use super::Destination;
use super::audience::Audience;
use super::destinations::{Addressed, Captured, Destinations};
use super::message::{COUNT, PublishOptions, Source, rebuild};
use super::pass::{Confirmed, Pass, Taken};
use super::skips::Skips;
use super::verdicts::Verdicts;
use crate::base::clock::{Clock as _, SystemClock};
use crate::base::subject::SubjectPattern;
use crate::base::text::on_one_line;
use crate::dead_letter::Summary;
use crate::message::envelope::Origin;
use crate::nats::{Answer, Refused, Requests, Stored, Ticket};
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::letter::{Found, Letter};
use crate::operations::dead_letters::original::{Originals, carried};
use crate::operations::dead_letters::session::Session;
use crate::operations::message::Message;

/// How many dead letters may be published and not yet deleted.
const MAX_IN_FLIGHT: usize = 256;
/// The same limit for a stream whose consumers remove messages. Such a stream does not show after a crash whether it had a
/// message, so a person has to check each of these.
const MAX_IN_FLIGHT_TO_CONSUMERS: usize = 16;
/// Bytes of bodies in flight at once. A single body may be larger.
const MAX_BYTES_IN_FLIGHT: usize = 8 << 20;
/// After this many refusals in a row jetsink stops: the cause is not a single dead letter.
const MAX_REFUSALS_IN_A_ROW: u32 = 20;
/// Errors of the server where the newest message of the subject is not the expected one.
const WRONG_LAST: u64 = 10071;
const WRONG_LAST_CONSTANT: u64 = 10164;
const BODY_ONLY: &str = "; --without-headers sends the body only";

/// Publishes messages.
pub(super) struct Publisher {
    options: PublishOptions,
    /// The subjects of the dead-letter stream. A message sent there would come back as a dead letter.
    forbidden: Vec<SubjectPattern>,
    originals: Originals,
    destinations: Destinations,
    audience: Audience,
    skips: Option<Skips>,
    /// Published and not yet confirmed.
    sent: Vec<(Ticket, Taken, Addressed)>,
    bytes: usize,
    refusals: u32,
    /// For `--wait`.
    verdicts: Option<Verdicts>,
}

/// Why a message is not confirmed.
enum Trouble {
    /// The cause is this dead letter or its subject. jetsink goes on with the others.
    OfThisLetter(String),
    /// The cause may concern all dead letters. jetsink stops after `MAX_REFUSALS_IN_A_ROW` of these.
    Other(String),
}

impl Publisher {
    pub(super) async fn open(
        session: &Session,
        options: PublishOptions,
        wait: Option<Duration>,
    ) -> Result<Self, DlqError> {
        let mut destinations = Destinations::new(&session.connection, session.request_timeout);
        if let Some(stream) = &options.to_stream
            && destinations.is_missing(stream).await
        {
            return Err(DlqError::refused(format!(
                "--to-stream: there is no stream {stream}"
            )));
        }
        let goes_elsewhere = options.to.is_some() || options.to_stream.is_some();
        let settings = session.settings.as_ref().filter(|_| !goes_elsewhere);
        let skips = settings.map(Skips::open).transpose()?.flatten();
        let subjects = session.state.subjects.iter();
        Ok(Self {
            options,
            forbidden: subjects
                .filter_map(|subject| SubjectPattern::parse(subject).ok())
                .collect(),
            originals: Originals::new(&session.connection),
            destinations,
            audience: Audience::new(session),
            skips,
            sent: Vec::new(),
            bytes: 0,
            refusals: 0,
            verdicts: match wait {
                Some(timeout) => Some(Verdicts::open(session, timeout).await?),
                None => None,
            },
        })
    }

    /// Warns of the other consumers that the message of a dead letter would reach, before the operator is asked.
    pub(super) async fn preview(&mut self, session: &Session, letter: &Summary) {
        let subject = self.options.to.as_ref().unwrap_or(&letter.subject);
        if let Some(stream) = self
            .destinations
            .expected(letter, subject, &self.options)
            .await
        {
            self.audience.warn(session, letter, &stream, subject).await;
        }
    }

    /// Publishes the message of a dead letter.
    pub(super) async fn redrive(
        &mut self,
        pass: &mut Pass<'_>,
        (letter, stored): Found,
    ) -> Result<Destination, DlqError> {
        let recovered = letter.original(pass.session, stored).await?;
        let original = self
            .originals
            .whole(&recovered, self.options.without_headers)
            .await;
        let body_only = if recovered.body.is_some() {
            BODY_ONLY
        } else {
            ""
        };
        let original = original.map_err(|why| DlqError::kept(format!("{why}{body_only}")))?;
        if let Some(skips) = &self.skips {
            skips.check(&recovered.summary, &original)?;
        }
        let addressed = self
            .message(pass, &letter, &recovered.summary, original)
            .await?;
        let subject = &addressed.message.subject;
        if pass.is_dry_run && self.destinations.of(subject).await == Captured::ByNone {
            return Err(DlqError::kept(format!(
                "{subject}: no stream of this account captures the subject"
            )));
        }
        if let Some(stream) = &addressed.stream {
            self.audience
                .warn(pass.session, &recovered.summary, stream, subject)
                .await;
        }
        let from_source_stream = carried(&recovered, self.options.without_headers).is_err();
        let destination = Destination {
            subject: Some(subject.clone()),
            stream: addressed.stream.clone(),
            from_source_stream,
        };
        if !pass.is_dry_run {
            self.send(
                pass,
                Taken {
                    letter,
                    from_source_stream,
                },
                addressed,
            )
            .await?;
        }
        Ok(destination)
    }

    /// The message to send, and the stream that must store it.
    async fn message(
        &mut self,
        pass: &Pass<'_>,
        letter: &Letter,
        summary: &Summary,
        original: Message,
    ) -> Result<Addressed, DlqError> {
        let origin = || {
            Some(Origin {
                stream: summary.stream.as_deref()?,
                sequence: summary.stream_sequence?,
                stored_at: summary.stored_at?,
            })
        };
        let source = Source {
            stream: pass.session.pages.stream(),
            sequence: letter.sequence,
            stored_at: letter.stored_at,
            origin: origin(),
            now: SystemClock.now(),
            max_payload: pass.session.connection.max_payload(),
        };
        let message = rebuild(original, source, &self.options)?;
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
        self.destinations
            .check(summary, message, &self.options)
            .await
            .map_err(DlqError::Kept)
    }

    async fn send(
        &mut self,
        pass: &mut Pass<'_>,
        taken: Taken,
        addressed: Addressed,
    ) -> Result<(), DlqError> {
        let message = &addressed.message;
        let most = if self.destinations.any_removes_settled() {
            MAX_IN_FLIGHT_TO_CONSUMERS
        } else {
            MAX_IN_FLIGHT
        };
        // The server may not recognise a repeat of this message. It is sent alone, so that a crash can repeat only one.
        let alone = message.is_bare() || message.hides_id();
        if alone
            || self.sent.len() >= most
            || self.bytes + message.payload.len() > MAX_BYTES_IN_FLIGHT
        {
            self.confirm(pass).await?;
        }
        if message.is_bare() {
            let sequence = taken.letter.sequence;
            pass.session.note(
                sequence,
                format!(
                    "it fills max_payload, so it is sent without a message id and without {COUNT}"
                ),
            );
        }
        let ticket = pass
            .requests
            .publish(&message.subject, &message.headers, message.payload.clone())
            .await?;
        self.bytes += message.payload.len();
        self.sent.push((ticket, taken, addressed));
        if alone {
            self.confirm(pass).await
        } else {
            Ok(())
        }
    }

    /// Awaits all confirmations, and deletes the dead letters whose messages are confirmed.
    pub(super) async fn confirm(&mut self, pass: &mut Pass<'_>) -> Result<(), DlqError> {
        let (mut answers, ended) = pass.session.answers(&mut pass.requests).await;
        let mut ended = ended.map_err(DlqError::from);
        let mut confirmed = Vec::new();
        self.bytes = 0;
        for (ticket, taken, Addressed { message, stream }) in std::mem::take(&mut self.sent) {
            let Some(Answer::Published(answer)) = answers.remove(&ticket) else {
                pass.outcome.kept += 1;
                continue;
            };
            match self
                .classify(pass, &message, stream.as_deref(), answer)
                .await
            {
                Ok(stored) => {
                    if let Some(verdicts) = &mut self.verdicts {
                        verdicts
                            .sent(
                                pass.session,
                                taken.letter.sequence,
                                &message.subject,
                                &stored,
                            )
                            .await;
                    }
                    let already_there = stored.duplicate;
                    confirmed.push(Confirmed {
                        taken,
                        already_there,
                    });
                }
                Err(Trouble::OfThisLetter(why)) => pass.keep(&taken.letter, &why),
                Err(Trouble::Other(why)) => {
                    pass.keep(&taken.letter, &format!("{}: {why}", message.subject));
                    self.refusals += 1;
                    if self.refusals >= MAX_REFUSALS_IN_A_ROW {
                        ended = Err(DlqError::refused(format!(
                            "stopped: {MAX_REFUSALS_IN_A_ROW} publishes in a row were refused, the last one with: {why}"
                        )));
                    }
                }
            }
        }
        ended.and(pass.delete(&confirmed).await)?;
        if self.verdicts.as_ref().is_some_and(Verdicts::is_full) {
            self.decide(pass).await
        } else {
            Ok(())
        }
    }

    /// With `--wait`: waits until the pipeline has accepted or rejected what was sent.
    pub(super) async fn decide(&mut self, pass: &mut Pass<'_>) -> Result<(), DlqError> {
        let Some(verdicts) = &mut self.verdicts else {
            return Ok(());
        };
        let decided = verdicts.decide(pass.session).await;
        pass.outcome.verdicts = Some(verdicts.counts);
        decided
    }

    /// Where the message is stored, if its dead letter may be deleted.
    async fn classify(
        &mut self,
        pass: &Pass<'_>,
        message: &Message,
        expected: Option<&str>,
        answer: Result<Stored, Refused>,
    ) -> Result<Stored, Trouble> {
        let stored = match answer {
            Ok(stored) => stored,
            Err(refused @ Refused::NobodyAnswers) => {
                return Err(Trouble::OfThisLetter(format!(
                    "{}: {refused}",
                    on_one_line(&message.subject)
                )));
            }
            Err(Refused::Server {
                code: WRONG_LAST | WRONG_LAST_CONSTANT,
                ..
            }) => {
                return Err(Trouble::OfThisLetter(
                    "a newer message of its subject was stored meanwhile; see --dry-run".into(),
                ));
            }
            Err(refused) => return Err(Trouble::Other(refused.to_string())),
        };
        // Only the confirmation says for certain which stream has it.
        if let Some(expected) = expected.filter(|expected| *expected != stored.stream) {
            return Err(Trouble::Other(format!(
                "stream {} has stored it as message {}, and not the expected stream {}; discard the letter if that is right",
                stored.stream,
                stored.sequence,
                on_one_line(expected)
            )));
        }
        if let Some(why) = self
            .destinations
            .forgets(&stored.stream, &message.subject)
            .await
        {
            return Err(Trouble::Other(why));
        }
        self.refusals = 0;
        if !stored.duplicate {
            return Ok(stored);
        }
        // Anybody who can read the dead letter can guess the id of its message, and may have used the id for another message.
        let why = match pass
            .session
            .pages
            .get_from(&stored.stream, stored.sequence)
            .await
        {
            Ok(Some(found))
                if found.body == message.payload
                    && found.headers.get(COUNT) == message.headers.get(COUNT) =>
            {
                return Ok(stored);
            }
            Ok(Some(_)) => "that one is another message; redrive the letter after the window",
            Ok(None) | Err(_) => {
                "that message cannot be read: it was consumed since, or another one had the id; see whether its receiver has it, \
                 then discard the letter, or redrive it after the window"
            }
        };
        let Stored {
            stream, sequence, ..
        } = stored;
        Err(Trouble::OfThisLetter(format!(
            "{stream} did not store it: message {sequence} has its Nats-Msg-Id (duplicate window); {why}"
        )))
    }
}

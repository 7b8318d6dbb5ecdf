//! Deletes the dead letters that the operator has not selected, but that a redrive has made
//! obsolete.
//!
//! Several durables can have rejected the same message, the *original*. The *copy* that a redrive
//! publishes for one of them reaches the others too. If their letters stayed, each later redrive
//! would deliver the message to all of them again.

use jetsink_dead_letter::Summary;
use jetsink_message::envelope::Origin;
use jetsink_nats::StreamMessage;
use roaring::RoaringTreemap;

use super::{CopyPublisher, MAX_IN_FLIGHT, origin};
use crate::dead_letters::durables::CountsByDurable;
use crate::dead_letters::letter::Letter;
use crate::dead_letters::previewed::PreviewedLetters;
use crate::dead_letters::reader::LetterReader;
use crate::dead_letters::selection::LetterSelection;
use crate::dead_letters::session::DlqSession;
use crate::dead_letters::{DlqError, separate_kept};
use crate::redrive::copies::KnownCopy;
use crate::redrive::message::original_id;
use crate::redrive::pass::{RedrivePass, RedrivenLetter};

impl CopyPublisher {
    /// Reports which unselected letters the copies can replace, before the operator is asked to
    /// confirm.
    pub(in crate::redrive) async fn preview_unselected(
        &mut self,
        session: &mut DlqSession,
        selected: &PreviewedLetters,
    ) -> Result<(), DlqError> {
        if !self.audience.may_retry_others() {
            return Ok(());
        }
        let mut replaced = CountsByDurable::default();
        let mut letters = LetterReader::selected(&LetterSelection::default(), session).await?;
        while let Some((letter, _)) = letters.next(session).await? {
            if !selected.contains(&letter) && self.audience.retries(&letter.summary) {
                replaced.add(&letter.summary);
            }
        }
        report(session, &replaced);
        Ok(())
    }

    /// Deletes the letters outside `selected` whose durables get a confirmed copy. Letters that
    /// were stored after the redrive began are not read, because they can be rejections of the
    /// copies.
    pub(in crate::redrive) async fn replace_unselected(
        &mut self,
        pass: &mut RedrivePass<'_>,
        selected: &RoaringTreemap,
    ) -> Result<(), DlqError> {
        if !self.audience.may_retry_others() {
            return Ok(());
        }
        pass.session
            .reporter
            .stall("searching for letters of other durables");
        let mut replaced = CountsByDurable::default();
        let mut confirmed = Vec::new();
        let mut letters = LetterReader::selected(&LetterSelection::default(), pass.session).await?;
        while let Some((letter, stored)) = letters.next(pass.session).await? {
            if selected.contains(letter.sequence) {
                continue;
            }
            let Ok(Some(copy)) = separate_kept(self.serving_copy(pass, &letter, stored).await)?
            else {
                continue;
            };
            replaced.add(&letter.summary);
            if let KnownCopy::Confirmed(proof) = copy {
                confirmed.push(RedrivenLetter::unselected(letter, &proof));
            }
            if confirmed.len() >= MAX_IN_FLIGHT {
                pass.delete(&std::mem::take(&mut confirmed)).await?;
            }
        }
        report(pass.session, &replaced);
        pass.delete(&confirmed).await
    }

    /// Returns this redrive's copy of the letter's original, if the letter's durable receives that
    /// copy, and will neither skip it nor reject its signature.
    async fn serving_copy(
        &mut self,
        pass: &mut RedrivePass<'_>,
        letter: &Letter,
        stored: Option<StreamMessage>,
    ) -> Result<Option<KnownCopy>, DlqError> {
        let recovered = letter.original(pass.session, stored).await?;
        let summary = &recovered.summary;
        let Some(origin) = origin(summary) else {
            return Ok(None);
        };
        // If the rejected message was itself a copy, its headers name the first original.
        let first = recovered
            .headers
            .as_ref()
            .and_then(|headers| Origin::of_redriven(headers, origin.stream));
        if !self
            .copied_sequences
            .contains(first.unwrap_or(origin).sequence)
        {
            return Ok(None);
        }
        let original = pass.originals.find_complete(&recovered, false).await?;
        let copy = self
            .copies
            .find(original_id(origin, &original, &self.options))
            .cloned();
        self.skips
            .check(&pass.session.pipelines, summary, &original)?;
        let message = self.message(pass, letter, summary, original, true)?;
        self.skips
            .check_copy(&pass.session.pipelines, summary, &message)?;
        let is_received = self
            .signature_failure(pass.session, summary, &message)
            .is_none()
            && self.is_receiver(origin.stream, summary).await;
        Ok(copy.filter(|copy| is_received && copy.stream() == Some(origin.stream)))
    }

    /// Whether the letter's durable is sure to get the copy: it existed before the redrive, its
    /// filter matches, and any pacing has waited for it.
    async fn is_receiver(&mut self, stream: &str, letter: &Summary) -> bool {
        let Some(durable) = &letter.consumer else {
            return false;
        };
        let is_followed = self
            .pacing(stream)
            .is_none_or(|pacing| pacing.follows(durable));
        let found = self.recipients.find(stream, durable, &letter.subject).await;
        is_followed
            && found.is_ok_and(|info| !self.audience.was_created_during_redrive(stream, info))
    }
}

fn report(session: &DlqSession, replaced: &CountsByDurable) {
    if replaced.letters() > 0 {
        session.reporter.say(&format!(
            "the copies also replace unselected dead letters of the same originals: {replaced}"
        ));
    }
}

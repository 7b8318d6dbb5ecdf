//! The state that all steps of one redrive share, and its last step: deleting the dead letters.
//!
//! A letter is a [`PendingLetter`] while its message is on its way. With the confirmation of a
//! stream or a sink it becomes a [`RedrivenLetter`], and only those can be deleted.

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_dead_letter::{Recovered, Summary};
use jetsink_delivery::Committed;
use jetsink_nats::{Confirmed, Requests, StreamMessage};
use serde::Serialize;
use tokio::time::Instant;

use super::failed_letters::FailedLetters;
use super::lock::RedriveLock;
use super::overwrites::{OverwriteChecks, OverwriteVerdict};
use super::pipeline_warnings::PipelineWarnings;
use super::recipients::{DirectRedrive, direct_advice};
use super::verdicts::VerdictCounts;
use super::{Prediction, RedriveDestination, RedriveRequest, Safety, SafetyCounts, edit};
use crate::dead_letters::delete::{Deletion, delete};
use crate::dead_letters::durables::CountsByDurable;
use crate::dead_letters::letter::Letter;
use crate::dead_letters::original::OriginalFinder;
use crate::dead_letters::session::DlqSession;
use crate::dead_letters::{DlqError, KeepReason};

/// The numbers of dead letters by their result.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct RedriveCounts {
    /// Confirmed, and the dead letter deleted.
    pub redriven: u64,
    /// Redriven letters whose message the stream or the sink had already.
    pub already_there: u64,
    /// Redriven letters with the same original as an earlier letter, so that one published copy
    /// serves both.
    pub shared_copies: u64,
    /// Unselected dead letters that were deleted, since their durables get the copies too.
    pub replaced: u64,
    /// Not sent or not confirmed, so the dead letter stays.
    pub kept: u64,
    /// Sent, and may have replaced a newer value.
    pub raced: u64,
    /// Confirmed, but the dead letter could not be deleted.
    pub not_deleted: u64,
    /// Confirmed messages that came from the source stream, since their dead letters lack
    /// something.
    from_source_stream: u64,
    /// In a dry run: messages that would be sent, and that their pipeline would reject again.
    #[serde(skip)]
    pub predicted_rejections: u64,
    /// In a dry run: messages that would be sent, and that no known pipeline has checked.
    #[serde(skip)]
    pub unchecked: u64,
    /// Whether kept letters were advised to go through their pipelines, and what that needs.
    #[serde(skip)]
    pub advised_direct: Option<DirectRedrive>,
    /// The letters by their risk of replacing a newer value. `None` where no message can replace a
    /// value, and with `--overwrite`.
    #[serde(flatten)]
    pub safety: Option<SafetyCounts>,
    /// With `--wait`: how many messages the pipelines have accepted or rejected again.
    #[serde(flatten)]
    pub verdicts: Option<VerdictCounts>,
}

/// The state of one pass over the chosen dead letters.
pub(super) struct RedrivePass<'a> {
    pub(super) session: &'a mut DlqSession,
    pub(super) lock: &'a mut RedriveLock,
    pub(super) request: &'a RedriveRequest,
    pub(super) originals: OriginalFinder,
    pub(super) overwrites: OverwriteChecks,
    pub(super) requests: Requests,
    pub(super) is_dry_run: bool,
    pub(super) outcome: RedriveCounts,
    pub(super) failures: FailedLetters,
    /// The risk that the current letter replaces a newer value.
    pub(super) safety: Safety,
    pub(super) safety_counts: SafetyCounts,
    /// The confirmed messages, or those that a dry run would send, counted by durable.
    pub(super) durables: CountsByDurable,
    pub(super) pipeline_warnings: PipelineWarnings,
    /// When everything that was sent was last confirmed, and its letters were deleted.
    pub(super) confirmed_at: Instant,
}

/// A dead letter whose message is on its way.
pub(super) struct PendingLetter {
    pub(super) letter: Letter,
    /// The letter lacks something, so the message came from the source stream.
    pub(super) from_source_stream: bool,
    pub(super) verdict: OverwriteVerdict,
}

/// A dead letter that may be deleted. Each constructor demands the proof that a stream or the sink
/// has the message.
pub(super) struct RedrivenLetter {
    pending: PendingLetter,
    receipt: Receipt,
}

impl RedrivenLetter {
    pub(super) const fn published(pending: PendingLetter, proof: &Confirmed) -> Self {
        let receipt = if proof.is_duplicate() {
            Receipt::AlreadyThere
        } else {
            Receipt::Published(proof.sequence())
        };
        Self { pending, receipt }
    }

    pub(super) const fn with_shared_copy(pending: PendingLetter, _proof: &Confirmed) -> Self {
        Self {
            pending,
            receipt: Receipt::SharedCopy,
        }
    }

    pub(super) fn unselected(letter: Letter, _proof: &Confirmed) -> Self {
        Self {
            pending: PendingLetter {
                letter,
                from_source_stream: false,
                verdict: OverwriteVerdict::default(),
            },
            receipt: Receipt::Unselected,
        }
    }

    pub(super) const fn written(pending: PendingLetter, _proof: &Committed) -> Self {
        Self {
            pending,
            receipt: Receipt::Written,
        }
    }

    pub(super) const fn found_in_sink(pending: PendingLetter, _proof: &Committed) -> Self {
        Self {
            pending,
            receipt: Receipt::AlreadyThere,
        }
    }
}

/// How the message of a dead letter has come into the stream or the sink.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Receipt {
    /// With the sequence of the copy.
    Published(u64),
    Written,
    AlreadyThere,
    /// This redrive has published it for another dead letter.
    SharedCopy,
    /// As `SharedCopy`, for a letter that the operator has not selected.
    Unselected,
}

impl RedrivePass<'_> {
    /// Reads the original from a dead letter, and inserts the operator's new payload if there is
    /// one.
    pub(super) async fn recover(
        &mut self,
        letter: &Letter,
        stored: Option<StreamMessage>,
    ) -> Result<Recovered, DlqError> {
        let mut recovered = letter.original(self.session, stored).await?;
        if let Some(edit) = &self.request.edit {
            Box::pin(edit.complete(self, &mut recovered)).await?;
        }
        Ok(recovered)
    }

    /// Notes the result of a check of the current letter. The worst result counts.
    pub(super) fn classify(&mut self, safety: Safety) {
        self.safety = self.safety.max(safety);
    }

    /// Records the risk of the current letter, and fails if the verdict forbids sending it.
    pub(super) fn require_sendable(
        &mut self,
        mut verdict: OverwriteVerdict,
    ) -> Result<OverwriteVerdict, KeepReason> {
        self.classify(verdict.safety);
        verdict.kept.take().map_or(Ok(verdict), Err)
    }

    /// Completes the counts, and warns of each target that the redrive has left at an older value.
    pub(super) fn finish(&mut self) {
        let counts = self.safety_counts;
        if self.overwrites.classifies() || counts.outdated + counts.uncertain > 0 {
            self.outcome.safety = Some(counts);
        }
        if self.overwrites.classifies() && !self.is_dry_run {
            for text in self.overwrites.not_rewritten() {
                self.outcome.raced += 1;
                self.session.reporter.warn(&text);
            }
        }
    }

    /// Returns the advice to write a letter through its pipeline, and notes that it was given.
    pub(super) fn advise_direct(&mut self, letter: &Summary) -> Option<String> {
        let advised = &mut self.outcome.advised_direct;
        *advised = DirectRedrive::of(self.session, letter).max(*advised);
        direct_advice(self.session, letter)
    }

    /// Counts a letter that stays in the stream, and tells the operator why.
    pub(super) fn keep(&mut self, letter: &Letter, why: &str) {
        self.outcome.kept += 1;
        self.session.note(letter.sequence, format!("kept: {why}"));
    }

    /// Counts a dead letter of a dry run. Without a destination it would stay.
    pub(super) fn count_planned(
        &mut self,
        letter: &Letter,
        destination: Option<&RedriveDestination>,
    ) {
        let Some(destination) = destination.filter(|planned| planned.expected_refusal().is_none())
        else {
            self.outcome.kept += 1;
            return;
        };
        self.durables.add(&letter.summary);
        self.outcome.redriven += 1;
        self.outcome.shared_copies += u64::from(destination.shares_copy);
        match destination.prediction {
            Prediction::Unchecked => self.outcome.unchecked += 1,
            Prediction::Passes | Prediction::Watched => {}
            Prediction::Rejected(_) => self.outcome.predicted_rejections += 1,
        }
    }

    /// Records the confirmed writes, and warns if a newer message arrived between a check and its
    /// write.
    pub(super) async fn report_races(&mut self, confirmed: &[RedrivenLetter]) {
        let confirmed_at = Instant::now();
        for RedrivenLetter { pending, receipt } in confirmed {
            self.overwrites.note_confirmed(&pending.verdict);
            let copy = match receipt {
                Receipt::Published(sequence) => Some(*sequence),
                Receipt::Written => None,
                Receipt::AlreadyThere | Receipt::SharedCopy | Receipt::Unselected => continue,
            };
            if let Some(text) = self
                .overwrites
                .find_race(self.session, pending, copy, confirmed_at)
                .await
            {
                self.outcome.raced += 1;
                // This is not a note about the letter, because the reporter may show only the first
                // few notes.
                self.session
                    .reporter
                    .warn(&format!("{}: {text}", pending.letter.sequence));
            }
        }
    }

    /// Deletes the dead letters of confirmed messages, and counts the results.
    pub(super) async fn delete(&mut self, confirmed: &[RedrivenLetter]) -> Result<(), DlqError> {
        let letters = confirmed.iter().map(|message| &message.pending.letter);
        if let (Some(_), Some(edited)) = (&self.request.edit, confirmed.first()) {
            Box::pin(edit::record(self.session, &edited.pending.letter.summary)).await;
        }
        let (deletions, ended) = delete(self.session, &mut self.requests, letters).await;
        let failed_before = self.outcome.not_deleted;
        for (message, deletion) in confirmed.iter().zip(deletions) {
            let pending = &message.pending;
            let sequence = pending.letter.sequence;
            self.durables.add(&pending.letter.summary);
            self.outcome.from_source_stream += u64::from(pending.from_source_stream);
            match deletion {
                Deletion::Deleted => {}
                Deletion::GoneAlready => {
                    let text = "sent again; the dead letter was gone already, deleted by a limit of the stream or by another client";
                    self.session.note(sequence, text.to_owned());
                    if message.receipt != Receipt::Unselected {
                        self.lock.note_gone(&pending.letter, SystemClock.now());
                    }
                }
                Deletion::Failed(why) => {
                    self.outcome.not_deleted += 1;
                    self.session
                        .note(sequence, format!("sent again, and not deleted: {why}"));
                    continue;
                }
            }
            if message.receipt == Receipt::Unselected {
                self.outcome.replaced += 1;
            } else {
                self.outcome.redriven += 1;
            }
            self.outcome.already_there += u64::from(message.receipt == Receipt::AlreadyThere);
            self.outcome.shared_copies += u64::from(message.receipt == Receipt::SharedCopy);
        }
        ended?;
        if self.outcome.not_deleted > failed_before {
            // The next redrive would send these messages again. So stop if the stream now forbids
            // all deletions.
            self.session.state.keeps_all = self.session.pages.state().await?.keeps_all;
            self.session.require_deletable()?;
        }
        Ok(())
    }
}

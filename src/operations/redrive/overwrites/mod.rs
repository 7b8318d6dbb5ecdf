//! Prevents a redrive from replacing a newer value with the old message of a dead letter.
//!
//! This concerns sinks in which the last write to a *target*, such as a row or a key, wins. Each
//! such pipeline gets a [`NewerMessageCheck`]. `survey` gives it the dead letters, `newer_messages`
//! reads its source stream, and `versions` decides from both. A published copy can reach several
//! pipelines, so this file combines their decisions. `recorded` adds the pipelines without a file.
//!
//! Streams that are key-value buckets are protected in `destinations.rs`.

pub(super) mod conflict;
mod newer_messages;
pub(super) mod order;
mod recheck;
mod recorded;
mod survey;
mod targets;
pub(super) mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_dead_letter::Summary;
use jetsink_message::envelope::{Envelope, Identity};
use jetsink_message::record::Record;
use jetsink_nats::Confirmed;
use tokio::time::Instant;

use self::conflict::OverwriteConflict;
use self::newer_messages::NewerMessageCheck;
pub(super) use self::survey::survey;
pub(crate) use self::targets::Targets;
use self::versions::{TargetVersions, TargetWrite, version_of};
use super::pass::PendingLetter;
use super::recipients::advice_against_copy;
use super::{RedriveRequest, RedriveRoute, Safety};
use crate::dead_letters::session::DlqSession;
use crate::dead_letters::{DlqError, KeepReason};
use crate::message::OperationMessage;

/// The checks of all pipelines in whose sinks the last write wins.
pub(super) struct OverwriteChecks {
    /// By the index of the pipeline.
    checks: BTreeMap<usize, NewerMessageCheck>,
    /// The indices of the checks of pipelines without a file.
    recorded: Vec<usize>,
    /// The highest risk that the operator accepts. `Outdated` turns the comparison off.
    accepted: Safety,
}

/// The combined decision of all checks about one message.
#[derive(Default)]
pub(super) struct OverwriteVerdict {
    /// The writes of the message, by the index of the pipeline.
    writes: Vec<(usize, TargetWrite)>,
    /// The record of each write, with which a later check can ask the sink about its target.
    records: Vec<Record>,
    /// The risk of replacing a newer value in the letter's own pipeline.
    pub(super) safety: Safety,
    /// Why the letter must stay.
    pub(super) kept: Option<KeepReason>,
    /// Whether the confirmation of earlier copies can change the result.
    pub(super) may_change: bool,
    /// Whether the message changes only a part of its target in its own pipeline. Newer letters of
    /// that target then wait until the pipeline has this message.
    pub(super) is_partial: bool,
    /// Whether the pipeline is expected to reject the copy, so that those letters keep waiting.
    pub(super) will_be_rejected: bool,
}

impl OverwriteVerdict {
    pub(super) const fn can_overwrite(&self) -> bool {
        !self.writes.is_empty()
    }

    pub(super) fn shares_target(&self, other: &Self) -> bool {
        self.writes.iter().any(|(_, write)| {
            other
                .writes
                .iter()
                .any(|(_, other)| other.target == write.target)
        })
    }
}

impl OverwriteChecks {
    pub(super) async fn open(
        session: &DlqSession,
        request: &RedriveRequest,
    ) -> Result<Self, DlqError> {
        let accepted = request.accepted;
        // Even without checks, concurrent writes must not share a target.
        let needs_targets =
            accepted != Safety::Outdated || matches!(request.route, RedriveRoute::ThroughPipeline);
        let mut checks = BTreeMap::new();
        for (index, pipeline) in session.pipelines.all().iter().enumerate() {
            let settings = pipeline.settings();
            if needs_targets
                && let Some(check) = NewerMessageCheck::open(session, request, settings).await?
            {
                checks.insert(index, check);
            }
        }
        Ok(Self {
            checks,
            recorded: Vec::new(),
            accepted,
        })
    }

    /// Whether the letters must go in the order of their originals.
    pub(super) fn needs_order(&self) -> bool {
        !self.checks.is_empty() || self.accepted == Safety::Outdated
    }

    /// Whether any letter is compared with newer messages.
    pub(super) fn classifies(&self) -> bool {
        !self.checks.is_empty() && self.accepted != Safety::Outdated
    }

    /// The check of the pipeline that has made a letter, with the pipeline's index.
    fn check_of(
        &self,
        session: &DlqSession,
        letter: &Summary,
    ) -> Option<(usize, &NewerMessageCheck)> {
        let with_check = |index: usize| Some((index, self.checks.get(&index)?));
        if let Ok((index, _)) = session.pipelines.of_letter(letter) {
            return with_check(index);
        }
        let mut recorded = self.recorded.iter().copied().filter_map(with_check);
        recorded.find(|(_, check)| check.has_made(letter))
    }

    /// Returns the key that sorts letters by the age of their originals. Sequences decide where a
    /// check knows when the stream was created. Otherwise times decide, because a recreated stream
    /// repeats its sequences.
    fn position(&self, letter: &Summary, original: Identity) -> (Identity, u64) {
        let mut checks = self.checks.values();
        let check = checks.find(|check| letter.stream.as_ref() == Some(&check.source().stream));
        let exists_since = check.map_or(Timestamp(i64::MAX), |check| check.exists_since);
        (version_of(original, exists_since), original.sequence)
    }

    /// Checks a copy for each pipeline that would receive it from this stream.
    pub(super) async fn check_copy(
        &mut self,
        session: &DlqSession,
        letter: &Summary,
        stream: &str,
        copy: &OperationMessage,
    ) -> OverwriteVerdict {
        let mut verdict = OverwriteVerdict::default();
        for (index, check) in &mut self.checks {
            // The source can be a mirror of the stream that stores the copy.
            let reaches_source = copy.subject == letter.subject
                && letter
                    .stream
                    .as_ref()
                    .is_some_and(|source| check.receives(source, &copy.subject));
            if reaches_source || check.receives(stream, &copy.subject) {
                let message = copy.envelope(Arc::clone(check.source()));
                add_decision(*index, check, session, letter, message, &mut verdict).await;
            }
        }
        verdict
    }

    /// Checks a message that goes directly into the sink of its pipeline.
    pub(super) async fn check_write(
        &mut self,
        session: &DlqSession,
        letter: &Summary,
        message: &Envelope,
    ) -> OverwriteVerdict {
        let mut verdict = OverwriteVerdict::default();
        if let Ok((index, _)) = session.pipelines.of_letter(letter)
            && let Some(check) = self.checks.get_mut(&index)
        {
            add_decision(index, check, session, letter, message.clone(), &mut verdict).await;
        }
        verdict
    }

    pub(super) fn note_sent(&mut self, verdict: &OverwriteVerdict) {
        self.for_each_write(verdict, TargetVersions::note_sent);
    }

    /// Notes that the sink or the stream has the message, or that a dry run would send it.
    pub(super) fn note_confirmed(&mut self, verdict: &OverwriteVerdict) {
        self.note_sent(verdict);
        if !verdict.will_be_rejected {
            self.for_each_write(verdict, TargetVersions::note_confirmed);
        }
    }

    fn for_each_write(
        &mut self,
        verdict: &OverwriteVerdict,
        note: fn(&mut TargetVersions, TargetWrite),
    ) {
        for (index, write) in &verdict.writes {
            if let Some(check) = self.checks.get_mut(index) {
                note(&mut check.versions, *write);
            }
        }
    }

    /// Records the sequence of a published copy, so that no check mistakes it for an unknown
    /// message.
    pub(super) fn note_copy(&mut self, copy: &Confirmed) {
        for check in self.checks.values_mut() {
            if check.source().stream == copy.stream() {
                check.versions.add_copy(copy.sequence());
            }
        }
    }

    /// Returns a warning if a producer may have published a newer message between a check and its
    /// write, which no lock prevents. `copy` is the sequence of the copy, if one was published.
    pub(super) async fn find_race(
        &mut self,
        session: &DlqSession,
        sent: &PendingLetter,
        copy: Option<u64>,
        confirmed_at: Instant,
    ) -> Option<String> {
        for (index, write) in &sent.verdict.writes {
            let check = self.checks.get_mut(index)?;
            if let Some(conflict) =
                Box::pin(check.find_race(session, *write, copy, confirmed_at)).await
            {
                return Some(conflict.as_race(check.source(), &sent.letter.summary.subject));
            }
        }
        None
    }

    /// Returns a warning for each target that got an older message, while the newer message that
    /// should have followed was not written.
    pub(super) fn not_rewritten(&self) -> impl Iterator<Item = String> {
        self.checks.values().flat_map(|check| {
            let durable = &check.source().consumer;
            check.versions.not_rewritten().map(move |sequence| {
                format!(
                    "an older message may have replaced message {sequence} in the sink of durable {durable}; \
                     redrive the dead letter of message {sequence} to restore the value"
                )
            })
        })
    }
}

/// Adds the decision of the pipeline at `index` to `verdict`. If several pipelines object, the
/// reason of the letter's own pipeline is the one shown.
async fn add_decision(
    index: usize,
    check: &mut NewerMessageCheck,
    session: &DlqSession,
    letter: &Summary,
    message: Envelope,
    verdict: &mut OverwriteVerdict,
) {
    let source = Arc::clone(check.source());
    let is_from_own_stream = letter.stream.as_ref() == Some(&source.stream);
    let Some((write, record, decision)) =
        Box::pin(check.decide(session, message, is_from_own_stream)).await
    else {
        return;
    };
    if session.stop.is_cancelled() {
        // The stop may have cut the search for newer messages short.
        verdict.kept = Some(KeepReason("the redrive was stopped".into()));
        return;
    }
    verdict.writes.push((index, write));
    verdict.records.push(record);
    let is_own_pipeline = match session.pipelines.of_letter(letter) {
        Ok((own, _)) => own == index,
        Err(_) => check.has_made(letter),
    };
    if is_own_pipeline {
        verdict.safety = decision.safety;
        verdict.is_partial = check.versions.rules().is_partial;
    }
    let Some(conflict) = decision.conflict else {
        return;
    };
    verdict.may_change |= matches!(
        conflict,
        OverwriteConflict::Removed | OverwriteConflict::BehindOlder(_)
    );
    let cause = check.explain(&conflict);
    if is_own_pipeline
        || (verdict.kept.is_none() && matches!(conflict, OverwriteConflict::BehindOlder(_)))
    {
        verdict.kept = Some(KeepReason(format!(
            "{cause}; {}",
            conflict.remedy().in_words()
        )));
    } else if verdict.kept.is_none() {
        let advice = advice_against_copy(session, letter, decision.safety);
        verdict.kept = Some(KeepReason(format!(
            "the copy would reach another pipeline too: {cause}; {advice}"
        )));
    }
}

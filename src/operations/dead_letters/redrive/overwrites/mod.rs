//! Keeps a dead letter whose message could set a newer value back, in a configured pipeline where
//! the last write wins. `destinations.rs` does the same for a source that is a key-value bucket.
//!
//! `survey` reads the letters and `guard` reads the stream. `versions` decides from both.

pub(super) mod conflict;
mod guard;
pub(super) mod order;
mod survey;
pub(super) mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

use self::conflict::Conflict;
use self::guard::Guard;
pub(super) use self::survey::survey;
use self::versions::{TargetWrite, Versions, version_of};
use super::recipients::advice_against_copy;
use super::{Request, Route, Safety};
use crate::base::clock::Timestamp;
use crate::dead_letter::Summary;
use crate::message::envelope::{Envelope, Identity};
use crate::nats::Confirmed;
use crate::operations::dead_letters::session::Session;
use crate::operations::dead_letters::{DlqError, Kept};
use crate::operations::message::OperationMessage;

pub(super) struct Overwrites {
    /// By the index of the pipeline.
    guards: BTreeMap<usize, Guard>,
    accepted: Safety,
}

/// What the guards say about one message.
#[derive(Default)]
pub(super) struct Checked {
    /// The writes of the message, by the index of the pipeline.
    writes: Vec<(usize, TargetWrite)>,
    /// The class of the letter in its own pipeline.
    pub(super) safety: Safety,
    /// Why the letter must stay.
    pub(super) kept: Option<Kept>,
    /// Whether the confirmation of earlier copies can change the result.
    pub(super) may_change: bool,
    /// Whether newer letters wait until the letter's own pipeline has this message.
    pub(super) is_partial: bool,
    /// Whether the pipeline is expected to reject the copy, so that those letters keep waiting.
    pub(super) will_be_rejected: bool,
}

impl Checked {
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

impl Overwrites {
    pub(super) async fn open(session: &Session, request: &Request) -> Result<Self, DlqError> {
        let accepted = request.accepted;
        // Even without checks, concurrent writes must not share a target.
        let needs_targets =
            accepted != Safety::Outdated || matches!(request.route, Route::ThroughPipeline);
        let mut guards = BTreeMap::new();
        for (index, pipeline) in session.pipelines.all().iter().enumerate() {
            let settings = pipeline.settings();
            if needs_targets && let Some(sink) = settings.sink.chosen().last_write_wins() {
                guards.insert(index, Guard::open(session, request, settings, sink).await?);
            }
        }
        Ok(Self { guards, accepted })
    }

    /// Whether the letters must go in the order of their originals.
    pub(super) fn needs_order(&self) -> bool {
        !self.guards.is_empty() || self.accepted == Safety::Outdated
    }

    /// Whether any letter is compared with newer messages.
    pub(super) fn classifies(&self) -> bool {
        !self.guards.is_empty() && self.accepted != Safety::Outdated
    }

    /// The guard of the pipeline that has made a letter, with the pipeline's index.
    fn guard_of(&self, session: &Session, letter: &Summary) -> Option<(usize, &Guard)> {
        let (index, _) = session.pipelines.of_letter(letter).ok()?;
        Some((index, self.guards.get(&index)?))
    }

    /// The sort key of a letter with this first original. Sequences decide where a guard knows the
    /// age of the stream. Otherwise times decide, because a recreated stream repeats its sequences.
    fn position(&self, letter: &Summary, original: Identity) -> (Identity, u64) {
        let mut guards = self.guards.values();
        let guard = guards.find(|guard| letter.stream.as_ref() == Some(&guard.source().stream));
        let exists_since = guard.map_or(Timestamp(i64::MAX), |guard| guard.exists_since);
        (version_of(original, exists_since), original.sequence)
    }

    /// Checks a copy for each pipeline that would receive it from this stream.
    pub(super) async fn check_copy(
        &mut self,
        session: &Session,
        letter: &Summary,
        stream: &str,
        copy: &OperationMessage,
    ) -> Checked {
        let mut checked = Checked::default();
        for (index, guard) in &mut self.guards {
            // The source can be a mirror of the stream that stores the copy.
            let reaches_source = copy.subject == letter.subject
                && letter
                    .stream
                    .as_ref()
                    .is_some_and(|source| guard.receives(source, &copy.subject));
            if reaches_source || guard.receives(stream, &copy.subject) {
                let message = copy.envelope(Arc::clone(guard.source()));
                check(*index, guard, session, letter, message, &mut checked).await;
            }
        }
        checked
    }

    /// Checks a message that goes directly into the sink of its pipeline.
    pub(super) async fn check_write(
        &mut self,
        session: &Session,
        letter: &Summary,
        message: &Envelope,
    ) -> Checked {
        let mut checked = Checked::default();
        if let Ok((index, _)) = session.pipelines.of_letter(letter)
            && let Some(guard) = self.guards.get_mut(&index)
        {
            check(index, guard, session, letter, message.clone(), &mut checked).await;
        }
        checked
    }

    pub(super) fn note_sent(&mut self, checked: &Checked) {
        self.for_each_write(checked, Versions::note_sent);
    }

    /// Notes that the sink or the stream has the message, or that a dry run would send it.
    pub(super) fn note_confirmed(&mut self, checked: &Checked) {
        self.note_sent(checked);
        if !checked.will_be_rejected {
            self.for_each_write(checked, Versions::note_confirmed);
        }
    }

    fn for_each_write(&mut self, checked: &Checked, note: fn(&mut Versions, TargetWrite)) {
        for (index, write) in &checked.writes {
            if let Some(guard) = self.guards.get_mut(index) {
                note(&mut guard.versions, *write);
            }
        }
    }

    pub(super) fn note_copy(&mut self, copy: &Confirmed) {
        for guard in self.guards.values_mut() {
            if guard.source().stream == copy.stream() {
                guard.versions.add_copy(copy.sequence());
            }
        }
    }

    /// No lock keeps producers from publishing between a check and its write. Returns what to tell
    /// the operator if one has. `copy` is the sequence of a published copy.
    pub(super) async fn find_race(
        &mut self,
        session: &Session,
        checked: &Checked,
        copy: Option<u64>,
        confirmed_at: Instant,
    ) -> Option<String> {
        for (index, write) in &checked.writes {
            let guard = self.guards.get_mut(index)?;
            if let Some(conflict) =
                Box::pin(guard.find_race(session, *write, copy, confirmed_at)).await
            {
                let durable = &guard.source().consumer;
                return Some(format!(
                    "sent, but it may have replaced a newer value in the sink of durable {durable}: by now, {conflict}; check that value"
                ));
            }
        }
        None
    }

    /// Describes each target that got an older message, and then not the newer one that was to follow.
    pub(super) fn not_rewritten(&self) -> impl Iterator<Item = String> {
        self.guards.values().flat_map(|guard| {
            let durable = &guard.source().consumer;
            guard.versions.not_rewritten().map(move |sequence| {
                format!(
                    "an older message may have replaced message {sequence} in the sink of durable {durable}; \
                     redrive the dead letter of message {sequence} to restore the value"
                )
            })
        })
    }
}

/// Adds the decision of one guard to `checked`.
async fn check(
    index: usize,
    guard: &mut Guard,
    session: &Session,
    letter: &Summary,
    message: Envelope,
    checked: &mut Checked,
) {
    let source = Arc::clone(guard.source());
    let is_from_own_stream = letter.stream.as_ref() == Some(&source.stream);
    let Some((write, decision)) = Box::pin(guard.check(session, message, is_from_own_stream)).await
    else {
        return;
    };
    if session.stop.is_cancelled() {
        // The stop may have cut the search for newer messages short.
        checked.kept = Some(Kept("the redrive was stopped".into()));
        return;
    }
    checked.writes.push((index, write));
    let is_own_pipeline = session
        .pipelines
        .of_letter(letter)
        .is_ok_and(|(own, _)| own == index);
    if is_own_pipeline {
        checked.safety = decision.safety;
        checked.is_partial = guard.versions.rules().is_partial;
    }
    let Some(conflict) = decision.conflict else {
        return;
    };
    checked.may_change |= matches!(conflict, Conflict::Removed | Conflict::BehindOlder(_));
    let cause = format!(
        "the last write wins in the sink of durable {} on {}, and {conflict}",
        source.consumer, source.stream
    );
    if is_own_pipeline || (checked.kept.is_none() && matches!(conflict, Conflict::BehindOlder(_))) {
        checked.kept = Some(Kept(format!("{cause}; {}", conflict.remedy().in_words())));
    } else if checked.kept.is_none() {
        let advice = advice_against_copy(session, letter, decision.safety);
        checked.kept = Some(Kept(format!(
            "the copy would reach another pipeline too: {cause}; {advice}"
        )));
    }
}

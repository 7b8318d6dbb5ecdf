//! Decides whether a redriven message would replace a newer value in a sink, from the messages of
//! its stream and the dead letters of one durable (adr/0037). Does no I/O.
//!
//! The *target* of a message is a hash of what its write replaces, such as a row or a key. A
//! message without a dead letter is assumed to be in the sink. A *gap* is a message that the stream
//! has removed, so that its target is unknown. The *run* is this redrive.
//!
//! The *version* of a message is its identity in the stream. A redriven copy has the version of its
//! first original, and an original from an earlier stream of the same name has the sequence 0.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use roaring::RoaringTreemap;

use super::conflict::OverwriteConflict;
use crate::redrive::Safety;

/// The most targets to track, which take about 100 MiB.
const MAX_TARGETS: usize = 3_500_000;

/// How the messages of a redrive reach the sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WritePath {
    /// The redrive writes the versions of a target one after another, and sees each result.
    Direct,
    /// A daemon gets copies, and keeps the order of each target.
    OrderedCopies,
    /// A daemon gets copies, and can store them in any order.
    UnorderedCopies,
}

/// The properties of the pipeline, its stream and the operator's flags on which decisions depend.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VersionRules {
    pub(crate) path: WritePath,
    /// The highest risk that the operator accepts.
    pub(crate) accepted: Safety,
    /// A write changes only a part of its target.
    pub(crate) is_partial: bool,
    /// Equal hashes prove equal targets.
    pub(crate) are_targets_exact: bool,
    /// The target follows from the subject, and the stream removes each subject's oldest message
    /// first.
    pub(crate) evicts_by_target: bool,
}

/// A dead letter of the durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LetterFacts {
    /// The message that was rejected, which can be a copy.
    pub(crate) rejected: Identity,
    pub(crate) version: Identity,
    pub(crate) target: Option<u64>,
    /// The sink may have the message despite the letter, as after a timeout.
    pub(crate) may_be_stored: bool,
    /// This redrive is going to send the letter.
    pub(crate) is_in_run: bool,
}

/// A message of the stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageFacts {
    pub(crate) identity: Identity,
    pub(crate) version: Identity,
    pub(crate) target: Option<u64>,
    pub(crate) subject_hash: u32,
    /// False if the transform skips or rejects the message.
    pub(crate) reaches_sink: bool,
}

/// The write of one version to its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TargetWrite {
    pub(crate) target: u64,
    pub(crate) version: Identity,
    /// The last sequence of the stream that was read for the decision, or 0 if none was read.
    pub(crate) checked_up_to: u64,
}

/// The risk of a write, and the conflict that forbids the write, if there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteDecision {
    pub(crate) safety: Safety,
    pub(crate) conflict: Option<OverwriteConflict>,
}

/// A summary of the stream's messages for one target.
#[derive(Clone, Copy, Debug)]
struct TargetInStream {
    /// The newest version without a dead letter, or 0.
    newest_stored: u64,
    subject_hash: u32,
    has_several_subjects: bool,
}

/// The state of one target in this redrive. Each field is the sequence of a version, or 0 for none.
#[derive(Clone, Copy, Debug, Default)]
struct TargetInRun {
    /// The newest version that this redrive is going to send.
    planned: u64,
    /// The newest version that the sink may have, and that this redrive will write again directly.
    rewritten: u64,
    /// The newest version that the sink may have, and that is not sure to be written again.
    may_be_stored: u64,
    /// The newest version that this redrive has sent.
    sent: u64,
    /// The newest sent version that the stream or the sink has confirmed.
    confirmed: u64,
    /// No gap up to this sequence of the stream hides a stored version.
    never_written_up_to: u64,
}

/// The known versions of each target of one pipeline.
#[derive(Debug)]
pub(crate) struct TargetVersions {
    rules: VersionRules,
    in_stream: HashMap<u64, TargetInStream>,
    in_run: BTreeMap<u64, TargetInRun>,
    /// For each version with a dead letter, the sequence of its last rejected message.
    rejected: HashMap<Identity, u64>,
    /// For partial writes: the targets and versions of the letters that are not redriven yet.
    unsent: BTreeSet<(u64, Identity)>,
    /// For each target, the sequence of the first newer message that arrived after a write was
    /// sent.
    late_arrivals: HashMap<u64, u64>,
    /// The sequences that the stream still had when it was read.
    retained: RoaringTreemap,
    /// The sequences whose messages are known from the stream, a dead letter or this redrive.
    known: RoaringTreemap,
}

impl TargetVersions {
    pub(crate) fn new(rules: VersionRules) -> Self {
        Self {
            rules,
            in_stream: HashMap::new(),
            in_run: BTreeMap::new(),
            rejected: HashMap::new(),
            unsent: BTreeSet::new(),
            late_arrivals: HashMap::new(),
            retained: RoaringTreemap::new(),
            known: RoaringTreemap::new(),
        }
    }

    pub(super) const fn rules(&self) -> VersionRules {
        self.rules
    }

    /// Notes a dead letter. All letters must be added before the first message.
    pub(crate) fn add_letter(&mut self, letter: LetterFacts) {
        // The letter of a copy does not say what became of the original.
        let may_be_stored = letter.may_be_stored || letter.rejected != letter.version;
        // Without its target such a letter proves nothing, so its message counts as stored.
        if may_be_stored && letter.target.is_none() {
            return;
        }
        let version = letter.version.sequence;
        let last_rejected = self.rejected.entry(letter.version).or_default();
        *last_rejected = letter.rejected.sequence.max(*last_rejected);
        self.known.extend([version, letter.rejected.sequence]);
        let Some(target) = letter.target else {
            return;
        };
        if self.rules.is_partial {
            self.unsent.insert((target, letter.version));
        }
        let state = self.in_run.entry(target).or_default();
        if letter.is_in_run {
            state.planned = state.planned.max(version);
        }
        if may_be_stored && letter.is_in_run && self.rules.path == WritePath::Direct {
            state.rewritten = state.rewritten.max(version);
        } else if may_be_stored {
            state.may_be_stored = state.may_be_stored.max(version);
        }
    }

    /// Notes a message of the stream. Without a dead letter it counts as stored.
    pub(crate) fn add_message(&mut self, message: MessageFacts) {
        let sequence = message.identity.sequence;
        self.known.insert(sequence);
        self.retained.insert(sequence);
        let Some(target) = message.target.filter(|target| self.can_track(*target)) else {
            return;
        };
        let sent = self.run_state(target).sent;
        let state = self.in_stream.entry(target).or_insert(TargetInStream {
            newest_stored: 0,
            subject_hash: message.subject_hash,
            has_several_subjects: false,
        });
        state.has_several_subjects |= state.subject_hash != message.subject_hash;
        let has_letter = self
            .rejected
            .get(&message.version)
            .is_some_and(|last| sequence <= *last);
        let version = message.version.sequence;
        // A version up to `sent` is a copy of this redrive, or is older than such a copy.
        if has_letter || !message.reaches_sink || version <= sent {
            return;
        }
        state.newest_stored = state.newest_stored.max(version);
        if sent > 0 {
            self.late_arrivals.entry(target).or_insert(sequence);
        }
    }

    /// Notes a copy of this redrive, which the stream can remove before it is read here.
    pub(crate) fn add_copy(&mut self, sequence: u64) {
        self.known.insert(sequence);
    }

    /// Decides about a write. The stream must have been read from [`Self::first_needed`] on. If
    /// that was not possible, `unread` says why.
    pub(crate) fn decide(&self, write: TargetWrite, unread: Option<String>) -> WriteDecision {
        let conflict = self
            .newer_in_stream(write)
            .or_else(|| unread.map(OverwriteConflict::Unknown))
            .or_else(|| {
                self.has_gap_behind(write)
                    .then_some(OverwriteConflict::Removed)
            })
            .or_else(|| self.other_letter(write));
        let safety = conflict
            .as_ref()
            .map_or(Safety::Safe, OverwriteConflict::safety);
        let conflict = if safety > self.rules.accepted {
            conflict
        } else {
            self.older_letter(write)
        };
        WriteDecision { safety, conflict }
    }

    /// Returns a conflict if a newer version of the target is stored, or was sent by this redrive.
    fn newer_in_stream(&self, write: TargetWrite) -> Option<OverwriteConflict> {
        if !self.can_track(write.target) {
            return Some(OverwriteConflict::Unknown(
                "they have more targets than a redrive can track".into(),
            ));
        }
        let newest = self
            .newest_stored(write.target)
            .max(self.run_state(write.target).sent);
        if newest <= write.version.sequence {
            None
        } else if self.rules.are_targets_exact {
            Some(OverwriteConflict::Newer(newest))
        } else {
            Some(OverwriteConflict::MayBeNewer(newest))
        }
    }

    /// Returns whether a gap after the write's version could hide a newer version.
    pub(crate) fn has_gap_behind(&self, write: TargetWrite) -> bool {
        let never_written_up_to = self.run_state(write.target).never_written_up_to;
        let after = write.version.sequence.max(never_written_up_to);
        let is_from_this_stream = (1..=write.checked_up_to).contains(&after);
        let has_gap = self.has_gap(after, write.checked_up_to) && !self.outlives_gaps(write);
        has_gap || !is_from_this_stream
    }

    /// Notes that the sink has never had a value for the target of this write. So no message that
    /// the stream had removed by then was stored there.
    pub(crate) fn note_never_written(&mut self, write: TargetWrite) {
        let state = self.in_run.entry(write.target).or_default();
        state.never_written_up_to = write.checked_up_to;
    }

    /// Whether a message after the first sequence, and up to the second, is unknown.
    fn has_gap(&self, after: u64, up_to: u64) -> bool {
        up_to > after && self.known.rank(up_to) - self.known.rank(after) < up_to - after
    }

    /// Whether the stream would have removed the original before any newer message of its target.
    fn outlives_gaps(&self, write: TargetWrite) -> bool {
        let state = self.in_stream.get(&write.target);
        self.rules.evicts_by_target
            && self.retained.contains(write.version.sequence)
            && state.is_some_and(|state| !state.has_several_subjects)
    }

    /// Returns a conflict if a newer dead letter of the target may be stored already, or if the
    /// daemon could store two copies for the target in the wrong order.
    fn other_letter(&self, write: TargetWrite) -> Option<OverwriteConflict> {
        let state = self.run_state(write.target);
        let version = write.version.sequence;
        let is_unordered = self.rules.path == WritePath::UnorderedCopies;
        if state.may_be_stored > version {
            Some(OverwriteConflict::MayBeStored(state.may_be_stored))
        } else if is_unordered && state.planned > version {
            Some(OverwriteConflict::Unordered(state.planned))
        } else if is_unordered && (1..version).contains(&state.sent) {
            Some(OverwriteConflict::Unordered(state.sent))
        } else {
            None
        }
    }

    /// Returns a conflict if a partial write has to wait for an older letter of its target.
    /// Otherwise that letter would become outdated, and its part would never be written. A letter
    /// that is outdated already holds nothing back.
    fn older_letter(&self, write: TargetWrite) -> Option<OverwriteConflict> {
        let older = self.previous_unsent(write.target, write.version)?;
        let newest_stored = self.newest_stored(write.target);
        let is_outdated = newest_stored > 0 && older <= newest_stored;
        (!is_outdated).then_some(OverwriteConflict::BehindOlder(older))
    }

    /// Returns the sequence of the target's newest unsent letter before `version`.
    fn previous_unsent(&self, target: u64, version: Identity) -> Option<u64> {
        let (other_target, older) = self.unsent.range(..(target, version)).next_back()?;
        (*other_target == target).then_some(older.sequence)
    }

    /// The sequence from which the stream must be read before a decision about this version.
    pub(crate) fn first_needed(&self, target: u64, version: Identity) -> u64 {
        self.previous_unsent(target, version)
            .unwrap_or(version.sequence)
    }

    pub(crate) fn note_sent(&mut self, write: TargetWrite) {
        let state = self.in_run.entry(write.target).or_default();
        state.sent = state.sent.max(write.version.sequence);
    }

    pub(crate) fn note_confirmed(&mut self, write: TargetWrite) {
        let state = self.in_run.entry(write.target).or_default();
        state.confirmed = state.confirmed.max(write.version.sequence);
        self.unsent.remove(&(write.target, write.version));
    }

    /// Finds a newer message that arrived between a decision and its write. `up_to` is the sequence
    /// of the copy, or the end of the stream after a direct write.
    pub(crate) fn find_race(&self, write: TargetWrite, up_to: u64) -> Option<OverwriteConflict> {
        let arrival = self.late_arrivals.get(&write.target).copied();
        if let Some(newer) = arrival.filter(|newer| *newer <= up_to) {
            // The operator is told to publish this message again, so it must be the newest.
            let newest = newer.max(self.newest_stored(write.target));
            return Some(OverwriteConflict::Newer(newest));
        }
        let gaps_count = self.rules.accepted == Safety::Safe
            && (arrival.is_some() || !self.outlives_gaps(write));
        (gaps_count && self.has_gap(write.checked_up_to, up_to))
            .then_some(OverwriteConflict::Removed)
    }

    /// The versions that may have been stored, and that an older write has replaced without this
    /// redrive writing them again.
    pub(crate) fn not_rewritten(&self) -> impl Iterator<Item = u64> {
        self.in_run
            .values()
            .filter(|state| (1..state.rewritten).contains(&state.confirmed))
            .map(|state| state.rewritten)
    }

    fn can_track(&self, target: u64) -> bool {
        self.in_stream.len() < MAX_TARGETS || self.in_stream.contains_key(&target)
    }

    fn newest_stored(&self, target: u64) -> u64 {
        self.in_stream
            .get(&target)
            .map_or(0, |state| state.newest_stored)
    }

    fn run_state(&self, target: u64) -> TargetInRun {
        self.in_run.get(&target).copied().unwrap_or_default()
    }
}

/// The version of an original, in a stream that has existed since this time.
pub(super) fn version_of(original: Identity, exists_since: Timestamp) -> Identity {
    if original.stored_at < exists_since {
        Identity {
            sequence: 0,
            ..original
        }
    } else {
        original
    }
}

//! The result of an audit.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringTreemap;

/// The most warnings that are kept.
const MAX_WARNINGS: usize = 20;

/// What has become of a sequence. Each has exactly one outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Stored,
    /// The row of its key is from a newer message.
    Superseded,
    DeadLettered,
    /// A later message of the stream is its copy.
    Redriven,
    Skipped,
    NotConsumed,
    Unsettled,
    Gone,
    Missing,
    Doubled,
}

impl Outcome {
    /// Each outcome with its name in JSON and in text.
    pub(crate) const NAMES: [(Self, &'static str, &'static str); 10] = [
        (Self::Stored, "stored", "stored"),
        (Self::Superseded, "superseded", "superseded"),
        (Self::DeadLettered, "dead_lettered", "dead-lettered"),
        (Self::Redriven, "redriven", "redriven"),
        (Self::Skipped, "skipped", "skipped"),
        (Self::NotConsumed, "not_consumed", "not for this durable"),
        (Self::Unsettled, "unsettled", "unsettled"),
        (Self::Gone, "gone", "no longer on the stream"),
        (Self::Missing, "missing", "missing"),
        (Self::Doubled, "doubled", "doubled"),
    ];
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    counts: BTreeMap<Outcome, u64>,
    pub(crate) missing: RoaringTreemap,
    pub(crate) doubled: RoaringTreemap,
    /// Of the messages that are no longer on the stream: how many the sink has.
    pub(crate) gone_stored: u64,
    /// How many others have a dead letter.
    pub(crate) gone_dead_lettered: u64,
    /// The rest of them.
    pub(crate) untraced: RoaringTreemap,
    pub(crate) warnings: Warnings,
}

impl Tally {
    pub(crate) fn count(&self, outcome: Outcome) -> u64 {
        self.counts.get(&outcome).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, sequence: u64, outcome: Outcome) {
        *self.counts.entry(outcome).or_default() += 1;
        if outcome == Outcome::Missing {
            self.missing.insert(sequence);
        } else if outcome == Outcome::Doubled {
            self.doubled.insert(sequence);
        }
    }

    pub(super) fn add_gone(&mut self, sequence: u64, is_stored: bool, has_letter: bool) {
        self.add(sequence, Outcome::Gone);
        if is_stored {
            self.gone_stored += 1;
        } else if has_letter {
            self.gone_dead_lettered += 1;
        } else {
            self.untraced.insert(sequence);
        }
    }

    pub(super) fn add_unsettled(&mut self, count: u64) {
        *self.counts.entry(Outcome::Unsettled).or_default() += count;
    }

    /// Stores runs of sequences as ranges.
    pub(super) fn compact(&mut self) {
        for sequences in [&mut self.missing, &mut self.doubled, &mut self.untraced] {
            sequences.optimize();
        }
    }
}

/// A bounded set of warnings.
#[derive(Debug, Default)]
pub(crate) struct Warnings {
    texts: BTreeSet<String>,
    is_truncated: bool,
}

impl Warnings {
    pub(super) fn add(&mut self, warning: String) {
        self.texts.insert(warning);
        if self.texts.len() > MAX_WARNINGS {
            self.texts.pop_last();
            self.is_truncated = true;
        }
    }

    pub(super) fn append(&mut self, other: Self) {
        self.is_truncated |= other.is_truncated;
        other.texts.into_iter().for_each(|text| self.add(text));
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        let more = self.is_truncated.then_some("more warnings are omitted");
        self.texts.iter().map(String::as_str).chain(more)
    }
}

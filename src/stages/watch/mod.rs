//! Notices rules and paths that do not fit the messages, such as a misspelt subject or a field that
//! a producer has renamed.
//!
//! This module watches rules. `jetstream/watch` watches the stream, and a *watcher* is a pipeline
//! without a sink.
//!
//! `subjects` and `flaws` compare the configuration with the stream and with schemas, which proves
//! a mistake. Each `probe` counts the matches of one rule or path, which only suggests one. No text
//! of these has a key or a value of a message. `unmapped` names the fields that no column reads.

mod counter;
mod declared;
mod flaws;
mod paths;
mod settings;
mod subjects;
mod unmapped;

#[cfg(test)]
mod tests;

pub(crate) use self::counter::{Horizon, MatchKind, MatchReport};
pub(super) use self::counter::{MatchCounter, SampleWeight, Sampler};
pub(super) use self::declared::DeclaredPaths;
pub(crate) use self::flaws::{Flaw, FlawKind, flaws_of_paths};
pub(super) use self::paths::{PathCounters, SinkWatch};
pub use self::settings::RuleContext;
pub(super) use self::subjects::SubjectWatch;
pub(crate) use self::subjects::{ReachableSubjects, SubjectRule, flaws_of_subjects, subject_rules};

/// A rule or path that the operator should look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RuleMismatch {
    pub(crate) role: MatchKind,
    /// Stays the same while the figures in the text change.
    pub(crate) id: String,
    pub(crate) text: String,
}

/// The mismatches that the counts show, and the rules that the stream's subjects rule out.
pub(super) fn mismatches(
    readings: &[MatchReport],
    flaws: &[Flaw],
    horizon: Horizon,
) -> Vec<RuleMismatch> {
    let mismatch = |reading: &MatchReport| {
        // A stream can still have messages of subjects that it no longer captures.
        let flaw = flaws.iter().find(|flaw| flaw.key == reading.key);
        let text = match flaw.filter(|_| reading.counts.matched == 0) {
            Some(flaw) if flaw.kind == FlawKind::ForOtherPipelines => return None,
            Some(flaw) => flaw.seen.clone(),
            None => reading.warning(horizon)?,
        };
        Some(RuleMismatch {
            role: reading.role,
            id: format!("{} {}", reading.key, reading.target),
            text,
        })
    };
    readings.iter().filter_map(mismatch).collect()
}

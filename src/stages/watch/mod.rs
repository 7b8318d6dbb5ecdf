//! Notices rules and field paths that do not fit the messages, such as a misspelt subject or a
//! field that a producer has renamed. (It is unrelated to `jetstream/watch`, which watches the
//! stream.)
//!
//! `subjects` and `flaws` compare the configuration with the stream and with schemas, which proves
//! a mistake (a [`Flaw`]). `counter` and `paths` count how often each rule or path matches (a
//! [`MatchReport`]), which only suggests a mistake. Their warnings quote nothing from a message.
//! `unmapped` names the payload fields that no column reads.

mod counter;
mod declared;
mod flaws;
mod paths;
mod settings;
mod subjects;
pub mod unmapped;

pub use self::counter::{Horizon, MatchKind, MatchReport};
pub(super) use self::counter::{MatchCounter, SampleWeight, Sampler};
pub(super) use self::declared::DeclaredPaths;
pub use self::flaws::{Flaw, FlawKind, flaws_of_paths};
pub(super) use self::paths::{PathCounters, SinkWatch};
pub use self::settings::RuleContext;
use self::settings::key_within_sink;
pub(super) use self::subjects::SubjectWatch;
pub use self::subjects::{ReachableSubjects, SubjectRule, flaws_of_subjects, subject_rules};

/// A rule or path that the operator should look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleMismatch {
    pub role: MatchKind,
    /// Identifies the warning. Unlike `text`, it stays the same while the counts change.
    pub id: String,
    pub text: String,
    pub stake: MismatchStake,
}

/// What can go wrong if a rule or path does not match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MismatchStake {
    /// Values are stored that a mask or encryption was meant to hide.
    Exposure,
    /// A column of the table stays empty.
    EmptyColumn,
    Other,
}

impl MismatchStake {
    fn of(reading: &MatchReport, readings: &[MatchReport]) -> Self {
        let rule = reading.key.split_inclusive(']').next().unwrap_or_default();
        let selects_messages = matches!(reading.role, MatchKind::Subject | MatchKind::Condition);
        let hides =
            |other: &MatchReport| other.role == MatchKind::Hide && other.key.starts_with(rule);
        let is_protective = || rule.starts_with("encryption.") || readings.iter().any(hides);
        if reading.role == MatchKind::Hide || (selects_messages && is_protective()) {
            Self::Exposure
        } else if key_within_sink(&reading.key).is_some_and(|key| key.starts_with("columns.")) {
            Self::EmptyColumn
        } else {
            Self::Other
        }
    }
}

/// Returns a warning for each rule or path that cannot match, has never matched, or has stopped
/// matching. `horizon` says whether more messages can follow.
pub(super) fn mismatches(
    readings: &[MatchReport],
    flaws: &[Flaw],
    horizon: Horizon,
) -> Vec<RuleMismatch> {
    let mismatch = |reading: &MatchReport| {
        // A match disproves a flaw: a stream can have messages of subjects it no longer captures.
        let flaw = if reading.counts.matched == 0 {
            let is_about_subject = |flaw: &&Flaw| flaw.kind != FlawKind::UnusedKey;
            let mut flaws = flaws.iter().filter(is_about_subject);
            flaws.find(|flaw| flaw.key == reading.key)
        } else {
            None
        };
        let text = match flaw {
            Some(flaw) if flaw.kind == FlawKind::ForOtherPipelines => return None,
            Some(flaw) => flaw.seen.clone(),
            None => reading.warning(horizon)?,
        };
        Some(RuleMismatch {
            role: reading.role,
            id: format!("{} {}", reading.key, reading.target),
            text,
            stake: MismatchStake::of(reading, readings),
        })
    };
    // The subject of such a rule does match, so no reading shows the flaw.
    let unused_keys = flaws.iter().filter(|flaw| flaw.kind == FlawKind::UnusedKey);
    let unused_keys = unused_keys.map(|flaw| RuleMismatch {
        role: MatchKind::Subject,
        id: flaw.key.clone(),
        text: flaw.seen.clone(),
        stake: MismatchStake::Other,
    });
    let mismatches = readings.iter().filter_map(mismatch);
    mismatches.chain(unused_keys).collect()
}

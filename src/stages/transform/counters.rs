//! Counts how often the conditions and field paths of one transform rule match, so that jetsink can
//! warn of those that never do. The fields are named after the rule's settings.

use super::settings::RuleSettings;
use crate::watch::{MatchCounter, MatchKind, MatchReport, PathCounters, Sampler};

#[derive(Debug)]
pub(super) struct RuleCounters {
    /// Chooses the messages that are counted.
    pub(super) sampler: Sampler,
    pub(super) when: Option<MatchCounter>,
    pub(super) keep_paths: PathCounters,
    pub(super) keep: Option<MatchCounter>,
    pub(super) payload_paths: PathCounters,
    /// The paths that `set`, `only` and `set_headers` read. These steps all see the same body.
    pub(super) set_paths: PathCounters,
    /// One counter for each path of `hash`, `mask` and `remove`, in the order of the rule's
    /// redactions.
    pub(super) redactions: Vec<MatchCounter>,
}

impl RuleCounters {
    /// Creates the counters of the rule with the configuration key `key`, such as
    /// `transform.rules[0]`.
    pub(super) fn new(key: &str, rule: &RuleSettings) -> Self {
        let mut keep_paths = PathCounters::default();
        let keep = rule.keep.as_ref().map(|keep| {
            let key = format!("{key}.keep");
            keep_paths.add(&key, &keep.outline());
            MatchCounter::new(MatchKind::Keep, key, keep.to_string())
        });
        let mut payload_paths = PathCounters::default();
        if let Some(payload) = &rule.payload {
            payload_paths.add(&format!("{key}.payload"), &payload.outline());
        }
        let mut set_paths = PathCounters::default();
        for assignment in &rule.set {
            let key = format!("{key}.set.{}", assignment.key);
            set_paths.add(&key, &assignment.outline());
        }
        if let Some(only) = &rule.only {
            set_paths.add(&format!("{key}.only"), &only.outline());
        }
        for header in &rule.set_headers {
            let key = format!("{key}.set_headers.{}", header.name);
            set_paths.add(&key, &header.value.outline());
        }
        let redactions = rule.redactions.iter().map(|redaction| {
            let key = format!("{key}.{}", redaction.method.key());
            MatchCounter::new(MatchKind::Hide, key, redaction.path.clone())
        });
        Self {
            sampler: Sampler::default(),
            when: rule.when.as_ref().map(|when| {
                MatchCounter::new(
                    MatchKind::Condition,
                    format!("{key}.when"),
                    when.to_string(),
                )
            }),
            keep_paths,
            // A `keep` that is written as `false` skips everything on purpose, and needs no warning.
            keep: if rule.skips_all() { None } else { keep },
            payload_paths,
            set_paths,
            redactions: redactions.collect(),
        }
    }

    /// Returns a snapshot of every counter.
    pub(super) fn readings(&self) -> impl Iterator<Item = MatchReport> {
        (self.when.iter().map(MatchCounter::reading))
            .chain(self.keep_paths.readings())
            .chain(self.keep.iter().map(MatchCounter::reading))
            .chain(self.payload_paths.readings())
            .chain(self.set_paths.readings())
            .chain(self.redactions.iter().map(MatchCounter::reading))
    }
}

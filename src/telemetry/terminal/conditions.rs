//! Finds the warnings and the reasons for not being ready that begin or end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::clock::Timestamp;
use crate::diagnostics::{Lifetime, NotReady, Warning};
use crate::telemetry::{ActiveCondition, Health};

/// A condition is shown once it is this old. By then its cause is in the log, if it gets there.
const MIN_AGE: Duration = Duration::from_millis(200);
/// These are steps in the life of a pipeline, and not problems.
const STEPS: [NotReady; 3] = [NotReady::Starting, NotReady::Draining, NotReady::Stopped];
/// These reasons hide other conditions, which have not ended for that.
const HIDING: [NotReady; 3] = [
    NotReady::Disconnected,
    NotReady::Draining,
    NotReady::Stopped,
];

/// The reasons that have begun since the last update, with their details. A short outage can be
/// over before the next update sees it in `Health`.
pub(super) type AnnouncedReasons = BTreeMap<NotReady, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HealthCondition {
    NotReady(NotReady),
    Warning(Warning),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ConditionChange {
    /// The text has the details.
    Began(HealthCondition, String),
    Ended(HealthCondition),
}

impl HealthCondition {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::NotReady(reason) => reason.row().title,
            Self::Warning(warning) => warning.row().title,
        }
    }

    /// The warning about an event, such as a loss, expires without anything having been repaired.
    fn has_an_end(self) -> bool {
        match self {
            Self::NotReady(_) | Self::Warning(Warning::StreamUnseen) => true,
            Self::Warning(Warning::MessagesLost) => false,
            Self::Warning(warning) => warning.row().lifetime != Lifetime::Event,
        }
    }
}

/// The conditions of one pipeline that have begun and not ended.
#[derive(Debug, Default)]
pub(super) struct ShownConditions(BTreeSet<HealthCondition>);

impl ShownConditions {
    pub(super) fn update(
        &mut self,
        announced: AnnouncedReasons,
        health: &Health,
        now: Timestamp,
    ) -> Vec<ConditionChange> {
        let active = active_conditions(health);
        let mut changes = Vec::new();
        for (reason, detail) in announced {
            let condition = HealthCondition::NotReady(reason);
            if !STEPS.contains(&reason) && self.0.insert(condition) {
                changes.push(ConditionChange::Began(condition, detail));
            }
        }
        if !HIDING.into_iter().any(|reason| health.has_reason(reason)) {
            let ended = self
                .0
                .iter()
                .copied()
                .filter(|shown| !active.contains_key(shown) && shown.has_an_end());
            changes.extend(ended.map(ConditionChange::Ended));
            self.0.retain(|shown| active.contains_key(shown));
        }
        for (condition, ActiveCondition { detail, since }) in active {
            let is_explained = matches!(condition, HealthCondition::NotReady(reason) if health.is_consequence(reason));
            if !is_explained && since.plus(MIN_AGE) <= now && self.0.insert(condition) {
                changes.push(ConditionChange::Began(condition, detail));
            }
        }
        changes
    }
}

fn active_conditions(health: &Health) -> BTreeMap<HealthCondition, ActiveCondition> {
    let reasons = health.active_reasons().into_iter();
    let reasons = reasons
        .filter(|(reason, _)| !STEPS.contains(reason))
        .map(|(reason, active)| (HealthCondition::NotReady(reason), active));
    let warnings = health.warnings().into_iter();
    let warnings = warnings.map(|(warning, active)| (HealthCondition::Warning(warning), active));
    reasons.chain(warnings).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_between_two_updates_has_an_end() {
        let announced = AnnouncedReasons::from([(NotReady::SinkDown, "refused".into())]);
        let changes = ShownConditions::default().update(announced, &Health::new(), Timestamp(0));
        let outage = HealthCondition::NotReady(NotReady::SinkDown);
        assert_eq!(
            changes,
            [
                ConditionChange::Began(outage, "refused".into()),
                ConditionChange::Ended(outage)
            ]
        );
    }

    #[test]
    fn an_outage_begins_and_ends_once_and_a_loss_never_ends() {
        let health = Health::new();
        let mut shown = ShownConditions::default();
        let mut changes = || shown.update(AnnouncedReasons::new(), &health, Timestamp(i64::MAX));
        let outage = HealthCondition::NotReady(NotReady::SinkDown);
        health.not_ready(NotReady::SinkDown, "refused");
        assert_eq!(
            changes(),
            [ConditionChange::Began(outage, "refused".into())]
        );
        assert!(changes().is_empty());
        health.clear(NotReady::SinkDown);
        assert_eq!(changes(), [ConditionChange::Ended(outage)]);

        health.raise(Warning::RemovedUnread, "", "3 messages");
        assert_eq!(changes().len(), 1);
        health.end_warning(Warning::RemovedUnread);
        assert!(changes().is_empty());
    }
}

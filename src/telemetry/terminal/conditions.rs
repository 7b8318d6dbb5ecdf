//! Finds the warnings and the reasons for not being ready that begin or end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_diagnostics::{Code, Finding, Lifetime, NotReady};

use crate::Health;

/// A condition is shown once it is this old. By then its cause is in the log, if it gets there.
const MIN_AGE: Duration = Duration::from_millis(200);
/// These are steps in the life of a pipeline, and not problems.
const STEPS: [Code; 3] = [Code::Starting, Code::Draining, Code::Stopped];
/// These reasons hide other conditions, which have not ended for that.
const HIDING: [NotReady; 3] = [
    NotReady::Disconnected,
    NotReady::Draining,
    NotReady::Stopped,
];

/// The reasons that have begun since the last update, with their details. A short outage can be
/// over before the next update sees it in `Health`.
pub(super) type AnnouncedReasons = BTreeMap<Code, String>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ConditionChange {
    /// The text has the details.
    Began(Code, String),
    Ended(Code),
}

/// The warning about an event, such as a loss, expires without anything having been repaired.
fn has_an_end(code: Code) -> bool {
    code == Code::StreamUnseen || (code != Code::MessagesLost && code.lifetime() != Lifetime::Event)
}

/// The conditions of one pipeline that have begun and not ended.
#[derive(Debug, Default)]
pub(super) struct ShownConditions(BTreeSet<Code>);

impl ShownConditions {
    pub(super) fn update(
        &mut self,
        announced: AnnouncedReasons,
        health: &Health,
        now: Timestamp,
    ) -> Vec<ConditionChange> {
        let mut active = health.findings();
        active.retain(|(finding, _)| !STEPS.contains(&finding.code));
        let mut changes = Vec::new();
        for (code, detail) in announced {
            if !STEPS.contains(&code) && self.0.insert(code) {
                changes.push(ConditionChange::Began(code, detail));
            }
        }
        if !HIDING.into_iter().any(|reason| health.has_reason(reason)) {
            let lasts = |code: &Code| active.iter().any(|(finding, _)| finding.code == *code);
            let ended = self
                .0
                .iter()
                .copied()
                .filter(|code| !lasts(code) && has_an_end(*code));
            changes.extend(ended.map(ConditionChange::Ended));
            self.0.retain(lasts);
        }
        for (Finding { code, seen, .. }, since) in active {
            let is_explained = code
                .reason()
                .is_some_and(|reason| health.is_consequence(reason));
            if !is_explained && since.plus(MIN_AGE) <= now && self.0.insert(code) {
                changes.push(ConditionChange::Began(code, seen));
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use jetsink_diagnostics::Warning;

    use super::*;

    #[test]
    fn an_outage_between_two_updates_has_an_end() {
        let announced = AnnouncedReasons::from([(Code::SinkDown, "refused".into())]);
        let changes = ShownConditions::default().update(announced, &Health::new(), Timestamp(0));
        let outage = Code::SinkDown;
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
        let outage = Code::SinkDown;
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

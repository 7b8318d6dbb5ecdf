//! Subjects that have no rule, although other subjects are hidden or encrypted.

use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_stages::coverage::{RuleCoverage, Section};
use jetsink_stages::watch::ReachableSubjects;

use super::harm::{Harm, HarmKind};

/// The sections with such a gap that `consumer.accept` does not permit.
#[derive(Clone, Debug, Default)]
pub(super) struct Gaps(Vec<RuleCoverage>);

impl Gaps {
    pub(super) fn of(settings: &Settings) -> Self {
        let mut sections = RuleCoverage::of(&settings.gate, &settings.rule_context);
        sections.retain(|section| !harm(section, "").is_accepted(&settings.consumer));
        Self(sections)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the pipeline stops before a message that matches no encryption rule.
    pub(super) fn needs_encryption_rule(&self, reach: &ReachableSubjects) -> bool {
        let mut sections = self.0.iter();
        sections.any(|gap| gap.section == Section::Encryption && gap.protects_some_of(reach))
    }

    /// The harms to the messages that can reach the pipeline.
    pub(super) fn within(&self, reach: &ReachableSubjects) -> Vec<Harm> {
        let sections = self
            .0
            .iter()
            .filter(|section| section.protects_some_of(reach));
        let harms = sections.filter_map(|section| {
            let subjects = section.uncovered(reach).join(", ");
            let messages = format!("messages of {subjects} can match");
            (!subjects.is_empty()).then(|| harm(section, &messages))
        });
        harms.collect()
    }

    /// The harms to a message with this subject. `reach` is called only if it matches no rule.
    pub(super) fn of_subject(
        &self,
        subject: &str,
        reach: impl Fn() -> ReachableSubjects,
    ) -> Vec<Harm> {
        let is_open = |section: &&RuleCoverage| {
            !section.covers(subject) && section.protects_some_of(&reach())
        };
        let message = || format!("a message of {} matches", on_one_line(subject));
        let sections = self.0.iter().filter(is_open);
        sections.map(|section| harm(section, &message())).collect()
    }
}

fn harm(coverage: &RuleCoverage, messages: &str) -> Harm {
    let (kind, section, state, no_protection) = match coverage.section {
        Section::Transform => (HarmKind::SubjectsUnmasked, "transform", "unmasked", "empty"),
        Section::Encryption => (
            HarmKind::SubjectsUnencrypted,
            "encryption",
            "unencrypted",
            "just enabled = false",
        ),
    };
    let subjects = coverage.subjects.iter().map(ToString::to_string);
    Harm {
        kind,
        mark: Vec::from_iter(subjects).join("\n"),
        seen: format!("{messages} no {section} rule, and would be stored {state}"),
        remedy: format!(
            "add a last [[{section}.rules]] without a subject, which is {no_protection} if there is nothing to protect"
        ),
    }
}

//! Subjects that have no rule, although other subjects are hidden or encrypted.

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_stages::coverage::{RuleCoverage, Section};
use jetsink_stages::watch::ReachableSubjects;

use super::acceptance::{Scope, subjects};
use super::harm::{Harm, HarmKind};

/// The sections with such a gap.
#[derive(Clone, Debug)]
pub(super) struct Gaps(Vec<Gap>);

#[derive(Clone, Debug)]
struct Gap {
    rules: RuleCoverage,
    /// The subjects that `consumer.accept` permits to have no rule.
    accepted: Vec<SubjectPattern>,
}

impl Gaps {
    pub(super) fn of(settings: &Settings) -> Self {
        let sections = RuleCoverage::of(&settings.gate, &settings.rule_context);
        let gaps = sections.into_iter().map(|rules| Gap {
            accepted: subjects(kind_of(&rules).name(), &settings.consumer.accept).collect(),
            rules,
        });
        Self(gaps.collect())
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the pipeline stops before each message that matches no encryption rule.
    pub(super) fn needs_encryption_rule(&self, reach: &ReachableSubjects) -> bool {
        self.0.iter().any(|Gap { rules, accepted }| {
            rules.section == Section::Encryption
                && accepted.is_empty()
                && rules.protects_some_of(reach)
        })
    }

    /// The harms to the messages that can reach the pipeline.
    pub(super) fn within(&self, reach: &ReachableSubjects) -> Vec<Harm> {
        let sections = self
            .0
            .iter()
            .map(|gap| &gap.rules)
            .filter(|section| section.protects_some_of(reach));
        let harms = sections.filter_map(|section| {
            let subjects = section.uncovered(reach);
            let names = Vec::from_iter(subjects.iter().map(SubjectPattern::as_str));
            let messages = format!("messages of {} can match", names.join(", "));
            (!subjects.is_empty()).then(|| harm(section, &messages, subjects))
        });
        harms.collect()
    }

    /// The harms to a message with this subject that are not accepted. `reach` is called only if it
    /// matches no rule.
    pub(super) fn of_subject(
        &self,
        subject: &str,
        reach: impl Fn() -> ReachableSubjects,
    ) -> Vec<Harm> {
        let open = self.0.iter().filter(|Gap { rules, accepted }| {
            !rules.covers(subject)
                && !accepted.iter().any(|pattern| pattern.matches(subject))
                && rules.protects_some_of(&reach())
        });
        let harms = open.map(|gap| {
            let message = format!("a message of {} matches", on_one_line(subject));
            let own = SubjectPattern::parse(subject);
            let own = own.unwrap_or_else(|_| SubjectPattern::everything());
            harm(&gap.rules, &message, vec![own])
        });
        harms.collect()
    }
}

const fn kind_of(coverage: &RuleCoverage) -> HarmKind {
    match coverage.section {
        Section::Transform => HarmKind::SubjectsUnmasked,
        Section::Encryption => HarmKind::SubjectsUnencrypted,
    }
}

fn harm(coverage: &RuleCoverage, messages: &str, subjects: Vec<SubjectPattern>) -> Harm {
    let (section, state, no_protection) = match coverage.section {
        Section::Transform => ("transform", "unmasked", "empty"),
        Section::Encryption => ("encryption", "unencrypted", "just enabled = false"),
    };
    Harm {
        kind: kind_of(coverage),
        scope: Scope::Subjects(subjects),
        seen: format!("{messages} no {section} rule, and would be stored {state}"),
        remedy: format!(
            "add a last [[{section}.rules]] without a subject, which is {no_protection} if there is nothing to protect"
        ),
    }
}

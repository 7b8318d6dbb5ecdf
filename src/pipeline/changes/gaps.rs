//! Messages that the rules would not protect: no rule takes them, although others are hidden or
//! encrypted, or their rule moves a hidden value past its mask.

use jetsink_base::position::Position;
use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_delivery::Rejection;
use jetsink_message::record::Record;
use jetsink_stages::Gate;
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

    /// Whether [`of_message`](Self::of_message) can find anything.
    pub(super) fn can_stop_a_message(&self, gate: &Gate) -> bool {
        !self.0.is_empty() || gate.can_bypass_masks()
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

    /// The harms to this message that are not accepted. `reach` is called only if it matches no rule.
    pub(super) fn of_message(
        &self,
        record: &Record,
        gate: &Gate,
        reach: impl Fn() -> ReachableSubjects,
    ) -> Vec<Harm> {
        let subject = &record.subject;
        let open = self.0.iter().filter(|Gap { rules, accepted }| {
            !accepted.iter().any(|pattern| pattern.matches(subject))
                && !rules.covers(record, gate)
                && rules.protects_some_of(&reach())
        });
        let harms = open.map(|gap| {
            let message = format!("a message of {} matches", on_one_line(subject));
            let own = SubjectPattern::parse(subject);
            let own = own.unwrap_or_else(|_| SubjectPattern::everything());
            harm(&gap.rules, &message, vec![own])
        });
        harms.chain(gate.mask_bypass(record).map(bypass)).collect()
    }
}

fn bypass(rejection: Rejection) -> Harm {
    Harm {
        kind: HarmKind::MaskBypassed,
        scope: match rejection.position {
            Some(Position::Path(path)) => Scope::name(path),
            Some(_) | None => Scope::Unacceptable,
        },
        seen: format!("a message would be stored unmasked ({})", rejection.detail),
        remedy: "hide the path that the value has after payload too".to_owned(),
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
    let has_condition = subjects.iter().any(|open| coverage.has_condition_on(open));
    let cause = if has_condition {
        " (a when can be false)"
    } else {
        ""
    };
    Harm {
        kind: kind_of(coverage),
        scope: Scope::Subjects(subjects),
        seen: format!("{messages} no {section} rule{cause}, and would be stored {state}"),
        remedy: format!(
            "add a last [[{section}.rules]] without a subject, which is {no_protection} if there is nothing to protect"
        ),
    }
}

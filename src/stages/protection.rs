//! What the transform hides, the encryption covers and the checks keep out, and which of that other
//! settings would expose.
//!
//! The first matching rule applies, so the comparison goes subject by subject.

use std::collections::{BTreeMap, BTreeSet};

use jetsink_base::subject::SubjectPattern;
use serde::{Deserialize, Serialize};

use super::GateSettings;
use super::authenticity::Authenticity;
use super::policy::Policy;
pub use super::transform::HiddenValue;
use super::transform::HidingRule;
use super::watch::ReachableSubjects;

/// The rules that keep values out of a destination, without keys and expressions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Protection {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hidden: Vec<HidingRule>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    encrypted: Vec<GuardedSubject>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    signed: Vec<GuardedSubject>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    policy: Vec<GuardedSubject>,
}

/// A rule that applies a stage to its subjects, or exempts them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct GuardedSubject {
    subject: SubjectPattern,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    exempt: bool,
}

impl GuardedSubject {
    /// If a stage rejects the subjects without a rule, it guards those too.
    fn list<'a>(
        rules: impl Iterator<Item = (&'a SubjectPattern, bool)>,
        rejects_unmatched: bool,
    ) -> Vec<Self> {
        let rules = rules.map(|(subject, exempt)| (subject.clone(), exempt));
        rules
            .chain(rejects_unmatched.then(|| (SubjectPattern::everything(), false)))
            .map(|(subject, exempt)| Self { subject, exempt })
            .collect()
    }
}

/// Values that are protected, or no longer are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProtectedValues {
    /// Each hidden value, with the subjects concerned.
    pub hidden: BTreeMap<HiddenValue, Vec<SubjectPattern>>,
    pub encrypted: Vec<SubjectPattern>,
    /// The subjects whose messages need a signature.
    pub signed: Vec<SubjectPattern>,
    /// The subjects on which a policy is enforced.
    pub under_policy: Vec<SubjectPattern>,
}

impl Protection {
    pub fn of(settings: &GateSettings) -> Self {
        let signed = match &settings.authenticity {
            Authenticity::Required(check) => {
                let rules = check.rules.iter();
                let rules = rules.map(|rule| (&rule.subject, rule.signature.is_none()));
                GuardedSubject::list(rules, !check.allow_unmatched)
            }
            Authenticity::NotRequired => Vec::new(),
        };
        let policy = match &settings.policy {
            Policy::Required(check) if !check.only_warns => {
                let rules = check.rules.iter().map(|rule| (&rule.subject, false));
                GuardedSubject::list(rules, !check.allow_unmatched)
            }
            Policy::Required(_) | Policy::NotRequired => Vec::new(),
        };
        Self {
            hidden: settings.transform.hiding_rules(),
            encrypted: GuardedSubject::list(settings.encryption.subjects_and_exemptions(), false),
            signed,
            policy,
        }
    }

    /// Everything that these rules protect.
    pub fn values(&self) -> ProtectedValues {
        self.exposed_by(&Self::default(), &ReachableSubjects::default())
    }

    /// What these rules protect, and `successor` does not.
    pub fn exposed_by(&self, successor: &Self, reach: &ReachableSubjects) -> ProtectedValues {
        let mut exposed = ProtectedValues::default();
        if self == successor {
            return exposed;
        }
        let fallback = HidingRule::hiding_nothing();
        for subjects in self.regions(successor, reach) {
            for (before, after, lost) in [
                (
                    &self.encrypted,
                    &successor.encrypted,
                    &mut exposed.encrypted,
                ),
                (&self.signed, &successor.signed, &mut exposed.signed),
                (&self.policy, &successor.policy, &mut exposed.under_policy),
            ] {
                if guards(before, &subjects) && !guards(after, &subjects) {
                    add_pattern(lost, &subjects);
                }
            }
            let before = self.rules_for(&subjects, &fallback);
            let after = successor.rules_for(&subjects, &fallback);
            // The paths of a rule that selects refer to its new payload already.
            let was_reshaped = before.iter().any(|rule| rule.selects);
            for value in before.iter().flat_map(|rule| rule.recorded()) {
                // Which of several conditional rules applies is not known. So a value is exposed if
                // all rules hid it and one no longer does, or if no rule hides it any more.
                let hides = |rule: &&HidingRule| {
                    rule.hides(&value) && (was_reshaped || !rule.moves(&value))
                };
                let was_certain = before.iter().all(hides);
                if !after.iter().any(hides) || (was_certain && !after.iter().all(hides)) {
                    add_pattern(exposed.hidden.entry(value).or_default(), &subjects);
                }
            }
        }
        exposed
    }

    /// The hidden values of the reachable subjects.
    pub fn hidden_values(&self, reach: &ReachableSubjects) -> ProtectedValues {
        self.hidden_in(self.regions(self, reach))
    }

    /// The hidden values of the payloads that are not encrypted. `needs_encryption_rule`: a message
    /// without such a rule does not get into the pipeline.
    pub fn hidden_in_plain_payloads(
        &self,
        reach: &ReachableSubjects,
        needs_encryption_rule: bool,
    ) -> ProtectedValues {
        let mut regions = self.regions(self, reach);
        regions.retain(|subjects| {
            first_rule(&self.encrypted, subjects).map_or(!needs_encryption_rule, |rule| rule.exempt)
        });
        let mut values = self.hidden_in(regions);
        values.hidden.retain(|value, _| value.is_in_payload());
        values
    }

    fn hidden_in(&self, regions: BTreeSet<SubjectPattern>) -> ProtectedValues {
        let mut values = ProtectedValues::default();
        let fallback = HidingRule::hiding_nothing();
        for subjects in regions {
            let rules = self.rules_for(&subjects, &fallback);
            for value in rules.into_iter().flat_map(|rule| &rule.hidden) {
                add_pattern(values.hidden.entry(value.clone()).or_default(), &subjects);
            }
        }
        values
    }

    /// Replaces each path by a short digest.
    pub fn digest_names(&mut self) {
        self.hidden.iter_mut().for_each(HidingRule::digest_names);
    }

    /// The reachable subjects that a rule of each side has in common.
    fn regions(&self, other: &Self, reach: &ReachableSubjects) -> BTreeSet<SubjectPattern> {
        let common = SubjectPattern::intersections(&self.subjects(), &other.subjects());
        SubjectPattern::intersections(&common, &reach.patterns())
    }

    fn subjects(&self) -> BTreeSet<SubjectPattern> {
        let hidden = self.hidden.iter().map(|rule| &rule.subject);
        let guarded = [&self.encrypted, &self.signed, &self.policy].into_iter();
        let guarded = guarded.flatten().map(|rule| &rule.subject);
        let subjects = hidden.chain(guarded).cloned();
        subjects.chain([SubjectPattern::everything()]).collect()
    }

    /// The rules that can apply to all these subjects, up to the first without a condition.
    fn rules_for<'a>(
        &'a self,
        subjects: &SubjectPattern,
        fallback: &'a HidingRule,
    ) -> Vec<&'a HidingRule> {
        let mut is_reachable = true;
        let rules = self.hidden.iter().chain([fallback]);
        rules
            .filter(|rule| rule.subject.covers(subjects))
            .take_while(|rule| std::mem::replace(&mut is_reachable, rule.conditional))
            .collect()
    }
}

fn guards(rules: &[GuardedSubject], subjects: &SubjectPattern) -> bool {
    first_rule(rules, subjects).is_some_and(|rule| !rule.exempt)
}

fn first_rule<'a>(
    rules: &'a [GuardedSubject],
    subjects: &SubjectPattern,
) -> Option<&'a GuardedSubject> {
    rules.iter().find(|rule| rule.subject.covers(subjects))
}

/// Keeps only the widest patterns.
fn add_pattern(patterns: &mut Vec<SubjectPattern>, added: &SubjectPattern) {
    if !patterns.iter().any(|pattern| pattern.covers(added)) {
        patterns.retain(|pattern| !added.covers(pattern));
        patterns.push(added.clone());
    }
}

//! What the transform hides and the encryption covers, and which of that other settings would expose.
//!
//! In both sections the first matching rule applies, so the comparison goes subject by subject.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::GateSettings;
pub(crate) use super::transform::HiddenValue;
use super::transform::HidingRule;
use super::watch::ReachableSubjects;
use crate::base::subject::SubjectPattern;

/// The rules that keep values out of a destination, without keys and expressions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Protection {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hidden: Vec<HidingRule>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    encrypted: Vec<EncryptedSubject>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct EncryptedSubject {
    subject: SubjectPattern,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    exempt: bool,
}

/// Values that are protected, or no longer are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProtectedValues {
    /// Each hidden value, with the subjects concerned.
    pub(crate) hidden: BTreeMap<HiddenValue, Vec<SubjectPattern>>,
    pub(crate) encrypted: Vec<SubjectPattern>,
}

impl Protection {
    pub(crate) fn of(settings: &GateSettings) -> Self {
        let encrypted = settings.encryption.subjects_and_exemptions();
        let encrypted = encrypted.map(|(subject, exempt)| EncryptedSubject {
            subject: subject.clone(),
            exempt,
        });
        Self {
            hidden: settings.transform.hiding_rules(),
            encrypted: encrypted.collect(),
        }
    }

    /// Everything that these rules protect.
    pub(crate) fn values(&self) -> ProtectedValues {
        self.exposed_by(&Self::default(), &ReachableSubjects::default())
    }

    /// What these rules protect, and `successor` does not.
    pub(crate) fn exposed_by(
        &self,
        successor: &Self,
        reach: &ReachableSubjects,
    ) -> ProtectedValues {
        let mut exposed = ProtectedValues::default();
        if self == successor {
            return exposed;
        }
        let fallback = HidingRule::hiding_nothing();
        for subjects in self.regions(successor, reach) {
            if self.encrypts(&subjects) && !successor.encrypts(&subjects) {
                add_pattern(&mut exposed.encrypted, &subjects);
            }
            let before = self.rules_for(&subjects, &fallback);
            let after = successor.rules_for(&subjects, &fallback);
            for value in before.iter().flat_map(|rule| rule.hidden()) {
                // Which of several conditional rules applies is not known. So a value is exposed if
                // all rules hid it and one no longer does, or if no rule hides it any more.
                let hides = |rule: &&HidingRule| rule.hides(&value);
                let was_certain = before.iter().all(hides);
                if !after.iter().any(hides) || (was_certain && !after.iter().all(hides)) {
                    add_pattern(exposed.hidden.entry(value).or_default(), &subjects);
                }
            }
        }
        exposed
    }

    /// Replaces each path by a short digest.
    pub(crate) fn digest_names(&mut self) {
        self.hidden.iter_mut().for_each(HidingRule::digest_names);
    }

    /// The reachable subjects that a rule of each side has in common.
    fn regions(&self, other: &Self, reach: &ReachableSubjects) -> BTreeSet<SubjectPattern> {
        let common = SubjectPattern::intersections(&self.subjects(), &other.subjects());
        SubjectPattern::intersections(&common, &reach.patterns())
    }

    fn subjects(&self) -> BTreeSet<SubjectPattern> {
        let hidden = self.hidden.iter().map(|rule| &rule.subject);
        let encrypted = self.encrypted.iter().map(|rule| &rule.subject);
        let subjects = hidden.chain(encrypted).cloned();
        subjects.chain([SubjectPattern::everything()]).collect()
    }

    fn encrypts(&self, subjects: &SubjectPattern) -> bool {
        let mut rules = self.encrypted.iter();
        let first = rules.find(|rule| rule.subject.covers(subjects));
        first.is_some_and(|rule| !rule.exempt)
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

impl ProtectedValues {
    pub(crate) fn is_empty(&self) -> bool {
        self.hidden.is_empty() && self.encrypted.is_empty()
    }
}

/// Keeps only the widest patterns.
fn add_pattern(patterns: &mut Vec<SubjectPattern>, added: &SubjectPattern) {
    if !patterns.iter().any(|pattern| pattern.covers(added)) {
        patterns.retain(|pattern| !added.covers(pattern));
        patterns.push(added.clone());
    }
}

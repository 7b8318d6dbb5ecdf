//! Which subjects the rules of a section cover, if some of those rules hide or encrypt.

use jetsink_base::subject::SubjectPattern;

use super::GateSettings;
use super::watch::{ReachableSubjects, RuleContext};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Transform,
    Encryption,
}

/// A section that protects some subjects, and has no rule for all subjects.
#[derive(Clone, Debug)]
pub struct RuleCoverage {
    pub section: Section,
    /// The subject of each rule.
    subjects: Vec<SubjectPattern>,
    /// The subjects of the rules that hide or encrypt.
    protected: Vec<SubjectPattern>,
    is_inherited: bool,
}

impl RuleCoverage {
    pub fn of(settings: &GateSettings, context: &RuleContext) -> Vec<Self> {
        let (transform, encryption) = (&settings.transform, &settings.encryption);
        let encrypted = encryption.subjects_and_exemptions();
        let encrypted =
            encrypted.filter_map(|(subject, is_exempt)| (!is_exempt).then_some(subject));
        let mut sections = vec![
            Self {
                section: Section::Transform,
                subjects: transform.subjects().cloned().collect(),
                protected: transform.redacted_subjects().cloned().collect(),
                is_inherited: context.is_inherited("transform"),
            },
            Self {
                section: Section::Encryption,
                subjects: encryption.subjects().cloned().collect(),
                protected: encrypted.cloned().collect(),
                is_inherited: context.is_inherited("encryption"),
            },
        ];
        sections.retain(|section| {
            !section.protected.is_empty()
                && !section.subjects.contains(&SubjectPattern::everything())
        });
        sections
    }

    /// A shared file can have rules that are all for other pipelines. In the pipeline's own file, a rule
    /// that matches nothing has a misspelt subject.
    pub fn protects_some_of(&self, reach: &ReachableSubjects) -> bool {
        let is_protected =
            |reachable: &SubjectPattern| self.protected.iter().any(|rule| rule.overlaps(reachable));
        !self.is_inherited || reach.patterns().iter().any(is_protected)
    }

    pub fn covers(&self, subject: &str) -> bool {
        self.subjects.iter().any(|rule| rule.matches(subject))
    }

    /// The reachable patterns that have a subject without a rule.
    pub fn uncovered(&self, reach: &ReachableSubjects) -> Vec<SubjectPattern> {
        let patterns = reach.patterns().into_iter();
        patterns
            .filter(|pattern| !self.covers_all(pattern))
            .collect()
    }

    /// Several rules can share the work, as `a.*` and `a.*.>` do for `a.>`.
    fn covers_all(&self, pattern: &SubjectPattern) -> bool {
        if self.subjects.iter().any(|rule| rule.covers(pattern)) {
            return true;
        }
        let Some(prefix) = pattern.as_str().strip_suffix('>') else {
            return false;
        };
        // Each step needs a rule that is one token longer, so the recursion ends.
        [format!("{prefix}*"), format!("{prefix}*.>")]
            .iter()
            .all(|part| SubjectPattern::parse(part).is_ok_and(|part| self.covers_all(&part)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_covered_by_one_rule_or_by_several_lengths() {
        for (rules, expected) in [
            (&["a.>"][..], true),
            (&["a.*", "a.*.>"], true),
            (&["a.*"], false),
            (&["a.*", "a.*.*"], false),
            (&["a.b", "a.*.>"], false),
        ] {
            let parse = |text: &&str| SubjectPattern::parse(text).unwrap();
            let coverage = RuleCoverage {
                section: Section::Transform,
                subjects: rules.iter().map(parse).collect(),
                protected: Vec::new(),
                is_inherited: false,
            };
            assert_eq!(coverage.covers_all(&parse(&"a.>")), expected, "{rules:?}");
        }
    }
}

//! Which subjects the rules of a section cover, if some of those rules hide or encrypt.

use jetsink_base::subject::SubjectPattern;
use jetsink_message::record::Record;

use super::transform::RuleScope;
use super::watch::{ReachableSubjects, RuleContext};
use super::{Gate, GateSettings};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Transform,
    Encryption,
}

/// A section that protects some subjects, and has no rule for all subjects.
#[derive(Clone, Debug)]
pub struct RuleCoverage {
    pub section: Section,
    /// The subject of each rule without `when`.
    subjects: Vec<SubjectPattern>,
    /// The subject of each rule with `when`, which a message can fail.
    conditional: Vec<SubjectPattern>,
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
        let subjects_of = |is_chosen: fn(&RuleScope<'_>) -> bool| {
            let rules = transform.rule_scopes().filter(is_chosen);
            rules.map(|rule| rule.subject.clone()).collect()
        };
        let mut sections = vec![
            Self {
                section: Section::Transform,
                subjects: subjects_of(|rule| !rule.has_condition),
                conditional: subjects_of(|rule| rule.has_condition),
                protected: subjects_of(|rule| rule.hides),
                is_inherited: context.is_inherited("transform"),
            },
            Self {
                section: Section::Encryption,
                subjects: encryption.subjects().cloned().collect(),
                conditional: Vec::new(),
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

    /// Whether a rule takes this message. The `gate` has the rules of this section.
    pub fn covers(&self, record: &Record, gate: &Gate) -> bool {
        let matches = |rule: &SubjectPattern| rule.matches(&record.subject);
        self.subjects.iter().any(matches)
            || (self.conditional.iter().any(matches) && gate.meets_a_condition(record))
    }

    /// Whether some of these subjects have a rule with `when`.
    pub fn has_condition_on(&self, subjects: &SubjectPattern) -> bool {
        self.conditional.iter().any(|rule| rule.overlaps(subjects))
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
                conditional: Vec::new(),
                protected: Vec::new(),
                is_inherited: false,
            };
            assert_eq!(coverage.covers_all(&parse(&"a.>")), expected, "{rules:?}");
        }
    }
}

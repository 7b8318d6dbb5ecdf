//! Finds rules whose subject pattern matches no message. [`flaws_of_subjects`] compares the
//! patterns with the stream's subjects and the consumer's filters. [`SubjectWatch`] counts the
//! matches in a sample of the actual messages.

use std::collections::BTreeSet;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text;
use jetsink_jetstream::api::StreamConfig;
use jetsink_message::envelope::Envelope;

use super::counter::{MatchCounter, MatchKind, MatchReport, Sampler};
use super::flaws::{Flaw, FlawKind};
use super::settings::RuleContext;
use crate::GateSettings;
use crate::authenticity::Authenticity;
use crate::policy::Policy;

/// A rule of any stage.
#[derive(Clone, Debug)]
pub struct SubjectRule {
    pub section: &'static str,
    index: usize,
    pub subject: SubjectPattern,
    /// The rule has `when`, so its subject alone does not say which messages it gets.
    has_condition: bool,
    /// The keys with which the rule encrypts or verifies.
    key_ids: Vec<String>,
}

impl SubjectRule {
    /// Returns the rule's key in the configuration, such as `transform.rules[0]`.
    pub fn key(&self) -> String {
        format!("{}.rules[{}]", self.section, self.index)
    }

    /// Returns whether a message that matches this rule's subject skips the later rules of its
    /// section.
    pub fn is_exclusive(&self) -> bool {
        !self.has_condition && !matches!(self.section, "pre_sink_policy" | "message_metadata")
    }
}

/// The rules of the stages that are on, in the order in which they run.
pub fn subject_rules(settings: &GateSettings) -> Vec<SubjectRule> {
    let mut rules = Vec::new();
    let mut add = |section, subjects: &mut dyn Iterator<Item = &SubjectPattern>| {
        rules.extend(subjects.enumerate().map(|(index, subject)| SubjectRule {
            section,
            index,
            subject: subject.clone(),
            has_condition: section == "transform" && settings.transform.has_condition(index),
            key_ids: key_ids(settings, section, index),
        }));
    };
    let metadata = &settings.metadata;
    add(
        "message_metadata",
        &mut metadata.rules.iter().map(|rule| &rule.subject),
    );
    if let Some(labels) = &metadata.security_labels {
        add(
            "security_labels",
            &mut labels.rules.iter().map(|rule| &rule.subject),
        );
    }
    if let Authenticity::Required(authenticity) = &settings.authenticity {
        add(
            "message_authenticity",
            &mut authenticity.rules.iter().map(|rule| &rule.subject),
        );
    }
    if let Policy::Required(policy) = &settings.policy {
        add(
            "pre_sink_policy",
            &mut policy.rules.iter().map(|rule| &rule.subject),
        );
    }
    add("transform", &mut settings.transform.subjects());
    add("encryption", &mut settings.encryption.subjects());
    rules
}

fn key_ids(settings: &GateSettings, section: &str, index: usize) -> Vec<String> {
    match (section, &settings.authenticity) {
        ("encryption", _) => settings.encryption.key_ids_of_rule(index),
        ("message_authenticity", Authenticity::Required(authenticity)) => {
            let rule = authenticity.rules.get(index);
            let signatures = rule.into_iter().flat_map(|rule| &rule.signature);
            let keys = signatures.flat_map(|signature| &signature.keys);
            keys.map(|key| key.key_id.clone()).collect()
        }
        _ => Vec::new(),
    }
}

/// The subjects that messages can have. A subject must match both lists; an empty list matches all.
#[derive(Clone, Debug, Default)]
pub struct ReachableSubjects {
    /// The subjects that the stream captures.
    captured: Vec<SubjectPattern>,
    /// The subject filters of the consumer.
    filters: Vec<SubjectPattern>,
}

impl ReachableSubjects {
    /// Combines the stream's subjects with the consumer's `filters`. In a partitioned stream, pass
    /// the filters without the partition's token, because the stages see subjects without it.
    pub fn new(stream: Option<&StreamConfig>, filters: &[String], is_partitioned: bool) -> Self {
        // Mirrors, sources and subject transforms bring other subjects than those of the stream.
        let has_only_own_subjects = |stream: &&StreamConfig| {
            let mut transforms = stream.transforms().into_iter();
            stream.mirror.is_none()
                && stream.sources.is_empty()
                && transforms.all(|transform| is_partitioned && transform.only_adds_partition())
        };
        let patterns = |texts: &[String]| -> Vec<SubjectPattern> {
            let parsed = texts.iter().map(|text| SubjectPattern::parse(text));
            parsed.collect::<Result<_, _>>().unwrap_or_default()
        };
        let stream = stream.filter(has_only_own_subjects);
        Self {
            captured: stream.map_or_else(Vec::new, |stream| patterns(&stream.subjects)),
            filters: patterns(filters),
        }
    }

    /// The patterns that together match every reachable subject, and no other.
    pub fn patterns(&self) -> BTreeSet<SubjectPattern> {
        let set = |list: &[SubjectPattern]| match list {
            [] => BTreeSet::from([SubjectPattern::everything()]),
            list => list.iter().cloned().collect(),
        };
        SubjectPattern::intersections(&set(&self.captured), &set(&self.filters))
    }

    /// Whether every message that reaches the stages matches the pattern.
    pub(super) fn is_within(&self, pattern: &SubjectPattern) -> bool {
        let covers = |list: &[SubjectPattern]| {
            !list.is_empty() && list.iter().all(|one| pattern.covers(one))
        };
        *pattern == SubjectPattern::everything() || covers(&self.captured) || covers(&self.filters)
    }
}

/// Returns a flaw for each rule whose subject the stream or the consumer never delivers, and for each
/// key that no message reaches.
pub fn flaws_of_subjects<'a>(
    rules: impl IntoIterator<Item = &'a SubjectRule>,
    reach: &ReachableSubjects,
    context: &RuleContext,
) -> Vec<Flaw> {
    let flaw = |rule: &SubjectRule| {
        let lists = [
            ("the subjects of the stream", &reach.captured),
            ("the filters of the durable", &reach.filters),
        ];
        let (name, list) = lists.into_iter().find(|(_, list)| {
            !list.is_empty() && !list.iter().any(|one| one.overlaps(&rule.subject))
        })?;
        // A shared file can have rules for the streams of other pipelines.
        let is_for_others = context.is_inherited(rule.section)
            && !list.iter().any(|one| is_typo_away(one, &rule.subject));
        let list: Vec<_> = list.iter().map(SubjectPattern::as_str).collect();
        let key = rule.key();
        Some(Flaw {
            kind: if is_for_others {
                FlawKind::ForOtherPipelines
            } else {
                FlawKind::Unreachable
            },
            seen: format!(
                "{key} never applies: its subject {} is outside {name} ({})",
                rule.subject,
                list.join(", ")
            ),
            remedy: "correct the subject, or remove the rule".to_owned(),
            key,
        })
    };
    let rules: Vec<_> = rules.into_iter().collect();
    let flaws = rules.iter().filter_map(|rule| {
        let is_own = !context.is_inherited(rule.section);
        flaw(rule).or_else(|| is_own.then(|| unused_key(rule, &rules, reach))?)
    });
    flaws.collect()
}

/// A flaw if an earlier rule takes all reachable subjects of a rule with a further key, as when the
/// rule of a new key was appended. The validation finds those that are covered on any stream.
fn unused_key(
    rule: &SubjectRule,
    rules: &[&SubjectRule],
    reach: &ReachableSubjects,
) -> Option<Flaw> {
    let earlier = rules.iter().find(|earlier| {
        earlier.section == rule.section
            && earlier.index < rule.index
            && reach.is_within(&earlier.subject)
    })?;
    let is_reported = earlier.subject.covers(&rule.subject);
    let key_id = rule.key_ids.iter().find(|id| !earlier.key_ids.contains(id));
    let key_id = key_id.filter(|_| !is_reported && !earlier.key_ids.is_empty())?;
    let (key, first) = (rule.key(), earlier.key());
    Some(Flaw {
        kind: FlawKind::UnusedKey,
        seen: format!(
            "{key} never applies, so its key {key_id} is not used: {first} comes first, and its subject {} \
             covers every message",
            earlier.subject
        ),
        remedy: format!("put the key into {first}, or remove one of the rules"),
        key,
    })
}

/// Whether the patterns differ by one typing error, or by the case of letters.
fn is_typo_away(one: &SubjectPattern, other: &SubjectPattern) -> bool {
    let tokens = one.as_str().split('.').zip(other.as_str().split('.'));
    let literals = tokens.filter(|(one, other)| {
        ![one, other]
            .iter()
            .any(|token| matches!(**token, "*" | ">"))
    });
    let typos =
        literals.map(|(one, other)| text::typos(&one.to_lowercase(), &other.to_lowercase()));
    typos.sum::<usize>() <= 1
}

/// Counts the messages that match each rule.
#[derive(Debug)]
pub(crate) struct SubjectWatch {
    sampler: Sampler,
    rules: Vec<SubjectRule>,
    counters: Vec<(SubjectRule, MatchCounter)>,
}

impl SubjectWatch {
    pub(crate) fn new(settings: &GateSettings) -> Self {
        let rules = subject_rules(settings);
        let everything = SubjectPattern::everything();
        let counted = rules.iter().filter(|rule| rule.subject != everything);
        let counters = counted.cloned().map(|rule| {
            let counter =
                MatchCounter::new(MatchKind::Subject, rule.key(), rule.subject.to_string());
            (rule, counter)
        });
        Self {
            sampler: Sampler::default(),
            counters: counters.collect(),
            rules,
        }
    }

    pub(crate) fn observe(&self, envelope: &Envelope) {
        if self.counters.is_empty() {
            return;
        }
        let weight = self.sampler.weight(envelope.stream_sequence);
        for (rule, counter) in &self.counters {
            // The first message of a rare subject ends the warning, also if it is not examined.
            if weight.is_some() || !counter.has_ever_matched() {
                counter.note(usize::from(rule.subject.matches(&envelope.subject)), weight);
            }
        }
    }

    pub(crate) fn rules(&self) -> impl Iterator<Item = &SubjectRule> {
        self.rules.iter()
    }

    pub(crate) fn readings(&self) -> impl Iterator<Item = MatchReport> {
        self.counters.iter().map(|(_, counter)| counter.reading())
    }
}

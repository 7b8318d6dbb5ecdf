//! What each transform rule keeps out of the sink, as plain data that a durable can record. That is
//! more than what the rule evidently hides (`hidden.rs`), since any replacement may hide a value.

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::{digested_name, names_match};
use jetsink_message::expression::Expression;
use jetsink_message::record::PathStep;
use serde::{Deserialize, Serialize};

use super::settings::{FieldAssignment, RuleSettings, TransformSettings};
use super::target::EditTarget;

/// The values that one rule hides. The rule's expressions are left out, since they can have secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HidingRule {
    pub(crate) subject: SubjectPattern,
    /// The rule has `when`, so a message can pass on to a later rule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) conditional: bool,
    /// The paths of `hash`, `mask` and `remove`, and the optional fields that `set` makes constant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    paths: Vec<String>,
    /// The fields whose own value `set` replaces, as it does to shorten a card number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    replaced: Vec<String>,
    /// The fields that `set` only converts, which hides nothing. A stored record can list them as
    /// `replaced`.
    #[serde(skip)]
    converted: Vec<String>,
    /// The fields that `only` keeps, with those of `set`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    only: Vec<String>,
    /// The rule's `payload` builds the new payload from only some fields.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) selects: bool,
    /// The paths that such a `payload` reads.
    #[serde(skip)]
    selected: Vec<String>,
    /// What the rule evidently hides.
    #[serde(skip)]
    pub(crate) hidden: Vec<HiddenValue>,
    /// The rule skips every message.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    skips: bool,
}

/// Something that a rule keeps out of the sink.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HiddenValue {
    Path(String),
    /// The original value of a field that `set` replaces.
    Original(String),
    /// The fields that `only` or `payload` leaves out.
    UnlistedFields,
}

impl HiddenValue {
    pub(crate) fn is_in_payload(&self) -> bool {
        !matches!(self, Self::Path(path) if path.starts_with("headers"))
    }
}

impl TransformSettings {
    /// The rules in their order. Empty if no rule hides anything.
    pub(crate) fn hiding_rules(&self) -> Vec<HidingRule> {
        // Such a rule stores nothing, and takes no subject away from the later rules.
        let stores_or_decides = |rule: &&RuleSettings| !(rule.skips_all() && rule.when.is_some());
        let rules = self.rules.iter().filter(stores_or_decides);
        let rules: Vec<_> = rules.map(HidingRule::of).collect();
        let hides = |rule: &HidingRule| {
            rule.skips || rule.recorded().next().is_some() || !rule.converted.is_empty()
        };
        if rules.iter().any(hides) {
            rules
        } else {
            Vec::new()
        }
    }
}

impl HidingRule {
    fn of(rule: &RuleSettings) -> Self {
        let replacements = rule.set.iter().filter(|field| reads_own_field(field));
        let (constants, replacements): (Vec<_>, Vec<_>) =
            replacements.partition(|field| !field.value.reads_body());
        let (conversions, replacements): (Vec<_>, Vec<_>) = replacements
            .into_iter()
            .partition(|field| field.value.only_converts());
        let paths = rule
            .hiding_redactions()
            .map(|redaction| redaction.path.clone());
        let only = rule.only.iter().flat_map(|only| {
            let assigned = rule.set.iter().map(path_of_field);
            only.paths.iter().cloned().chain(assigned)
        });
        let selection = rule.payload.as_ref();
        let selection = selection.filter(|payload| !reads_whole_payload(payload));
        let selected = selection.iter().flat_map(|payload| payload.paths());
        Self {
            subject: rule.subject.clone(),
            conditional: rule.when.is_some(),
            paths: paths
                .chain(constants.into_iter().map(path_of_field))
                .collect(),
            replaced: replacements.into_iter().map(path_of_field).collect(),
            converted: conversions.into_iter().map(path_of_field).collect(),
            only: only.collect(),
            selects: selection.is_some(),
            selected: selected.map(ToString::to_string).collect(),
            hidden: rule.hidden_values().collect(),
            skips: rule.skips_all(),
        }
    }

    /// What happens to a message that matches no rule.
    pub(crate) fn hiding_nothing() -> Self {
        Self {
            subject: SubjectPattern::everything(),
            conditional: false,
            paths: Vec::new(),
            replaced: Vec::new(),
            converted: Vec::new(),
            only: Vec::new(),
            selects: false,
            selected: Vec::new(),
            hidden: Vec::new(),
            skips: false,
        }
    }

    pub(crate) fn recorded(&self) -> impl Iterator<Item = HiddenValue> {
        let paths = self.paths.iter().cloned().map(HiddenValue::Path);
        let originals = self.replaced.iter().cloned().map(HiddenValue::Original);
        let unlisted = self
            .keeps_some_fields()
            .then_some(HiddenValue::UnlistedFields);
        paths.chain(originals).chain(unlisted)
    }

    pub(crate) fn hides(&self, value: &HiddenValue) -> bool {
        self.skips
            || match value {
                HiddenValue::Path(path) => self.hides_path(path),
                HiddenValue::Original(path) => {
                    self.hides_path(path)
                        || covers(&self.replaced, path)
                        || covers(&self.converted, path)
                }
                HiddenValue::UnlistedFields => self.keeps_some_fields(),
            }
    }

    /// Whether `payload` takes the value to another path before the rule's masks apply.
    pub(crate) fn moves(&self, value: &HiddenValue) -> bool {
        match value {
            HiddenValue::Path(path) | HiddenValue::Original(path) => {
                !self.skips && covers(&self.selected, path)
            }
            HiddenValue::UnlistedFields => false,
        }
    }

    const fn keeps_some_fields(&self) -> bool {
        self.selects || !self.only.is_empty()
    }

    fn hides_path(&self, path: &str) -> bool {
        covers(&self.paths, path) || self.leaves_out(path)
    }

    /// Whether `only` certainly drops the value.
    fn leaves_out(&self, path: &str) -> bool {
        let Ok(target) = EditTarget::parse(path) else {
            return false;
        };
        let is_elsewhere = |kept: &String| {
            EditTarget::parse(kept).is_ok_and(|kept| !kept.in_any_case().overlaps(&target))
        };
        !self.only.is_empty() && target.is_at_fixed_depth() && self.only.iter().all(is_elsewhere)
    }

    pub(crate) fn digest_names(&mut self) {
        let lists = [&mut self.paths, &mut self.replaced, &mut self.only];
        for path in lists.into_iter().flatten() {
            *path = digested_name(path);
        }
    }
}

/// Whether one of `paths` selects everything that the `recorded` path does.
fn covers(paths: &[String], recorded: &str) -> bool {
    let target = EditTarget::parse(recorded).ok();
    paths.iter().any(|path| {
        let targets = EditTarget::parse(path).ok().zip(target.as_ref());
        names_match(recorded, path) || targets.is_some_and(|(wider, target)| wider.covers(target))
    })
}

fn reads_whole_payload(expression: &Expression) -> bool {
    let mut paths = expression.paths().filter(|path| path.reads_body());
    paths.any(|path| path.payload_steps().is_none_or(<[_]>::is_empty))
}

pub(super) fn reads_own_field(assignment: &FieldAssignment) -> bool {
    let names = assignment.names.iter().cloned();
    let own: Vec<_> = names.map(PathStep::Field).collect();
    let outline = assignment.outline();
    let mut paths = outline.paths();
    paths.any(|path| path.payload_steps() == Some(own.as_slice()))
}

pub(super) fn path_of_field(assignment: &FieldAssignment) -> String {
    let mut path = "payload".to_owned();
    for name in &assignment.names {
        let is_plain = |sign: char| sign.is_ascii_alphanumeric() || sign == '_';
        if name.starts_with(char::is_alphabetic) && name.chars().all(is_plain) {
            path.push_str(&format!(".{name}"));
        } else {
            path.push_str(&format!("[{}]", serde_json::json!(name)));
        }
    }
    path
}

//! Finds where a section replaces that of an extended file, and so drops what protected the data.
//!
//! What is dropped here are inherited settings, such as masks. No message is dropped.
//!
//! The values are not checked yet, and those of the replaced section never are. So this module
//! reads them loosely.

use std::fmt;
use std::path::{Path, PathBuf};

use jetsink_base::subject::SubjectPattern;
use jetsink_dead_letter::Redaction;
use serde_json::{Map, Value};

use super::problem::printable;

const HIDING_STEPS: [&str; 3] = ["hash", "mask", "remove"];
const HIDDEN: &str = "hidden";
const ENCRYPTED: &str = "encrypted";

/// What a section loses of the section that it replaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DroppedRules {
    pub section: &'static str,
    /// The paths that are no longer hidden, the subjects that are no longer encrypted, the filter that no
    /// longer applies, or the parts that dead letters no longer leave out. Users accept them by these names.
    pub lost: Vec<String>,
    protection: &'static str,
    base: PathBuf,
}

impl fmt::Display for DroppedRules {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "[{}] replaces the whole section of {}, so these are no longer {}: {}",
            self.section,
            self.base.display(),
            self.protection,
            self.lost.join(", ")
        )
    }
}

/// The sections of `base` that `values` replaces, and that can protect data.
pub(super) fn replaced_sections(
    values: &Map<String, Value>,
    base: &Map<String, Value>,
) -> Map<String, Value> {
    let names = ["transform", "encryption", "dead_letter"].into_iter();
    let replaced = names.filter(|name| values.contains_key(*name));
    replaced
        .filter_map(|name| Some((name.to_owned(), base.get(name)?.clone())))
        .collect()
}

/// What is lost of the `replaced` sections of the file `base`. `values` are those in effect.
pub(super) fn rules_of(
    values: &Map<String, Value>,
    replaced: &Map<String, Value>,
    base: &Path,
) -> Vec<DroppedRules> {
    let filters = values
        .get("consumer")
        .and_then(|consumer| consumer.get("filter_subjects"));
    let filters: Vec<_> = texts(filters)
        .filter_map(|text| SubjectPattern::parse(text).ok())
        .collect();
    let is_reached = |rule: &&Value| {
        filters.is_empty() || filters.iter().any(|filter| filter.overlaps(&subject(rule)))
    };
    let covers = |rule: &Value, dropped: &Value| {
        let pattern = subject(rule);
        pattern.covers(&subject(dropped))
            || (!filters.is_empty() && filters.iter().all(|filter| pattern.covers(filter)))
    };

    let mut paths = Vec::new();
    for dropped in rules(replaced, "transform").filter(is_reached) {
        let successor = rules(values, "transform").find(|rule| covers(rule, dropped));
        for path in hidden(dropped) {
            let is_repeated = successor.is_some_and(|rule| hidden(rule).any(|same| same == path));
            if !is_repeated && !paths.contains(&printable(path)) {
                paths.push(printable(path));
            }
        }
    }
    let mut subjects = Vec::new();
    for dropped in rules(replaced, "encryption").filter(is_reached) {
        // A rule that exempts these subjects says so on purpose.
        let is_decided = rules(values, "encryption").any(|rule| covers(rule, dropped));
        if !is_decided && dropped.get("enabled") != Some(&Value::Bool(false)) {
            subjects.push(printable(subject(dropped).as_str()));
        }
    }

    let filter_in = |tree| {
        let has_where = section_has(tree, "transform", "where");
        let mut rules = rules(tree, "transform").filter(is_reached);
        let has_keep = rules.any(|rule| rule.get("keep").is_some());
        has_where
            .then_some("where")
            .or_else(|| has_keep.then_some("keep"))
    };
    let filter = filter_in(replaced).filter(|_| filter_in(values).is_none());

    let losses = [
        ("transform", HIDDEN, paths),
        (
            "transform",
            "applied",
            Vec::from_iter(filter.map(str::to_owned)),
        ),
        ("encryption", ENCRYPTED, subjects),
        (
            "dead_letter",
            "left out",
            shown_in_letters(values, replaced),
        ),
    ];
    let losses = losses.into_iter().filter(|(_, _, lost)| !lost.is_empty());
    let dropped = losses.map(|(section, protection, lost)| DroppedRules {
        section,
        lost,
        protection,
        base: base.to_owned(),
    });
    dropped.collect()
}

/// The paths that `wanted` hides and the subjects that it encrypts, and `actual` does not.
pub(super) fn protection_beyond(
    wanted: &Map<String, Value>,
    actual: &Map<String, Value>,
) -> Vec<String> {
    let lacking = |tree| {
        let dropped = rules_of(actual, tree, Path::new("")).into_iter();
        let dropped = dropped.filter(|rules| [HIDDEN, ENCRYPTED].contains(&rules.protection));
        Vec::from_iter(dropped.flat_map(|rules| rules.lost))
    };
    // Read loosely, conditional rules of one subject seem to lack each other's paths.
    let mut beyond = lacking(wanted);
    let seeming = lacking(actual);
    beyond.retain(|name| !seeming.contains(name));
    beyond
}

fn section_has(tree: &Map<String, Value>, section: &str, key: &str) -> bool {
    tree.get(section)
        .is_some_and(|section| section.get(key).is_some())
}

/// What the replaced `[dead_letter]` leaves out, and the new one does not mention.
fn shown_in_letters(values: &Map<String, Value>, replaced: &Map<String, Value>) -> Vec<String> {
    let (Some(own), Some(base)) = (values.get("dead_letter"), replaced.get("dead_letter")) else {
        return Vec::new();
    };
    let mut shown = Vec::new();
    for (key, part) in [
        ("include_payload", "payload"),
        ("include_headers", "headers"),
    ] {
        if base.get(key) == Some(&Value::Bool(false)) && own.get(key).is_none() {
            shown.push(part.to_owned());
        }
    }
    if own.get("include_headers") != Some(&Value::Bool(false)) {
        let listed = texts(own.get("redact_headers")).chain(texts(own.get("keep_headers")));
        let (listed, usual) = (Redaction::new(listed), Redaction::default());
        let dropped = texts(base.get("redact_headers"))
            .filter(|name| !listed.covers(name) && !usual.covers(name));
        shown.extend(dropped.map(|name| format!("headers.{}", printable(name))));
    }
    shown
}

fn rules<'a>(
    tree: &'a Map<String, Value>,
    section: &str,
) -> impl Iterator<Item = &'a Value> + use<'a> {
    members(tree.get(section).and_then(|section| section.get("rules")))
}

fn subject(rule: &Value) -> SubjectPattern {
    let written = rule.get("subject").and_then(Value::as_str);
    let parsed = written.and_then(|text| SubjectPattern::parse(text).ok());
    parsed.unwrap_or_else(SubjectPattern::everything)
}

fn hidden(rule: &Value) -> impl Iterator<Item = &str> {
    HIDING_STEPS
        .into_iter()
        .flat_map(|step| texts(rule.get(step)))
}

fn texts(list: Option<&Value>) -> impl Iterator<Item = &str> {
    members(list).filter_map(Value::as_str)
}

/// A single value can stand for a list.
fn members(list: Option<&Value>) -> std::slice::Iter<'_, Value> {
    match list {
        Some(Value::Array(members)) => members.iter(),
        Some(single) => std::slice::from_ref(single).iter(),
        None => [].iter(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str = r#"
        transform.rules = [{ subject = "orders.>", mask = ["payload.card"], remove = "payload.pin" }]
        encryption.rules = [{ subject = "news.>", enabled = false }, { subject = "patients.>" }]
        dead_letter = { include_payload = false, redact_headers = ["Cookie", "X-User"] }
    "#;

    fn lost(values: &str) -> Vec<String> {
        let values = toml::from_str(values).unwrap();
        let replaced = replaced_sections(&values, &toml::from_str(BASE).unwrap());
        let dropped = rules_of(&values, &replaced, Path::new("common.toml"));
        let loss =
            |rules: &DroppedRules| format!("{}: {}", rules.protection, rules.lost.join(", "));
        dropped.iter().map(loss).collect()
    }

    #[test]
    fn a_section_that_drops_masks_or_encryption_is_named() {
        assert_eq!(
            lost("transform.allow_skip_loss = true"),
            ["hidden: payload.card, payload.pin"]
        );
        assert_eq!(
            lost("transform.rules = [{ hash = ['payload.card'] }]"),
            ["hidden: payload.pin"]
        );
        assert_eq!(
            lost("encryption.rules = [{ subject = 'news.>', enabled = false }]"),
            ["encrypted: patients.>"]
        );
        assert_eq!(
            lost("dead_letter.subject = 'dlq'"),
            ["left out: payload, headers.X-User"]
        );
    }

    #[test]
    fn a_shared_filter_is_lost_only_if_no_filter_remains() {
        let shared = toml::from_str("transform.where = 'a'").unwrap();
        for (own, expected) in [
            ("transform.rules = [{ set.a = '1' }]", Some("where")),
            ("transform.where = 'b'", None),
            ("transform.rules = [{ keep = 'b' }]", None),
        ] {
            let dropped = rules_of(&toml::from_str(own).unwrap(), &shared, Path::new(""));
            let lost = dropped.first().map(|rules| rules.lost.concat());
            assert_eq!(lost.as_deref(), expected, "{own}");
        }
    }

    #[test]
    fn only_a_further_path_or_subject_is_protection_beyond_the_rules_in_effect() {
        let conditional = "{ when = 'x', mask = ['payload.a'] }, { mask = ['payload.b'] }";
        let tree = |text: &str| toml::from_str(&text.replace("RULES", conditional)).unwrap();
        let actual = tree("transform.rules = [RULES]");
        for (wanted, expected) in [
            ("transform.rules = [RULES]\ntypo = 1", ""),
            ("transform.where = 'x'", ""),
            (
                "transform.rules = [{ hash = 'payload.c' }, RULES]",
                "payload.c",
            ),
            ("encryption.rules = [{ subject = 'a.>' }]", "a.>"),
        ] {
            assert_eq!(protection_beyond(&tree(wanted), &actual).concat(), expected);
        }
    }

    #[test]
    fn repeated_exempted_and_filtered_messages_are_not_lost() {
        for values in [
            "",
            "dead_letter = { include_payload = true, redact_headers = ['x-user'] }",
            "dead_letter = { include_payload = false, include_headers = false }",
            "transform.rules = [{ keep = 'true', mask = ['payload.card', 'payload.pin'] }]",
            "encryption.rules = [{ subject = 'patients.>', enabled = false }]",
            "transform.allow_skip_loss = true\nconsumer.filter_subjects = ['logs.>']",
        ] {
            assert_eq!(lost(values), [""; 0], "{values}");
        }
    }
}

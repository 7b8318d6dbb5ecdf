//! Preserves the security behaviour of a nats-sinks configuration where it depends on several keys
//! together, or on the environment, so that a key-by-key translation would lose it.
//!
//! `theirs` is the nats-sinks configuration, and `ours` is its translation for jetsink.

use jetsink_base::subject::SubjectPattern;
use jetsink_base::value::ByteSize;
use jetsink_stages::SizeLimits;
use serde_json::{Map, Value};

/// Whether nats-sinks encrypts any subject. An enabled rule does so even if the section says
/// `enabled: false`. A malformed section counts as encrypting, to be safe.
pub(super) fn encrypts(theirs: &Map<String, Value>) -> bool {
    let Some(section) = theirs
        .get("encryption")
        .filter(|section| !section.is_null())
    else {
        return false;
    };
    !section.is_object()
        || is_on(section, "enabled")
        || rules(section).any(|rule| !is_off(rule, "enabled"))
}

/// Removes `require_encrypted_payload` from each policy rule whose subjects are all encrypted
/// according to `is_covered`. Returns a warning for each rule that keeps the requirement.
///
/// nats-sinks encrypts before it checks the policy, so its own encryption meets the requirement.
/// jetsink checks first and would reject those messages. Where encryption covers only some
/// subjects, the requirement stays, so that nothing is stored in plain text.
pub(super) fn resolve_required_encryption(
    theirs: &mut Map<String, Value>,
    is_covered: impl Fn(&SubjectPattern) -> bool,
) -> Vec<String> {
    const KEY: &str = "require_encrypted_payload";
    let encrypts = encrypts(theirs);
    let policy = theirs.get_mut("pre_sink_policy");
    let policy = policy.filter(|policy| encrypts && is_on(policy, "enabled"));
    let rules = policy.and_then(|policy| policy.get_mut("rules")?.as_array_mut());
    let mut lines = Vec::new();
    for (index, rule) in rules.into_iter().flatten().enumerate() {
        if !is_on(rule, KEY) {
            continue;
        }
        let subject = rule.get("subject").and_then(Value::as_str).unwrap_or(">");
        let is_met = SubjectPattern::parse(subject).is_ok_and(|subject| is_covered(&subject));
        match rule.as_object_mut() {
            Some(rule) if is_met => drop(rule.remove(KEY)),
            Some(_) | None => lines.push(format!(
                "pre_sink_policy.rules[{index}].{KEY}: jetsink checks this requirement before it encrypts, so it rejects every \
                 plain payload: add an encryption rule for all subjects of this policy rule and remove the requirement, or let \
                 the producers encrypt"
            )),
        }
    }
    lines
}

/// Adds a harmless requirement to each policy rule that [`resolve_required_encryption`] left empty.
/// The rule must stay to let its subjects pass, but jetsink refuses a rule without requirements. So
/// the rule repeats the global payload size limit.
pub(super) fn fill_emptied_rules(theirs: &Map<String, Value>, ours: &mut Map<String, Value>) {
    const KEY: &str = "max_payload_bytes";
    let limit = ours.get("size_policy").and_then(|sizes| sizes.get(KEY));
    let usual = || {
        ByteSize::of(SizeLimits::default().max_payload_bytes)
            .to_string()
            .into()
    };
    let limit = limit.cloned().unwrap_or_else(usual);
    let their_rules = theirs.get("pre_sink_policy").into_iter().flat_map(rules);
    let our_rules = ours.get_mut("pre_sink_policy");
    let our_rules = our_rules.and_then(|policy| policy.get_mut("rules")?.as_array_mut());
    for (theirs, ours) in their_rules.zip(our_rules.into_iter().flatten()) {
        let asks = |(key, value): (&String, &Value)| {
            key != "subject"
                && *value != false
                && value.as_array().is_none_or(|list| !list.is_empty())
        };
        if let Some(ours) = ours.as_object_mut()
            && is_on(theirs, "require_encrypted_payload")
            && !ours.iter().any(asks)
        {
            ours.insert(KEY.to_owned(), limit.clone());
        }
    }
}

/// Returns a warning for each environment variable that overrides an `enabled` in the file, such as
/// `NATS_SINKS_ENCRYPTION_ENABLED`.
pub(super) fn switches_among(variables: impl Iterator<Item = String>) -> Vec<String> {
    let switches =
        variables.filter(|name| name.starts_with("NATS_SINKS_") && name.ends_with("_ENABLED"));
    let remedy = "the import reads only the file: write the value there, and unset the variable";
    switches.map(|name| format!("{name}: {remedy}")).collect()
}

fn rules(section: &Value) -> impl Iterator<Item = &Value> {
    section
        .get("rules")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

/// Whether the key is present and not `false`. nats-sinks also reads `1` and `"yes"` as true.
pub(super) fn is_on(table: &Value, key: &str) -> bool {
    table.get(key).is_some() && !is_off(table, key)
}

pub(super) fn is_off(table: &Value, key: &str) -> bool {
    table.get(key) == Some(&Value::Bool(false))
}

//! Protections of nats-sinks that no single key shows.

use serde_json::{Map, Value};

/// Whether nats-sinks encrypts any subject. A rule that is on does so even if the section says `enabled: false`.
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

/// A line for each rule that demands encrypted payloads which nats-sinks has encrypted itself. The rule stays in the new
/// configuration, so that nothing is stored in the clear until somebody decides.
pub(super) fn rules_that_relied_on_encryption(theirs: &Map<String, Value>) -> Vec<String> {
    let policy = theirs
        .get("pre_sink_policy")
        .filter(|policy| is_on(policy, "enabled") && encrypts(theirs));
    let rules = policy.into_iter().flat_map(rules).enumerate();
    let demanding = rules.filter(|(_, rule)| is_on(rule, "require_encrypted_payload"));
    let line = |index| {
        format!(
            "pre_sink_policy.rules[{index}].require_encrypted_payload: nats-sinks met this rule by encrypting; jetsink rejects \
             every plain body of these subjects: let the producers encrypt, or remove it"
        )
    };
    demanding.map(|(index, _)| line(index)).collect()
}

/// A line for each environment variable that overrides an `enabled` of the file, as `NATS_SINKS_ENCRYPTION_ENABLED` does.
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

/// nats-sinks also reads `1` and `"yes"` as true, so only `false` is certainly off.
fn is_on(table: &Value, key: &str) -> bool {
    table.get(key).is_some() && !is_off(table, key)
}

fn is_off(table: &Value, key: &str) -> bool {
    table.get(key) == Some(&Value::Bool(false))
}

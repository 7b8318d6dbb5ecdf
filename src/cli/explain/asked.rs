//! What rules ask for.

use jetsink_config::Effective;
use jetsink_operations::finding::FindingReport;
use jetsink_stages::policy::Policy;
use serde_json::{Value, json};

use super::Rule;

/// What happens to a subject that no rule covers.
pub(super) fn unmatched(allowed: bool) -> String {
    let action = if allowed {
        "such messages pass"
    } else {
        "such messages are rejected"
    };
    format!("no rule matches the subject; {action} (unmatched_subject_action)")
}

/// What the policy as a whole asks, where its rules do not say it.
pub(super) fn policy(policy: &Policy, none_matches: bool) -> Option<String> {
    match policy {
        Policy::NotRequired => Some("nothing: pre_sink_policy is off".into()),
        Policy::Required(settings) if none_matches => Some(unmatched(settings.allow_unmatched)),
        Policy::Required(settings) if settings.only_warns => {
            Some("mode = \"warn\": it only warns".into())
        }
        Policy::Required(_) => None,
    }
}

/// The rule with this index of a list in the configuration, in the words of the configuration.
pub(super) fn rule(
    effective: &Effective,
    list: &str,
    index: usize,
    finding: Option<FindingReport>,
) -> Option<Rule> {
    let rules = effective
        .entries()
        .iter()
        .find(|entry| entry.path == list)?;
    let rule = rules.value.as_ref()?.get(index)?.as_object()?;
    let is_off = |value: &Value| *value == json!(false) || *value == json!([]);
    let asked = if rule.get("enabled").is_some_and(is_off) {
        "nothing: enabled = false".to_owned()
    } else {
        let asked = rule.iter().filter(|(name, value)| {
            !["subject", "enabled"].contains(&name.as_str()) && !is_off(value)
        });
        let asked: Vec<_> = asked
            .map(|(name, value)| format!("{name} = {value}"))
            .collect();
        if asked.is_empty() {
            "nothing".to_owned()
        } else {
            asked.join(", ")
        }
    };
    Some(Rule {
        rule: format!("{list}[{index}]"),
        subject: rule
            .get("subject")
            .and_then(Value::as_str)
            .unwrap_or(">")
            .to_owned(),
        asked,
        finding,
    })
}

//! Computes a hash of the settings that decide which messages the transform skips.
//!
//! The hash is stored with the durable consumer, so that a later run can notice a changed filter.
//! The format of the hashed text must therefore never change.

use jetsink_base::text::sha256_hex;
use jetsink_message::expression::Expression;
use serde_json::json;

use super::settings::TransformSettings;

impl TransformSettings {
    /// The hash of `where` and of the rules' conditions. Masks and other steps do not count.
    pub fn filter_hash(&self) -> String {
        let text = |condition: &Option<Expression>| {
            Some(condition.as_ref()?.to_string().trim().to_owned())
        };
        // A rule without `keep` counts if it can take messages away from a later rule with `keep`.
        let last_keep = self.rules.iter().rposition(|rule| rule.keep.is_some());
        let rules: Vec<_> = self
            .rules
            .iter()
            .take(last_keep.map_or(0, |index| index + 1))
            .map(|rule| json!([rule.subject.as_str(), text(&rule.when), text(&rule.keep)]))
            .collect();
        sha256_hex(json!([text(&self.filter), rules]).to_string().as_bytes())
    }
}

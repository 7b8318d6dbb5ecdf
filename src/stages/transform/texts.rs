//! Finds the rules whose `payload` is a text with placeholders. A transform does not know the syntax of
//! its destination, so it cannot escape their values.

use jetsink_base::json;

use super::settings::{RuleSettings, TransformSettings};

/// A rule that inserts a publisher's text into a string.
#[derive(Debug)]
pub struct TextRule {
    pub index: usize,
    /// The constant that the rule sets as `Content-Type`.
    pub media_type: Option<String>,
}

impl TransformSettings {
    pub fn text_rules(&self) -> impl Iterator<Item = TextRule> {
        let rules = self.rules.iter().enumerate();
        let inserting = rules.filter(|(_, rule)| rule.payload.iter().any(|new| new.inserts_text()));
        inserting.map(|(index, rule)| TextRule {
            index,
            media_type: constant_media_type(rule),
        })
    }
}

fn constant_media_type(rule: &RuleSettings) -> Option<String> {
    let mut headers = rule.set_headers.iter();
    let header = headers.find(|header| header.name.eq_ignore_ascii_case("Content-Type"))?;
    let literal = header.value.to_string().replace('\'', "\"");
    json::string(literal.trim()).map(String::from)
}

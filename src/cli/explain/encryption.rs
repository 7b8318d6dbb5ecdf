//! The part of `jetsink explain` about encryption. It reads no key.

use jetsink_base::text::on_one_line;
use jetsink_message::record::Record;
use jetsink_stages::GateSettings;
use jetsink_stages::explain::encrypt_for_nobody;
use serde::Serialize;

/// What encryption does with the message.
#[derive(Serialize)]
pub(super) struct Block {
    /// The key of the rule in the configuration; `None` if no rule matches.
    rule: Option<String>,
    subject: Option<String>,
    key_ids: Vec<String>,
    encrypted: bool,
}

/// Gives `record` an envelope like the one that the sink gets. `None` if there are no rules.
pub(super) fn apply(settings: &GateSettings, record: &mut Record) -> Option<Block> {
    if settings.encryption.is_off() {
        return None;
    }
    encrypt_for_nobody(settings, record);
    let rule = settings.encryption.rule_for(&record.subject);
    let key_ids = rule.iter().flat_map(|(_, _, key_ids)| key_ids);
    Some(Block {
        key_ids: key_ids.map(|id| (*id).to_owned()).collect(),
        subject: rule.as_ref().map(|(_, subject, _)| subject.to_string()),
        rule: rule.map(|(index, ..)| format!("encryption.rules[{index}]")),
        encrypted: record.is_encrypted(),
    })
}

impl Block {
    pub(super) fn text(&self) -> String {
        let (Some(rule), Some(subject)) = (&self.rule, &self.subject) else {
            return "\nencryption      none: no rule matches\n".to_owned();
        };
        let result = if self.encrypted {
            format!("for {}", self.key_ids.join(", "))
        } else if self.key_ids.is_empty() {
            "none: the rule exempts the subject".to_owned()
        } else {
            "none: an empty payload stays empty".to_owned()
        };
        format!(
            "\nencryption      {}\n  {rule} \"{}\"\n",
            on_one_line(&result),
            on_one_line(subject)
        )
    }
}

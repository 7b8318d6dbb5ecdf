//! Stops a message whose hidden value the step `payload` has taken out of the reach of its mask.
//!
//! The masks apply after `payload`, since stored hashes depend on that. So a path that was written
//! for the original payload can match nothing, while its value stands at another path.

use jetsink_base::json::{self, Members};
use jetsink_base::position::Position;
use jetsink_base::reason::ReasonCode;
use jetsink_delivery::Rejection;
use jetsink_message::envelope::Headers;
use jetsink_message::expression::FlowForm;
use jetsink_message::record::Record;

use super::{RuleRun, TransformRule};
use crate::transform::bypass::MovedPath;
use crate::transform::edit;

/// The values that a hidden path has before `payload`.
pub(super) struct MovedValues<'rule> {
    moved: &'rule MovedPath,
    /// Each string and number, in the spellings that the result can have.
    texts: Vec<String>,
}

impl TransformRule {
    pub(in crate::transform) const fn can_bypass_masks(&self) -> bool {
        !self.moved_paths.is_empty()
    }

    /// Whether only running the rule can show that the message does not bypass a mask.
    pub(in crate::transform) fn may_bypass_masks(&self, record: &Record) -> bool {
        self.can_bypass_masks() && (self.decoder.is_some() || !self.moved_values(record).is_empty())
    }

    /// Reads the body as it is before `payload`.
    pub(super) fn moved_values(&self, record: &Record) -> Vec<MovedValues<'_>> {
        let values = self.moved_paths.iter().filter_map(|moved| {
            let mut texts = Vec::new();
            edit::for_each_value(record.json()?, &moved.source, |value| {
                collect_texts(value, moved.form, &mut texts);
            });
            (!texts.is_empty()).then_some(MovedValues { moved, texts })
        });
        values.collect()
    }
}

impl MovedValues<'_> {
    /// Whether the path matches in the result of `payload`, and so was written for that.
    pub(super) fn is_matched_in(&self, record: &Record) -> bool {
        let mut matches = false;
        if let Some(json) = record.json() {
            edit::for_each_value(json, &self.moved.steps, |_| matches = true);
        }
        matches
    }
}

impl RuleRun<'_> {
    /// Rejects the message if the rule's result still has one of the values.
    pub(super) fn refuse_bypass(
        &self,
        values: &[MovedValues<'_>],
        body: &[u8],
        headers: &Headers,
    ) -> Result<(), Box<Rejection>> {
        let is_shown = |text: &String| {
            let mut parts = headers.iter().map(|(_, value)| &**value).chain([body]);
            parts.any(|part| memchr::memmem::find(part, text.as_bytes()).is_some())
        };
        let mut values = values.iter();
        let Some(shown) = values.find(|values| values.texts.iter().any(is_shown)) else {
            return Ok(());
        };
        let path = &shown.moved.path;
        let why = format_args!("it moves {path} to a path that the rule does not hide");
        let rejection = self.rejection("payload", ReasonCode::MaskBypassed, why);
        Err(rejection.at(Position::Path(path.clone())))
    }
}

/// A number that is computed from another can equal it by chance, so it is no evidence.
fn collect_texts(value: &str, form: FlowForm, texts: &mut Vec<String>) {
    if value.starts_with(['{', '[']) {
        Members::of(value).for_each(|member| collect_texts(member.value, form, texts));
    } else if let Some(text) = json::string(value) {
        // As the message spells it, as jetsink would, and within the payload as a string.
        for quoted in [value, &json::quoted(&text), &json::quoted(unquoted(value))] {
            let spelling = unquoted(quoted);
            if !spelling.is_empty() && texts.last().is_none_or(|last| last != spelling) {
                texts.push(spelling.to_owned());
            }
        }
    } else if form != FlowForm::Derived && !matches!(value, "null" | "true" | "false") {
        texts.push(value.to_owned());
    }
}

fn unquoted(string: &str) -> &str {
    let content = string.strip_prefix('"');
    content
        .and_then(|content| content.strip_suffix('"'))
        .unwrap_or(string)
}

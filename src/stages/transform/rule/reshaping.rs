//! The transform steps `only`, which keeps just the listed fields, and `set_headers`. Also decides
//! whether the step `payload` applies to a delete: an empty message whose headers say that its
//! subject has no value any more, as in a key-value bucket.

use std::borrow::Cow;
use std::fmt::Display;

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::Rejection;
use jetsink_message::envelope::Headers;
use jetsink_message::expression::{Expression, Literal};
use jetsink_message::record::Record;

use super::RuleRun;
use crate::transform::decode::DecodeSettings;
use crate::transform::headers::{self, BodyChange, KV_OPERATION};

impl RuleRun<'_> {
    /// Drops the fields that `only` does not list. Takes and returns the body as edited so far;
    /// `None` means that the payload of `record` is unchanged.
    pub(super) fn only(
        &mut self,
        record: &Record,
        edited: Option<String>,
    ) -> Result<Option<String>, Box<Rejection>> {
        let Some(only) = &self.rule.settings.only else {
            return Ok(edited);
        };
        if record.is_delete() {
            return Ok(edited);
        }
        let json = self.current_json("only", record, edited.as_deref())?;
        let kept = only.apply(json);
        let kept = kept.map_err(|error| self.edit_rejection("only", error))?;
        let paths = CommaSeparated(&only.paths);
        self.trace.note("only", paths, &kept);
        Ok(if kept == json { edited } else { Some(kept) })
    }

    /// Corrects the headers that describe the old body, and applies `set_headers`.
    pub(super) fn write_headers<'record>(
        &mut self,
        record: &'record Record,
        has_new_body: bool,
    ) -> Result<Cow<'record, Headers>, Box<Rejection>> {
        let settings = &self.rule.settings;
        let mut headers = Cow::Borrowed(&record.headers);
        if has_new_body {
            let decode = settings.decode.as_ref();
            let body = BodyChange {
                is_decoded: decode.is_some(),
                became_json: settings.payload.is_some()
                    || decode.is_some_and(DecodeSettings::gives_json),
            };
            headers::correct_content_headers(&mut headers, body);
        }
        for header in &settings.set_headers {
            let step = format_args!("set_headers.{}", header.name);
            let view = header.value.view(record, &[]);
            let json = match header.value.json(&view) {
                // A delete may lack the value, also if `decode` or `keep` has made it a delete.
                Err(_) if record.is_delete() || self.has_made_delete() => None,
                json => json.map_err(|failure| self.step_rejection(step, &failure, record))?,
            };
            let json = json.as_deref().unwrap_or("null");
            let value = headers::value_of(json)
                .map_err(|error| self.rejection(step, ReasonCode::ExpressionFailed, error))?;
            // Removes the publisher's header even without a new value, so it cannot be forged.
            headers::replace(&mut headers, &header.name, |_| None);
            if let Some(value) = value {
                headers.to_mut().append(header.name.as_str(), value);
            }
            let asked = format_args!("{} = {}", header.name, header.value);
            self.trace.note("set_headers", asked, json);
        }
        Ok(headers)
    }
}

/// Whether a `payload` expression applies to deletes too: it ignores the payload, compares it with
/// `""`, or names a header that marks deletes. Any other would mistake the empty payload for data.
pub(in crate::transform) fn expects_deletes(expression: &Expression) -> bool {
    let text = expression.to_string();
    let comparisons = expression.outline().comparisons;
    let asks_if_empty = comparisons.iter().any(|comparison| {
        comparison.path.to_string() == "payload"
            && comparison.literal == Literal::Text(String::new())
    });
    !expression.reads_body()
        || asks_if_empty
        || text.contains(KV_OPERATION)
        || text.contains("Nats-Marker-Reason")
}

/// Paths, with commas between them.
struct CommaSeparated<'a>(&'a [String]);

impl Display for CommaSeparated<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.0.join(", "))
    }
}

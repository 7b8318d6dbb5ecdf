//! The steps of a transform rule that hide values in the body and the headers: `hash` replaces a
//! value by its HMAC, `mask` replaces it by `***`, and `remove` drops it.

use std::borrow::Cow;
use std::fmt::Display;

use bytes::Bytes;
use jetsink_base::position::Position;
use jetsink_base::text::counted;
use jetsink_delivery::Rejection;
use jetsink_message::envelope::Headers;
use jetsink_message::record::Record;

use super::{RuleRun, TransformRule};
use crate::transform::edit::{self, CaseExceptions, EditError, EditStep, Edited};
use crate::transform::headers::{self, KV_OPERATION};
use crate::transform::settings::RedactionMethod;
use crate::transform::target::EditTarget;

const MASK: &str = "***";
const MASK_AS_JSON: &str = "\"***\"";

impl RuleRun<'_> {
    /// Hides values in the body. Takes and returns the body as edited so far; `None` means that the
    /// payload of `record` is unchanged.
    pub(super) fn redact_body(
        &mut self,
        record: &Record,
        mut edited: Option<String>,
    ) -> Result<Option<String>, Box<Rejection>> {
        let redactions = self.rule.settings.redactions.iter();
        let redactions = redactions.zip(&self.rule.case_exceptions);
        for (index, (redaction, exceptions)) in redactions.enumerate() {
            let EditTarget::Body(path) = &redaction.target else {
                continue;
            };
            // An empty body, such as a delete in a key-value bucket, has nothing to hide.
            if record.payload.is_empty() {
                self.trace
                    .note(redaction.method.key(), &redaction.path, Matches(0));
                continue;
            }
            let step = format_args!("{} ({})", redaction.method.key(), redaction.path);
            let json = self.current_json(step, record, edited.as_deref())?;
            let Edited { json, matches } = self
                .redact(json, path, exceptions, redaction.method)
                .map_err(|error| {
                    self.edit_rejection(step, error)
                        .at(Position::Path(redaction.path.to_string()))
                })?;
            edited = json.or(edited);
            self.note_matches(index, matches);
        }
        Ok(edited)
    }

    /// Hides the values at one path. `hash` acts like `mask` in commands that read no hash key.
    fn redact(
        &self,
        json: &str,
        path: &[EditStep],
        exceptions: &CaseExceptions,
        method: RedactionMethod,
    ) -> Result<Edited, EditError> {
        let max_bytes = self.context.max_payload_bytes;
        match (method, &self.context.hash_key) {
            (RedactionMethod::Remove, _) => edit::remove(json, path, exceptions),
            (RedactionMethod::Hash, Some(key)) => {
                edit::replace(json, path, exceptions, max_bytes, |value| {
                    key.of_json(value)
                })
            }
            (RedactionMethod::Mask, _) | (RedactionMethod::Hash, None) => {
                edit::replace(json, path, exceptions, max_bytes, |_| MASK_AS_JSON)
            }
        }
    }

    /// Hides header values. Returns the new headers, or `None` if no step has changed them.
    ///
    /// With a new body, the signature headers are removed too: the signature no longer matches, and
    /// could confirm a guess at a hidden value.
    pub(super) fn redact_headers(
        &mut self,
        mut headers: Cow<'_, Headers>,
        has_new_body: bool,
        is_delete: bool,
    ) -> Option<Headers> {
        for (index, redaction) in self.rule.settings.redactions.iter().enumerate() {
            let EditTarget::Header(name) = &redaction.target else {
                continue;
            };
            // Without this header, the sink would not recognize a delete from a key-value bucket.
            let marks_delete = is_delete && name.eq_ignore_ascii_case(KV_OPERATION);
            let matches = headers::replace(&mut headers, name, |value| {
                match (redaction.method, &self.context.hash_key) {
                    _ if marks_delete => Some(Bytes::copy_from_slice(value)),
                    (RedactionMethod::Remove, _) => None,
                    (RedactionMethod::Hash, Some(key)) => Some(key.of_bytes(value).into()),
                    (RedactionMethod::Mask, _) | (RedactionMethod::Hash, None) => Some(MASK.into()),
                }
            });
            self.note_matches(index, matches);
        }
        if has_new_body {
            for name in &self.context.signature_headers {
                headers::replace(&mut headers, name, |_| None);
            }
        }
        match headers {
            Cow::Owned(changed) => Some(changed),
            Cow::Borrowed(_) => None,
        }
    }

    /// Records how many values the redaction at `index` has matched, for warnings and
    /// `jetsink explain`.
    fn note_matches(&mut self, index: usize, matches: usize) {
        let TransformRule {
            settings, counters, ..
        } = self.rule;
        if let Some(counter) = counters.redactions.get(index) {
            counter.note(matches, self.weight);
        }
        if let Some(redaction) = settings.redactions.get(index) {
            self.trace
                .note(redaction.method.key(), &redaction.path, Matches(matches));
        }
    }
}

/// Displays the number of values that a path has matched.
struct Matches(usize);

impl Display for Matches {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            0 => formatter.write_str("it matches nothing"),
            matches => formatter.write_str(&counted(matches, "value")),
        }
    }
}

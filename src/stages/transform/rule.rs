//! Applies the steps of one rule to one message, always in the same order.

mod reshaping;

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::Once;

use bytes::Bytes;
use tracing::warn;

use self::reshaping::expects_deletes;
use super::TransformError;
use super::changes::{self, Otherwise};
use super::decode::{DecodeError, Decoder, Event};
use super::edit::{self, EditError, Edited, Step};
use super::hash::HashKey;
use super::headers::{self, KV_OPERATION};
use super::probes::RuleProbes;
use super::settings::{Assignment, Method, RuleSettings};
use super::target::Target;
use super::trace::Trace;
use crate::base::position::Position;
use crate::base::reason::{ErrorType, ReasonCode, Stage};
use crate::base::subject::SubjectPattern;
use crate::base::text::counted;
use crate::delivery::{Effect, Rejection};
use crate::message::envelope::{Envelope, Headers};
use crate::message::expression::{Expression, Failure};
use crate::message::record::{Change, Content, PathStep, Record, Spelling, follow};
use crate::stages::watch::{PathProbes, Weight};

const MASK: &str = "***";
const MASK_AS_JSON: &str = "\"***\"";

/// What all rules of a transform use.
#[derive(Debug)]
pub(super) struct Shared {
    /// Without it `hash` masks. The daemon has it if a rule needs it.
    pub(super) hash_key: Option<HashKey>,
    pub(super) max_payload_bytes: usize,
    pub(super) signature_headers: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Rule {
    /// Such as `transform.rules[0]`.
    pub(super) key: String,
    settings: RuleSettings,
    decoder: Option<Decoder>,
    unknown_fields_warning: Once,
    pub(super) probes: RuleProbes,
}

impl Rule {
    pub(super) fn open(index: usize, settings: RuleSettings) -> Result<Self, TransformError> {
        let decoder = settings.decode.as_ref().map(Decoder::open).transpose();
        let decoder = decoder.map_err(|error| TransformError::Protobuf {
            rule: index,
            cause: error.into(),
        })?;
        let key = format!("transform.rules[{index}]");
        Ok(Self {
            probes: RuleProbes::new(&key, &settings),
            key,
            settings,
            decoder,
            unknown_fields_warning: Once::new(),
        })
    }

    pub(super) const fn subject(&self) -> &SubjectPattern {
        &self.settings.subject
    }

    pub(super) fn redacts_body(&self) -> bool {
        self.settings.redacts_body()
    }

    pub(super) fn is_heavy(&self) -> bool {
        self.decoder.is_some() || self.settings.expressions().any(Expression::is_heavy)
    }

    pub(super) fn apply(
        &self,
        record: Cow<'_, Record>,
        shared: &Shared,
        trace: &mut Trace,
    ) -> Result<Effect, Box<Rejection>> {
        let mut run = Run {
            rule: self,
            shared,
            trace,
            weight: self.probes.sampler.weight(record.stream_sequence),
            has_added_nesting: false,
            change: None,
        };
        let mut draft = Draft {
            record,
            has_new_body: false,
        };
        let Some(unknown_fields) = run.decode(&mut draft)? else {
            return Ok(Effect::Skipped);
        };
        let has_new_headers = run.change.is_some();
        if !run.keep(&draft.record)? && !run.turn_into_delete() {
            return Ok(Effect::Skipped);
        }
        let is_delete = draft.record.is_delete();
        run.payload(&mut draft)?;

        let record = &*draft.record;
        let edited = run.set(record)?;
        let edited = run.only(record, edited)?;
        let edited = run.redact_body(record, edited)?;
        let is_json = edited.is_some() && !run.has_added_nesting;
        let payload = edited
            .map(into_bytes)
            .or_else(|| draft.has_new_body.then(|| record.payload.clone()));
        let headers = run.write_headers(record, payload.is_some())?;
        let headers = run.redact_headers(headers, payload.is_some(), is_delete);
        let headers = headers.or_else(|| has_new_headers.then(|| record.headers.clone()));
        if payload.is_none() && headers.is_none() && run.change.is_none() {
            return Ok(Effect::Unchanged);
        }
        Ok(Effect::Changed(Box::new(Content {
            headers,
            payload,
            unknown_fields,
            is_json,
            change: run.change,
            ..Content::default()
        })))
    }
}

/// The message as the expressions of the next step see it.
struct Draft<'a> {
    record: Cow<'a, Record>,
    has_new_body: bool,
}

impl Draft<'_> {
    fn replace_body(&mut self, payload: Bytes) {
        self.record = Cow::Owned(Record::new(Envelope {
            payload,
            ..self.record.envelope().clone()
        }));
        self.has_new_body = true;
    }
}

/// One rule at work on one message.
struct Run<'a> {
    rule: &'a Rule,
    shared: &'a Shared,
    trace: &'a mut Trace,
    /// `None` if the probes do not examine this message.
    weight: Option<Weight>,
    /// Edits keep JSON strict, unless `set` nests it too deeply.
    has_added_nesting: bool,
    change: Option<Box<Change>>,
}

impl Run<'_> {
    /// Returns how many Protobuf fields the new body lacks. `None` for a tombstone of Debezium.
    fn decode(&mut self, draft: &mut Draft<'_>) -> Result<Option<usize>, Box<Rejection>> {
        let Some(decoder) = &self.rule.decoder else {
            return Ok(Some(0));
        };
        // As Protobuf its empty body would give zeros.
        if draft.record.is_delete() {
            self.trace
                .note("decode", decoder, "nothing: a delete has no body");
            return Ok(Some(0));
        }
        let event = decoder.event(&draft.record.payload);
        if let Some(event) = event.map_err(|error| self.not_decoded(&error))? {
            return Ok(self.take_row(decoder, event, draft)?.then_some(0));
        }
        let decoded = decoder.decode(&draft.record.payload);
        let decoded = decoded.map_err(|error| self.not_decoded(&error))?;
        if decoded.body.len() > self.shared.max_payload_bytes {
            return Err(self.not_edited("decode", EditError::TooLarge));
        }
        self.trace.note("decode", decoder, decoded.display());
        draft.replace_body(decoded.body.into());
        let Some(unknown) = decoded.unknown_fields else {
            return Ok(Some(0));
        };
        self.rule.unknown_fields_warning.call_once(|| {
            warn!(
                "{}.decode leaves out {unknown}; update the schema and send SIGHUP",
                self.rule.key
            );
        });
        Ok(Some(unknown.count))
    }

    /// Makes the row of a Debezium event the body. Returns whether the event has one.
    fn take_row(
        &mut self,
        decoder: &Decoder,
        event: Event,
        draft: &mut Draft<'_>,
    ) -> Result<bool, Box<Rejection>> {
        let Event::Row {
            json,
            operation,
            change,
        } = event
        else {
            self.trace
                .note("decode", decoder, "a tombstone, which is skipped");
            return Ok(false);
        };
        if json.len() > self.shared.max_payload_bytes {
            return Err(self.not_edited("decode", EditError::TooLarge));
        }
        let row = str::from_utf8(&json).unwrap_or_default();
        self.trace
            .note("decode", decoder, format_args!("op {operation}: {row}"));
        draft.record = Cow::Owned(changes::with_operation(&draft.record, operation));
        draft.replace_body(json.into_boxed_slice().into());
        self.change = Some(Box::new(change));
        Ok(true)
    }

    fn not_decoded(&self, error: &DecodeError) -> Box<Rejection> {
        let reason = if matches!(error, DecodeError::TooLarge { .. }) {
            ReasonCode::PayloadTooLarge
        } else {
            ReasonCode::DecodeFailed
        };
        self.rejection("decode", reason, error).at(error.position())
    }

    /// Whether `decode` or `keep` has made the message a delete, whose body only gives its key.
    fn ends_key(&self) -> bool {
        self.change.as_ref().is_some_and(|change| change.is_delete)
    }

    /// For a message for which `keep` is false. Returns whether it goes on, as a delete.
    fn turn_into_delete(&mut self) -> bool {
        if self.rule.settings.otherwise != Some(Otherwise::Delete) {
            return false;
        }
        self.trace.note(
            "otherwise",
            "delete",
            "the message deletes the row of its key",
        );
        let spelling = self.change.take().map(|change| change.spelling);
        self.change = Some(Box::new(Change {
            is_delete: true,
            spelling: spelling.unwrap_or(Spelling::Plain),
        }));
        true
    }

    fn keep(&mut self, record: &Record) -> Result<bool, Box<Rejection>> {
        let Some(condition) = &self.rule.settings.keep else {
            return Ok(true);
        };
        if self.ends_key() {
            let is_kept = changes::keeps_delete(condition, record);
            self.trace.note("keep", condition, is_kept);
            return Ok(is_kept);
        }
        self.examine(&self.rule.probes.keep_paths, record);
        let is_kept = match condition.holds(record) {
            // A table may have the row that this message deletes.
            Err(_) if record.is_delete() && condition.reads_body() => true,
            result => result.map_err(|failure| self.failed("keep", &failure, record))?,
        };
        // A delete that passes would hide a condition that is false for every value.
        if let Some(probe) = self
            .rule
            .probes
            .keep
            .as_ref()
            .filter(|_| !record.is_delete())
        {
            probe.note(usize::from(is_kept), self.weight);
        }
        self.trace.note("keep", condition, is_kept);
        Ok(is_kept)
    }

    fn payload(&mut self, draft: &mut Draft<'_>) -> Result<(), Box<Rejection>> {
        let Some(expression) = &self.rule.settings.payload else {
            return Ok(());
        };
        let record = &*draft.record;
        self.examine(&self.rule.probes.payload_paths, record);
        let json = expression.json(record);
        let is_delete = record.is_delete();
        if is_delete && !(matches!(json, Ok(Some(_))) && expects_deletes(expression)) {
            self.trace
                .note("payload", expression, "nothing: a delete has no body");
            return Ok(());
        }
        // A delete can do without a body if its key is elsewhere. Otherwise the sink refuses it.
        let json = match json {
            Ok(None) | Err(_) if self.ends_key() => Ok(Some("{}".into())),
            json => json,
        };
        // `null` in place of a missing value would lose the whole body.
        let json = json
            .and_then(|json| json.ok_or_else(|| Failure::Missing(expression.to_string())))
            .map_err(|failure| self.failed("payload", &failure, record))?;
        if json.len() > self.shared.max_payload_bytes {
            return Err(self.not_edited("payload", EditError::TooLarge));
        }
        self.trace.note("payload", expression, &json);
        // With a body, nothing else would show that the message is a delete.
        if is_delete {
            self.change = Some(Box::new(Change {
                is_delete: true,
                spelling: Spelling::Plain,
            }));
        }
        let body = into_bytes(json.into_owned());
        draft.replace_body(body);
        Ok(())
    }

    /// Gives the edited body. Each expression sees the body as it was before `set`.
    fn set(&mut self, record: &Record) -> Result<Option<String>, Box<Rejection>> {
        // A delete has no body to add a field to.
        if !self.rule.settings.set.is_empty() && record.is_delete() {
            return Ok(None);
        }
        self.examine(&self.rule.probes.set_paths, record);
        let mut edited: Option<String> = None;
        for assignment in &self.rule.settings.set {
            let step = format_args!("set.{}", assignment.key);
            let value = match assignment.value.json(record) {
                // A delete is not expected to have more than its key.
                Err(_) if self.ends_key() => Ok(None),
                value => value,
            };
            let value = value.map_err(|failure| self.failed(step, &failure, record))?;
            if value.is_none() && self.is_renamed_already(assignment, record) {
                self.trace.note(
                    "set",
                    format_args!("{} = {}", assignment.key, assignment.value),
                    "nothing: the body has the new name already",
                );
                continue;
            }
            let json = self.body(step, record, edited.as_deref())?;
            let text = value.as_deref().unwrap_or("null");
            self.has_added_nesting |= assignment.names.len() > 1 || text.starts_with(['{', '[']);
            let json = edit::set(json, &assignment.names, text, self.shared.max_payload_bytes);
            edited = Some(json.map_err(|error| self.not_edited(step, error))?);
            self.trace.note(
                "set",
                format_args!("{} = {}", assignment.key, assignment.value),
                value.as_deref().unwrap_or("null: it matches nothing"),
            );
        }
        Ok(edited)
    }

    /// Whether the rule renames a field to this one, and the producer sends the new name itself.
    fn is_renamed_already(&self, assignment: &Assignment, record: &Record) -> bool {
        if !self.rule.settings.renames(assignment) {
            return false;
        }
        let steps: Vec<_> = assignment
            .names
            .iter()
            .cloned()
            .map(PathStep::Field)
            .collect();
        record
            .json()
            .is_some_and(|json| follow(json, &steps).is_some())
    }

    fn examine(&self, paths: &PathProbes, record: &Record) {
        if let Some(weight) = self.weight.filter(|_| !self.ends_key()) {
            paths.examine(record, None, weight);
        }
    }

    fn redact_body(
        &mut self,
        record: &Record,
        mut edited: Option<String>,
    ) -> Result<Option<String>, Box<Rejection>> {
        for (index, redaction) in self.rule.settings.redactions.iter().enumerate() {
            let Target::Body(path) = &redaction.target else {
                continue;
            };
            // An empty body, such as a delete in a key-value bucket, has nothing to hide.
            if record.payload.is_empty() {
                self.trace
                    .note(redaction.method.key(), &redaction.path, Matches(0));
                continue;
            }
            let step = format_args!("{} ({})", redaction.method.key(), redaction.path);
            let json = self.body(step, record, edited.as_deref())?;
            let Edited { json, matches } =
                self.redact(json, path, redaction.method).map_err(|error| {
                    self.not_edited(step, error)
                        .at(Position::Path(redaction.path.to_string()))
                })?;
            edited = json.or(edited);
            self.note_matches(index, matches);
        }
        Ok(edited)
    }

    fn redact(&self, json: &str, path: &[Step], method: Method) -> Result<Edited, EditError> {
        let max_bytes = self.shared.max_payload_bytes;
        match (method, &self.shared.hash_key) {
            (Method::Remove, _) => edit::remove(json, path),
            (Method::Hash, Some(key)) => {
                edit::replace(json, path, max_bytes, |value| key.of_json(value))
            }
            (Method::Mask, _) | (Method::Hash, None) => {
                edit::replace(json, path, max_bytes, |_| MASK_AS_JSON)
            }
        }
    }

    /// Gives the headers if they change. A signature does not fit a new body, and could confirm a
    /// guess at a hidden value, so it goes too.
    fn redact_headers(
        &mut self,
        mut headers: Cow<'_, Headers>,
        has_new_body: bool,
        is_delete: bool,
    ) -> Option<Headers> {
        for (index, redaction) in self.rule.settings.redactions.iter().enumerate() {
            let Target::Header(name) = &redaction.target else {
                continue;
            };
            let marks_delete = is_delete && name.eq_ignore_ascii_case(KV_OPERATION);
            let matches = headers::replace(&mut headers, name, |value| {
                match (redaction.method, &self.shared.hash_key) {
                    _ if marks_delete => Some(Bytes::copy_from_slice(value)),
                    (Method::Remove, _) => None,
                    (Method::Hash, Some(key)) => Some(key.of_bytes(value).into()),
                    (Method::Mask, _) | (Method::Hash, None) => Some(MASK.into()),
                }
            });
            self.note_matches(index, matches);
        }
        if has_new_body {
            for name in &self.shared.signature_headers {
                headers::replace(&mut headers, name, |_| None);
            }
        }
        match headers {
            Cow::Owned(changed) => Some(changed),
            Cow::Borrowed(_) => None,
        }
    }

    /// Notes how many values the redaction with this index has named.
    fn note_matches(&mut self, index: usize, matches: usize) {
        let Rule {
            settings, probes, ..
        } = self.rule;
        if let Some(probe) = probes.redactions.get(index) {
            probe.note(matches, self.weight);
        }
        if let Some(redaction) = settings.redactions.get(index) {
            self.trace
                .note(redaction.method.key(), &redaction.path, Matches(matches));
        }
    }

    /// The JSON that the next edit changes.
    fn body<'json>(
        &self,
        step: impl Display,
        record: &'json Record,
        edited: Option<&'json str>,
    ) -> Result<&'json str, Box<Rejection>> {
        edited
            .or_else(|| record.json())
            .ok_or_else(|| self.failed(step, &Failure::NotJson, record))
    }

    fn failed(&self, step: impl Display, failure: &Failure, record: &Record) -> Box<Rejection> {
        if *failure == Failure::NotJson {
            let why = record.json_body().why_not_json();
            return self
                .rejection(
                    step,
                    ReasonCode::PayloadNotJson,
                    format!("{failure}: {why}"),
                )
                .at(record.json_body().fault_position());
        }
        let rejection = self.rejection(step, ReasonCode::ExpressionFailed, failure);
        if let Failure::Missing(path) = failure {
            return rejection.at(Position::Path(path.clone()));
        }
        rejection
    }

    fn not_edited(&self, step: impl Display, error: EditError) -> Box<Rejection> {
        match error {
            EditError::Mismatch { .. } => self.rejection(step, ReasonCode::PathMismatch, error),
            EditError::TooLarge => {
                let limit = self.shared.max_payload_bytes;
                let why = format!("the new body exceeds size_policy.max_payload_bytes ({limit})");
                self.rejection(step, ReasonCode::PayloadTooLarge, why)
            }
        }
    }

    fn rejection(
        &self,
        step: impl Display,
        reason: ReasonCode,
        why: impl Display,
    ) -> Box<Rejection> {
        Box::new(Rejection {
            stage: Stage::Transform,
            reason,
            error_type: ErrorType::Transform,
            detail: format!("{}.{step}: {why}", self.rule.key),
            quote: None,
            position: None,
        })
    }
}

/// Gives spare capacity back, since the byte budgets count only the length.
fn into_bytes(json: String) -> Bytes {
    json.into_bytes().into_boxed_slice().into()
}

/// How many values a path has named, in words.
struct Matches(usize);

impl Display for Matches {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            0 => formatter.write_str("it matches nothing"),
            matches => formatter.write_str(&counted(matches, "value")),
        }
    }
}

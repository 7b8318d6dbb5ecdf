//! Applies one transform rule to one message. The steps are named after their settings, and run in
//! this order: `when`, `decode`, `where`, `keep`, `payload`, `set`, `only`, `set_headers`, and then
//! `hash`, `mask` and `remove`.
//!
//! A *delete* is a message that removes the sink's row with its key. A delete from a key-value
//! bucket has no payload (`Record::is_delete`). `decode` and `keep` can also turn a message into a
//! delete, which keeps its body (`RuleRun::has_made_delete`). The steps tolerate missing values in
//! both kinds, because dropping a delete would leave its row in the sink.

mod bypass;
mod decoding;
mod excluded;
mod redaction;
mod rejection;
mod reshaping;

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::Once;

use bytes::Bytes;
use jetsink_base::subject::SubjectPattern;
use jetsink_delivery::{Effect, Rejection};
use jetsink_message::envelope::Envelope;
use jetsink_message::expression::{Expression, Failure};
use jetsink_message::record::{Change, ChangeKind, Content, PathStep, Record, follow};

pub(super) use self::rejection::expression_rejection;
pub(super) use self::reshaping::expects_deletes;
use super::TransformError;
use super::bypass::MovedPath;
use super::changes::{self, Otherwise};
use super::counters::RuleCounters;
use super::decode::{PayloadDecoder, ReplicaEvents};
use super::edit::{self, CaseExceptions, EditError};
use super::filter::WhereFilter;
use super::hash::HashKey;
use super::hiding::HiddenValue;
use super::selection::KeptFields;
use super::settings::{FieldAssignment, RuleSettings};
use super::trace::StepTrace;
use crate::watch::{PathCounters, SampleWeight};

/// The settings and the key that all rules share.
#[derive(Debug)]
pub(super) struct TransformContext {
    /// The key of `hash`. Commands that read no key leave it out, and `hash` then acts like `mask`.
    pub(super) hash_key: Option<HashKey>,
    pub(super) filter: Option<WhereFilter>,
    pub(super) max_payload_bytes: usize,
    pub(super) signature_headers: Vec<String>,
    pub(super) replica_events: ReplicaEvents,
    /// What stays of a delete whose row `where` or `keep` excludes. `None`: everything.
    pub(super) key_of_deletes: Option<KeptFields>,
}

#[derive(Debug)]
pub(super) struct TransformRule {
    /// Such as `transform.rules[0]`.
    pub(super) key: String,
    settings: RuleSettings,
    /// One entry for each of the rule's redactions.
    case_exceptions: Vec<CaseExceptions>,
    moved_paths: Vec<MovedPath>,
    pub(super) hides_in_body: bool,
    decoder: Option<PayloadDecoder>,
    unknown_fields_warning: Once,
    /// Count how often the rule's paths and condition match, to warn of those that never do.
    pub(super) counters: RuleCounters,
}

impl TransformRule {
    pub(super) fn open(
        index: usize,
        settings: RuleSettings,
        accepted_bypasses: &[String],
    ) -> Result<Self, TransformError> {
        let decoder = settings
            .decode
            .as_ref()
            .map(PayloadDecoder::open)
            .transpose();
        let decoder = decoder.map_err(|error| TransformError::Protobuf {
            rule: index,
            cause: error.into(),
        })?;
        let key = format!("transform.rules[{index}]");
        let mut moved_paths = settings.moved_paths();
        moved_paths.retain(|moved| !accepted_bypasses.contains(&moved.path));
        let hidden = Vec::from_iter(settings.hidden_values());
        Ok(Self {
            moved_paths,
            hides_in_body: hidden.iter().any(HiddenValue::is_in_payload),
            counters: RuleCounters::new(&key, &settings),
            case_exceptions: settings.case_exceptions(),
            key,
            settings,
            decoder,
            unknown_fields_warning: Once::new(),
        })
    }

    pub(super) const fn subject(&self) -> &SubjectPattern {
        &self.settings.subject
    }

    /// Returns whether the rule can be slow enough to belong on the blocking thread pool.
    pub(super) fn is_heavy(&self) -> bool {
        self.decoder.is_some() || self.settings.expressions().any(Expression::is_heavy)
    }

    pub(super) const fn has_condition(&self) -> bool {
        self.settings.when.is_some()
    }

    /// Whether the rule applies, or rejects the message because its `when` cannot be evaluated.
    pub(super) fn takes(&self, record: &Record) -> bool {
        let mut condition = self.settings.when.iter();
        condition.all(|when| when.holds(record) != Ok(false))
    }

    /// Applies the rule, or returns `None` if its `when` is false. A `when` that cannot be
    /// evaluated rejects the message, since the next rule might store what this rule hides.
    pub(super) fn apply(
        &self,
        record: Cow<'_, Record>,
        context: &TransformContext,
        trace: &mut StepTrace,
    ) -> Option<Result<Effect, Box<Rejection>>> {
        let weight = self.counters.sampler.weight(record.stream_sequence);
        let run = RuleRun {
            rule: self,
            context,
            weight: weight.filter(|_| trace.counts),
            trace,
            has_added_nesting: false,
            change: None,
        };
        if let Some(condition) = &self.settings.when {
            let holds = condition.holds(&record);
            if let (Some(counter), Ok(is_true)) = (&self.counters.when, &holds) {
                counter.note(usize::from(*is_true), run.weight);
            }
            match holds {
                Ok(true) => run.trace.note("when", condition, true),
                Ok(false) => return None,
                Err(failure) => return Some(Err(run.condition_rejection(&failure, &record))),
            }
        }
        Some(self.run_steps(run, record))
    }

    /// Runs all steps after `when`, and returns their combined effect.
    fn run_steps(
        &self,
        mut run: RuleRun<'_>,
        record: Cow<'_, Record>,
    ) -> Result<Effect, Box<Rejection>> {
        let mut draft = MessageDraft {
            record,
            has_new_body: false,
        };
        let Some(unknown_fields) = run.decode(&mut draft)? else {
            return Ok(Effect::Skipped);
        };
        if let Some(filter) = &run.context.filter {
            let is_delete = run.has_made_delete() || draft.record.is_delete();
            if !filter.passes(&draft.record, is_delete, run.trace)? {
                return Ok(Effect::Skipped);
            }
        }
        // Decoding a Debezium event adds a header with its operation.
        let has_new_headers = run.change.is_some();
        if !run.keep(&draft.record)? {
            if self.settings.otherwise != Some(Otherwise::Delete) {
                return Ok(Effect::Skipped);
            }
            run.turn_into_delete();
        }
        let is_delete = draft.record.is_delete();
        let is_excluded = run.is_delete_of_excluded_row(&draft.record);
        let mut moved = self.moved_values(&draft.record);
        run.payload(&mut draft)?;
        moved.retain(|values| !values.is_matched_in(&draft.record));

        let record = &*draft.record;
        let edited = run.set(record)?;
        let edited = run.only(record, edited)?;
        let mut edited = run.redact_body(record, edited)?;
        if is_excluded {
            run.keep_only_key(&mut draft, edited.take().as_deref());
        }

        let record = &*draft.record;
        let is_json = edited.is_some() && !run.has_added_nesting;
        let payload = edited
            .map(into_bytes)
            .or_else(|| draft.has_new_body.then(|| record.payload.clone()));
        let headers = run.write_headers(record, payload.is_some())?;
        let headers = run.redact_headers(headers, payload.is_some(), is_delete);
        let headers = headers.or_else(|| has_new_headers.then(|| record.headers.clone()));
        let body = payload.as_ref().unwrap_or(&record.payload);
        run.refuse_bypass(&moved, body, headers.as_ref().unwrap_or(&record.headers))?;
        if payload.is_none() && headers.is_none() && run.change.is_none() {
            return Ok(Effect::Unchanged);
        }
        Ok(Effect::Changed(Box::new(Content {
            is_computed: payload.is_some() && self.settings.payload.is_some(),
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
struct MessageDraft<'a> {
    record: Cow<'a, Record>,
    has_new_body: bool,
}

impl MessageDraft<'_> {
    fn replace_body(&mut self, payload: Bytes) {
        self.record = Cow::Owned(Record::new(Envelope {
            payload,
            ..self.record.envelope().clone()
        }));
        self.has_new_body = true;
    }
}

/// The state of applying one rule to one message. Its methods are the steps.
struct RuleRun<'a> {
    rule: &'a TransformRule,
    context: &'a TransformContext,
    trace: &'a mut StepTrace,
    /// The number of messages that this message stands for in the match counts. `None` if it is not
    /// sampled.
    weight: Option<SampleWeight>,
    /// `set` may have exceeded the nesting limit of strict JSON, so the result must be validated
    /// again.
    has_added_nesting: bool,
    /// Set if a step has made the message the change of a row: a Debezium event, or a delete.
    change: Option<Box<Change>>,
}

impl RuleRun<'_> {
    /// Whether `decode` or `keep` has made the message a delete, whose body only gives its key.
    fn has_made_delete(&self) -> bool {
        self.change
            .as_ref()
            .is_some_and(|change| change.is_delete())
    }

    fn turn_into_delete(&mut self) {
        self.trace.note(
            "otherwise",
            "delete",
            "the message deletes the row of its key",
        );
        match &mut self.change {
            Some(change) => change.kind = ChangeKind::Delete,
            None => self.change = Some(Box::new(Change::plain(ChangeKind::Delete))),
        }
    }

    /// Evaluates `keep`, and returns whether the message is kept.
    fn keep(&mut self, record: &Record) -> Result<bool, Box<Rejection>> {
        let Some(condition) = &self.rule.settings.keep else {
            return Ok(true);
        };
        if self.has_made_delete() {
            let is_kept = changes::keeps_delete(condition, record);
            self.trace.note("keep", condition, is_kept);
            return Ok(is_kept);
        }
        self.count_matches(&self.rule.counters.keep_paths, record);
        let is_kept = match condition.holds(record) {
            // A table may have the row that this message deletes.
            Err(_) if record.is_delete() && condition.reads_body() => true,
            result => result.map_err(|failure| self.step_rejection("keep", &failure, record))?,
        };
        // A delete that passes would hide a condition that is false for every value.
        if let Some(counter) = &self.rule.counters.keep
            && !record.is_delete()
        {
            counter.note(usize::from(is_kept), self.weight);
        }
        self.trace.note("keep", condition, is_kept);
        Ok(is_kept)
    }

    /// Replaces the body of `draft` by the result of the expression `payload`.
    fn payload(&mut self, draft: &mut MessageDraft<'_>) -> Result<(), Box<Rejection>> {
        let Some(expression) = &self.rule.settings.payload else {
            return Ok(());
        };
        let record = &*draft.record;
        self.count_matches(&self.rule.counters.payload_paths, record);
        let view = expression.view(record, &[]);
        let json = expression.json(&view);
        let is_delete = record.is_delete();
        if is_delete && !(matches!(json, Ok(Some(_))) && expects_deletes(expression)) {
            self.trace
                .note("payload", expression, "nothing: a delete has no payload");
            return Ok(());
        }
        // A delete can do without a body if its key is elsewhere. Otherwise the sink refuses it.
        let json = match json {
            Ok(None) | Err(_) if self.has_made_delete() => Ok(Some("{}".into())),
            json => json,
        };
        // `null` in place of a missing value would lose the whole body.
        let json = json
            .and_then(|json| json.ok_or_else(|| Failure::Missing(expression.to_string())))
            .map_err(|failure| {
                let mut rejection = self.step_rejection("payload", &failure, record);
                if expression.as_path().is_none() {
                    rejection.detail += &failure.advice_for_body();
                }
                rejection
            })?;
        if json.len() > self.context.max_payload_bytes {
            return Err(self.edit_rejection("payload", EditError::TooLarge));
        }
        self.trace.note("payload", expression, &json);
        // With a body, nothing else would show that the message is a delete.
        if is_delete {
            self.change = Some(Box::new(Change::plain(ChangeKind::Delete)));
        }
        let body = into_bytes(json.into_owned());
        drop(view);
        draft.replace_body(body);
        Ok(())
    }

    /// Applies `set`, and returns the edited body, or `None` if no field was set. Each expression
    /// sees the body as it was before `set`.
    fn set(&mut self, record: &Record) -> Result<Option<String>, Box<Rejection>> {
        // A delete has no body to add a field to.
        if !self.rule.settings.set.is_empty() && record.is_delete() {
            return Ok(None);
        }
        self.count_matches(&self.rule.counters.set_paths, record);
        let mut edited: Option<String> = None;
        // Only a sink with `follow_source` chooses its options by the fields, so only such a sink
        // learns what a copied field holds.
        let tracks_copies =
            self.context.replica_events.placeholders && !self.rule.settings.set.is_empty();
        let original = tracks_copies.then(|| self.change.clone()).flatten();
        for assignment in &self.rule.settings.set {
            let step = format_args!("set.{}", assignment.key);
            if assignment.is_optional && !self.has_value_to_replace(step, assignment, record)? {
                self.trace.note(
                    "set",
                    format_args!("{} = {}", assignment.key, assignment.value),
                    "nothing: the field is missing or null",
                );
                continue;
            }
            let view = assignment.value.view(record, &[]);
            let value = match assignment.value.json(&view) {
                // A delete is not expected to have more than its key.
                Err(_) if self.has_made_delete() => Ok(None),
                value => value,
            };
            let value = value.map_err(|failure| self.step_rejection(step, &failure, record))?;
            if value.is_none() && self.is_renamed_already(assignment, record) {
                self.trace.note(
                    "set",
                    format_args!("{} = {}", assignment.key, assignment.value),
                    "nothing: the payload has the new name already",
                );
                continue;
            }
            let json = self.current_json(step, record, edited.as_deref())?;
            let text = value.as_deref().unwrap_or("null");
            self.has_added_nesting |= assignment.names.len() > 1 || text.starts_with(['{', '[']);
            let json = edit::set(
                json,
                &assignment.names,
                text,
                self.context.max_payload_bytes,
            );
            edited = Some(json.map_err(|error| self.edit_rejection(step, error))?);
            if let (Some(change), Some(original), Some((target, source))) =
                (&mut self.change, &original, assignment.as_copy())
            {
                change.note_copy(target, original, source);
            }
            self.trace.note(
                "set",
                format_args!("{} = {}", assignment.key, assignment.value),
                value.as_deref().unwrap_or("null: it matches nothing"),
            );
        }
        Ok(edited)
    }

    /// Returns whether the assigned field exists and is not `null`. A parent of the wrong type
    /// rejects the message, because that parent may contain the value that the rule should replace.
    fn has_value_to_replace(
        &self,
        step: impl Display + Copy,
        assignment: &FieldAssignment,
        record: &Record,
    ) -> Result<bool, Box<Rejection>> {
        let json = self.current_json(step, record, None)?;
        edit::has_value(json, &assignment.names).map_err(|error| self.edit_rejection(step, error))
    }

    /// Returns whether the assignment renames a field, and the payload has the new name already.
    fn is_renamed_already(&self, assignment: &FieldAssignment, record: &Record) -> bool {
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

    fn count_matches(&self, paths: &PathCounters, record: &Record) {
        if let Some(weight) = self.weight
            && !self.has_made_delete()
        {
            paths.examine(record, None, weight);
        }
    }

    /// Returns the edited body, or else the record's body. Rejects a body that is not JSON.
    fn current_json<'json>(
        &self,
        step: impl Display,
        record: &'json Record,
        edited: Option<&'json str>,
    ) -> Result<&'json str, Box<Rejection>> {
        edited
            .or_else(|| record.json())
            .ok_or_else(|| self.step_rejection(step, &Failure::NotJson, record))
    }
}

/// Converts a body and frees its spare capacity, since the memory limits count only its length.
fn into_bytes(json: String) -> Bytes {
    json.into_bytes().into_boxed_slice().into()
}

//! Counts how many messages have a value at each field path (such as `payload.id`) that an
//! expression, a column or a template reads. jetsink warns of a path that never has a value.
//!
//! Only a sample of the messages is examined. A message's *weight* is the number of messages that
//! it stands for. The sink's setting `rows` selects an array with one item for each row, and paths
//! that begin with `item` read those items.

use std::borrow::Cow;

use jetsink_base::json::{self, Members};
use jetsink_delivery::Effect;
use jetsink_message::envelope::{Body, SharedMetadata};
use jetsink_message::expression::{Item, Operand, Outline, RowExpression};
use jetsink_message::record::{JsonBody, Record};

use super::counter::{MatchCounter, MatchKind, MatchReport, SampleWeight, Sampler};
use super::settings::{RuleContext, key_within_sink};
use super::unmapped::{FieldsWithoutColumn, UnmappedFields};

/// The match counters of field paths that all read the same version of a message.
#[derive(Debug, Default)]
pub(crate) struct PathCounters(Vec<(Operand, MatchCounter)>);

impl PathCounters {
    /// Adds a counter for each path that the setting `key` reads and that a message can lack.
    pub(crate) fn add(&mut self, key: &str, outline: &Outline) {
        let reads = outline.reads.iter();
        for read in reads.filter(|read| read.operand.can_be_missing()) {
            let role = if read.is_in_branch {
                MatchKind::ReadInBranch
            } else {
                MatchKind::Read
            };
            let counter = MatchCounter::new(role, key.to_owned(), read.operand.to_string());
            self.0.push((read.operand.clone(), counter));
        }
    }

    /// Looks up each path in a sampled message, and counts the values found.
    pub(crate) fn examine(
        &self,
        record: &Record,
        rows: Option<&RowExpression>,
        weight: SampleWeight,
    ) {
        if record.body == Body::Lost {
            return;
        }
        let is_delete = record.is_delete() || record.ends_key();
        let body = record.json_body().skipping_byte_order_mark();
        let array = rows.and_then(|rows| row_array(rows, record, &body));
        for (operand, counter) in &self.0 {
            let values = match (operand, &array) {
                (Operand::Message(path), _) => usize::from(path.find(record, &body).is_some()),
                (Operand::Item(path), Some(array)) => {
                    let items = Members::of(array).map(|member| member.value).enumerate();
                    let found = items.filter_map(|(index, json)| path.find(Item { index, json }));
                    found.count()
                }
                (Operand::Item(_), None) => continue,
            };
            // A delete is expected to have no values, except for what marks it as a delete.
            if !is_delete || (values > 0 && key_within_sink(counter.key()) == Some("delete_when")) {
                counter.note(values, Some(weight));
            }
        }
    }

    pub(crate) fn readings(&self) -> impl Iterator<Item = MatchReport> {
        self.0.iter().map(|(_, counter)| counter.reading())
    }
}

/// The array that `rows` gives, if it has items.
fn row_array<'a>(
    rows: &RowExpression,
    record: &'a Record,
    body: &JsonBody<'a>,
) -> Option<Cow<'a, str>> {
    let is_whole_body = rows
        .as_path()
        .is_some_and(|path| path.reads_body() && !path.is_within_payload());
    let array = if is_whole_body {
        Cow::from(body.text()?)
    } else {
        rows.prepare(record, body).json(None).ok()??
    };
    let is_array = array.starts_with('[') && json::strict(array.as_bytes()).is_some();
    let has_items = is_array && Members::of(&array).next().is_some();
    has_items.then_some(array)
}

/// Watches the paths in the settings of the sink. No reload changes them.
#[derive(Debug, Default)]
pub(crate) struct SinkWatch {
    sampler: Sampler,
    paths: PathCounters,
    rows: Option<RowExpression>,
    unmapped: UnmappedFields,
}

impl SinkWatch {
    pub(crate) fn new(context: &RuleContext) -> Self {
        let mut paths = PathCounters::default();
        for (key, outline) in &context.sink_values {
            paths.add(key, outline);
        }
        Self {
            sampler: Sampler::default(),
            paths,
            rows: context.rows.clone(),
            unmapped: if context.has_table {
                UnmappedFields::new(&context.sink_values, context.stores_payload)
            } else {
                UnmappedFields::default()
            },
        }
    }

    /// Examines a message, if it is sampled, as the sink will get it: with the transform's `effect`
    /// applied. Counts the matches of the sink's paths, and notes the fields that no column reads.
    pub(crate) fn observe(&self, record: &Record, metadata: &SharedMetadata, effect: &Effect) {
        if self.paths.0.is_empty() || matches!(effect, Effect::Skipped) {
            return;
        }
        let Some(weight) = self.sampler.weight(record.stream_sequence) else {
            return;
        };
        let mut record = Cow::Borrowed(record);
        if record.metadata != *metadata {
            record.to_mut().set_metadata(metadata.clone());
        }
        if let Effect::Changed(content) = effect {
            record.to_mut().transform(&mut content.clone());
        }
        self.paths.examine(&record, self.rows.as_ref(), weight);
        if self.unmapped.is_off() || record.ends_key() {
            return;
        }
        let body = record.json_body().skipping_byte_order_mark();
        if let Some(json) = body.text() {
            let rows = self.rows.as_ref();
            let array = rows.and_then(|rows| row_array(rows, &record, &body));
            self.unmapped
                .examine(json, array.as_deref(), record.stored_at);
            if let Some(change) = record.change() {
                self.unmapped
                    .declare(|name| change.field_type(name).cloned());
            }
        }
    }

    pub(crate) fn readings(&self) -> impl Iterator<Item = MatchReport> {
        self.paths.readings()
    }

    pub(crate) fn fields_without_column(&self) -> FieldsWithoutColumn {
        self.unmapped.report(&[])
    }

    /// The same, without those that the setting `known_fields` lists.
    pub(crate) fn unknown_fields(&self, context: &RuleContext) -> FieldsWithoutColumn {
        self.unmapped.report(&context.known_fields)
    }
}

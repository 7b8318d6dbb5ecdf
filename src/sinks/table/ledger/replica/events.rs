//! Groups the messages of one transaction by their *shape*: the names and the kinds of their
//! top-level fields. All events of a shape run the same statements.

use std::borrow::Cow;

use jetsink_base::json::Members;
use jetsink_base::value::DataType;
use jetsink_message::record::{Change, Record, SpecialNull};

use crate::{TableLayout, TableSchema};

/// The statements of each shape cost round trips, and a batch rarely has more than three shapes.
const MAX_SHAPES: usize = 16;

/// What a field holds, as far as that decides about its statements and the options of its column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldKind {
    /// Bytes in base64, or a field of Debezium whose type is not known.
    PossiblyBytes,
    Json,
    /// Debezium has sent its placeholder instead of the value.
    Unchanged,
    Other,
}

/// The top-level fields of an event, in their order.
#[derive(Debug, Default)]
pub(in crate::ledger) struct EventShape(pub(super) Vec<(String, FieldKind)>);

/// An event that has a row.
pub(in crate::ledger) struct EventRow<'a> {
    /// The index in [`SourceEvents::shapes`].
    pub(in crate::ledger) shape: usize,
    /// The name and the JSON of each field.
    pub(in crate::ledger) fields: Vec<(Cow<'a, str>, &'a str)>,
}

/// What one message does to the table.
pub(in crate::ledger) enum SourceEvent<'a> {
    Row(EventRow<'a>),
    Delete,
    Truncate,
    /// The payload is not a JSON object.
    NoRow,
}

/// The events that one transaction can apply. Without `follow_source`, only `doubtful` is filled.
#[derive(Default)]
pub(in crate::ledger) struct SourceEvents<'a> {
    pub(in crate::ledger) shapes: Vec<EventShape>,
    pub(in crate::ledger) events: Vec<SourceEvent<'a>>,
    /// The messages that may need a guard, each with its index.
    pub(in crate::ledger) doubtful: Vec<(usize, &'a Record)>,
}

impl<'a> SourceEvents<'a> {
    /// Reads messages, each with whether it is a delete, as long as they fit one transaction. That
    /// is at least the first message. A truncate stays alone, so that it can be compared with the
    /// stored entries.
    pub(in crate::ledger) fn read(messages: impl Iterator<Item = (&'a Record, bool)>) -> Self {
        let mut read = Self::default();
        for (record, is_delete) in messages {
            if record.is_truncate() {
                if read.events.is_empty() {
                    read.events.push(SourceEvent::Truncate);
                }
                break;
            }
            let event = if is_delete {
                Some(SourceEvent::Delete)
            } else {
                read.row_of(record)
            };
            let Some(event) = event else {
                break;
            };
            if is_doubtful(record) {
                read.doubtful.push((read.events.len(), record));
            }
            read.events.push(event);
        }
        read
    }

    /// Reads messages for a table whose columns are all configured.
    pub(in crate::ledger) fn without_shapes(messages: impl Iterator<Item = &'a Record>) -> Self {
        let messages = messages.enumerate();
        Self {
            doubtful: messages.filter(|(_, record)| is_doubtful(record)).collect(),
            ..Self::default()
        }
    }

    /// Returns the shape of an event that has a value for each column. Its statements need every
    /// privilege that any event can need.
    pub(in crate::ledger) fn for_all_columns(
        table: &TableSchema,
        configured: &TableLayout,
    ) -> Self {
        let mut names: Vec<_> = table
            .columns
            .iter()
            .map(|column| column.name.as_str())
            .collect();
        let paths = configured
            .columns
            .iter()
            .filter_map(|column| column.source.as_path());
        names.extend(paths.filter_map(|path| path.enclosing_field()));
        names.sort_unstable();
        names.dedup();
        let fields = names
            .into_iter()
            .map(|name| (name.to_owned(), FieldKind::Other));
        Self {
            shapes: vec![EventShape(fields.collect())],
            ..Self::default()
        }
    }

    /// Returns `None` if the message would add one shape too many.
    fn row_of(&mut self, record: &'a Record) -> Option<SourceEvent<'a>> {
        let body = record.json_body().skipping_byte_order_mark().text();
        let Some(row) = body.filter(|json| json.starts_with('{')) else {
            return Some(SourceEvent::NoRow);
        };
        let fields: Vec<_> = Members::of(row)
            .map(|member| (member.name().unwrap_or_default(), member.value))
            .collect();
        let described: Vec<_> = fields
            .iter()
            .map(|(name, _)| (&**name, FieldKind::of(record.change(), name)))
            .collect();
        let known = self.shapes.iter().position(|EventShape(shape)| {
            let shape = shape.iter().map(|(name, kind)| (name.as_str(), *kind));
            shape.eq(described.iter().copied())
        });
        let shape = match known {
            Some(shape) => shape,
            None if self.shapes.len() == MAX_SHAPES => return None,
            None => {
                let owned = described
                    .iter()
                    .map(|(name, kind)| ((*name).to_owned(), *kind));
                self.shapes.push(EventShape(owned.collect()));
                self.shapes.len() - 1
            }
        };
        Some(SourceEvent::Row(EventRow { shape, fields }))
    }
}

fn is_doubtful(record: &Record) -> bool {
    record.change().is_some_and(|change| change.doubt.is_some())
}

impl FieldKind {
    fn of(change: Option<&Change>, name: &str) -> Self {
        let Some(change) = change else {
            return Self::Other;
        };
        if change.special_null(name) == Some(SpecialNull::Unchanged) {
            return Self::Unchanged;
        }
        match change.field_type(name) {
            None | Some(DataType::Bytes) => Self::PossiblyBytes,
            Some(DataType::Array(element)) if **element == DataType::Bytes => Self::PossiblyBytes,
            Some(DataType::Json) => Self::Json,
            Some(_) => Self::Other,
        }
    }
}

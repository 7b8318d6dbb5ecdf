//! Decides which columns jetsink writes, and where their values come from. A [`TableLayout`] has
//! the configured columns, and those that jetsink adds to recognize a redelivery.
//!
//! Without the setting `key`, each message has its own row. With `key`, the newest message of each
//! key has the row. With `rows`, each item of an array in the message has a row.

use std::ops::RangeInclusive;

use jetsink_base::clock::Timestamp;
use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_disposition::Refusal;
use jetsink_message::envelope::{Envelope, Identity, Origin};
use jetsink_message::expression::{ItemPath, RowExpression};
use jetsink_message::record::time_text::TimeText;
use jetsink_message::record::{FieldPath, HeaderFilter, PathStep};

use super::epochs::Epochs;
use super::new_fields::KnownFields;
use super::settings::TableSettings;
use super::sql::{literal, quoted};

/// The columns of the table that jetsink creates. Each has the name of its field.
pub(super) const BUILTIN: [&str; 7] = [
    "stream",
    "stream_sequence",
    "timestamp",
    "subject",
    "message_id",
    "headers",
    "payload",
];
/// The fields that tell a message from all others. The sequence alone is not enough: a stream that
/// was created again counts from 1.
const IDENTITY: [&str; 3] = ["stream", "stream_sequence", "timestamp"];
/// With `key`, this column says when the stream of the row was created: messages of a newer stream
/// replace those of an older one.
pub(super) const STREAM_CREATED: &str = "stream_created";
/// With `rows`, this column tells the rows of one message apart.
pub const ITEM_INDEX: &str = "item_index";
/// In a table with deletes, this column is true for a deleted key.
pub(super) const DELETED: &str = "deleted";

/// The columns that jetsink writes, and the settings that decide which rows a message gets.
#[derive(Clone, Debug, Default)]
pub struct TableLayout {
    /// No columns are configured, so the table has the [`BUILTIN`] columns.
    pub(super) is_builtin: bool,
    pub(super) columns: Vec<LayoutColumn>,
    /// The columns that tell rows apart, if a newer message replaces the row of an older one.
    /// Otherwise empty.
    pub key: Vec<String>,
    /// The array of which each item gets a row.
    pub(super) rows: Option<RowExpression>,
    /// Whether a message can delete the row of its key.
    pub(super) has_deletes: bool,
    pub(super) delete_when: Option<RowExpression>,
    /// The stream is a key-value bucket.
    pub(super) is_of_bucket: bool,
    /// The setting `follow_source`: the fields of each message add further columns.
    pub(super) follows_source: bool,
    /// The setting `existing_row` is `undecided`.
    pub(super) refuses_erasures: bool,
    /// `None` unless a new field can refuse its message.
    pub(super) known_fields: Option<Box<KnownFields>>,
    /// Chooses what a column of all headers gets.
    pub(super) header_filter: HeaderFilter,
    /// With the setting `parent_key`: the layout of a second table, which has a row for each parent
    /// of items, such as the order of order lines.
    pub(super) parents: Option<Box<Self>>,
    /// With the setting `ledger`: the layout of the separate table that records the applied
    /// messages.
    pub(super) ledger: Option<Box<Self>>,
}

/// A column that jetsink writes.
#[derive(Clone, Debug)]
pub(super) struct LayoutColumn {
    pub(super) name: String,
    pub(super) source: ColumnSource,
    pub(super) options: ColumnOptions,
}

/// Where the value of a column comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ColumnSource {
    Stream,
    StreamSequence,
    Timestamp,
    StreamCreated,
    Headers,
    Payload,
    /// Any other field of the message.
    Path(FieldPath),
    /// An expression, or a path into the item.
    Computed(RowExpression),
    ItemIndex,
    Deleted,
}

/// The ranges that select the rows of some messages of one stream.
#[derive(Clone, Debug)]
pub struct MessageRanges<'a> {
    pub(crate) stream: &'a str,
    pub(crate) created: RangeInclusive<Timestamp>,
    pub(crate) sequences: RangeInclusive<u64>,
    pub(crate) stored_at: RangeInclusive<Timestamp>,
}

impl ColumnSource {
    /// Returns whether jetsink compares this value to recognize a message, or the newer of two.
    pub(super) const fn identifies_message(&self) -> bool {
        matches!(
            self,
            Self::Stream | Self::StreamSequence | Self::Timestamp | Self::StreamCreated
        )
    }

    /// Returns whether the value is configured, and reads a field path for which `test` holds.
    pub(super) fn reads(&self, test: impl Fn(&FieldPath) -> bool) -> bool {
        matches!(self, Self::Path(path) if test(path))
            || matches!(self, Self::Computed(value) if value.reads(test))
    }

    /// Returns the path, if the value is a field path and nothing else.
    pub(super) const fn as_path(&self) -> Option<&FieldPath> {
        if let Self::Path(path) = self {
            Some(path)
        } else {
            None
        }
    }

    /// Returns the name of the top-level field of the payload, if the value is that field.
    pub(super) fn as_field(&self) -> Option<&str> {
        self.as_path()?.as_top_level_field()
    }

    /// Returns whether the value comes from the payload, or from an item.
    pub(super) fn reads_content(&self) -> bool {
        *self == Self::Payload
            || self.reads(FieldPath::reads_body)
            || matches!(self, Self::Computed(value) if value.reads_item())
    }

    /// Returns whether the rows of one message can have different values.
    pub(super) fn differs_by_item(&self) -> bool {
        matches!(self, Self::ItemIndex | Self::Deleted)
            || matches!(self, Self::Computed(value) if value.reads_item())
    }
}

impl LayoutColumn {
    /// Creates a column that jetsink adds to the configured columns.
    pub(super) fn added(name: &str, source: ColumnSource, data_type: Option<DataType>) -> Self {
        Self {
            name: name.to_owned(),
            source,
            options: ColumnOptions {
                data_type,
                ..ColumnOptions::default()
            },
        }
    }

    /// Creates a column for a line of the setting `columns`.
    fn configured(name: &str, value: RowExpression, options: ColumnOptions) -> Self {
        if let Some(path) = value.as_path() {
            return Self::new(name, path, options);
        }
        if name == ITEM_INDEX && value.as_item_path().is_some_and(ItemPath::is_index) {
            return Self::added(name, ColumnSource::ItemIndex, None);
        }
        Self {
            name: name.to_owned(),
            source: ColumnSource::Computed(value),
            options,
        }
    }

    /// Creates a column whose value is a field path.
    fn new(name: &str, path: &FieldPath, options: ColumnOptions) -> Self {
        // In another type, such as a date, the value no longer identifies the message.
        let has_type = |data_type| {
            options
                .declared_type()
                .is_none_or(|declared| declared == data_type)
        };
        let source = match path.to_string().as_str() {
            "stream" if has_type(DataType::Text) => ColumnSource::Stream,
            "stream_sequence" if has_type(DataType::Integer) => ColumnSource::StreamSequence,
            "timestamp" if has_type(DataType::Timestamp) => ColumnSource::Timestamp,
            "headers" => ColumnSource::Headers,
            "payload" => ColumnSource::Payload,
            _ => ColumnSource::Path(path.clone()),
        };
        Self {
            name: name.to_owned(),
            source,
            options,
        }
    }
}

impl TableLayout {
    pub fn new(settings: &TableSettings) -> Self {
        if settings.ledger().is_some() {
            return Self::with_ledger(settings);
        }
        let parents = settings.of_parents();
        let parents = parents.map(|parents| Box::new(Self::without_parents(&parents)));
        Self {
            parents,
            ..Self::without_parents(settings)
        }
    }

    /// Builds the layout of a single table: the configured columns, followed by the columns that
    /// jetsink needs for redeliveries, items and deletes.
    pub(super) fn without_parents(settings: &TableSettings) -> Self {
        let configured = settings.values().into_iter().map(|(name, value)| {
            let options = settings.column_options.get(&name).cloned();
            LayoutColumn::configured(&name, value, options.unwrap_or_default())
        });
        let mut columns: Vec<_> = configured.collect();
        let is_builtin = columns.is_empty();
        columns.sort_by_key(|column| {
            let position = settings
                .column_order
                .iter()
                .position(|name| *name == column.name);
            position.unwrap_or(usize::MAX)
        });
        let is_upsert = !settings.key.is_empty();
        let needed: &[&str] = match (is_builtin, is_upsert) {
            (true, _) => &BUILTIN,
            (false, false) => &IDENTITY,
            // With `stream_created`, the sequence is enough to say which message is newer.
            (false, true) => &["stream_sequence"],
        };
        for name in needed {
            let Ok(path) = FieldPath::parse(name) else {
                continue;
            };
            let column = LayoutColumn::new(name, &path, ColumnOptions::default());
            if !columns.iter().any(|other| other.source == column.source) {
                columns.push(column);
            }
        }
        if is_upsert {
            columns.push(LayoutColumn::added(
                STREAM_CREATED,
                ColumnSource::StreamCreated,
                None,
            ));
        }
        let mapping = &settings.mapping;
        let mut layout = Self {
            is_builtin,
            columns,
            key: settings.key.clone(),
            rows: mapping.rows.clone(),
            has_deletes: false,
            delete_when: mapping.delete_when.clone(),
            is_of_bucket: mapping.is_bucket,
            follows_source: settings.follows_source(),
            refuses_erasures: settings.refuses_erasures(),
            known_fields: KnownFields::of(settings).map(Box::new),
            header_filter: HeaderFilter::keeping(&mapping.keep_headers),
            parents: None,
            ledger: None,
        };
        if layout.has_items() && layout.column_of(&ColumnSource::ItemIndex).is_none() {
            let column = LayoutColumn::added(ITEM_INDEX, ColumnSource::ItemIndex, None);
            layout.columns.push(column);
        }
        let configures_deletes = mapping.delete_when.is_some()
            || mapping.expects_deletes
            || !mapping.parent_key.is_empty();
        layout.has_deletes =
            (is_upsert && configures_deletes) || (mapping.is_bucket && layout.has_key_in_subject());
        if layout.has_deletes
            && !layout
                .names()
                .any(|name| name.eq_ignore_ascii_case(DELETED))
        {
            let column =
                LayoutColumn::added(DELETED, ColumnSource::Deleted, Some(DataType::Boolean));
            layout.columns.push(column);
        }
        layout
    }

    /// Builds a layout with exactly these columns. Even a sequence or a timestamp is an ordinary
    /// value there, and does not identify the message.
    pub(super) fn of_values<'a>(
        values: impl Iterator<Item = (&'a str, RowExpression, ColumnOptions)>,
    ) -> Self {
        let columns = values.map(|(name, value, options)| {
            let path = value.as_path().cloned();
            let mut column = LayoutColumn::configured(name, value, options);
            if let Some(path) = path
                && column.source.identifies_message()
            {
                column.source = ColumnSource::Path(path);
            }
            column
        });
        Self {
            columns: columns.collect(),
            ..Self::default()
        }
    }

    /// Returns whether jetsink knows enough about the columns to create the table.
    pub fn is_creatable(&self) -> bool {
        self.is_builtin
            || self.columns.iter().any(|column| {
                column.options.data_type.is_some() && column.source != ColumnSource::Deleted
            })
    }

    /// Returns whether a missing value in this column gets the column's default.
    pub fn uses_default(&self, name: &str) -> bool {
        self.columns
            .iter()
            .any(|column| column.name == name && column.options.use_default)
    }

    /// For reading rows that are stored already, whatever fields their messages have.
    pub(super) fn with_any_fields(mut self) -> Self {
        self.known_fields = None;
        self
    }

    /// Returns whether a message has a row for each item of an array.
    pub const fn has_items(&self) -> bool {
        self.rows.is_some()
    }

    /// Returns whether the rows of a message can be far larger than the message.
    pub(super) fn can_expand(&self) -> bool {
        let mut columns = self.columns.iter();
        self.has_items() || columns.any(|column| matches!(column.source, ColumnSource::Computed(_)))
    }

    /// Returns whether the rows of one message can differ in this column, and so are told apart by
    /// it.
    pub(super) fn differs_by_item(&self, name: &str) -> bool {
        self.columns.iter().any(|column| {
            column.name.eq_ignore_ascii_case(name)
                && column.source.differs_by_item()
                && column.source != ColumnSource::Deleted
        })
    }

    pub(super) fn key_columns(&self) -> impl Iterator<Item = &LayoutColumn> {
        let columns = self.columns.iter();
        columns.filter(|column| self.key.contains(&column.name))
    }

    /// Returns whether the key reads a field in `before` or `after`, as an event of Debezium has
    /// them.
    pub(super) fn reads_change_event(&self) -> bool {
        let is_in_event = |path: &FieldPath| {
            let is_side = |step: &PathStep| matches!(step, PathStep::Field(name) if name == "before" || name == "after");
            let steps = path.payload_steps().unwrap_or_default();
            steps.iter().rev().skip(1).any(is_side)
        };
        let mut key = self.key_columns();
        key.any(|column| column.source.reads(is_in_event))
    }

    /// Returns whether the column is NULL in a deleted row.
    pub(super) fn delete_clears(&self, column: &LayoutColumn) -> bool {
        self.has_deletes && column.source.reads_content() && !self.key.contains(&column.name)
    }

    /// Returns the names of the columns.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|column| column.name.as_str())
    }

    /// Returns whether messages can supply the values of this column of the table.
    pub fn can_write(&self, column: &str) -> bool {
        self.follows_source || self.names().any(|name| name.eq_ignore_ascii_case(column))
    }

    /// Returns whether a column or `delete_when` names this top-level field of the payload.
    pub(super) fn names_field(&self, field: &str) -> bool {
        let is_in_field = |path: &FieldPath| path.enclosing_field() == Some(field);
        self.columns
            .iter()
            .any(|column| column.source.reads(is_in_field))
            || self
                .delete_when
                .iter()
                .any(|condition| condition.reads(is_in_field))
    }

    /// Returns the name of the column with this source. If there are several, it is the first in
    /// alphabetical order, so that reordering the configuration does not change which columns
    /// identify a message.
    pub(super) fn column_of(&self, source: &ColumnSource) -> Option<&str> {
        let columns = self
            .columns
            .iter()
            .filter(|column| column.source == *source);
        columns.map(|column| column.name.as_str()).min()
    }

    /// Returns the columns that no two rows may share.
    pub fn unique(&self) -> Vec<&str> {
        if self.key.is_empty() {
            let identity = [
                ColumnSource::Stream,
                ColumnSource::StreamSequence,
                ColumnSource::Timestamp,
                ColumnSource::ItemIndex,
            ];
            identity
                .iter()
                .filter_map(|source| self.column_of(source))
                .collect()
        } else {
            self.key.iter().map(String::as_str).collect()
        }
    }

    /// Returns how many of the [unique](Self::unique) columns can hold long values.
    pub fn long_key_columns(&self) -> usize {
        self.key.len().max(1)
    }

    /// Returns the columns that say which of two messages is newer, for tables with a `key`.
    pub fn version(&self) -> Vec<&str> {
        [ColumnSource::StreamCreated, ColumnSource::StreamSequence]
            .iter()
            .filter_map(|source| self.column_of(source))
            .collect()
    }

    /// Returns the columns that say which of two rows of a key wins: the newer message, then the
    /// later item.
    pub fn precedence(&self) -> Vec<&str> {
        let mut columns = self.version();
        columns.extend(self.column_of(&ColumnSource::ItemIndex));
        columns
    }

    /// Returns the column with the time at which the stream stored a message.
    pub fn timestamp(&self) -> Option<&str> {
        self.column_of(&ColumnSource::Timestamp)
    }

    /// Returns the positions of stream, sequence and time among the columns, if these tell the rows
    /// apart.
    pub fn identity(&self) -> Option<[usize; 3]> {
        let position = |source| {
            let wanted = self.column_of(&source)?;
            self.names().position(|name| name == wanted)
        };
        let positions = [
            position(ColumnSource::Stream)?,
            position(ColumnSource::StreamSequence)?,
            position(ColumnSource::Timestamp)?,
        ];
        self.key.is_empty().then_some(positions)
    }

    /// Returns the SQL condition for the rows within these ranges. `time` turns an RFC 3339 time
    /// into an SQL literal.
    pub fn condition(&self, scope: &MessageRanges<'_>, time: fn(&str) -> String) -> String {
        let timestamp = |time_of: Timestamp| time(&time_text(time_of));
        let parts = self.columns.iter().filter_map(|column| {
            let value = match column.source {
                ColumnSource::Stream => format!("= {}", literal(scope.stream)),
                ColumnSource::StreamCreated => {
                    format!(
                        "BETWEEN {} AND {}",
                        timestamp(*scope.created.start()),
                        timestamp(*scope.created.end())
                    )
                }
                ColumnSource::StreamSequence => {
                    format!(
                        "BETWEEN '{}' AND '{}'",
                        scope.sequences.start(),
                        scope.sequences.end()
                    )
                }
                ColumnSource::Timestamp => {
                    format!(
                        "BETWEEN {} AND {}",
                        timestamp(*scope.stored_at.start()),
                        timestamp(*scope.stored_at.end())
                    )
                }
                ColumnSource::Headers
                | ColumnSource::Payload
                | ColumnSource::Path(_)
                | ColumnSource::Computed(_)
                | ColumnSource::ItemIndex
                | ColumnSource::Deleted => return None,
            };
            Some(format!("{} {value}", quoted(&column.name)))
        });
        parts.collect::<Vec<_>>().join(" AND ")
    }

    /// Returns the version of a message: the creation time of its stream, and its sequence. With
    /// `key`, the higher version wins. A redriven message has the version of its original, so that
    /// an old value does not replace a newer value. Forged headers can only make their own message
    /// older.
    ///
    /// # Errors
    /// The original came from an earlier stream of the same name, so jetsink cannot tell whether
    /// the row in the table is newer.
    pub(super) fn version_of(
        &self,
        envelope: &Envelope,
        epochs: &Epochs,
    ) -> Result<(Timestamp, u64), Refusal> {
        // `epochs` gives each sequence its `stream_created`, and knows when the stream began.
        let version = |sequence| (epochs.created_for(sequence), sequence);
        let message_version = version(envelope.stream_sequence);
        let original = (!self.key.is_empty()).then(|| original_of(envelope));
        match original.flatten() {
            Some(original) if original.stored_at < epochs.began => Err(Refusal::by_sink(
                "the message is from an earlier stream of this name, so jetsink cannot tell whether the row of its key is newer; \
                         publish it as a new message, or write the row yourself",
            )),
            Some(original) => Ok(version(original.sequence.min(message_version.1))),
            None => Ok(message_version),
        }
    }

    /// Returns the SQL condition for the rows of the streams that had this name before the time
    /// `created`.
    pub(super) fn earlier_streams_condition(
        &self,
        stream: &str,
        created: Timestamp,
        time: fn(&str) -> String,
    ) -> String {
        let is_earlier = format!("{} < {}", quoted(STREAM_CREATED), time(&time_text(created)));
        self.of_stream(stream, is_earlier)
    }

    /// Returns the query for the sequences in the rows of the stream that was created at this time.
    /// It ends with `ORDER BY` and its column.
    pub(super) fn select_sequences_since(
        &self,
        table: &str,
        stream: &str,
        created: Timestamp,
        time: fn(&str) -> String,
    ) -> String {
        let sequence = quoted(
            self.column_of(&ColumnSource::StreamSequence)
                .unwrap_or_default(),
        );
        let is_present = format!(
            "{} >= {}",
            quoted(STREAM_CREATED),
            time(&time_text(created))
        );
        let condition = self.of_stream(stream, is_present);
        format!("SELECT {sequence} FROM {table} WHERE {condition} ORDER BY {sequence}")
    }

    /// Limits an SQL condition to the rows of this stream, if a column names it.
    fn of_stream(&self, stream: &str, condition: String) -> String {
        match self.column_of(&ColumnSource::Stream) {
            Some(column) => format!("{} = {} AND {condition}", quoted(column), literal(stream)),
            None => condition,
        }
    }
}

/// Returns the original message, if this message is a redriven dead letter or a repair.
pub(super) fn original_of(envelope: &Envelope) -> Option<Identity> {
    let origin = Origin::of_redriven(&envelope.headers, &envelope.source.stream);
    let redriven = origin.map(|origin| Identity {
        sequence: origin.sequence,
        stored_at: origin.stored_at,
    });
    // No durable has delivered a message that a command writes.
    redriven.or_else(|| (envelope.consumer_sequence == 0).then(|| envelope.identity()))
}

/// Appends a time, cut to microseconds since PostgreSQL stores no more digits. The database then
/// has nothing to round, so a message always has the same time.
pub(super) fn write_time(time: &mut TimeText, timestamp: Timestamp, out: &mut Vec<u8>) {
    let start = out.len();
    time.write_rfc3339(timestamp, out);
    out.truncate(start + "2026-11-30T22:36:27.123456".len());
    out.push(b'Z');
}

pub(super) fn time_text(timestamp: Timestamp) -> String {
    let mut text = Vec::new();
    write_time(&mut TimeText::default(), timestamp, &mut text);
    String::from_utf8(text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_of_the_operator_gets_its_columns_and_those_that_tell_messages_apart() {
        let layout = |text: &str| TableLayout::new(&toml::from_str(text).unwrap());
        let message_version =
            layout("columns = { id = \"payload.id\", seq = \"stream_sequence\" }");
        assert_eq!(
            message_version.names().collect::<Vec<_>>(),
            ["id", "seq", "stream", "timestamp"]
        );
        assert_eq!(message_version.unique(), ["stream", "seq", "timestamp"]);
        let newest = layout("columns = { id = \"payload.id\" }\nkey = [\"id\"]");
        assert_eq!(
            newest.names().collect::<Vec<_>>(),
            ["id", "stream_sequence", "stream_created"]
        );
        assert_eq!(
            (newest.unique(), newest.version()),
            (vec!["id"], vec!["stream_created", "stream_sequence"])
        );
        let scope = MessageRanges {
            stream: "O'S",
            created: Timestamp(0)..=Timestamp(0),
            sequences: 1..=2,
            stored_at: Timestamp(0)..=Timestamp(1_999_999_999),
        };
        assert_eq!(
            message_version.condition(&scope, literal),
            r#""seq" BETWEEN '1' AND '2' AND "stream" = 'O''S' AND "timestamp" BETWEEN '1970-01-01T00:00:00.000000Z' AND '1970-01-01T00:00:01.999999Z'"#
        );
    }
}

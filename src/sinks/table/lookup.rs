//! Builds the queries that find out which messages of a batch a table has already. They use the
//! same unique index as the insert, but run no trigger.
//!
//! A message's *position* is its index in the batch. With the setting `key`, a row's [`RowVersion`]
//! says which message has written it, and a message also counts as stored if its row is newer.

use std::ops::Range;

use jetsink_base::clock::Timestamp;
use rustc_hash::FxHashMap;

use super::convert::{ColumnValue, RowConverter};
use super::dialect::Dialect;
use super::existing::TableSchema;
use super::layout::{ColumnSource, TableLayout, time_text};
use super::rows::BatchRows;
use super::sink::IntegerRows;
use super::sql::{list, literal, quoted};
use super::version::RowVersion;

const SEQUENCES_PER_QUERY: usize = 1000;
/// Each condition is a `SELECT` of a union, and SQLite allows 500 of those.
const CONDITIONS_PER_QUERY: usize = 100;
/// The longest SQL condition for one row. No index holds a longer key, and the limit bounds the
/// size of a query.
pub(super) const MAX_CONDITION_BYTES: usize = 8 << 10;

/// A message that would change nothing, since the table has all its rows. With `key`, those rows
/// can also be from newer messages.
pub struct StoredMessage {
    pub position: usize,
    /// With `key`: the versions of the stored rows.
    pub versions: Vec<RowVersion>,
}

/// Plans lookups in one table, as the table was when it was read.
pub struct Lookup {
    table: String,
    layout: TableLayout,
    /// The position and the quoted name of each column of the unique index.
    index: Vec<(usize, String)>,
    time: fn(&str) -> String,
    microseconds: fn(&str) -> String,
}

/// One lookup in progress. The caller runs each [query](Self::next_query) and notes its result.
pub struct LookupQueries<'a> {
    lookup: &'a Lookup,
    rows: &'a BatchRows,
    wanted: LookupTargets<'a>,
    /// A stack of the parts of `wanted` that still need a query.
    parts: Vec<Range<usize>>,
    found: IntegerRows,
}

/// The messages or rows to look for.
enum LookupTargets<'a> {
    /// The index has only jetsink's columns, so a list of sequences finds the rows.
    Messages(Vec<WantedMessage<'a>>),
    /// The index has values of the messages. Each row has its number and its SQL condition.
    Rows(Vec<(usize, String)>),
}

struct WantedMessage<'a> {
    position: usize,
    stream: &'a str,
    sequence: i64,
    stored_at: Timestamp,
}

impl Lookup {
    /// Prepares lookups in `table`, whose name is quoted already.
    pub fn new(
        dialect: &Dialect<'_>,
        table: &str,
        layout: &TableLayout,
        existing: &TableSchema,
    ) -> Self {
        let indexed = existing.index_for(layout).unwrap_or_default();
        let is_indexed = |name: &str| indexed.iter().any(|other| other.eq_ignore_ascii_case(name));
        let index = layout
            .names()
            .enumerate()
            .filter(|(_, name)| is_indexed(name));
        Self {
            table: table.to_owned(),
            layout: layout.clone(),
            index: index.map(|(column, name)| (column, quoted(name))).collect(),
            time: dialect.syntax.time_literal,
            microseconds: dialect.microseconds,
        }
    }

    /// Begins the lookup of the messages at these ascending positions.
    ///
    /// `has_value(position, quoted_name, value)` returns the SQL condition that a column equals the
    /// value, or `None` if the column cannot hold that value.
    pub fn begin<'a>(
        &'a self,
        rows: &'a BatchRows,
        positions: &[usize],
        converter: &RowConverter,
        has_value: impl Fn(usize, &str, &ColumnValue<'_>) -> Option<String>,
    ) -> LookupQueries<'a> {
        let positions = positions.iter().copied();
        let has_plain_index = self.index.len() == self.layout.unique().len();
        let wanted = match self.layout.identity() {
            Some(columns) if has_plain_index => {
                let message = |position| WantedMessage::read(rows, position, columns);
                LookupTargets::Messages(positions.filter_map(message).collect())
            }
            Some(_) | None => {
                let mut values = Vec::new();
                let with_condition = |row| {
                    converter.convert(rows, row, &mut values).ok()?;
                    Some((row, self.condition(&values, &has_value)?))
                };
                let numbers = positions.flat_map(|position| rows.of_message(position));
                LookupTargets::Rows(numbers.filter_map(with_condition).collect())
            }
        };
        LookupQueries {
            lookup: self,
            rows,
            parts: wanted.parts(),
            wanted,
            found: Vec::new(),
        }
    }

    /// Returns the SQL condition that finds a row with these values by the unique index, or `None`
    /// if no stored row can have them.
    fn condition(
        &self,
        values: &[ColumnValue<'_>],
        has_value: impl Fn(usize, &str, &ColumnValue<'_>) -> Option<String>,
    ) -> Option<String> {
        let mut conditions = Vec::new();
        for (column, name) in &self.index {
            let value = values.get(*column)?;
            if *value != ColumnValue::Null {
                conditions.push(has_value(*column, name, value)?);
            } else if !self.layout.key.is_empty() {
                // Without `key`, the other columns still identify the message.
                return None;
            }
        }
        Some(conditions.join(" AND ")).filter(|sql| sql.len() <= MAX_CONDITION_BYTES)
    }

    /// Returns a query that gives the sequence and the time of each stored row of these messages.
    fn query_for_messages(&self, messages: &[WantedMessage<'_>]) -> Option<String> {
        let column = |source| list(self.layout.column_of(&source));
        let stream = column(ColumnSource::Stream);
        let sequence = column(ColumnSource::StreamSequence);
        let time = column(ColumnSource::Timestamp);
        // With only the list, PostgreSQL can choose to read the whole index.
        let sequences = messages.iter().map(|message| message.sequence);
        let lowest = sequences.clone().min()?;
        let highest = sequences.clone().max()?;
        let sequences = sequences.map(|sequence| sequence.to_string());
        // The range of times spares the partitions of other times.
        let times = messages.iter().map(|message| message.stored_at);
        let earliest = (self.time)(&time_text(times.clone().min()?));
        let latest = (self.time)(&time_text(times.max()?));
        Some(format!(
            "SELECT {sequence}, {} FROM {} WHERE {stream} = {} AND {sequence} IN ({}) \
             AND {sequence} BETWEEN {lowest} AND {highest} AND {time} BETWEEN {earliest} AND {latest}",
            (self.microseconds)(&time),
            self.table,
            literal(messages.first()?.stream),
            sequences.collect::<Vec<_>>().join(","),
        ))
    }

    /// Returns a query that gives the number and the stored version of each of these rows that
    /// exists.
    fn query_for_rows(&self, rows: &[(usize, String)]) -> String {
        let version = self.layout.version_in_sql(self.microseconds);
        let selects = rows.iter().map(|(row, condition)| {
            format!(
                "SELECT {row}, {version} FROM {} WHERE {condition}",
                self.table
            )
        });
        selects.collect::<Vec<_>>().join(" UNION ALL ")
    }
}

impl LookupQueries<'_> {
    /// Returns the query to run next, or `None` when the lookup is complete.
    pub fn next_query(&self) -> Option<String> {
        let part = self.parts.last()?.clone();
        match &self.wanted {
            LookupTargets::Messages(messages) => {
                self.lookup.query_for_messages(messages.get(part)?)
            }
            LookupTargets::Rows(rows) => Some(self.lookup.query_for_rows(rows.get(part)?)),
        }
    }

    pub fn note_result(&mut self, rows: IntegerRows) {
        self.parts.pop();
        self.found.extend(rows);
    }

    /// Notes that the database cannot read a value of the query, such as an unknown member of an
    /// enum. The query is halved until that row is alone, and the row counts as not stored.
    pub fn note_invalid_value(&mut self) {
        if let Some(part) = self.parts.pop().filter(|part| part.len() > 1) {
            let middle = part.start.midpoint(part.end);
            self.parts.extend([part.start..middle, middle..part.end]);
        }
    }

    /// Returns the stored messages, in the order of their positions.
    pub fn finish(self) -> Vec<StoredMessage> {
        match &self.wanted {
            LookupTargets::Messages(messages) => self.stored_by_identity(messages),
            LookupTargets::Rows(rows) => self.stored_by_condition(rows),
        }
    }

    /// Returns the messages for whose sequence and time the table has at least as many rows as they
    /// would write.
    fn stored_by_identity(&self, messages: &[WantedMessage<'_>]) -> Vec<StoredMessage> {
        let mut counts = FxHashMap::<&[Option<i64>], usize>::default();
        for identity in &self.found {
            *counts.entry(identity).or_default() += 1;
        }
        let stored = |message: &WantedMessage<'_>| {
            let identity = [Some(message.sequence), Some(message.stored_at.0 / 1000)];
            let count = *counts.get(identity.as_slice())?;
            (count >= self.rows.of_message(message.position).len()).then(|| StoredMessage {
                position: message.position,
                versions: Vec::new(),
            })
        };
        messages.iter().filter_map(stored).collect()
    }

    /// Returns the messages whose rows were all found, with `key` in at least the message's
    /// version.
    fn stored_by_condition(&self, wanted: &[(usize, String)]) -> Vec<StoredMessage> {
        let layout = &self.lookup.layout;
        let found = self.found.iter().filter_map(|row| {
            let (number, version) = row.split_first()?;
            Some((usize::try_from((*number)?).ok()?, version))
        });
        let found: FxHashMap<_, _> = found.collect();
        let stored = |position| {
            let mut versions = Vec::new();
            for row in self.rows.of_message(position) {
                let version = found.get(&row)?;
                if !layout.key.is_empty() {
                    let rank = layout.rank_of(self.rows, row)?;
                    versions
                        .push(RowVersion::read(version).filter(|stored| stored.rank() >= rank)?);
                }
            }
            Some(StoredMessage { position, versions })
        };
        let positions = wanted.iter().map(|(row, _)| self.rows.message_of(*row));
        let mut positions: Vec<_> = positions.collect();
        positions.dedup();
        positions.into_iter().filter_map(stored).collect()
    }
}

impl LookupTargets<'_> {
    /// Returns the ranges that each get one query.
    fn parts(&self) -> Vec<Range<usize>> {
        let (count, size) = match self {
            Self::Messages(messages) => (messages.len(), SEQUENCES_PER_QUERY),
            Self::Rows(rows) => (rows.len(), CONDITIONS_PER_QUERY),
        };
        let starts = (0..count).step_by(size);
        starts.map(|start| start..count.min(start + size)).collect()
    }
}

impl<'a> WantedMessage<'a> {
    /// Reads a message's identity from its first row. `columns` has the positions of stream,
    /// sequence and time.
    fn read(rows: &'a BatchRows, position: usize, columns: [usize; 3]) -> Option<Self> {
        let row = rows.of_message(position).next()?;
        let [stream, sequence, time] = columns.map(|column| rows.text(row, column));
        Some(Self {
            position,
            stream: stream?,
            sequence: sequence?.parse().ok()?,
            stored_at: Timestamp::from_rfc3339(time?)?,
        })
    }
}

//! Builds the multi-row `INSERT … ON DUPLICATE KEY UPDATE` for the table as it is now.
//!
//! Rows are written as SQL text into [`Tuples`], so that a statement can be made of any range of
//! messages. A message has a "position" in its batch, and a "number" within the tuples.

use std::ops::Range;
use std::sync::Arc;

use jetsink_disposition::Refusal;
use jetsink_sinks_table::{
    BatchRows, ColumnType, ColumnValue, Lack, Literals, Lookup, LookupQueries, RowConverter,
    TableLayout, list, quoted,
};

use super::counter::Counter;
use super::dialect::{Flavor, has_same_bytes};
use super::literal::{Spelling, Unfit};
use super::schema::Schema;
use super::types::TypeName;

/// No `bigint` holds this value, so assigning it fails the statement.
const OUT_OF_RANGE: &str = "99999999999999999999";
/// MySQL's name for the row that is being inserted.
const NEW_ROW: &str = "jetsink_new";

/// Writes statements for one table.
pub(super) struct Insert {
    /// The statement's text before the rows.
    head: String,
    /// The statement's text after the rows.
    tail: String,
    /// The query for the stored versions of some keys, without the list of keys at its end.
    version_query_head: String,
    converter: RowConverter,
    lookup: Lookup,
    columns: Vec<Column>,
    /// The `AUTO_INCREMENT` column, if updates would use up its numbers. `head` then names it
    /// first.
    pub(super) counter: Option<Arc<Counter>>,
}

struct Column {
    name: String,
    type_name: String,
    spelling: Spelling,
    if_missing: IfMissing,
    is_nullable: bool,
    is_key: bool,
    /// The collation treats different values as equal.
    is_inexact: bool,
    /// The character set and the collation, if the column cannot hold all of Unicode.
    narrow_text: Option<(String, String)>,
}

/// What a column gets for a missing value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Null,
    Default,
    /// A `timestamp NOT NULL`, in which the server can take NULL for the current time.
    Refusal,
}

/// The rows of some messages, in SQL.
#[derive(Default)]
pub(super) struct Tuples {
    /// The rows as `(1,'a'),(2,'b'),`.
    text: Vec<u8>,
    /// The position of each message, and where its rows are.
    messages: Vec<(usize, Range<usize>)>,
    /// Where the key's values are in `text`, row by row.
    keys: Vec<Range<usize>>,
    /// Where each row is in `text`.
    rows: Vec<Range<usize>>,
}

impl Tuples {
    pub(super) const fn bytes(&self) -> usize {
        self.text.len()
    }

    /// How many messages have rows.
    pub(super) const fn count(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn rows(&self) -> u64 {
        self.rows.len().try_into().unwrap_or(u64::MAX)
    }

    /// The position in the batch of the message with this number.
    pub(super) fn position(&self, number: usize) -> usize {
        self.messages
            .get(number)
            .map_or(0, |(position, _)| *position)
    }

    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.messages.clear();
        self.keys.clear();
        self.rows.clear();
    }

    /// A copy of the messages with these numbers, with one more value at the start of each row.
    /// `first_values` gives those values for a message.
    pub(super) fn with_first_values(
        &self,
        numbers: &[usize],
        first_values: impl Fn(usize) -> Vec<String>,
    ) -> Self {
        let mut chosen = Self::default();
        for number in numbers.iter().copied() {
            let start = chosen.text.len();
            let rows = self.rows.get(self.rows_of(number)).unwrap_or_default();
            for (row, value) in rows.iter().zip(first_values(number)) {
                let others = self.text.get(row.start + 1..row.end).unwrap_or_default();
                chosen
                    .text
                    .extend_from_slice(format!("({value},").as_bytes());
                chosen.text.extend_from_slice(others);
            }
            let range = start..chosen.text.len();
            chosen.messages.push((self.position(number), range));
        }
        chosen
    }

    /// The numbers of the rows of the message with this number.
    fn rows_of(&self, number: usize) -> Range<usize> {
        let row_at = |offset| self.rows.partition_point(|row| row.start < offset);
        let message = self.messages.get(number);
        message.map_or(0..0, |(_, text)| row_at(text.start)..row_at(text.end))
    }

    /// The rows of the messages with these numbers, without the last comma.
    fn of(&self, numbers: Range<usize>) -> Option<&[u8]> {
        let messages = self.messages.get(numbers)?;
        self.text
            .get(messages.first()?.1.start..messages.last()?.1.end - 1)
    }
}

impl Insert {
    /// `table` is quoted already.
    pub(super) fn new(table: &str, layout: &TableLayout, schema: &Schema, flavor: Flavor) -> Self {
        let converter = RowConverter::new(layout, &schema.table, flavor.dialect().text);
        let column = |(name, value_type)| Column::new(name, value_type, layout, schema);
        let types = layout.names().zip(converter.value_types());
        let columns: Vec<_> = types.map(column).collect();
        let counter = Counter::of(table, layout, schema);
        let first = counter
            .as_ref()
            .map(|counter| format!("{}, ", counter.column));
        let names = first.unwrap_or_default() + &layout.columns_in_sql();
        let inexact = columns.iter().filter(|column| column.is_inexact);
        let inexact: Vec<_> = inexact.map(|column| column.name.as_str()).collect();
        Self {
            head: format!("INSERT INTO {table} ({names}) VALUES "),
            tail: on_duplicate_key(table, layout, &inexact, flavor),
            counter: counter.map(Arc::new),
            version_query_head: format!(
                "SELECT {} FROM {table} WHERE ({}) IN ",
                layout.version_in_sql(flavor.dialect().microseconds),
                list(layout.key_positions().map(|(_, name)| name))
            ),
            columns,
            converter,
            lookup: Lookup::new(&flavor.dialect(), table, layout, &schema.table),
        }
    }

    /// Appends the rows of the message at this position. `values` is only a buffer.
    ///
    /// # Errors
    /// A value does not fit its column. `tuples` stays as it was.
    pub(super) fn add<'a>(
        &self,
        rows: &'a BatchRows,
        position: usize,
        values: &mut Vec<ColumnValue<'a>>,
        tuples: &mut Tuples,
    ) -> Result<(), Refusal> {
        let start = tuples.text.len();
        let keys = tuples.keys.len();
        let earlier_rows = tuples.rows.len();
        for row in rows.of_message(position) {
            let row_start = tuples.text.len();
            self.write_row(rows, row, values, tuples).inspect_err(|_| {
                tuples.text.truncate(start);
                tuples.keys.truncate(keys);
                tuples.rows.truncate(earlier_rows);
            })?;
            tuples.rows.push(row_start..tuples.text.len());
        }
        if tuples.text.len() > start {
            tuples.messages.push((position, start..tuples.text.len()));
        }
        Ok(())
    }

    fn write_row<'a>(
        &self,
        rows: &'a BatchRows,
        row: usize,
        values: &mut Vec<ColumnValue<'a>>,
        tuples: &mut Tuples,
    ) -> Result<(), Refusal> {
        let out = &mut tuples.text;
        self.converter.convert(rows, row, values)?;
        let mut separator = b'(';
        for (position, (column, value)) in self.columns.iter().zip(&*values).enumerate() {
            out.push(std::mem::replace(&mut separator, b','));
            let start = out.len();
            let is_null = || rows.lacking(row, Lack::Null).any(|null| null == position);
            column.write(value, is_null, out).map_err(|unfit| {
                let detail = format!("column {} ({}): {unfit}", column.name, column.type_name);
                rows.refusal_of(row, Refusal::by_sink(detail))
            })?;
            if column.is_key {
                tuples.keys.push(start..out.len());
            }
        }
        out.extend_from_slice(b"),");
        Ok(())
    }

    /// The values of each row as SQL literals, exactly as an insert would write them.
    pub(super) fn literals(&self, rows: &BatchRows) -> Literals {
        self.converter.literals(rows, |position, value| {
            let Some(column) = self
                .columns
                .get(position)
                .filter(|_| *value != ColumnValue::Null)
            else {
                return Ok("NULL".to_owned());
            };
            let mut literal = Vec::new();
            let written = column.spelling.write(value, &mut literal);
            written.map_err(|unfit| {
                Refusal::by_sink(format!(
                    "column {} ({}): {unfit}",
                    column.name, column.type_name
                ))
            })?;
            Ok(String::from_utf8_lossy(&literal).into_owned())
        })
    }

    /// Begins the lookup of the messages at these positions.
    pub(super) fn lookup<'a>(
        &'a self,
        rows: &'a BatchRows,
        positions: &[usize],
    ) -> LookupQueries<'a> {
        self.lookup
            .begin(rows, positions, &self.converter, |column, name, value| {
                self.columns.get(column)?.has_value(name, value)
            })
    }

    /// The query for the versions of the rows with these keys; `None` for a table without `key`.
    pub(super) fn version_query(&self, tuples: &Tuples) -> Option<String> {
        if tuples.keys.is_empty() {
            return None;
        }
        // A locking read sees the current rows. The query for the `AUTO_INCREMENT` numbers has
        // fixed the snapshot before the rows were locked.
        let lock_clause = self.counter.as_ref().map_or("", |_| " LOCK IN SHARE MODE");
        let keys = self.keys(tuples).concat().join(",");
        Some(format!("{}({keys}){lock_clause}", self.version_query_head))
    }

    /// For each message the keys of its rows, as a query can compare them.
    pub(super) fn keys(&self, tuples: &Tuples) -> Vec<Vec<String>> {
        let columns: Vec<_> = self.columns.iter().filter(|column| column.is_key).collect();
        let literal = |(column, range): (&&Column, &Range<usize>)| {
            let text = String::from_utf8_lossy(tuples.text.get(range.clone()).unwrap_or_default());
            column.comparable(&text)
        };
        let key = |row: usize| {
            let ranges = tuples.keys.get(row * columns.len()..).unwrap_or_default();
            let literals: Vec<_> = columns.iter().zip(ranges).map(literal).collect();
            format!("({})", literals.join(","))
        };
        (0..tuples.count())
            .map(|number| tuples.rows_of(number).map(key).collect())
            .collect()
    }

    /// The statement for the messages with these numbers, behind the SQL `before`.
    pub(super) fn statement(
        &self,
        before: &str,
        tuples: &Tuples,
        numbers: Range<usize>,
    ) -> Vec<u8> {
        let rows = tuples.of(numbers).unwrap_or_default();
        [
            before.as_bytes(),
            self.head.as_bytes(),
            rows,
            self.tail.as_bytes(),
        ]
        .concat()
    }
}

impl Column {
    fn new(name: &str, value_type: &ColumnType, layout: &TableLayout, schema: &Schema) -> Self {
        let type_name = schema.table.type_of(name).unwrap_or_default();
        let existing = schema.column(name);
        let is_key = layout.key.iter().any(|key| key == name);
        let narrow =
            existing.filter(|existing| !["", "utf8mb4"].contains(&existing.character_set()));
        Self {
            name: name.to_owned(),
            type_name: type_name.to_owned(),
            spelling: if is_key {
                Spelling::of_key(type_name, value_type)
            } else {
                Spelling::new(type_name, value_type)
            },
            if_missing: match existing {
                // In jetsink's `sql_mode`, only NULL asks for the next number.
                Some(existing) if existing.is_auto_increment => IfMissing::Null,
                _ if layout.uses_default(name) => IfMissing::Default,
                Some(existing)
                    if !existing.is_nullable
                        && TypeName::parse(type_name).family == "timestamp" =>
                {
                    IfMissing::Refusal
                }
                Some(_) | None => IfMissing::Null,
            },
            is_key,
            is_nullable: existing.is_some_and(|existing| existing.is_nullable),
            // A UUID is the same in every spelling.
            is_inexact: *value_type != ColumnType::Uuid
                && existing.is_some_and(|existing| !existing.has_exact_collation()),
            narrow_text: narrow.map(|existing| {
                (
                    existing.character_set().to_owned(),
                    existing.collation.clone(),
                )
            }),
        }
    }

    /// Appends the SQL for a value.
    fn write(
        &self,
        value: &ColumnValue<'_>,
        is_explicit_null: impl Fn() -> bool,
        out: &mut Vec<u8>,
    ) -> Result<(), Unfit> {
        match (value, self.if_missing) {
            (ColumnValue::Null, IfMissing::Default)
                if !(self.is_nullable && is_explicit_null()) =>
            {
                out.extend_from_slice(b"DEFAULT");
                Ok(())
            }
            (ColumnValue::Null, IfMissing::Refusal) => Err(Unfit::Missing),
            _ => self.spelling.write(value, out),
        }
    }

    /// A literal as a query can compare it with the column.
    fn comparable(&self, literal: &str) -> String {
        match &self.narrow_text {
            // A character that the column lacks would fail the whole query.
            Some((set, collation)) => format!("CONVERT({literal} USING {set}) COLLATE {collation}"),
            None => literal.to_owned(),
        }
    }

    /// The condition that the column has exactly this value. `None` if the value does not fit.
    fn has_value(&self, name: &str, value: &ColumnValue<'_>) -> Option<String> {
        let mut literal = Vec::new();
        self.spelling.write(value, &mut literal).ok()?;
        let literal = String::from_utf8(literal).ok()?;
        let is_equal = format!("{name} = {}", self.comparable(&literal));
        Some(if self.is_inexact || self.narrow_text.is_some() {
            format!("{is_equal} AND {}", has_same_bytes(name, &literal))
        } else {
            is_equal
        })
    }
}

/// The end of the statement: a message that is there already changes nothing, and with `key` only a
/// newer message replaces a row.
///
/// The clause also runs for a conflict on any other unique index, where it would drop the message
/// or overwrite the row of another key. So it fails unless the existing row has the same identity.
/// The columns in `inexact` have collations that treat different texts as equal, so it compares
/// their bytes.
fn on_duplicate_key(table: &str, layout: &TableLayout, inexact: &[&str], flavor: Flavor) -> String {
    let old = |name: &str| format!("{table}.{}", quoted(name));
    let new = |name: &str| match flavor {
        Flavor::Mysql => format!("{NEW_ROW}.{}", quoted(name)),
        Flavor::Mariadb => format!("VALUES({})", quoted(name)),
    };
    let tuple = |names: &[&str], row: &dyn Fn(&str) -> String| {
        let values: Vec<_> = names.iter().map(|name| row(name)).collect();
        format!("({})", values.join(", "))
    };
    let (unique, precedence) = (layout.unique(), layout.precedence());
    let sequence = layout.version().pop().unwrap_or_default();
    let identity = |row: &dyn Fn(&str) -> String| {
        tuple(&unique, &|name| {
            if inexact.contains(&name) {
                format!("CAST({} AS BINARY)", row(name))
            } else {
                row(name)
            }
        })
    };
    let is_same = format!("{} = {}", identity(&old), identity(&new));
    // A row that was there before jetsink has no version, and every message is newer.
    let is_newer = format!(
        "({} >= {}) IS NOT TRUE",
        tuple(&precedence, &old),
        tuple(&precedence, &new)
    );
    let assignment = |name: &str| {
        let mut value = old(name);
        if !unique.contains(&name) {
            value = format!("IF({is_newer}, {}, {value})", new(name));
        }
        if name == sequence {
            value = format!("IF({is_same}, {value}, {OUT_OF_RANGE})");
        }
        format!("{} = {value}", quoted(name))
    };
    // Each assignment sees the earlier ones. `is_newer` stays right if its columns come last, and
    // the most significant of them at the very end.
    let values = layout.names().filter(|name| !precedence.contains(name));
    let assigned = values
        .chain(precedence.iter().rev().copied())
        .filter(|name| *name == sequence || !(layout.key.is_empty() || unique.contains(name)));
    let assignments = assigned.map(assignment).collect::<Vec<_>>().join(", ");
    match flavor {
        Flavor::Mysql => format!(" AS {NEW_ROW} ON DUPLICATE KEY UPDATE {assignments}"),
        Flavor::Mariadb => format!(" ON DUPLICATE KEY UPDATE {assignments}"),
    }
}

//! The statement that inserts rows, for the table as it is now.

use std::ops::Range;

use tracing::warn;

use super::Mysql;
use super::dialect::Flavor;
use super::literal::{Precision, Spelling};
use super::schema::Schema;
use crate::base::reason::ReasonCode;
use crate::disposition::Refusal;
use crate::sinks::kit::table::{
    ColumnType, Converter, Database as _, Field, Layout, Literals, Rows, Value, list, quoted,
};

/// No `bigint` holds this value, so assigning it fails the statement.
const OUT_OF_RANGE: &str = "99999999999999999999";
/// MySQL's name for the row that is being inserted.
const NEW_ROW: &str = "jetsink_new";

/// Writes statements for one table.
pub(super) struct Insert {
    table: String,
    /// Everything before the rows.
    head: String,
    /// Everything after them.
    tail: String,
    /// The query for the versions of some keys, up to their list.
    versions: String,
    converter: Converter,
    columns: Vec<Column>,
}

struct Column {
    name: String,
    kind: String,
    spelling: Spelling,
    /// The digits after the point, for a decimal.
    scale: Option<u8>,
    uses_default: bool,
    is_key: bool,
    /// The log has said that the column loses digits.
    has_warned: bool,
}

/// The rows of some messages, in SQL.
#[derive(Default)]
pub(super) struct Tuples {
    /// Each row ends with a comma.
    text: Vec<u8>,
    /// The position of each message, and where its rows are.
    messages: Vec<(usize, Range<usize>)>,
    /// Where the key's values are in `text`, row by row.
    keys: Vec<Range<usize>>,
    rows: u64,
}

impl Tuples {
    pub(super) const fn bytes(&self) -> usize {
        self.text.len()
    }

    /// How many messages have rows.
    pub(super) const fn count(&self) -> usize {
        self.messages.len()
    }

    pub(super) const fn rows(&self) -> u64 {
        self.rows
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
        self.rows = 0;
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
    pub(super) fn new(table: &str, layout: &Layout, schema: &Schema, flavor: Flavor) -> Self {
        let converter = Converter::new(layout, &schema.table, flavor.dialect().text);
        let column = |(name, holds): (&str, &ColumnType)| {
            let kind = schema.table.type_of(name).unwrap_or_default();
            Column {
                name: name.to_owned(),
                kind: kind.to_owned(),
                spelling: Spelling::new(kind, holds),
                scale: if let ColumnType::Decimal(Some(digits)) = holds {
                    Some(digits.scale)
                } else {
                    None
                },
                uses_default: layout.uses_default(name),
                is_key: layout.key.iter().any(|key| key == name),
                has_warned: false,
            }
        };
        Self {
            table: table.to_owned(),
            head: format!("INSERT INTO {table} ({}) VALUES ", layout.columns_in_sql()),
            tail: on_duplicate_key(table, layout, flavor),
            versions: format!(
                "SELECT {} FROM {table} WHERE ({}) IN ",
                layout.version_in_sql(Mysql::microseconds),
                list(layout.key_positions().map(|(_, name)| name))
            ),
            columns: layout
                .names()
                .zip(converter.value_types())
                .map(column)
                .collect(),
            converter,
        }
    }

    /// Appends the rows of the message at this position. `values` is only a buffer.
    ///
    /// # Errors
    /// A value does not fit its column. `tuples` stays as it was.
    pub(super) fn add<'a>(
        &mut self,
        rows: &'a Rows,
        position: usize,
        values: &mut Vec<Value<'a>>,
        tuples: &mut Tuples,
    ) -> Result<(), Refusal> {
        let start = tuples.text.len();
        let keys = tuples.keys.len();
        let mut written = 0;
        for row in rows.of_message(position) {
            self.write_row(rows, row, values, tuples).inspect_err(|_| {
                tuples.text.truncate(start);
                tuples.keys.truncate(keys);
            })?;
            written += 1;
        }
        tuples.rows += written;
        if tuples.text.len() > start {
            tuples.messages.push((position, start..tuples.text.len()));
        }
        Ok(())
    }

    fn write_row<'a>(
        &mut self,
        rows: &'a Rows,
        row: usize,
        values: &mut Vec<Value<'a>>,
        tuples: &mut Tuples,
    ) -> Result<(), Refusal> {
        let out = &mut tuples.text;
        self.converter.convert(rows, row, values)?;
        let mut separator = b'(';
        for (column, value) in self.columns.iter_mut().zip(&*values) {
            out.push(std::mem::replace(&mut separator, b','));
            if column.uses_default && *value == Value::Null {
                out.extend_from_slice(b"DEFAULT");
                continue;
            }
            let start = out.len();
            let precision = column.spelling.write(value, out).map_err(|unfit| {
                let detail = format!("column {} ({}): {unfit}", column.name, column.kind);
                rows.refusal_of(
                    row,
                    Refusal {
                        reason: ReasonCode::SinkRefused,
                        detail,
                    },
                )
            })?;
            if column.is_key {
                tuples.keys.push(start..out.len());
            }
            if precision == Precision::Lost {
                column.warn_of_lost_digits(&self.table);
            }
        }
        out.extend_from_slice(b"),");
        if self.columns.iter().any(Column::watches_rounding) {
            for (column, field) in self.columns.iter_mut().zip(rows.row(row)) {
                column.note_rounding(field, &self.table);
            }
        }
        Ok(())
    }

    /// See [`Database::literals`](crate::sinks::kit::table::Database::literals).
    pub(super) fn literals(&self, rows: &Rows) -> Literals {
        self.converter.literals(rows, |position, value| {
            let Some(column) = self.columns.get(position).filter(|_| *value != Value::Null) else {
                return Ok("NULL".to_owned());
            };
            let mut literal = Vec::new();
            let written = column.spelling.write(value, &mut literal);
            written.map_err(|unfit| Refusal {
                reason: ReasonCode::SinkRefused,
                detail: format!("column {} ({}): {unfit}", column.name, column.kind),
            })?;
            Ok(String::from_utf8_lossy(&literal).into_owned())
        })
    }

    /// The query for the versions of the rows with these keys; `None` for a table without `key`.
    pub(super) fn version_query(&self, tuples: &Tuples) -> Option<String> {
        let key_columns = self.columns.iter().filter(|column| column.is_key).count();
        if tuples.keys.is_empty() {
            return None;
        }
        let literal = |range: &Range<usize>| {
            String::from_utf8_lossy(tuples.text.get(range.clone()).unwrap_or_default())
        };
        let keys = tuples.keys.chunks(key_columns).map(|key| {
            let literals: Vec<_> = key.iter().map(literal).collect();
            format!("({})", literals.join(","))
        });
        let keys: Vec<_> = keys.collect();
        Some(format!("{}({})", self.versions, keys.join(",")))
    }

    /// The statement for the messages with these numbers.
    pub(super) fn statement(&self, tuples: &Tuples, numbers: Range<usize>) -> Vec<u8> {
        let rows = tuples.of(numbers).unwrap_or_default();
        [self.head.as_bytes(), rows, self.tail.as_bytes()].concat()
    }
}

impl Column {
    const fn watches_rounding(&self) -> bool {
        self.scale.is_some() && !self.has_warned
    }

    fn note_rounding(&mut self, field: Field<'_>, table: &str) {
        if !self.has_warned && self.scale.is_some_and(|scale| field.exceeds_scale(scale)) {
            self.warn_of_lost_digits(table);
        }
    }

    fn warn_of_lost_digits(&mut self, table: &str) {
        if !std::mem::replace(&mut self.has_warned, true) {
            warn!(
                "column {} of table {table} has the type {}, and a message has more digits after the \
                 point; jetsink rounds such numbers and cuts such times. To keep the digits, widen the column",
                self.name, self.kind
            );
        }
    }
}

/// The end of the statement: a message that is there already changes nothing, and with `key` only a
/// newer message replaces a row.
///
/// The clause also runs for a conflict on any other unique index, where it would drop the message or
/// overwrite the row of another key. So it fails unless the existing row has the same identity.
fn on_duplicate_key(table: &str, layout: &Layout, flavor: Flavor) -> String {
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
    let is_same = format!("{} = {}", tuple(&unique, &old), tuple(&unique, &new));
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
    // Each assignment sees the earlier ones. `is_newer` stays right if its columns come last, and the
    // most significant of them at the very end.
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

//! The version of a row in a table with `key`: which message has written it. A message replaces the
//! row of its key only if its version is higher.

use std::ops::Range;

use jetsink_base::clock::Timestamp;

use super::layout::{ColumnSource, LayoutColumn, TableLayout};
use super::rows::BatchRows;
use super::sql::quoted;

/// With `key`, a table that jetsink creates has this column for the time of each row's message,
/// unless a configured column has that time. Other tables can lack it.
pub(super) const MESSAGE_TIME: &str = "jetsink_timestamp";

/// The part of a version that is compared: `stream_created`, then the sequence.
pub(super) type Rank = (Timestamp, u64);

/// Identifies the message that has written a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowVersion {
    /// The column `stream_created`, which makes the messages of a re-created stream newer.
    pub(super) created: Timestamp,
    pub(super) sequence: u64,
    /// When the stream stored the message, or a redriven copy of it. `None` without such a column.
    pub(super) stored_at: Option<Timestamp>,
}

impl RowVersion {
    /// Parses the result of [`TableLayout::version_in_sql`]. Returns `None` for a row that jetsink
    /// has not written.
    pub fn read(row: &[Option<i64>]) -> Option<Self> {
        let number = |column: usize| row.get(column).copied().flatten();
        let time = |column| Some(Timestamp(number(column)?.checked_mul(1000)?));
        Some(Self {
            created: time(0)?,
            sequence: number(1)?.try_into().ok()?,
            stored_at: time(2),
        })
    }

    pub(super) const fn rank(self) -> Rank {
        (self.created, self.sequence)
    }
}

impl TableLayout {
    /// Appends the column [`MESSAGE_TIME`] where it applies. It is the last column, so a table without
    /// it ignores that value of an encoded row.
    pub(super) fn with_message_time(mut self) -> Self {
        if let Some(parents) = self.parents.take() {
            // The parents decide which message is newer.
            self.parents = Some(Box::new(parents.with_message_time()));
        } else if !self.key.is_empty()
            && self.ledger.is_none()
            && self.timestamp().is_none()
            && self.names().all(|name| name != MESSAGE_TIME)
        {
            let column = LayoutColumn::added(MESSAGE_TIME, ColumnSource::Timestamp, None);
            self.columns.push(column);
        }
        self
    }

    /// Removes the column [`MESSAGE_TIME`]. It cannot identify a message, since it is NULL in the
    /// rows from before it was added.
    pub(super) fn without_message_time(mut self) -> Self {
        self.columns.retain(|column| column.name != MESSAGE_TIME);
        self
    }

    /// Returns the SQL select list for a [`RowVersion`]. `microseconds` wraps an SQL time so that
    /// it gives microseconds since 1970.
    pub fn version_in_sql(&self, microseconds: fn(&str) -> String) -> String {
        let column = |source| self.column_of(&source).map(quoted);
        let columns = [
            column(ColumnSource::StreamCreated).map(|time| microseconds(&time)),
            column(ColumnSource::StreamSequence),
            column(ColumnSource::Timestamp).map(|time| microseconds(&time)),
        ];
        let columns: Vec<_> = columns.into_iter().flatten().collect();
        columns.join(", ")
    }

    /// Returns an SQL condition that matches at least every stored row whose version is as high as
    /// that of one of the rows `numbers`. `time` turns an RFC 3339 time into an SQL literal.
    pub fn can_outrank(
        &self,
        rows: &BatchRows,
        numbers: Range<usize>,
        time: fn(&str) -> String,
    ) -> Option<String> {
        let created = self.column_of(&ColumnSource::StreamCreated)?;
        let sequence = self.column_of(&ColumnSource::StreamSequence)?;
        let values = |name: &str| {
            let column = self.names().position(|other| other == name);
            numbers
                .clone()
                .filter_map(move |row| rows.text(row, column?))
        };
        let earliest = time(values(created).min()?);
        let lowest: u64 = values(sequence).flat_map(str::parse).min()?;
        Some(format!(
            "({} >= {lowest} OR {} > {earliest})",
            quoted(sequence),
            quoted(created)
        ))
    }

    /// Returns the [rank](RowVersion::rank) that this row will have in the table.
    pub(super) fn rank_of(&self, rows: &BatchRows, row: usize) -> Option<Rank> {
        let text = |source: ColumnSource| {
            let column = self
                .columns
                .iter()
                .position(|column| column.source == source)?;
            rows.text(row, column)
        };
        let created = Timestamp::from_rfc3339(text(ColumnSource::StreamCreated)?)?;
        Some((created, text(ColumnSource::StreamSequence)?.parse().ok()?))
    }

    /// Returns the position of each column of the key among all columns, and its name.
    pub fn key_positions(&self) -> impl Iterator<Item = (usize, &str)> {
        let columns = self.names().enumerate();
        columns.filter(|(_, name)| self.key.iter().any(|key| key == name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ColumnType, TableColumn, TableSchema};

    #[test]
    fn the_columns_of_each_table_are_the_first_values_of_an_encoded_row() {
        let settings = "columns.id = 'payload.id'\nkey = ['id']\ndelete_when = 'payload.gone'";
        let layout = TableLayout::new(&toml::from_str(settings).unwrap());
        let encoded = layout.clone().with_message_time();
        let encoded: Vec<_> = encoded.names().collect();
        assert_eq!(encoded[3..], ["deleted", MESSAGE_TIME]);
        let column = |name: &&str| TableColumn {
            name: (*name).to_owned(),
            type_name: String::new(),
            column_type: ColumnType::Boolean,
            default: None,
            needs_value: false,
        };
        for (optional, count) in [
            (None, 5),
            (Some(["deleted", MESSAGE_TIME].as_slice()), 5),
            (Some(&["deleted"]), 4),
            (Some(&[MESSAGE_TIME]), 3),
        ] {
            let table = optional.map(|names| TableSchema {
                columns: names.iter().map(column).collect(),
                ..TableSchema::default()
            });
            let written = layout.clone().for_table(table.as_ref());
            assert_eq!(Vec::from_iter(written.names()), encoded[..count]);
        }
    }
}

//! The column lists ([`TableLayout`]s) of a sink with a ledger, the table that records which
//! messages are applied.
//!
//! There are two lists. An encoded row has the configured columns, which are the parameters of the
//! statements, followed by internal values such as the sequence. The ledger table has fixed columns
//! of its own.

use crate::layout::{ColumnSource, LayoutColumn, STREAM_CREATED};
use crate::{BatchRows, MessageValue, TableLayout, TableSettings};

/// The name of the internal values. They reach no statement, and an empty name cannot clash with an
/// application's column such as `deleted` or `timestamp`.
const UNNAMED: &str = "";

impl TableLayout {
    /// Returns the layout of the encoded rows: the configured columns, then the internal values.
    pub(crate) fn with_ledger(settings: &TableSettings) -> Self {
        let values = settings.ordered_values();
        let configured = values.iter().map(|(name, value)| {
            let options = settings.column_options.get(name).cloned();
            (name.as_str(), value.clone(), options.unwrap_or_default())
        });
        let has_key = !settings.key.is_empty();
        let mut columns = Self::of_values(configured).columns;
        let unnamed = [ColumnSource::StreamSequence].into_iter().chain(
            has_key
                .then_some([ColumnSource::StreamCreated, ColumnSource::Deleted])
                .into_iter()
                .flatten(),
        );
        columns.extend(unnamed.map(|source| LayoutColumn::added(UNNAMED, source, None)));
        Self {
            is_builtin: false,
            columns,
            ledger: Some(Box::new(Self::of_ledger(has_key))),
            ..Self::without_parents(settings)
        }
    }

    /// Returns the layout of the columns that identify a message in the ledger table.
    pub(super) fn of_ledger(has_key: bool) -> Self {
        let mut ledger = Self {
            columns: vec![
                LayoutColumn::added("stream_sequence", ColumnSource::StreamSequence, None),
                LayoutColumn::added("timestamp", ColumnSource::Timestamp, None),
            ],
            ..Self::default()
        };
        if has_key {
            ledger.key.push("key_hash".to_owned());
            ledger.columns.push(LayoutColumn::added(
                STREAM_CREATED,
                ColumnSource::StreamCreated,
                None,
            ));
        }
        ledger
    }

    /// Returns the layout of the table that shows which messages are stored: the ledger, else the
    /// table of parents (with `parent_key`), else this table.
    pub(crate) fn of_versions(&self) -> &Self {
        self.ledger
            .as_deref()
            .or(self.parents.as_deref())
            .unwrap_or(self)
    }

    /// Removes the internal values. They come last, so the other columns keep their positions in
    /// rows that were encoded with the full layout.
    pub(crate) fn into_parameters(mut self) -> Self {
        self.columns.retain(|column| column.name != UNNAMED);
        self
    }

    /// Returns whether the row deletes its key.
    pub(super) fn is_delete(&self, rows: &BatchRows, row: usize) -> bool {
        self.has_deletes && matches!(rows.row(row).last(), Some(MessageValue::Json("true")))
    }
}

//! The layouts of a sink with a ledger: that of its encoded rows, and that of the ledger itself.

use crate::sinks::kit::table::layout::{ColumnSource, LayoutColumn, STREAM_CREATED};
use crate::sinks::kit::table::{BatchRows, MessageValue, TableLayout, TableSettings};

/// The name of the values that follow the configured columns in a row. They reach no statement, so
/// the application's table can have columns such as `deleted` or `timestamp`.
const UNNAMED: &str = "";

impl TableLayout {
    pub(in crate::sinks::kit::table) fn with_ledger(settings: &TableSettings) -> Self {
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

    /// The columns by which the ledger knows a message.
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

    /// The layout of the table that shows which messages are stored.
    pub(in crate::sinks::kit::table) fn of_versions(&self) -> &Self {
        self.ledger
            .as_deref()
            .or(self.parents.as_deref())
            .unwrap_or(self)
    }

    /// The layout without the values that only a ledger needs. Those are the last, so whole rows
    /// still fit.
    pub(in crate::sinks::kit::table) fn into_parameters(mut self) -> Self {
        self.columns.retain(|column| column.name != UNNAMED);
        self
    }

    /// Whether the row deletes its key.
    pub(super) fn is_delete(&self, rows: &BatchRows, row: usize) -> bool {
        self.has_deletes && matches!(rows.row(row).last(), Some(MessageValue::Json("true")))
    }
}

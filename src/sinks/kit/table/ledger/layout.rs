//! The layouts of a sink with a ledger: that of its encoded rows, and that of the ledger itself.

use crate::sinks::kit::table::layout::{Column, STREAM_CREATED, Source};
use crate::sinks::kit::table::{Field, Layout, Rows, TableSettings};

/// The name of the values that follow the configured columns in a row. They reach no statement, so
/// the application's table can have columns such as `deleted` or `timestamp`.
const UNNAMED: &str = "";

impl Layout {
    pub(in crate::sinks::kit::table) fn with_ledger(settings: &TableSettings) -> Self {
        let values = settings.ordered_values();
        let configured = values.iter().map(|(name, value)| {
            let options = settings.column_options.get(name).cloned();
            (name.as_str(), value.clone(), options.unwrap_or_default())
        });
        let has_key = !settings.key.is_empty();
        let mut columns = Self::of_values(configured).columns;
        let unnamed = [Source::StreamSequence].into_iter().chain(
            has_key
                .then_some([Source::StreamCreated, Source::Deleted])
                .into_iter()
                .flatten(),
        );
        columns.extend(unnamed.map(|source| Column::added(UNNAMED, source, None)));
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
                Column::added("stream_sequence", Source::StreamSequence, None),
                Column::added("timestamp", Source::Timestamp, None),
            ],
            ..Self::default()
        };
        if has_key {
            ledger.key.push("key_hash".to_owned());
            ledger
                .columns
                .push(Column::added(STREAM_CREATED, Source::StreamCreated, None));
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
    pub(super) fn is_delete(&self, rows: &Rows, row: usize) -> bool {
        self.has_deletes && matches!(rows.row(row).last(), Some(Field::Json("true")))
    }
}

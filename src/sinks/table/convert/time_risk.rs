//! Warns of key columns whose times the database stores differently than jetsink reads them. They
//! keep the less exact conversion of earlier releases, because a key that converts differently would
//! no longer match its stored row.

use std::collections::BTreeSet;
use std::sync::Arc;

use jetsink_diagnostics::{Code, Finding};
use parking_lot::Mutex;

use super::cast::CastContext;
use super::time::TimeReader;
use super::{ColumnConverter, ColumnValue, RowConverter, TextRules};
use crate::column_type::ColumnType;
use crate::rows::{BatchRows, MessageValue};

/// Why a stored time may be wrong.
#[derive(Clone, Copy, Debug)]
pub(super) enum TimeRisk {
    /// The format says UTC, but the database reads the key in its own time zone.
    LocalKey,
    /// The database rounds the key up to the next second.
    RoundedKey,
}

/// The columns that already have a warning in the log. Clones share the set.
#[derive(Clone, Debug, Default)]
pub struct WarnedColumns(Arc<Mutex<BTreeSet<String>>>);

impl WarnedColumns {
    /// Returns whether the column is new.
    pub(super) fn add(&self, column: &str) -> bool {
        self.0.lock().insert(column.to_owned())
    }
}

impl TimeRisk {
    pub(super) fn finding(self, column: &str) -> Finding {
        let (description, remedy) = match self {
            Self::LocalKey => (
                "identifies rows, so the database reads its times in its own time zone, although \
                 the format says UTC",
                "if that zone is UTC or the table is new, remove format, or convert the time in from",
            ),
            Self::RoundedKey => (
                "identifies rows, so the database rounds some of its times up to the next second",
                "publish no more digits than the column holds",
            ),
        };
        Finding::warning(
            Code::SinkTable,
            format!("column {column} {description}"),
            remedy,
        )
    }
}

impl RowConverter {
    /// Shares the set of warned columns with earlier converters, so that the log repeats no
    /// warning.
    pub fn with_warned(self, warned: WarnedColumns) -> Self {
        Self { warned, ..self }
    }

    /// Returns the warnings about the times of a row, which has been converted to these values.
    pub(crate) fn time_warnings(
        &self,
        rows: &BatchRows,
        row: usize,
        values: &[ColumnValue<'_>],
    ) -> Vec<Finding> {
        let cells = self.columns.iter().zip(rows.row(row)).zip(values);
        let warnings = cells.filter_map(|((column, field), value)| {
            let risk = column.time_risk(field, value, self.rules)?;
            Some(risk.finding(&column.name))
        });
        warnings.collect()
    }
}

impl ColumnConverter {
    /// Returns the reason why `value`, the conversion of `field`, may be stored wrongly. It
    /// compares the value with the conversion for an ordinary column.
    pub(super) fn time_risk(
        &self,
        field: MessageValue<'_>,
        value: &ColumnValue<'_>,
        rules: TextRules,
    ) -> Option<TimeRisk> {
        if !self.is_key {
            return None;
        }
        let (ColumnType::Timestamp(limits) | ColumnType::Date(limits)) = self.target.innermost()
        else {
            return None;
        };
        if limits.reader == TimeReader::None {
            return None;
        }
        let cast = CastContext {
            is_key: false,
            ..self.cast(rules)
        };
        let (ColumnValue::Text(key), Ok(ColumnValue::Text(exact))) =
            (value, cast.convert_to(&self.target, field))
        else {
            return None;
        };
        if key.trim_end_matches('Z') != exact.trim_end_matches('Z') {
            return Some(TimeRisk::RoundedKey);
        }
        let is_in_utc =
            limits.reader == TimeReader::StrictWithoutOffset || self.type_name.contains("'UTC'");
        (*key != exact && !is_in_utc).then_some(TimeRisk::LocalKey)
    }
}

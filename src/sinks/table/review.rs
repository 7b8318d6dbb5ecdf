//! Reports where a writable table stores less than the configuration suggests: columns that round or
//! refuse declared values, and built-in columns that are no longer written.

use std::sync::Arc;

use jetsink_base::value::{DataType, Digits};
use jetsink_diagnostics::{Code, Finding};
use jetsink_message::record::Record;
use jetsink_sinks_contract::DestinationCheck;

use super::column_type::ColumnType;
use super::convert::RowConverter;
use super::dialect::Dialect;
use super::existing::TableSchema;
use super::layout::{BUILTIN, ColumnSource, LayoutColumn, TableLayout};
use super::normal_form::holds_hyphenated_uuid;
use super::settings::TableSettings;
use super::widening::{NarrowColumn, whole_digits};

/// What a column does with the declared values that it cannot hold.
#[derive(Clone, Copy)]
enum Loss {
    Refusal,
    Change(&'static str),
}

impl Dialect<'_> {
    /// Adds the warnings about the table `name`, which is quoted already. Also gives `check` a
    /// function that tries sample messages against the table's types.
    pub(crate) fn review(
        &self,
        name: &str,
        table: Option<&TableSchema>,
        settings: &TableSettings,
        check: &mut DestinationCheck,
    ) {
        let layout = TableLayout::new(settings).for_table(table);
        let Some(table) = table else {
            return self.add_row_check(&self.declared_table(&layout), layout, settings, check);
        };
        check.findings.extend(short_uuid_keys(name, table, &layout));
        check.has_builtin_columns = BUILTIN
            .iter()
            .all(|builtin| table.column(builtin).is_some());
        if check.has_builtin_columns {
            check.findings.extend(unwritten_columns(name, &layout));
        }

        self.add_row_check(table, layout, settings, check);
    }

    /// Returns the columns whose types do not hold what the configuration declares.
    pub(super) fn narrow_columns(
        &self,
        name: &str,
        table: &TableSchema,
        layout: &TableLayout,
    ) -> Vec<NarrowColumn> {
        let columns = layout.columns.iter();
        let narrow = columns.filter_map(|column| self.narrow_column(name, table, column));
        narrow.collect()
    }

    /// Gives `check` a function that converts a sample message for this table and returns its
    /// warnings.
    fn add_row_check(
        &self,
        table: &TableSchema,
        layout: TableLayout,
        settings: &TableSettings,
        check: &mut DestinationCheck,
    ) {
        let converter = RowConverter::new(&layout, table, self.text);
        let table_settings = settings.clone();
        let try_record = move |record: &Record| {
            let rows = table_settings.rows(&layout, record)?;
            let mut values = Vec::new();
            let mut warnings = Vec::new();
            for row in 0..rows.len() {
                converter.convert(&rows, row, &mut values)?;
                converter.predict_refusal(&values)?;
                warnings.extend(converter.time_warnings(&rows, row, &values));
            }
            Ok(warnings)
        };
        check.rows.add(&settings.table, Arc::new(try_record));
    }

    /// Reports a column whose type in the database holds less than its configured type.
    fn narrow_column(
        &self,
        name: &str,
        table: &TableSchema,
        column: &LayoutColumn,
    ) -> Option<NarrowColumn> {
        // `unit` and `format` alone fit a date as well as a timestamp.
        let declared = column.options.data_type.clone()?;
        let existing = table.column(&column.name)?;
        let wanted = self.type_for(column, table.allows_null(existing));
        // The database has nothing wider, as SQLite for a decimal.
        if (self.column_type)(&wanted) == existing.column_type {
            return None;
        }
        let loss = loss(&declared, &existing.column_type)?;
        let seen = format!(
            "column {} of table {name} has the type {}, but its type in columns is {declared}",
            existing.name, existing.type_name
        );
        let finding = match loss {
            Loss::Refusal => Finding::info(Code::SinkTable, seen),
            Loss::Change(what) => Finding::warning(Code::SinkTable, format!("{seen}: {what}"), ""),
        };
        Some(NarrowColumn {
            finding,
            column: existing.clone(),
            wanted,
        })
    }
}

pub(super) fn short_uuid_keys(
    name: &str,
    table: &TableSchema,
    layout: &TableLayout,
) -> Vec<Finding> {
    let key = layout.key_columns();
    key.filter_map(|column| short_uuid_key(name, table, column))
        .collect()
}

/// Notes a UUID key in a column such as `char(32)`. jetsink cannot respell those keys itself,
/// since the table may have rows in the messages' spelling. Messages without hyphens work there, so
/// the finding does not change the exit code.
fn short_uuid_key(name: &str, table: &TableSchema, column: &LayoutColumn) -> Option<Finding> {
    let existing = table.column(&column.name)?;
    let is_short = column.options.data_type == Some(DataType::Uuid)
        && existing.column_type == ColumnType::Text
        && !holds_hyphenated_uuid(&existing.type_name);
    (is_short && matches!(column.source, ColumnSource::Path(_))).then(|| {
        let seen = format!(
            "column {} of table {name} has the type {}, for UUIDs without hyphens. jetsink keeps \
             the spelling of each message there, so a key with hyphens does not find its row",
            existing.name, existing.type_name
        );
        Finding {
            remedy: "write the key as the table has it, with an expression like \
                     from = 'payload.id.replace(\"-\", \"\").lowerAscii()'"
                .into(),
            ..Finding::info(Code::SinkTable, seen)
        }
    })
}

/// Returns what happens to values of the `declared` type in a column of the type `storage`, or
/// `None` if no loss is known.
fn loss(declared: &DataType, storage: &ColumnType) -> Option<Loss> {
    match (declared, storage) {
        (DataType::Array(element), ColumnType::Array(elements)) => {
            loss(element, &elements.column_type)
        }
        (DataType::Decimal(Some(wanted)), ColumnType::Decimal(Some(actual))) => {
            let is_narrow =
                actual.scale < wanted.scale || whole_digits(*actual) < whole_digits(*wanted);
            is_narrow.then_some(Loss::Refusal)
        }
        (DataType::Float, ColumnType::Float32 | ColumnType::Decimal(Some(_)))
        | (DataType::Decimal(_), ColumnType::Float32) => Some(Loss::Change("values are rounded")),
        (DataType::Decimal(_), ColumnType::Float64)
        | (
            DataType::Text
            | DataType::Float
            | DataType::Decimal(None | Some(Digits { scale: 1.., .. })),
            ColumnType::Integer(_),
        ) => Some(Loss::Refusal),
        (_, ColumnType::Flexible(preferred)) if matches!(**preferred, ColumnType::Integer(_)) => {
            loss(declared, preferred)
        }
        (DataType::Timestamp, ColumnType::Date(_)) => Some(Loss::Change("the time of day is lost")),
        (_, _) => None,
    }
}

/// Warns of built-in columns that the table has, but that the setting `columns` now leaves out.
fn unwritten_columns(name: &str, layout: &TableLayout) -> Option<Finding> {
    let is_written = |builtin: &&str| {
        layout
            .names()
            .any(|written| written.eq_ignore_ascii_case(builtin))
    };
    let unwritten: Vec<_> = BUILTIN
        .into_iter()
        .filter(|builtin| !is_written(builtin))
        .collect();
    if unwritten.is_empty() {
        return None;
    }
    let lines: Vec<_> = unwritten
        .iter()
        .map(|builtin| format!("{builtin} = \"{builtin}\""))
        .collect();
    let description = format!(
        "table {name} has jetsink's own columns, and new rows get no value in {}, since the setting columns replaces them",
        unwritten.join(", ")
    );
    let remedy = format!(
        "to keep storing them, add these lines to columns: {}. If they are not needed, rename one of these columns to end this warning",
        lines.join("; ")
    );
    Some(Finding::warning(Code::SinkTable, description, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn digits(precision: u8, scale: u8) -> Option<Digits> {
        Some(Digits { precision, scale })
    }

    #[test]
    fn a_column_is_narrow_if_it_rounds_or_refuses_declared_values() {
        for (declared, storage, is_narrow) in [
            (
                DataType::Decimal(digits(14, 4)),
                ColumnType::Decimal(digits(12, 2)),
                true,
            ),
            (
                DataType::Decimal(digits(14, 2)),
                ColumnType::Decimal(digits(12, 2)),
                true,
            ),
            (
                DataType::Decimal(digits(12, 2)),
                ColumnType::Decimal(digits(14, 4)),
                false,
            ),
            (
                DataType::Decimal(digits(12, 2)),
                ColumnType::Decimal(None),
                false,
            ),
            (DataType::Float, ColumnType::Float32, true),
            (DataType::Float, ColumnType::Text, false),
        ] {
            assert_eq!(
                loss(&declared, &storage).is_some(),
                is_narrow,
                "{declared} in {storage:?}"
            );
        }
    }
}

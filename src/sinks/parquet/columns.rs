//! Checks the setting `columns` for Parquet, and derives the fields of the schema from it.

use jetsink_base::value::{Checks, DataType};
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_table::{DeclaredColumn, DeclaredColumns};

use super::builtin::BUILTIN_COLUMNS;
use super::field::{MAX_PRECISION, ParquetField, Type};

/// Returns the fields for new columns. All are nullable, since a message without a required value
/// is refused when its columns are read.
pub fn declared_fields(columns: &DeclaredColumns) -> Vec<ParquetField> {
    let field = |column: &DeclaredColumn| {
        ParquetField::optional(&column.name, Type::declared(&column.data_type()))
    };
    columns.iter().map(field).collect()
}

/// Checks the columns, and puts them into the order of the configuration file. No column can have a
/// name of `reserved`.
pub fn check_columns(columns: &mut DeclaredColumns, reserved: &[&str], checks: &mut Checks<'_>) {
    columns.check(checks);
    for column in columns.iter() {
        let name = &column.name;
        // Query engines ignore the case of a name.
        let names = reserved.iter().copied().chain(columns.names());
        let same_names = names.filter(|other| other.eq_ignore_ascii_case(name));
        if name.is_empty() || same_names.count() > 1 {
            checks.refuse(
                "columns",
                format!("{name:?} cannot be the name of a column"),
                format!(
                    "choose a name that no other column has, in any case, and none of {}",
                    reserved.join(", ")
                ),
            );
        }
        checks.require(
            precision(&column.data_type()) <= MAX_PRECISION,
            &[&format!("columns.{name}.type")],
            &format!("has more than the {MAX_PRECISION} digits that query engines read"),
            "write a smaller size, or type = \"text\" to keep all digits",
        );
    }
}

/// Returns the declared digits of a decimal or an array of decimals, and 0 for any other type.
fn precision(data_type: &DataType) -> u8 {
    if let DataType::Array(element) = data_type {
        precision(element)
    } else if let DataType::Decimal(Some(digits)) = data_type {
        digits.precision
    } else {
        0
    }
}

/// Describes the columns for
/// [`Tabular::outline`](jetsink_sinks_contract::abilities::Tabular::outline).
pub fn outline(columns: &DeclaredColumns) -> TableOutline {
    let value = |column: &DeclaredColumn| (column.name.clone(), column.from.clone());
    let options = |column: &DeclaredColumn| (column.name.clone(), column.options.clone());
    TableOutline {
        reserved: BUILTIN_COLUMNS.map(str::to_owned).into(),
        values: columns.iter().map(value).collect(),
        options: columns.iter().map(options).collect(),
        ..TableOutline::default()
    }
}

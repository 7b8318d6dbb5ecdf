//! The SQL that converts a field of a stored payload as jetsink converts that of a message, whatever
//! the session's time zone. A value that does not fit gives NULL, since a failed cast would end the
//! whole `UPDATE`.

use jetsink_base::time::Unit;
use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_sinks_table::literal;

const DATE: &str = "(?!0000)[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])";
const TIME_WITH_ZONE: &str = "[T ]([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]([.][0-9]{1,9})?(Z|[+-](0[0-9]|1[0-5]):[0-5][0-9])";
const DAY_EXISTS: &str = "substr(v, 9, 2)::int <= extract(day FROM (substr(v, 1, 8) || '01')::date + interval '1 month -1 day')";
/// The years 1 to 9999.
const UNIX_SECONDS: &str = "BETWEEN -62135596800 AND 253402300799";

pub(super) fn field_text(column: &str, keys: &[&str]) -> String {
    format!("jsonb_extract_path_text({})", path_arguments(column, keys))
}

/// Returns `None` for a type or a format that only jetsink can read.
pub(super) fn other_value(column: &str, keys: &[&str], options: &ColumnOptions) -> Option<String> {
    if options.format.is_some() {
        return None;
    }
    let value = match options.declared_type()? {
        DataType::Json if !options.empty_is_null => {
            return Some(format!(
                "jsonb_extract_path({})",
                path_arguments(column, keys)
            ));
        }
        DataType::Uuid => {
            "CASE WHEN v ~* '^[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}$' THEN v::uuid END"
                .to_owned()
        }
        // jetsink never rounds a fraction up to the next second.
        DataType::Timestamp => format!(
            "regexp_replace({}, '[.]999999[0-9]+', '.999999')::timestamptz",
            checked_text(TIME_WITH_ZONE, options.unit)
        ),
        DataType::Date => format!(
            "substr({}, 1, 10)::date",
            checked_text(&format!("({TIME_WITH_ZONE})?"), options.unit)
        ),
        DataType::Json
        | DataType::Text
        | DataType::Integer
        | DataType::Decimal(_)
        | DataType::Float
        | DataType::Boolean
        | DataType::Bytes
        | DataType::Array(_) => return None,
    };
    Some(format!(
        "(SELECT {value} FROM {} AS v)",
        field_text(column, keys)
    ))
}

/// Returns the SQL that gives `v` as RFC 3339, or NULL. `after_date` is a regular expression.
fn checked_text(after_date: &str, unit: Option<Unit>) -> String {
    let of_number = unit.map(|unit| {
        let seconds = match unit {
            Unit::Days => "86400",
            Unit::S => "1",
            Unit::Ms => "0.001",
            Unit::Us => "0.000001",
            Unit::Ns => "0.000000001",
        };
        format!(
            " WHEN v ~ '^-?[0-9]{{1,20}}([.][0-9]{{1,9}})?$' THEN (SELECT to_char(timestamp 'epoch' + floor(s) * interval '1 second', \
             'YYYY-MM-DD HH24:MI:SS') || substr((s - floor(s))::text, 2) || 'Z' FROM round(v::numeric * {seconds}, 9) AS s WHERE s {UNIX_SECONDS})"
        )
    });
    format!(
        "CASE WHEN v ~ '^{DATE}{after_date}$' THEN CASE WHEN {DAY_EXISTS} THEN v END{} END",
        of_number.unwrap_or_default()
    )
}

fn path_arguments(column: &str, keys: &[&str]) -> String {
    let keys: Vec<_> = keys.iter().copied().map(literal).collect();
    format!("{column}::jsonb, {}", keys.join(", "))
}

//! Computes the row key of a message as its table compares it, so that `jetsink audit` knows which
//! messages share a row. It uses the table's actual column types, not the declared types.

use jetsink_message::record::Record;
use jetsink_sinks_contract::RowKey;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use super::column_type::ColumnType;
use super::convert::time::TimeReader;
use super::convert::{ColumnValue, RowConverter, TextRules};
use super::existing::{TableColumn, TableSchema};
use super::layout::TableLayout;
use super::settings::TableSettings;

const NANOSECOND_DIGITS: u32 = 9;

/// A database's treatment of fractional seconds.
#[derive(Clone, Copy, Debug)]
pub struct TimePrecision {
    /// The fractional digits of a time type that is declared without a precision.
    pub default_digits: u32,
    /// Whether the database rounds further digits, instead of cutting them off.
    pub rounds: bool,
}

impl TimePrecision {
    pub const TRUNCATED_SECONDS: Self = Self {
        default_digits: 0,
        rounds: false,
    };
}

/// Makes the keys of one table.
pub(super) struct KeyMaker {
    /// The settings of a sink that has only this table.
    settings: TableSettings,
    layout: TableLayout,
    converter: RowConverter,
    table: TableSchema,
    precision: TimePrecision,
}

impl KeyMaker {
    pub(super) fn new(
        settings: TableSettings,
        table: TableSchema,
        text: TextRules,
        precision: TimePrecision,
    ) -> Self {
        let layout = TableLayout::new(&settings).for_table(Some(&table));
        let layout = layout.with_any_fields();
        Self {
            converter: RowConverter::new(&layout, &table, text).for_stored_keys(),
            settings,
            layout,
            table,
            precision,
        }
    }

    pub(super) fn table_name(&self) -> &str {
        &self.settings.table
    }

    /// Returns the key in two forms: exact, and folded as a lenient collation would compare it.
    /// `None` if the message gives no row.
    pub(super) fn key(&self, record: &Record) -> Option<RowKey> {
        let rows = self.settings.rows(&self.layout, record).ok()?;
        let mut values = Vec::new();
        self.converter.convert(&rows, 0, &mut values).ok()?;
        let mut exact = Vec::new();
        append(&mut exact, self.table_name().as_bytes());
        let mut folded = exact.clone();
        for (position, name) in self.layout.key_positions() {
            let column = self.table.column(name)?;
            let Some(value) = comparable(values.get(position)?, column, self.precision) else {
                return Some(RowKey::Unknown);
            };
            append(&mut exact, &value);
            append(&mut folded, &fold(&value, &column.column_type));
        }
        Some(RowKey::Known { exact, folded })
    }
}

/// Appends a part with its length, which keeps `ab`, `c` apart from `a`, `bc`.
fn append(key: &mut Vec<u8>, part: &[u8]) {
    key.extend_from_slice(&part.len().to_be_bytes());
    key.extend_from_slice(part);
}

/// Returns a canonical spelling, which is equal for all values that the column stores as equal.
/// Returns `None` if only the database can read the value. Ledger tables store hashes of these
/// spellings, so the spellings must not change.
pub(super) fn comparable(
    value: &ColumnValue<'_>,
    column: &TableColumn,
    precision: TimePrecision,
) -> Option<Vec<u8>> {
    let text = match (value, &column.column_type) {
        (ColumnValue::Unchecked(_), _) => return None,
        (ColumnValue::Number(number), ColumnType::Float32) => {
            number.parse::<f32>().ok()?.to_string()
        }
        (ColumnValue::Number(number), ColumnType::Float64) => {
            number.parse::<f64>().ok()?.to_string()
        }
        (ColumnValue::Number(number), _) => exact_number(number)?,
        (ColumnValue::Text(uuid), ColumnType::Uuid) => uuid.replace('-', "").to_ascii_lowercase(),
        (ColumnValue::Text(time), ColumnType::Timestamp(limits))
            if limits.reader != TimeReader::None =>
        {
            stored_time(time, &column.type_name, precision)?.to_string()
        }
        (ColumnValue::Text(text), _) => text.to_string(),
        (ColumnValue::Bytes(bytes), _) => return Some(bytes.to_vec()),
        (
            ColumnValue::Null
            | ColumnValue::Boolean(_)
            | ColumnValue::Json(_)
            | ColumnValue::Array(_)
            | ColumnValue::Map(_),
            _,
        ) => {
            return Some(value.to_json());
        }
    };
    Some(text.into())
}

/// Leaves out what the database may ignore when it compares two values.
fn fold(value: &[u8], column_type: &ColumnType) -> Vec<u8> {
    match column_type {
        // A collation can ignore the letter case, and spaces at the end.
        ColumnType::Text | ColumnType::Flexible(_) => {
            let text = String::from_utf8_lossy(value);
            text.trim_end_matches(' ').to_lowercase().into()
        }
        // The values of these types have spellings that jetsink does not know.
        ColumnType::Other
        | ColumnType::Duration(_)
        | ColumnType::Json
        | ColumnType::Array(_)
        | ColumnType::Map(_)
        | ColumnType::Tuple(_) => Vec::new(),
        ColumnType::Integer(_)
        | ColumnType::Decimal(_)
        | ColumnType::Float32
        | ColumnType::Float64
        | ColumnType::Boolean
        | ColumnType::Timestamp(_)
        | ColumnType::Date(_)
        | ColumnType::Uuid
        | ColumnType::Bytes => value.to_vec(),
    }
}

/// Rewrites a JSON number as its significant digits and an exponent, so that `1.50` and `15e-1`
/// become equal.
fn exact_number(number: &str) -> Option<String> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{}{fraction}", whole.trim_start_matches('-'));
    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some("0".to_owned());
    }
    let zeros = digits.len() - digits.trim_end_matches('0').len();
    let shift = i64::try_from(zeros).ok()? - i64::try_from(fraction.len()).ok()?;
    let exponent = exponent.parse::<i64>().ok()?.checked_add(shift)?;
    let sign = if whole.starts_with('-') { "-" } else { "" };
    Some(format!("{sign}{significant}e{exponent}"))
}

/// Returns the time since 1970, in the smallest unit that a column of this type holds.
fn stored_time(text: &str, type_name: &str, precision: TimePrecision) -> Option<i128> {
    let time = text.parse::<jiff::Timestamp>().ok().or_else(|| {
        let without_offset = text.parse::<DateTime>().ok()?;
        TimeZone::UTC.to_timestamp(without_offset).ok()
    })?;
    let mut arguments = type_name.split('(').skip(1);
    let named_digits = arguments.find_map(|remainder| remainder.chars().next()?.to_digit(10));
    let digits = named_digits.unwrap_or(precision.default_digits);
    let unit = 10_i128.pow(NANOSECOND_DIGITS.saturating_sub(digits));
    let half = if precision.rounds { unit / 2 } else { 0 };
    Some((time.as_nanosecond() + half).div_euclid(unit))
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::builder;

    use super::*;
    use crate::{Repertoire, TimeLimits};

    const STRICT: TimeLimits = TimeLimits {
        reader: TimeReader::Strict,
        ..TimeLimits::AS_TEXT
    };

    /// The key of a JSON value in a column whose type the configuration does not declare.
    fn key(column_type: &ColumnType, type_name: &str, value: &str) -> RowKey {
        let settings = "table = 't'\nkey = ['id']\ncolumns = { id = 'payload.id' }";
        let table = TableSchema {
            columns: vec![TableColumn {
                name: "id".into(),
                type_name: type_name.into(),
                column_type: column_type.clone(),
                default: None,
                needs_value: false,
            }],
            ..TableSchema::default()
        };
        let text = TextRules {
            repertoire: Repertoire::Utf8,
            validates: true,
        };
        let precision = TimePrecision {
            default_digits: 6,
            rounds: true,
        };
        let maker = KeyMaker::new(toml::from_str(settings).unwrap(), table, text, precision);
        let envelope = builder::envelope(1).payload(format!(r#"{{"id":{value}}}"#));
        maker.key(&Record::new(envelope.build())).unwrap()
    }

    fn parts(key: RowKey) -> (Vec<u8>, Vec<u8>) {
        let RowKey::Known { exact, folded } = key else {
            panic!("the key is unknown");
        };
        (exact, folded)
    }

    #[test]
    fn spellings_of_one_value_give_one_key_and_other_values_another() {
        let times = |times: [&str; 3]| times.map(|time| format!("\"2026-03-{time}\""));
        let uuids = [
            "0a0b0c0d-0000-4000-8000-00000000000f",
            "0A0B0C0D00004000800000000000000F",
            "0a0b0c0d-0000-4000-8000-00000000000e",
        ];
        let numbers = |numbers: [&str; 3]| numbers.map(str::to_owned);
        let cases = [
            (
                ColumnType::Date(STRICT),
                "date",
                times(["01T10:00:00Z", "01T11:00:00Z", "02T10:00:00Z"]),
            ),
            (
                ColumnType::Timestamp(STRICT),
                "timestamptz",
                times(["01T10:00:00Z", "01T11:00:00+01:00", "01T10:00:00.000001Z"]),
            ),
            (
                ColumnType::Timestamp(STRICT),
                "timestamp(0)",
                times(["01T10:00:01Z", "01T10:00:00.6Z", "01T10:00:00.4Z"]),
            ),
            (
                ColumnType::Uuid,
                "uuid",
                uuids.map(|uuid| format!("\"{uuid}\"")),
            ),
            (
                ColumnType::Decimal(None),
                "numeric",
                numbers(["1.5", "1.50", "15"]),
            ),
            (
                ColumnType::Decimal(None),
                "numeric",
                numbers(["-100", "-1e2", "100"]),
            ),
            (
                ColumnType::Float64,
                "float8",
                numbers(["1.5", "15e-1", "1.6"]),
            ),
        ];
        for (column_type, type_name, values) in cases {
            let [first, same, other] =
                values.map(|value| parts(key(&column_type, type_name, &value)));
            assert_eq!(first, same, "{type_name}");
            assert_ne!(first.1, other.1, "{type_name}");
        }
    }

    #[test]
    fn keys_that_only_the_database_can_compare_are_similar_or_unknown() {
        for (column_type, values) in [
            (ColumnType::Text, [r#""Ada""#, r#""ada ""#]),
            (ColumnType::Other, [r#""10:00""#, r#""10:00:00""#]),
        ] {
            let [first, second] = values.map(|value| parts(key(&column_type, "", value)));
            assert_ne!(first.0, second.0);
            assert_eq!(first.1, second.1);
        }
        let unknown = key(&ColumnType::Date(STRICT), "date", r#""0044-03-15 BC""#);
        assert_eq!(unknown, RowKey::Unknown);
    }
}

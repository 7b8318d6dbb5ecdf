//! Compares the table and rows that a message would get with those that a case of `jetsink test`
//! expects.

use jetsink_base::time::WrittenTime;
use jetsink_sinks_contract::{RowValue, TableRows};
use serde_json::Value;

use super::difference::CaseDifference;
use super::{ExpectedRow, TestCase};

pub(super) fn compare(case: &TestCase, found: &TableRows) -> Vec<CaseDifference> {
    let mut differences = Vec::new();
    if case.table.is_some() && case.table != found.table {
        differences.push(CaseDifference {
            field: "table".into(),
            expected: case.table.clone().into(),
            found: found.table.clone().into(),
        });
    }
    let Some(expected) = &case.rows else {
        return differences;
    };
    if expected.len() != found.rows.len() {
        differences.push(CaseDifference {
            field: "rows".into(),
            expected: expected.len().into(),
            found: found.rows.len().into(),
        });
    }
    for (index, (expected, found)) in expected.iter().zip(&found.rows).enumerate() {
        differences.extend(compare_row(index, expected, found));
    }
    differences
}

/// Returns the differences in the row at `index`. Columns that the case omits are not compared.
fn compare_row(index: usize, expected: &ExpectedRow, row: &[RowValue]) -> Vec<CaseDifference> {
    let differences = expected.iter().filter_map(|(column, expected)| {
        let found = match row.iter().find(|cell| cell.column == *column) {
            Some(cell) if is_equal(expected, cell.value.as_deref().unwrap_or_default()) => {
                return None;
            }
            Some(cell) if has_same_times(expected, cell) => return None,
            Some(cell) => cell.value.clone().into(),
            None => "no such column".into(),
        };
        Some(CaseDifference {
            field: format!("rows[{index}].{column}"),
            expected: as_text(expected).into(),
            found,
        })
    });
    differences.collect()
}

/// Whether a cell's text equals the expected value. TOML has no null, so NULL is compared as an
/// empty string.
fn is_equal(expected: &toml::Value, found: &str) -> bool {
    match expected {
        toml::Value::Float(number) => found.parse() == Ok(*number),
        toml::Value::Array(_) | toml::Value::Table(_) => {
            serde_json::from_str::<Value>(found).ok() == serde_json::to_value(expected).ok()
        }
        toml::Value::String(_)
        | toml::Value::Integer(_)
        | toml::Value::Boolean(_)
        | toml::Value::Datetime(_) => as_text(expected) == found,
    }
}

/// Whether the cell is a timestamp, or an array of timestamps, with the expected instants in any
/// notation.
fn has_same_times(expected: &toml::Value, cell: &RowValue) -> bool {
    let kind = cell.column_type.as_deref().unwrap_or_default();
    if !kind.starts_with("timestamp") {
        return false;
    }
    let Some(found) = cell.value.as_deref() else {
        return false;
    };
    let Some(expected) = expected.as_array() else {
        return is_same_time(expected, found);
    };
    serde_json::from_str::<Vec<String>>(found).is_ok_and(|found| {
        let mut pairs = expected.iter().zip(&found);
        expected.len() == found.len()
            && pairs.all(|(expected, found)| is_same_time(expected, found))
    })
}

fn is_same_time(expected: &toml::Value, found: &str) -> bool {
    let read = |text: &str| {
        WrittenTime::standard(text)
            .or_else(|| WrittenTime::printed(text))?
            .utc()
    };
    read(found).is_some_and(|found| read(&as_text(expected)) == Some(found))
}

fn as_text(value: &toml::Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_matches_the_spelling_of_its_message() {
        let cell = RowValue {
            column_type: Some("timestamp with time zone".to_owned()),
            value: Some("2026-12-03T09:00:00Z".to_owned()),
            ..RowValue::default()
        };
        assert!(has_same_times(
            &"2026-12-03T10:00:00.000+01:00".into(),
            &cell
        ));
        assert!(!has_same_times(&"2026-12-03T09:00:00+01:00".into(), &cell));
    }
}

//! Rows in the format `JSONEachRow`: a JSON object for each row. Columns that it does not name get their defaults.

use std::ops::RangeInclusive;

use crate::disposition::Refusal;
use crate::json;
use crate::reason::ReasonCode;

/// How a column takes its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// A text. ClickHouse converts it to the type of the column.
    Text,
    /// A JSON value, for arrays, maps and the like.
    Json,
    /// A whole number. ClickHouse would store a number outside this range as another one, without a word.
    Whole(RangeInclusive<i128>),
}

/// The type inside `Nullable(…)` and `LowCardinality(…)`.
pub(super) fn inner_type(mut kind: &str) -> &str {
    while let Some(inner) = ["Nullable(", "LowCardinality("]
        .iter()
        .find_map(|outer| kind.strip_prefix(outer)?.strip_suffix(')'))
    {
        kind = inner;
    }
    kind
}

impl Form {
    /// The form for a type.
    pub(super) fn of(kind: &str) -> Self {
        let kind = inner_type(kind);
        let name = kind.split('(').next().unwrap_or(kind);
        match name {
            "Bool" | "Array" | "Map" | "Tuple" | "Nested" | "JSON" | "Object" | "Variant"
            | "Dynamic" => Self::Json,
            "UInt8" => Self::Whole(0..=u8::MAX.into()),
            "UInt16" => Self::Whole(0..=u16::MAX.into()),
            "UInt32" => Self::Whole(0..=u32::MAX.into()),
            "UInt64" => Self::Whole(0..=u64::MAX.into()),
            "Int8" => Self::Whole(i8::MIN.into()..=i8::MAX.into()),
            "Int16" => Self::Whole(i16::MIN.into()..=i16::MAX.into()),
            "Int32" => Self::Whole(i32::MIN.into()..=i32::MAX.into()),
            "Int64" => Self::Whole(i64::MIN.into()..=i64::MAX.into()),
            _ => Self::Text,
        }
    }

    /// Whether ClickHouse would store another number than this one.
    fn changes(&self, value: &str) -> bool {
        let Self::Whole(range) = self else {
            return false;
        };
        let digits = value.strip_prefix(['-', '+']).unwrap_or(value);
        let is_whole = digits.bytes().all(|digit| digit.is_ascii_digit());
        is_whole && !value.parse().is_ok_and(|number| range.contains(&number))
    }
}

/// A column that jetsink writes.
pub(super) struct Column {
    pub(super) name: String,
    pub(super) form: Form,
}

/// Why ClickHouse would not keep a value of the row as it is.
pub(super) fn refuses<'a>(
    row: impl Iterator<Item = Option<&'a [u8]>>,
    columns: &[Column],
) -> Option<Refusal> {
    let changes = |value: Option<&[u8]>, form: &Form| {
        value
            .and_then(|value| std::str::from_utf8(value).ok())
            .is_some_and(|value| form.changes(value))
    };
    let (_, column) = row
        .zip(columns)
        .find(|(value, column)| changes(*value, &column.form))?;
    let detail = format!("a number does not fit into column {}", column.name);
    Some(Refusal {
        reason: ReasonCode::SinkRefused,
        detail,
    })
}

/// Appends the line of a row.
pub(super) fn write<'a>(
    row: impl Iterator<Item = Option<&'a [u8]>>,
    columns: &[Column],
    text: &mut Vec<u8>,
) {
    let mut sign = b'{';
    for (value, column) in row.zip(columns) {
        let Some(value) = value else { continue };
        text.push(std::mem::replace(&mut sign, b','));
        json::write_string(&column.name, text);
        text.push(b':');
        match Some(value)
            .filter(|_| column.form == Form::Json)
            .and_then(json::strict)
        {
            Some(json) => json::write_on_one_line(json, text),
            None => json::write_string(&String::from_utf8_lossy(value), text),
        }
    }
    text.extend_from_slice(if sign == b'{' { b"{}\n" } else { b"}\n" });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_numbers_that_do_not_fit_are_found() {
        for (kind, fits, overflows) in [
            ("UInt8", ["0", "255"], ["256", "-1"]),
            (
                "Nullable(Int64)",
                ["-9223372036854775808", "9223372036854775807"],
                [
                    "9223372036854775808",
                    "1000000000000000000000000000000000000000000",
                ],
            ),
            (
                "LowCardinality(Nullable(UInt64))",
                ["18446744073709551615", "x"],
                ["18446744073709551616", "-5"],
            ),
            ("Int32", ["1.5", "-7"], ["2147483648", ""]),
        ] {
            let form = Form::of(kind);
            assert!(fits.iter().all(|value| !form.changes(value)), "{kind}");
            assert!(overflows.iter().all(|value| form.changes(value)), "{kind}");
        }
        assert!(!Form::of("String").changes("99999999999999999999"));
    }

    #[test]
    fn a_row_is_a_json_object_on_one_line() {
        let kinds = [
            "String",
            "Array(String)",
            "Array(String)",
            "UInt8",
            "Bool",
            "String",
        ];
        let columns = ["a", "b", "c", "d", "e", "f"].iter().zip(kinds);
        let columns: Vec<_> = columns
            .map(|(name, kind)| Column {
                name: (*name).into(),
                form: Form::of(kind),
            })
            .collect();
        let row =
            ["a\"\nb", "[\"x\",\n1]", "no list", "7", "true"].map(|value| Some(value.as_bytes()));
        let mut text = Vec::new();
        write(row.into_iter().chain([None]), &columns, &mut text);
        write([None].into_iter(), &columns, &mut text);
        assert_eq!(
            String::from_utf8(text).unwrap(),
            "{\"a\":\"a\\\"\\nb\",\"b\":[\"x\", 1],\"c\":\"no list\",\"d\":\"7\",\"e\":true}\n{}\n"
        );
    }
}

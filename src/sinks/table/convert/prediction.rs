//! Predicts, for a sample, the refusals that jetsink otherwise leaves to the database.

use jetsink_disposition::Refusal;

use super::number::Number;
use super::{ColumnValue, ConversionError, RowConverter};
use crate::column_type::ColumnType;

const TIME_WORDS: [&str; 7] = [
    "epoch",
    "infinity",
    "-infinity",
    "now",
    "today",
    "tomorrow",
    "yesterday",
];

impl RowConverter {
    /// Fails if one of these converted values is in no spelling that PostgreSQL has for its column.
    pub(crate) fn predict_refusal(&self, values: &[ColumnValue<'_>]) -> Result<(), Refusal> {
        for (column, value) in self.columns.iter().zip(values) {
            if let ColumnValue::Unchecked(text) = value
                && let Some(mismatch) = certain_mismatch(&column.target, text)
            {
                return Err(column.refusal(&mismatch));
            }
        }
        Ok(())
    }
}

fn certain_mismatch(target: &ColumnType, text: &str) -> Option<ConversionError> {
    let text = text.trim().to_ascii_lowercase();
    let (may_fit, mismatch) = match target {
        ColumnType::Integer(_)
        | ColumnType::Decimal(_)
        | ColumnType::Float32
        | ColumnType::Float64 => (may_be_number(&text), ConversionError::NotNumber),
        ColumnType::Boolean => {
            let words = ["true", "false", "yes", "no", "off"];
            (
                words.iter().any(|word| word.starts_with(&text)),
                ConversionError::NotBoolean,
            )
        }
        ColumnType::Uuid => {
            let digits = text.replace(['{', '}', '-'], "");
            let is_hexadecimal = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
            (
                digits.len() == 32 && is_hexadecimal,
                ConversionError::NotUuid,
            )
        }
        ColumnType::Timestamp(_) | ColumnType::Date(_) => {
            let has_digits = text.bytes().any(|sign| sign.is_ascii_digit());
            (
                has_digits || TIME_WORDS.iter().any(|word| text.contains(word)),
                ConversionError::NotTime,
            )
        }
        ColumnType::Array(_) => (text.starts_with(['{', '[']), ConversionError::NotArray),
        ColumnType::Duration(_)
        | ColumnType::Json
        | ColumnType::Map(_)
        | ColumnType::Tuple(_)
        | ColumnType::Text
        | ColumnType::Bytes
        | ColumnType::Flexible(_)
        | ColumnType::Other => return None,
    };
    (!may_fit).then_some(mismatch)
}

/// PostgreSQL also reads `0x1F`, `1_000` and `NaN`.
fn may_be_number(text: &str) -> bool {
    let unsigned = text.trim_start_matches(['-', '+']);
    let has_base = ["0x", "0o", "0b"]
        .iter()
        .any(|start| unsigned.starts_with(start));
    (has_base && !unsigned.contains('-'))
        || ["nan", "inf", "infinity"].contains(&unsigned)
        || Number::parse(&unsigned.replace('_', "")).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{IntegerRange, TimeLimits};

    #[test]
    fn only_a_text_in_no_spelling_of_the_type_is_a_certain_mismatch() {
        let uuid = "3f0e6a52-7c1b-4d0e-9a55-2b7f0c9d1e44";
        let braced = format!("{{{uuid}}}");
        for (target, fitting, unfit) in [
            (
                ColumnType::Integer(IntegerRange::I64),
                ["0x1F", "-1_000"],
                [uuid, "ord_18"],
            ),
            (ColumnType::Boolean, ["tru", "OF"], ["maybe", "2"]),
            (
                ColumnType::Uuid,
                [&braced, "3f0e-6a52-7c1b-4d0e-9a55-2b7f-0c9d-1e44"],
                ["17", "evt_1"],
            ),
            (
                ColumnType::Timestamp(TimeLimits::AS_TEXT),
                ["0044-03-15 BC", "Infinity"],
                ["never", "soon"],
            ),
        ] {
            for text in fitting {
                assert_eq!(certain_mismatch(&target, text), None, "{text}");
            }
            for text in unfit {
                assert!(certain_mismatch(&target, text).is_some(), "{text}");
            }
        }
    }
}

//! Refuses the values of a Debezium change event that a column would misread.
//!
//! Debezium encodes some values: decimals and bytes as base64, and times as numbers. jetsink
//! decodes decimals and times if the event includes its schema. Otherwise only the type of the
//! target column hints that a value is still encoded.

use jetsink_base::json::{self, Members};
use jetsink_base::value::DataType;
use jetsink_disposition::Refusal;

use super::{ColumnConverter, Number, RowConverter};
use crate::column_type::ColumnType;
use crate::rows::{BatchRows, DebeziumRow, MessageValue};

const WITH_SCHEMAS: &str = "let Debezium send the schema with each event (schemas.enable=true)";

/// The kind of value that may still be in Debezium's encoding. No error text quotes the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Ambiguity {
    #[error(
        "the value may be a decimal in base64; {WITH_SCHEMAS}, or set its decimal.handling.mode"
    )]
    Decimal,
    #[error(
        "the value is a decimal in base64; use decode = \"debezium\", or set \
         decimal.handling.mode=string in Debezium"
    )]
    NotDecoded,
    #[error(
        "the number has no unit; {WITH_SCHEMAS}, or set its time.precision.mode=isostring and \
         interval.handling.mode=string"
    )]
    Time,
    #[error("the value is a string with JSON in it; {WITH_SCHEMAS}")]
    Json,
    #[error(
        "Debezium writes bytes in base64 (binary.handling.mode); set format = \"base64\" for the \
         column, or type = \"text\" if the source has text"
    )]
    Bytes,
}

impl RowConverter {
    /// Refuses the row if one of its values looks encoded. Rows that are not from Debezium pass.
    pub(super) fn check_debezium_row(&self, rows: &BatchRows, row: usize) -> Result<(), Refusal> {
        let Some(origin) = rows.debezium_row(row) else {
            return Ok(());
        };
        for (field, column) in rows.row(row).zip(&self.columns) {
            column
                .check_decoded(field, origin)
                .map_err(|refusal| rows.refusal_of(row, refusal))?;
        }
        Ok(())
    }
}

impl ColumnConverter {
    /// Refuses a value that looks encoded.
    pub(super) fn check_decoded(
        &self,
        field: MessageValue<'_>,
        origin: DebeziumRow,
    ) -> Result<(), Refusal> {
        self.ambiguity(field, origin)
            .map_or(Ok(()), |ambiguity| Err(self.refusal(&ambiguity)))
    }

    /// Returns the encoding that the value may still have. `origin` says how far its event was
    /// decoded.
    fn ambiguity(&self, field: MessageValue<'_>, origin: DebeziumRow) -> Option<Ambiguity> {
        let ambiguity = match field {
            MessageValue::String(text) => self.ambiguity_of_string(text),
            MessageValue::Json(array) if matches!(self.target, ColumnType::Array(_)) => {
                Members::of(array).find_map(|item| match json::string(item.value) {
                    Some(text) => self.ambiguity_of_string(&text),
                    None => self.ambiguity_of_json(item.value),
                })
            }
            MessageValue::Json(json) => self.ambiguity_of_json(json),
            MessageValue::Missing | MessageValue::Text(_) | MessageValue::Body { .. } => None,
        };
        match origin {
            DebeziumRow::Converted => ambiguity.filter(|ambiguity| *ambiguity == Ambiguity::Bytes),
            DebeziumRow::Unconverted => ambiguity,
            // The digits for an integer column are more likely from a text column of the source.
            DebeziumRow::EncodedDecimals => {
                let is_integer = matches!(self.target.innermost(), ColumnType::Integer(_));
                (ambiguity == Some(Ambiguity::Decimal) && !is_integer)
                    .then_some(Ambiguity::NotDecoded)
            }
        }
    }

    fn ambiguity_of_string(&self, text: &str) -> Option<Ambiguity> {
        let target = self.target.innermost();
        if *target == ColumnType::Json {
            return json::strict(text.as_bytes()).map(|_| Ambiguity::Json);
        }
        let takes_encoding_for_bytes = *target == ColumnType::Bytes
            && !self.options.is_base64()
            && self.options.declared_type() != Some(DataType::Text);
        let ambiguity = if takes_encoding_for_bytes {
            Ambiguity::Bytes
        } else if self.holds_numbers() {
            Ambiguity::Decimal
        } else {
            return None;
        };
        is_base64(text).then_some(ambiguity)
    }

    fn ambiguity_of_json(&self, json: &str) -> Option<Ambiguity> {
        // A decimal without a declared scale comes as an object.
        if self.holds_numbers() {
            return json.starts_with('{').then_some(Ambiguity::Decimal);
        }
        let type_name = self.type_name.to_ascii_lowercase();
        let holds_times = ["time", "date", "interval"]
            .iter()
            .any(|word| type_name.contains(word));
        let lacks_unit = holds_times && !self.options.describes_time();
        (lacks_unit && Number::parse(json).is_some()).then_some(Ambiguity::Time)
    }

    fn holds_numbers(&self) -> bool {
        matches!(
            self.target.innermost(),
            ColumnType::Integer(_)
                | ColumnType::Decimal(_)
                | ColumnType::Float32
                | ColumnType::Float64
        )
    }
}

/// Returns whether the text is padded base64, as Debezium writes it. `Infinity` has that form by
/// chance.
fn is_base64(text: &str) -> bool {
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    !matches!(text, "" | "Infinity")
        && text.len().is_multiple_of(4)
        && text.trim_end_matches('=').bytes().all(is_digit)
}

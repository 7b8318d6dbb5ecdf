//! Refuses the values of a Debezium row that a column would misread. Without the schema of the
//! event, only the type of the column shows that a value is encoded.

use super::{ColumnConverter, Converter, Number};
use crate::base::json::{self, Members};
use crate::base::value::DataType;
use crate::disposition::Refusal;
use crate::sinks::kit::table::column_type::ColumnType;
use crate::sinks::kit::table::refusal;
use crate::sinks::kit::table::rows::{DebeziumRow, Field, Rows};

const WITH_SCHEMAS: &str = "let Debezium send the schema with each event (schemas.enable=true)";

/// Why a value is not stored. No text quotes the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Doubt {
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

impl Converter {
    /// Does nothing for the row of another message.
    pub(super) fn check_debezium_row(&self, rows: &Rows, row: usize) -> Result<(), Refusal> {
        let Some(origin) = rows.debezium_row(row) else {
            return Ok(());
        };
        for (field, column) in rows.row(row).zip(&self.columns) {
            if let Some(doubt) = column.doubt(field, origin) {
                let detail = format!("column {} ({}): {doubt}", column.name, column.type_name);
                return Err(rows.refusal_of(row, refusal(detail)));
            }
        }
        Ok(())
    }
}

impl ColumnConverter {
    fn doubt(&self, field: Field<'_>, origin: DebeziumRow) -> Option<Doubt> {
        let doubt = match field {
            Field::String(text) => self.doubt_of_string(text),
            Field::Json(array) if matches!(self.target, ColumnType::Array(_)) => Members::of(array)
                .find_map(|item| match json::string(item.value) {
                    Some(text) => self.doubt_of_string(&text),
                    None => self.doubt_of_json(item.value),
                }),
            Field::Json(json) => self.doubt_of_json(json),
            Field::Missing | Field::Text(_) | Field::Body { .. } => None,
        };
        match origin {
            DebeziumRow::Converted => doubt.filter(|doubt| *doubt == Doubt::Bytes),
            DebeziumRow::Unconverted => doubt,
            // The digits for an integer column are more likely from a text column of the source.
            DebeziumRow::EncodedDecimals => {
                let is_integer = matches!(self.target.innermost(), ColumnType::Integer(_));
                (doubt == Some(Doubt::Decimal) && !is_integer).then_some(Doubt::NotDecoded)
            }
        }
    }

    fn doubt_of_string(&self, text: &str) -> Option<Doubt> {
        let target = self.target.innermost();
        if *target == ColumnType::Json {
            return json::strict(text.as_bytes()).map(|_| Doubt::Json);
        }
        let takes_encoding_for_bytes = *target == ColumnType::Bytes
            && !self.options.is_base64()
            && self.options.declared_type() != Some(DataType::Text);
        let doubt = if takes_encoding_for_bytes {
            Doubt::Bytes
        } else if self.holds_numbers() {
            Doubt::Decimal
        } else {
            return None;
        };
        is_base64(text).then_some(doubt)
    }

    fn doubt_of_json(&self, json: &str) -> Option<Doubt> {
        // A decimal without a declared scale comes as an object.
        if self.holds_numbers() {
            return json.starts_with('{').then_some(Doubt::Decimal);
        }
        let type_name = self.type_name.to_ascii_lowercase();
        let holds_times = ["time", "date", "interval"]
            .iter()
            .any(|word| type_name.contains(word));
        let lacks_unit = holds_times && !self.options.describes_time();
        (lacks_unit && Number::parse(json).is_some()).then_some(Doubt::Time)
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

/// With padding, as Debezium writes it. `Infinity` has that form by chance.
fn is_base64(text: &str) -> bool {
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    !matches!(text, "" | "Infinity")
        && text.len().is_multiple_of(4)
        && text.trim_end_matches('=').bytes().all(is_digit)
}

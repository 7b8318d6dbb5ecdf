//! Checks a parameter against the column in which a user's statement stores it. The parameter has
//! been converted for its own type, and the database would round or guess to make it fit.

use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_disposition::Refusal;
use jetsink_sinks_sql_text::Grammar;

use super::notation::begins_with_year;
use super::number::Number;
use super::{ColumnConverter, ColumnValue, ConversionError, TextRules};
use crate::column_type::ColumnType;
use crate::existing::TableColumn;
use crate::rows::MessageValue;

/// A column that could change the value of a parameter.
#[derive(Debug)]
pub(crate) struct StoredColumn {
    column: ColumnConverter,
    grammar: Grammar,
    rules: TextRules,
}

impl StoredColumn {
    /// `declared` are the options of the parameter. Returns `None` if the column needs no check.
    pub(crate) fn new(
        column: &TableColumn,
        declared: &ColumnOptions,
        grammar: Grammar,
        rules: TextRules,
    ) -> Option<Self> {
        let storage = &column.column_type;
        let can_change = matches!(
            (storage, grammar),
            (
                ColumnType::Integer(_)
                    | ColumnType::Decimal(_)
                    | ColumnType::Float32
                    | ColumnType::Float64
                    | ColumnType::Flexible(_),
                _
            ) | (
                ColumnType::Timestamp(_) | ColumnType::Date(_),
                Grammar::Mysql
            ) | (ColumnType::Text, Grammar::Mysql | Grammar::Sqlite)
        );
        if !can_change {
            return None;
        }
        let target = super::target_type(storage, &ColumnOptions::default());
        // A declared type has had its effect, except that a decimal must keep its digits in a float.
        let is_decimal_in_float = matches!(declared.data_type, Some(DataType::Decimal(_)))
            && target == ColumnType::Float64;
        let options = ColumnOptions::default()
            .with_type(declared.data_type.clone().filter(|_| is_decimal_in_float));
        let column = ColumnConverter {
            name: column.name.clone(),
            type_name: column.type_name.clone(),
            storage: storage.clone(),
            target,
            options,
            is_key: false,
            extra_digits: super::extra_digits(storage, declared, true),
            max_length: None,
        };
        Some(Self {
            column,
            grammar,
            rules,
        })
    }

    /// Returns the value to send for this column.
    ///
    /// # Errors
    /// The column would store another value. What is no value of its type is left to the database.
    pub(crate) fn check<'a>(&self, value: &ColumnValue<'a>) -> Result<ColumnValue<'a>, Refusal> {
        let checked = match value {
            ColumnValue::Number(number) if self.column.storage == ColumnType::Text => {
                self.check_as_text(number).map(|()| None)
            }
            ColumnValue::Number(text) | ColumnValue::Text(text) => self.exact_spelling(text),
            ColumnValue::Null
            | ColumnValue::Boolean(_)
            | ColumnValue::Unchecked(_)
            | ColumnValue::Json(_)
            | ColumnValue::Bytes(_)
            | ColumnValue::Array(_)
            | ColumnValue::Map(_) => Ok(None),
        };
        match checked {
            Ok(Some(exact)) => Ok(ColumnValue::Number(exact.into())),
            Err(cause) if cause.needs_wider_column() || cause == ConversionError::GuessedTime => {
                Err(self.column.refusal(&cause))
            }
            Ok(None) | Err(_) => Ok(value.clone()),
        }
    }

    /// Refuses a number that would lose digits as a float, before it becomes text.
    fn check_as_text(&self, number: &str) -> Result<(), ConversionError> {
        let is_float = if self.grammar == Grammar::Sqlite {
            number.parse::<i64>().is_err()
        } else {
            number.contains(['e', 'E'])
        };
        if is_float && Number::parse(number).is_some_and(|number| !number.is_short()) {
            return Err(ConversionError::TextThroughFloat);
        }
        Ok(())
    }

    /// Checks the value. Returns another spelling if it is a number that the database would read as a
    /// float, and so could change on its way into an exact column.
    fn exact_spelling(&self, text: &str) -> Result<Option<String>, ConversionError> {
        let converted = self.convert(text)?;
        let Some(number) = Number::parse(text) else {
            return Ok(None);
        };
        Ok(match (&self.column.storage, converted) {
            (ColumnType::Decimal(_), _) if text.contains(['e', 'E']) => number.shortest(),
            (ColumnType::Integer(_) | ColumnType::Flexible(_), ColumnValue::Number(exact)) => {
                (exact != text).then(|| exact.into_owned())
            }
            (_, _) => None,
        })
    }

    fn convert<'a>(&self, text: &'a str) -> Result<ColumnValue<'a>, ConversionError> {
        if matches!(
            self.column.storage,
            ColumnType::Timestamp(_) | ColumnType::Date(_)
        ) {
            return is_read_right_by_mysql(text)
                .then_some(ColumnValue::Text(text.into()))
                .ok_or(ConversionError::GuessedTime);
        }
        self.column.convert(MessageValue::String(text), self.rules)
    }
}

/// MySQL takes the first digits for the year, so it reads `03.12.26` as a day of 2003.
fn is_read_right_by_mysql(time: &str) -> bool {
    match Number::parse(time).and_then(|number| number.plain_digits()) {
        Some(digits) => matches!(digits, 8 | 14),
        None => begins_with_year(time) || !time.contains(|sign: char| sign.is_ascii_digit()),
    }
}

//! Converts the values of a message to the types of their columns, for all databases
//! (docs/reference/tables.md#what-a-column-takes). If a value does not fit its column, the row is
//! refused rather than stored with another meaning.

mod cast;
mod debezium;
mod duration;
mod number;
mod prediction;
mod respelling;
pub(super) mod time;
mod time_risk;
mod value;

use std::borrow::Cow;
use std::fmt::Display;

pub(in crate::sinks) use time_risk::WarnedColumns;
use tracing::warn;
pub(in crate::sinks) use value::ColumnValue;

use self::cast::CastContext;
use self::number::Number;
use self::respelling::Respelling;
use super::column_type::{ColumnType, DurationKind};
use super::existing::TableSchema;
use super::layout::{LayoutColumn, TableLayout};
use super::new_fields::UnwrittenColumns;
use super::options::ColumnOptions;
use super::rows::{BatchRows, DebeziumRow, MessageValue};
use crate::base::json;
use crate::base::value::DataType;
use crate::disposition::Refusal;

/// A database's rules for text values.
#[derive(Clone, Copy, Debug)]
pub(in crate::sinks) struct TextRules {
    pub(in crate::sinks) repertoire: Repertoire,
    /// The database refuses text that is no value of the column's type, so it can be given
    /// spellings that jetsink does not know.
    pub(in crate::sinks) validates: bool,
}

/// The characters or bytes that a text column can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum Repertoire {
    Utf8WithoutNul,
    Utf8,
    AnyBytes,
}

/// The reason why a value does not fit its column. No error text quotes the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum ConversionError {
    #[error("the value is an empty string; to store NULL, set empty_is_null = true for the column")]
    Empty,
    #[error(
        "the value is not a number; for texts, give the column the type text in the configuration, and follow jetsink check --connect"
    )]
    NotNumber,
    #[error(
        "the number has a fraction; give the column the type decimal in the configuration, and follow jetsink check --connect"
    )]
    Fraction,
    #[error("the number is out of range")]
    OutOfRange,
    #[error("the value is not true or false")]
    NotBoolean,
    #[error("the value is not a time, or is ambiguous; set format for the column")]
    NotTime,
    #[error("the value does not have the column's format")]
    NotInFormat,
    #[error(
        "the value is a number without a unit; set unit to s, ms, us, ns or days for the column"
    )]
    NoUnit,
    /// A dead letter outlives its run, so the text has the advice for a file and for a flag.
    #[error(
        "the value is a number without a unit; set unit to s, ms, us, ns or days, or in --column use timestamp_millis(…), or timestamp(…) for seconds"
    )]
    NoUnitOfUnixTime,
    #[error("the time is out of range; if it is a number, check the column's unit")]
    TimeOutOfRange,
    #[error("the value is not a time of day or a length of time")]
    NotDuration,
    #[error(
        "the time is out of range; check the column's unit, or give it the type timestamp if the number counts from 1970"
    )]
    DurationOutOfRange,
    #[error("this server misreads a fraction of a second before 1970")]
    EarlyFraction,
    #[error("the value does not have the declared type")]
    NotDeclaredType,
    #[error("the value is not a UUID")]
    NotUuid,
    #[error("the value is not base64")]
    NotBase64,
    #[error("the value is not UTF-8")]
    NotUtf8,
    #[error("the value has a NUL character, which the database cannot store in this type")]
    Nul,
    #[error("the value is not an array")]
    NotArray,
    #[error("the value is not an object")]
    NotObject,
    #[error("an element is null")]
    NullElement,
    #[error("the array has an empty array in it")]
    EmptyDimension,
}

/// Converts rows for one table, as the table was when it was read.
#[derive(Debug)]
pub(in crate::sinks) struct RowConverter {
    columns: Vec<ColumnConverter>,
    /// The extra step of the few columns that normalize UUIDs or numbers, with the column's
    /// position. The list is separate, so that other columns pay nothing for it.
    respellings: Vec<(usize, Respelling)>,
    unwritten: UnwrittenColumns,
    rules: TextRules,
    warned: WarnedColumns,
}

/// Converts the values of one column.
#[derive(Debug)]
struct ColumnConverter {
    name: String,
    /// The name of the type, for error messages.
    type_name: String,
    /// The type that the column has in the database.
    storage: ColumnType,
    /// The type to which values are converted. It differs from `storage` if the configuration is
    /// more specific, as for a timestamp in a text column.
    target: ColumnType,
    options: ColumnOptions,
    /// The column is in the row key or in a unique index.
    is_key: bool,
}

impl RowConverter {
    pub(in crate::sinks) fn new(
        layout: &TableLayout,
        table: &TableSchema,
        rules: TextRules,
    ) -> Self {
        let columns = layout
            .columns
            .iter()
            .map(|column| ColumnConverter::new(column, layout, table));
        let respelling = |(position, column): (usize, &LayoutColumn)| {
            let is_key = layout.key.contains(&column.name);
            Some((position, Respelling::of(column, is_key, table)?))
        };
        let respellings = layout.columns.iter().enumerate().filter_map(respelling);
        Self {
            columns: columns.collect(),
            respellings: respellings.collect(),
            unwritten: UnwrittenColumns::of(table, |column| layout.can_write(column)),
            warned: WarnedColumns::default(),
            rules,
        }
    }

    /// Converts one row into `values`, in the order of the layout's columns. Logs a warning, once
    /// for each column, about times that the database may misread.
    ///
    /// # Errors
    /// A value does not fit its column.
    pub(in crate::sinks) fn convert<'a>(
        &self,
        rows: &'a BatchRows,
        row: usize,
        values: &mut Vec<ColumnValue<'a>>,
    ) -> Result<(), Refusal> {
        values.clear();
        self.check_debezium_row(rows, row)?;
        self.unwritten.check(rows, row)?;
        for (field, column) in rows.row(row).zip(&self.columns) {
            let value = self.convert_value(column, field);
            values.push(value.map_err(|refusal| rows.refusal_of(row, refusal))?);
        }
        for (position, respelling) in &self.respellings {
            if let Some((field, value)) = rows.row(row).zip(values.iter_mut()).nth(*position) {
                respelling.apply(field, value);
            }
        }
        Ok(())
    }

    /// Converts a field of a message, as its JSON is written, for the column at this position.
    /// `origin` says how far a Debezium event is decoded.
    pub(super) fn convert_field<'a>(
        &self,
        position: usize,
        json: &'a str,
        origin: Option<DebeziumRow>,
    ) -> Result<ColumnValue<'a>, Refusal> {
        let Some(column) = self.columns.get(position).filter(|_| json != "null") else {
            return Ok(ColumnValue::Null);
        };
        match json::string(json) {
            None => self.convert_checked(column, MessageValue::Json(json), origin),
            Some(text) if text.is_empty() && column.options.empty_is_null => Ok(ColumnValue::Null),
            Some(Cow::Borrowed(text)) => {
                self.convert_checked(column, MessageValue::String(text), origin)
            }
            Some(Cow::Owned(text)) => self
                .convert_checked(column, MessageValue::String(&text), origin)
                .map(ColumnValue::into_owned),
        }
    }

    fn convert_checked<'a>(
        &self,
        column: &ColumnConverter,
        field: MessageValue<'a>,
        origin: Option<DebeziumRow>,
    ) -> Result<ColumnValue<'a>, Refusal> {
        origin.map_or(Ok(()), |origin| column.check_decoded(field, origin))?;
        self.convert_value(column, field)
    }

    fn convert_value<'a>(
        &self,
        column: &ColumnConverter,
        field: MessageValue<'a>,
    ) -> Result<ColumnValue<'a>, Refusal> {
        let value = column
            .convert(field, self.rules)
            .map_err(|mismatch| column.refusal(&mismatch))?;
        if let Some(risk) = column.time_risk(field, &value, self.rules)
            && self.warned.add(&column.name)
        {
            warn!(
                column = column.name,
                "{}",
                risk.finding(&column.name).text()
            );
        }
        if loses_leading_zero(field, &value) && self.warned.add(&column.name) {
            warn!(
                column = column.name,
                "column {} gets a string with a leading zero, and stores it as a number without that zero; for codes, give \
                 the column the type text, and follow jetsink check --connect",
                column.name
            );
        }
        Ok(value)
    }

    /// Returns the type of the values in each column, in the order of the layout.
    pub(in crate::sinks) fn value_types(&self) -> impl Iterator<Item = &ColumnType> {
        self.columns.iter().map(|column| &column.target)
    }
}

impl MessageValue<'_> {
    /// Returns whether this is a number that must be rounded to fit `scale` digits after the point.
    pub(in crate::sinks) fn exceeds_scale(self, scale: u8) -> bool {
        let text = match self {
            Self::Missing => "",
            Self::Text(text) | Self::String(text) | Self::Json(text) => text,
            Self::Body { bytes, .. } => std::str::from_utf8(bytes).unwrap_or_default(),
        };
        let number = Number::parse(text.trim_ascii().trim_matches('"'));
        let rounded = number.and_then(|number| number.shifted(scale.into()).ok());
        rounded.is_some_and(|rounded| !rounded.is_exact)
    }
}

/// Returns the type to convert a column's values to. That is the database's type (`storage`),
/// unless the configuration declares a type that the database keeps as text, or as 1 and 0.
pub(super) fn target_type(storage: &ColumnType, options: &ColumnOptions) -> ColumnType {
    let preferred = if let ColumnType::Flexible(preferred) = storage {
        preferred
    } else {
        storage
    };
    match (preferred, options.declared_type()) {
        (ColumnType::Text | ColumnType::Other, Some(declared)) => ColumnType::declared(&declared),
        (ColumnType::Integer(_), Some(DataType::Boolean)) => ColumnType::Boolean,
        // The database takes the time of day from a point in time. `unit` alone means a length.
        (
            ColumnType::Duration(DurationKind::TimeOfDay | DurationKind::SignedTime),
            Some(DataType::Timestamp),
        ) if options.data_type.is_some() || options.time_format().is_some() => {
            ColumnType::declared(&DataType::Timestamp)
        }
        // SQLite keeps a decimal as a double.
        (ColumnType::Float64, Some(DataType::Decimal(Some(digits)))) => {
            ColumnType::Decimal(Some(digits))
        }
        _ => preferred.clone(),
    }
}

impl ColumnConverter {
    fn new(column: &LayoutColumn, layout: &TableLayout, table: &TableSchema) -> Self {
        // jetsink writes the values that identify a message in a spelling which their columns take.
        let existing = if column.source.identifies_message() {
            None
        } else {
            table.column(&column.name)
        };
        let storage = existing.map_or(ColumnType::Other, |existing| existing.column_type.clone());
        let options = existing.map(|_| column.options.clone()).unwrap_or_default();
        let is_uuid = Respelling::of(column, false, table) == Some(Respelling::UuidAsBytes);
        let target = if is_uuid {
            ColumnType::Uuid
        } else {
            target_type(&storage, &options)
        };
        let type_name = match options.declared_type() {
            Some(declared) if target != storage => declared.to_string(),
            Some(_) | None => existing
                .map(|existing| existing.type_name.clone())
                .unwrap_or_default(),
        };
        let mut keys = table.unique.iter().flatten().chain(&layout.key);
        Self {
            name: column.name.clone(),
            type_name,
            storage,
            target,
            options,
            is_key: keys.any(|key| key.eq_ignore_ascii_case(&column.name)),
        }
    }

    fn refusal(&self, cause: &dyn Display) -> Refusal {
        Refusal::by_sink(format!(
            "column {} ({}): {cause}",
            self.name, self.type_name
        ))
    }

    fn convert<'a>(
        &self,
        field: MessageValue<'a>,
        rules: TextRules,
    ) -> Result<ColumnValue<'a>, ConversionError> {
        let cast = CastContext {
            options: &self.options,
            is_key: self.is_key,
            rules,
        };
        let value = cast.convert_to(&self.target, field);

        match &self.storage {
            ColumnType::Flexible(_) => {
                // Without a declared type such a column takes any value, as SQLite itself does.
                let value = match value {
                    Err(_) if self.options.declared_type().is_none() => {
                        cast.convert_to(&ColumnType::Other, field)
                    }
                    value => value,
                };
                with_numeric_affinity(value?)
            }
            ColumnType::Text if self.target != ColumnType::Text => cast.stored_as_text(value?),
            ColumnType::Other if matches!(self.target, ColumnType::Array(_)) => {
                cast.stored_as_text(value?)
            }
            ColumnType::Integer(_)
            | ColumnType::Decimal(_)
            | ColumnType::Float32
            | ColumnType::Float64
            | ColumnType::Boolean
            | ColumnType::Timestamp(_)
            | ColumnType::Date(_)
            | ColumnType::Duration(_)
            | ColumnType::Uuid
            | ColumnType::Json
            | ColumnType::Array(_)
            | ColumnType::Map(_)
            | ColumnType::Text
            | ColumnType::Bytes
            | ColumnType::Other => value,
        }
    }
}

/// Returns whether a code such as `"01234"` has become a number.
fn loses_leading_zero(field: MessageValue<'_>, value: &ColumnValue<'_>) -> bool {
    let (MessageValue::String(text), ColumnValue::Number(_)) = (field, value) else {
        return false;
    };
    text.len() > 1 && text.starts_with('0') && text.bytes().all(|sign| sign.is_ascii_digit())
}

/// Turns numeric text into a number, as SQLite would. Refuses a whole number of which SQLite would
/// silently drop digits.
fn with_numeric_affinity(value: ColumnValue<'_>) -> Result<ColumnValue<'_>, ConversionError> {
    if let ColumnValue::Text(text) | ColumnValue::Json(text) = &value
        && let Some(number) = Number::parse(text)
    {
        return Ok(ColumnValue::Number(
            number.integer_or_float()?.into_owned().into(),
        ));
    }
    Ok(value)
}

//! Converts the values of a message to the types of their columns, for all databases
//! (docs/reference/tables.md#what-a-column-takes). If a column would change a value, the row is
//! refused.

mod cast;
mod debezium;
mod duration;
mod error;
mod notation;
mod number;
mod prediction;
mod respelling;
mod stored;
pub(super) mod time;
mod time_risk;
mod value;

use std::borrow::Cow;
use std::fmt::Display;

use jetsink_base::json;
use jetsink_base::value::{ColumnOptions, DataType, Digits};
use jetsink_disposition::Refusal;
use tracing::warn;

use self::cast::CastContext;
use self::error::ConversionError;
use self::number::{ExtraDigits, Number};
use self::respelling::Respelling;
use super::column_type::{ColumnType, DurationKind};
use super::existing::TableSchema;
use super::layout::{LayoutColumn, TableLayout};
use super::new_fields::UnwrittenColumns;
use super::rows::{BatchRows, DebeziumRow, MessageValue};
pub(super) use error::UnfitValue;
pub(super) use stored::StoredColumn;
pub use time_risk::WarnedColumns;
pub use value::ColumnValue;

/// The sizes that jetsink gives a `decimal` without one. Nobody has chosen to round to them.
const DEFAULT_SIZES: [(u8, u8); 2] = [(38, 9), (65, 30)];

/// A database's rules for text values.
#[derive(Clone, Copy, Debug)]
pub struct TextRules {
    pub repertoire: Repertoire,
    /// The database refuses text that is no value of the column's type, so it can be given
    /// spellings that jetsink does not know.
    pub validates: bool,
}

/// The characters or bytes that a text column can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repertoire {
    Utf8WithoutNul,
    Utf8,
    AnyBytes,
}

/// Converts rows for one table, as the table was when it was read.
#[derive(Debug)]
pub struct RowConverter {
    columns: Vec<ColumnConverter>,
    /// The extra step of the few columns that normalize UUIDs or numbers, with the column's
    /// position. The list is separate, so that other columns pay nothing for it.
    respellings: Vec<(usize, Respelling)>,
    unwritten: UnwrittenColumns,
    rules: TextRules,
    warned: WarnedColumns,
    /// See [`Self::for_stored_keys`].
    needs_only_keys: bool,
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
    extra_digits: ExtraDigits,
    /// The most characters of a text, unless that check is left to the database.
    max_length: Option<usize>,
}

impl RowConverter {
    pub fn new(layout: &TableLayout, table: &TableSchema, rules: TextRules) -> Self {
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
            needs_only_keys: false,
            rules,
        }
    }

    /// Makes this the converter of a replica, which never rounds. With `limits_texts`, it also checks
    /// the length of texts, so that the caller can tell a narrow column from other refusals.
    pub(super) fn for_replica(mut self, limits_texts: bool) -> Self {
        for column in &mut self.columns {
            column.extra_digits = ExtraDigits::Refused;
            if limits_texts && column.storage == ColumnType::Text {
                column.max_length = declared_length(&column.type_name);
            }
        }
        self
    }

    /// Makes this a converter that finds the key of a stored message. Earlier releases have stored
    /// values that they changed, so outside the key such a value counts as NULL.
    pub(super) const fn for_stored_keys(mut self) -> Self {
        self.needs_only_keys = true;
        self
    }

    /// Converts one row into `values`, in the order of the layout's columns.
    ///
    /// # Errors
    /// A value does not fit its column.
    pub fn convert<'a>(
        &self,
        rows: &'a BatchRows,
        row: usize,
        values: &mut Vec<ColumnValue<'a>>,
    ) -> Result<(), Refusal> {
        self.convert_row(rows, row, values)
            .map_err(|unfit| unfit.refusal)
    }

    /// As [`convert`](Self::convert), but the error also says whether the column is too narrow.
    pub(super) fn convert_row<'a>(
        &self,
        rows: &'a BatchRows,
        row: usize,
        values: &mut Vec<ColumnValue<'a>>,
    ) -> Result<(), UnfitValue> {
        values.clear();
        self.check_debezium_row(rows, row)?;
        self.unwritten.check(rows, row)?;
        for (field, column) in rows.row(row).zip(&self.columns) {
            let value = self.convert_value(column, field);
            values.push(value.map_err(|unfit| UnfitValue {
                refusal: rows.refusal_of(row, unfit.refusal),
                narrow_column: unfit.narrow_column,
            })?);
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
    ) -> Result<ColumnValue<'a>, UnfitValue> {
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
    ) -> Result<ColumnValue<'a>, UnfitValue> {
        origin.map_or(Ok(()), |origin| column.check_decoded(field, origin))?;
        self.convert_value(column, field)
    }

    fn convert_value<'a>(
        &self,
        column: &ColumnConverter,
        field: MessageValue<'a>,
    ) -> Result<ColumnValue<'a>, UnfitValue> {
        let converted = column.convert(field, self.rules);
        let value = match converted.and_then(|value| column.within_length(value)) {
            Ok(value) => value,
            Err(cause) if self.needs_only_keys && !column.is_key && cause.was_once_stored() => {
                ColumnValue::Null
            }
            Err(cause) => return Err(column.unfit(cause)),
        };
        if let Some(risk) = column.time_risk(field, &value, self.rules)
            && self.warned.add(&column.name)
        {
            warn!(
                column = column.name,
                "{}",
                risk.finding(&column.name).text()
            );
        }
        Ok(value)
    }

    /// Returns the type of the values in each column, in the order of the layout.
    pub fn value_types(&self) -> impl Iterator<Item = &ColumnType> {
        self.columns.iter().map(|column| &column.target)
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
            extra_digits: extra_digits(&target, &options, layout.ledger.is_some()),
            max_length: None,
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

    #[cold]
    fn unfit(&self, cause: ConversionError) -> UnfitValue {
        UnfitValue {
            refusal: self.refusal(&cause),
            narrow_column: cause
                .needs_wider_column()
                .then(|| format!("{} ({})", self.name, self.type_name)),
        }
    }

    const fn cast(&self, rules: TextRules) -> CastContext<'_> {
        CastContext {
            options: &self.options,
            is_key: self.is_key,
            extra_digits: self.extra_digits,
            rules,
        }
    }

    /// Spaces at the end do not count, since the databases cut them.
    fn within_length<'a>(
        &self,
        value: ColumnValue<'a>,
    ) -> Result<ColumnValue<'a>, ConversionError> {
        if let (Some(limit), ColumnValue::Text(text)) = (self.max_length, &value)
            && text.len() > limit
            && text.trim_end_matches(' ').chars().count() > limit
        {
            return Err(ConversionError::TooLong);
        }
        Ok(value)
    }

    fn convert<'a>(
        &self,
        field: MessageValue<'a>,
        rules: TextRules,
    ) -> Result<ColumnValue<'a>, ConversionError> {
        let cast = self.cast(rules);
        let value = cast.convert_to(&self.target, field);

        match &self.storage {
            ColumnType::Flexible(preferred) => {
                // Without a declared type such a column takes any value, as SQLite itself does.
                let value = match value {
                    Err(mismatch)
                        if mismatch != ConversionError::LostDigits
                            && self.options.declared_type().is_none() =>
                    {
                        cast.convert_to(&ColumnType::Other, field)
                    }
                    value => value,
                };
                let value = with_numeric_affinity(value?)?;
                let has_only_floats = **preferred == ColumnType::Float64;
                let is_float = has_only_floats || self.options.data_type == Some(DataType::Float);
                if is_float && !self.is_declared_decimal() {
                    return Ok(value);
                }
                with_all_digits(value, has_only_floats)
            }
            ColumnType::Float64 if self.is_declared_decimal() => with_all_digits(value?, true),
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
            | ColumnType::Tuple(_)
            | ColumnType::Text
            | ColumnType::Bytes
            | ColumnType::Other => value,
        }
    }

    const fn is_declared_decimal(&self) -> bool {
        matches!(self.options.data_type, Some(DataType::Decimal(_)))
    }
}

/// Decides whether a column outside a replica rounds. It does if somebody has chosen its scale, and
/// the configuration does not ask for more. jetsink creates no table that `has_ledger`.
fn extra_digits(target: &ColumnType, options: &ColumnOptions, has_ledger: bool) -> ExtraDigits {
    let ColumnType::Decimal(Some(actual)) = target.innermost() else {
        return ExtraDigits::Rounded;
    };
    let is_default = |digits: &Digits| DEFAULT_SIZES.contains(&(digits.precision, digits.scale));
    let declared = match &options.data_type {
        Some(DataType::Array(element)) => Some(&**element),
        scalar => scalar.as_ref(),
    };
    let asks_for_more = matches!(
        declared,
        Some(DataType::Decimal(Some(wanted))) if wanted.scale > actual.scale && !is_default(wanted)
    );
    if asks_for_more || (is_default(actual) && !has_ledger) {
        ExtraDigits::Refused
    } else {
        ExtraDigits::Rounded
    }
}

/// Returns the `n` of a type such as `varchar(n)`.
fn declared_length(type_name: &str) -> Option<usize> {
    let (family, length) = type_name.strip_suffix(')')?.split_once('(')?;
    length.parse().ok().filter(|_| family.contains("char"))
}

/// Turns numeric text into a number, as SQLite would.
fn with_numeric_affinity(value: ColumnValue<'_>) -> Result<ColumnValue<'_>, ConversionError> {
    if let ColumnValue::Text(text) | ColumnValue::Json(text) = &value
        && let Some(number) = Number::parse(text)
    {
        let number = number.unless_padded()?.integer_or_float()?;
        return Ok(ColumnValue::Number(number.into_owned().into()));
    }
    Ok(value)
}

/// Refuses a decimal that would lose digits as a float of 64 bits. Unless the column
/// `has_only_floats`, an integer of 64 bits stays one.
fn with_all_digits(
    value: ColumnValue<'_>,
    has_only_floats: bool,
) -> Result<ColumnValue<'_>, ConversionError> {
    if let ColumnValue::Number(text) = &value
        && Number::parse(text).is_some_and(|number| !number.survives_float64())
        && (has_only_floats || text.parse::<i64>().is_err())
    {
        return Err(ConversionError::LostDigits);
    }
    Ok(value)
}

//! ClickHouse's names for types. It stores another value for one that does not fit, often without
//! an error, so jetsink must know the limits.

use jetsink_base::value::{DataType, Digits};
use jetsink_sinks_table::{
    ColumnType, DurationKind, Elements, Entries, IntegerRange, TimeLimits, TimeReader, TupleElement,
};
use jiff::civil::{DateTime, datetime};

const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
const LAST_DATE: DateTime = datetime(2149, 6, 6, 0, 0, 0, 0);
const LAST_DATE_TIME: DateTime = datetime(2106, 2, 7, 6, 28, 15, 999_999_999);
/// The limits of `Date32` and `DateTime64` on older servers.
const YEAR_1900: DateTime = datetime(1900, 1, 1, 0, 0, 0, 0);
const END_OF_2299: DateTime = datetime(2299, 12, 31, 23, 59, 59, 999_999_999);
/// 64 bits of nanoseconds.
const LAST_NANOSECOND: DateTime = datetime(2262, 4, 11, 23, 47, 16, 0);

/// What a server does with unusual times. This differs between its versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct TimeSupport {
    /// `Date32` and `DateTime64` hold the years 1 to 9999.
    all_years: bool,
    /// It reads the fraction of a second before 1970 correctly.
    early_fractions: bool,
}

impl TimeSupport {
    /// Three times that only a server with this support gives back as they are.
    pub(super) const QUERY: &str = "concat(\
        ifNull(toString(toDate32OrNull('9999-01-01')), ''), '|', \
        ifNull(toString(toDateTime64OrNull('9999-01-01 00:00:00', 0, 'UTC')), ''), '|', \
        ifNull(toString(parseDateTime64BestEffortOrNull('1960-01-01T00:00:00.25Z', 2, 'UTC')), ''))";

    /// Reads the result of the query.
    pub(super) fn of(result: &str) -> Self {
        Self {
            all_years: result.starts_with("9999-01-01|9999-01-01"),
            early_fractions: result.contains(":00.25"),
        }
    }

    fn limits(self, first: DateTime, last: DateTime) -> TimeLimits {
        TimeLimits {
            first,
            last,
            rounds_to: None,
            reader: TimeReader::Guessing {
                early_fractions: self.early_fractions,
            },
        }
    }

    fn widest(self) -> TimeLimits {
        if self.all_years {
            self.limits(TimeLimits::AS_TEXT.first, TimeLimits::AS_TEXT.last)
        } else {
            self.limits(YEAR_1900, END_OF_2299)
        }
    }
}

/// The type of a new column.
pub(super) fn sql_type(data_type: &DataType, nullable: bool) -> String {
    let name = match data_type {
        DataType::Text | DataType::Json | DataType::Bytes => "String".into(),
        DataType::Integer => "Int64".into(),
        DataType::Decimal(None) => "Decimal(38, 9)".into(),
        DataType::Decimal(Some(Digits { precision, scale })) => {
            format!("Decimal({precision}, {scale})")
        }
        DataType::Float => "Float64".into(),
        DataType::Boolean => "Bool".into(),
        DataType::Timestamp => "DateTime64(6, 'UTC')".into(),
        DataType::Date => "Date32".into(),
        DataType::Uuid => "UUID".into(),
        // An array cannot be NULL.
        DataType::Array(element) => return format!("Array({})", sql_type(element, false)),
    };
    if nullable {
        format!("Nullable({name})")
    } else {
        name
    }
}

/// What a type holds. `name` is as `system.columns` has it.
pub(super) fn column_type(name: &str, support: TimeSupport) -> ColumnType {
    let name = inner_type(name);
    let (family, arguments) = name.split_at(name.find('(').unwrap_or(name.len()));
    let elements = |name: &str| {
        let column_type = column_type(name, support);
        let nullable = name
            .trim_start_matches("LowCardinality(")
            .starts_with("Nullable(")
            || matches!(column_type, ColumnType::Json | ColumnType::Tuple(_));
        Box::new(Elements {
            column_type,
            nullable,
            any_dimensions: false,
        })
    };
    match family {
        "Decimal" => ColumnType::Decimal(Digits::parse(arguments)),
        "Float32" | "BFloat16" => ColumnType::Float32,
        "Float64" => ColumnType::Float64,
        "Bool" => ColumnType::Boolean,
        "Date" => ColumnType::Date(support.limits(EPOCH, LAST_DATE)),
        "Date32" => ColumnType::Date(support.widest()),
        "DateTime" => ColumnType::Timestamp(support.limits(EPOCH, LAST_DATE_TIME)),
        "DateTime64" if arguments.starts_with("(9") => {
            ColumnType::Timestamp(support.limits(YEAR_1900, LAST_NANOSECOND))
        }
        "DateTime64" if arguments.starts_with("(8") => {
            ColumnType::Timestamp(support.limits(YEAR_1900, END_OF_2299))
        }
        "DateTime64" => ColumnType::Timestamp(support.widest()),
        "Time" | "Time64" => ColumnType::Duration(DurationKind::SignedTime),
        "UUID" => ColumnType::Uuid,
        "String" | "FixedString" => ColumnType::Text,
        "Array" => {
            within(name, "Array").map_or(ColumnType::Json, |name| ColumnType::Array(elements(name)))
        }
        "Map" => {
            let arguments = within(name, "Map").map(|list| Vec::from_iter(split_arguments(list)));
            match arguments.as_deref() {
                Some([keys, values]) => ColumnType::Map(Box::new(Entries {
                    keys: integer_range(inner_type(keys)),
                    values: *elements(values),
                })),
                Some(_) | None => ColumnType::Json,
            }
        }
        "Tuple" => within(name, "Tuple").map_or(ColumnType::Json, |list| {
            let element = |definition| tuple_element(definition, support);
            ColumnType::Tuple(split_arguments(list).map(element).collect())
        }),
        "Nested" => ColumnType::Array(elements(&format!("Tuple{arguments}"))),
        "JSON" | "Object" | "Variant" | "Dynamic" | "Point" => ColumnType::Json,
        _ => integer_range(family).map_or(ColumnType::Other, ColumnType::Integer),
    }
}

/// The type without the wrappers that do not change its values.
pub(super) fn inner_type(name: &str) -> &str {
    within(name, "Nullable")
        .or_else(|| within(name, "LowCardinality"))
        .or_else(|| last_argument(within(name, "SimpleAggregateFunction")?))
        .map_or(name, inner_type)
}

/// The `T` of `Wrapper(T)`.
fn within<'a>(name: &'a str, wrapper: &str) -> Option<&'a str> {
    name.strip_prefix(wrapper)?
        .strip_prefix('(')?
        .strip_suffix(')')
}

/// The `B` of `A, B`.
fn last_argument(arguments: &str) -> Option<&str> {
    split_arguments(arguments).nth(1)
}

/// Splits a list at the commas that are not within brackets or quotes.
fn split_arguments(list: &str) -> impl Iterator<Item = &str> {
    let (mut depth, mut quote, mut is_escaped) = (0, None, false);
    let is_separator = move |sign: char| {
        match (quote, sign) {
            _ if is_escaped => is_escaped = false,
            (Some(_), '\\') => is_escaped = true,
            (Some(open), _) if open == sign => quote = None,
            (None, '\'' | '`') => quote = Some(sign),
            (None, '(') => depth += 1,
            (None, ')') => depth -= 1,
            (None, ',') => return depth == 0,
            (_, _) => {}
        }
        false
    };
    list.split(is_separator).map(str::trim)
}

/// Reads a type, or a name and a type.
fn tuple_element(definition: &str, support: TimeSupport) -> TupleElement {
    let named = match definition.strip_prefix('`') {
        Some(quoted) => quoted.split_once("` "),
        None => (definition.split_once(' ')).filter(|(name, _)| !name.contains('(')),
    };
    let (name, type_name) = named.unwrap_or(("", definition));
    TupleElement {
        name: name.to_owned(),
        column_type: column_type(type_name, support),
    }
}

fn integer_range(name: &str) -> Option<IntegerRange> {
    Some(match name {
        "Int8" => IntegerRange::new("128", "127"),
        "Int16" => IntegerRange::I16,
        "Int32" => IntegerRange::I32,
        "Int64" => IntegerRange::I64,
        "Int128" => IntegerRange::new(
            "170141183460469231731687303715884105728",
            "170141183460469231731687303715884105727",
        ),
        "Int256" => IntegerRange::new(
            "57896044618658097711785492504343953926634992332820282019728792003956564819968",
            "57896044618658097711785492504343953926634992332820282019728792003956564819967",
        ),
        "UInt8" => IntegerRange::new("0", "255"),
        "UInt16" => IntegerRange::new("0", "65535"),
        "UInt32" => IntegerRange::new("0", "4294967295"),
        "UInt64" => IntegerRange::new("0", "18446744073709551615"),
        "UInt128" => IntegerRange::new("0", "340282366920938463463374607431768211455"),
        "UInt256" => IntegerRange::new(
            "0",
            "115792089237316195423570985008687907853269984665640564039457584007913129639935",
        ),
        _ => return None,
    })
}

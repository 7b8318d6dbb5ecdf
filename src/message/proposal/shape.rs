//! The narrowest type that holds all values which a field has had.

use jetsink_base::clock::Timestamp;
use jetsink_base::json;
use jetsink_base::text::is_uuid;
use jetsink_base::time::{Unit, WrittenTime};
use jetsink_base::value::{ColumnOptions, DataType};

use super::measurement::is_measurement;

/// The units in which a number can be a time.
const UNITS: [Unit; 4] = [Unit::S, Unit::Ms, Unit::Us, Unit::Ns];
const DAY_NANOS: i128 = 86_400_000_000_000;
/// A number is a time, whatever its name, if it is always this close to when its message was stored.
const NEAR: i128 = 31 * DAY_NANOS;
/// A number with the name of a time is one if it is this close.
const FAR: i128 = 25 * 365 * DAY_NANOS;
/// Prices have no more digits after the point. Longer fractions are measurements.
const MAX_DECIMAL_PLACES: u8 = 4;
/// A float keeps any number with so many digits.
const FLOAT_DIGITS: usize = 15;
/// A `decimal` without a size has room for so many digits before and after the point, in every sink.
const DECIMAL_DIGITS: (usize, usize) = (29, 9);
/// A name with one of these words is that of a time.
const TIME_WORDS: [&str; 6] = ["at", "ts", "time", "timestamp", "date", "epoch"];
/// So is a name that ends with one of these. `created_by` is not.
const TIME_ENDINGS: [&str; 3] = ["created", "updated", "expires"];
/// A name that ends with one of these words is that of an identifier, whatever its value.
const ID_ENDINGS: [&str; 10] = [
    "id", "uid", "by", "user", "account", "key", "code", "no", "number", "phone",
];

/// What the values of a field have in common.
#[derive(Clone, Debug, Default)]
pub struct Shape {
    /// `None` while all values were null, or empty arrays.
    data_type: Option<DataType>,
    arrays: usize,
    scalars: usize,
    empty_strings: usize,
    zeros: usize,
    numeric_strings: usize,
    /// A format of strftime for the first time without an offset.
    local_time_format: Option<&'static str>,
    unix_time: UnixTime,
    longest: LongestNumbers,
}

/// The most digits that the numbers without an exponent have had.
#[derive(Clone, Copy, Debug, Default)]
struct LongestNumbers {
    /// Of any number, without the zeros at either end.
    significant: usize,
    /// The same for integers alone.
    of_integer: usize,
    whole: usize,
    fraction: usize,
}

/// Whether the numbers are times since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum UnixTime {
    #[default]
    Unknown,
    Plausible {
        unit: Unit,
        /// The greatest distance from the time of the message, in nanoseconds.
        distance: i128,
    },
    No,
}

impl Shape {
    /// Adds a value that is written as JSON.
    pub fn add(&mut self, json: &str, stored_at: Timestamp) {
        match json {
            "null" => {}
            "\"\"" => self.empty_strings += 1,
            _ => match json::items(json) {
                Some(items) => {
                    self.arrays += 1;
                    for item in items {
                        self.longest.add(item);
                        self.widen(type_of(item));
                    }
                }
                None => {
                    self.scalars += 1;
                    self.note_ambiguities(json);
                    self.longest.add(json);
                    self.widen(type_of(json));
                    self.unix_time = self.unix_time.with_value(json, stored_at);
                }
            },
        }
    }

    fn note_ambiguities(&mut self, json: &str) {
        self.zeros += usize::from(json == "0");
        if let Some(text) = json::string(json) {
            // A code with leading zeros is no number of JSON.
            self.numeric_strings += usize::from(text.parse::<serde_json::Number>().is_ok());
            if self.local_time_format.is_none() {
                self.local_time_format = local_time_format(&text);
            }
        }
    }

    /// The format of its times, if some of them have no zone.
    pub fn local_time_format(&self) -> Option<&'static str> {
        let is_time = self.data_type() == DataType::Timestamp;
        self.local_time_format.filter(|_| is_time)
    }

    /// Whether a field of this name needs a float, although its values have been whole so far.
    pub fn is_whole_measurement(&self, name: &str) -> bool {
        self.data_type() == DataType::Integer && !self.exceeds_float() && is_measurement(name)
    }

    /// What a person should know about a type that the values leave in doubt.
    pub fn remark(&self) -> Option<&'static str> {
        let is_always = |count| count > 0 && count == self.scalars + self.arrays;
        if self.data_type.is_none() {
            Some("always empty")
        } else if is_always(self.zeros) {
            Some("always 0: use float if it can have a fraction")
        } else if is_always(self.numeric_strings) {
            Some("always numeric: use decimal to calculate with it")
        } else {
            None
        }
    }

    /// The options of a column for this field. `name` is in snake case.
    pub fn options(&self, name: &str) -> ColumnOptions {
        if self.is_whole_measurement(name) {
            return self.options_with(name, &DataType::Float);
        }
        self.options_with(name, &self.data_type())
    }

    /// The type of the values as they are written. A time since 1970 is a number.
    pub fn data_type(&self) -> DataType {
        let element = match self.data_type.clone() {
            Some(DataType::Float) if self.longest.of_integer > FLOAT_DIGITS => DataType::Text,
            Some(DataType::Decimal(_)) if self.exceeds_default_decimal() => DataType::Text,
            element => element.unwrap_or(DataType::Text),
        };
        match (self.arrays, self.scalars) {
            (0, _) => element,
            (_, 0) if element != DataType::Json => DataType::Array(Box::new(element)),
            _ => DataType::Json,
        }
    }

    /// The unit, if a field of this name with these numbers is a time since 1970.
    pub fn unit(&self, name: &str) -> Option<Unit> {
        self.unix_time.unit(name).filter(|_| self.arrays == 0)
    }

    /// Whether a number has more digits than a float is sure to keep.
    pub const fn exceeds_float(&self) -> bool {
        self.longest.significant > FLOAT_DIGITS
    }

    /// Whether a number has more digits than a `decimal` without a size has in some sinks.
    pub const fn exceeds_default_decimal(&self) -> bool {
        self.longest.whole > DECIMAL_DIGITS.0 || self.longest.fraction > DECIMAL_DIGITS.1
    }

    pub const fn has_empty_strings(&self) -> bool {
        self.empty_strings > 0
    }

    /// Whether a column of this type would refuse the empty strings among the values.
    pub const fn needs_empty_is_null(&self, data_type: &DataType) -> bool {
        self.has_empty_strings() && !matches!(data_type, DataType::Text | DataType::Json)
    }

    /// The options with another type for these values.
    pub fn options_with(&self, name: &str, data_type: &DataType) -> ColumnOptions {
        let unit = self.unit(name);
        ColumnOptions {
            data_type: Some(unit.map_or_else(|| data_type.clone(), |_| DataType::Timestamp)),
            unit,
            empty_is_null: self.needs_empty_is_null(data_type),
            ..ColumnOptions::default()
        }
    }

    fn widen(&mut self, other: DataType) {
        use DataType::{Date, Decimal, Float, Integer, Json, Text, Timestamp};
        self.data_type = Some(match (self.data_type.take(), other) {
            (None, other) => other,
            (Some(one), other) if one == other => one,
            (Some(Json), _) | (_, Json) => Json,
            (Some(Integer | Decimal(_)), Integer | Decimal(_)) => Decimal(None),
            (Some(Integer | Decimal(_) | Float), Integer | Decimal(_) | Float) => Float,
            (Some(Date | Timestamp), Date | Timestamp) => Timestamp,
            _ => Text,
        });
    }
}

impl LongestNumbers {
    /// Also counts a number within a string, as schemas write decimals.
    fn add(&mut self, json: &str) {
        let unsigned = json.trim_matches('"').trim_start_matches('-');
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = [whole, fraction].concat();
        if !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return;
        }
        let significant = digits.trim_matches('0').len();
        let places = fraction.trim_end_matches('0').len();
        self.significant = self.significant.max(significant);
        self.whole = self.whole.max(whole.len());
        self.fraction = self.fraction.max(places);
        if places == 0 {
            self.of_integer = self.of_integer.max(significant);
        }
    }
}

impl UnixTime {
    fn with_value(self, json: &str, stored_at: Timestamp) -> Self {
        let whole = json
            .split('.')
            .next()
            .and_then(|whole| whole.parse::<i64>().ok());
        let Some(number) = whole.filter(|_| !json.contains(['e', 'E'])) else {
            return Self::No;
        };
        let distances = UNITS.map(|unit| {
            (
                unit,
                (i128::from(number) * unit.nanoseconds() - i128::from(stored_at.0)).abs(),
            )
        });
        let Some((unit, distance)) = distances.into_iter().find(|(_, distance)| *distance <= FAR)
        else {
            return Self::No;
        };
        match self {
            Self::Unknown => Self::Plausible { unit, distance },
            Self::Plausible {
                unit: earlier,
                distance: greatest,
            } if earlier == unit => Self::Plausible {
                unit,
                distance: distance.max(greatest),
            },
            Self::Plausible { .. } | Self::No => Self::No,
        }
    }

    fn unit(self, name: &str) -> Option<Unit> {
        let Self::Plausible { unit, distance } = self else {
            return None;
        };
        let is_unit = |word: &&str| UNITS.iter().any(|unit| unit.as_str() == *word);
        let last_word = name.rsplit('_').find(|word| !is_unit(word)).unwrap_or(name);
        let has_time_name = name.split('_').any(|word| TIME_WORDS.contains(&word))
            || TIME_ENDINGS.contains(&last_word);
        // Generated ids of 19 digits can be near too, and a column of times would cut their last three.
        let is_near = distance <= NEAR && unit != Unit::Ns;
        ((has_time_name || is_near) && !ID_ENDINGS.contains(&last_word)).then_some(unit)
    }
}

/// The type of one value.
fn type_of(json: &str) -> DataType {
    if let Some(text) = json::string(json) {
        return type_of_string(&text);
    }
    let places = json
        .split_once('.')
        .map_or(0, |(_, fraction)| fraction.len());
    match json {
        "true" | "false" => DataType::Boolean,
        // Not every database has NULL within an array.
        "null" => DataType::Json,
        _ if WrittenTime::of_php(json).is_some() => DataType::Timestamp,
        _ if json.starts_with(['{', '[']) => DataType::Json,
        _ if json.parse::<i64>().is_ok() => DataType::Integer,
        _ if json.parse().is_ok_and(f64::is_infinite) => DataType::Text,
        _ if json.contains(['e', 'E']) || places > usize::from(MAX_DECIMAL_PLACES) => {
            DataType::Float
        }
        // An integer beyond 64 bits is an identifier, and must keep its digits in every database.
        _ if places == 0 => DataType::Text,
        _ => DataType::Decimal(None),
    }
}

fn type_of_string(text: &str) -> DataType {
    match time_of(text) {
        Some(_) if text.len() == "2026-12-03".len() => DataType::Date,
        Some(_) => DataType::Timestamp,
        None if is_uuid(text) => DataType::Uuid,
        None => DataType::Text,
    }
}

/// Leaves out what only looks like a date, such as eight digits or the version `1.2.2026`.
fn time_of(text: &str) -> Option<WrittenTime> {
    WrittenTime::standard(text)
        .filter(|_| text.get(4..5) == Some("-"))
        .or_else(|| WrittenTime::printed(text).filter(|time| time.offset.is_some()))
}

/// `None` unless the text is a time of day without an offset.
fn local_time_format(text: &str) -> Option<&'static str> {
    const USUAL: &str = "%FT%T%.f";
    time_of(text).filter(|time| time.offset.is_none() && text.contains(':'))?;
    let others = ["%F %T%.f", "%F %T,%f", "%FT%H:%M", "%F %H:%M"];
    let fits = |format: &&str| jiff::fmt::strtime::parse(format, text).is_ok();
    Some(others.into_iter().find(fits).unwrap_or(USUAL))
}

/// The options for a type that a schema gives. Such messages have their bytes in base64.
pub fn declared_options(data_type: &DataType) -> ColumnOptions {
    let has_bytes = *data_type == DataType::Bytes
        || matches!(data_type, DataType::Array(element) if **element == DataType::Bytes);
    let options = if has_bytes {
        ColumnOptions::base64()
    } else {
        ColumnOptions::default()
    };
    options.with_type(Some(data_type.clone()))
}

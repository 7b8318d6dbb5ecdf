//! Generates the values of each type, without any code of jetsink's conversions.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::backoff::Rng;
use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use serde_json::json;

pub(super) const DAY_MICROS: i64 = 86_400_000_000;
/// 1900-01-01 and 2299-01-01, between which ClickHouse reads times.
const FIRST_DAY: i64 = -25_567;
const LAST_DAY: i64 = 120_165;
const RANDOM_VALUES: usize = 4;

/// The type of single values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Integer,
    /// The precision and the scale.
    Decimal(u32, u32),
    Float,
    Boolean,
    Timestamp,
    Date,
    Uuid,
    Text,
    Json,
    Bytes,
    /// This and the following types exist only in tables of other tools.
    Integer32,
    Float32,
    TimestampWithoutZone,
    TimeOfDay,
}

/// One value.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    /// As the message has it.
    pub(super) json: String,
    /// As a query must return it. Text and bytes are in hexadecimal digits.
    pub(super) text: String,
    /// Orders the numbers and times. Other values are ordered by `text`.
    rank: i128,
}

impl Sample {
    pub(super) fn order(&self) -> (i128, &str) {
        (self.rank, &self.text)
    }

    fn of_integer(json: String, value: i64) -> Self {
        Self {
            json,
            text: value.to_string(),
            rank: value.into(),
        }
    }

    fn of_bytes(json: String, bytes: &[u8]) -> Self {
        Self {
            json,
            text: bytes.iter().map(|byte| format!("{byte:02X}")).collect(),
            rank: 0,
        }
    }
}

impl Kind {
    /// The value of the setting `type`. `None`: the table has the type.
    pub(super) fn declared(self) -> Option<String> {
        match self {
            Self::Decimal(precision, scale) => Some(format!("decimal({precision},{scale})")),
            Self::Integer32 | Self::Float32 | Self::TimestampWithoutZone | Self::TimeOfDay => None,
            Self::Integer
            | Self::Float
            | Self::Boolean
            | Self::Timestamp
            | Self::Date
            | Self::Uuid
            | Self::Text
            | Self::Json
            | Self::Bytes => Some(format!("{self:?}").to_lowercase()),
        }
    }

    /// The values at which encodings go wrong, and some random ones.
    pub(super) fn samples(self, rng: &mut Rng) -> Vec<Sample> {
        let random: Vec<_> = (0..RANDOM_VALUES).map(|_| wide(rng)).collect();
        let within = |edges: &[i128], lowest: i128, highest: i128| {
            let random = random.iter().map(|number| {
                lowest.wrapping_add_unsigned(number % (highest.abs_diff(lowest) + 1))
            });
            let edges = edges.iter().copied().chain([lowest, highest]);
            edges.chain(random).collect::<Vec<_>>()
        };
        let longs = |edges: &[i128], lowest: i64, highest: i64| {
            let values = within(edges, lowest.into(), highest.into()).into_iter();
            values.map(|value| i64::try_from(value).unwrap())
        };
        let integer = |value: i64| Sample::of_integer(value.to_string(), value);
        match self {
            // Iceberg's `truncate` overflows at the lowest integer.
            Self::Integer => longs(&[-1, 0], i64::MIN + 1000, i64::MAX)
                .map(integer)
                .collect(),
            Self::Integer32 => longs(&[-1, 0], i32::MIN.into(), i32::MAX.into())
                .map(integer)
                .collect(),
            Self::Decimal(precision, scale) => {
                let highest = 10_i128.pow(precision) - 1;
                let values = within(&[-1, 0, 128, -129], -highest, highest).into_iter();
                values.map(|value| decimal(value, scale)).collect()
            }
            Self::Float => {
                let edges = [0.0, 0.1, -1e300, f64::NEG_INFINITY, f64::NAN];
                let random = random.iter().map(|number| fraction(*number));
                edges.into_iter().chain(random).map(float).collect()
            }
            Self::Float32 => [0.0, 0.1, -1e30, f32::MAX]
                .map(|value| float(value.into()))
                .into(),
            Self::Boolean => [false, true].map(boolean).into(),
            Self::Timestamp | Self::TimestampWithoutZone => {
                let day = i128::from(DAY_MICROS);
                let edges = [-1, 0, -day, -day + 1, -day - 1];
                longs(&edges, FIRST_DAY * DAY_MICROS, LAST_DAY * DAY_MICROS)
                    .map(timestamp)
                    .collect()
            }
            Self::Date => longs(&[-1, 0, -365], FIRST_DAY, LAST_DAY)
                .map(date)
                .collect(),
            // ClickHouse reads only the whole seconds.
            Self::TimeOfDay => longs(&[], 0, 86_399).map(time_of_day).collect(),
            Self::Uuid => [0, u128::MAX].iter().chain(&random).map(uuid).collect(),
            Self::Text => {
                // Statistics keep only the first 64 bytes.
                let long = "\u{10ffff}".repeat(20);
                let edges = ["", "a/b=c%", "é\n'\"", "日本語😀", long.as_str()].map(String::from);
                let random = random.iter().map(|number| format!("{number:x}"));
                let sample =
                    |text: String| Sample::of_bytes(json!(text).to_string(), text.as_bytes());
                edges.into_iter().chain(random).map(sample).collect()
            }
            Self::Json => ["\"1\"", "1.50", "{\"a\": [null]}", "true"]
                .map(|json| Sample::of_bytes(json.to_owned(), json.as_bytes()))
                .into(),
            Self::Bytes => {
                let edges = [Vec::new(), vec![0], vec![0xff; 70]];
                let random = random.iter().map(|number| number.to_be_bytes().to_vec());
                let sample = |bytes: Vec<u8>| {
                    Sample::of_bytes(json!(STANDARD.encode(&bytes)).to_string(), &bytes)
                };
                edges.into_iter().chain(random).map(sample).collect()
            }
        }
    }
}

fn wide(rng: &mut Rng) -> u128 {
    (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64())
}

/// Between -1,000,000 and 1,000,000, with all digits that a double has.
fn fraction(random: u128) -> f64 {
    let numerator = u32::try_from(random % 14_000_000).unwrap();
    f64::from(numerator) / 7.0 - 1e6
}

fn decimal(unscaled: i128, scale: u32) -> Sample {
    let sign = if unscaled < 0 { "-" } else { "" };
    let whole = unscaled.abs() / 10_i128.pow(scale);
    let places = unscaled.abs() % 10_i128.pow(scale);
    let width = usize::try_from(scale).unwrap();
    let text = format!("{sign}{whole}.{places:0width$}");
    Sample {
        json: text.clone(),
        text,
        rank: unscaled,
    }
}

fn float(value: f64) -> Sample {
    let text = format!("{value:?}");
    let magnitude = i128::from(value.abs().to_bits());
    Sample {
        json: if value.is_finite() {
            text.clone()
        } else {
            json!(text).to_string()
        },
        text,
        rank: if value < 0.0 { -magnitude } else { magnitude },
    }
}

fn boolean(value: bool) -> Sample {
    Sample {
        json: value.to_string(),
        text: value.to_string(),
        rank: value.into(),
    }
}

fn timestamp(micros: i64) -> Sample {
    let time = Timestamp::from_microsecond(micros).unwrap();
    let written = time.display_with_offset(Offset::constant(2)).to_string();
    Sample::of_integer(json!(written).to_string(), micros)
}

fn date(days: i64) -> Sample {
    let midnight = Timestamp::from_microsecond(days * DAY_MICROS).unwrap();
    let text = midnight.to_zoned(TimeZone::UTC).date().to_string();
    Sample {
        json: json!(text).to_string(),
        text,
        rank: days.into(),
    }
}

fn time_of_day(seconds: i64) -> Sample {
    let time = Timestamp::from_second(seconds).unwrap();
    Sample::of_integer(format!("\"{}\"", time.strftime("%T")), seconds)
}

fn uuid(id: &u128) -> Sample {
    let mut text = format!("{id:032x}");
    for position in [20, 16, 12, 8] {
        text.insert(position, '-');
    }
    Sample {
        json: json!(text.to_uppercase()).to_string(),
        text,
        rank: 0,
    }
}

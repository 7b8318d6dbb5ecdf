//! Generated JSON values, each with what it means. This is the oracle of `properties.rs`, and shares
//! no code with the conversion.

use jetsink_base::backoff::Rng;
use jiff::civil::{Date, date};
use jiff::tz::Offset;
use serde_json::{Value, json};

/// Text that is no number, time or truth value, and that tries to leave its column.
const WORDS: [&str; 16] = [
    "",
    "CANARY",
    "a\tb\nc\r",
    "\\N",
    "\\.",
    "back\\slash",
    "'); --",
    "\"q\"",
    "{x",
    "a,b}",
    "null",
    "[\\u0000",
    "nul\0",
    "größe 😀",
    "\u{2028}",
    " padded ",
];

pub(super) struct Generated {
    pub(super) json: String,
    pub(super) meaning: Meaning,
}

pub(super) enum Meaning {
    /// `thousandths / 1000`
    Number {
        thousandths: i128,
    },
    Boolean(bool),
    Time {
        microseconds: i64,
        written_date: Date,
    },
    Word(&'static str),
    Array(Vec<Generated>),
    Object,
}

impl Generated {
    pub(super) fn any(rng: &mut Rng) -> Self {
        match rng.below(12) {
            0..=3 => Self::number(rng),
            4 => {
                let value = rng.below(2) == 1;
                Self {
                    json: value.to_string(),
                    meaning: Meaning::Boolean(value),
                }
            }
            5 | 6 => Self::time(rng),
            7 | 8 => Self::word(rng),
            9 | 10 => {
                let element = [Self::number, Self::word][index(rng, 2)];
                let elements: Vec<_> = (0..rng.below(3)).map(|_| element(rng)).collect();
                let json: Vec<_> = elements
                    .iter()
                    .map(|element| element.json.as_str())
                    .collect();
                Self {
                    json: format!("[{}]", json.join(", ")),
                    meaning: Meaning::Array(elements),
                }
            }
            _ => Self {
                json: json!({ "a": [1, "é\"", null] }).to_string(),
                meaning: Meaning::Object,
            },
        }
    }

    /// The content of a string, or else the JSON as it is written.
    pub(super) fn text(&self) -> String {
        match serde_json::from_str(&self.json).unwrap() {
            Value::String(text) => text,
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::Array(_)
            | Value::Object(_) => self.json.clone(),
        }
    }

    /// Near the limit of a type, in one of several spellings.
    fn number(rng: &mut Rng) -> Self {
        let limit = [
            0,
            1 << 7,
            1 << 8,
            1 << 15,
            100_000,
            1 << 31,
            1 << 40,
            1 << 63,
            1 << 64,
        ][index(rng, 9)];
        let whole: i128 = limit + i128::from(rng.below(3)) - 1;
        let fraction = [0, 0, 0, 239, 500, 995][index(rng, 6)];
        let magnitude = whole.abs() * 1000 + fraction;
        let is_negative = magnitude != 0 && rng.below(3) == 0;
        let sign = if is_negative { "-" } else { "" };
        let spelling = match rng.below(3) {
            0 if fraction == 0 => format!("{sign}{}", whole.abs()),
            1 => format!("{sign}{magnitude}e-3"),
            _ => format!("{sign}{}.{fraction:03}", whole.abs()),
        };
        let json = if rng.below(3) == 0 {
            format!("\"{spelling}\"")
        } else {
            spelling
        };
        let thousandths = if is_negative { -magnitude } else { magnitude };
        Self {
            json,
            meaning: Meaning::Number { thousandths },
        }
    }

    fn time(rng: &mut Rng) -> Self {
        let year = [1901, 1969, 1970, 2026, 2106, 2149, 2299][index(rng, 7)];
        let day = date(
            year,
            [1, 2, 6, 12][index(rng, 4)],
            [2, 7, 28][index(rng, 3)],
        );
        // Old ClickHouse servers misread fractions before 1970, and jetsink refuses them there.
        let fraction = if year >= 1970 {
            [0, 250_000_000, 999_999_000][index(rng, 3)]
        } else {
            0
        };
        let local = day.at([0, 6, 23][index(rng, 3)], 28, 15, fraction);
        let (zone, minutes) = [
            ("Z", 0),
            ("+00", 0),
            ("+05:30", 330),
            ("-08:00", -480),
            (" UTC", 0),
        ][index(rng, 5)];
        let time = Offset::from_seconds(minutes * 60)
            .unwrap()
            .to_timestamp(local)
            .unwrap();
        let text = local.to_string().replace('T', ["T", " "][index(rng, 2)]);
        Self {
            json: format!("\"{text}{zone}\""),
            meaning: Meaning::Time {
                microseconds: time.as_microsecond(),
                written_date: day,
            },
        }
    }

    fn word(rng: &mut Rng) -> Self {
        let word = WORDS[index(rng, WORDS.len())];
        Self {
            json: json!(word).to_string(),
            meaning: Meaning::Word(word),
        }
    }
}

fn index(rng: &mut Rng, length: usize) -> usize {
    rng.below(length.try_into().unwrap()).try_into().unwrap()
}

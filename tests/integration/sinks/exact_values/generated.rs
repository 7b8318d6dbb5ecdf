//! Generated values for each kind of column, and what it means to read one back. This shares no code
//! with the conversion.

use jetsink_base::backoff::Rng;

/// A column of the table. Each message has a value for one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    Small,
    Big,
    Exact,
    Approximate,
    Label,
    Flag,
    Due,
    Moment,
    Token,
}

/// The value of a message.
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) column: Column,
    pub(super) json: String,
    /// The text without quotes. For a time or a truth value, its digits in the usual notation.
    meaning: String,
    /// Nothing speaks against the value, so it must be stored.
    pub(super) is_plain: bool,
}

impl Column {
    pub(super) const ALL: [Self; 9] = [
        Self::Small,
        Self::Big,
        Self::Exact,
        Self::Approximate,
        Self::Label,
        Self::Flag,
        Self::Due,
        Self::Moment,
        Self::Token,
    ];

    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// The types in PostgreSQL, MySQL, SQLite and ClickHouse, and in the configuration.
    pub(super) const fn types(self) -> [&'static str; 5] {
        match self {
            // After the advice of a dead letter, the configuration is ahead of the table.
            Self::Small => ["smallint", "smallint", "integer", "Int16", "decimal"],
            Self::Big => ["bigint", "bigint", "bigint", "Int64", "decimal"],
            Self::Exact => [
                "numeric",
                "decimal(65,30)",
                "decimal",
                "Decimal(38, 9)",
                "decimal",
            ],
            Self::Approximate => ["double precision", "double", "real", "Float64", "float"],
            Self::Label => ["text", "text", "text", "String", "text"],
            Self::Flag => ["boolean", "boolean", "boolean", "Bool", "boolean"],
            Self::Due => ["date", "date", "date", "Date32", "date"],
            Self::Moment => [
                "timestamp",
                "datetime",
                "datetime",
                "DateTime('UTC')",
                "timestamp",
            ],
            Self::Token => ["uuid", "char(36)", "text", "UUID", "uuid"],
        }
    }
}

impl Sent {
    pub(super) fn generate(column: Column, rng: &mut Rng) -> Self {
        let is_plain = rng.below(4) == 0;
        let (json, meaning) = match column {
            Column::Label if is_plain => string(&format!("0{}", digits(rng, 4))),
            Column::Small | Column::Big if is_plain => bare(digits(rng, 4)),
            Column::Exact | Column::Approximate if is_plain => {
                bare(format!("{}.{}", digits(rng, 5), digits(rng, 2)))
            }
            Column::Small | Column::Big | Column::Exact | Column::Approximate | Column::Label => {
                number(rng)
            }
            Column::Flag => {
                let truth = rng.below(2);
                ((truth == 1).to_string(), truth.to_string())
            }
            Column::Due => time(rng, is_plain, ""),
            Column::Moment => time(rng, is_plain, " 09:00:00"),
            Column::Token => string(&format!("0a0b0c0d-0000-4000-8000-{}", digits(rng, 12))),
        };
        Self {
            column,
            json,
            meaning,
            is_plain,
        }
    }

    /// Whether `stored`, as the database prints it, is this value, or one of the manual's exceptions.
    pub(super) fn is_read_back_as(&self, stored: &str) -> bool {
        if stored == self.json.trim_matches('"') {
            return true;
        }
        let sent = self.meaning.as_str();
        match self.column {
            Column::Flag => {
                stored.replace("false", "0").replace("true", "1") == sent
                    || stored == if sent == "1" { "t" } else { "f" }
            }
            Column::Due | Column::Moment => only_digits(stored).starts_with(sent),
            Column::Token => false,
            Column::Label if self.json.starts_with('"') => false,
            _ if is_padded(sent) => false,
            Column::Approximate => {
                let float: f64 = sent.parse().unwrap();
                let is_integer = !sent.contains('e') && exact(sent).1 >= 0;
                stored.parse::<f64>() == Ok(float)
                    && (!is_integer
                        || [stored, &format!("{float:.0}")]
                            .map(exact)
                            .contains(&exact(sent)))
            }
            Column::Small | Column::Big | Column::Exact | Column::Label => {
                exact(stored) == exact(sent) || (sent == NOISY && exact(stored) == exact("0.3"))
            }
        }
    }
}

const NOISY: &str = "0.30000000000000004";

fn bare(number: String) -> (String, String) {
    (number.clone(), number)
}

fn string(text: &str) -> (String, String) {
    (format!("\"{text}\""), text.to_owned())
}

/// So many digits, of which none is a zero or a nine, so that they never look like a float's noise.
fn digits(rng: &mut Rng, count: u64) -> String {
    (0..count).map(|_| (1 + rng.below(8)).to_string()).collect()
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    let count = u64::try_from(choices.len()).unwrap();
    choices[usize::try_from(rng.below(count)).unwrap()]
}

fn number(rng: &mut Rng) -> (String, String) {
    let lengths = (pick(rng, &[1, 5, 16, 18, 20]), pick(rng, &[1, 3, 12, 18]));
    let (whole, fraction) = (digits(rng, lengths.0), digits(rng, lengths.1));
    let sign = pick(rng, &["", "", "-"]);
    let text = match rng.below(8) {
        0 => return string(&format!("{sign}0{whole}")),
        1 => NOISY.to_owned(),
        2 => format!("{sign}{whole}.0"),
        3 => format!("{sign}{whole}{fraction}e-{}", pick(rng, &[0, 1, 10])),
        4 | 5 => format!("{sign}{whole}.{fraction}"),
        _ => format!("{sign}{whole}"),
    };
    if rng.below(3) == 0 {
        string(&text)
    } else {
        bare(text)
    }
}

fn time(rng: &mut Rng, is_plain: bool, clock: &str) -> (String, String) {
    let (month, day) = (1 + rng.below(12), 1 + rng.below(28));
    let usual = format!("2026-{month:02}-{day:02}{clock}");
    let written = match rng.below(6) {
        _ if is_plain => usual.clone(),
        0 => format!("{day:02}/{month:02}/2026{clock}"),
        1 => format!("{month:02}/{day:02}/2026{clock}"),
        2 => format!("{day:02}.{month:02}.26{clock}"),
        3 => format!("{day:02}.{month:02}.2026{clock}"),
        4 => format!("2026-{month:02}-{day:02} 14:30:00 IST"),
        _ => format!("2026/{month:02}/{day:02}{clock}"),
    };
    (format!("\"{written}\""), only_digits(&usual))
}

fn only_digits(text: &str) -> String {
    text.chars().filter(char::is_ascii_digit).collect()
}

fn is_padded(number: &str) -> bool {
    let unsigned = number.trim_start_matches('-');
    unsigned.starts_with('0') && !unsigned.starts_with("0.")
}

/// The sign and the significant digits, and the power of ten of the last one.
fn exact(number: &str) -> (String, i64) {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = only_digits(mantissa);
    let zeros = all.len() - all.trim_end_matches('0').len();
    let [zeros, places] = [zeros, fraction.len()].map(|count| i64::try_from(count).unwrap());
    let sign = if whole.starts_with('-') { "-" } else { "" };
    (
        format!("{sign}{}", all.trim_matches('0')),
        exponent.parse::<i64>().unwrap() + zeros - places,
    )
}

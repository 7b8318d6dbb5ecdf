//! Reads a duration such as `1h30m`, `1h 30m` or `-1.5s`.

use chrono::TimeDelta;

use crate::expression::value::truncated;

/// Each unit with its nanoseconds. `ms` and `min` must come before `m`.
const UNITS: [(&str, i64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("min", 60_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

/// `None` unless the whole text is a duration within 64 bits of nanoseconds.
pub(super) fn parse(text: &str) -> Option<TimeDelta> {
    let text = text.trim();
    let (sign, mut rest) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    if rest == "0" {
        return Some(TimeDelta::zero());
    }
    let mut total: i128 = 0;
    loop {
        let (nanoseconds, after) = component(rest)?;
        total = total.checked_add(nanoseconds)?;
        rest = after.trim_start();
        if rest.is_empty() {
            let total = total.checked_mul(sign)?.try_into().ok()?;
            return Some(TimeDelta::nanoseconds(total));
        }
    }
}

/// The nanoseconds of the first number with its unit, and the rest of the text.
fn component(text: &str) -> Option<(i128, &str)> {
    let end = text.find(|sign: char| !(sign.is_ascii_digit() || "+-.eE".contains(sign)))?;
    let (number, rest) = text.split_at_checked(end)?;
    let mut units = UNITS.into_iter();
    let (rest, unit) = units.find_map(|(name, unit)| Some((rest.strip_prefix(name)?, unit)))?;
    let nanoseconds = match number.parse::<i128>() {
        Ok(whole) => whole.checked_mul(unit.into())?,
        Err(_) => truncated((number.parse::<f64>().ok()? * unit as f64).round())?,
    };
    Some((nanoseconds, rest))
}

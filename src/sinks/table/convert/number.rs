//! Decimal numbers of any length. No value passes through a float, so none loses a digit.

use std::borrow::Cow;
use std::fmt::LowerExp;
use std::ops::RangeInclusive;

use jetsink_base::value::Digits;

use super::ConversionError;
use crate::IntegerRange;

/// More digits than any integer, decimal or whole double has. This bounds the cost of `1e999999`.
const MAX_DIGITS: usize = 400;

/// Room for a time in nanoseconds and for usual decimals, so that one allocation is enough.
const USUAL_DIGITS: usize = 24;

/// A float of 64 bits keeps any number with so many digits.
const FLOAT64_DIGITS: usize = 15;
/// A float of 32 bits keeps any integer with so many digits.
const FLOAT32_DIGITS: usize = 7;
/// The significant digits with which a float that has an error of arithmetic is printed.
const NOISY_DIGITS: RangeInclusive<usize> = 15..=17;
/// Such an error reaches into this many last digits, and at least as many zeros or nines precede them.
const NOISE: usize = 3;

/// What happens to the digits beyond the scale of a decimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExtraDigits {
    Rounded,
    /// Only the noise of a float is rounded away.
    Refused,
}

/// A number as JSON or SQL writes it: `-12.50`, `+.5`, `1e3`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Number<'a> {
    text: &'a str,
    is_negative: bool,
    whole: &'a str,
    fraction: &'a str,
    exponent: i64,
}

/// A number that is rounded to an integer.
pub(super) struct Rounded {
    /// The digits, with a minus sign if it is below zero.
    pub(super) integer: String,
    pub(super) is_exact: bool,
}

impl<'a> Number<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let text = text.trim_ascii();
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (whole, remainder) = split_digits(unsigned);
        let (fraction, remainder) = remainder
            .strip_prefix('.')
            .map_or(("", remainder), split_digits);
        let exponent = if remainder.is_empty() {
            0
        } else {
            parse_exponent(remainder.strip_prefix(['e', 'E'])?)?
        };
        (!whole.is_empty() || !fraction.is_empty()).then_some(Self {
            text,
            is_negative: text.starts_with('-'),
            whole,
            fraction,
            exponent,
        })
    }

    /// Returns the number of digits before the point, if the number has neither sign nor exponent.
    pub(super) fn plain_digits(&self) -> Option<usize> {
        (self.text.starts_with(self.whole) && self.exponent == 0).then_some(self.whole.len())
    }

    /// Refuses a code such as `01234`, whose zeros no number keeps.
    pub(super) fn unless_padded(self) -> Result<Self, ConversionError> {
        if self.whole.len() > 1 && self.whole.starts_with('0') {
            Err(ConversionError::Padded)
        } else {
            Ok(self)
        }
    }

    /// Returns the number, which is not padded, in a spelling that is valid JSON.
    pub(super) fn json(&self) -> Cow<'a, str> {
        let has_bare_point = self.fraction.is_empty() && self.text.contains('.');
        if !(self.text.starts_with('+') || self.whole.is_empty() || has_bare_point) {
            return self.text.into();
        }
        let mut text = String::from(if self.is_negative { "-" } else { "" });
        let whole = self.whole.trim_start_matches('0');
        text.push_str(if whole.is_empty() { "0" } else { whole });
        if !self.fraction.is_empty() {
            text.push('.');
            text.push_str(self.fraction);
        }
        if self.exponent != 0 {
            text.push_str(&format!("e{}", self.exponent));
        }
        text.into()
    }

    /// Returns the number without an exponent, and without zeros at the end of its fraction. `None`
    /// if that takes too many digits.
    pub(super) fn shortest(&self) -> Option<String> {
        let places = (signed_length(self.fraction.len()) - self.exponent).max(0);
        let scale = usize::try_from(places).ok()?;
        if scale > MAX_DIGITS {
            return None;
        }
        let text = with_point(&self.shifted(places).ok()?.integer, scale);
        if scale == 0 {
            return Some(text);
        }
        Some(text.trim_end_matches('0').trim_end_matches('.').to_owned())
    }

    /// Returns the number as an integer of this range.
    pub(super) fn integer(&self, range: IntegerRange) -> Result<Cow<'a, str>, ConversionError> {
        let is_plain = self.text.strip_prefix('-').unwrap_or(self.text) == self.whole
            && !self.whole.starts_with('0');
        let integer: Cow<'a, str> = if is_plain {
            self.text.into()
        } else {
            let rounded = self.shifted(0)?;
            if !rounded.is_exact {
                return Err(ConversionError::Fraction);
            }
            rounded.integer.into()
        };
        if range.contains(&integer) {
            Ok(integer)
        } else {
            Err(ConversionError::OutOfRange)
        }
    }

    /// Returns the number with exactly `scale` digits after the point.
    pub(super) fn decimal(
        &self,
        Digits { precision, scale }: Digits,
        extra_digits: ExtraDigits,
    ) -> Result<String, ConversionError> {
        let Rounded { integer, is_exact } = self.shifted(scale.into())?;
        if !is_exact && extra_digits == ExtraDigits::Refused && !self.is_noise_beyond(scale) {
            return Err(ConversionError::LostDecimals);
        }
        let digits = integer.trim_start_matches('-');
        if digits.len() > precision.into() {
            return Err(ConversionError::OutOfRange);
        }
        Ok(with_point(&integer, scale.into()))
    }

    /// Returns the number for a float of 64 bits. See [`Self::for_float`].
    pub(super) fn float64(&self) -> Result<Cow<'a, str>, ConversionError> {
        self.for_float(self.text.parse().unwrap_or(f64::INFINITY), FLOAT64_DIGITS)
    }

    /// Returns the number for a float of 32 bits. See [`Self::for_float`].
    pub(super) fn float32(&self) -> Result<Cow<'a, str>, ConversionError> {
        self.for_float(self.text.parse().unwrap_or(f32::INFINITY), FLOAT32_DIGITS)
    }

    /// Returns the number as an integer of 64 bits, or else as a double.
    pub(super) fn integer_or_float(&self) -> Result<Cow<'a, str>, ConversionError> {
        self.integer(IntegerRange::I64).or_else(|_| self.float64())
    }

    /// Returns whether all digits, apart from noise, can be read back from a float of 64 bits.
    pub(super) fn survives_float64(&self) -> bool {
        (self.exponent == 0 && self.whole.len() + self.fraction.len() <= FLOAT64_DIGITS)
            || self.is_print_of(self.text.parse().unwrap_or(f64::INFINITY))
            || self.is_noise_beyond(u8::MAX)
    }

    /// Returns whether any print of the nearest float has all digits of the number, apart from noise.
    pub(super) fn is_short(&self) -> bool {
        self.significant().0.len() <= FLOAT64_DIGITS || self.is_noise_beyond(u8::MAX)
    }

    /// Returns the number times `10^places`, rounded half away from zero as PostgreSQL does.
    pub(super) fn shifted(&self, places: i64) -> Result<Rounded, ConversionError> {
        let mut digits = Vec::with_capacity(USUAL_DIGITS);
        digits.extend_from_slice(self.whole.as_bytes());
        digits.extend_from_slice(self.fraction.as_bytes());
        digits.drain(..digits.iter().take_while(|digit| **digit == b'0').count());
        let shift = self.exponent + places - signed_length(self.fraction.len());
        let mut is_exact = true;
        if !digits.is_empty() {
            match usize::try_from(signed_length(digits.len()) + shift) {
                Ok(kept) if kept > MAX_DIGITS => return Err(ConversionError::OutOfRange),
                Ok(kept) if kept >= digits.len() => digits.resize(kept, b'0'),
                Ok(kept) => {
                    let dropped = digits.split_off(kept);
                    is_exact = dropped.iter().all(|digit| *digit == b'0');
                    if dropped.first() >= Some(&b'5') {
                        increment(&mut digits);
                    }
                }
                Err(_) => {
                    digits.clear();
                    is_exact = false;
                }
            }
        }
        if digits.is_empty() {
            digits.push(b'0');
        } else if self.is_negative {
            digits.insert(0, b'-');
        }
        let integer = String::from_utf8(digits).map_err(|_| ConversionError::NotNumber)?;
        Ok(Rounded { integer, is_exact })
    }

    /// Returns the number as JSON, unless `float`, its parsed value, has overflowed or underflowed.
    /// An integer must also keep all its digits, since two identifiers could otherwise become equal.
    fn for_float(
        &self,
        float: impl Into<f64> + LowerExp + Copy,
        safe_digits: usize,
    ) -> Result<Cow<'a, str>, ConversionError> {
        let value: f64 = float.into();
        let mut digits = self.whole.bytes().chain(self.fraction.bytes());
        let underflows = value == 0.0 && digits.any(|digit| digit != b'0');
        if !value.is_finite() || underflows {
            return Err(ConversionError::OutOfRange);
        }
        let is_long_integer = self.whole.len() > safe_digits
            && self.exponent == 0
            && self.fraction.bytes().all(|digit| digit == b'0');
        if is_long_integer && !self.is_print_of(float) {
            return Err(ConversionError::LostDigits);
        }
        Ok(self.json())
    }

    /// Returns whether the number is the shortest print of this float, or its exact integer.
    fn is_print_of(&self, float: impl Into<f64> + LowerExp) -> bool {
        let shortest = format!("{float:e}");
        let value: f64 = float.into();
        self.equals(&shortest) || self.equals(&format!("{value:.0}"))
    }

    /// Compares the magnitudes.
    fn equals(&self, other: &str) -> bool {
        Number::parse(other).is_some_and(|other| other.significant() == self.significant())
    }

    /// Returns the digits without zeros at either end, and the power of ten of the last one.
    fn significant(&self) -> (String, i64) {
        let all = [self.whole, self.fraction].concat();
        let trimmed = all.trim_end_matches('0');
        let digits = trimmed.trim_start_matches('0');
        if digits.is_empty() {
            return (String::new(), 0);
        }
        let zeros = signed_length(all.len() - trimmed.len());
        let power = self.exponent + zeros - signed_length(self.fraction.len());
        (digits.to_owned(), power)
    }

    /// Returns whether this is a number of the scale with an error of floating-point arithmetic, as
    /// `0.30000000000000004` and `0.09999999999999432` are.
    fn is_noise_beyond(&self, scale: u8) -> bool {
        let (digits, power) = self.significant();
        if !NOISY_DIGITS.contains(&digits.len()) {
            return false;
        }
        let (head, _) = digits.split_at(digits.len() - NOISE);
        let filler = if head.ends_with('9') { '9' } else { '0' };
        let dropped = digits.len() - head.trim_end_matches(filler).len();
        dropped >= 2 * NOISE && power + signed_length(dropped) >= -i64::from(scale)
    }
}

/// Returns the integer divided by `10^scale`.
fn with_point(integer: &str, scale: usize) -> String {
    let digits = integer.trim_start_matches('-');
    let sign = if integer.starts_with('-') { "-" } else { "" };
    let mut text = format!("{sign}{digits:0>width$}", width = scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    text
}

/// Returns the digits at the start of the text, and what follows them.
fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|digit| digit.is_ascii_digit())
}

/// Parses an exponent. It saturates at 32 bits, since no type holds such a number anyway.
fn parse_exponent(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if digits.is_empty() || !is_digits(digits) {
        return None;
    }
    let magnitude = i64::from(digits.parse().unwrap_or(i32::MAX));
    Some(if text.starts_with('-') {
        -magnitude
    } else {
        magnitude
    })
}

fn signed_length(count: usize) -> i64 {
    i32::try_from(count).unwrap_or(i32::MAX).into()
}

/// Adds one to decimal digits.
fn increment(digits: &mut Vec<u8>) {
    for digit in digits.iter_mut().rev() {
        if *digit < b'9' {
            *digit += 1;
            return;
        }
        *digit = b'0';
    }
    digits.insert(0, b'1');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(text: &str) -> Number<'_> {
        Number::parse(text).unwrap()
    }

    #[test]
    fn integers_are_exact_in_every_spelling() {
        for (text, expected) in [
            ("5.0", Ok("5")),
            ("1e3", Ok("1000")),
            ("1200e-2", Ok("12")),
            (" +7 ", Ok("7")),
            ("-0.0", Ok("0")),
            ("0e99999999999", Ok("0")),
            ("-32768", Ok("-32768")),
            ("32768", Err(ConversionError::OutOfRange)),
            ("1e99999999999", Err(ConversionError::OutOfRange)),
            ("1.00000000000000000001", Err(ConversionError::Fraction)),
            ("1e-99999999999", Err(ConversionError::Fraction)),
        ] {
            let integer = number(text).integer(IntegerRange::I16);
            assert_eq!(integer, expected.map(Cow::from), "{text}");
        }
        for text in [
            "", "-", ".", "1e", "e1", "1.2.3", "0x10", "1_000", "NaN", "--1",
        ] {
            assert!(Number::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn decimals_round_half_away_from_zero() {
        let digits = Digits {
            precision: 4,
            scale: 2,
        };
        for (text, expected) in [
            ("1.239", Ok("1.24")),
            ("-0.005", Ok("-0.01")),
            ("-0.004", Ok("0.00")),
            ("9.995", Ok("10.00")),
            ("99.995", Err(ConversionError::OutOfRange)),
        ] {
            assert_eq!(
                number(text).decimal(digits, ExtraDigits::Rounded),
                expected.map(String::from),
                "{text}"
            );
        }
    }

    #[test]
    fn a_scale_that_nobody_chose_drops_only_the_noise_of_a_float() {
        for (text, scale, expected) in [
            ("1.2300", 2, Some("1.23")),
            ("0.30000000000000004", 2, Some("0.30")),
            ("-0.09999999999999432", 2, Some("-0.10")),
            ("1234567.1000000001", 9, Some("1234567.100000000")),
            ("1.2345", 2, None),
            ("0.000000000123", 9, None),
            ("0.3333333333333333", 9, None),
            ("0.30500000000000005", 2, None),
            ("1234567890123.456", 2, None),
            ("1.0000000000000002e-12", 9, None),
            ("1.000000000000000000001", 9, None),
        ] {
            let digits = Digits {
                precision: 38,
                scale,
            };
            let expected = expected.ok_or(ConversionError::LostDecimals);
            let converted = number(text).decimal(digits, ExtraDigits::Refused);
            assert_eq!(converted, expected.map(String::from), "{text}");
        }
    }

    #[test]
    fn only_zeros_before_another_digit_are_padding() {
        for text in ["01234", "-007", "00.5", "00"] {
            assert!(number(text).unless_padded().is_err(), "{text}");
        }
        for text in ["0", "-0.50", ".05", "100", "1e05"] {
            assert!(number(text).unless_padded().is_ok(), "{text}");
        }
    }

    #[test]
    fn floats_neither_overflow_nor_merge_identifiers() {
        assert_eq!(number("1e39").float32(), Err(ConversionError::OutOfRange));
        assert_eq!(number("1e-50").float32(), Err(ConversionError::OutOfRange));
        assert_eq!(number("+.5e1").float32().unwrap(), "0.5e1");
        let lost = Err(ConversionError::LostDigits);
        assert_eq!(number("16777217").float32(), lost);
        assert_eq!(number("-9007199254740993.0").float64(), lost);
        assert_eq!(number("18446744073709551615").integer_or_float(), lost);
        for text in [
            "1e30",
            "9223372036854775808",
            "123456789012345680000",
            "0.12345678901234567890123",
        ] {
            assert_eq!(number(text).float64().unwrap(), text);
        }
    }

    #[test]
    fn a_decimal_survives_a_float_if_it_can_be_read_back() {
        for (text, survives) in [
            ("19.99", true),
            ("19.990000000000000000", true),
            ("0.30000000000000004", true),
            ("0.10000000000000001", true),
            ("1234567890123456.78", false),
            ("9007199254740993", false),
        ] {
            assert_eq!(number(text).survives_float64(), survives, "{text}");
        }
    }
}

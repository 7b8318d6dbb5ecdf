//! The canonical spelling of floats: the shortest form that reads back as the same number, as Python's `repr` writes it.

/// A finite float. From 1e-4 to below 1e16 it has no exponent, and a whole number has `.0`. Otherwise the exponent has a
/// sign and at least two digits.
pub(super) fn canonical_float(number: f64) -> String {
    let shortest = shortest(number);
    let (mantissa, exponent) = shortest.split_once('e').unwrap_or((&*shortest, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let sign = if mantissa.starts_with('-') { "-" } else { "" };
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    match exponent {
        -4..=-1 => {
            let zeros = usize::try_from(-1 - exponent).unwrap_or(0);
            format!("{sign}0.{}{digits}", "0".repeat(zeros))
        }
        0..=15 => {
            let whole = usize::try_from(exponent + 1).unwrap_or(1);
            match digits.split_at_checked(whole) {
                Some((whole, fraction)) if !fraction.is_empty() => {
                    format!("{sign}{whole}.{fraction}")
                }
                _ => format!("{sign}{digits:0<whole$}.0"),
            }
        }
        _ => {
            let direction = if exponent < 0 { '-' } else { '+' };
            format!("{mantissa}e{direction}{:02}", exponent.unsigned_abs())
        }
    }
}

/// The shortest digits that read back as the number, as `d.ddde-7`. Of two equally near texts the one with an even last digit.
fn shortest(number: f64) -> String {
    let shortest = format!("{number:e}");
    let digits = shortest
        .bytes()
        .take_while(|byte| *byte != b'e')
        .filter(u8::is_ascii_digit)
        .count();
    // Of two equally near texts Rust chooses the larger one. Rounding to the same number of digits prefers an even last digit.
    let rounded = format!("{number:.*e}", digits.saturating_sub(1));
    if rounded.parse() == Ok(number) {
        rounded
    } else {
        shortest
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::canonical_float as float;

    #[test]
    fn floats_are_spelled_as_python_does() {
        for (number, expected) in [
            (0.0, "0.0"),
            (-0.0, "-0.0"),
            (1.0, "1.0"),
            (-1.5, "-1.5"),
            (0.1, "0.1"),
            (0.0001, "0.0001"),
            (0.000_123, "0.000123"),
            (0.000_01, "1e-05"),
            (1e-7, "1e-07"),
            (1.25e-7, "1.25e-07"),
            (5e-324, "5e-324"),
            (123_456.789, "123456.789"),
            (1e15, "1000000000000000.0"),
            (1.5e15, "1500000000000000.0"),
            (9_007_199_254_740_993.0, "9007199254740992.0"),
            (9_999_999_999_999_998.0, "9999999999999998.0"),
            // Halfway between two spellings of sixteen digits.
            (7_902_629_587_531_185.0 / 4.0, "1975657396882796.2"),
            (544_503_779_174_889.0 / 16.0, "34031486198430.562"),
            (1e16, "1e+16"),
            (1.5e16, "1.5e+16"),
            (1e22, "1e+22"),
            (1.797_693_134_862_315_7e308, "1.7976931348623157e+308"),
            (1e100, "1e+100"),
        ] {
            assert_eq!(float(number), expected);
        }
    }

    proptest! {
        #[test]
        fn floats_read_back(bits in any::<u64>()) {
            let number = f64::from_bits(bits);
            if number.is_finite() {
                prop_assert_eq!(float(number).parse::<f64>().unwrap().to_bits(), bits);
            }
        }
    }
}

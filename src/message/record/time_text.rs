//! Times as text, fast: records of one batch mostly fall into the same second.

use jetsink_base::clock::Timestamp;

const NANOSECONDS: i64 = 1_000_000_000;
const TEXT_BYTES: usize = "YYYY-MM-DDTHH:MM:SS".len();

/// Formats times; keeps the text of the last second.
#[derive(Debug)]
pub struct TimeText {
    second: i64,
    /// `YYYY-MM-DDTHH:MM:SS`
    text: Vec<u8>,
}

impl Default for TimeText {
    fn default() -> Self {
        Self {
            second: i64::MIN,
            text: Vec::with_capacity(TEXT_BYTES),
        }
    }
}

impl TimeText {
    /// Appends RFC 3339 in UTC with nanoseconds.
    pub fn write_rfc3339(&mut self, at: Timestamp, out: &mut Vec<u8>) {
        out.extend_from_slice(self.second_of(at));
        out.push(b'.');
        write_padded(at.0.rem_euclid(NANOSECONDS), 9, out);
        out.push(b'Z');
    }

    fn second_of(&mut self, at: Timestamp) -> &[u8] {
        let second = at.0.div_euclid(NANOSECONDS);
        if second != self.second {
            self.second = second;
            self.text.clear();
            let text = Timestamp(second.saturating_mul(NANOSECONDS)).rfc3339();
            self.text
                .extend_from_slice(text.as_bytes().get(..TEXT_BYTES).unwrap_or_default());
        }
        &self.text
    }
}

/// Appends exactly `width` decimal digits.
fn write_padded(value: i64, width: usize, out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + width, b'0');
    let mut rest = value;
    for slot in out.iter_mut().skip(start).rev() {
        *slot = b'0' + u8::try_from(rest % 10).unwrap_or(0);
        rest /= 10;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;

    proptest! {
        #[test]
        fn times_read_as_the_clock_says_them(at in any::<i64>(), step in 0i64..3_000_000_000) {
            let mut text = TimeText::default();
            for at in [Timestamp(at), Timestamp(at.saturating_add(step))] {
                let mut out = Vec::new();
                text.write_rfc3339(at, &mut out);
                prop_assert_eq!(String::from_utf8(out).unwrap(), at.rfc3339());
            }
        }
    }
}

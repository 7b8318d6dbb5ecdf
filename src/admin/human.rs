//! Numbers, sizes and times as people write them.

use std::time::Duration;

use indicatif::HumanCount;
use jetsink_base::text;

/// `1,234,567`
pub fn count(count: u64) -> String {
    HumanCount(count).to_string()
}

/// `1 message`, `1,400 messages`
pub fn counted(number: u64, thing: &str) -> String {
    text::counted(count(number), thing)
}

/// `0.4/s`, `76/s`, `116,000/s`
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates, and the rate is only shown"
)]
pub fn rate(per_second: f64) -> String {
    if per_second < 10.0 {
        format!("{}/s", (per_second * 10.0).round() / 10.0)
    } else {
        format!("{}/s", count(per_second.round() as u64))
    }
}

/// `185 B`, `2.5 MiB`, `168 KiB`
pub fn bytes(bytes: u64) -> String {
    let (mut size, mut unit) = (bytes as f64, "B");
    for larger in ["KiB", "MiB", "GiB", "TiB", "PiB"] {
        if size >= 1000.0 {
            (size, unit) = (size / 1024.0, larger);
        }
    }
    let decimals = usize::from(size < 10.0 && unit != "B");
    format!("{size:.decimals$} {unit}")
}

/// `45 s`, `12 min`, `3 h 5 min`, `2 d 4 h`
pub fn duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        3600..86_400 => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds / 3600 % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_as_many_digits_as_a_reader_needs() {
        assert_eq!(
            [0.0, 0.44, 76.2, 116_000.0].map(rate),
            ["0/s", "0.4/s", "76/s", "116,000/s"]
        );
        assert_eq!(
            [0, 185, 172_404, 2_633_793].map(bytes),
            ["0 B", "185 B", "168 KiB", "2.5 MiB"]
        );
        assert_eq!(counted(1400, "message"), "1,400 messages");
    }
}

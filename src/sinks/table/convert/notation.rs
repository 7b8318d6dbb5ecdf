//! Tells whether the notation of a time has more than one meaning. The values do not matter:
//! `25/12/2026` is refused like `03/12/2026`, so that a column takes all of a publisher's dates or none.

const CALENDAR_NAMES: [&str; 19] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];
/// The months come first among the [`CALENDAR_NAMES`].
const MONTHS: usize = 12;
/// The other words that mean the same everywhere.
const PLAIN_WORDS: [&str; 10] = ["t", "z", "ut", "utc", "gmt", "am", "pm", "ad", "bc", "at"];

/// Returns whether a reader must guess the order of day and month, the century, or the meaning of a
/// zone such as `IST`. `infinity` leaves nothing to guess, but `today` depends on the time of the write.
pub(super) fn needs_guess(text: &str) -> bool {
    if !text.contains(|sign: char| sign.is_ascii_digit()) {
        let word = text.trim().to_ascii_lowercase();
        return ["now", "today", "tomorrow", "yesterday"].contains(&word.as_str());
    }
    let text = text.to_ascii_lowercase();
    let parts = || text.split_whitespace().filter(|part| !is_place(part));
    let words = parts().flat_map(|part| part.split(|sign: char| !sign.is_alphabetic()));
    let mut names_month = false;
    for word in words.filter(|word| !word.is_empty() && !PLAIN_WORDS.contains(word)) {
        let mut names = CALENDAR_NAMES.iter();
        match names.position(|name| word.len() >= 3 && name.starts_with(word)) {
            Some(position) => names_month |= position < MONTHS,
            None => return true,
        }
    }
    let has_year = parts()
        .filter(|part| !part.starts_with(['+', '-']))
        .filter_map(|part| part.split(':').next())
        .any(|part| numbers(part).any(is_year));
    !(begins_with_year(&text) || (names_month && has_year))
}

/// Returns whether the first number has more digits than a day or a month.
pub(super) fn begins_with_year(text: &str) -> bool {
    numbers(text.trim_start()).next().is_some_and(is_year)
}

/// Returns whether the offset is repeated, as in Go's `-0300 -03`. ClickHouse adds the two up.
pub(super) fn has_two_offsets(text: &str) -> bool {
    let words = text.split_whitespace();
    words.filter(|word| word.starts_with(['+', '-'])).count() > 1
}

/// Returns whether this is the name of a zone such as `Europe/Berlin`.
fn is_place(part: &str) -> bool {
    part.split_once('/').is_some_and(|(area, place)| {
        [area, place]
            .iter()
            .all(|name| name.starts_with(char::is_alphabetic))
    })
}

fn numbers(text: &str) -> impl Iterator<Item = &str> {
    text.split(|sign: char| !sign.is_ascii_digit())
}

const fn is_year(digits: &str) -> bool {
    digits.len() >= 4
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notation_decides_and_not_the_value() {
        for text in [
            "03/12/2026",
            "25/12/2026",
            "12-25-2026 10:00",
            "12.25.2026",
            "26-12-03",
            "Now",
            "03 Dec 26 10:00 +0100",
            "2026-12-03 10:00:00 IST",
            "Thu Dec 03 17:00:00 CST 2026",
        ] {
            assert!(needs_guess(text), "{text}");
        }
        for text in [
            "-infinity",
            "0044-03-15 BC",
            "12026-12-03T24:00:00Z",
            "2026-12-03 10:00:00 America/New_York",
            "Dec-03-2026 10:00 PM +0100",
            "03/Dec/2026:10:00:00 +0100",
        ] {
            assert!(!needs_guess(text), "{text}");
        }
    }
}

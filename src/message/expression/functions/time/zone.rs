//! The offsets of time zones. They come from the database within `jiff`, so that a result
//! does not depend on the files of the host.

use jiff::Timestamp;
use jiff::tz::TimeZoneDatabase;

const DAY_SECONDS: i64 = 86_400;

/// The seconds by which the zone is ahead of UTC at this Unix time. `None` for an unknown zone.
/// As in CEL, a zone is a name, an offset, or empty for UTC.
pub(super) fn offset_at(zone: &str, second: i64) -> Option<i32> {
    if zone.is_empty() {
        return Some(0);
    }
    if let Some((hours, minutes)) = zone.split_once(':') {
        return fixed_offset(hours, minutes);
    }
    let zone = TimeZoneDatabase::bundled()
        .get(zone)
        .ok()
        .filter(|zone| !zone.is_unknown())?;
    let second = second.clamp(Timestamp::MIN.as_second(), Timestamp::MAX.as_second());
    Some(
        zone.to_offset(Timestamp::from_second(second).ok()?)
            .seconds(),
    )
}

/// The offset of a local time, which is given as if it were a Unix time. A time that the clocks
/// repeat or skip takes the offset from before the change.
pub(super) fn offset_of_local(zone: &str, local_second: i64) -> Option<i32> {
    let before = offset_at(zone, local_second - DAY_SECONDS)?;
    let after = offset_at(zone, local_second + DAY_SECONDS)?;
    let fits = |offset: i32| offset_at(zone, local_second - i64::from(offset)) == Some(offset);
    let has_changed = before != after && !fits(before) && fits(after);
    Some(if has_changed { after } else { before })
}

/// The seconds of an offset like `-03:30`. The sign of the hours applies to the minutes too.
fn fixed_offset(hours: &str, minutes: &str) -> Option<i32> {
    let sign = if hours.starts_with('-') { -1 } else { 1 };
    let hours: i32 = hours.parse().ok()?;
    let minutes: i32 = minutes.parse().ok()?;
    let is_in_range = (-23..=23).contains(&hours) && (0..=59).contains(&minutes);
    is_in_range.then(|| hours * 3600 + sign * minutes * 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_has_its_current_rules() {
        let noon = "2026-12-30T12:00:00Z"
            .parse::<Timestamp>()
            .unwrap()
            .as_second();
        assert_eq!(offset_at("America/Vancouver", noon), Some(-7 * 3600));
        assert_eq!(offset_at("Europe/Berlin", i64::MAX), Some(3600));
        assert_eq!(offset_at("Etc/Unknown", noon), None);
    }
}

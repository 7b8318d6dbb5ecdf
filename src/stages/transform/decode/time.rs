//! Times and durations as text, spelled as in the JSON mapping of Protobuf.

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};

use super::error::DecodeCause;

pub(super) const NANOS_PER_SECOND: u32 = 1_000_000_000;

/// A civil time, because `jiff::Timestamp` ends a day before 9999-12-31, a common "never".
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// 10,000 years, the range of `google.protobuf.Duration`.
const MAX_DURATION_SECONDS: u64 = 315_576_000_000;

/// Formats a time since 1970 as RFC 3339 in UTC. `nanos` is added to `seconds`, also before 1970.
pub(super) fn rfc3339(seconds: i64, nanos: impl TryInto<u32>) -> Result<String, DecodeCause> {
    let nanos = nanos.try_into().map_err(|_| DecodeCause::InvalidTime)?;
    match EPOCH.checked_add(SignedDuration::from_secs(seconds)) {
        Ok(time) if time.year() >= 1 && nanos < NANOS_PER_SECOND => {
            Ok(format!("{time}{}Z", fraction(nanos)))
        }
        Ok(_) | Err(_) => Err(DecodeCause::InvalidTime),
    }
}

/// Formats a duration like `-1.500s`. Fails if it is out of range, or its parts have different
/// signs.
pub(super) fn duration(seconds: i64, nanos: i64) -> Result<String, DecodeCause> {
    let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
    let has_two_signs = seconds.signum() * nanos.signum() < 0;
    let seconds = seconds.unsigned_abs();
    let nanos = u32::try_from(nanos.unsigned_abs()).map_err(|_| DecodeCause::InvalidDuration)?;
    if has_two_signs || seconds > MAX_DURATION_SECONDS || nanos >= NANOS_PER_SECOND {
        return Err(DecodeCause::InvalidDuration);
    }
    Ok(format!("{sign}{seconds}{}s", fraction(nanos)))
}

/// Formats the fraction of a second as a point and 3, 6 or 9 digits. Zero gives an empty string.
pub(super) fn fraction(nanos: u32) -> String {
    if nanos == 0 {
        String::new()
    } else if nanos.is_multiple_of(1_000_000) {
        format!(".{:03}", nanos / 1_000_000)
    } else if nanos.is_multiple_of(1_000) {
        format!(".{:06}", nanos / 1_000)
    } else {
        format!(".{nanos:09}")
    }
}

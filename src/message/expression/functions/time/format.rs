//! Reads and writes times in a format of strftime, as templates have it.

use chrono::{DateTime, FixedOffset, TimeDelta};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::Offset;
use jiff::{SignedDuration, civil};

use super::{UNKNOWN_ZONE, in_range, local, zone};
use crate::expression::functions::{Call, Outcome};

/// Local times are counted from here, as if they were in UTC. A timestamp of jiff would not reach
/// 31 December 9999, which is a usual end of validity.
const EPOCH: civil::DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

pub(in crate::expression::functions) fn is_format(format: &str) -> bool {
    formatted(DateTime::UNIX_EPOCH.fixed_offset(), format).is_some()
}

/// `time.strftime(format)` and `time.strftime(format, zone)`
pub(super) fn write<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let zone_argument = 2;
    let text = formatted(local(call, zone_argument)?, &call.text(1)?);
    call.metered_string(text.ok_or_else(|| call.out_of_range())?)
}

fn formatted(time: DateTime<FixedOffset>, format: &str) -> Option<String> {
    let since_epoch = time.naive_local().and_utc();
    let nanoseconds = since_epoch.timestamp_subsec_nanos().try_into().ok()?;
    let since_epoch = SignedDuration::new(since_epoch.timestamp(), nanoseconds);
    let mut parts = BrokenDownTime::from(EPOCH.checked_add(since_epoch).ok()?);
    let offset = Offset::from_seconds(time.offset().local_minus_utc()).ok()?;
    parts.set_offset(Some(offset));
    parts.to_string(format).ok()
}

/// `timestamp(text, format)` and `timestamp(text, format, zone)`. An offset or a zone in the text
/// comes before the argument.
pub(super) fn parse<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let parts = BrokenDownTime::parse(&*call.text(1)?, &*call.text(0)?)
        .map_err(|_| call.unusable("the string does not have this format"))?;
    let given_zone = call.if_given(2, Call::text)?;
    if let Some(time) = parts.timestamp() {
        return in_range(call, since_epoch(time.as_duration(), 0));
    }
    let local = parts.to_datetime().map_err(|_| {
        call.unusable("the date does not exist, or the format lacks its year, month or day")
    })?;
    let local = local.duration_since(EPOCH);
    let zone = parts.iana_time_zone().or(given_zone.as_deref());
    let offset = match (parts.offset(), zone) {
        (Some(offset), _) => offset.seconds(),
        (None, Some(zone)) => zone::offset_of_local(zone, local.as_secs())
            .ok_or_else(|| call.unusable(UNKNOWN_ZONE))?,
        (None, None) => 0,
    };
    in_range(call, since_epoch(local, offset))
}

fn since_epoch(local: SignedDuration, offset: i32) -> Option<DateTime<chrono::Utc>> {
    let time = DateTime::from_timestamp(local.as_secs() - i64::from(offset), 0)?;
    time.checked_add_signed(TimeDelta::nanoseconds(local.subsec_nanos().into()))
}

//! Makes timestamps and durations, and reads their parts.

mod duration;
mod format;
mod zone;

use chrono::{DateTime, Datelike as _, FixedOffset, TimeDelta, Timelike as _, Utc};

pub(super) use self::format::is_format;
use super::{Call, Constant, Function, Outcome, global, member};
use crate::expression::error::Failure;
use crate::expression::value::{Value, truncated};

/// The years 1 to 9999, which a timestamp of CEL covers.
const FIRST_SECOND: i64 = -62_135_596_800;
const LAST_SECOND: i64 = 253_402_300_799;

const UNKNOWN_ZONE: &str =
    "the time zone is neither a name like Europe/Paris nor an offset like +01:00";

/// Each entry has a name, the number of arguments in parentheses, an example and the code.
pub(super) static FUNCTIONS: &[Function] = &[
    global(
        "timestamp",
        1..=1,
        "timestamp(payload.created_at)",
        timestamp,
    ),
    global(
        "timestamp",
        2..=3,
        "timestamp(payload.at, \"%d.%m.%Y %H:%M\", \"Europe/Berlin\")",
        format::parse,
    )
    .with(Constant::TimeFormat),
    member(
        "strftime",
        1..=2,
        "timestamp.strftime(\"%d.%m.%Y\")",
        format::write,
    )
    .with(Constant::TimeFormat),
    global(
        "timestamp_millis",
        1..=1,
        "timestamp_millis(payload.created_ms)",
        |call| in_range(call, DateTime::from_timestamp_millis(call.int(0)?)),
    ),
    global("duration", 1..=1, "duration(\"90m\")", duration),
    member("getFullYear", 0..=1, "timestamp.getFullYear()", |call| {
        Ok(Value::Int(local(call, 1)?.year().into()))
    }),
    member("getMonth", 0..=1, "timestamp.getMonth()", |call| {
        Ok(Value::Int(local(call, 1)?.month0().into()))
    }),
    member("getDate", 0..=1, "timestamp.getDate()", |call| {
        Ok(Value::Int(local(call, 1)?.day().into()))
    }),
    member(
        "getDayOfMonth",
        0..=1,
        "timestamp.getDayOfMonth()",
        |call| Ok(Value::Int(local(call, 1)?.day0().into())),
    ),
    member("getDayOfWeek", 0..=1, "timestamp.getDayOfWeek()", |call| {
        Ok(Value::Int(
            local(call, 1)?.weekday().num_days_from_sunday().into(),
        ))
    }),
    member("getDayOfYear", 0..=1, "timestamp.getDayOfYear()", |call| {
        Ok(Value::Int(local(call, 1)?.ordinal0().into()))
    }),
    member("getHours", 0..=1, "timestamp.getHours()", |call| {
        part(call, |time| time.hour(), TimeDelta::num_hours)
    }),
    member("getMinutes", 0..=1, "timestamp.getMinutes()", |call| {
        part(call, |time| time.minute(), TimeDelta::num_minutes)
    }),
    member("getSeconds", 0..=1, "timestamp.getSeconds()", |call| {
        part(call, |time| time.second(), TimeDelta::num_seconds)
    }),
    member(
        "getMilliseconds",
        0..=1,
        "timestamp.getMilliseconds()",
        |call| {
            part(
                call,
                DateTime::timestamp_subsec_millis,
                TimeDelta::num_milliseconds,
            )
        },
    ),
];

pub(in crate::expression) fn checked_timestamp<'a>(time: DateTime<Utc>) -> Option<Value<'a>> {
    let is_in_range = (FIRST_SECOND..=LAST_SECOND).contains(&time.timestamp());
    is_in_range.then_some(Value::Timestamp(time))
}

/// A duration of CEL has at most 64 bits of nanoseconds.
pub(in crate::expression) fn checked_duration<'a>(duration: TimeDelta) -> Option<Value<'a>> {
    duration
        .num_nanoseconds()
        .map(|_| Value::Duration(duration))
}

fn in_range<'a>(call: &Call<'_, 'a>, time: Option<DateTime<Utc>>) -> Outcome<'a> {
    let value = time.and_then(checked_timestamp);
    value.ok_or_else(|| call.out_of_range())
}

fn timestamp<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let value = call.parsed(0)?;
    if let Value::Timestamp(_) = value {
        return Ok(value);
    }
    if let Value::Double(seconds) = value
        && seconds.fract() != 0.0
    {
        // A double has no more digits at such a size.
        let microseconds =
            truncated((seconds * 1e6).round()).and_then(|count| i64::try_from(count).ok());
        return in_range(call, microseconds.and_then(DateTime::from_timestamp_micros));
    }
    let Value::String(text) = value else {
        return in_range(call, DateTime::from_timestamp(call.int(0)?, 0));
    };
    let time = DateTime::parse_from_rfc3339(&text).map_err(|_| {
        call.unusable("the string is not RFC 3339; give its format as the second argument")
    })?;
    in_range(call, Some(time.to_utc()))
}

fn duration<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    if let duration @ Value::Duration(_) = call.unparsed(0)? {
        return Ok(duration.clone());
    }
    let duration = duration::parse(&call.text(0)?).map(Value::Duration);
    duration.ok_or_else(|| {
        call.unusable("the string is not like 1h30m (h, m, s, ms, us, ns), or exceeds 292 years")
    })
}

/// The receiver in the time zone that the argument with this index names, or else in UTC.
fn local(call: &Call<'_, '_>, zone_index: usize) -> Result<DateTime<FixedOffset>, Failure> {
    let Value::Timestamp(time) = call.unparsed(0)? else {
        return Err(call.mismatch());
    };
    let Some(zone) = call.if_given(zone_index, Call::text)? else {
        return Ok(time.fixed_offset());
    };
    let offset = zone::offset_at(&zone, time.timestamp()).and_then(FixedOffset::east_opt);
    Ok(time.with_timezone(&offset.ok_or_else(|| call.unusable(UNKNOWN_ZONE))?))
}

/// A part of a timestamp, or the whole of a duration in that unit.
fn part<'a>(
    call: &Call<'_, 'a>,
    of_time: fn(&DateTime<FixedOffset>) -> u32,
    of_duration: fn(&TimeDelta) -> i64,
) -> Outcome<'a> {
    Ok(Value::Int(match call.arguments.as_slice() {
        [Value::Duration(duration)] => of_duration(duration),
        _ => of_time(&local(call, 1)?).into(),
    }))
}

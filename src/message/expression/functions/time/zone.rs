//! The offsets of time zones. They come from the database within `cel`, so that a result does not
//! depend on the files of the host.

use std::sync::LazyLock;

use cel::common::ast::{CallExpr, Expr, LiteralValue};
use cel::{Context, IdedExpr, Value};

use super::{FIRST_SECOND, LAST_SECOND};

const DAY_SECONDS: i64 = 86_400;
const WEEK_SECONDS: i64 = 7 * DAY_SECONDS;
/// 1 January 1970 was a Thursday, and the week of CEL begins on Sunday.
const EPOCH_SECOND_OF_WEEK: i64 = 4 * DAY_SECONDS;

/// The seconds by which the zone is ahead of UTC at this Unix time. `None` for an unknown zone.
pub(super) fn offset_at(zone: &str, second: i64) -> Option<i32> {
    let second = second.clamp(FIRST_SECOND, LAST_SECOND);
    // `cel` tells only the parts of a local time, from which the offset follows.
    let local_second_of_week = part("getDayOfWeek", zone, second)? * DAY_SECONDS
        + part("getHours", zone, second)? * 3600
        + part("getMinutes", zone, second)? * 60
        + part("getSeconds", zone, second)?;
    let ahead = local_second_of_week - (second + EPOCH_SECOND_OF_WEEK);
    let offset = (ahead + WEEK_SECONDS / 2).rem_euclid(WEEK_SECONDS) - WEEK_SECONDS / 2;
    offset.try_into().ok()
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

/// Evaluates `timestamp(second).function(zone)`.
fn part(function: &str, zone: &str, second: i64) -> Option<i64> {
    static CONTEXT: LazyLock<Context<'static, 'static>> = LazyLock::new(Context::default);
    let call = |function: &str, target: Option<IdedExpr>, argument: LiteralValue| IdedExpr {
        id: 0,
        expr: Expr::Call(CallExpr {
            func_name: function.to_owned(),
            target: target.map(Box::new),
            args: vec![IdedExpr {
                id: 0,
                expr: Expr::Literal(argument),
            }],
        }),
    };
    let time = call("timestamp", None, LiteralValue::Int(second.into()));
    let zone = LiteralValue::String(zone.to_owned().into());
    let Ok(Value::Int(part)) = Value::resolve(&call(function, Some(time), zone), &CONTEXT) else {
        return None;
    };
    Some(part)
}

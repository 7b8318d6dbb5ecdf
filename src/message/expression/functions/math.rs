//! The functions of CEL's math extension. Each takes integers too, since JSON writes 21.0 as 21.

use std::cmp::Ordering;

use super::{Call, Function, Outcome, global};
use crate::expression::error::Failure;
use crate::expression::operators::{exact_double, negate};
use crate::expression::value::Value;

/// Each entry has a name, the number of arguments in parentheses, an example and the code.
pub(super) static FUNCTIONS: &[Function] = &[
    global("math.ceil", 1..=1, "math.ceil(payload.total)", |call| {
        Ok(Value::Double(exact(call)?.ceil()))
    }),
    global("math.floor", 1..=1, "math.floor(payload.total)", |call| {
        Ok(Value::Double(exact(call)?.floor()))
    }),
    global("math.round", 1..=1, "math.round(payload.total)", |call| {
        Ok(Value::Double(exact(call)?.round()))
    }),
    global("math.trunc", 1..=1, "math.trunc(payload.total)", |call| {
        Ok(Value::Double(exact(call)?.trunc()))
    }),
    global("math.sqrt", 1..=1, "math.sqrt(payload.total)", |call| {
        Ok(Value::Double(approximate(call)?.sqrt()))
    }),
    global("math.isNaN", 1..=1, "math.isNaN(payload.total)", |call| {
        Ok(Value::Bool(approximate(call)?.is_nan()))
    }),
    global("math.isInf", 1..=1, "math.isInf(payload.total)", |call| {
        Ok(Value::Bool(approximate(call)?.is_infinite()))
    }),
    global(
        "math.isFinite",
        1..=1,
        "math.isFinite(payload.total)",
        |call| Ok(Value::Bool(approximate(call)?.is_finite())),
    ),
    global("math.abs", 1..=1, "math.abs(payload.total)", abs),
    global("math.sign", 1..=1, "math.sign(payload.total)", sign),
    global(
        "math.greatest",
        1..=usize::MAX,
        "math.greatest(payload.total, 0)",
        |call| extreme(call, Ordering::Greater),
    ),
    global(
        "math.least",
        1..=usize::MAX,
        "math.least(payload.total, 100)",
        |call| extreme(call, Ordering::Less),
    ),
];

fn approximate(call: &Call<'_, '_>) -> Result<f64, Failure> {
    call.parsed(0)?.as_double().ok_or_else(|| call.mismatch())
}

fn exact(call: &Call<'_, '_>) -> Result<f64, Failure> {
    approximate(call)?;
    exact_double(&call.parsed(0)?).ok_or(Failure::InexactInteger(call.name))
}

fn abs<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    if approximate(call)?.is_sign_negative() {
        negate(&call.parsed(0)?).map_err(|_| call.out_of_range())
    } else {
        call.parsed(0)
    }
}

fn sign<'a>(call: &Call<'_, 'a>) -> Outcome<'a> {
    let value = call.parsed(0)?;
    Ok(if let Value::Int(number) = value {
        Value::Int(number.signum())
    } else if let Value::Uint(number) = value {
        Value::Uint(number.min(1))
    } else {
        let number = approximate(call)?;
        Value::Double(if number == 0.0 { 0.0 } else { number.signum() })
    })
}

/// Takes numbers, or one list of them. The result keeps its spelling.
fn extreme<'a>(call: &Call<'_, 'a>, wanted: Ordering) -> Outcome<'a> {
    let candidates = match call.arguments.as_slice() {
        [list] if list.type_name() == "list" => call.list(0)?,
        arguments => arguments.into(),
    };
    let mut best: Option<(&Value<'a>, Value<'a>)> = None;
    for written in candidates.iter() {
        let number = written.clone().parsed(call.meter)?;
        if number.as_double().is_none_or(f64::is_nan) {
            return Err(call.unusable("a value is not a number"));
        }
        let is_better = |(_, best): &(_, Value<'a>)| number.compare(best) == Some(wanted);
        if best.as_ref().is_none_or(is_better) {
            best = Some((written, number));
        }
    }
    let best = best.map(|(written, _)| written.clone());
    best.ok_or_else(|| call.unusable("the list is empty"))
}

//! The operators that evaluate all their operands.

use std::cmp::Ordering;

use chrono::TimeDelta;
use jetsink_base::json::Members;

use super::error::Failure;
use super::functions::time::{checked_duration, checked_timestamp};
use super::meter::Meter;
use super::value::{Value, truncated};

#[derive(Clone, Copy)]
pub(super) enum Operator {
    Equals,
    NotEquals,
    In,
    /// With its symbol, and the orders for which it is true.
    Order(&'static str, fn(Ordering) -> bool),
    Arithmetic(Arithmetic),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    /// The message decides the types, and two integers divide without a fraction. So an integer
    /// and a double are refused: otherwise `21 * 9 / 5` would silently differ from `21.0 * 9 / 5`.
    Divide,
    /// One operand is a double for every message.
    DivideDoubles,
    Remainder,
}

impl Operator {
    pub(super) fn apply<'a>(
        self,
        left: Value<'a>,
        right: Value<'a>,
        meter: &Meter,
    ) -> Result<Value<'a>, Failure> {
        let holds = match self {
            Self::Equals => left.equals(right, meter)?,
            Self::NotEquals => !left.equals(right, meter)?,
            Self::In => contains(&right.parsed(meter)?, &left.parsed(meter)?, meter)?,
            Self::Order(symbol, holds) => {
                let left = left.parsed(meter)?;
                let right = right.parsed(meter)?;
                let order = left.compare(&right);
                holds(order.ok_or_else(|| Failure::types(symbol, [&left, &right]))?)
            }
            Self::Arithmetic(operator) => {
                return operator.apply(&left.parsed(meter)?, &right.parsed(meter)?);
            }
        };
        Ok(Value::Bool(holds))
    }
}

impl Arithmetic {
    const fn symbol(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide | Self::DivideDoubles => "/",
            Self::Remainder => "%",
        }
    }

    fn apply<'a>(self, left: &Value<'a>, right: &Value<'a>) -> Result<Value<'a>, Failure> {
        let mismatch = || Failure::types(self.symbol(), [left, right]);
        let result = match (self, left, right) {
            (_, Value::Int(left), Value::Int(right)) => self
                .of_integers((*left).into(), (*right).into())?
                .and_then(|result| result.try_into().ok())
                .map(Value::Int),
            (_, Value::Uint(left), Value::Uint(right)) => self
                .of_integers((*left).into(), (*right).into())?
                .and_then(|result| result.try_into().ok())
                .map(Value::Uint),
            (_, Value::Double(_), Value::Double(_) | Value::Int(_) | Value::Uint(_))
            | (_, Value::Int(_) | Value::Uint(_), Value::Double(_)) => {
                Some(Value::Double(self.of_doubles(left, right)?))
            }
            (Self::Add, Value::String(left), Value::String(right)) => {
                Some(Value::string([&**left, &**right].concat()))
            }
            (Self::Add, Value::Bytes(left), Value::Bytes(right)) => {
                Some(Value::Bytes([&**left, &**right].concat().into()))
            }
            (Self::Add, Value::List(left), Value::List(right)) => {
                Some(Value::List([&**left, &**right].concat().into()))
            }
            (Self::Add, Value::Timestamp(time), Value::Duration(duration))
            | (Self::Add, Value::Duration(duration), Value::Timestamp(time)) => time
                .checked_add_signed(*duration)
                .and_then(checked_timestamp),
            (Self::Subtract, Value::Timestamp(time), Value::Duration(duration)) => time
                .checked_sub_signed(*duration)
                .and_then(checked_timestamp),
            (Self::Subtract, Value::Timestamp(left), Value::Timestamp(right)) => {
                checked_duration(*left - *right)
            }
            (Self::Add, Value::Duration(left), Value::Duration(right)) => {
                TimeDelta::checked_add(left, right).and_then(checked_duration)
            }
            (Self::Subtract, Value::Duration(left), Value::Duration(right)) => {
                TimeDelta::checked_sub(left, right).and_then(checked_duration)
            }
            (_, _, _) => return Err(mismatch()),
        };
        result.ok_or_else(|| Failure::OutOfRange(self.symbol()))
    }

    /// `None` if the result overflows.
    fn of_integers(self, left: i128, right: i128) -> Result<Option<i128>, Failure> {
        Ok(match self {
            Self::Add => left.checked_add(right),
            Self::Subtract => left.checked_sub(right),
            Self::Multiply => left.checked_mul(right),
            Self::Divide | Self::DivideDoubles | Self::Remainder if right == 0 => {
                return Err(Failure::DivisionByZero);
            }
            Self::Divide | Self::DivideDoubles => left.checked_div(right),
            Self::Remainder => left.checked_rem(right),
        })
    }

    /// Both operands are numbers, and at least one is a double.
    fn of_doubles(self, left: &Value<'_>, right: &Value<'_>) -> Result<f64, Failure> {
        let operation: fn(f64, f64) -> f64 = match self {
            Self::Add => |left, right| left + right,
            Self::Subtract => |left, right| left - right,
            Self::Multiply => |left, right| left * right,
            Self::Divide if left.type_name() != right.type_name() => {
                return Err(Failure::MixedDivision);
            }
            Self::Divide | Self::DivideDoubles => |left, right| left / right,
            Self::Remainder => return Err(Failure::types(self.symbol(), [left, right])),
        };
        let operands = exact_double(left).zip(exact_double(right));
        let (left, right) = operands.ok_or_else(|| Failure::InexactInteger(self.symbol()))?;
        Ok(operation(left, right))
    }
}

/// A number as a double, unless that would round it.
pub(super) fn exact_double(number: &Value<'_>) -> Option<f64> {
    let double = number.as_double()?;
    let integer = number.as_integer();
    (integer.is_none() || integer == truncated(double)).then_some(double)
}

pub(super) fn negate<'a>(operand: &Value<'a>) -> Result<Value<'a>, Failure> {
    if let Value::Double(number) = operand {
        return Ok(Value::Double(-number));
    }
    let Value::Int(number) = operand else {
        return Err(Failure::types("-", [operand]));
    };
    let negated = number.checked_neg().map(Value::Int);
    negated.ok_or(Failure::OutOfRange("-"))
}

/// Both values are parsed.
fn contains<'a>(container: &Value<'a>, wanted: &Value<'a>, meter: &Meter) -> Result<bool, Failure> {
    let Value::List(items) = container else {
        return entry(container, wanted)
            .map(|found| found.is_some())
            .ok_or_else(|| Failure::types("in", [wanted, container]));
    };
    for item in items.iter() {
        if item.clone().equals(wanted.clone(), meter)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The item of a list or the value of a map, if it has one under this parsed key.
pub(super) fn member<'a>(
    container: Value<'a>,
    key: &Value<'a>,
    meter: &Meter,
) -> Result<Option<Value<'a>>, Failure> {
    if let (Value::Json(json), Value::String(name)) = (&container, key)
        && json.starts_with('{')
    {
        let field = Members::of(json).find(|field| field.name().as_deref() == Some(&**name));
        return Ok(field.map(|field| Value::Json(json.part(field.value))));
    }
    let container = container.parsed(meter)?;
    let found = if let Value::List(items) = &container {
        index(key).map(|index| items.get(usize::try_from(index).ok()?))
    } else {
        entry(&container, key)
    };
    let found = found.ok_or_else(|| Failure::types("the access to a member", [&container, key]))?;
    Ok(found.cloned())
}

/// A whole number of any type.
fn index(key: &Value<'_>) -> Option<i128> {
    let Value::Double(number) = key else {
        return key.as_integer();
    };
    truncated(*number).filter(|_| number.fract() == 0.0)
}

/// `None` if the container is no map, or no map has keys like this one.
fn entry<'map, 'a>(container: &'map Value<'a>, key: &Value<'a>) -> Option<Option<&'map Value<'a>>> {
    let Value::Map(entries) = container else {
        return None;
    };
    let can_be_key = matches!(key, Value::String(_) | Value::Bool(_)) || key.as_double().is_some();
    let found = entries
        .iter()
        .find(|(candidate, _)| candidate.compare(key) == Some(Ordering::Equal));
    can_be_key.then_some(found.map(|(_, value)| value))
}

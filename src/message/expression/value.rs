//! The values of CEL. A value of the message stays JSON text until an operation looks into it.

use std::cmp::Ordering;
use std::rc::Rc;

use chrono::{DateTime, TimeDelta, Utc};
use jetsink_base::json::{self, Members};

use super::error::Failure;
use super::meter::{Meter, steps_of_bytes};
use super::text::Text;

#[derive(Clone, Debug)]
pub(super) enum Value<'a> {
    /// Strict JSON as it is written. [`Value::parsed`] gives the value that it stands for.
    Json(Text<'a>),
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Text<'a>),
    Bytes(Rc<[u8]>),
    Timestamp(DateTime<Utc>),
    Duration(TimeDelta),
    List(Rc<[Self]>),
    /// Sorted by key, each key once.
    Map(Rc<[(Self, Self)]>),
    Optional(Option<Rc<Self>>),
    Type(&'static str),
}

impl<'a> Value<'a> {
    pub(super) fn string(text: impl Into<Text<'a>>) -> Self {
        Self::String(text.into())
    }

    pub(super) fn optional(value: Option<Self>) -> Self {
        Self::Optional(value.map(Rc::new))
    }

    pub(super) fn count(count: usize) -> Self {
        Self::Int(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// The keys must be parsed.
    pub(super) fn map(mut entries: Vec<(Self, Self)>) -> Result<Self, Failure> {
        if let Some((key, _)) = entries.iter().find(|(key, _)| key.key_rank().is_none()) {
            return Err(Failure::types("the key of a map", [key]));
        }
        let order = |one: &Self, other: &Self| {
            let by_type = one.key_rank().cmp(&other.key_rank());
            by_type.then_with(|| one.compare(other).unwrap_or(Ordering::Equal))
        };
        entries.sort_by(|(one, _), (other, _)| order(one, other));
        let mut neighbours = entries.iter().zip(entries.iter().skip(1));
        if neighbours.any(|((one, _), (other, _))| order(one, other).is_eq()) {
            return Err(Failure::DuplicateKey);
        }
        Ok(Self::Map(entries.into()))
    }

    /// The order of the types that a key can have.
    const fn key_rank(&self) -> Option<u8> {
        match self {
            Self::Int(_) | Self::Uint(_) => Some(0),
            Self::Bool(_) => Some(1),
            Self::String(_) => Some(2),
            Self::Json(_)
            | Self::Null
            | Self::Double(_)
            | Self::Bytes(_)
            | Self::Timestamp(_)
            | Self::Duration(_)
            | Self::List(_)
            | Self::Map(_)
            | Self::Optional(_)
            | Self::Type(_) => None,
        }
    }

    /// Reads the outermost level of JSON. The members of a list or a map stay as they are written.
    pub(super) fn parsed(self, meter: &Meter) -> Result<Self, Failure> {
        let Self::Json(text) = self else {
            return Ok(self);
        };
        match text.as_bytes().first() {
            Some(b'"') => {
                let content = json::string(&text).unwrap_or_default();
                Ok(Self::String(text.decoded_part(content)))
            }
            Some(b'[') => {
                let mut items = Vec::new();
                for item in Members::of(&text) {
                    meter.charge(1)?;
                    items.push(Self::Json(text.part(item.value)));
                }
                Ok(Self::List(items.into()))
            }
            Some(b'{') => {
                let mut entries = Vec::new();
                for field in Members::of(&text) {
                    meter.charge(2)?; // The name and the value.
                    let name = text.decoded_part(field.name().unwrap_or_default());
                    entries.push((Self::String(name), Self::Json(text.part(field.value))));
                }
                Self::map(entries)
            }
            Some(b't') => Ok(Self::Bool(true)),
            Some(b'f') => Ok(Self::Bool(false)),
            Some(b'n') | None => Ok(Self::Null),
            Some(_) => number(&text).ok_or(Failure::HugeInteger),
        }
    }

    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Json(text) => match text.as_bytes().first() {
                Some(b'"') => "string",
                Some(b'[') => "list",
                Some(b'{') => "map",
                Some(b't' | b'f') => "bool",
                Some(b'n') | None => "null_type",
                Some(_) => number(text).map_or("int", |number| number.type_name()),
            },
            Self::Null => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::String(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::Timestamp(_) => "timestamp",
            Self::Duration(_) => "duration",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Optional(_) => "optional_type",
            Self::Type(_) => "type",
        }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self, Self::Null) || matches!(self, Self::Json(text) if &**text == "null")
    }

    pub(super) fn as_bool(&self) -> Option<bool> {
        if let Self::Json(text) = self {
            return text.parse().ok();
        }
        let Self::Bool(flag) = self else {
            return None;
        };
        Some(*flag)
    }

    /// An `int` or a `uint`.
    pub(super) fn as_integer(&self) -> Option<i128> {
        if let Self::Uint(number) = self {
            return Some((*number).into());
        }
        let Self::Int(number) = self else {
            return None;
        };
        Some((*number).into())
    }

    /// Any number, rounded if it is a large integer.
    pub(super) fn as_double(&self) -> Option<f64> {
        if let Self::Double(number) = self {
            return Some(*number);
        }
        self.as_integer().map(|number| number as f64)
    }

    /// The content of an optional, and any other value itself.
    pub(super) fn into_present(self) -> Option<Self> {
        let Self::Optional(content) = self else {
            return Some(self);
        };
        content.map(Rc::unwrap_or_clone)
    }

    /// The order of two parsed values. `None` if their types have none, or one is NaN.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::String(one), Self::String(other)) => Some(str::cmp(one, other)),
            (Self::Bool(one), Self::Bool(other)) => Some(one.cmp(other)),
            (Self::Bytes(one), Self::Bytes(other)) => Some(one.cmp(other)),
            (Self::Timestamp(one), Self::Timestamp(other)) => Some(one.cmp(other)),
            (Self::Duration(one), Self::Duration(other)) => Some(one.cmp(other)),
            (Self::Double(_), _) | (_, Self::Double(_)) => {
                self.as_double()?.partial_cmp(&other.as_double()?)
            }
            (_, _) => Some(self.as_integer()?.cmp(&other.as_integer()?)),
        }
    }

    pub(super) fn equals(self, other: Self, meter: &Meter) -> Result<bool, Failure> {
        // A number beyond 64 bits cannot be parsed, but it is not null.
        if self.is_null() || other.is_null() {
            return Ok(self.is_null() && other.is_null());
        }
        match (self.parsed(meter)?, other.parsed(meter)?) {
            (Self::List(one), Self::List(other)) => {
                Ok(one.len() == other.len() && all_equal(one.iter().zip(other.iter()), meter)?)
            }
            (Self::Map(one), Self::Map(other)) => {
                let entries = one.iter().zip(other.iter());
                let pairs =
                    entries.flat_map(|(one, other)| [(&one.0, &other.0), (&one.1, &other.1)]);
                Ok(one.len() == other.len() && all_equal(pairs, meter)?)
            }
            (Self::Optional(one), Self::Optional(other)) => {
                let contents = one.as_deref().zip(other.as_deref());
                Ok(one.is_some() == other.is_some() && all_equal(contents, meter)?)
            }
            (Self::Type(one), Self::Type(other)) => Ok(one == other),
            (one, other) => Ok(one.compare(&other) == Some(Ordering::Equal)),
        }
    }
}

fn all_equal<'pair, 'a: 'pair>(
    pairs: impl IntoIterator<Item = (&'pair Value<'a>, &'pair Value<'a>)>,
    meter: &Meter,
) -> Result<bool, Failure> {
    for (one, other) in pairs {
        // Each level of JSON reads its members again.
        for member in [one, other] {
            if let Value::Json(text) = member {
                meter.charge(steps_of_bytes(text.len()))?;
            }
        }
        if !one.clone().equals(other.clone(), meter)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A whole number is an `int` where it can be, so that `count * 2` works.
fn number(json: &str) -> Option<Value<'static>> {
    if json.contains(['.', 'e', 'E']) {
        return json.parse().ok().map(Value::Double);
    }
    let signed = json.parse().map(Value::Int);
    signed.or_else(|_| json.parse().map(Value::Uint)).ok()
}

/// The whole part of a finite double. One beyond 128 bits gives the nearest limit.
#[expect(clippy::cast_possible_truncation, reason = "truncation is the purpose")]
pub(super) fn truncated(number: f64) -> Option<i128> {
    number.is_finite().then_some(number as i128)
}

//! A value in the form in which Parquet stores it.

use bytes::{Bytes, BytesMut};
use jetsink_sinks_table::ColumnValue;
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, date};
use uuid::Uuid;

use super::field::Type;

const EPOCH: Date = date(1970, 1, 1);
const SECONDS_PER_DAY: i64 = 86_400;
/// Texts share blocks of this size, which saves an allocation for each.
const BLOCK_BYTES: usize = 16 << 10;

/// The value of one field in one row.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    Null,
    Boolean(bool),
    /// Also a date, in days since 1970.
    Int(i32),
    /// Also a time, in microseconds since midnight or since 1970.
    Long(i64),
    Float(f32),
    Double(f64),
    /// The digits without the point.
    Decimal(i128),
    Uuid(u128),
    /// Also text.
    Bytes(Bytes),
    List(Vec<Self>),
}

/// An arena for the bytes of cells. It holds the free part of the current block.
#[derive(Default)]
pub(super) struct Arena(BytesMut);

impl Arena {
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Cell {
        if self.0.capacity() < bytes.len() {
            self.0 = BytesMut::with_capacity(bytes.len().max(BLOCK_BYTES));
        }
        self.0.extend_from_slice(bytes);
        Cell::Bytes(self.0.split().freeze())
    }
}

impl Cell {
    /// Returns the cell for a value that was already converted for [`Type::storage`]. `None` if the
    /// value does not fit, which can still happen because that conversion does not parse a time of
    /// day.
    pub(super) fn of(value: &ColumnValue<'_>, kind: &Type, arena: &mut Arena) -> Option<Self> {
        match (value, kind) {
            (ColumnValue::Null, _) => Some(Self::Null),
            (ColumnValue::Boolean(value), Type::Boolean) => Some(Self::Boolean(*value)),
            (ColumnValue::Boolean(value), _) => {
                Self::parse(if *value { "1" } else { "0" }, kind, arena)
            }
            (ColumnValue::Number(text) | ColumnValue::Text(text) | ColumnValue::Json(text), _) => {
                Self::parse(text, kind, arena)
            }
            (ColumnValue::Bytes(bytes), Type::Bytes) => Some(arena.copy(bytes)),
            (ColumnValue::Array(items), Type::List(element)) => {
                let items = items.iter();
                let cells = items.map(|item| Self::of(item, &element.kind, arena));
                cells.collect::<Option<_>>().map(Self::List)
            }
            (
                ColumnValue::Bytes(_)
                | ColumnValue::Array(_)
                | ColumnValue::Map(_)
                | ColumnValue::Unchecked(_),
                _,
            ) => None,
        }
    }

    fn parse(text: &str, kind: &Type, arena: &mut Arena) -> Option<Self> {
        // The conversion has moved each point in time to UTC.
        let without_zone = || text.strip_suffix('Z').unwrap_or(text);
        Some(match kind {
            Type::Int => Self::Int(text.parse().ok()?),
            Type::Long => Self::Long(text.parse().ok()?),
            Type::Float => Self::Float(text.parse().ok()?),
            Type::Double => Self::Double(text.parse().ok()?),
            Type::Decimal(_) => Self::Decimal(unscaled(text)?),
            Type::Date => {
                let since_epoch = text.parse::<Date>().ok()?.duration_since(EPOCH);
                Self::Int((since_epoch.as_secs() / SECONDS_PER_DAY).try_into().ok()?)
            }
            Type::Time => {
                let time = without_zone().parse::<Time>().ok()?;
                Self::microseconds(time.duration_since(Time::MIN))?
            }
            Type::Timestamp | Type::TimestampUtc => {
                let time = without_zone().parse::<DateTime>().ok()?;
                Self::microseconds(time.duration_since(EPOCH.into()))?
            }
            Type::Uuid => {
                let digits = text.chars().filter_map(|character| character.to_digit(16));
                Self::Uuid(digits.fold(0, |id, digit| (id << 4) | u128::from(digit)))
            }
            Type::Text | Type::Bytes => arena.copy(text.as_bytes()),
            Type::Boolean | Type::List(_) => return None,
        })
    }

    fn microseconds(duration: SignedDuration) -> Option<Self> {
        duration.as_micros().try_into().ok().map(Self::Long)
    }

    /// Returns the value as `jetsink explain` shows it. `None` for NULL.
    pub(super) fn shown(&self, kind: &Type) -> Option<String> {
        let after_epoch = |duration: SignedDuration| DateTime::from(EPOCH).saturating_add(duration);
        Some(match (self, kind) {
            (Self::Null, _) => return None,
            (Self::Boolean(value), _) => value.to_string(),
            (Self::Int(days), Type::Date) => {
                let seconds = i64::from(*days) * SECONDS_PER_DAY;
                let midnight = after_epoch(SignedDuration::from_secs(seconds));
                midnight.date().to_string()
            }
            (Self::Long(micros), Type::Time) => {
                let time = after_epoch(SignedDuration::from_micros(*micros));
                format!("{:.6}", time.time())
            }
            (Self::Long(micros), Type::Timestamp | Type::TimestampUtc) => {
                format!("{:.6}Z", after_epoch(SignedDuration::from_micros(*micros)))
            }
            (Self::Int(value), _) => value.to_string(),
            (Self::Long(value), _) => value.to_string(),
            (Self::Float(value), _) => format!("{value:?}"),
            (Self::Double(value), _) => format!("{value:?}"),
            (Self::Decimal(value), Type::Decimal(digits)) => with_point(*value, digits.scale),
            (Self::Decimal(value), _) => value.to_string(),
            (Self::Uuid(id), _) => Uuid::from_u128(*id).to_string(),
            (Self::Bytes(bytes), _) => std::str::from_utf8(bytes)
                .map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned),
            (Self::List(items), _) => {
                let items: Vec<_> = items
                    .iter()
                    .map(|item| item.as_json_element(kind))
                    .collect();
                format!("[{}]", items.join(","))
            }
        })
    }

    /// Returns the value as an element of a JSON array.
    fn as_json_element(&self, list: &Type) -> String {
        let kind = list.innermost();
        let is_string = !matches!(self, Self::List(_))
            && !matches!(
                kind,
                Type::Boolean
                    | Type::Int
                    | Type::Long
                    | Type::Float
                    | Type::Double
                    | Type::Decimal(_)
            );
        match self.shown(kind) {
            Some(text) if is_string => serde_json::Value::from(text).to_string(),
            Some(text) => text,
            None => "null".to_owned(),
        }
    }
}

/// Returns the digits of a decimal that is written with all places of its scale.
fn unscaled(text: &str) -> Option<i128> {
    let mut digits = text.chars().filter_map(|character| character.to_digit(10));
    let magnitude = digits.try_fold(0_i128, |number, digit| {
        number.checked_mul(10)?.checked_add(digit.into())
    })?;
    Some(if text.starts_with('-') {
        -magnitude
    } else {
        magnitude
    })
}

fn with_point(unscaled: i128, scale: u8) -> String {
    let sign = if unscaled < 0 { "-" } else { "" };
    let places = usize::from(scale);
    let mut digits = format!("{:0width$}", unscaled.unsigned_abs(), width = places + 1);
    if places > 0 {
        digits.insert(digits.len() - places, '.');
    }
    format!("{sign}{digits}")
}

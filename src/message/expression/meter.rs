//! Bounds the time and memory of one evaluation.
//!
//! A step is one value that is read, one operation in the body of a loop, or 64 bytes of text. The
//! count depends only on the expression and the message, so a message always has the same outcome.
//!
//! Each use of a variable costs its whole size. That pays for every operation whose time and result
//! are linear in its operands. A function whose result can outgrow its arguments charges for it.

use std::cell::Cell;

use super::error::Failure;
use super::value::Value;

const BASE_STEPS: usize = 500_000;
/// A larger message gets more steps, so that one pass over its items fits.
const BODY_BYTES_PER_EXTRA_STEP: usize = 4;
const BYTES_PER_STEP: usize = 64;

/// The steps of one evaluation.
#[derive(Debug)]
pub(super) struct Meter {
    used: Cell<usize>,
    limit: usize,
}

impl Meter {
    pub(super) const fn for_body(bytes: usize) -> Self {
        Self {
            used: Cell::new(0),
            limit: BASE_STEPS + bytes / BODY_BYTES_PER_EXTRA_STEP,
        }
    }

    /// Once this has failed, it fails for ever.
    pub(super) fn charge(&self, steps: usize) -> Result<(), Failure> {
        self.used.set(self.used.get().saturating_add(steps));
        if self.used.get() > self.limit {
            return Err(Failure::TooCostly { limit: self.limit });
        }
        Ok(())
    }

    /// Charges for one text of this length.
    pub(super) fn charge_text(&self, bytes: usize) -> Result<(), Failure> {
        self.charge(1 + steps_of_bytes(bytes))
    }
}

pub(super) const fn steps_of_bytes(bytes: usize) -> usize {
    bytes / BYTES_PER_STEP
}

/// What it costs to read a value once.
pub(super) fn steps_of(value: &Value<'_>) -> usize {
    1 + match value {
        Value::Json(text) | Value::String(text) => steps_of_bytes(text.len()),
        Value::Bytes(bytes) => steps_of_bytes(bytes.len()),
        Value::List(items) => items.iter().map(steps_of).sum(),
        Value::Map(entries) => entries
            .iter()
            .map(|(key, value)| steps_of(key) + steps_of(value))
            .sum(),
        Value::Optional(content) => content.as_deref().map_or(0, steps_of),
        Value::Null
        | Value::Bool(_)
        | Value::Int(_)
        | Value::Uint(_)
        | Value::Double(_)
        | Value::Timestamp(_)
        | Value::Duration(_)
        | Value::Type(_) => 0,
    }
}

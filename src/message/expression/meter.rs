//! Bounds the time and memory of one evaluation.
//!
//! A step is one value that is read, one operation in the body of a loop, or 64 bytes of text. The
//! count depends only on the expression and the message, so a message always has the same outcome.

use std::sync::atomic::{AtomicUsize, Ordering};

use cel::common::types::{CelBytes, CelList, CelMap, CelString};
use cel::common::value::Val;

use super::error::Failure;
use super::values::opaque_value;

pub(super) const MAX_STEPS: usize = 500_000;
const BYTES_PER_STEP: usize = 64;

/// The steps of one evaluation. Atomic only because `cel` requires `Sync`.
#[derive(Debug, Default)]
pub(super) struct Meter(AtomicUsize);

opaque_value!(Meter);

impl Meter {
    pub(super) fn charge(&self, steps: usize) -> Result<(), Failure> {
        let total = self.used().saturating_add(steps);
        self.0.store(total, Ordering::Relaxed);
        if total > MAX_STEPS {
            return Err(Failure::TooCostly);
        }
        Ok(())
    }

    pub(super) fn used(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// `cel` requires it. No expression can name the meter, so none copies it.
impl Clone for Meter {
    fn clone(&self) -> Self {
        Self(self.used().into())
    }
}

pub(super) const fn steps_of_bytes(bytes: usize) -> usize {
    bytes / BYTES_PER_STEP
}

/// What it costs to read a value once.
pub(super) fn steps_of(value: &dyn Val) -> usize {
    let content = if let Some(text) = value.downcast_ref::<CelString<'_>>() {
        steps_of_bytes(text.inner().len())
    } else if let Some(bytes) = value.downcast_ref::<CelBytes<'_>>() {
        steps_of_bytes(bytes.inner().len())
    } else if let Some(list) = value.downcast_ref::<CelList<'_>>() {
        list.inner().iter().map(|item| steps_of(&**item)).sum()
    } else if let Some(map) = value.downcast_ref::<CelMap<'_>>() {
        let entries = map.inner().iter();
        entries
            .map(|(key, value)| steps_of(key.inner()) + steps_of(&**value))
            .sum()
    } else {
        0
    };
    1 + content
}

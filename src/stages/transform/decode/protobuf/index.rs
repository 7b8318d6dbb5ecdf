//! An index of where each field occurs in a binary Protobuf payload.
//!
//! On the wire, fields come in any order and any number of times. JSON needs all occurrences of a
//! field together, so a message is indexed before it is written: `open` it, `push` each occurrence,
//! `sort`, look up each `field`, and `close` it.

use std::ops::Range;

use crate::transform::decode::error::DecodeCause;

/// A stack: the occurrences of a nested message lie above those of its parent.
pub(super) struct OccurrenceIndex {
    occurrences: Vec<Occurrence>,
    capacity: usize,
}

/// A field number, and the offset in the payload at which that field occurs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Occurrence {
    number: u32,
    offset: u32,
}

/// Positions in the index: the occurrences of one message, or of one of its fields.
pub(super) type OccurrenceRange = Range<usize>;

impl OccurrenceIndex {
    /// Creates an index for at most `output_limit / 2` occurrences. An array item takes at least
    /// two bytes of JSON, so a payload with more occurrences counts as too large.
    pub(super) const fn new(output_limit: usize) -> Self {
        Self {
            occurrences: Vec::new(),
            capacity: output_limit / 2,
        }
    }

    /// Begins a message. Returns the position `first` for [`Self::sort`] and [`Self::close`].
    pub(super) const fn open(&self) -> usize {
        self.occurrences.len()
    }

    pub(super) fn push(&mut self, number: u32, offset: usize) -> Result<(), DecodeCause> {
        if self.occurrences.len() >= self.capacity {
            return Err(DecodeCause::TooLarge);
        }
        let offset = offset.try_into().map_err(|_| DecodeCause::TooLarge)?;
        self.occurrences.push(Occurrence { number, offset });
        Ok(())
    }

    /// Sorts the innermost message by field number and then by offset, and returns its range.
    pub(super) fn sort(&mut self, first: usize) -> OccurrenceRange {
        let message = self.occurrences.get_mut(first..).unwrap_or_default();
        message.sort_unstable();
        first..self.occurrences.len()
    }

    pub(super) fn close(&mut self, first: usize) {
        self.occurrences.truncate(first);
    }

    /// The occurrences of one field of a sorted message.
    pub(super) fn field(&self, message: &OccurrenceRange, number: u32) -> OccurrenceRange {
        let start = self.end_of(message, |occurrence| occurrence.number < number);
        let end = self.end_of(message, |occurrence| occurrence.number <= number);
        start..end
    }

    /// The occurrences of a field that come after all occurrences of another.
    pub(super) fn after(&self, field: OccurrenceRange, other: OccurrenceRange) -> OccurrenceRange {
        let Some(last) = self.occurrences.get(other).and_then(<[_]>::last) else {
            return field;
        };
        self.end_of(&field, |occurrence| occurrence.offset < last.offset)..field.end
    }

    /// Where in the body an occurrence begins.
    pub(super) fn offset(&self, position: usize) -> Option<usize> {
        let occurrence = self.occurrences.get(position)?;
        occurrence.offset.try_into().ok()
    }

    /// Returns the first position in `span` for which `is_before` is false, by binary search.
    fn end_of(&self, span: &OccurrenceRange, is_before: impl Fn(&Occurrence) -> bool) -> usize {
        let occurrences = self.occurrences.get(span.clone()).unwrap_or_default();
        span.start + occurrences.partition_point(is_before)
    }
}

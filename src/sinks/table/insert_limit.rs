//! Keeps inserts small enough for the server's statement timeout
//! (docs/reference/tables.md#other-errors).
//!
//! An insert that exceeds the timeout is repeated with half of its messages, and the other half is
//! deferred. A wait for a lock can end with the same error. So the repeat waits for no lock, and
//! then fails with the error of a lock if that was the cause.

use std::ops::Range;

use jetsink_disposition::Fault;
use jetsink_sinks_kit::driver::Call;
use parking_lot::Mutex;

/// Each insert of the full size raises the limit by this fraction, because the server can have been
/// slow only for a while.
const GROWTH_DIVISOR: usize = 16;

/// Remembers how many messages an insert into one table may have.
#[derive(Debug, Default)]
pub struct InsertLimit {
    /// `None` until an insert is too large.
    messages: Mutex<Option<usize>>,
}

/// The first messages of a call, which the next insert stores.
#[derive(Debug)]
pub struct InsertPart {
    pub positions: Range<usize>,
    has_timed_out: bool,
}

impl InsertLimit {
    /// Returns whether the statement timeout limits the inserts.
    pub fn is_set(&self) -> bool {
        self.messages.lock().is_some()
    }

    pub fn first_part(&self, positions: Range<usize>) -> InsertPart {
        let limit = self.messages.lock().unwrap_or(usize::MAX);
        InsertPart {
            positions: positions.start..positions.end.min(positions.start.saturating_add(limit)),
            has_timed_out: false,
        }
    }

    /// Halves a part that has timed out. Returns false for a single message, which must fail.
    pub fn halve_after_timeout(&self, part: &mut InsertPart) -> bool {
        part.has_timed_out = true;
        let is_halved = part.halve();
        if !is_halved {
            // The message is the cause, and the size of the inserts is not.
            *self.messages.lock() = None;
        }
        is_halved
    }

    pub fn note_stored(&self, part: &InsertPart) {
        let size = part.positions.len();
        let mut limit = self.messages.lock();
        if part.has_timed_out {
            *limit = Some(size.max(1));
        } else if *limit == Some(size) {
            *limit = Some(size + size.div_ceil(GROWTH_DIVISOR));
        }
    }
}

impl InsertPart {
    pub const fn may_wait_for_locks(&self) -> bool {
        !self.has_timed_out
    }

    /// Keeps the first half of the messages. Returns false if there is only one message.
    pub fn halve(&mut self) -> bool {
        let Range { start, end } = self.positions;
        let has_several = self.positions.len() > 1;
        if has_several {
            self.positions.end = start.midpoint(end);
        }
        has_several
    }

    /// Leaves the messages behind this part to the next call.
    pub fn defer_others(&self, call: &Call<'_>) {
        for position in self.positions.end..call.positions().end {
            call.report(position, Err(Fault::Deferred));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_that_fits_is_remembered_and_grows_slowly() {
        let limit = InsertLimit::default();
        let mut part = limit.first_part(10..2010);
        assert!(part.positions == (10..2010) && part.may_wait_for_locks());
        assert!(limit.halve_after_timeout(&mut part) && limit.halve_after_timeout(&mut part));
        assert!(part.positions == (10..510) && !part.may_wait_for_locks());
        assert!(!limit.is_set(), "a lock can still be the cause");
        limit.note_stored(&part);

        limit.note_stored(&limit.first_part(0..3));
        let part = limit.first_part(0..2000);
        assert!(part.positions == (0..500) && part.may_wait_for_locks());
        limit.note_stored(&part);
        assert_eq!(limit.first_part(0..2000).positions, 0..532);
    }

    #[test]
    fn a_single_slow_message_does_not_limit_the_others() {
        let limit = InsertLimit::default();
        let mut part = limit.first_part(0..2);
        assert!(limit.halve_after_timeout(&mut part));
        limit.note_stored(&part);
        assert!(!limit.halve_after_timeout(&mut limit.first_part(1..2000)));
        assert!(!limit.is_set());
    }
}

//! Finds the messages that a table refuses, where its errors name no row.
//!
//! The messages go to the table in order, in parts, and a failed part is undone. Halving would undo
//! most rows several times when bad messages are frequent. So a part shrinks quickly after a
//! failure and grows slowly after a success, which keeps it near the distance between bad messages.

use std::ops::Range;

/// Chooses the range of messages for each write. The caller writes [`part`](Self::part) and notes
/// the result, until no part is left.
#[derive(Debug)]
pub struct RefusalSearch {
    remaining: Range<usize>,
    part_size: usize,
}

impl RefusalSearch {
    /// Begins a search whose first part has `part_size` messages.
    pub fn new(messages: Range<usize>, part_size: usize) -> Self {
        Self {
            remaining: messages,
            part_size: part_size.max(1),
        }
    }

    /// Returns the messages to write next; `None` at the end.
    pub fn part(&self) -> Option<Range<usize>> {
        let Range { start, end } = self.remaining;
        let part = start..end.min(start.saturating_add(self.part_size));
        (!part.is_empty()).then_some(part)
    }

    pub fn note_stored(&mut self) {
        self.note_first_stored(self.part_size);
    }

    /// Notes that a write has ended after this many messages of the part.
    pub(super) fn note_first_stored(&mut self, count: usize) {
        self.remaining.start = self.remaining.start.saturating_add(count);
        self.part_size = self.part_size.saturating_add(self.part_size.div_ceil(4));
    }

    /// Notes that the part has failed, and shrinks the next part. If the part had a single message,
    /// skips and returns that message.
    pub fn note_failed(&mut self) -> Option<usize> {
        let part = self.part()?;
        self.part_size = part.len().div_ceil(4);
        if part.len() > 1 {
            return None;
        }
        self.remaining.start += 1;
        Some(part.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many rows were written and how many statements that took.
    fn cost(count: usize, is_bad: fn(usize) -> bool) -> (usize, usize) {
        let mut search = RefusalSearch::new(0..count, count);
        let mut stored = Vec::new();
        let mut found = Vec::new();
        let mut rows = 0;
        let mut statements = 0;
        while let Some(part) = search.part() {
            rows += part.len();
            statements += 1;
            if part.clone().any(is_bad) {
                found.extend(search.note_failed());
            } else {
                stored.extend(part);
                search.note_stored();
            }
        }
        let (bad, good): (Vec<_>, Vec<_>) = (0..count).partition(|number| is_bad(*number));
        assert_eq!(found, bad);
        assert_eq!(stored, good);
        (rows, statements)
    }

    #[test]
    fn each_message_is_stored_once_or_found_and_few_rows_are_undone() {
        assert_eq!(cost(1000, |_| false), (1000, 1));
        let (rows, statements) = cost(1000, |number| number == 700);
        assert!(rows < 3000 && statements < 50, "{rows} {statements}");
        let (rows, statements) = cost(1000, |number| number % 20 == 7);
        assert!(rows < 3100 && statements < 700, "{rows} {statements}");
        let (rows, statements) = cost(1000, |_| true);
        assert!(rows < 2400 && statements < 1010, "{rows} {statements}");
    }
}

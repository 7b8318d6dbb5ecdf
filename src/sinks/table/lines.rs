//! Rows as lines of text, for databases that read such text.

use std::ops::Range;

use bytes::Bytes;

use crate::disposition::Fault;

/// The lines of a batch.
#[derive(Debug)]
pub(in crate::sinks) struct Lines {
    text: Bytes,
    /// Where each line ends.
    ends: Vec<usize>,
}

impl Lines {
    /// The lines from 0 to `count`. `write` appends one.
    pub(in crate::sinks) fn of(count: usize, mut write: impl FnMut(usize, &mut Vec<u8>)) -> Self {
        let (mut text, mut ends) = (Vec::new(), Vec::with_capacity(count));
        for line in 0..count {
            write(line, &mut text);
            ends.push(text.len());
        }
        Self { text: text.into(), ends }
    }

    /// The text of some lines. They share the memory of the batch.
    pub(in crate::sinks) fn text(&self, lines: &Range<usize>) -> Bytes {
        let end_of =
            |count: usize| count.checked_sub(1).and_then(|last| self.ends.get(last)).copied().unwrap_or(0);
        self.text.slice(end_of(lines.start)..end_of(lines.end))
    }
}

/// The lines that are still to be stored, and the lines that failed.
#[derive(Debug)]
pub(in crate::sinks) struct Pending {
    /// The first lines stand at the end.
    ranges: Vec<Range<usize>>,
    is_strict: bool,
    failed: Vec<(usize, Fault)>,
}

impl Pending {
    /// All lines of a batch. `is_strict`: no line may be stored after one that failed and was not refused.
    pub(in crate::sinks) fn new(count: usize, is_strict: bool) -> Self {
        Self { ranges: std::iter::once(0..count).collect(), is_strict, failed: Vec::new() }
    }

    /// The lines for the next write.
    pub(in crate::sinks) fn next(&mut self) -> Option<Range<usize>> {
        while let Some(lines) = self.ranges.pop() {
            if !lines.is_empty() {
                return Some(lines);
            }
        }
        None
    }

    /// The write of these lines has stored nothing. `line`: the one that the database blames, counted from the first of these lines;
    /// the others are written again without it.
    pub(in crate::sinks) fn fail(&mut self, lines: Range<usize>, line: Option<usize>, fault: Fault) {
        let blamed = line.map(|line| lines.start + line).filter(|line| lines.contains(line));
        let (failed, fault) = match (blamed, fault) {
            (Some(line), fault) => {
                self.ranges.extend([line + 1..lines.end, lines.start..line]);
                (line..line + 1, fault)
            }
            (None, Fault::Refused(refusal)) if lines.len() > 1 => (lines, Fault::RefusedSomewhere(refusal)),
            (None, fault) => (lines, fault),
        };
        let goes_on = match fault {
            Fault::Refused(_) => true,
            Fault::RefusedSomewhere(_) | Fault::PlaceDown { .. } => !self.is_strict,
            Fault::Transient { .. }
            | Fault::Throttled { .. }
            | Fault::MissingReference { .. }
            | Fault::Deferred
            | Fault::SinkDown { .. } => false,
        };
        let rest = if goes_on { Vec::new() } else { std::mem::take(&mut self.ranges) };
        self.failed.extend(failed.chain(rest.into_iter().flatten()).map(|line| (line, fault.clone())));
    }

    /// The lines that are not stored.
    pub(in crate::sinks) fn into_failed(self) -> Vec<(usize, Fault)> {
        self.failed
    }
}

//! Writes lines at the pace of their reader, and none of them twice. All functions block.
//!
//! A line that is unread in the pipe when jetsink exits is not acknowledged, yet the reader gets it,
//! and again from the next run. So jetsink writes only as far ahead as the reader has just shown
//! that it reads at once.

use std::collections::HashSet;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use jetsink_message::envelope::Identity;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::lines::Lines;
use super::outlet::Outlet;

/// The usual capacity of a pipe. A reader that takes so much at once is not awaited between pieces.
const MAX_PIECE_BYTES: usize = 64 << 10;
/// A reader that needs longer for a piece gets a single line next.
const PROMPT_READ: Duration = Duration::from_millis(100);
/// A bound for the case that unreported messages go to another daemon, and never return.
const MAX_UNREPORTED: usize = 100_000;

/// What a running [`Printer::print`] shares with the task that waits for it.
#[derive(Default)]
pub(super) struct Progress {
    handed_over: AtomicUsize,
    /// Ends the printing once the lines written so far are handed over.
    pub(super) stop: CancellationToken,
}

impl Progress {
    /// How many lines are handed over, from the first one on.
    pub(super) fn handed_over(&self) -> usize {
        self.handed_over.load(Ordering::Relaxed)
    }
}

pub(super) struct Printer {
    pub(super) outlet: Outlet,
    /// The most bytes that the next piece may have, unless it is a single line.
    piece_limit: usize,
    /// The messages whose lines the last `print` has written, as far as they are not reported.
    last_written: Vec<Identity>,
    /// The same for all earlier calls. These messages come again, and are then not written.
    unreported: HashSet<Identity>,
}

impl Printer {
    pub(super) fn new(outlet: Outlet) -> Self {
        Self {
            outlet,
            piece_limit: 0,
            last_written: Vec::new(),
            unreported: HashSet::new(),
        }
    }

    /// Writes the lines, and waits until they are handed over. `progress` tells how many are, also
    /// after a failure or a stop.
    pub(super) fn print(&mut self, mut lines: Lines, progress: &Progress) -> io::Result<()> {
        if self.unreported.len() > MAX_UNREPORTED {
            self.unreported.clear();
        }
        self.unreported.extend(self.last_written.drain(..));
        self.outlet.recover()?;
        if !self.unreported.is_empty() {
            lines = lines.without(|identity| self.unreported.contains(identity));
        }

        let origin = self.outlet.written();
        let publish = |outlet: &Outlet| {
            let count = lines.count_within(outlet.handed_over() - origin);
            progress.handed_over.store(count, Ordering::Relaxed);
        };
        let mut start = 0;
        let mut written = Ok(());
        while start < lines.bytes.len() && written.is_ok() && !progress.stop.is_cancelled() {
            publish(&self.outlet);
            written = self.write_piece(&lines, &mut start);
        }
        let drained = self.outlet.drain();
        publish(&self.outlet);
        self.last_written = lines.into_identities_within(self.outlet.written() - origin);
        written.and(drained)
    }

    /// Notes that the first `count` lines of the last `print` are reported as stored.
    pub(super) fn note_reported(&mut self, count: usize) {
        let reported = self
            .last_written
            .drain(..count.min(self.last_written.len()));
        if !self.unreported.is_empty() {
            for identity in reported {
                self.unreported.remove(&identity);
            }
        }
    }

    /// Writes the piece at the offset `start`, and moves that offset behind it.
    fn write_piece(&mut self, lines: &Lines, start: &mut usize) -> io::Result<()> {
        if !self.outlet.has_reader() {
            *start = lines.bytes.len();
            return self.outlet.write(&lines.bytes);
        }
        let piece = lines.piece(*start, self.piece_limit);
        *start += piece.len();
        let began = Instant::now();
        self.outlet.write(piece)?;
        if self.piece_limit < MAX_PIECE_BYTES || *start == lines.bytes.len() {
            self.outlet.drain()?;
        }
        self.piece_limit = next_piece_limit(self.piece_limit, piece.len(), began.elapsed());
        Ok(())
    }
}

fn next_piece_limit(limit: usize, piece_bytes: usize, read_time: Duration) -> usize {
    if read_time > PROMPT_READ {
        return 0;
    }
    // With a factor of two, a slightly longer line would keep the pieces at one line.
    limit.max(piece_bytes * 3).min(MAX_PIECE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_grow_only_with_what_the_reader_has_taken_promptly() {
        let (prompt, slow) = (PROMPT_READ / 2, PROMPT_READ * 2);
        assert_eq!(next_piece_limit(0, 100, prompt), 300);
        assert_eq!(next_piece_limit(300, 100, prompt), 300);
        assert_eq!(next_piece_limit(0, 1 << 20, prompt), MAX_PIECE_BYTES);
        assert_eq!(next_piece_limit(MAX_PIECE_BYTES, 100, slow), 0);
    }
}

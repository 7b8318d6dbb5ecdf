//! Reads dead letters from new to old. The server reads only from old to new, so jetsink reads one
//! window of sequences at a time and reverses it.

use std::cmp::Reverse;
use std::io;

use super::{LetterReader, ProgressUnit, ReadTally};
use crate::dead_letters::DlqError;
use crate::dead_letters::letter::Letter;
use crate::dead_letters::selection::LetterSelection;
use crate::dead_letters::session::DlqSession;

/// The most sequences in the first window. Many commands need no other.
const FIRST_WINDOW_SEQUENCES: usize = 250;
/// The memory for the selected dead letters of a window, which are kept without their payloads. A
/// single letter may be larger.
const MAX_WINDOW_BYTES: usize = 8 << 20;
/// Bounds the wait for the next letters.
const MAX_WINDOW_MESSAGES: u64 = 4000;
const WIDENING_FACTOR: u64 = 4;

/// Calls `on_letter` for at most `limit` selected dead letters, the newest first. Returns the
/// counts of read and skipped messages.
pub async fn newest_first(
    session: &mut DlqSession,
    selection: &LetterSelection,
    limit: u64,
    mut on_letter: impl FnMut(Letter) -> io::Result<()>,
) -> Result<ReadTally, DlqError> {
    let (first, mut high) = selection.range(session).await?;
    let total = high
        .saturating_add(1)
        .saturating_sub(first)
        .min(session.state.messages);
    session.reporter.begin("reading", Some(total));
    let mut tally = ReadTally::default();
    let mut remaining = limit;
    let fitting = session.pages.messages_in(MAX_WINDOW_BYTES);
    let mut width = fitting.min(FIRST_WINDOW_SEQUENCES) as u64;
    while high >= first && high > 0 && remaining > 0 && !session.stop.is_cancelled() {
        let low = first.max((high + 1).saturating_sub(width));
        let mut letters = LetterReader::between(selection, (low, high), session);
        letters.measure = Some(ProgressUnit::MessagesRead);
        // Each window continues the counts of the previous windows, so that progress accumulates.
        letters.assembler.tally = tally;
        let mut window = Vec::new();
        let mut bytes = 0;
        while let Some((letter, _)) = letters.next(session).await? {
            bytes += letter.weight();
            window.push(letter);
            if bytes > MAX_WINDOW_BYTES && high > low {
                break;
            }
        }
        if bytes > MAX_WINDOW_BYTES && high > low {
            // The window needs too much memory. Read it again at half the width.
            width = (width / 2).max(1);
            continue;
        }
        width = next_width(width, letters.tally().messages - tally.messages, bytes);
        tally = letters.tally();
        high = low - 1;
        window.sort_by_key(|letter| Reverse(letter.sequence));
        for letter in window
            .into_iter()
            .take(usize::try_from(remaining).unwrap_or(usize::MAX))
        {
            on_letter(letter)?;
            remaining -= 1;
        }
    }
    // A large dead letter has several parts, and a part without its first part is an orphan. If the
    // scan stopped early, that first part may be among the older messages, so no orphan is certain.
    if high >= first && high > 0 {
        tally.orphans = 0;
    }
    Ok(tally)
}

/// Widens a window that had so many messages, and letters of so many bytes. Each window costs round
/// trips, but one that exceeds its memory has to be read again.
fn next_width(width: u64, messages: u64, bytes: usize) -> u64 {
    let by_messages = MAX_WINDOW_MESSAGES / messages.max(1);
    let by_bytes = (MAX_WINDOW_BYTES * 3 / 4 / bytes.max(1)) as u64;
    width.saturating_mul(by_messages.min(by_bytes).clamp(1, WIDENING_FACTOR))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_widens_until_it_has_many_messages_or_bytes() {
        assert_eq!(next_width(1000, 0, 0), 4000);
        assert_eq!(next_width(2000, 2000, 1 << 20), 4000);
        assert_eq!(next_width(4000, 4000, 1 << 20), 4000);
        assert_eq!(next_width(100, 100, 5 << 20), 100);
    }
}

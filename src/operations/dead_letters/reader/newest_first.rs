//! Reads dead letters from new to old. The server reads only from old to new, so jetsink reads one
//! window of sequences at a time and reverses it.

use std::cmp::Reverse;
use std::io;

use super::{LetterReader, ProgressUnit, ReadTally};
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::letter::Letter;
use crate::operations::dead_letters::selection::LetterSelection;
use crate::operations::dead_letters::session::DlqSession;

/// Sequences in the first window. Later windows are larger where many sequences are missing.
const FIRST_WINDOW_SEQUENCES: u64 = 500;
/// Bytes of the selected dead letters in a window. A single letter may be larger.
const MAX_WINDOW_BYTES: usize = 4 << 20;
/// After a window with few messages and fewer bytes than this, the next window is wider.
const MAX_SPARSE_BYTES: usize = MAX_WINDOW_BYTES / 8;
const WIDENING_FACTOR: u64 = 4;

/// Calls `on_letter` for at most `limit` selected dead letters, the newest first. Returns the
/// counts of read and skipped messages.
pub(crate) async fn newest_first(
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
    let mut width = FIRST_WINDOW_SEQUENCES;
    while high >= first && high > 0 && remaining > 0 && !session.stop.is_cancelled() {
        let low = first.max((high + 1).saturating_sub(width));
        let mut letters = LetterReader::between(selection, (low, high), session);
        letters.measure = Some(ProgressUnit::MessagesRead);
        // Each window continues the counts of the previous windows, so that progress accumulates.
        letters.assembler.tally = tally;
        let mut window = Vec::new();
        let mut bytes = 0;
        while let Some((letter, message)) = letters.next(session).await? {
            window.push(letter);
            bytes += message.map_or(0, |message| message.weight());
            if bytes > MAX_WINDOW_BYTES && high > low {
                break;
            }
        }
        if bytes > MAX_WINDOW_BYTES && high > low {
            // The window needs too much memory. Read it again at half the width.
            width = (width / 2).max(1);
            continue;
        }
        let is_sparse = letters.tally().messages - tally.messages
            < FIRST_WINDOW_SEQUENCES / WIDENING_FACTOR
            && bytes < MAX_SPARSE_BYTES;
        width = if is_sparse {
            width.saturating_mul(WIDENING_FACTOR)
        } else {
            width
        };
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

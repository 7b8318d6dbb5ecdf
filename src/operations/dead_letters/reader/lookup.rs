//! Finds the dead letter at one sequence.
//!
//! A large dead letter is stored as several messages, its *parts*, with other messages in between.
//! If the sequence is that of a part, the other parts are searched in ever wider ranges around it.

use std::iter::successors;

use jetsink_dead_letter::{ParseError, is_newer, part_number, summarise};
use jetsink_nats::StreamMessage;

use super::parts::MAX_PART_GAP;
use super::{LetterReader, SEARCH_RADIUS};
use crate::dead_letters::DlqError;
use crate::dead_letters::letter::{FoundLetter, Letter};
use crate::dead_letters::selection::LetterSelection;
use crate::dead_letters::session::DlqSession;

/// Messages that are read at a time in a search for parts.
const SEARCH_PAGE_MESSAGES: usize = 16;

/// The dead letter at a sequence. For a letter in several parts, `sequence` may be that of any
/// part.
pub async fn letter_at(session: &mut DlqSession, sequence: u64) -> Result<FoundLetter, DlqError> {
    let message = session.pages.get(sequence).await?;
    complete(session, sequence, message).await
}

/// Like [`letter_at`], for a caller that has already read `message` at that sequence. If the other
/// parts are not found, returns an incomplete letter.
pub(super) async fn complete(
    session: &mut DlqSession,
    sequence: u64,
    message: Option<StreamMessage>,
) -> Result<FoundLetter, DlqError> {
    let Some(message) = message else {
        return Err(DlqError::refused(format!(
            "stream {} has no message {sequence}; if that is the sequence of the original, jetsink dlq ls --original-sequence \
             {sequence} finds its dead letter",
            session.pages.stream()
        )));
    };
    let Some(summary) = summarise(&message.headers, &message.body) else {
        if is_newer(&message.headers, &message.body) {
            return Err(DlqError::refused(format!(
                "dead letter {sequence}: {}",
                ParseError::Newer
            )));
        }
        return Err(DlqError::refused(format!(
            "message {sequence} is not a dead letter; to see it: nats stream get {} {sequence}",
            session.pages.stream()
        )));
    };
    let alone = Letter::new(&message, summary);
    if !alone.is_incomplete() {
        return Ok((alone, Some(message)));
    }
    // The parts of other dead letters can be in between, so the first part is further away from a
    // part with a high number.
    let number = part_number(&message.headers)
        .and_then(|number| u64::try_from(number).ok())
        .unwrap_or(1);
    let max_radius = MAX_PART_GAP * (number - 1).max(1);
    drop(message);
    let everything = LetterSelection::default();
    for radius in successors(Some(SEARCH_RADIUS), |radius| {
        (*radius < max_radius).then(|| max_radius.min(radius * SEARCH_RADIUS))
    }) {
        let first = sequence.saturating_sub(radius).max(1);
        let last = sequence.saturating_add(radius);
        let mut letters = LetterReader::between(&everything, (first, last), session);
        letters.ahead = Some(SEARCH_PAGE_MESSAGES);
        while let Some((letter, _)) = letters.next(session).await? {
            if letter.sequence == sequence || letter.others.contains(&sequence) {
                return Ok((letter, None));
            }
        }
    }
    Ok((alone, None))
}

//! Joins the parts of large dead letters. Does no I/O.
//!
//! A letter that is too large for one message is stored as a chain of parts, in which each part
//! identifies the next. Other messages can lie in between. The reader wants only the letters that
//! begin in its *range*, which ends at the sequence `last`, but their parts can come later.

use std::collections::VecDeque;

use jetsink_dead_letter::{Form, PartId, is_newer, summarise};
use jetsink_nats::StreamMessage;

use super::ReadTally;
use crate::dead_letters::letter::{FoundLetter, Letter};

/// The most letters that may wait for their next part. Beyond that, the letter that has waited
/// longest counts as unfinished. A daemon publishes up to 256 letters concurrently.
const MAX_WAITING_LETTERS: usize = 512;
/// How many sequences after one part jetsink searches for the next, where it does not read the
/// whole stream.
pub(super) const MAX_PART_GAP: u64 = 1024;

/// Assembles dead letters from stored messages, which it must get in the order of the stream.
#[derive(Debug, Default)]
pub(super) struct LetterAssembler {
    /// Dead letters that wait for their next part.
    unfinished: Vec<Letter>,
    /// Dead letters in several parts that are complete.
    whole: VecDeque<Letter>,
    pub(super) tally: ReadTally,
}

impl LetterAssembler {
    /// Takes the next stored message, and returns it if it is a whole dead letter. Dead letters
    /// that begin after the sequence `last` are never returned.
    pub(super) fn take(&mut self, message: StreamMessage, last: u64) -> Option<FoundLetter> {
        let is_in_range = message.sequence <= last;
        self.tally.messages += u64::from(is_in_range);
        let Some(summary) = summarise(&message.headers, &message.body) else {
            match (is_in_range, is_newer(&message.headers, &message.body)) {
                (true, true) => self.tally.newer += 1,
                (true, false) => self.tally.add_non_letter(message.sequence),
                (false, _) => {}
            }
            return None;
        };
        let letter = Letter::new(&message, summary);
        match letter.summary.form {
            Form::FirstPart => {
                // Dead letters after the range wait too, since they may claim the same parts.
                self.unfinished.push(letter);
                if self.unfinished.len() > MAX_WAITING_LETTERS {
                    let oldest = self.unfinished.remove(0);
                    self.tally.unfinished += u64::from(oldest.sequence <= last);
                }
                None
            }
            Form::LaterPart => {
                let has_letter = self.join(&message, letter.next.as_ref(), last);
                self.tally.orphans += match (has_letter, is_in_range) {
                    (false, true) => 1,
                    // The scan of the next range counts this part as an orphan (a part without a
                    // letter). Subtracting it here corrects the total.
                    (true, false) => -1,
                    (true, true) | (false, false) => 0,
                };
                None
            }
            Form::Json | Form::Original | Form::NatsSinks => {
                is_in_range.then_some((letter, Some(message)))
            }
        }
    }

    /// Gives the part to every dead letter that expects exactly this part, so a forged letter
    /// cannot take it away from the genuine one. Returns whether a letter of the range expected it.
    fn join(&mut self, message: &StreamMessage, next: Option<&PartId>, last: u64) -> bool {
        let Some(id) = PartId::of(&message.headers, &message.body) else {
            return false;
        };
        let (mut expecting, others): (Vec<_>, Vec<_>) = std::mem::take(&mut self.unfinished)
            .into_iter()
            .partition(|letter| letter.next.as_ref() == Some(&id));
        self.unfinished = others;
        let count = expecting.len();
        let has_letter = expecting.iter().any(|letter| letter.sequence <= last);
        for letter in &mut expecting {
            letter.others.push(message.sequence);
            letter.next = next.cloned();
            letter.shares_parts |= count > 1;
        }
        let (whole, unfinished): (Vec<_>, Vec<_>) = expecting
            .into_iter()
            .partition(|letter| letter.next.is_none());
        self.unfinished.extend(unfinished);
        self.whole
            .extend(whole.into_iter().filter(|letter| letter.sequence <= last));
        has_letter
    }

    /// The next dead letter whose last part has arrived.
    pub(super) fn pop_whole(&mut self) -> Option<Letter> {
        self.whole.pop_front()
    }

    pub(super) fn has_unfinished(&self) -> bool {
        !self.unfinished.is_empty()
    }

    /// Whether a dead letter that begins at `last` or earlier may have a part at `sequence`.
    pub(super) fn expects_part_at(&self, sequence: u64, last: u64) -> bool {
        self.unfinished.iter().any(|letter| {
            letter.sequence <= last && sequence <= letter.last_found().saturating_add(MAX_PART_GAP)
        })
    }

    /// Returns the final counts, in which the letters that still wait for a part are unfinished.
    pub(super) fn tally_at_end(&self, last: u64) -> ReadTally {
        let unfinished = self
            .unfinished
            .iter()
            .filter(|letter| letter.sequence <= last);
        let mut tally = self.tally;
        tally.unfinished += unfinished.count() as u64;
        tally
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use jetsink_dead_letter::{Letter as Record, Part, RecordSettings, SizeBudget, chain, render};
    use jetsink_doubles::builders::too_large;
    use jetsink_message::envelope::Headers;
    use jetsink_message::envelope::builder::envelope;

    use super::*;

    /// The parts of one dead letter, stored one after the other.
    fn parts(first: u64) -> Vec<StreamMessage> {
        let envelope = envelope(1).payload(vec![b'x'; 65_500]).build();
        let letter = Record {
            envelope: &envelope,
            rejection: &too_large(),
            failed_at: Timestamp(1),
            sink: None,
        };
        let budget = SizeBudget {
            max_payload: 65_536,
            source_keeps_body: false,
        };
        let parts = chain(
            &render(&letter, &RecordSettings::default(), budget).unwrap(),
            3,
        );
        let stored = |(sequence, part): (u64, Part)| {
            let mut headers = Headers::new();
            for (name, value) in part.headers {
                headers.append(name.into_owned(), value);
            }
            let subject = "dlq".into();
            StreamMessage {
                subject,
                headers,
                has_header_block: true,
                body: part.body,
                sequence,
                stored_at: Timestamp(1),
            }
        };
        (first..).zip(parts).map(stored).collect()
    }

    fn read(messages: impl IntoIterator<Item = StreamMessage>) -> LetterAssembler {
        let mut assembler = LetterAssembler::default();
        for message in messages {
            assert!(
                assembler.take(message, u64::MAX).is_none(),
                "a part alone is no letter"
            );
        }
        assembler
    }

    #[test]
    fn parts_are_joined_and_what_is_missing_is_counted() {
        let assembler = read(parts(1));
        assert_eq!(
            (assembler.whole[0].sequence, &assembler.whole[0].others),
            (1, &vec![2, 3])
        );
        assert_eq!(assembler.tally_at_end(u64::MAX).incomplete(), 0);
        let assembler = read(parts(1).into_iter().skip(1));
        assert_eq!(
            (
                assembler.whole.len(),
                assembler.tally_at_end(u64::MAX).incomplete()
            ),
            (0, 2)
        );
        let assembler = read(parts(1).into_iter().take(2));
        assert_eq!(
            (
                assembler.whole.len(),
                assembler.tally_at_end(u64::MAX).incomplete()
            ),
            (0, 1)
        );
    }

    /// One of the two dead letters may be forged. After either of them is deleted, the other one
    /// must still be complete.
    #[test]
    fn parts_that_two_letters_wait_for_go_with_neither() {
        let mut messages = parts(2);
        messages.insert(
            0,
            StreamMessage {
                sequence: 1,
                ..messages[0].clone()
            },
        );
        let assembler = read(messages);
        assert_eq!(
            assembler
                .whole
                .iter()
                .map(|letter| letter.sequence)
                .collect::<Vec<_>>(),
            [1, 2]
        );
        assert!(
            assembler
                .whole
                .iter()
                .all(|letter| letter.shares_parts && letter.others == [3, 4])
        );
    }

    #[test]
    fn letters_that_wait_for_parts_are_bounded() {
        let first = parts(1).remove(0);
        let many = (1..=1000).map(|sequence| StreamMessage {
            sequence,
            ..first.clone()
        });
        let assembler = read(many);
        assert_eq!(
            (
                assembler.unfinished.len(),
                assembler.tally_at_end(u64::MAX).incomplete()
            ),
            (MAX_WAITING_LETTERS, 1000)
        );
    }
}

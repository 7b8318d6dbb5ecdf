//! Knows which durable has a dead letter of which original.

use std::collections::{BTreeMap, HashSet};

use jetsink_dead_letter::Summary;
use jetsink_message::envelope::Identity;

use crate::dead_letters::DlqError;
use crate::dead_letters::reader::LetterReader;
use crate::dead_letters::selection::ChosenLetters;
use crate::dead_letters::session::DlqSession;

/// The most letters to remember, which take about 140 MiB. A further letter counts as absent, so
/// the redrive keeps more letters, and repeats nothing.
const MAX_LETTERS: usize = 4_000_000;

/// The originals of dead letters, by their stream and durable.
#[derive(Debug, Default)]
pub(super) struct LetterIndex(BTreeMap<String, BTreeMap<String, HashSet<Identity>>>);

impl LetterIndex {
    pub(super) async fn read(
        chosen: &ChosenLetters,
        session: &mut DlqSession,
    ) -> Result<Self, DlqError> {
        session
            .reporter
            .stall("searching for letters of other durables");
        let mut index = Self::default();
        let mut letters = match chosen {
            // A named letter can be gone by now.
            ChosenLetters::Sequences(named) => {
                LetterReader::in_order(named.iter().copied().collect())
            }
            ChosenLetters::Selected(_) | ChosenLetters::Previewed(_) => {
                LetterReader::chosen(chosen, session).await?
            }
        };
        for _ in 0..MAX_LETTERS {
            let Some((letter, _)) = letters.next(session).await? else {
                break;
            };
            let original = identity(&letter.summary);
            if let (Some(stream), Some(durable)) = (letter.summary.stream, letter.summary.consumer)
            {
                let durables = index.0.entry(stream).or_default();
                durables.entry(durable).or_default().extend(original);
            }
        }
        Ok(index)
    }

    /// Whether this durable has a letter of the same original as `letter`.
    pub(super) fn has(&self, stream: &str, durable: &str, letter: &Summary) -> bool {
        let originals = self.0.get(stream).and_then(|all| all.get(durable));
        originals
            .zip(identity(letter))
            .is_some_and(|(originals, original)| originals.contains(&original))
    }
}

/// Identifies the letter's original in its stream, if the letter says enough.
pub(super) fn identity(letter: &Summary) -> Option<Identity> {
    Some(Identity {
        sequence: letter.stream_sequence?,
        stored_at: letter.stored_at?,
    })
}

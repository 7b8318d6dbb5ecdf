//! Estimates the number and size of the *copies*, the messages that a redrive is going to publish.
//! The redrive compares this with the limits of the stream, to decide whether it must slow down.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use roaring::RoaringTreemap;

use super::room::Amount;
use crate::dead_letters::DlqError;
use crate::dead_letters::previewed::PreviewedLetters;
use crate::dead_letters::reader::LetterReader;
use crate::dead_letters::selection::{ChosenLetters, LetterSelection};
use crate::dead_letters::session::DlqSession;
use crate::redrive::RedriveRequest;

/// An estimate for the subject and the headers of a copy.
const HEADER_BYTES: u64 = 400;
/// The most subjects that are counted separately. Any further subject is assumed to get all copies.
pub(super) const MAX_SUBJECTS: usize = 500_000;

/// The copies for the remaining dead letters of one source stream.
#[derive(Debug, Default)]
pub(crate) struct CopyDemand {
    pub(super) copies: Amount,
    by_subject: HashMap<String, u64>,
    /// The durables whose dead letters the copies replace.
    pub(crate) durables: BTreeSet<String>,
}

impl CopyDemand {
    pub(crate) fn add_copy(&mut self, subject: &str, bytes: u64) {
        self.copies = self.copies.plus(Amount { messages: 1, bytes });
        if let Some(count) = self.by_subject.get_mut(subject) {
            *count += 1;
        } else if self.by_subject.len() < MAX_SUBJECTS {
            self.by_subject.insert(subject.to_owned(), 1);
        }
    }

    /// An upper bound for the number of copies with this subject.
    pub(super) fn copies_to(&self, subject: &str) -> u64 {
        self.by_subject
            .get(subject)
            .copied()
            .unwrap_or(self.copies.messages)
    }

    /// Reads the chosen letters from the stream `source`, and adds up their copies. Letters of the
    /// same original share one copy. `to` is the subject of all copies, if the operator has named
    /// one.
    pub(super) async fn count(
        session: &mut DlqSession,
        request: &RedriveRequest,
        source: Option<&String>,
        to: Option<&str>,
        has_several_consumers: bool,
    ) -> Result<Self, DlqError> {
        let chosen = match &request.chosen {
            // The redrive may have deleted some letters already. `Previewed` skips those, whereas
            // `Sequences` would fail.
            ChosenLetters::Sequences(named) => ChosenLetters::Previewed(Arc::new(
                PreviewedLetters::named(&Vec::from_iter(named.clone())),
            )),
            chosen @ (ChosenLetters::Selected(_) | ChosenLetters::Previewed(_)) => chosen.clone(),
        };
        let mut demand = Self::default();
        let mut originals = RoaringTreemap::new();
        let mut letters = LetterReader::chosen(&chosen, session).await?;
        while demand.copies.messages < request.limit
            && let Some((letter, _)) = letters.next(session).await?
        {
            let summary = letter.summary;
            if summary.stream.as_ref() != source {
                continue;
            }
            demand.durables.extend(summary.consumer);
            if summary
                .stream_sequence
                .is_none_or(|sequence| originals.insert(sequence))
            {
                let bytes = summary.body_bytes.unwrap_or(0).saturating_add(HEADER_BYTES);
                demand.add_copy(to.unwrap_or(&summary.subject), bytes);
            }
        }
        // A copy also replaces the unselected letters of its original, so their durables count too.
        if has_several_consumers && request.replaces_unselected() {
            let mut letters = LetterReader::selected(&LetterSelection::default(), session).await?;
            while let Some((letter, _)) = letters.next(session).await? {
                let summary = letter.summary;
                if summary.stream.as_ref() == source
                    && summary
                        .stream_sequence
                        .is_some_and(|sequence| originals.contains(sequence))
                {
                    demand.durables.extend(summary.consumer);
                }
            }
        }
        Ok(demand)
    }
}

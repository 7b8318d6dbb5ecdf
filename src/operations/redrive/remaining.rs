//! Finds the dead letters that a redrive has left when it ends early.

use std::fmt;
use std::time::Duration;

use jetsink_base::text::counted;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::dead_letters::DlqError;
use crate::dead_letters::reader::LetterReader;
use crate::dead_letters::selection::ChosenLetters;
use crate::dead_letters::session::DlqSession;

/// The operator waits for the end, so a long stream is not read to its end.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub struct RemainingLetters {
    sequences: Vec<u64>,
    is_exact: bool,
}

impl RemainingLetters {
    /// Returns `None` if no chosen letter is left. The session ignores its stop from then on.
    pub async fn find(chosen: &ChosenLetters, session: &mut DlqSession) -> Option<Self> {
        session.stop = CancellationToken::new();
        let mut sequences = Vec::new();
        let reading = Box::pin(async {
            let mut letters = match chosen {
                ChosenLetters::Sequences(named) => {
                    LetterReader::in_order(named.iter().copied().collect())
                }
                ChosenLetters::Selected(_) | ChosenLetters::Previewed(_) => {
                    LetterReader::chosen(chosen, session).await?
                }
            };
            while let Some((letter, _)) = letters.next(session).await? {
                sequences.push(letter.sequence);
            }
            Ok::<_, DlqError>(())
        });
        let is_exact = matches!(timeout(TIMEOUT, reading).await, Ok(Ok(())));
        (!sequences.is_empty() || !is_exact).then_some(Self {
            sequences,
            is_exact,
        })
    }

    /// Returns their sequences, unless the time has not sufficed to find all.
    pub fn all(&self) -> Option<&[u64]> {
        self.is_exact.then_some(&self.sequences)
    }
}

impl fmt::Display for RemainingLetters {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_exact { "" } else { "at least " };
        write!(
            formatter,
            "{bound}{}",
            counted(self.sequences.len(), "dead letter")
        )
    }
}

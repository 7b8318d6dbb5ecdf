//! Counts the dead letters that an interrupted redrive has left.

use std::fmt;
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::base::text::counted;
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::reader::LetterReader;
use crate::operations::dead_letters::selection::ChosenLetters;
use crate::operations::dead_letters::session::DlqSession;

/// The operator has asked for a stop, so a long stream is not read to its end.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub(crate) struct RemainingLetters {
    count: u64,
    is_exact: bool,
}

impl RemainingLetters {
    /// Returns `None` if no chosen letter is left. The session ignores its stop from then on.
    pub(crate) async fn count(chosen: &ChosenLetters, session: &mut DlqSession) -> Option<Self> {
        session.stop = CancellationToken::new();
        let mut count = 0;
        let counting = Box::pin(async {
            let mut letters = match chosen {
                ChosenLetters::Sequences(named) => {
                    LetterReader::in_order(named.iter().copied().collect())
                }
                ChosenLetters::Selected(_) | ChosenLetters::Previewed(_) => {
                    LetterReader::chosen(chosen, session).await?
                }
            };
            while letters.next(session).await?.is_some() {
                count += 1;
            }
            Ok::<_, DlqError>(())
        });
        let is_exact = matches!(timeout(TIMEOUT, counting).await, Ok(Ok(())));
        (count > 0 || !is_exact).then_some(Self { count, is_exact })
    }
}

impl fmt::Display for RemainingLetters {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_exact { "" } else { "at least " };
        write!(formatter, "{bound}{}", counted(self.count, "dead letter"))
    }
}

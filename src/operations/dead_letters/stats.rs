//! `jetsink dlq stats`: counts dead letters by reason, cause, stage, durable and subject.

use jetsink_base::clock::Timestamp;

use super::DlqError;
use super::cause::cause;
use super::frequent::FrequentValues;
use super::letter::Letter;
use super::reader::{LetterReader, ReadTally};
use super::selection::LetterSelection;
use super::session::DlqSession;

/// The counts of the selected dead letters.
#[derive(Debug, Default)]
pub struct Stats {
    pub letters: u64,
    pub body_bytes: u64,
    pub oldest: Option<Timestamp>,
    pub newest: Option<Timestamp>,
    pub reasons: FrequentValues,
    /// By the error text without its variable parts.
    pub causes: FrequentValues,
    pub stages: FrequentValues,
    /// By `stream > durable`.
    pub origins: FrequentValues,
    pub subjects: FrequentValues,
    /// For each dead-letter stream, the numbers of messages that were read and skipped.
    pub tallies: Vec<ReadTally>,
}

impl Stats {
    /// Adds the dead letters of one stream. Returns the tally of that stream.
    pub async fn count(
        &mut self,
        session: &mut DlqSession,
        selection: &LetterSelection,
    ) -> Result<ReadTally, DlqError> {
        let mut letters = LetterReader::selected(selection, session).await?;
        letters.begin_phase("counting", u64::MAX, session);
        while let Some((letter, _)) = letters.next(session).await? {
            self.add(&letter);
        }
        self.tallies.push(letters.tally());
        Ok(letters.tally())
    }

    fn add(&mut self, letter: &Letter) {
        let summary = &letter.summary;
        let at = letter.rejected_at();
        self.letters += 1;
        self.body_bytes = self
            .body_bytes
            .saturating_add(summary.body_bytes.unwrap_or(0));
        self.oldest = Some(self.oldest.map_or(at, |oldest| oldest.min(at)));
        self.newest = self.newest.max(Some(at));
        let text = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let origin = format!("{} > {}", text(&summary.stream), text(&summary.consumer));
        self.reasons.add(letter.reason());
        self.causes.add(&cause(summary));
        self.stages.add(&text(&summary.stage));
        self.origins.add(&origin);
        self.subjects.add(&summary.subject);
    }
}

//! Reads the chosen dead letters of a stream, oldest first, in constant memory.
//!
//! A [`LetterReader`] either fetches a list of *named* sequences, or scans a range and
//! applies a selection. A large dead letter is stored as several messages, its *parts*. A scan
//! joins them, and reads past the end of its range to complete a letter.

mod lookup;
mod newest_first;
mod parts;
mod prefetch;
mod tally;

use std::collections::VecDeque;
use std::sync::Arc;

use jetsink_dead_letter::{Summary, summarise};
use jetsink_nats::{NatsError, StreamMessage};

use self::lookup::complete;
pub use self::lookup::letter_at;
pub use self::newest_first::newest_first;
use self::parts::LetterAssembler;
use self::prefetch::Prefetch;
pub use self::tally::{ReadTally, skipped_newer};
use super::letter::{FoundLetter, Letter};
use super::previewed::PreviewedLetters;
use super::selection::{ChosenLetters, LetterSelection, OriginalMatch};
use super::session::DlqSession;
use super::{DlqError, separate_kept};

/// How many messages before and after a part jetsink searches first for the other parts. Each
/// further search is this many times as wide.
const SEARCH_RADIUS: u64 = 8;
/// How many messages are read together without a consumer.
const PAGE_MESSAGES: usize = 500;
/// Previewed letters that are further apart on average are read in pages, with jumps between them.
const MAX_SCANNED_SPREAD: u64 = 64;

/// The unit in which a reader reports its progress.
#[derive(Clone, Copy, Debug)]
enum ProgressUnit {
    MessagesRead,
    LettersReturned,
}

/// Reads selected dead letters, the oldest first.
#[derive(Debug)]
pub struct LetterReader {
    selection: LetterSelection,
    /// Sequences that the operator has named. If there are any, the selection does not apply.
    named: VecDeque<u64>,
    /// Whether a named sequence without a message is skipped. Otherwise it is an error.
    skips_missing: bool,
    /// If set, no other dead letter is returned.
    only: Option<Arc<PreviewedLetters>>,
    /// The last sequence that a dead letter may begin at.
    pub last: u64,
    /// jetsink reads later parts up to this sequence.
    parts_up_to: u64,
    /// The first sequence of the next page. `None` when everything up to `up_to` is read.
    next: Option<u64>,
    /// The end of the current scan: first `last`, and then `parts_up_to`.
    up_to: u64,
    /// How many messages jetsink may read ahead. Without a limit, it reads in bulk.
    ahead: Option<usize>,
    prefetch: Prefetch,
    /// How many messages there are to read, for the progress.
    total: u64,
    /// `None` for an auxiliary search, which shows no progress and ignores a request to stop.
    measure: Option<ProgressUnit>,
    /// Dead letters that were returned.
    returned: u64,
    /// Messages that were fetched and are not processed yet.
    read: VecDeque<StreamMessage>,
    assembler: LetterAssembler,
    /// The end is not read yet, so the parts that unfinished letters wait for may still come.
    is_midway: bool,
}

impl LetterReader {
    /// Creates a reader for the dead letters that the operator has chosen.
    pub async fn chosen(
        chosen: &ChosenLetters,
        session: &mut DlqSession,
    ) -> Result<Self, DlqError> {
        Ok(match chosen {
            ChosenLetters::Sequences(sequences) => Self {
                named: sequences.iter().copied().collect(),
                total: sequences.len() as u64,
                ..Self::following(&LetterSelection::default(), 0)
            },
            ChosenLetters::Selected(selection) => Self::selected(selection, session).await?,
            ChosenLetters::Previewed(previewed) => Self::only(previewed, session),
        })
    }

    /// Creates a reader for these sequences, in this order. It skips deleted letters.
    pub(crate) fn in_order(sequences: Vec<u64>) -> Self {
        Self {
            total: sequences.len() as u64,
            named: sequences.into(),
            skips_missing: true,
            ..Self::following(&LetterSelection::default(), 0)
        }
    }

    /// Creates a reader for all dead letters that match the selection.
    pub(crate) async fn selected(
        selection: &LetterSelection,
        session: &mut DlqSession,
    ) -> Result<Self, DlqError> {
        let range = selection.range(session).await?;
        Ok(Self::between(selection, range, session))
    }

    /// Creates a reader for the dead letters of a preview that are still in the stream.
    fn only(previewed: &Arc<PreviewedLetters>, session: &DlqSession) -> Self {
        let (first, last) = previewed.range();
        let range = (
            first.saturating_sub(SEARCH_RADIUS).max(1),
            last.min(session.state.last),
        );
        let is_sparse = last.saturating_sub(first) / previewed.len().max(1) > MAX_SCANNED_SPREAD;
        Self {
            only: Some(Arc::clone(previewed)),
            ahead: is_sparse.then_some(PAGE_MESSAGES),
            total: previewed.len(),
            ..Self::between(&LetterSelection::default(), range, session)
        }
    }

    /// Starts to report progress under the label `phase`, and lets the session stop this reader.
    /// `limit` is the most letters that the caller will take.
    pub(crate) fn begin_phase(&mut self, phase: &'static str, limit: u64, session: &DlqSession) {
        self.measure = Some(if self.only.is_some() || limit < self.total {
            ProgressUnit::LettersReturned
        } else {
            ProgressUnit::MessagesRead
        });
        session.reporter.begin(phase, Some(self.total.min(limit)));
    }

    fn report(&self, session: &DlqSession) {
        match self.measure {
            Some(ProgressUnit::MessagesRead) => {
                session.reporter.advance(self.assembler.tally.messages)
            }
            Some(ProgressUnit::LettersReturned) => session.reporter.advance(self.returned),
            None => {}
        }
    }

    /// Creates a reader for the selected letters that begin in an inclusive range of sequences.
    fn between(
        selection: &LetterSelection,
        (first, last): (u64, u64),
        session: &DlqSession,
    ) -> Self {
        Self {
            next: (first <= last).then_some(first),
            parts_up_to: session.state.last,
            total: last
                .saturating_add(1)
                .saturating_sub(first)
                .min(session.state.messages),
            ..Self::following(selection, last)
        }
    }

    /// Creates a reader for the letters after a sequence. It returns nothing until
    /// [`Self::extend_to`] sets its end.
    pub(crate) fn following(selection: &LetterSelection, after: u64) -> Self {
        Self {
            selection: selection.clone(),
            named: VecDeque::new(),
            skips_missing: false,
            only: None,
            last: after,
            parts_up_to: after,
            next: None,
            up_to: after,
            ahead: None,
            prefetch: Prefetch::default(),
            total: 0,
            measure: None,
            returned: 0,
            read: VecDeque::new(),
            assembler: LetterAssembler::default(),
            is_midway: false,
        }
    }

    /// Moves the end to this sequence, since the stream has grown.
    pub(crate) fn extend_to(&mut self, newest: u64) {
        if newest > self.last {
            self.next = self.next.or_else(|| self.last.checked_add(1));
            self.last = newest;
            self.up_to = newest;
            self.parts_up_to = newest;
        }
    }

    /// Reads ahead only as many messages as the command handles in about a second. A slow command
    /// would otherwise work on dead letters that were deleted long ago.
    pub(crate) fn at_rate(mut self, rate: Option<u32>) -> Self {
        let ahead = rate.map(|rate| usize::try_from(rate).unwrap_or(usize::MAX));
        self.ahead = ahead.or(self.ahead);
        self
    }

    /// The next letter; `None` at the end. A named sequence without a dead letter is an error.
    pub async fn next(
        &mut self,
        session: &mut DlqSession,
    ) -> Result<Option<FoundLetter>, DlqError> {
        while let Some(sequence) = self.named.pop_front() {
            if self.is_stopped(session) {
                return Ok(None);
            }
            self.assembler.tally.messages += 1;
            self.returned += 1;
            self.report(session);
            let message = self.read_named(session, sequence).await?;
            if message.is_none() && self.skips_missing {
                continue;
            }
            // Boxed, since it calls this function again.
            let found = Box::pin(complete(session, sequence, message)).await?;
            // The operator may have named several parts of one dead letter.
            let parts = &found.0.others;
            if !parts.is_empty() {
                self.named.retain(|other| !parts.contains(other));
                self.read.retain(|other| !parts.contains(&other.sequence));
            }
            return Ok(Some(found));
        }
        self.is_midway = true;
        loop {
            if self.is_stopped(session) {
                return Ok(None);
            }
            let (letter, message) = if let Some(letter) = self.assembler.pop_whole() {
                (letter, None)
            } else if let Some(message) = self.read.pop_front() {
                let found = self.assembler.take(message, self.last);
                self.report(session);
                let Some(found) = found else { continue };
                found
            } else if let Some(from) = self.next_page() {
                // Beyond the range, only a few parts are wanted.
                let for_parts = (from > self.last).then_some(PAGE_MESSAGES);
                let limit = self.ahead.or(for_parts);
                let reading = self.prefetch.read(&session.pages, from..=self.up_to, limit);
                let page = Box::pin(reading).await?;
                self.next = page.next;
                self.read.extend(page.messages);
                continue;
            } else {
                self.is_midway = false;
                return Ok(None);
            };
            if !self.is_chosen(&letter) {
                continue;
            }
            if (self.selection).leaves_to_others(&letter.summary, &session.pipelines) {
                self.assembler.tally.of_others += 1;
                continue;
            }
            if self.selection.needs_original()
                && !self
                    .matches_original(session, &letter, message.clone())
                    .await?
            {
                continue;
            }
            self.returned += 1;
            self.report(session);
            return Ok(Some((letter, message)));
        }
    }

    fn is_stopped(&self, session: &DlqSession) -> bool {
        self.measure.is_some() && session.stop.is_cancelled()
    }

    fn is_chosen(&self, letter: &Letter) -> bool {
        self.selection.matches(&letter.summary, letter.stored_at)
            && self.only.as_ref().is_none_or(|only| only.contains(letter))
    }

    /// Returns the prefetched letters that [`next`](Self::next) will probably return.
    pub(super) fn upcoming(&self) -> impl Iterator<Item = Summary> {
        self.read.iter().filter_map(|message| {
            let letter = Letter::new(message, summarise(&message.headers, &message.body)?);
            self.is_chosen(&letter).then_some(letter.summary)
        })
    }

    /// Returns the message at a named sequence. Unless it is buffered, fetches it together with the
    /// next named messages.
    async fn read_named(
        &mut self,
        session: &DlqSession,
        sequence: u64,
    ) -> Result<Option<StreamMessage>, NatsError> {
        while let Some(message) = self.read.pop_front() {
            if message.sequence == sequence {
                return Ok(Some(message));
            }
        }
        let following = self.named.iter().copied();
        let sequences = std::iter::once(sequence).chain(following);
        let count = self.ahead.unwrap_or(usize::MAX).min(PAGE_MESSAGES);
        let sequences: Vec<_> = sequences.take(count).collect();
        self.read = session.pages.get_many(sequences).await?.into();
        let is_there = self
            .read
            .front()
            .is_some_and(|first| first.sequence == sequence);
        Ok(is_there.then(|| self.read.pop_front()).flatten())
    }

    /// Whether the letter's original matches the selection. Counts the letters for which that
    /// cannot be decided.
    async fn matches_original(
        &mut self,
        session: &mut DlqSession,
        letter: &Letter,
        message: Option<StreamMessage>,
    ) -> Result<bool, DlqError> {
        let original = if self.selection.needs_body() {
            letter.original(session, message).await
        } else {
            letter.as_stored(session, message).await
        };
        let found = separate_kept(original)?.map_or(OriginalMatch::Unsearchable, |original| {
            self.selection.matches_original(&original)
        });
        let tally = &mut self.assembler.tally;
        tally.unsearched += u64::from(found == OriginalMatch::Unsearchable);
        tally.without_result += u64::from(found == OriginalMatch::NoResult);
        Ok(found == OriginalMatch::Yes)
    }

    /// Returns the first sequence of the next page, or `None` at the end. Reading continues past
    /// the range only while a letter of the range lacks a part.
    fn next_page(&mut self) -> Option<u64> {
        if self.next.is_none() && self.up_to < self.parts_up_to {
            self.next = Some(self.up_to + 1);
            self.up_to = self.parts_up_to;
        }
        let mut next = self.next?;
        if let Some(only) = &self.only
            && !self.assembler.has_unfinished()
        {
            let previewed = only.first_from(next)?;
            // A bulk read passes a gap sooner than another one could start.
            if self.ahead.is_some() {
                // Begin a little earlier, to notice another dead letter that claims the same parts.
                next = next.max(previewed.saturating_sub(SEARCH_RADIUS));
            }
        }
        (next <= self.last || self.assembler.expects_part_at(next, self.last)).then_some(next)
    }

    /// Returns the counts of read and skipped messages. Parts without a letter are counted only in
    /// a scan of the whole stream.
    pub(crate) fn tally(&self) -> ReadTally {
        let mut tally = if self.is_midway {
            self.assembler.tally
        } else {
            self.assembler.tally_at_end(self.last)
        };
        if !self.selection.reads_whole_stream() || self.only.is_some() {
            tally.orphans = 0;
        }
        tally
    }
}

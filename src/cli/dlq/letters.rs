//! Reads the dead letters of a stream, joins the parts of large ones, and returns the selected ones, in constant memory.
//!
//! The server reads from old to new. To list the newest first, jetsink reads one window of sequences at a time and reverses it.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::io;
use std::iter::successors;

use super::Failure;
use super::previewed::Previewed;
use super::reporter::Reporter;
use super::selection::{Chosen, Selection};
use super::session::Session;
use crate::base::clock::Timestamp;
use crate::base::text::counted;
use crate::dead_letter::{
    Form, ParseError, PartId, Recovered, Summary, is_newer, parse, part, part_number, summarise,
};
use crate::nats::StreamMessage;
use crate::stages::encryption::MessageName;

/// How many dead letters may wait for their next part. A daemon publishes 256 letters side by side. jetsink gives up the letter
/// that has waited longest.
const WAITING: usize = 512;
/// How many sequences after one part jetsink searches for the next, where it does not read the whole stream.
const GAP: u64 = 1024;
/// How many messages before and after a part jetsink searches first for the other parts. Each further search is this many times
/// as wide.
const AROUND: u64 = 8;
/// Messages that are read at a time in such a search.
const FEW: usize = 16;
/// Most bytes of all parts of a dead letter, since they are in memory at once. No server accepts a message of more than 64 MiB.
const LARGEST: usize = 65 << 20;

/// Sequences in the first window. Later windows are larger where many sequences are missing.
const WINDOW: u64 = 500;
/// Bytes of the selected dead letters in a window. A single letter may be larger.
const WINDOW_BYTES: usize = 4 << 20;

/// One dead letter.
#[derive(Clone, Debug)]
pub(super) struct Letter {
    /// Its sequence in the dead-letter stream; that of the first part where it has several.
    pub(super) sequence: u64,
    /// The sequences of its other parts that were found.
    pub(super) others: Vec<u64>,
    /// The part that has to come next; `None` where no part is missing.
    next: Option<PartId>,
    /// Another dead letter claims the same parts. Only one of the two can be genuine.
    shares_parts: bool,
    /// When the dead-letter stream stored it.
    pub(super) stored_at: Timestamp,
    /// What it says.
    pub(super) summary: Summary,
}

/// A dead letter, and the message of the dead-letter stream that holds it. `None` if the dead letter is split over several messages.
pub(super) type Found = (Letter, Option<StreamMessage>);

impl Letter {
    fn new(message: &StreamMessage, summary: Summary) -> Self {
        Self {
            sequence: message.sequence,
            others: Vec::new(),
            next: PartId::after(&message.headers, &message.body),
            shares_parts: false,
            stored_at: message.stored_at,
            summary,
        }
    }

    /// Whether a part is missing.
    pub(super) fn is_incomplete(&self) -> bool {
        match self.summary.form {
            Form::FirstPart => self.next.is_some() || self.others.is_empty(),
            Form::LaterPart => true,
            Form::Json | Form::Original | Form::NatsSinks => false,
        }
    }

    /// The sequences that go when the dead letter is deleted. Parts that two dead letters claim stay: one of the two may be forged,
    /// and the other one must stay complete.
    pub(super) fn own_sequences(&self) -> impl Iterator<Item = u64> {
        let parts = self.others.iter().copied().filter(|_| !self.shares_parts);
        std::iter::once(self.sequence).chain(parts)
    }

    /// The sequence of the last part that was found.
    fn last_found(&self) -> u64 {
        self.others.last().copied().unwrap_or(self.sequence)
    }

    /// The reason code, or the error type where the dead letter has no reason.
    pub(super) fn reason(&self) -> &str {
        self.summary
            .reason
            .as_deref()
            .or(self.summary.error_type.as_deref())
            .unwrap_or("-")
    }

    /// Every stored message of the dead letter. A letter without parts has only `message`, which is read already.
    pub(super) async fn messages(
        &self,
        session: &mut Session,
        message: Option<StreamMessage>,
    ) -> Result<Vec<StreamMessage>, Failure> {
        if let Some(message) = message {
            return Ok(vec![message]);
        }
        if self.is_incomplete() {
            return Err(Failure::Kept(
                "not all of its parts are near it in the stream".into(),
            ));
        }
        let (mut messages, mut bytes) = (Vec::new(), 0);
        for sequence in std::iter::once(&self.sequence).chain(&self.others) {
            let message = session.pages.get(*sequence).await?;
            let gone =
                || Failure::Kept(format!("message {sequence} is not in the stream any more"));
            let message = message.ok_or_else(gone)?;
            bytes += message.body.len();
            if bytes > LARGEST {
                return Err(Failure::Kept(format!(
                    "its parts have more than {LARGEST} bytes"
                )));
            }
            messages.push(message);
        }
        Ok(messages)
    }

    /// The original, as far as the dead letter has it. An encrypted body is opened if the session has
    /// keys.
    pub(super) async fn original(
        &self,
        session: &mut Session,
        message: Option<StreamMessage>,
    ) -> Result<Recovered, Failure> {
        let mut original = self.as_stored(session, message).await?;
        if let Some(sealed) = original.sealed.take_if(|_| session.decryptor.has_keys()) {
            let summary = &original.summary;
            let name = MessageName {
                stream: summary.stream.clone(),
                sequence: summary.stream_sequence,
                stored_at: summary.stored_at.map(|time| time..=time),
            };
            let body = session.decryptor.open(&sealed, &[name]);
            original.body = Some(
                body.map_err(|error| Failure::Kept(error.to_string()))?
                    .into(),
            );
        }
        Ok(original)
    }

    async fn as_stored(
        &self,
        session: &mut Session,
        message: Option<StreamMessage>,
    ) -> Result<Recovered, Failure> {
        let messages = self.messages(session, message).await?;
        let parts: Vec<_> = messages
            .iter()
            .map(|message| part(&message.headers, &message.body))
            .collect();
        parse(&parts).map_err(|error| Failure::Kept(error.to_string()))
    }
}

/// Counts of what was read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    /// Stored messages.
    pub(super) messages: u64,
    /// Messages that are not dead letters.
    pub(super) strangers: u64,
    /// The sequences of the first three of them; 0 = none.
    named: [u64; 3],
    /// Dead letters in a later version of the format, and their parts.
    pub(super) newer: u64,
    /// Dead letters whose later parts are missing.
    unfinished: u64,
    /// Later parts whose first part was not found. The newer window counts a part whose dead letter begins in an older window.
    /// The older window subtracts it again, so the count of one window can be negative.
    orphans: i64,
}

impl Tally {
    /// Dead letters that lack a part, and later parts whose letter was not found.
    pub(super) fn incomplete(&self) -> u64 {
        self.unfinished.saturating_add_signed(self.orphans.max(0))
    }

    /// Remarks for the operator.
    pub(super) fn remarks(&self, stream: &str) -> String {
        let mut text = String::new();
        let [first, ..] = self.named;
        if self.strangers == 1 {
            text.push_str(&format!(
                "message {first} is not a dead letter and was skipped; to delete it: nats stream rmm {stream} {first}\n"
            ));
        } else if self.strangers > 1 {
            let named: Vec<_> = self
                .named
                .iter()
                .filter(|own| **own > 0)
                .map(u64::to_string)
                .collect();
            text.push_str(&format!(
                "{} messages are not dead letters and were skipped, such as {}; to delete one: nats stream rmm {stream} {first}\n",
                self.strangers,
                named.join(", ")
            ));
        }
        if self.unfinished > 0 {
            text.push_str(&format!(
                "parts of {} are missing\n",
                counted(self.unfinished, "dead letter")
            ));
        }
        if self.orphans > 0 {
            text.push_str(&format!(
                "skipped {} whose earlier parts are missing\n",
                counted(self.orphans, "part")
            ));
        }
        if self.newer > 0 {
            text.push_str(&skipped_newer(self.newer));
        }
        text
    }

    fn stranger(&mut self, sequence: u64) {
        self.strangers += 1;
        if let Some(free) = self.named.iter_mut().find(|own| **own == 0) {
            *free = sequence;
        }
    }
}

/// The remark about messages in a later version of the format.
pub(super) fn skipped_newer(count: u64) -> String {
    format!(
        "skipped {} made by a newer jetsink; use that version for such dead letters\n",
        counted(count, "message")
    )
}

/// What the progress of a reader counts.
#[derive(Clone, Copy, Debug)]
enum Measure {
    MessagesRead,
    LettersReturned,
}

/// Reads selected dead letters, the oldest first.
#[derive(Debug)]
pub(super) struct Letters<'a> {
    selection: &'a Selection,
    /// Sequences that the operator has named. If there are any, the selection does not apply.
    named: VecDeque<u64>,
    /// If set, no other dead letter is returned.
    only: Option<&'a Previewed>,
    /// The last sequence that a dead letter may begin at.
    pub(super) last: u64,
    /// jetsink reads later parts up to this sequence.
    parts_up_to: u64,
    /// The next page begins at this sequence and ends at `up_to`.
    next: Option<u64>,
    up_to: u64,
    /// How many messages jetsink may read ahead.
    ahead: usize,
    /// How many messages there are to read, for the progress.
    total: u64,
    /// What the progress counts. `None` for a search on the side, which neither shows progress nor
    /// is stopped.
    measure: Option<Measure>,
    /// Dead letters that were returned.
    returned: u64,
    read: VecDeque<StreamMessage>,
    unfinished: Vec<Letter>,
    /// Dead letters in several parts that are complete.
    whole: VecDeque<Letter>,
    /// The end is not read yet, so the parts that unfinished letters wait for may still come.
    is_midway: bool,
    tally: Tally,
}

impl<'a> Letters<'a> {
    /// The dead letters that the operator has chosen.
    pub(super) async fn chosen(chosen: &'a Chosen, session: &mut Session) -> Result<Self, Failure> {
        let named = chosen.named()?;
        if named.is_empty() {
            return Self::selected(&chosen.selection, session).await;
        }
        let total = u64::try_from(named.len()).unwrap_or(u64::MAX);
        Ok(Self {
            named,
            total,
            ..Self::following(&chosen.selection, 0)
        })
    }

    /// All selected dead letters.
    pub(super) async fn selected(
        selection: &'a Selection,
        session: &mut Session,
    ) -> Result<Self, Failure> {
        let range = selection.range(session).await?;
        Ok(Self::between(selection, range, session))
    }

    /// The dead letters of a preview that are still in the stream.
    pub(super) fn only(
        previewed: &'a Previewed,
        selection: &'a Selection,
        session: &Session,
    ) -> Self {
        let (first, last) = previewed.range();
        let range = (
            first.saturating_sub(AROUND).max(1),
            last.min(session.state.last),
        );
        Self {
            only: Some(previewed),
            total: previewed.len(),
            ..Self::between(selection, range, session)
        }
    }

    /// Makes reading these dead letters a phase of the command, which takes at most `limit` of them.
    pub(super) fn report_as(&mut self, phase: &'static str, limit: u64, session: &mut Session) {
        self.measure = Some(if self.only.is_some() || limit < self.total {
            Measure::LettersReturned
        } else {
            Measure::MessagesRead
        });
        session.reporter.begin(phase, Some(self.total.min(limit)));
    }

    fn report(&self, session: &mut Session) -> io::Result<()> {
        match self.measure {
            Some(Measure::MessagesRead) => session.reporter.so_far(self.tally.messages),
            Some(Measure::LettersReturned) => session.reporter.so_far(self.returned),
            None => Ok(()),
        }
    }

    /// The selected dead letters that begin between two sequences, both included.
    fn between(selection: &'a Selection, (first, last): (u64, u64), session: &Session) -> Self {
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

    /// The dead letters that are stored after a sequence, up to the end that [`Letters::go_on`] sets.
    pub(super) const fn following(selection: &'a Selection, after: u64) -> Self {
        Self {
            selection,
            named: VecDeque::new(),
            only: None,
            last: after,
            parts_up_to: after,
            next: None,
            up_to: after,
            ahead: usize::MAX,
            total: 0,
            measure: None,
            returned: 0,
            read: VecDeque::new(),
            unfinished: Vec::new(),
            whole: VecDeque::new(),
            is_midway: false,
            tally: Tally {
                messages: 0,
                strangers: 0,
                named: [0; 3],
                newer: 0,
                unfinished: 0,
                orphans: 0,
            },
        }
    }

    /// Moves the end to this sequence, since the stream has grown.
    pub(super) fn go_on(&mut self, newest: u64) {
        if newest > self.last {
            self.next = self.next.or_else(|| self.last.checked_add(1));
            (self.last, self.up_to, self.parts_up_to) = (newest, newest, newest);
        }
    }

    /// Reads ahead only as many messages as the command handles in about a second. A slow command would otherwise work on dead
    /// letters that were deleted long ago.
    pub(super) fn at_rate(mut self, rate: Option<u32>) -> Self {
        self.ahead = rate.map_or(self.ahead, |rate| {
            usize::try_from(rate).unwrap_or(usize::MAX)
        });
        self
    }

    /// The next letter; `None` at the end. A named sequence without a dead letter is an error.
    pub(super) async fn next(&mut self, session: &mut Session) -> Result<Option<Found>, Failure> {
        if let Some(sequence) = self.named.pop_front() {
            self.tally.messages += 1;
            self.returned += 1;
            self.report(session)?;
            // Boxed, since `at` calls this function again.
            let found = Box::pin(at(session, sequence)).await?;
            // The operator may have named several parts of one dead letter.
            self.named.retain(|other| !found.0.others.contains(other));
            return Ok(Some(found));
        }
        self.is_midway = true;
        loop {
            if self.measure.is_some() && session.stop.is_cancelled() {
                return Ok(None);
            }
            let (letter, message) = if let Some(letter) = self.whole.pop_front() {
                (letter, None)
            } else if let Some(message) = self.read.pop_front() {
                let found = self.take(message);
                self.report(session)?;
                let Some(found) = found else { continue };
                found
            } else if let Some(from) = self.next_page() {
                let page = session.pages.read(from, self.up_to, self.ahead).await?;
                self.next = page.next;
                self.read.extend(page.messages);
                continue;
            } else {
                self.is_midway = false;
                return Ok(None);
            };
            if !self.selection.fits(&letter.summary, letter.stored_at)
                || self.only.is_some_and(|only| !only.contains(&letter))
            {
                continue;
            }
            if self.selection.needs_headers() {
                let headers = match letter.as_stored(session, message.clone()).await {
                    Err(Failure::Kept(_)) => None,
                    original => original?.headers,
                };
                if !self.selection.fits_headers(headers.as_ref()) {
                    continue;
                }
            }
            self.returned += 1;
            self.report(session)?;
            return Ok(Some((letter, message)));
        }
    }

    /// Where the next page begins. After the range, jetsink reads on only while a letter of the range lacks a part.
    fn next_page(&mut self) -> Option<u64> {
        if self.next.is_none() && self.up_to < self.parts_up_to {
            self.next = Some(self.up_to + 1);
            self.up_to = self.parts_up_to;
        }
        let mut next = self.next?;
        if let Some(only) = self.only.filter(|_| self.unfinished.is_empty()) {
            // Begins a little earlier, to see another dead letter that claims the same parts.
            next = next.max(only.first_from(next)?.saturating_sub(AROUND));
        }
        let is_waiting = |letter: &Letter| {
            letter.sequence <= self.last && next <= letter.last_found().saturating_add(GAP)
        };
        (next <= self.last || self.unfinished.iter().any(is_waiting)).then_some(next)
    }

    fn take(&mut self, message: StreamMessage) -> Option<Found> {
        let is_asked_for = message.sequence <= self.last;
        self.tally.messages += u64::from(is_asked_for);
        let Some(summary) = summarise(&message.headers, &message.body) else {
            match (is_asked_for, is_newer(&message.headers, &message.body)) {
                (true, true) => self.tally.newer += 1,
                (true, false) => self.tally.stranger(message.sequence),
                (false, _) => {}
            }
            return None;
        };
        let letter = Letter::new(&message, summary);
        match letter.summary.form {
            Form::FirstPart => {
                // Dead letters after the range wait too, since they may claim the same parts.
                self.unfinished.push(letter);
                let oldest = (self.unfinished.len() > WAITING).then(|| self.unfinished.remove(0));
                self.tally.unfinished +=
                    u64::from(oldest.is_some_and(|oldest| oldest.sequence <= self.last));
                None
            }
            Form::LaterPart => {
                let has_letter = self.join(&message, letter.next.as_ref());
                self.tally.orphans += match (has_letter, is_asked_for) {
                    (false, true) => 1,
                    (true, false) => -1,
                    (true, true) | (false, false) => 0,
                };
                None
            }
            Form::Json | Form::Original | Form::NatsSinks => {
                is_asked_for.then_some((letter, Some(message)))
            }
        }
    }

    /// Gives the part to every dead letter that expects exactly this part, so a forged letter cannot take it away from the
    /// genuine one. Returns whether a letter of the range expected it.
    fn join(&mut self, message: &StreamMessage, next: Option<&PartId>) -> bool {
        let Some(id) = PartId::of(&message.headers, &message.body) else {
            return false;
        };
        let (mut expecting, others): (Vec<_>, Vec<_>) = std::mem::take(&mut self.unfinished)
            .into_iter()
            .partition(|letter| letter.next.as_ref() == Some(&id));
        self.unfinished = others;
        let count = expecting.len();
        let has_letter = expecting.iter().any(|letter| letter.sequence <= self.last);
        for letter in &mut expecting {
            letter.others.push(message.sequence);
            letter.next = next.cloned();
            letter.shares_parts |= count > 1;
        }
        let (whole, unfinished): (Vec<_>, Vec<_>) = expecting
            .into_iter()
            .partition(|letter| letter.next.is_none());
        self.unfinished.extend(unfinished);
        self.whole.extend(
            whole
                .into_iter()
                .filter(|letter| letter.sequence <= self.last),
        );
        has_letter
    }

    /// Counts of what was read.
    pub(super) fn tally(&self) -> Tally {
        let lacks_parts = |letter: &&Letter| !self.is_midway && letter.sequence <= self.last;
        let unfinished = self.unfinished.iter().filter(lacks_parts).count();
        Tally {
            unfinished: self.tally.unfinished + u64::try_from(unfinished).unwrap_or(0),
            orphans: if self.selection.sees_all() && self.only.is_none() {
                self.tally.orphans
            } else {
                0
            },
            ..self.tally
        }
    }
}

/// Calls `tell` for at most `limit` selected dead letters, the newest first.
pub(super) async fn newest_first(
    session: &mut Session,
    selection: &Selection,
    limit: u64,
    mut tell: impl FnMut(&mut Reporter, Letter) -> io::Result<()>,
) -> Result<Tally, Failure> {
    let (first, mut high) = selection.range(session).await?;
    let total = high
        .saturating_add(1)
        .saturating_sub(first)
        .min(session.state.messages);
    session.reporter.begin("reading", Some(total));
    let (mut tally, mut left, mut width) = (Tally::default(), limit, WINDOW);
    while high >= first && high > 0 && left > 0 && !session.stop.is_cancelled() {
        let low = first.max((high + 1).saturating_sub(width));
        let mut letters = Letters {
            tally,
            measure: Some(Measure::MessagesRead),
            ..Letters::between(selection, (low, high), session)
        };
        let (mut window, mut bytes) = (Vec::new(), 0);
        while let Some((letter, message)) = letters.next(session).await? {
            window.push(letter);
            bytes += message.map_or(0, |message| message.weight());
            if bytes > WINDOW_BYTES && high > low {
                break;
            }
        }
        if bytes > WINDOW_BYTES && high > low {
            width = (width / 2).max(1);
            continue;
        }
        let is_sparse =
            letters.tally.messages - tally.messages < WINDOW / 4 && bytes < WINDOW_BYTES / 8;
        width = if is_sparse {
            width.saturating_mul(4)
        } else {
            width
        };
        tally = letters.tally();
        high = low - 1;
        window.sort_by_key(|letter| Reverse(letter.sequence));
        for letter in window
            .into_iter()
            .take(usize::try_from(left).unwrap_or(usize::MAX))
        {
            tell(&mut session.reporter, letter)?;
            left -= 1;
        }
    }
    // The dead letters of these parts may be among the messages that were not read.
    let is_whole = high < first || high == 0;
    Ok(if is_whole {
        tally
    } else {
        Tally {
            orphans: 0,
            ..tally
        }
    })
}

/// The dead letter at a sequence. For a letter in several parts, `sequence` may be that of any part.
pub(super) async fn at(session: &mut Session, sequence: u64) -> Result<Found, Failure> {
    let Some(message) = session.pages.get(sequence).await? else {
        return Err(Failure::refused(format!(
            "stream {} has no message {sequence}; if that is the sequence of the original, jetsink dlq ls --original-sequence \
             {sequence} finds its dead letter",
            session.pages.stream()
        )));
    };
    let Some(summary) = summarise(&message.headers, &message.body) else {
        if is_newer(&message.headers, &message.body) {
            return Err(Failure::refused(format!(
                "dead letter {sequence}: {}",
                ParseError::Newer
            )));
        }
        return Err(Failure::refused(format!(
            "message {sequence} is not a dead letter; to see it: nats stream get {} {sequence}",
            session.pages.stream()
        )));
    };
    let alone = Letter::new(&message, summary);
    if !alone.is_incomplete() {
        return Ok((alone, Some(message)));
    }
    // The parts of other dead letters can be in between, so the first part is further away from a part with a high number.
    let number = part_number(&message.headers)
        .and_then(|number| u64::try_from(number).ok())
        .unwrap_or(1);
    let widest = GAP * (number - 1).max(1);
    drop(message);
    let everything = Selection::default();
    for reach in successors(Some(AROUND), |reach| {
        (*reach < widest).then(|| widest.min(reach * AROUND))
    }) {
        let (first, last) = (
            sequence.saturating_sub(reach).max(1),
            sequence.saturating_add(reach),
        );
        let around = Letters::between(&everything, (first, last), session);
        let mut letters = Letters {
            ahead: FEW,
            ..around
        };
        while let Some((letter, _)) = letters.next(session).await? {
            if letter.sequence == sequence || letter.others.contains(&sequence) {
                return Ok((letter, None));
            }
        }
    }
    Ok((alone, None))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dead_letter::{Letter as Record, Part, RecordSettings, SizeBudget, chain, render};
    use crate::message::envelope::Headers;
    use crate::testing::builders::{envelope, too_large};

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

    fn read(
        selection: &Selection,
        messages: impl IntoIterator<Item = StreamMessage>,
    ) -> Letters<'_> {
        let mut letters = Letters::following(selection, u64::MAX);
        for message in messages {
            assert!(letters.take(message).is_none(), "a part alone is no letter");
        }
        letters
    }

    #[test]
    fn parts_are_joined_and_what_is_missing_is_counted() {
        let everything = Selection::default();
        let letters = read(&everything, parts(1));
        assert_eq!(
            (letters.whole[0].sequence, &letters.whole[0].others),
            (1, &vec![2, 3])
        );
        assert_eq!(letters.tally().incomplete(), 0);
        let letters = read(&everything, parts(1).into_iter().skip(1));
        assert_eq!((letters.whole.len(), letters.tally().incomplete()), (0, 2));
        let letters = read(&everything, parts(1).into_iter().take(2));
        assert_eq!((letters.whole.len(), letters.tally().incomplete()), (0, 1));
    }

    /// One of the two dead letters may be forged. After either of them is deleted, the other one must still be complete.
    #[test]
    fn parts_that_two_letters_wait_for_go_with_neither() {
        let everything = Selection::default();
        let mut messages = parts(2);
        messages.insert(
            0,
            StreamMessage {
                sequence: 1,
                ..messages[0].clone()
            },
        );
        let letters = read(&everything, messages);
        assert_eq!(
            letters
                .whole
                .iter()
                .map(|letter| letter.sequence)
                .collect::<Vec<_>>(),
            [1, 2]
        );
        assert!(
            letters
                .whole
                .iter()
                .all(|letter| letter.shares_parts && letter.others == [3, 4])
        );
    }

    #[test]
    fn letters_that_wait_for_parts_are_bounded() {
        let everything = Selection::default();
        let first = parts(1).remove(0);
        let many = (1..=1000).map(|sequence| StreamMessage {
            sequence,
            ..first.clone()
        });
        let letters = read(&everything, many);
        assert_eq!(
            (letters.unfinished.len(), letters.tally().incomplete()),
            (WAITING, 1000)
        );
    }
}

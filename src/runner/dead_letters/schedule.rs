//! Decides which dead letter is published next. Pure: the caller passes the time.
//!
//! Letters start oldest first. One failure does not show whether the letter or the stream is to
//! blame: the stream can refuse one letter for its size and confirm all others. So each failed
//! letter has its own growing delay. While the stream confirms nothing, one letter at a time is
//! tried, also with growing delays. New letters and failed letters have separate delays, so letters
//! that fail again and again do not hold up the new ones.
//!
//! A newer letter must not be the one that finds the stream working again, because it would
//! overtake all others. So each such try follows a try of the oldest failed letter.

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_message::envelope::Identity;
use tokio::time::Instant;

use super::waiting_letter::WaitingLetter;

/// The backoff of one group of letters: the new letters, or the failed letters.
struct PublishBackoff {
    /// Failures in a row. 0 means that the stream confirms.
    failures: u32,
    /// The earliest time of the next try. A try that began before this time and fails is not
    /// counted as another failure, since dead letters that are published together fail together.
    next: Instant,
    in_flight: usize,
}

impl PublishBackoff {
    fn may_begin(&self, now: Instant) -> bool {
        self.failures == 0 || (self.in_flight == 0 && self.next <= now)
    }

    /// Returns the time at which a dead letter that is due at `due` can be tried. Returns `None` if
    /// the result of another try must come first.
    fn next_wake(&self, due: Instant) -> Option<Instant> {
        if self.failures == 0 {
            Some(due)
        } else {
            (self.in_flight == 0).then(|| due.max(self.next))
        }
    }

    fn note_success(&mut self, now: Instant) {
        if self.failures > 0 {
            self.failures = 0;
            self.next = now;
        }
    }
}

/// Whether the oldest failed letter must be tried before any other letter starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldestFirst {
    NotNeeded,
    Needed,
    InFlight(Identity),
}

/// Why a publish has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TryKind {
    First,
    Retry,
    /// The oldest failed letter goes ahead of a newer letter that is due.
    AheadOfNewer,
}

/// The letters that wait for a publish.
pub(super) struct PublishSchedule {
    untried: BTreeMap<Identity, WaitingLetter>,
    /// The letters that have failed, sorted by the time of their next try.
    failed: BTreeMap<(Instant, Identity), WaitingLetter>,
    first_tries: PublishBackoff,
    retries: PublishBackoff,
    oldest_first: OldestFirst,
}

impl PublishSchedule {
    pub(super) fn new(now: Instant) -> Self {
        let pace = || PublishBackoff {
            failures: 0,
            next: now,
            in_flight: 0,
        };
        Self {
            untried: BTreeMap::new(),
            failed: BTreeMap::new(),
            first_tries: pace(),
            retries: pace(),
            oldest_first: OldestFirst::NotNeeded,
        }
    }

    /// Adds a letter. A letter that has failed is not tried before `due`.
    pub(super) fn insert(&mut self, letter: WaitingLetter, due: Instant) {
        let identity = letter.rejected.identity();
        if letter.state.failures == 0 {
            self.untried.insert(identity, letter);
        } else {
            self.failed.insert((due, identity), letter);
        }
    }

    /// Takes the next letter that can start now.
    pub(super) fn take_next(&mut self, now: Instant) -> Option<(WaitingLetter, TryKind)> {
        let (identity, kind) = self.next_due(now)?;
        match self.oldest_first {
            OldestFirst::NotNeeded => {}
            OldestFirst::InFlight(_) => return None,
            OldestFirst::Needed => match self.oldest_failed() {
                Some((due, oldest)) if oldest < identity => {
                    self.oldest_first = OldestFirst::InFlight(oldest);
                    let letter = self.failed.remove(&(due, oldest))?;
                    return Some((letter, TryKind::AheadOfNewer));
                }
                Some(_) => self.oldest_first = OldestFirst::InFlight(identity),
                None => self.oldest_first = OldestFirst::NotNeeded,
            },
        }
        self.pace(kind)?.in_flight += 1;
        let letter = if kind == TryKind::First {
            self.untried.pop_first()?.1
        } else {
            self.failed.pop_first()?.1
        };
        Some((letter, kind))
    }

    /// Returns the letter to publish next: the older of the due retry and the due new letter.
    fn next_due(&self, now: Instant) -> Option<(Identity, TryKind)> {
        let mut next = None;
        if let Some((due, identity)) = self.failed.keys().next()
            && *due <= now
            && self.retries.may_begin(now)
        {
            next = Some((*identity, TryKind::Retry));
        }
        if let Some(identity) = self.untried.keys().next()
            && self.first_tries.may_begin(now)
            && next.is_none_or(|(retry, _)| *identity < retry)
        {
            next = Some((*identity, TryKind::First));
        }
        next
    }

    /// Returns the key of the oldest failed letter whose failure may lie with the stream.
    fn oldest_failed(&self) -> Option<(Instant, Identity)> {
        self.failed
            .iter()
            .filter(|(_, letter)| !letter.state.has_own_problem)
            .map(|(key, _)| *key)
            .min_by_key(|(_, identity)| *identity)
    }

    /// Returns the backoff that applies to this kind of try, if any.
    const fn pace(&mut self, kind: TryKind) -> Option<&mut PublishBackoff> {
        match kind {
            TryKind::First => Some(&mut self.first_tries),
            TryKind::Retry => Some(&mut self.retries),
            TryKind::AheadOfNewer => None,
        }
    }

    /// Returns the time at which the next publish can start, if nothing else happens before.
    pub(super) fn next_wake(&self) -> Option<Instant> {
        if matches!(self.oldest_first, OldestFirst::InFlight(_)) {
            return None;
        }
        let next_retry = self
            .failed
            .first_key_value()
            .and_then(|((due, _), _)| self.retries.next_wake(*due));
        let first = if self.untried.is_empty() {
            None
        } else {
            self.first_tries.next_wake(self.first_tries.next)
        };
        next_retry.into_iter().chain(first).min()
    }

    /// Ends a try, whatever its result. Returns whether the other letters have waited for it.
    pub(super) fn end_try(&mut self, identity: Identity, kind: TryKind) -> bool {
        if let Some(pace) = self.pace(kind) {
            pace.in_flight = pace.in_flight.saturating_sub(1);
        }
        let was_oldest = self.oldest_first == OldestFirst::InFlight(identity);
        if was_oldest {
            self.oldest_first = OldestFirst::NotNeeded;
        }
        was_oldest
    }

    /// Resets the backoffs after a confirmation. If the confirmed letter `was_oldest`, the stream
    /// works again, so all letters that failed because of the stream become due.
    pub(super) fn note_success(&mut self, was_oldest: bool, now: Instant) {
        self.first_tries.note_success(now);
        self.retries.note_success(now);
        if was_oldest {
            for ((due, _), letter) in std::mem::take(&mut self.failed) {
                let due = if letter.state.has_own_problem {
                    due
                } else {
                    now
                };
                self.insert(letter, due);
            }
        }
    }

    /// Notes a failure that can concern all letters. Returns whether it has delayed the next try:
    /// letters that are published together count as one failure.
    pub(super) fn note_stream_failure(
        &mut self,
        kind: TryKind,
        began: Instant,
        now: Instant,
        delay_after: impl FnOnce(u32) -> Duration,
    ) -> bool {
        if kind != TryKind::AheadOfNewer && self.oldest_first == OldestFirst::NotNeeded {
            self.oldest_first = OldestFirst::Needed;
        }
        let Some(pace) = self.pace(kind).filter(|pace| began >= pace.next) else {
            return false;
        };
        pace.failures = pace.failures.saturating_add(1);
        pace.next = now + delay_after(pace.failures);
        true
    }

    /// Returns whether the stream has failed more than once in a row, so that new letters will wait
    /// long.
    pub(super) const fn is_stream_failing(&self) -> bool {
        self.first_tries.failures > 1
    }

    /// The letters that make no progress.
    pub(super) fn stalled(&self) -> impl Iterator<Item = &WaitingLetter> + Clone {
        let untried = (self.first_tries.failures > 0).then(|| self.untried.values());
        untried.into_iter().flatten().chain(self.failed.values())
    }

    /// Takes the `wanted` ones of the [stalled](Self::stalled) letters.
    pub(super) fn take_stalled(
        &mut self,
        wanted: impl Fn(&WaitingLetter) -> bool,
    ) -> Vec<WaitingLetter> {
        let mut taken = take_from(&mut self.failed, &wanted);
        if self.first_tries.failures > 0 {
            taken.extend(take_from(&mut self.untried, &wanted));
        }
        taken
    }

    pub(super) fn letters_mut(&mut self) -> impl Iterator<Item = &mut WaitingLetter> {
        self.failed.values_mut().chain(self.untried.values_mut())
    }

    pub(super) fn len(&self) -> usize {
        self.untried.len() + self.failed.len()
    }
}

fn take_from<K: Ord>(
    letters: &mut BTreeMap<K, WaitingLetter>,
    wanted: impl Fn(&WaitingLetter) -> bool,
) -> Vec<WaitingLetter> {
    let (taken, others): (BTreeMap<_, _>, _) = std::mem::take(letters)
        .into_iter()
        .partition(|(_, letter)| wanted(letter));
    *letters = others;
    taken.into_values().collect()
}

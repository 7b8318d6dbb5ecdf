//! Tracks the destinations (URLs, topics, tables) that store nothing while others do
//! (docs/internals/guarantees.md#failed-writes). This file reads no clock: the caller passes the time.
//!
//! A failure *counts* against a destination only if it has a *witness*: a message that the sink
//! stored elsewhere since the previous failure (adr/0027). After a few counted failures the
//! destination is *failing*: its messages wait, and a single message is sent from time to time as a
//! *trial*. One stored message clears the destination.
//!
//! The evidence is *conclusive* once the failure rate of the sink's other messages, measured on
//! their first tries, cannot explain the counted failures. If the wait limit has passed too,
//! jetsink *gives up*, and the waiting messages become dead letters.
//!
//! `Destination::default()` stands for the whole sink.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jetsink_diagnostics::Detail;
use tokio::time::Instant;

use super::evidence::{Evidence, FirstTries, FirstTryStats};
use super::fault::Destination;
use super::next_step::EVIDENCE_STEP;
use super::verdict::{Case, Ground, Pressure, RetryRules, Verdict};

/// After this many counted failures in a row, the messages of a destination wait for its trials.
const FAILURES_TO_SUSPEND: u32 = 3;
/// The failures of a destination are remembered for this time, or for the limit if that is longer.
const MIN_ENTRY_LIFETIME: Duration = Duration::from_secs(300);
/// The most destinations in the table. Forgetting a destination only delays its verdict.
const MAX_DESTINATIONS: usize = 10_000;

/// The conclusion from a destination's failures so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DestinationState {
    /// Too few failures have counted, or the sink has a single destination.
    Unsuspected,
    /// The destination stores nothing while others do.
    Failing,
    /// Chance cannot explain the failures, and `delivery.give_up_after` has passed.
    PastLimit(Verdict),
}

/// How a destination has failed to store a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// An error that does not say whether the message or the destination is the cause.
    Unclear,
    /// The destination reports that it is down, or throttles the request.
    Busy,
    /// This many requests are still without a response. Each of them counts once.
    Unresponsive(usize),
}

/// The destinations whose last try has failed.
#[derive(Debug)]
pub struct DestinationTracker {
    entries: BTreeMap<Destination, DestinationFailures>,
    /// The destinations that are failing or past the limit. Each write takes a copy.
    failing: Arc<BTreeSet<Destination>>,
    /// The earliest time from which a wait is measured.
    clock_start: Instant,
}

/// The failures of one destination since it last stored a message.
#[derive(Debug)]
struct DestinationFailures {
    /// The first failure since the destination last stored a message.
    since: Instant,
    /// The first unclear failure since the last [`Symptom::Busy`].
    unclear_since: Option<Instant>,
    last_failure: Instant,
    /// The last error of a request, for the messages that are not sent at all.
    last_error: Option<Detail>,
    evidence: Evidence,
    /// How many requests without a response have been counted.
    counted_without_response: usize,
    /// The last failure that confirmed [`DestinationState::PastLimit`].
    given_up: Option<(Instant, Verdict)>,
    /// A further message has failed since then, so the cause was not one bad message.
    is_confirmed: bool,
    trials: u32,
    /// The time of the next trial if that trial can add evidence.
    early_trial: Instant,
    /// The time of the next trial according to the normal backoff.
    next_trial: Instant,
}

impl DestinationTracker {
    pub fn new(now: Instant) -> Self {
        Self {
            entries: BTreeMap::new(),
            failing: Arc::default(),
            clock_start: now,
        }
    }

    /// The start of the process, or the end of the last total outage.
    pub const fn clock_start(&self) -> Instant {
        self.clock_start
    }

    /// Restarts every wait. Called when an outage of the whole sink has ended.
    pub const fn restart_clock(&mut self, now: Instant) {
        self.clock_start = now;
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub const fn failing(&self) -> &Arc<BTreeSet<Destination>> {
        &self.failing
    }

    pub fn is_failing(&self, destination: Destination) -> bool {
        self.failing.contains(&destination)
    }

    /// Returns the destination's state without noting a failure. Used for failures that are no
    /// evidence, such as the failure of a whole batch.
    pub fn state(&self, destination: Destination) -> DestinationState {
        if self.is_failing(destination) {
            DestinationState::Failing
        } else {
            DestinationState::Unsuspected
        }
    }

    /// Clears a destination that has stored a message.
    pub fn forget(&mut self, destination: Destination) {
        if self.entries.remove(&destination).is_some() && self.is_failing(destination) {
            Arc::make_mut(&mut self.failing).remove(&destination);
        }
    }

    /// Excludes a write's failed first tries from the failure rate with which their own destination
    /// is compared. Otherwise a broken destination would make its failures look normal.
    pub fn observe(&mut self, tries: &FirstTries) {
        for (destination, weight) in tries.failures() {
            if let Some(entry) = self.entries.get_mut(&destination) {
                entry.evidence.leave_out(weight);
            }
        }
    }

    /// Notes the failure of a single message, and returns the new state of its destination.
    /// `first_tries` has the statistics of the whole sink.
    pub fn note_failure(
        &mut self,
        destination: Destination,
        symptom: Symptom,
        first_tries: &mut FirstTryStats,
        rules: &RetryRules,
        now: Instant,
    ) -> DestinationState {
        if destination == Destination::default() {
            return DestinationState::Unsuspected;
        }
        self.make_room(destination, rules, now);
        let entry = self
            .entries
            .entry(destination)
            .or_insert_with(|| DestinationFailures::new(now));
        let is_counted = entry.note_failure(symptom, first_tries, now);
        if entry.evidence.counted() < FAILURES_TO_SUSPEND {
            return DestinationState::Unsuspected;
        }
        if !self.failing.contains(&destination) {
            Arc::make_mut(&mut self.failing).insert(destination);
        }
        let case = entry.case(rules, self.clock_start);
        match rules.judge(case, Pressure::None, now) {
            Some(verdict) if is_counted => {
                entry.given_up = Some((now, verdict));
                DestinationState::PastLimit(verdict)
            }
            Some(_) | None => DestinationState::Failing,
        }
    }

    /// Keeps the error of a failure that [`note_failure`](Self::note_failure) has noted.
    pub fn note_error(&mut self, destination: Destination, error: &Detail) {
        if let Some(entry) = self.entries.get_mut(&destination) {
            entry.last_error = Some(error.clone());
        }
    }

    pub fn last_error(&self, destination: Destination) -> Option<&Detail> {
        self.entries.get(&destination)?.last_error.as_ref()
    }

    /// Forgets the destination if its failures are long past, and others if the table is full.
    fn make_room(&mut self, destination: Destination, rules: &RetryRules, now: Instant) {
        // While a message waits, trials keep the entry current.
        let lifetime = rules.limit(Ground::Destination).unwrap_or_default();
        let lifetime = lifetime
            .max(MIN_ENTRY_LIFETIME)
            .max(rules.max_delay.saturating_mul(2));
        let is_stale =
            |entry: &DestinationFailures| now.duration_since(entry.last_failure) > lifetime;
        if self.entries.get(&destination).is_some_and(is_stale) {
            self.forget(destination);
        }
        if self.entries.len() < MAX_DESTINATIONS {
            return;
        }
        let mut by_age: Vec<_> = self
            .entries
            .iter()
            .map(|(destination, entry)| (entry.last_failure, *destination))
            .collect();
        by_age.sort_unstable();
        for (_, destination) in by_age.into_iter().take(MAX_DESTINATIONS / 2) {
            self.forget(destination);
        }
    }

    /// Returns what the failures of the destination show, if its last try has failed.
    pub fn case(&self, destination: Destination, rules: &RetryRules) -> Option<Case> {
        Some(
            self.entries
                .get(&destination)?
                .case(rules, self.clock_start),
        )
    }

    /// Whether the next failure of the destination would not count, since nothing was stored since
    /// the last one.
    pub fn lacks_witness(&self, destination: Destination, first_tries: &FirstTryStats) -> bool {
        self.entries
            .get(&destination)
            .is_some_and(|entry| !first_tries.has_witness(&entry.evidence, Destination::default()))
    }

    /// Whether the verdict about some destination can only advance if another message is stored.
    pub fn any_awaits_witness(
        &self,
        first_tries: &FirstTryStats,
        rules: &RetryRules,
        now: Instant,
    ) -> bool {
        self.entries.values().any(|entry| {
            entry.wants_evidence(rules, self.clock_start, now)
                && !first_tries.has_witness(&entry.evidence, Destination::default())
        })
    }

    /// Notes that a message of the destination has become a dead letter to free its memory.
    pub fn note_given_up(&mut self, destination: Destination, verdict: Verdict, now: Instant) {
        if let Some(entry) = self.entries.get_mut(&destination) {
            entry.given_up = Some((now, verdict));
        }
    }

    /// Returns the verdict on the destination, if jetsink has given up on it `since` this time. It
    /// covers the messages that were waiting for the destination then.
    pub fn given_up(&self, destination: Destination, since: Instant) -> Option<Verdict> {
        let (time, verdict) = self.entries.get(&destination)?.given_up?;
        (since <= time).then_some(verdict)
    }

    /// As [`given_up`](Self::given_up), at the first failure of a message that was only queued. That
    /// failure confirms that the destination is broken.
    pub fn confirm_given_up(
        &mut self,
        destination: Destination,
        since: Instant,
    ) -> Option<Verdict> {
        let verdict = self.given_up(destination, since)?;
        self.entries.get_mut(&destination)?.is_confirmed = true;
        Some(verdict)
    }

    /// The verdict and the last error of each [confirmed](Self::confirm_given_up) destination, by
    /// its order key.
    pub fn confirmed(&self) -> BTreeMap<u64, (Verdict, Arc<str>)> {
        let confirmed = self.failing.iter().filter_map(|destination| {
            let entry = self.entries.get(destination)?;
            let (_, verdict) = entry.given_up.filter(|_| entry.is_confirmed)?;
            let error = entry.last_error.as_deref().unwrap_or_default();
            Some((destination.as_order_key()?, (verdict, error.into())))
        });
        confirmed.collect()
    }

    /// Begins a trial of the destination if a trial is due. Otherwise the error says when the next
    /// trial is due. `delay_of` gives the backoff delay for a step of `delivery.retry`.
    pub fn begin_trial(
        &mut self,
        destination: Destination,
        first_tries: &FirstTryStats,
        rules: &RetryRules,
        now: Instant,
        delay_of: impl Fn(u32) -> Duration,
    ) -> Result<(), Instant> {
        let Some(entry) = self.entries.get_mut(&destination) else {
            return Ok(());
        };
        let wants_evidence = entry.wants_evidence(rules, self.clock_start, now);
        let has_witness = first_tries.has_witness(&entry.evidence, Destination::default());
        let due = if wants_evidence && has_witness {
            entry.early_trial.min(entry.next_trial)
        } else {
            entry.next_trial
        };
        if now < due {
            return Err(due);
        }
        entry.trials = entry.trials.saturating_add(1);
        entry.early_trial = now + delay_of(EVIDENCE_STEP);
        entry.next_trial = now + delay_of(entry.trials);
        Ok(())
    }
}

impl DestinationFailures {
    fn new(now: Instant) -> Self {
        Self {
            since: now,
            unclear_since: None,
            last_failure: now,
            last_error: None,
            evidence: Evidence::default(),
            counted_without_response: 0,
            given_up: None,
            is_confirmed: false,
            trials: 0,
            early_trial: now,
            next_trial: now,
        }
    }

    /// Adds a failure to the evidence. Returns whether the failure counts against the destination.
    fn note_failure(
        &mut self,
        symptom: Symptom,
        first_tries: &mut FirstTryStats,
        now: Instant,
    ) -> bool {
        self.last_failure = now;
        self.unclear_since = match symptom {
            Symptom::Unclear | Symptom::Unresponsive(_) => self.unclear_since.or(Some(now)),
            Symptom::Busy => None,
        };
        let whole_sink = Destination::default();
        let has_witness = first_tries.has_witness(&self.evidence, whole_sink);
        if !has_witness && self.evidence.counted() == 0 {
            // The comparison begins with the last failure before the first witness. After a restart
            // thousands of the destination's own messages can fail before any other arrives.
            self.evidence = Evidence::default();
        }
        if let Symptom::Unresponsive(requests) = symptom
            && has_witness
            && !self.evidence.is_conclusive()
        {
            if self.counted_without_response >= requests {
                return false;
            }
            self.counted_without_response += 1;
        }
        first_tries.assess(&mut self.evidence, whole_sink)
    }

    /// Returns whether another counted failure is needed to give up: to make the evidence
    /// conclusive, or as the last try after the deadline. A wait without a deadline needs no
    /// evidence.
    fn wants_evidence(&self, rules: &RetryRules, clock_start: Instant, now: Instant) -> bool {
        let case = self.case(rules, clock_start);
        let deadline = rules.deadline(case.ground, case.since);
        deadline.is_some_and(|deadline| deadline <= now || !case.is_proven)
    }

    /// Where "down" and "slow down" have a limit, all failures count towards it. Otherwise only
    /// the unclear ones do.
    fn case(&self, rules: &RetryRules, clock_start: Instant) -> Case {
        let (ground, since) = match self.unclear_since {
            Some(since) if rules.limit(Ground::Busy).is_none() => (Ground::Destination, since),
            Some(_) | None => (Ground::Busy, self.since),
        };
        Case {
            ground,
            since: since.max(clock_start),
            is_proven: self.evidence.is_conclusive(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GiveUpAfter;

    const SECOND: Duration = Duration::from_secs(1);

    /// A sink at which one tenant fails once a second.
    struct Sink {
        destinations: DestinationTracker,
        first_tries: FirstTryStats,
        rules: RetryRules,
        now: Instant,
    }

    fn tenant() -> Destination {
        Destination::named("tenant")
    }

    impl Sink {
        fn new(limit: Option<Duration>) -> Self {
            let now = Instant::now();
            let setting = limit.map(GiveUpAfter::Limit);
            Self {
                destinations: DestinationTracker::new(now),
                first_tries: FirstTryStats::default(),
                rules: RetryRules {
                    max_attempts: 5,
                    max_delay: 30 * SECOND,
                    give_up_after: setting,
                    ..RetryRules::default()
                },
                now,
            }
        }

        /// After how many seconds the tenant is given up, if within `seconds`.
        fn fail(&mut self, seconds: u32, symptom: Symptom, others_store: bool) -> Option<u32> {
            (0..seconds).find(|_| {
                let mut tries = FirstTries::default();
                tries.add(Destination::named("other"), others_store);
                self.first_tries.observe(&tries);
                let state = self.destinations.note_failure(
                    tenant(),
                    symptom,
                    &mut self.first_tries,
                    &self.rules,
                    self.now,
                );
                self.now += SECOND;
                matches!(state, DestinationState::PastLimit(_))
            })
        }
    }

    #[test]
    fn a_destination_is_given_up_when_the_limit_has_ended_and_chance_is_no_explanation() {
        for (limit, symptom, others_store, expected) in [
            (None, Symptom::Unclear, true, Some(600)),
            (None, Symptom::Busy, true, None),
            (Some(60), Symptom::Busy, true, Some(60)),
            (Some(1), Symptom::Busy, true, Some(18)),
            (Some(1), Symptom::Unclear, false, None),
            (Some(60), Symptom::Unresponsive(48), true, Some(60)),
            (Some(60), Symptom::Unresponsive(8), true, None),
        ] {
            let mut sink = Sink::new(limit.map(|limit| limit * SECOND));
            let found = sink.fail(5_000, symptom, others_store);
            assert_eq!(found, expected, "{limit:?} {symptom:?} {others_store}");
        }
    }

    #[test]
    fn the_wait_restarts_after_a_success_an_outage_a_long_silence_or_a_slow_down() {
        let interruptions: [fn(&mut Sink); 4] = [
            |sink| sink.destinations.forget(tenant()),
            |sink| sink.destinations.restart_clock(sink.now),
            |sink| sink.now += 700 * SECOND,
            |sink| assert_eq!(sink.fail(1, Symptom::Busy, true), None),
        ];
        for interrupt in interruptions {
            let mut sink = Sink::new(None);
            assert_eq!(sink.fail(590, Symptom::Unclear, true), None);
            interrupt(&mut sink);
            assert_eq!(sink.fail(5_000, Symptom::Unclear, true), Some(600));
        }
    }

    #[test]
    fn the_table_is_bounded() {
        let mut sink = Sink::new(None);
        for number in 0..3 * MAX_DESTINATIONS {
            sink.destinations.note_failure(
                Destination::named(&number.to_string()),
                Symptom::Unclear,
                &mut sink.first_tries,
                &sink.rules,
                sink.now,
            );
        }
        assert!(sink.destinations.entries.len() <= MAX_DESTINATIONS);
    }
}

//! Decides whether a message is the cause of its own failures, when the errors do not say
//! (adr/0027).
//!
//! A failure *counts* only if another message, its *witness*, was stored at the same destination
//! since the previous try. Even then the destination may just be unreliable. So [`FirstTryStats`]
//! measures how often other messages fail on their first try, and [`Evidence`] computes how likely
//! a good message is to fail so many times in a row at that failure rate.
//!
//! If nearly every message has its own destination, no witness would ever come, so the message is
//! compared with the whole sink. `Destination::default()` stands for a sink with a single
//! destination.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::fault::Destination;

/// A message is to blame if a good message would fail as often with less than this probability.
/// jetsink promises 10⁻⁹; the margin allows for repeating the test after each try.
const CONCLUSIVE_PROBABILITY: f64 = 1e-10;
/// More successes than this between two tries add no certainty.
const MAX_WEIGHT: f64 = 128.0;
/// How many destinations of stored messages are remembered.
const RECENT_DESTINATIONS: usize = 64;
/// A destination that has had more messages than this must provide its own witnesses, even if most
/// other destinations get only one message.
const MAX_UNSHARED_MESSAGES: usize = 3;
/// The most destinations with a tally. At this number all tallies are dropped, which only delays
/// verdicts.
const MAX_WATCHED: usize = 10_000;

/// The results of the first tries in one write. A try counts as a first try until the message has
/// failed by itself, rather than as part of a failed batch.
#[derive(Debug, Default)]
pub struct FirstTries {
    stored: u32,
    failed: u32,
    /// The destination of each try, and whether it was stored. Empty if the sink has a single
    /// destination.
    destinations: Vec<(Destination, bool)>,
}

/// Running totals of stored and failed first tries. Each write adds 1 in total, however large it
/// is, because its messages can fail for one common cause.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct FirstTryTally {
    stored: f64,
    failed: f64,
}

/// A destination at which a message has failed.
#[derive(Clone, Copy, Debug, Default)]
struct WatchedDestination {
    tally: FirstTryTally,
    /// The number of messages that are known to have gone to this destination.
    messages: usize,
}

/// The results of a sink's first tries, with which a failing message is compared.
#[derive(Debug, Default)]
pub struct FirstTryStats {
    whole_sink: FirstTryTally,
    watched: BTreeMap<Destination, WatchedDestination>,
    /// The destinations of the most recently stored messages.
    recent: VecDeque<Destination>,
}

/// The evidence against one message or destination.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Evidence {
    /// The tallies of the destination and of the whole sink at the last counted failure, or at the
    /// first failure. The time from there to the next counted failure is an *interval*.
    baseline: Option<(FirstTryTally, FirstTryTally)>,
    /// The number of failures that had a witness.
    counted: u32,
    /// The fewest successes between two counted failures. Each of these intervals gets this weight,
    /// so that a good period does not outweigh a bad one that follows.
    weight: f64,
    /// The ratio of failed to stored first tries, summed over the intervals.
    odds: f64,
}

impl FirstTries {
    pub fn add(&mut self, destination: Destination, is_stored: bool) {
        self.stored += u32::from(is_stored);
        self.failed += u32::from(!is_stored);
        if destination != Destination::default() {
            self.destinations.push((destination, is_stored));
        }
    }

    /// The destination of each failed try, with the weight of that try.
    pub(super) fn failures(&self) -> impl Iterator<Item = (Destination, f64)> {
        let weight = 1.0 / f64::from(self.stored + self.failed).max(1.0);
        let failed = self.destinations.iter().filter(|(_, is_stored)| !is_stored);
        failed.map(move |(destination, _)| (*destination, weight))
    }
}

impl FirstTryTally {
    fn add(&mut self, stored: u32, failed: u32) {
        let tries = f64::from(stored + failed).max(1.0);
        self.stored += f64::from(stored) / tries;
        self.failed += f64::from(failed) / tries;
    }
}

impl FirstTryStats {
    /// Notes the first tries of a write.
    pub fn observe(&mut self, tries: &FirstTries) {
        self.whole_sink.add(tries.stored, tries.failed);
        let mut counts: BTreeMap<Destination, (u32, u32)> = BTreeMap::new();
        for (destination, is_stored) in &tries.destinations {
            if self.watched.contains_key(destination) {
                let (stored, failed) = counts.entry(*destination).or_default();
                *(if *is_stored { stored } else { failed }) += 1;
            }
            if *is_stored {
                if self.recent.len() == RECENT_DESTINATIONS {
                    self.recent.pop_front();
                }
                self.recent.push_back(*destination);
            }
        }
        for (destination, (stored, failed)) in counts {
            if let Some(watched) = self.watched.get_mut(&destination) {
                watched.tally.add(stored, failed);
                watched.messages += usize::try_from(stored).unwrap_or_default();
            }
        }
    }

    /// Whether the next failure of the message would count.
    pub fn has_witness(&self, evidence: &Evidence, destination: Destination) -> bool {
        self.since_baseline(evidence, destination)
            .is_some_and(|interval| interval.stored > 0.0)
    }

    /// Notes that the message has failed alone with an unclear error. Returns whether this counts
    /// against it.
    pub fn assess(&mut self, evidence: &mut Evidence, destination: Destination) -> bool {
        let interval = self.since_baseline(evidence, destination);
        if interval.is_some_and(|interval| interval.stored == 0.0) {
            return false;
        }
        evidence.baseline = Some((
            self.watch(destination, evidence.baseline.is_none()),
            self.whole_sink,
        ));
        let Some(interval) = interval else {
            return false;
        };
        let weight = interval.stored.clamp(1.0, MAX_WEIGHT);
        evidence.weight = if evidence.counted == 0 {
            weight
        } else {
            evidence.weight.min(weight)
        };
        evidence.odds += interval.failed / interval.stored;
        evidence.counted = evidence.counted.saturating_add(1);
        true
    }

    /// Returns the first tries since the evidence's baseline, at the destination or in the whole
    /// sink. Returns `None` if there is no baseline yet, or if the destination's tally was dropped.
    fn since_baseline(
        &self,
        evidence: &Evidence,
        destination: Destination,
    ) -> Option<FirstTryTally> {
        let (at_destination, in_whole_sink) = evidence.baseline?;
        let mut range = (in_whole_sink, self.whole_sink);
        if destination != Destination::default() {
            let watched = self.watched.get(&destination)?;
            if watched.messages > MAX_UNSHARED_MESSAGES || !self.are_destinations_mostly_unique() {
                range = (at_destination, watched.tally);
            }
        }
        let (before, now) = range;
        let interval = FirstTryTally {
            stored: now.stored - before.stored,
            failed: now.failed - before.failed,
        };
        (interval.stored >= 0.0 && interval.failed >= 0.0).then_some(interval)
    }

    /// Whether a template gives nearly every message another destination, as `/orders/{payload.id}`
    /// does.
    fn are_destinations_mostly_unique(&self) -> bool {
        let distinct = self.recent.iter().collect::<BTreeSet<_>>().len();
        4 * distinct >= 3 * self.recent.len()
    }

    /// Starts to keep a tally for the destination if it has none, and returns the tally.
    fn watch(&mut self, destination: Destination, is_new_message: bool) -> FirstTryTally {
        if destination == Destination::default() {
            return self.whole_sink;
        }
        if self.watched.len() >= MAX_WATCHED && !self.watched.contains_key(&destination) {
            self.watched.clear();
        }
        let watched = self
            .watched
            .entry(destination)
            .or_insert_with(|| WatchedDestination {
                tally: FirstTryTally::default(),
                messages: self
                    .recent
                    .iter()
                    .filter(|recent| **recent == destination)
                    .count(),
            });
        watched.messages += usize::from(is_new_message);
        watched.tally
    }
}

impl Evidence {
    /// The failures that count against the message.
    pub const fn counted(&self) -> u32 {
        self.counted
    }

    /// Leaves a failed first try of this weight out of the comparison with the whole sink.
    pub(super) fn leave_out(&mut self, weight: f64) {
        if let Some((_, whole_sink)) = &mut self.baseline {
            // A little less, so that rounding never makes the rest negative.
            whole_sink.failed += weight * 0.999;
        }
    }

    /// Whether chance cannot explain these failures.
    pub(crate) fn is_conclusive(&self) -> bool {
        self.probability_by_chance() < CONCLUSIVE_PROBABILITY
    }

    /// The probability that a good message fails as often in a row. The failure rate of the
    /// destination is only estimated, so each failure of the message raises the estimate for the
    /// next one (Laplace's rule of succession).
    fn probability_by_chance(&self) -> f64 {
        let failed = self.odds * self.weight;
        let tries = f64::from(self.counted) * self.weight + failed;
        (0..self.counted)
            .map(f64::from)
            .map(|before| (failed + before + 1.0) / (tries + before + 2.0))
            .product()
    }
}

#[cfg(test)]
impl Evidence {
    /// This many counted failures, each after one stored write.
    pub(super) const fn with_counted(counted: u32) -> Self {
        Self {
            baseline: None,
            counted,
            weight: 1.0,
            odds: 0.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANYWHERE: &str = "";

    fn destination(name: &str) -> Destination {
        if name == ANYWHERE {
            Destination::default()
        } else {
            Destination::named(name)
        }
    }

    /// Notes a write with one message.
    fn write(stats: &mut FirstTryStats, name: &str, is_stored: bool) {
        let mut tries = FirstTries::default();
        tries.add(destination(name), is_stored);
        stats.observe(&tries);
    }

    /// After how many counted failures a message for `name` is to blame, if `between` happens
    /// between its tries.
    fn verdict_after(name: &str, mut between: impl FnMut(&mut FirstTryStats)) -> Option<u32> {
        let (mut stats, mut evidence) = (FirstTryStats::default(), Evidence::default());
        for _ in 0..1000 {
            stats.assess(&mut evidence, destination(name));
            if evidence.is_conclusive() {
                return Some(evidence.counted());
            }
            between(&mut stats);
        }
        None
    }

    fn tries(stored: usize, failed: usize) -> impl FnMut(&mut FirstTryStats) {
        move |stats| (0..stored + failed).for_each(|number| write(stats, ANYWHERE, number < stored))
    }

    #[test]
    fn the_more_first_tries_fail_the_more_failures_it_takes() {
        let needed = [(1000, 0), (10, 0), (1, 0), (90, 10), (50, 50), (10, 90)]
            .map(|(stored, failed)| verdict_after(ANYWHERE, tries(stored, failed)).unwrap());
        assert_eq!(needed, [5, 8, 18, 11, 34, 220]);
    }

    #[test]
    fn without_another_stored_message_nothing_is_decided() {
        assert_eq!(verdict_after(ANYWHERE, tries(0, 0)), None);
        assert_eq!(verdict_after(ANYWHERE, tries(0, 5)), None);
    }

    #[test]
    fn a_large_batch_is_one_observation() {
        let batch = |stats: &mut FirstTryStats| {
            let mut tries = FirstTries::default();
            (0..1000).for_each(|_| tries.add(Destination::default(), true));
            stats.observe(&tries);
        };
        assert_eq!(
            verdict_after(ANYWHERE, batch),
            verdict_after(ANYWHERE, tries(1, 0))
        );
    }

    #[test]
    fn only_the_same_destination_is_a_witness_unless_each_message_has_its_own() {
        let others = |stats: &mut FirstTryStats| {
            ["b", "c"]
                .into_iter()
                .for_each(|name| write(stats, name, true))
        };
        assert_eq!(verdict_after("a", others), None);
        assert!(verdict_after("b", others).is_some());
        let mut number = 0;
        let each_its_own = |stats: &mut FirstTryStats| {
            number += 1;
            write(stats, &format!("/orders/{number}"), true);
        };
        assert!(verdict_after("/orders/0", each_its_own).is_some());
    }

    #[test]
    fn a_destination_at_which_many_messages_fail_is_not_their_own() {
        let mut number = 0;
        let one_tenant_is_down = |stats: &mut FirstTryStats| {
            number += 1;
            write(stats, &format!("/tenants/{number}"), true);
            write(stats, "/tenants/0", false);
            stats.assess(&mut Evidence::default(), destination("/tenants/0"));
        };
        assert_eq!(verdict_after("/tenants/0", one_tenant_is_down), None);
    }

    /// Sums the probabilities of all ways in which a good message gets a verdict. The worst case is
    /// assumed: the message is tried again right after each success.
    #[test]
    #[cfg(feature = "_full-tests")]
    fn chance_explains_a_verdict_less_than_once_in_a_billion() {
        for rate in [0.05, 0.1, 0.3, 0.5, 0.7, 0.8, 0.9] {
            // The probability that the message has failed at each try so far, by the number of
            // failed first tries.
            let mut undecided = vec![0.0; 4000];
            undecided[0] = rate;
            let mut blamed = 0.0;
            for counted in 1..=300 {
                let mut carried = 0.0;
                let mut may_be_conclusive = true;
                for (failed, probability) in (0..).zip(&mut undecided) {
                    carried = carried * rate + *probability;
                    *probability = carried * (1.0 - rate) * rate;
                    let evidence = Evidence {
                        baseline: None,
                        counted,
                        weight: 1.0,
                        odds: f64::from(failed),
                    };
                    may_be_conclusive = may_be_conclusive && evidence.is_conclusive();
                    if may_be_conclusive {
                        blamed += std::mem::take(probability);
                    }
                }
            }
            assert!(
                blamed > 0.0 && blamed < 1e-9,
                "{blamed:e} at a failure rate of {rate}"
            );
        }
    }
}

//! Checks the invariants on the journal of a run.
//!
//! | | |
//! |---|---|
//! | I1 | Nothing is settled without proof: a commit, a dead letter or a skip. |
//! | I2 | In the end every message is in the sink, in the dead-letter stream, or skipped and acknowledged. |
//! | I3 | No rejected or skipped message reaches a sink. |
//! | I4 | The messages in memory stay within their limit. |
//! | I5 | Each delivery is settled at most once. Sending the same settlement again does not count. |
//! | I6 | A bad message never harms a good one. |
//! | I7 | The daemon works, says that it is not ready or stands by, or has ended. |
//! | I8 | A message leaves the memory only when it is stored or skipped, has its dead letter, was given back while the stream still has it, or is counted as lost. |
//! | I9 | No good message gets a dead letter, whether the sink fails at random, throttles, or reports an outage as it reports a bad message. |
//! | I10 | With a sink that works, every good message is stored within a bound, if good messages keep coming and the waiting ones fit the window. |
//! | I11 | With `strict`, messages are first stored in order, also across crashes, unless a daemon reports that it gave up. |
//! | I12 | With `give_up_after`, the messages for healthy destinations are stored within a bound and get no dead letter, while other destinations refuse, hang, throttle or are down, also across restarts that leave room for witnesses. |
//! | I13 | With a sink that has keys and one daemon, the messages of each key are first stored in order, however the sink fails. Each key ends in its last state, also with several daemons, lost connections and a killed server. |
//! | I14 | Refused messages delay good ones by at most `give_up_after`, and are sent only a few times. An outage that ends before that costs only 16 dead letters, also across restarts. |
//! | I15 | Where URLs or keys keep their order, with or without `strict`, a message is stored only when each older message of its key is stored or has its dead letter, unless that message was missing in a catch-up that the daemon gave up, or was refused just after a restart. |
//!
//! I9 and I10 have seeds of their own (`blame.rs`), without crashes. So do I12 (`destinations.rs`),
//! with the real driver and pacer, I13 (`keys.rs`, `last_state.rs`), I14 (`bursts.rs`, `repairs.rs`)
//! and I15 (`held_keys.rs`).

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "each invariant reads the few steps that it is about"
)]

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::hash::Hash;
use std::time::Duration;

use jetsink_base::reason::ReasonCode;
use jetsink_delivery::SettlementKind;
use jetsink_doubles::{Entry, Step};
use jetsink_message::envelope::Identity;

/// What may happen in a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expectations {
    /// Messages that the checks reject.
    pub(crate) bad: HashSet<Identity>,
    /// Messages that the sink refuses. They may be stored or dead-lettered.
    pub(crate) doomed: HashSet<Identity>,
    /// Messages that the transform skips.
    pub(crate) skipped: HashSet<Identity>,
    /// After this many deliveries a message may be dead-lettered as a suspected crash.
    pub(crate) crash_limit: u64,
    /// The durable's own limit of deliveries.
    pub(crate) max_deliver: Option<u64>,
    /// How long a daemon may say that it is ready while messages wait and it makes no progress.
    pub(crate) time_limit: Duration,
    /// The stream may remove messages that are not settled. So a daemon must ask the stream before it gives a message back.
    pub(crate) stream_may_remove: bool,
    /// The run is over and everything had time: nothing may be left.
    pub(crate) complete: bool,
}

/// A broken invariant.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    /// Which one, `I1` to `I15`.
    pub(crate) invariant: &'static str,
    /// What broke it.
    pub(crate) detail: String,
    /// The message, if it is about one.
    pub(crate) identity: Option<Identity>,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.invariant, self.detail)
    }
}

/// Every invariant.
pub(crate) fn check(entries: &[Entry], expectations: &Expectations) -> Vec<Violation> {
    let mut violations = proof_before_settlement(entries, expectations);
    violations.extend(nothing_lost(entries, expectations));
    violations.extend(nothing_rejected_is_stored(entries, expectations));
    violations.extend(in_hand_is_bounded(entries));
    violations.extend(one_settlement_each(entries));
    violations.extend(good_ones_pass(entries, expectations));
    violations.extend(never_idle_in_silence(entries, expectations));
    if expectations.stream_may_remove {
        violations.extend(memory_is_kept(entries, expectations));
    }
    violations
}

/// I11: messages with the same `lane` are first stored in the order of the stream.
pub(crate) fn order_is_kept<Lane: Eq + Hash>(
    entries: &[Entry],
    lane: impl Fn(Identity) -> Lane,
) -> Vec<Violation> {
    let (mut stored, mut newest) = (HashSet::new(), HashMap::new());
    let mut violations = Vec::new();
    for entry in entries {
        if let Step::Committed { identity } = entry.step
            && stored.insert(identity)
            && let Some(before) = newest.insert(lane(identity), identity)
            && before > identity
        {
            let detail = format!("{identity} was stored after {before}");
            violations.push(about("I11", identity, detail));
        }
    }
    violations
}

/// I13: without `strict`, messages with the same `key` are first stored in the order of the stream.
pub(crate) fn key_order_is_kept<Key: Eq + Hash>(
    entries: &[Entry],
    key: impl Fn(Identity) -> Key,
) -> Vec<Violation> {
    let mut violations = order_is_kept(entries, key);
    for violation in &mut violations {
        violation.invariant = "I13";
    }
    violations
}

/// The result of I15.
#[derive(Debug, Default)]
pub(crate) struct Overtakings {
    pub(crate) violations: Vec<Violation>,
    /// How many messages were overtaken because they were missing in an abandoned catch-up.
    pub(crate) exempt: usize,
}

/// I15: a message is stored only when each older message with the same `key` is stored or has its
/// dead letter. One daemon runs at a time. A daemon in `gave_up` has abandoned a catch-up, so it may
/// overtake an earlier daemon's message that it did not get before the newer one.
///
/// The first message that a daemon stores can be its test of whether the sink refuses everything. It
/// may pass messages that this daemon has tried, and is then acknowledged only after their letters.
pub(crate) fn keys_wait_for_letters<Key: Eq + Hash>(
    entries: &[Entry],
    key: impl Fn(Identity) -> Key,
    gave_up: &HashSet<u32>,
) -> Overtakings {
    let mut open: HashMap<Key, BTreeSet<Identity>> = HashMap::new();
    let mut first_receivers = HashMap::new();
    let mut arrivals = HashMap::new();
    let mut running = 0;
    // The sequences that the daemon has tried, until it stores a message.
    let mut tried = None;
    let mut tests = HashSet::new();
    let mut found = Overtakings::default();
    for (position, entry) in entries.iter().enumerate() {
        match entry.step {
            Step::Started { daemon, .. } => (running, tried) = (daemon, Some(HashSet::new())),
            Step::Wrote {
                ref sequences,
                committed: 0,
            } => {
                tried
                    .iter_mut()
                    .for_each(|tried| tried.extend(sequences.iter().copied()));
            }
            Step::Settled {
                identity,
                kind: SettlementKind::Ack,
                ..
            } if tests.remove(&identity) => {
                for older in open.entry(key(identity)).or_default().range(..identity) {
                    let detail =
                        format!("{identity} was acknowledged before the letter of {older}");
                    found.violations.push(about("I15", *older, detail));
                }
            }
            Step::Stored { identity } => {
                open.entry(key(identity)).or_default().insert(identity);
            }
            Step::Delivered {
                identity, daemon, ..
            } => {
                first_receivers.entry(identity).or_insert(daemon);
                arrivals.entry((daemon, identity)).or_insert(position);
            }
            Step::DeadLettered { identity, .. } => {
                open.entry(key(identity)).or_default().remove(&identity);
            }
            Step::Committed { identity } => {
                let open = open.entry(key(identity)).or_default();
                open.remove(&identity);
                let arrival = |message| arrivals.get(&(running, message)).unwrap_or(&usize::MAX);
                let tried = tried.take().unwrap_or_default();
                for older in open.range(..identity) {
                    let was_missing = first_receivers
                        .get(older)
                        .is_some_and(|first| *first != running)
                        && arrival(*older) > arrival(identity);
                    if was_missing && gave_up.contains(&running) {
                        found.exempt += 1;
                    } else if running > 0 && tried.contains(&older.sequence) {
                        tests.insert(identity);
                    } else {
                        let detail = format!("{identity} has overtaken {older}");
                        found.violations.push(about("I15", *older, detail));
                    }
                }
            }
            _ => {}
        }
    }
    found
}

fn about(invariant: &'static str, identity: Identity, detail: String) -> Violation {
    Violation {
        invariant,
        detail,
        identity: Some(identity),
    }
}

/// I1: no settlement without proof, except the acknowledgement of a skipped message.
fn proof_before_settlement(entries: &[Entry], expectations: &Expectations) -> Vec<Violation> {
    let (mut stored, mut dead) = (HashSet::new(), HashSet::new());
    let mut violations = Vec::new();
    for entry in entries {
        match &entry.step {
            Step::Committed { identity } => drop(stored.insert(*identity)),
            Step::DeadLettered { identity, .. } => drop(dead.insert(*identity)),
            Step::Settled { identity, kind, .. } => {
                let proved = match kind {
                    SettlementKind::Ack => {
                        stored.contains(identity)
                            || dead.contains(identity)
                            || expectations.skipped.contains(identity)
                    }
                    SettlementKind::Term { .. } => dead.contains(identity),
                    SettlementKind::Nak { .. } => true,
                };
                if !proved {
                    violations.push(about(
                        "I1",
                        *identity,
                        format!("{identity} {kind:?} without proof"),
                    ));
                }
            }
            _ => {}
        }
    }
    violations
}

/// I2: when the run is over, every message is in the sink, in the dead-letter stream, or skipped
/// and acknowledged. I1 checks the acknowledged ones.
fn nothing_lost(entries: &[Entry], expectations: &Expectations) -> Vec<Violation> {
    if !expectations.complete {
        return Vec::new();
    }
    let mut open = BTreeSet::new();
    for entry in entries {
        match &entry.step {
            Step::Stored { identity } => drop(open.insert(*identity)),
            Step::Removed { identity }
            | Step::Committed { identity }
            | Step::DeadLettered { identity, .. } => {
                open.remove(identity);
            }
            Step::Settled {
                identity,
                kind: SettlementKind::Ack,
                ..
            } if expectations.skipped.contains(identity) => drop(open.remove(identity)),
            Step::Exhausted { identity, count }
                if expectations.max_deliver.is_some_and(|most| *count >= most) =>
            {
                open.remove(identity);
            }
            _ => {}
        }
    }
    open.into_iter()
        .map(|identity| about("I2", identity, format!("{identity} is nowhere")))
        .collect()
}

/// I3: nothing rejected or skipped reaches a sink.
fn nothing_rejected_is_stored(entries: &[Entry], expectations: &Expectations) -> Vec<Violation> {
    let stored = entries.iter().filter_map(|entry| match &entry.step {
        Step::Committed { identity } => Some(*identity),
        _ => None,
    });
    stored
        .filter(|identity| {
            expectations.bad.contains(identity) || expectations.skipped.contains(identity)
        })
        .map(|identity| {
            about(
                "I3",
                identity,
                format!("{identity} was rejected or skipped, and is stored"),
            )
        })
        .collect()
}

/// I4: what is in memory stays bounded.
fn in_hand_is_bounded(entries: &[Entry]) -> Vec<Violation> {
    let mut limits = HashMap::new();
    let mut violations = Vec::new();
    for entry in entries {
        match &entry.step {
            Step::Started {
                daemon,
                in_hand_limit,
            } => drop(limits.insert(*daemon, *in_hand_limit)),
            Step::InFlight { daemon, deliveries } => {
                let limit = limits.get(daemon).copied().unwrap_or(0);
                if *deliveries > limit {
                    let detail =
                        format!("daemon {daemon} has {deliveries} in memory, {limit} at most");
                    violations.push(Violation {
                        invariant: "I4",
                        detail,
                        identity: None,
                    });
                }
            }
            _ => {}
        }
    }
    violations
}

/// I5: at most one settlement for each delivery. Sending the same settlement again does not count. A killed server may use the
/// same reply subject for a second delivery, which then has a settlement too.
fn one_settlement_each(entries: &[Entry]) -> Vec<Violation> {
    let mut deliveries: HashMap<_, usize> = HashMap::new();
    let mut settlements: BTreeMap<_, (Identity, Vec<SettlementKind>)> = BTreeMap::new();
    for entry in entries {
        match &entry.step {
            Step::Delivered {
                reply, incarnation, ..
            } => {
                *deliveries.entry((incarnation.0, reply)).or_default() += 1;
            }
            Step::Settled {
                identity,
                reply,
                incarnation,
                kind,
                ..
            } => {
                let (_, kinds) = settlements
                    .entry((incarnation.0, reply))
                    .or_insert((*identity, Vec::new()));
                if !kinds.contains(kind) {
                    kinds.push(*kind);
                }
            }
            _ => {}
        }
    }
    settlements
        .into_iter()
        .filter(|(delivery, (_, kinds))| {
            kinds.len() > deliveries.get(delivery).copied().unwrap_or(0)
        })
        .map(|(_, (identity, kinds))| {
            about(
                "I5",
                identity,
                format!("{identity} was settled as {kinds:?}"),
            )
        })
        .collect()
}

/// I6: one bad message never costs a good one.
fn good_ones_pass(entries: &[Entry], expectations: &Expectations) -> Vec<Violation> {
    let mut counts: HashMap<Identity, u64> = HashMap::new();
    let mut violations = Vec::new();
    for entry in entries {
        match &entry.step {
            Step::Delivered {
                identity, count, ..
            } => {
                let highest = counts.entry(*identity).or_default();
                *highest = (*highest).max(*count);
            }
            Step::DeadLettered { identity, reason } => {
                let own_fault =
                    expectations.bad.contains(identity) || expectations.doomed.contains(identity);
                let count = counts.get(identity).copied().unwrap_or(0);
                let suspected =
                    *reason == ReasonCode::SuspectedCrash && count >= expectations.crash_limit;
                if !own_fault && !suspected {
                    let detail = format!(
                        "good {identity} is dead-lettered: {reason}, delivered {count} times"
                    );
                    violations.push(about("I6", *identity, detail));
                }
            }
            _ => {}
        }
    }
    violations
}

/// I7: a daemon works, says that it is not ready, or has ended; it never idles silently.
fn never_idle_in_silence(entries: &[Entry], expectations: &Expectations) -> Vec<Violation> {
    let mut idle_since: BTreeMap<u32, Duration> = BTreeMap::new();
    let mut violations = Vec::new();
    for entry in entries {
        match &entry.step {
            // A write that stores nothing is work all the same: it is tried again, with growing delays.
            Step::Wrote { .. }
            | Step::Committed { .. }
            | Step::DeadLettered { .. }
            | Step::Settled { .. } => {
                idle_since.clear();
            }
            Step::Ended { daemon } => drop(idle_since.remove(daemon)),
            Step::Readiness {
                daemon,
                ready,
                backlog,
            } => {
                if !ready || *backlog == 0 {
                    idle_since.remove(daemon);
                    continue;
                }
                let since = *idle_since.entry(*daemon).or_insert(entry.at);
                if entry.at.saturating_sub(since) > expectations.time_limit {
                    let detail = format!(
                        "daemon {daemon} is ready and idle since {since:?}, backlog {backlog}"
                    );
                    violations.push(Violation {
                        invariant: "I7",
                        detail,
                        identity: None,
                    });
                    idle_since.remove(daemon);
                }
            }
            _ => {}
        }
    }
    violations
}

/// I8: a message leaves the memory of a daemon only when it is stored, skipped, dead-lettered, given
/// back while the stream still has it, or counted as lost.
fn memory_is_kept(entries: &[Entry], expectations: &Expectations) -> Vec<Violation> {
    let mut memory: HashMap<u32, BTreeSet<Identity>> = HashMap::new();
    let mut safe = expectations.skipped.clone();
    let mut removed = HashSet::new();
    let mut violations = Vec::new();
    for entry in entries {
        match &entry.step {
            Step::TakenIn { identity, daemon } => {
                memory.entry(*daemon).or_default().insert(*identity);
            }
            Step::StillStored { identity, daemon } => {
                memory.entry(*daemon).or_default().remove(identity);
            }
            Step::Removed { identity } => drop(removed.insert(*identity)),
            Step::Committed { identity } | Step::DeadLettered { identity, .. } => {
                safe.insert(*identity);
            }
            Step::Stopped { daemon, unfinished } => {
                let left = memory.remove(daemon).unwrap_or_default();
                let lost: Vec<_> = left
                    .into_iter()
                    .filter(|own| removed.contains(own) && !safe.contains(own))
                    .collect();
                if let Some(first) = lost.first().filter(|_| lost.len() > *unfinished) {
                    let detail = format!("daemon {daemon} lost {lost:?} and counted {unfinished}");
                    violations.push(about("I8", *first, detail));
                }
            }
            // The daemon was killed, so it could not count.
            Step::Ended { daemon } => drop(memory.remove(daemon)),
            _ => {}
        }
    }
    violations
}

/// I9: no good message gets a dead letter, for whatever reason. For runs in which nothing crashes.
pub(crate) fn no_good_dead_letter(entries: &[Entry], bad: &HashSet<Identity>) -> Vec<Violation> {
    let blamed = entries.iter().filter_map(|entry| match &entry.step {
        Step::DeadLettered { identity, reason } if !bad.contains(identity) => Some(about(
            "I9",
            *identity,
            format!("good {identity} is dead-lettered: {reason}"),
        )),
        _ => None,
    });
    blamed.collect()
}

/// I10: with a sink that works from `works_since` on, every good message is stored within `bound`.
pub(crate) fn stored_in_time(
    entries: &[Entry],
    bad: &HashSet<Identity>,
    works_since: Duration,
    bound: Duration,
) -> Vec<Violation> {
    let mut published = BTreeMap::new();
    let mut stored = HashMap::new();
    for entry in entries {
        match &entry.step {
            Step::Stored { identity } if !bad.contains(identity) => {
                published.insert(*identity, entry.at);
            }
            Step::Committed { identity } => drop(stored.entry(*identity).or_insert(entry.at)),
            _ => {}
        }
    }
    let late = published.into_iter().filter_map(|(identity, at)| {
        let took = stored
            .get(&identity)
            .map(|stored| stored.saturating_sub(at.max(works_since)));
        let detail =
            || format!("good {identity} is stored after {took:?}, and not within {bound:?}");
        took.is_none_or(|took| took > bound)
            .then(|| about("I10", identity, detail()))
    });
    late.collect()
}

/// The journal of a run, with only the messages that the violations are about.
pub(crate) fn trace(entries: &[Entry], violations: &[Violation]) -> String {
    let about: HashSet<_> = violations
        .iter()
        .filter_map(|violation| violation.identity)
        .take(3)
        .collect();
    let mut text = String::new();
    for entry in entries {
        let shown = match &entry.step {
            Step::Stored { identity }
            | Step::Removed { identity }
            | Step::Delivered { identity, .. }
            | Step::TakenIn { identity, .. }
            | Step::StillStored { identity, .. }
            | Step::Settled { identity, .. }
            | Step::Exhausted { identity, .. }
            | Step::Committed { identity }
            | Step::DeadLettered { identity, .. } => about.contains(identity),
            Step::Wrote { sequences, .. } => about
                .iter()
                .any(|identity| sequences.contains(&identity.sequence)),
            Step::Started { .. } | Step::Stopped { .. } | Step::Ended { .. } | Step::Note(_) => {
                true
            }
            Step::InFlight { .. } | Step::Readiness { .. } => about.is_empty(),
        };
        if shown {
            text.push_str(&format!("{entry}\n"));
        }
    }
    text
}

mod tests {
    use bytes::Bytes;
    use jetsink_base::clock::Timestamp;
    use jetsink_message::envelope::Incarnation;

    use super::*;

    fn identity(sequence: u64) -> Identity {
        Identity {
            sequence,
            stored_at: Timestamp(1),
        }
    }

    fn entries(steps: Vec<Step>) -> Vec<Entry> {
        steps
            .into_iter()
            .enumerate()
            .map(|(second, step)| Entry {
                at: Duration::from_secs(second as u64),
                step,
            })
            .collect()
    }

    fn broken(steps: Vec<Step>, expectations: &Expectations) -> Vec<&'static str> {
        check(&entries(steps), expectations)
            .iter()
            .map(|violation| violation.invariant)
            .collect()
    }

    fn delivered(sequence: u64, count: u64) -> Step {
        Step::Delivered {
            identity: identity(sequence),
            reply: Bytes::from(format!("{sequence}.{count}")),
            incarnation: Incarnation(1),
            count,
            daemon: 0,
        }
    }

    fn settled(sequence: u64, count: u64, kind: SettlementKind) -> Step {
        Step::Settled {
            identity: identity(sequence),
            reply: Bytes::from(format!("{sequence}.{count}")),
            incarnation: Incarnation(1),
            kind,
            daemon: 0,
        }
    }

    fn expectations() -> Expectations {
        Expectations {
            crash_limit: 3,
            time_limit: Duration::from_secs(2),
            complete: true,
            ..Expectations::default()
        }
    }

    #[test]
    fn a_good_run_breaks_nothing() {
        let steps = vec![
            Step::Stored {
                identity: identity(1),
            },
            delivered(1, 1),
            Step::Committed {
                identity: identity(1),
            },
            settled(1, 1, SettlementKind::Ack),
            settled(1, 1, SettlementKind::Ack),
        ];
        assert_eq!(broken(steps, &expectations()), Vec::<&str>::new());
    }

    #[test]
    fn a_skipped_message_must_be_acknowledged_and_not_stored() {
        let skipping = Expectations {
            skipped: HashSet::from([identity(1)]),
            ..expectations()
        };
        let after_delivery = |last: Option<Step>| {
            let stored = Step::Stored {
                identity: identity(1),
            };
            let steps = [stored, delivered(1, 1)].into_iter().chain(last);
            broken(steps.collect(), &skipping)
        };
        let committed = Step::Committed {
            identity: identity(1),
        };
        assert!(after_delivery(Some(settled(1, 1, SettlementKind::Ack))).is_empty());
        assert_eq!(after_delivery(None), ["I2"]);
        assert_eq!(after_delivery(Some(committed)), ["I3"]);
    }

    #[test]
    fn a_good_message_that_is_blamed_or_late_is_noticed() {
        let (second, nobody) = (Duration::from_secs(1), HashSet::new());
        let published = |sequence| Step::Stored {
            identity: identity(sequence),
        };
        let blamed = Step::DeadLettered {
            identity: identity(2),
            reason: ReasonCode::SuspectedCrash,
        };
        let journal = entries(vec![
            published(1),
            published(2),
            blamed,
            Step::Committed {
                identity: identity(1),
            },
        ]);
        assert_eq!(no_good_dead_letter(&journal, &nobody).len(), 1);
        assert_eq!(
            stored_in_time(&journal, &nobody, Duration::ZERO, 2 * second).len(),
            2
        );
        let bad = HashSet::from([identity(2)]);
        assert!(no_good_dead_letter(&journal, &bad).is_empty());
        assert!(stored_in_time(&journal, &bad, second, 2 * second).is_empty());
    }

    #[test]
    fn an_abandoned_catch_up_excuses_only_the_overtaking_of_a_missing_message() {
        let to = |daemon, sequence| Step::Delivered {
            identity: identity(sequence),
            reply: Bytes::new(),
            incarnation: Incarnation(0),
            count: 1,
            daemon,
        };
        for (deliveries, gave_up, expected) in [
            (vec![to(1, 1), to(2, 2)], 2, (0, 1)),
            (vec![to(1, 1), to(2, 2)], 1, (1, 0)),
            (vec![to(1, 1), to(2, 1), to(2, 2)], 2, (1, 0)),
            (vec![to(2, 2)], 2, (1, 0)),
        ] {
            let mut steps = vec![
                Step::Stored {
                    identity: identity(1),
                },
                Step::Started {
                    daemon: 2,
                    in_hand_limit: 10,
                },
            ];
            steps.extend(deliveries);
            steps.push(Step::Committed {
                identity: identity(2),
            });
            let found = keys_wait_for_letters(&entries(steps), |_| (), &HashSet::from([gave_up]));
            assert_eq!((found.violations.len(), found.exempt), expected);
        }
    }

    #[test]
    fn each_invariant_is_noticed_when_broken() {
        let ack = SettlementKind::Ack;
        let nak = SettlementKind::Nak { delay: None };
        let stored = || Step::Stored {
            identity: identity(1),
        };
        let committed = || Step::Committed {
            identity: identity(1),
        };
        assert_eq!(
            broken(vec![settled(1, 1, ack)], &expectations()),
            ["I1", "I5"]
        );
        assert_eq!(broken(vec![stored()], &expectations()), ["I2"]);
        let bad = Expectations {
            bad: HashSet::from([identity(1)]),
            ..expectations()
        };
        assert_eq!(broken(vec![stored(), committed()], &bad), ["I3"]);
        let started = Step::Started {
            daemon: 0,
            in_hand_limit: 2,
        };
        assert_eq!(
            broken(
                vec![
                    started,
                    Step::InFlight {
                        daemon: 0,
                        deliveries: 3
                    }
                ],
                &expectations()
            ),
            ["I4"]
        );
        let twice = vec![
            delivered(1, 1),
            committed(),
            settled(1, 1, nak),
            settled(1, 1, ack),
        ];
        assert_eq!(broken(twice, &expectations()), ["I5"]);
        let dead = |reason| Step::DeadLettered {
            identity: identity(1),
            reason,
        };
        assert_eq!(
            broken(vec![dead(ReasonCode::AttemptsExhausted)], &expectations()),
            ["I6"]
        );
        let early = vec![delivered(1, 2), dead(ReasonCode::SuspectedCrash)];
        assert_eq!(broken(early, &expectations()), ["I6"]);
        let due = vec![delivered(1, 3), dead(ReasonCode::SuspectedCrash)];
        assert_eq!(broken(due, &expectations()), Vec::<&str>::new());
        let idle = (0..5)
            .map(|_| Step::Readiness {
                daemon: 0,
                ready: true,
                backlog: 1,
            })
            .collect();
        assert_eq!(broken(idle, &expectations()), ["I7"]);
        let lost = vec![
            Step::TakenIn {
                identity: identity(1),
                daemon: 0,
            },
            Step::Removed {
                identity: identity(1),
            },
            Step::Stopped {
                daemon: 0,
                unfinished: 0,
            },
        ];
        let limited = Expectations {
            stream_may_remove: true,
            ..expectations()
        };
        assert_eq!(broken(lost, &limited), ["I8"]);
        let honest = (0..5)
            .map(|_| Step::Readiness {
                daemon: 0,
                ready: false,
                backlog: 1,
            })
            .collect();
        assert_eq!(broken(honest, &expectations()), Vec::<&str>::new());
    }
}

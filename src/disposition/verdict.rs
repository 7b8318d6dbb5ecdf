//! Decides when a message whose write has failed becomes a dead letter
//! (docs/internals/guarantees.md#failed-writes). This file reads no clock: the caller passes the time.
//!
//! [`RetryRules::limit`] is the table of waits, and [`RetryRules::judge`] applies it. Nothing else
//! makes a [`Verdict`], so the other files only gather evidence and schedule tries.

use std::time::Duration;

use tokio::time::Instant;

use super::give_up::{DEFAULT_LIMIT, Exemption, GiveUpAfter, PartialOutages};

/// The default wait of a blocked key in a backfill, for whose end somebody waits.
const BACKFILL_LIMIT: Duration = Duration::from_secs(30);

/// A reason for giving up on a message. Each variant says what its evidence is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ground {
    /// The sink has refused the message, and nothing suggests that the sink is broken.
    Refused,
    /// The sink has refused the message, among too many others in a row.
    RefusedRun,
    /// The row's parent is missing.
    MissingParent,
    /// The message has used up the tries that the configuration allows.
    Attempts,
    /// The message has unclear errors while others are stored, too often for chance.
    Message,
    /// The same for a row without its parent, unless `MissingParent` has a limit.
    Orphan,
    /// The message has had an unclear error just before a newer one of its key was stored.
    BlockedKey,
    /// Its destination has only unclear errors while others store, too often for chance.
    Destination,
    /// As `Message` or `Destination`, with "down" or "slow down" as the error.
    Busy,
}

/// Why a wait should end before its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pressure {
    None,
    /// A backfill has no other message left.
    LastWork,
    /// The waiting messages fill the memory, so the flow pauses.
    MemoryFull,
    /// The same, after a limit has ended an earlier pause.
    MemoryFullAgain,
}

/// What is known against a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    pub ground: Ground,
    /// When its wait began, or the wait that it shares.
    pub since: Instant,
    /// Whether the evidence that the ground needs is complete.
    pub is_proven: bool,
}

/// The permission to make a dead letter after a failed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict(Ground);

/// The settings that the decisions about failed writes follow.
#[derive(Clone, Copy, Debug, Default)]
pub struct RetryRules {
    /// The fewest counted failures with an unclear error after which a record can be at fault.
    pub max_attempts: u32,
    /// `delivery.retry.max`.
    pub max_delay: Duration,
    /// `delivery.strict`: no message may overtake a failed message.
    pub strict: bool,
    pub give_up_after: Option<GiveUpAfter>,
    pub sink: PartialOutages,
    pub exemption: Option<Exemption>,
    pub is_backfill: bool,
}

impl Case {
    pub const fn proven(ground: Ground, since: Instant) -> Self {
        Self {
            ground,
            since,
            is_proven: true,
        }
    }
}

impl Verdict {
    pub const fn ground(self) -> Ground {
        self.0
    }
}

impl RetryRules {
    /// Returns how long a message waits on this ground. `None`: without limit.
    pub fn limit(&self, ground: Ground) -> Option<Duration> {
        use Ground::{
            Attempts, BlockedKey, Busy, Destination, Message, MissingParent, Orphan, Refused,
            RefusedRun,
        };
        let set_or = |default| GiveUpAfter::limit_or(self.give_up_after, default);
        match ground {
            Refused | Attempts => Some(Duration::ZERO),
            Message if self.sink.looks_like_bad_messages => set_or(Some(DEFAULT_LIMIT)),
            Message => Some(Duration::ZERO),
            Orphan => self.limit(Message).map(|limit| limit.max(self.max_delay)),
            // Only a message behind the row could create what it lacks.
            MissingParent if self.strict && self.sink.requires_matches => Some(self.max_delay),
            _ if self.exemption.is_some() => None,
            BlockedKey if self.is_backfill => set_or(Some(BACKFILL_LIMIT)),
            RefusedRun | Destination if self.sink.needs_whole_history => set_or(None),
            RefusedRun | Destination | BlockedKey => set_or(Some(DEFAULT_LIMIT)),
            MissingParent | Busy => set_or(None),
        }
    }

    /// Returns when a wait ends that has begun at `since`, if it has a limit.
    pub fn deadline(&self, ground: Ground, since: Instant) -> Option<Instant> {
        since.checked_add(self.limit(ground)?)
    }

    /// Returns a verdict if the message gets its dead letter now. Without `pressure`, ask only
    /// after a failed try, so that a repair at the last moment still counts.
    pub fn judge(&self, case: Case, pressure: Pressure, now: Instant) -> Option<Verdict> {
        let deadline = self.deadline(case.ground, case.since);
        let has_waited = deadline.is_some_and(|deadline| deadline <= now);
        let is_blamed = matches!(case.ground, Ground::Message | Ground::Orphan);
        let is_over = match pressure {
            Pressure::None => has_waited,
            Pressure::LastWork => case.ground == Ground::Message || (is_blamed && has_waited),
            Pressure::MemoryFull => is_blamed,
            Pressure::MemoryFullAgain => is_blamed || deadline.is_some(),
        };
        (case.is_proven && is_over).then_some(Verdict(case.ground))
    }
}

#[cfg(test)]
mod tests {
    use super::Ground::*;
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const TIMED: [Ground; 7] = [
        Message,
        Orphan,
        BlockedKey,
        RefusedRun,
        Destination,
        Busy,
        MissingParent,
    ];
    /// A wait without limit.
    const NO: u64 = u64::MAX;

    fn rules(words: &str) -> RetryRules {
        let mut rules = RetryRules {
            max_delay: 30 * SECOND,
            ..RetryRules::default()
        };
        for word in words.split_whitespace() {
            match word {
                "http" => rules.sink.looks_like_bad_messages = true,
                "kafka" => rules.sink.needs_whole_history = true,
                "must_match" => rules.sink.requires_matches = true,
                "backfill" => rules.is_backfill = true,
                "20s" => rules.give_up_after = Some(GiveUpAfter::Limit(20 * SECOND)),
                "never" => rules.give_up_after = Some(GiveUpAfter::Never),
                "only_copy" => rules.exemption = Some(Exemption::WouldLosePayload),
                "strict" => (rules.strict, rules.exemption) = (true, Some(Exemption::Strict)),
                other => panic!("{other}"),
            }
        }
        rules
    }

    #[test]
    fn each_ground_has_its_limit() {
        for (words, expected) in [
            ("", [0, 30, 600, 600, 600, NO, NO]),
            ("http", [600, 600, 600, 600, 600, NO, NO]),
            ("kafka", [0, 30, 600, NO, NO, NO, NO]),
            ("backfill", [0, 30, 30, 600, 600, NO, NO]),
            ("20s", [0, 30, 20, 20, 20, 20, 20]),
            ("20s http backfill", [20, 30, 20, 20, 20, 20, 20]),
            ("20s kafka", [0, 30, 20, 20, 20, 20, 20]),
            ("never", [0, 30, NO, NO, NO, NO, NO]),
            ("never http", [NO; 7]),
            ("20s strict", [0, 30, NO, NO, NO, NO, NO]),
            ("strict must_match", [0, 30, NO, NO, NO, NO, 30]),
            ("20s http only_copy", [20, 30, NO, NO, NO, NO, NO]),
        ] {
            let rules = rules(words);
            let seconds = |ground| rules.limit(ground).map_or(NO, |limit| limit.as_secs());
            assert_eq!(TIMED.map(seconds), expected, "{words}");
            assert_eq!([Refused, Attempts].map(seconds), [0, 0], "{words}");
        }
    }

    #[test]
    fn a_dead_letter_needs_evidence_and_the_end_of_the_wait_or_pressure() {
        let (rules, since) = (rules("http"), Instant::now());
        for (ground, pressure, seconds, expected) in [
            (Message, Pressure::None, 599, false),
            (Message, Pressure::None, 600, true),
            (Message, Pressure::MemoryFull, 0, true),
            (Message, Pressure::LastWork, 0, true),
            (Orphan, Pressure::MemoryFull, 0, true),
            (Orphan, Pressure::LastWork, 0, false),
            (Orphan, Pressure::LastWork, 600, true),
            (Destination, Pressure::None, 600, true),
            (Destination, Pressure::LastWork, 600, false),
            (Destination, Pressure::MemoryFull, 600, false),
            (Destination, Pressure::MemoryFullAgain, 0, true),
            (Busy, Pressure::None, 99_999, false),
            (Busy, Pressure::MemoryFullAgain, 99_999, false),
        ] {
            let (case, now) = (Case::proven(ground, since), since + seconds * SECOND);
            let verdict = rules.judge(case, pressure, now);
            assert_eq!(verdict.is_some(), expected, "{ground:?} {pressure:?}");
            let unproven = Case {
                is_proven: false,
                ..case
            };
            assert_eq!(rules.judge(unproven, pressure, now), None);
        }
    }
}

//! Counts how often one rule or field path matches, and warns if it has never matched or has
//! stopped matching.
//!
//! To keep the cost low, a [`Sampler`] chooses the messages to *examine*. An examined message
//! without a match is a *miss*, and the misses since the last match are the *gap*.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use jetsink_base::text::counted;
use parking_lot::Mutex;

/// The number of messages that are all examined before sampling begins. A warning also needs a gap
/// of this many messages.
const MIN_MESSAGES: u64 = 1000;
/// Sampling examines one in this many messages.
const SAMPLING_INTERVAL: u64 = 32;
/// A path has stopped matching if its earlier rate would have given this many matches. By chance
/// that happens less than once in 10⁸ gaps.
const MIN_EXPECTED_MATCHES: u64 = 20;

/// How many messages an examined one stands for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SampleWeight(u64);

/// Chooses the messages to examine. Once sampling has begun, it writes no shared memory.
#[derive(Debug, Default)]
pub(crate) struct Sampler {
    examined: AtomicU64,
}

impl Sampler {
    /// Returns the weight of the message with this stream sequence, or `None` if it is not
    /// examined.
    pub(crate) fn weight(&self, sequence: u64) -> Option<SampleWeight> {
        if self.examined.load(Ordering::Relaxed) < MIN_MESSAGES {
            self.examined.fetch_add(1, Ordering::Relaxed);
            return Some(SampleWeight(1));
        }
        // Fibonacci hashing: a plain remainder would see only one of two producers that alternate.
        let hash = sequence.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (hash <= u64::MAX / SAMPLING_INTERVAL).then_some(SampleWeight(SAMPLING_INTERVAL))
    }
}

/// The event that a counter counts as a match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchKind {
    /// The subject of a rule matches.
    Subject,
    /// A `when` is true.
    Condition,
    /// A `keep` is true.
    Keep,
    /// The message has the value that an expression, a column or a template reads.
    Read,
    /// As `Read`, for a path that only a branch of `?:` needs. It never causes a warning, since the
    /// message is rejected if that branch lacks the value.
    ReadInBranch,
    /// `hash`, `mask` or `remove` finds a value.
    Hide,
}

/// The counts of one rule or path.
#[derive(Debug)]
pub(crate) struct MatchCounter {
    role: MatchKind,
    /// The key of the setting in the configuration.
    key: String,
    /// The path, the subject pattern or the condition, as it is written.
    target: String,
    has_ever_matched: AtomicBool,
    /// A message that was not examined has matched since the last examined one.
    has_matched_since: AtomicBool,
    counts: Mutex<MatchCounts>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MatchCounts {
    pub examined: u64,
    pub matched: u64,
    /// The number of matching values. One message can have several.
    pub values: u64,
    /// The examined messages since the last match.
    misses: u64,
    /// The estimated number of all messages since the last match: the sum of the misses' weights.
    missed_messages: u64,
}

/// A snapshot of a [`MatchCounter`].
#[derive(Clone, Debug)]
pub struct MatchReport {
    pub role: MatchKind,
    /// The key in the configuration.
    pub key: String,
    /// The path, the subject pattern or the condition, as it is written.
    pub target: String,
    pub counts: MatchCounts,
}

/// Whether more messages can follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Horizon {
    Open,
    /// The end of a backfill: even a few messages are all the evidence that there will be.
    Final,
}

impl MatchCounter {
    pub(super) fn key(&self) -> &str {
        &self.key
    }

    pub(crate) fn new(role: MatchKind, key: String, target: String) -> Self {
        Self {
            role,
            key,
            target,
            has_ever_matched: AtomicBool::new(false),
            has_matched_since: AtomicBool::new(false),
            counts: Mutex::default(),
        }
    }

    pub(crate) fn has_ever_matched(&self) -> bool {
        self.has_ever_matched.load(Ordering::Relaxed)
    }

    /// Notes that `values` values of a message have matched. `weight` is `None` for a message
    /// outside the sample. Its match is still remembered, so that sampling does not overlook a rare
    /// match.
    pub(crate) fn note(&self, values: usize, weight: Option<SampleWeight>) {
        if values > 0 {
            raise(&self.has_ever_matched);
            raise(&self.has_matched_since);
        }
        let Some(SampleWeight(weight)) = weight else {
            return;
        };
        let mut counts = self.counts.lock();
        counts.examined += 1;
        counts.values += u64::try_from(values).unwrap_or_default();
        if self.has_matched_since.swap(false, Ordering::Relaxed) || values > 0 {
            counts.add_match();
        } else {
            counts.misses += 1;
            counts.missed_messages += weight;
        }
    }

    /// Returns the present counts, including a match outside the sample that is not yet counted.
    pub(crate) fn reading(&self) -> MatchReport {
        let mut counts = *self.counts.lock();
        if self.has_matched_since.load(Ordering::Relaxed) {
            counts.examined += 1;
            counts.add_match();
        }
        MatchReport {
            role: self.role,
            key: self.key.clone(),
            target: self.target.clone(),
            counts,
        }
    }
}

/// Sets the flag. Skipping a needless write keeps the flag in the cache of every core.
fn raise(flag: &AtomicBool) {
    if !flag.load(Ordering::Relaxed) {
        flag.store(true, Ordering::Relaxed);
    }
}

impl MatchCounts {
    const fn add_match(&mut self) {
        self.matched += 1;
        self.misses = 0;
        self.missed_messages = 0;
    }

    /// Whether the present gap is too long for the rate of matches before it.
    fn has_stopped(&self) -> bool {
        let examined_before_gap = self.examined.saturating_sub(self.misses);
        // The expected matches are `misses * matched / examined_before_gap`.
        u128::from(self.misses) * u128::from(self.matched)
            >= u128::from(MIN_EXPECTED_MATCHES) * u128::from(examined_before_gap)
    }
}

impl MatchReport {
    /// The warning, if the rule or path has never matched or has stopped matching.
    pub(super) fn warning(&self, horizon: Horizon) -> Option<String> {
        let counts = &self.counts;
        let needed = match horizon {
            Horizon::Open => MIN_MESSAGES,
            Horizon::Final => 1,
        };
        if counts.missed_messages < needed || self.role == MatchKind::ReadInBranch {
            return None;
        }
        let about = if counts.missed_messages > counts.misses {
            "about "
        } else {
            ""
        };
        let messages = counted(counts.missed_messages, "message");
        if counts.matched == 0 {
            return Some(self.without_match(&format!("{about}{messages}")));
        }
        if self.role == MatchKind::Keep && horizon == Horizon::Final {
            // A filter that has found what it looked for is not broken.
            return None;
        }
        let warning = self.without_match(&format!("the last {about}{messages}"));
        counts
            .has_stopped()
            .then(|| format!("{warning}, unlike before"))
    }

    /// Returns the sentence that says that nothing has matched. `messages` is a phrase like "12
    /// messages".
    pub fn without_match(&self, messages: &str) -> String {
        let Self { key, target, .. } = self;
        match self.role {
            MatchKind::Subject => format!("{key}: subject {target} matched none of {messages}"),
            MatchKind::Condition => format!("{key}: {target} is true for none of {messages}"),
            MatchKind::Keep => format!("{key} skips everything: {target} kept none of {messages}"),
            MatchKind::Read | MatchKind::ReadInBranch => {
                format!("{key} finds no value: {target} matched none of {messages}")
            }
            MatchKind::Hide => format!("{key} hides nothing: {target} matched none of {messages}"),
        }
    }
}

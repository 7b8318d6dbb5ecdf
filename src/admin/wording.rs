//! A status in words. The page, `jetsink status` and `jetsink top` all use these, so they agree.

use std::cmp::Reverse;
use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::derived_durable;
use jetsink_diagnostics::{Code, NotReady};
use jetsink_telemetry::Role;

use super::human;
use super::status::{Pipeline, Reason, Status, non_negative};

/// A pipeline that is fewer seconds behind is up to date.
const NOTABLE_LAG: u64 = 10;

/// How a state is coloured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Good,
    Warn,
    Bad,
}

/// The messages that were rejected for one reason.
#[derive(Debug)]
pub struct Rejections<'a> {
    pub reason: &'a str,
    pub(crate) last_hour: u64,
    pub since_start: u64,
}

impl Status {
    pub fn tone(&self) -> Tone {
        match (self.ready, self.warnings.is_empty()) {
            (true, true) => Tone::Good,
            (true, false) => Tone::Warn,
            (false, _) => Tone::Bad,
        }
    }

    /// The state in a word or two.
    pub fn state(&self) -> &'static str {
        match self.tone() {
            Tone::Good => "Ready",
            Tone::Warn => "Warning",
            Tone::Bad => "Not ready",
        }
    }

    /// What a list shows beside the name: the role for a partition, else the route.
    pub fn summary(&self) -> String {
        self.partition
            .map_or_else(|| self.pipeline.route(), |partition| partition.in_words())
    }

    /// The verdict in a few words.
    pub fn headline(&self) -> &str {
        if let Some((_, problem)) = self.problems().first() {
            return problem.title();
        }
        if self.role() == Some(Role::Standby) {
            return "Standing by";
        }
        if self.watches {
            return "Watching";
        }
        let flow = &self.flow;
        let is_current = flow.behind_seconds.is_some_and(|lag| lag < NOTABLE_LAG);
        if flow.waiting == 0 || is_current {
            "Up to date"
        } else if flow.caught_up_in_seconds.is_some() {
            "Catching up"
        } else {
            "Messages are waiting"
        }
    }

    /// The reasons and then the warnings, without those that only follow from another reason.
    pub fn problems(&self) -> Vec<(Tone, &Reason)> {
        let is = |reason: &Reason, code: NotReady| reason.reason == code.as_str();
        let cannot_ask = self
            .reasons
            .iter()
            .any(|cause| is(cause, NotReady::PermissionDenied) || is(cause, NotReady::NoQuorum));
        let follows = |(index, reason): &(usize, &Reason)| {
            *index > 0
                && (reason.is_start() || (cannot_ask && is(reason, NotReady::ConsumerUnbound)))
        };
        let reasons = self.reasons.iter().enumerate().filter(|one| !follows(one));
        reasons
            .map(|(_, reason)| (Tone::Bad, reason))
            .chain(self.warnings.iter().map(|warning| (Tone::Warn, warning)))
            .collect()
    }

    /// `76/s`
    pub fn stored_rate(&self) -> String {
        if self.watches {
            return or_dash(None);
        }
        human::rate(self.rates.stored)
    }

    /// How many messages wait, or for a watcher how many failures. A dash if the daemon cannot know.
    pub fn waiting(&self) -> String {
        or_dash((self.knows_waiting() || self.watches).then_some(self.flow.waiting))
    }

    /// How many messages this pipeline has rejected since the start.
    pub fn rejected_count(&self) -> String {
        human::count(self.rejections().iter().map(|one| one.since_start).sum())
    }

    /// How many messages the dead-letter stream has, or a dash if the daemon does not know.
    pub(crate) fn dead_letter_count(&self) -> String {
        or_dash(self.dead_letters.in_stream)
    }

    /// Whether the dead-letter stream holds letters of this durable, also from earlier runs.
    pub(crate) fn has_dead_letters(&self) -> bool {
        self.dead_letters.depth.is_some_and(|depth| depth > 0)
    }

    /// How many stored dead letters this durable has, or a dash if the daemon does not know.
    pub fn depth(&self) -> String {
        or_dash(self.dead_letters.depth)
    }

    /// `3,204 messages, 168 KiB`
    pub fn stream_size(&self) -> String {
        if self.stream.read.is_none() {
            return "size unknown".to_owned();
        }
        let messages = human::counted(self.stream.messages, "message");
        format!("{messages}, {}", human::bytes(self.stream.bytes))
    }

    /// `last write 2 min ago`
    pub fn last_write(&self) -> String {
        self.flow.last_stored.as_ref().map_or_else(
            || "no write since the start".to_owned(),
            |at| format!("last write {}", self.ago(at)),
        )
    }

    /// The reasons for rejections, the most frequent first.
    pub fn rejections(&self) -> Vec<Rejections<'_>> {
        let letters = &self.dead_letters;
        let mut rejections: Vec<_> = letters
            .since_start
            .iter()
            .map(|(reason, count)| Rejections {
                reason,
                last_hour: letters.last_hour.get(reason).copied().unwrap_or(0),
                since_start: *count,
            })
            .collect();
        rejections.sort_by_key(|one| Reverse(one.since_start));
        rejections
    }

    /// The time since `at` by the daemon's clock, such as `2 min`.
    pub fn age(&self, at: &str) -> String {
        let now = Timestamp::from_rfc3339(&self.now).unwrap_or_else(|| SystemClock.now());
        let at = Timestamp::from_rfc3339(at).unwrap_or(now);
        let nanoseconds = non_negative(now.0.saturating_sub(at.0));
        human::duration(Duration::from_nanos(nanoseconds))
    }

    /// `2 min ago`
    pub fn ago(&self, at: &str) -> String {
        match self.age(at).as_str() {
            "0 s" => "just now".to_owned(),
            age => format!("{age} ago"),
        }
    }
}

impl Reason {
    /// What the code means, in a few words.
    pub fn title(&self) -> &str {
        Code::named(&self.reason).map_or(&self.reason, |code| code.title())
    }
}

impl Pipeline {
    /// Whether it has names. A pipeline of a directory whose file is not valid has none.
    pub fn is_configured(&self) -> bool {
        !self.stream.is_empty()
    }

    /// `ORDERS → directory archive`
    pub fn route(&self) -> String {
        if self.is_configured() {
            format!("{} → {}", self.stream, self.sink())
        } else {
            "no valid configuration".to_owned()
        }
    }

    /// The name of the durable, or the [route](Self::route) if that name is derived.
    pub fn title(&self) -> String {
        if derived_durable::is_derived(&self.durable) {
            self.route()
        } else {
            self.durable.clone()
        }
    }

    /// The destination as a name: `table orders` for `into table orders`.
    fn sink(&self) -> String {
        let named = |(preposition, noun): (&str, &str)| {
            Some(format!(
                "{noun}{}",
                self.destination.strip_prefix(preposition)?
            ))
        };
        [("below ", "directory "), ("into ", ""), ("to ", "")]
            .into_iter()
            .find_map(named)
            .unwrap_or_else(|| self.destination.clone())
    }
}

fn or_dash(count: Option<u64>) -> String {
    count.map_or_else(|| "–".to_owned(), human::count)
}
